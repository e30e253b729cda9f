package catalog

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"embed"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"
	"github.com/prometheus/common/version"

	"herringbone/internal/work"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file runs transactions on the SQL databases that a catalog can be in.
// It is the door to their drivers: what differs between them is here.

//go:embed migrations/*.sql
var migrations embed.FS

// database is what differs between one SQL database and another. All SQL
// outside the file that makes one is understood by SQLite and PostgreSQL.
type database struct {
	Place string  // For people, without secrets.
	Write *sql.DB // Transactions begun here exclude each other, or wait in lockState.
	Read  *sql.DB
	// migrator is goose's name of the dialect.
	migrator goose.Dialect
	// placeholders rewrites the placeholders (?) of a statement.
	placeholders func(string) string
	shared       bool // See Shared.
	// listening is for a connection that hears of commits; nil: the database tells nobody.
	listening *pgx.ConnConfig
	// locker, if not nil, lets one process migrate at a time.
	locker lock.SessionLocker
	// writing are the options of transactions that write.
	writing *sql.TxOptions
	// patience is how long a transaction that failed temporarily is tried again; 0 is
	// not at all.
	patience time.Duration
	// silence is how long nothing may be heard of a server in a transaction.
	silence time.Duration
	away    func() error // See Options.Away.
	// maxInsertValues is how many values transaction.Insert passes to one statement, unless a single row has more.
	maxInsertValues int
	now             string       // See transaction.Now.
	migrated        atomic.Bool  // By Migrate: before, there is no transaction.
	schema          atomic.Int64 // The schema version, as last seen.
	// fingerprint is an SQL expression whose value differs in a copy of the database.
	fingerprint string
	guarded     bool                     // Transactions must not bypass the log.
	floor       atomic.Pointer[Position] // The latest position that the log is known to have reached, or nil.
	// classify gives an error of the driver its class.
	classify func(error) error
	// Damage asks the database to check itself, quickly or thoroughly, and returns what
	// it found.
	Damage func(ctx context.Context, thorough bool) ([]string, error)
}

// Shared reports whether others may commit at any time.
func (d *database) Shared() bool { return d.shared }

// Migrate brings the tables up to the base format.
func (d *database) Migrate(ctx context.Context) error { return d.MigrateTo(ctx, baseSchema) }

// MigrateTo brings the tables to a version of the schema, if theirs is older. It retries like a transaction, except at
// startup, which must not wait for the database.
func (d *database) MigrateTo(ctx context.Context, version int64) error {
	if !d.migrated.Load() {
		return d.migrateOnce(ctx, version)
	}
	return d.retry(ctx, func() error { return d.migrateOnce(ctx, version) })
}

func (d *database) migrateOnce(ctx context.Context, version int64) error {
	p, err := d.migrations()
	if err != nil {
		return err
	}
	if err := d.checkRestore(ctx); err != nil {
		return err
	}
	current, known, err := p.GetVersions(ctx)
	if err != nil {
		return fmt.Errorf("read schema version: %w", d.classify(classifyScan(err)))
	}
	if current > known {
		return d.tooNew(ctx, current, known)
	}
	if err := d.checkApplied(ctx, p, current); err != nil {
		return err
	}
	if version > known {
		return series.Errorf(series.ErrInvalid, "schema version %d is newer than the latest supported version, %d; upgrade Herringbone", version, known)
	}
	done, err := p.UpTo(ctx, version)
	if err != nil {
		return fmt.Errorf("migrate schema from version %d to %d: %w", current, version, d.classify(classifyScan(err)))
	}
	if len(done) > 0 {
		d.recordReleases(ctx, current)
	}
	d.schema.Store(max(current, version))
	d.migrated.Store(true)
	return nil
}

func (d *database) migrations() (*goose.Provider, error) {
	files, err := fs.Sub(migrations, "migrations")
	if err != nil {
		return nil, fmt.Errorf("read migrations: %w", err)
	}
	options := []goose.ProviderOption{goose.WithDisableGlobalRegistry(true), goose.WithGoMigrations(d.longNames(), d.formatTwo())}
	if d.locker != nil {
		options = append(options, goose.WithSessionLocker(d.locker))
	}
	p, err := goose.NewProvider(d.migrator, d.Write, files, options...)
	if err != nil {
		return nil, fmt.Errorf("read migrations: %w", err)
	}
	return p, nil
}

