package db

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"herringbone/storage/series"
)

// This file runs and checks the statements of a transaction.
//
// Tx does not expose the driver's transaction, so every statement passes through Durability.check. The check does not parse SQL.
// It accepts the few forms in which the first words show everything that a statement can change, and rejects all others.
// That excludes WITH, which can contain changes in PostgreSQL, a second statement, and comments, which could hide the
// RETURNING clause that is appended to find the changed rows.
//
// In a ByRow table, the text of a statement does not show which rows it changes. Those are checked after it has run, so
// the caller must return the error, which rolls the change back.

// ErrRejected means that a statement is not allowed in its transaction. It is a defect of the caller.
var ErrRejected = errors.New("BUG: the catalog rejected a statement")

var (
	queryForm     = regexp.MustCompile(`^\s*SELECT\s`)
	savepointForm = regexp.MustCompile(`^(ROLLBACK TO )?SAVEPOINT \w+$`)
	changeForm    = regexp.MustCompile(`^\s*(INSERT INTO|UPDATE|DELETE FROM) (\w+)(\s|$)`)
)

// effect is what a statement changes. The zero value means nothing.
type effect struct {
	table   Table
	deletes bool
}

func rejected(statement, why string) error {
	return fmt.Errorf("%w: %s: %.80q", ErrRejected, why, statement)
}

// check returns the effect of a statement, or an error unless a transaction of this durability may run it.
func (d Durability) check(statement string) (effect, error) {
	if strings.Contains(statement, ";") || strings.Contains(statement, "--") || strings.Contains(statement, "/*") {
		return effect{}, rejected(statement, "it has a semicolon or a comment")
	}
	if queryForm.MatchString(statement) || savepointForm.MatchString(statement) {
		return effect{}, nil
	}
	m := changeForm.FindStringSubmatch(statement)
	if m == nil {
		return effect{}, rejected(statement, "its form is not recognized")
	}
	table := TableNamed(m[2])
	if table.Name == "" {
		return effect{}, rejected(statement, "its table is not declared")
	}
	if d < max(table.Durability, NotLogged) {
		return effect{}, rejected(statement, fmt.Sprintf("the table's durability is %q, and the transaction's is %q", table.Durability, d))
	}
	return effect{table: table, deletes: m[1] == "DELETE FROM"}, nil
}

// Tx is a transaction. Statements use ? as the placeholder. They end with the context that the transaction was started with,
// or when the database counts as lost.
type Tx struct {
	tx         *sql.Tx
	db         *DB
	ctx        context.Context
	silence    *silence
	durability Durability
	changes    *[]RowChange // See Record.

	// prepared is the last statement of repeat.
	prepared struct {
		text string
		*sql.Stmt
	}
}

// Heard is called for each row of a long result. Without it, a result must arrive within a minute.
func (t *Tx) Heard() { t.silence.begin() }

// Now is an expression for the database's clock, in milliseconds.
func (t *Tx) Now() string { return t.db.now }

// Fingerprint is DB.Fingerprint.
func (t *Tx) Fingerprint() string { return t.db.Fingerprint }

// Classify gives an error of a statement its class, as Read and Write do.
func (t *Tx) Classify(err error) error { return t.db.classifyAll(err) }

// Query runs a statement that changes nothing.
func (t *Tx) Query(_ context.Context, statement string, args ...any) (*sql.Rows, error) {
	if _, err := readOnly.check(statement); err != nil {
		return nil, err
	}
	return t.query(statement, args)
}

// Scanner is a row of a result.
type Scanner interface{ Scan(dest ...any) error }

type failedRow struct{ err error }

func (r failedRow) Scan(...any) error { return r.err }

// QueryRow is Query for one row. Scan returns any error, and sql.ErrNoRows if there is no row.
func (t *Tx) QueryRow(_ context.Context, statement string, args ...any) Scanner {
	if _, err := readOnly.check(statement); err != nil {
		return failedRow{err}
	}
	return t.queryRow(statement, args)
}

// QueryAll is Query that returns the names of the columns and all rows.
func (t *Tx) QueryAll(ctx context.Context, statement string, args ...any) (columns []string, rows [][]any, err error) {
	return scanAll(t.Query(ctx, statement, args...))
}

// LockState returns columns of the row of a state table, and makes others who lock or change it wait until the transaction
// ends. It changes nothing, so any transaction that writes may call it.
func (t *Tx) LockState(table, columns string) Scanner {
	statement := `UPDATE ` + table + ` SET version = version WHERE id = 1 RETURNING ` + columns
	if t.durability < NotLogged {
		return failedRow{rejected(statement, "the transaction is read-only")}
	}
	return t.queryRow(statement, nil)
}

// Exec runs a statement, which must not have a RETURNING clause.
func (t *Tx) Exec(_ context.Context, statement string, args ...any) (sql.Result, error) {
	return t.exec(statement, args, t.execOnce)
}

