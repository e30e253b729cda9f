package catalog

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"herringbone/storage/series"
)

// This file records the rows that a transaction changes, and writes them to a database. See LOG.md.

// durability says how the rows of a table reach the log.
type durability int

const (
	logFirst      durability = iota + 1 // Written through Catalog.logged.
	databaseFirst                       // Written through Catalog.marked.
	byRow                               // Depends on the row's name.
	notLogged                           // Logged only when a commit writes them.
)

var durabilityOf = map[string]durability{
	"catalog_state": logFirst, "files": logFirst, "commits": logFirst, "wal_positions": logFirst, "suspects": logFirst, "quarantine": logFirst,
	"tables": logFirst, "tables_state": logFirst, "tombstones": logFirst, "tombstones_state": logFirst, "label_fields": logFirst, "label_fields_state": logFirst,
	"access": databaseFirst, "access_state": databaseFirst, "rule_groups": databaseFirst, "rule_groups_state": databaseFirst,
	"bucket": byRow, "leases": byRow,
	"metadata": notLogged, "usage": notLogged, "rule_checkpoints": notLogged, "iceberg_tables": notLogged, "iceberg_objects": notLogged,
}

// primaryKey returns the key columns of a table, or nil if the table cannot be logged.
func primaryKey(name string) []string {
	if at := slices.IndexFunc(tables, func(t table) bool { return t.name == name }); at >= 0 {
		return strings.Split(tables[at].key, ", ")
	}
	switch {
	case name == "leases":
		return []string{"name"}
	case slices.Contains(states, name):
		return []string{"id"}
	}
	return nil
}

// logRow holds strings and integers.
type logRow []any

// rawString is the JSON form of a string that is not valid UTF-8, which SQLite can store.
type rawString struct {
	Bytes []byte `json:"bytes"`
}

func (r logRow) MarshalJSON() ([]byte, error) {
	list := slices.Clone([]any(r))
	for i, v := range list {
		if s, ok := v.(string); ok && !utf8.ValidString(s) {
			list[i] = rawString{[]byte(s)}
		}
	}
	return json.Marshal(list)
}

func (r *logRow) UnmarshalJSON(text []byte) error {
	var list []json.RawMessage
	err := json.Unmarshal(text, &list)
	*r = make(logRow, len(list))
	for i := 0; i < len(list) && err == nil; i++ {
		switch list[i][0] {
		case '"':
			(*r)[i], err = decodeJSON[string](list[i])
		case '{':
			var raw rawString
			raw, err = decodeJSON[rawString](list[i])
			(*r)[i] = string(raw.Bytes)
		default:
			(*r)[i], err = decodeJSON[int64](list[i])
		}
	}
	return err
}

func decodeJSON[T any](text []byte) (v T, err error) {
	err = json.Unmarshal(text, &v)
	return v, err
}

// rowChange is the new state of one row.
type rowChange struct {
	Table   string `json:"table"`
	Key     logRow `json:"key"`
	columns []string
	row     logRow // nil if the row was deleted.
}

func (c rowChange) id() string { return fmt.Sprintf("%s %#v", c.Table, c.Key) }

// tableChanges are the changes to one table. Each key occurs once.
type tableChanges struct {
	Table   string   `json:"table"`
	Columns []string `json:"columns,omitempty"`
	Rows    []logRow `json:"rows,omitempty"`
	Deleted []logRow `json:"deleted,omitempty"` // Primary keys.
}

func rowsOf(table string, columns []string, rows [][]any) tableChanges {
	c := tableChanges{Table: table, Columns: columns}
	for _, row := range rows {
		c.Rows = append(c.Rows, row)
	}
	return c
}

// byTable groups changes, and keeps the last one of each row.
func byTable(changes []rowChange) (list []tableChanges) {
	last := map[string]rowChange{}
	for _, c := range changes {
		last[c.id()] = c
	}
	for _, id := range slices.Sorted(maps.Keys(last)) {
		c := last[id]
		if len(list) == 0 || list[len(list)-1].Table != c.Table {
			list = append(list, tableChanges{Table: c.Table})
		}
		if to := &list[len(list)-1]; c.row == nil {
			to.Deleted = append(to.Deleted, c.Key)
		} else {
			to.Columns, to.Rows = c.columns, append(to.Rows, c.row)
		}
	}
	return list
}