// recordReleases records which release applied each migration after version from. Only the message of tooNew
// uses this, so failures are harmless.
func (d *database) recordReleases(ctx context.Context, from int64) {
	_, _ = d.Write.ExecContext(ctx, `ALTER TABLE goose_db_version ADD COLUMN program TEXT`) // It may be there.
	_, _ = d.Write.ExecContext(ctx, d.placeholders(`UPDATE goose_db_version SET program = ? WHERE version_id > ?`), version.Version, from)
}

// tooNew is the error of a program that is older than the catalog. It names the one that it takes, if
// that was noted.
func (d *database) tooNew(ctx context.Context, current, known int64) error {
	var program sql.NullString
	_ = d.Write.QueryRowContext(ctx, d.placeholders(`SELECT program FROM goose_db_version WHERE version_id = ?`), current).Scan(&program)
	needs := "a newer version of Herringbone"
	if program.String != "" {
		needs = "Herringbone " + program.String + " or later"
	}
	return series.Errorf(series.ErrInvalid, "the catalog requires %s: its schema version is %d, but this binary supports only up to %d", needs, current, known)
}

// Reach connects to the database and changes nothing. It returns an error if this program cannot use
// the catalog there; there may be none yet.
func (d *database) Reach(ctx context.Context) error {
	p, err := d.migrations()
	if err != nil {
		return err
	}
	if err := d.Write.PingContext(ctx); err != nil {
		return d.classify(err)
	}
	var current int64
	if err := d.Write.QueryRowContext(ctx, `SELECT max(version_id) FROM goose_db_version`).Scan(&current); err != nil {
		if err = d.classify(err); errors.Is(err, series.ErrCorrupt) { // Without that table, it is empty.
			return nil
		}
		return err
	}
	sources := p.ListSources()
	if known := sources[len(sources)-1].Version; current > known {
		return d.tooNew(ctx, current, known)
	}
	return nil
}

// checkApplied finds damage in the list of migrations: they are applied in their order, so
// none before the current version can be missing.
func (d *database) checkApplied(ctx context.Context, p *goose.Provider, current int64) error {
	list, err := p.Status(ctx)
	if err != nil {
		return fmt.Errorf("read applied migrations: %w", d.classify(classifyScan(err)))
	}
	for _, m := range list {
		if m.State == goose.StatePending && m.Source.Version < current {
			return series.Errorf(series.ErrCorrupt, "migration history is corrupt: schema version %d is missing, but %d is recorded", m.Source.Version, current)
		}
	}
	return nil
}

// Close lets go of both pools, the writing one last: it may have work left that
// readers cannot do.
func (d *database) Close() error {
	return errors.Join(d.Read.Close(), d.Write.Close())
}

// classifyScan: a value that does not fit its column was not written by us.
// database/sql has no type for this error, only a text.
func classifyScan(err error) error {
	if err == nil || errors.Is(err, series.ErrCorrupt) || !strings.Contains(err.Error(), "sql: Scan error") {
		return err
	}
	return series.Errorf(series.ErrCorrupt, "catalog is corrupt: %w", err)
}

// transaction is one transaction; statements are written with ? as placeholders. They end with the
// context that the transaction was begun with, or when the database counts as lost.
type transaction struct {
	*sql.Tx
	db      *database
	ctx     context.Context
	silence *silence

	floor    *Position    // database.floor before the transaction started.
	changes  *[]rowChange // See record.
	logAware bool         // See lockPosition.
	erases   bool         // It erases a tenant.

	// repeated is the last statement of repeat.
	repeated struct {
		text string
		*sql.Stmt
	}
}

// Heard is called for each row of a long answer: without it, an answer has a minute.
func (t *transaction) Heard() { t.silence.begin() }

// Now is an expression for the database's clock, in milliseconds.
func (t *transaction) Now() string { return t.db.now }

func (t *transaction) Exec(ctx context.Context, statement string, args ...any) (sql.Result, error) {
	if r, err := t.intercept(ctx, statement, args); r != nil || err != nil {
		return r, err
	}
	t.silence.begin()
	return t.ExecContext(t.ctx, t.db.placeholders(statement), args...)
}

