// Package db runs transactions on the SQL database of a catalog, which is SQLite or PostgreSQL. It has the schema and its
// migrations, the list of tables, and the encodings of rows in dumps and in recorded changes. It does not interpret rows.
//
// A transaction that writes names its Durability, and every statement is checked against that. See statement.go.
package db

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"

	"herringbone/storage/series"
)

// ErrUnavailable means that the database cannot be reached now. Errors that wrap it also wrap series.ErrOverload.
var ErrUnavailable = errors.New("the catalog database is unavailable")

// ErrWrongHistory means that a catalog is not the continuation of the one that a node has been using.
var ErrWrongHistory = series.Errorf(series.ErrInvalid, "the catalog does not match the data directory")

// DB is a database. Its fields hold what differs between SQLite and PostgreSQL, which both understand all SQL outside their files.
// It is safe for concurrent use.
type DB struct {
	Place string  // For people, without secrets.
	write *sql.DB // Transactions begun here exclude each other, or wait in LockState.
	read  *sql.DB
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
	away    func() error // See SimulateOutages.
	// maxInsertValues is how many values Tx.Insert passes to one statement, unless a single row has more.
	maxInsertValues int
	now             string       // See Tx.Now.
	migrated        atomic.Bool  // By Migrate: before, there is no transaction.
	schema          atomic.Int64 // The schema version, as last seen.
	// Fingerprint is an SQL expression whose value differs in a copy of the database.
	Fingerprint string
	// RowDurability returns the durability that a transaction needs to write or delete a row of a ByRow table. Set it before
	// the first use. If it is nil, only Direct transactions can change those tables.
	RowDurability func(table, name string, deleted bool) Durability
	// classify gives an error of the driver its class.
	classify func(error) error
	// Damage asks the database to check itself, quickly or thoroughly, and returns what
	// it found.
	Damage func(ctx context.Context, thorough bool) ([]string, error)
}

// Shared reports whether others may commit at any time.
func (d *DB) Shared() bool { return d.shared }

// Share makes Shared true, for a SQLite database that several catalogs have open. Call it before the first use.
func (d *DB) Share() { d.shared = true }

// SimulateOutages makes the database unavailable while away returns an error. Call it before the first use.
func (d *DB) SimulateOutages(away func() error) {
	d.away, d.patience, d.silence = away, patience, responseTimeout
}

func (d *DB) isPostgres() bool { return d.listening != nil }

// PoolsForTests returns the connection pools, on which tests damage the database. Their statements are not checked.
func (d *DB) PoolsForTests() (read, write *sql.DB) { return d.read, d.write }

// classifyAll is classify that also recognizes values that do not fit their column.
func (d *DB) classifyAll(err error) error { return d.classify(ClassifyScan(err)) }

// Close lets go of both pools, the writing one last: it may have work left that
// readers cannot do.
func (d *DB) Close() error {
	return errors.Join(d.read.Close(), d.write.Close())
}

// ClassifyScan: a value that does not fit its column was not written by us.
// database/sql has no type for this error, only a text.
func ClassifyScan(err error) error {
	if err == nil || errors.Is(err, series.ErrCorrupt) || !strings.Contains(err.Error(), "sql: Scan error") {
		return err
	}
	return series.Errorf(series.ErrCorrupt, "catalog is corrupt: %w", err)
}