// ExecReturning is Exec for a change to at most one row. It returns an integer column of that row, or sql.ErrNoRows.
func (t *Tx) ExecReturning(column, statement string, args ...any) (int64, error) {
	e, err := t.durability.check(statement)
	if err != nil {
		return 0, err
	}
	columns, rows, err := t.change(e, statement, args, column)
	if err != nil {
		return 0, err
	}
	if len(rows) == 0 {
		return 0, sql.ErrNoRows
	}
	value, ok := rows[0][slices.Index(columns, column)].(int64)
	if !ok {
		return 0, series.Errorf(series.ErrCorrupt, "catalog is corrupt: column %s of table %s is not an integer", column, e.table.Name)
	}
	return value, nil
}

// repeat is Exec for statements with many rows. Those that are often the same are prepared once. There are as many of the others
// as there are numbers of rows, and they are long, so the PostgreSQL driver must not make the server keep them.
func (t *Tx) repeat(often bool, statement string, args ...any) (sql.Result, error) {
	if !t.db.isPostgres() {
		return t.exec(statement, args, t.execPrepared)
	}
	mode := pgx.QueryExecModeExec
	if often {
		mode = pgx.QueryExecModeCacheStatement
	}
	return t.exec(statement, slices.Insert(args, 0, any(mode)), t.execOnce)
}

// exec checks a statement, and runs it with plain unless the changed rows are needed.
func (t *Tx) exec(statement string, args []any, plain func(string, []any) (sql.Result, error)) (sql.Result, error) {
	e, err := t.durability.check(statement)
	if err != nil {
		return nil, err
	}
	recorded := e.table.Name != "" && t.changes != nil
	if !recorded && !t.checksRows(e.table) {
		return plain(statement, args)
	}
	_, rows, err := t.change(e, statement, args, "")
	return driver.RowsAffected(len(rows)), err
}

func (t *Tx) checksRows(table Table) bool { return table.Durability == ByRow && t.durability != Direct }

// checkRow returns an error unless the transaction may change a row.
func (t *Tx) checkRow(e effect, key Row) error {
	if !t.checksRows(e.table) {
		return nil
	}
	name, _ := key[0].(string)
	needed := Direct
	if t.db.RowDurability != nil {
		needed = t.db.RowDurability(e.table.Name, name, e.deletes)
	}
	if needed == Direct {
		return fmt.Errorf("%w: the name %.80q is not declared for table %s", ErrRejected, name, e.table.Name)
	}
	if t.durability < needed {
		return fmt.Errorf("%w: the durability of row %.80q of table %s is %q, and the transaction's is %q", ErrRejected, name, e.table.Name, needed, t.durability)
	}
	return nil
}

// change runs a checked statement, checks and records the rows that it changed, and returns at least one column of them.
func (t *Tx) change(e effect, statement string, args []any, column string) (columns []string, rows [][]any, err error) {
	if e.table.Key == nil {
		return nil, nil, rejected(statement, "its changes cannot be recorded")
	}
	returning := strings.Join(e.table.Key, ", ")
	if t.changes != nil {
		returning = "*"
	} else if column != "" {
		returning += ", " + column
	}
	columns, rows, err = scanAll(t.query(statement+` RETURNING `+returning, args))
	if err != nil {
		return nil, nil, err
	}
	for _, row := range rows {
		c := RowChange{Table: e.table.Name, Key: e.table.KeyOf(columns, row)}
		if err := t.checkRow(e, c.Key); err != nil {
			return nil, nil, err
		}
		if !e.deletes {
			c.columns, c.row = columns, row
		}
		if t.changes != nil {
			*t.changes = append(*t.changes, c)
		}
	}
	return columns, rows, nil
}

// The functions below call the driver, and check nothing.

func (t *Tx) query(statement string, args []any) (*sql.Rows, error) {
	t.silence.begin()
	return t.tx.QueryContext(t.ctx, t.db.placeholders(statement), args...)
}

func (t *Tx) queryRow(statement string, args []any) *sql.Row {
	t.silence.begin()
	return t.tx.QueryRowContext(t.ctx, t.db.placeholders(statement), args...)
}

func (t *Tx) execOnce(statement string, args []any) (sql.Result, error) {
	t.silence.begin()
	return t.tx.ExecContext(t.ctx, t.db.placeholders(statement), args...)
}

func (t *Tx) execPrepared(statement string, args []any) (sql.Result, error) {
	if t.prepared.text != statement {
		s, err := t.tx.PrepareContext(t.ctx, t.db.placeholders(statement)) // The transaction closes it.
		if err != nil {
			return nil, err
		}
		t.prepared.text, t.prepared.Stmt = statement, s
	}
	return t.prepared.ExecContext(t.ctx, args...)
}

func scanAll(found *sql.Rows, err error) ([]string, [][]any, error) {
	if err != nil {
		return nil, nil, err
	}
	defer found.Close()
	columns, err := found.Columns()
	if err != nil {
		return nil, nil, err
	}
	var rows [][]any
	for found.Next() {
		row, to := make([]any, len(columns)), make([]any, len(columns))
		for i := range row {
			to[i] = &row[i]
		}
		if err := found.Scan(to...); err != nil {
			return nil, nil, err
		}
		rows = append(rows, row)
	}
	return columns, rows, found.Err()
}