func (t *transaction) Query(_ context.Context, statement string, args ...any) (*sql.Rows, error) {
	t.silence.begin()
	return t.QueryContext(t.ctx, t.db.placeholders(statement), args...)
}

func (t *transaction) QueryRow(_ context.Context, statement string, args ...any) *sql.Row {
	t.silence.begin()
	return t.QueryRowContext(t.ctx, t.db.placeholders(statement), args...)
}

// repeat is Exec for the statements of Insert. Those that are often the same are prepared once.
// Of others there are as many as there are numbers of rows, and they are long: the driver of
// PostgreSQL would have the server keep them all.
func (t *transaction) repeat(ctx context.Context, often bool, statement string, args ...any) (sql.Result, error) {
	if t.db.listening != nil {
		mode := pgx.QueryExecModeExec
		if often {
			mode = pgx.QueryExecModeCacheStatement
		}
		return t.Exec(ctx, statement, slices.Insert(args, 0, any(mode))...)
	}
	if r, err := t.intercept(ctx, statement, args); r != nil || err != nil {
		return r, err
	}
	if t.repeated.text != statement {
		s, err := t.Prepare(ctx, statement)
		if err != nil {
			return nil, err
		}
		t.repeated.text, t.repeated.Stmt = statement, s
	}
	return t.repeated.ExecContext(t.ctx, args...)
}

// Prepare is for statements that a transaction repeats; they are closed with it. On a server
// each run would be a round trip.
func (t *transaction) Prepare(ctx context.Context, statement string) (*sql.Stmt, error) {
	return t.PrepareContext(ctx, t.db.placeholders(statement))
}

// Change runs fn in a transaction that writes. On a server, a transaction that fails
// temporarily is tried again for a bounded time, also when it is not known how its
// commit ended: fn may run several times and must make the same change again, or none.
//
// After an error that is ErrUnchanged nothing is written; after any other the
// outcome is unknown.
func (d *database) Change(ctx context.Context, fn func(*transaction) error) error {
	unknown := false // How an earlier commit ended.
	err := d.again(ctx, func(ctx context.Context, s *silence) error {
		committing, err := d.run(ctx, s, d.Write, d.writing, fn)
		switch {
		case err == nil:
		case committing && !errors.Is(err, syscall.ENOSPC):
			unknown = true
		case errors.Is(err, series.ErrInvalid): // fn has seen what is there.
			unknown = false
		}
		return err
	})
	if err != nil && !unknown {
		return unchangedError{err}
	}
	return err
}

// Look runs fn in a transaction that sees one consistent state. Like that of Change,
// fn may run several times.
func (d *database) Look(ctx context.Context, fn func(*transaction) error) error {
	return d.again(ctx, func(ctx context.Context, s *silence) error {
		_, err := d.run(ctx, s, d.Read, &sql.TxOptions{Isolation: sql.LevelRepeatableRead, ReadOnly: true}, fn)
		return err
	})
}

const (
	firstPause = 10 * time.Millisecond
	mostPause  = time.Second
)

// silence ends a transaction when nothing was heard of the database for so long that the
// server, or the way to it, counts as lost. The whole transaction may take longer.
type silence struct {
	timer *time.Timer // nil: the database is a file.
	after time.Duration
}

func (s *silence) begin() {
	if s.timer != nil {
		s.timer.Reset(s.after)
	}
}

// again tries a transaction until it ends otherwise than with an overload, or d's
// patience ends.
func (d *database) again(ctx context.Context, try func(context.Context, *silence) error) error {
	if !d.migrated.Load() {
		return series.Errorf(series.ErrOverload, "%w: no connection has succeeded since startup", ErrUnavailable)
	}
	if d.patience == 0 {
		return try(ctx, &silence{})
	}
	return d.retry(ctx, func() error {
		attempt, cancel := context.WithCancel(ctx)
		silence := &silence{timer: time.AfterFunc(d.silence, cancel), after: d.silence}
		err := try(attempt, silence)
		if late := attempt.Err() != nil && ctx.Err() == nil; late && err != nil && !errors.Is(err, series.ErrOverload) {
			err = series.Errorf(series.ErrOverload, "%w: %w", ErrUnavailable, err)
		}
		silence.timer.Stop()
		cancel()
		return err
	})
}