func keyOf(table string, columns []string, row []any) (key logRow) {
	for _, column := range primaryKey(table) {
		key = append(key, row[index(columns, column)])
	}
	return key
}

var (
	mutation   = regexp.MustCompile(`^\s*(INSERT INTO|UPDATE|DELETE FROM) (\w+)`)
	identifier = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)
)

// record runs fn and returns the rows that it changed with Exec and Insert. fn must not update a primary key.
func (t *transaction) record(fn func(*transaction) error) (changes []rowChange, err error) {
	t.changes = &changes
	err = fn(t)
	t.changes = nil
	return changes, err
}

// intercept runs a statement whose changes are being recorded, and rejects one that would bypass the log. It returns neither
// a result nor an error for any other statement.
func (t *transaction) intercept(ctx context.Context, statement string, args []any) (sql.Result, error) {
	if t.changes == nil && (t.logAware || !t.db.guarded) {
		return nil, nil
	}
	m := mutation.FindStringSubmatch(statement)
	if m == nil || t.changes == nil && durabilityOf[m[2]] >= byRow {
		return nil, nil
	}
	if t.changes == nil || primaryKey(m[2]) == nil {
		return nil, fmt.Errorf("BUG: a change to table %s would bypass the catalog log", m[2])
	}
	columns, rows, err := read(ctx, t, nil, statement+` RETURNING *`, args...)
	if err != nil {
		return nil, err
	}
	for _, row := range rows {
		c := rowChange{Table: m[2], Key: keyOf(m[2], columns, row)}
		if m[1] != "DELETE FROM" {
			c.columns, c.row = columns, row
		}
		*t.changes = append(*t.changes, c)
	}
	return driver.RowsAffected(len(rows)), nil
}

// validate checks changes that were read from the bucket. Their names become part of statements.
func (c tableChanges) validate() error {
	key := primaryKey(c.Table)
	if key == nil || slices.ContainsFunc(c.Columns, func(name string) bool { return !identifier.MatchString(name) }) ||
		slices.ContainsFunc(c.Rows, func(r logRow) bool { return len(r) != len(c.Columns) }) ||
		slices.ContainsFunc(c.Deleted, func(r logRow) bool { return len(r) != len(key) }) ||
		len(c.Rows) > 0 && slices.ContainsFunc(key, func(name string) bool { return !slices.Contains(c.Columns, name) }) {
		return series.Errorf(series.ErrCorrupt, "invalid rows for table %.40q", c.Table)
	}
	return nil
}

func keyCondition(table string) string {
	return "(" + strings.Join(primaryKey(table), " = ? AND ") + " = ?)"
}

func (c tableChanges) write(ctx context.Context, t *transaction) error {
	for page := range slices.Chunk(c.Deleted, rowsAtOnce) {
		where := strings.Join(slices.Repeat([]string{keyCondition(c.Table)}, len(page)), " OR ")
		if _, err := t.repeat(ctx, len(page) == rowsAtOnce, `DELETE FROM `+c.Table+` WHERE `+where, slices.Concat(page...)...); err != nil {
			return fmt.Errorf("delete from table %s: %w", c.Table, err)
		}
	}
	var set []string
	for _, column := range c.Columns {
		set = append(set, column+" = excluded."+column)
	}
	then := `ON CONFLICT (` + strings.Join(primaryKey(c.Table), ", ") + `) DO UPDATE SET ` + strings.Join(set, ", ")
	if c.Table == "leases" { // A node may have renewed its name since.
		then += ` WHERE leases.` + replicaLeases + ` OR leases.expires_at <= excluded.expires_at`
	}
	err := t.Insert(ctx, Insertion{
		Into: c.Table + ` (` + strings.Join(c.Columns, ", ") + `)`, Then: then, Rows: len(c.Rows), Row: func(i int) []any { return slices.Clip(c.Rows[i]) },
	})
	if err != nil {
		return fmt.Errorf("write table %s: %w", c.Table, err)
	}
	return nil
}

// readRow returns the current state of a row.
func readRow(ctx context.Context, t *transaction, table string, key logRow) (rowChange, error) {
	c := rowChange{Table: table, Key: key}
	columns, rows, err := read(ctx, t, nil, `SELECT * FROM `+table+` WHERE `+keyCondition(table), key...)
	if len(rows) > 0 {
		c.columns, c.row = columns, rows[0]
	}
	return c, err
}