// retry repeats try after temporary errors, for up to d.patience. It does not wait for a restore.
func (d *database) retry(ctx context.Context, try func() error) error {
	began := time.Now()
	for pause := firstPause; ; pause = min(2*pause, mostPause) {
		err := try()
		if !errors.Is(err, series.ErrOverload) || errors.Is(err, errPartlyRestored) || time.Since(began) >= d.patience {
			return err
		}
		if work.Sleep(ctx, pause/2+rand.N(pause)) != nil {
			return err
		}
	}
}

// run reports with an error whether it is of the commit.
func (d *database) run(ctx context.Context, s *silence, db *sql.DB, o *sql.TxOptions, fn func(*transaction) error) (committing bool, err error) {
	defer func() {
		if readOnly(err) { // Its sessions stay so; a new one may reach the server that took over.
			db.SetMaxIdleConns(0)
			db.SetMaxIdleConns(postgresConnections)
		}
		err = d.classify(classifyScan(err))
	}()
	if err := d.gone(); err != nil {
		return false, err
	}
	floor := d.floor.Load()
	t, err := db.BeginTx(ctx, o)
	if err != nil {
		return false, fmt.Errorf("begin transaction: %w", err)
	}
	if err := fn(&transaction{Tx: t, db: d, ctx: ctx, silence: s, floor: floor}); err != nil {
		if undo := t.Rollback(); undo != nil && !errors.Is(undo, sql.ErrTxDone) {
			err = errors.Join(err, fmt.Errorf("roll back: %w", undo))
		}
		return false, err
	}
	s.begin()
	if err := t.Commit(); err != nil {
		if errors.Is(err, sql.ErrTxDone) && ctx.Err() != nil { // database/sql has rolled back because ctx ended.
			err = ctx.Err()
		}
		return true, fmt.Errorf("commit transaction: %w", err)
	}
	return true, d.gone()
}

// gone is an error while the database is away by Options.Away.
func (d *database) gone() error {
	if d.away == nil {
		return nil
	}
	if err := d.away(); err != nil {
		return series.Errorf(series.ErrOverload, "%w: %w", ErrUnavailable, err)
	}
	return nil
}

// unchangedError is an error after which nothing was written. A commit for which
// the disk has no space is one: its last page, which would make it count, is not
// there.
type unchangedError struct{ error }

func (e unchangedError) Unwrap() error { return e.error }

func (e unchangedError) Is(target error) bool { return target == manifest.ErrUnchanged }

// Placeholders is a list of n placeholders.
func Placeholders(n int) string { return strings.TrimSuffix(strings.Repeat("?, ", n), ", ") }

// affectedRows is the number of rows that a statement changed.
func affectedRows(r sql.Result, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	return r.RowsAffected()
}

// PostgreSQL's texts have no NUL bytes, but names and help texts may. They are written
// as two other bytes each, in an encoding that keeps byte order.
var (
	encoder = strings.NewReplacer("\x00", "\x010", "\x01", "\x011")
	decoder = strings.NewReplacer("\x010", "\x00", "\x011", "\x01")
)

// encodeText returns a text from outside as the tables have it.
func encodeText(s string) string { return encoder.Replace(s) }

// decodeText is the reverse of encodeText.
func decodeText(s string) string { return decoder.Replace(s) }

// longestKey is how many bytes of a text a key has. An entry of an index of PostgreSQL has
// 2,704 bytes at most, with all its columns.
const longestKey = 2000

// encodeKey returns a text from outside as the tables have it in a key, and whole if it is too
// long for that: then the key is its beginning and its SHA-256, behind bytes that encodeText
// never makes.
func encodeKey(s string) (key, long string) {
	text := encodeText(s)
	if len(text) <= longestKey {
		return text, ""
	}
	sum := sha256.Sum256([]byte(text))
	return strings.ToValidUTF8(text[:100], "") + "\x012" + hex.EncodeToString(sum[:]), text
}

// decodeKey is the reverse of encodeKey.
func decodeKey(key, long string) string {
	if long != "" {
		return decodeText(long)
	}
	return decodeText(key)
}

// errRefused: the database cannot store a row, for what is in it.
var errRefused = errors.New("the database rejected the row")

// rowsAtOnce is how many values a list of a statement should have, as that of IN.
const rowsAtOnce = 200

// anyList returns texts as arguments of a statement.
func anyList(texts []string) []any {
	list := make([]any, len(texts))
	for i, text := range texts {
		list[i] = text
	}
	return list
}

// Insertion is an INSERT of any number of rows.
type Insertion struct {
	Into string            // The table with its columns, as "leases (name, holder)".
	Then string            // What follows the values, as "ON CONFLICT DO NOTHING".
	Rows int               // How many there are.
	Row  func(i int) []any // The values of one; it may be called again for the same.
	// Skip is told of each row that is left out because of an errRefused. If it is nil, the
	// first one is an error.
	Skip func(i int, err error)

	page      int    // Rows that a statement has at most.
	statement string // For so many rows:
	size      int
}

// Insert writes rows. Each statement writes many: on a server it costs a round trip.
func (t *transaction) Insert(ctx context.Context, in Insertion) error {
	if in.Rows == 0 {
		return nil
	}
	in.page = max(1, t.db.maxInsertValues/len(in.Row(0)))
	for from := 0; from < in.Rows; from += in.page {
		if err := t.insert(ctx, &in, from, min(from+in.page, in.Rows)); err != nil {
			return err
		}
	}
	return nil
}

// insert writes the rows from … to-1. If one is refused, it finds out which by halves.
func (t *transaction) insert(ctx context.Context, in *Insertion, from, to int) error {
	part := in.Skip != nil && t.db.Shared() // There an error ends the transaction, or what follows a savepoint.
	if part {
		if _, err := t.Exec(ctx, `SAVEPOINT rows`); err != nil {
			return err
		}
	}
	args := in.Row(from)
	if in.size != to-from {
		in.size = to - from
		values := strings.Repeat("("+Placeholders(len(args))+"), ", in.size)
		in.statement = `INSERT INTO ` + in.Into + ` VALUES ` + strings.TrimSuffix(values, ", ") + ` ` + in.Then
	}
	for i := from + 1; i < to; i++ {
		args = append(args, in.Row(i)...)
	}
	_, err := t.repeat(ctx, in.size == in.page, in.statement, args...)
	if in.Skip == nil || !errors.Is(t.db.classify(err), errRefused) {
		return err
	}
	if part {
		if _, undo := t.Exec(ctx, `ROLLBACK TO SAVEPOINT rows`); undo != nil {
			return errors.Join(err, undo)
		}
	}
	if to-from == 1 {
		in.Skip(from, err)
		return nil
	}
	middle := (from + to) / 2
	if err := t.insert(ctx, in, from, middle); err != nil {
		return err
	}
	return t.insert(ctx, in, middle, to)
}

// longNames is the migration that lets metrics have names of any length: those that are too
// long for a key get a column of their own.
func (d *database) longNames() *goose.Migration {
	return goose.NewGoMigration(7, &goose.GoFunc{RunTx: func(ctx context.Context, t *sql.Tx) error {
		for _, table := range []string{"tables", "metadata"} {
			if _, err := t.ExecContext(ctx, `ALTER TABLE `+table+` ADD COLUMN long_metric TEXT NOT NULL DEFAULT ''`); err != nil {
				return err
			}
			if err := d.shorten(ctx, t, table); err != nil {
				return fmt.Errorf("migrate long metric names in %s: %w", table, err)
			}
		}
		return nil
	}}, nil)
}

func (d *database) shorten(ctx context.Context, t *sql.Tx, table string) error {
	found, err := t.QueryContext(ctx, d.placeholders(`SELECT DISTINCT metric FROM `+table+` WHERE octet_length(metric) > ?`), longestKey)
	if err != nil {
		return err
	}
	defer found.Close()
	var names []string
	for found.Next() {
		var name string
		if err := found.Scan(&name); err != nil {
			return err
		}
		names = append(names, name)
	}
	if err := found.Err(); err != nil {
		return err
	}
	for _, name := range names {
		key, long := encodeKey(decodeText(name))
		if _, err := t.ExecContext(ctx, d.placeholders(`UPDATE `+table+` SET metric = ?, long_metric = ? WHERE metric = ?`), key, long, name); err != nil {
			return err
		}
	}
	return nil
}
