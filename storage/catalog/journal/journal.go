package journal

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog/db"
	"herringbone/storage/manifest"
	"herringbone/storage/reserve"
	"herringbone/storage/series"
)

// This file starts transactions. Reads of logged rows start with Journal.Read, and writes with Journal.Write.

// Host is the catalog whose rows the journal protects. The journal calls it while it reconciles. The host must pass that
// context on to its own transactions, which would otherwise wait for the reconciliation.
type Host interface {
	// Known reports whether the host has ever read a snapshot.
	Known() bool
	Snapshot() *manifest.Snapshot
	Refresh(context.Context) error
	// CheckTotals is called before a checkpoint. Its error wraps series.ErrCorrupt if rows do not match their totals.
	CheckTotals(context.Context, *Tx) error
	// LiveFiles returns the object names of the live files that are not quarantined.
	LiveFiles(context.Context, *Tx) ([]string, error)
	// OtherWriters reports whether a running node other than self can answer an address check.
	OtherWriters(ctx context.Context, self string) (bool, error)
	// Owner returns the host's claim on a bucket.
	Owner(LogOptions) *owner.Owner
}

// Options configure a journal. See catalog.Options for the fields without a comment.
type Options struct {
	Log      *LogOptions
	Later    bool
	Verify   func(Position) error
	Commits  OwnCommits
	Reserve  *reserve.File
	TokenAge time.Duration
	Now      func() time.Time // It must be set.
	Metrics  Metrics
}

// Metrics are registered by the host, and must all be set.
type Metrics struct {
	Retries, WentBack, Restored, FollowErrors prometheus.Counter
}

// Journal runs the transactions of a catalog, and keeps its database in step with the log. It is safe for concurrent use.
type Journal struct {
	db   *Database
	host Host
	opts Options
	log  *bucketLog // nil without Options.Log.

	writing sync.Mutex // Queues transactions that lock the state. Never held during a request to the bucket.
	raising sync.Mutex // Held while RaiseFormat migrates.

	own      ownHistory
	rejected atomic.Pointer[error] // Why this process no longer uses the catalog. See Reject.
}

// New takes over a database. It does no I/O.
func New(d *Database, host Host, o Options) *Journal {
	if !d.Shared() { // Local space does not help a server.
		d.reserve = o.Reserve
	}
	j := &Journal{db: d, host: host, opts: o}
	j.own.commits = o.Commits
	if o.Log != nil {
		j.log = newBucketLog(j, *o.Log)
	}
	return j
}

// Start checks and migrates the database, and compares it with the log. It can be repeated after an outage.
func (j *Journal) Start(ctx context.Context) error {
	if err := j.db.SimulatedOutage(); err != nil {
		return err
	}
	if j.db.Shared() || !j.db.Migrated() { // A file is not checked again while the bucket is unavailable.
		found, err := j.db.Damage(ctx, false)
		if err != nil {
			return fmt.Errorf("check database: %w", err)
		}
		if len(found) > 0 {
			return series.Errorf(series.ErrCorrupt, "database is corrupt: %s", strings.Join(found, "; "))
		}
		if err := j.db.Migrate(ctx); err != nil {
			return err
		}
	}
	if j.log == nil {
		return nil
	}
	return j.log.start(ctx)
}

// Close ends the work on the log, and closes the database.
func (j *Journal) Close() error {
	if j.log != nil {
		j.log.close()
	}
	return j.db.Close()
}

// Shared reports whether other processes may use the database.
func (j *Journal) Shared() bool { return j.db.Shared() }

// Place names the database in messages.
func (j *Journal) Place() string { return j.db.Place }

// Damage checks the whole database, and describes the corruption that it finds.
func (j *Journal) Damage(ctx context.Context) ([]string, error) { return j.db.Damage(ctx, true) }

// CanListen reports whether the database announces commits.
func (j *Journal) CanListen() bool { return j.db.CanListen() }

// Listen is db.DB.Listen.
func (j *Journal) Listen(ctx context.Context, heard func(version int64)) error {
	return j.db.Listen(ctx, heard)
}

// Database is the catalog's database, and how far it must be.
type Database struct {
	*db.DB
	floor atomic.Pointer[Position] // The latest position that the log is known to have reached, or nil.

	reserve *reserve.File // See Options.Reserve.

	away         atomic.Pointer[error] // See Journal.Away.
	writeFailure atomic.Pointer[error] // See RecordRenewal.
}

// NewDatabase wraps an open database.
func NewDatabase(d *db.DB) *Database { return &Database{DB: d} }

// Tx is one attempt of a transaction.
type Tx struct {
	*db.Tx
	floor  *Position // Database.floor before the first statement, so a database that is not behind has reached it.
	erases bool      // It erases a tenant.
}

// begin is called before the first statement of every transaction.
func (d *Database) begin(t *db.Tx) *Tx { return &Tx{Tx: t, floor: d.floor.Load()} }

// MarkErasure records that the transaction erases a tenant, whose rows must then leave the log too.
func (t *Tx) MarkErasure() { t.erases = true }

// Read is db.DB.Read.
func (d *Database) Read(ctx context.Context, fn func(*Tx) error) error {
	if err := d.outageForRead(ctx); err != nil {
		return err
	}
	return d.DB.Read(ctx, func(t *db.Tx) error { return fn(d.begin(t)) })
}

// Write is db.DB.Write. It does not log anything: see Journal.Write.
func (d *Database) Write(ctx context.Context, durability db.Durability, fn func(*Tx) error) error {
	return d.reserve.Lend(func() error {
		return d.DB.Write(ctx, durability, func(t *db.Tx) error { return fn(d.begin(t)) })
	})
}

// Write runs fn in a transaction, and gives its changes the named durability. The database rejects a statement that needs more.
// fn may run several times. LogFirst and DatabaseFirst transactions have locked the catalog's state when it runs.
func (j *Journal) Write(ctx context.Context, durability db.Durability, fn func(*Tx) error) error {
	switch durability {
	case db.LogFirst:
		return j.logged(ctx, fn)
	case db.DatabaseFirst:
		return j.marked(ctx, fn)
	case db.NotLogged:
		return j.db.Write(ctx, db.NotLogged, fn)
	}
	return fmt.Errorf("BUG: a write cannot have the durability %q", durability)
}

// WriteInOrder is a write that is not logged, but locks the catalog's state like those that are, so that it sees every earlier commit.
func (j *Journal) WriteInOrder(ctx context.Context, fn func(*Tx) error) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	return j.Write(ctx, db.NotLogged, func(t *Tx) error {
		if _, err := LockState(t); err != nil {
			return err
		}
		return fn(t)
	})
}

// WriteQueued is a write that is not logged, and waits for this process's other writes without locking the state.
func (j *Journal) WriteQueued(ctx context.Context, fn func(*Tx) error) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	return j.Write(ctx, db.NotLogged, fn)
}

// WriteUnchecked changes any rows without logging them. It is only for a database that has no log position.
func (j *Journal) WriteUnchecked(ctx context.Context, fn func(*Tx) error) error {
	return j.db.Write(ctx, db.Direct, fn)
}

// ReadUnchecked reads a database that may be behind the log.
func (j *Journal) ReadUnchecked(ctx context.Context, fn func(*Tx) error) error {
	return j.db.Read(ctx, fn)
}

// SelectUnchecked is ReadUnchecked for one statement, which needs no transaction.
func (j *Journal) SelectUnchecked(ctx context.Context, query string, read func(*sql.Rows) error, args ...any) error {
	return j.db.Select(ctx, query, read, args...)
}

// Expressions returns the SQL for the database's fingerprint and for its time in milliseconds.
func (j *Journal) Expressions() (fingerprint, now string) { return j.db.Fingerprint, j.db.Now() }

// DigestOf is db.DB.DigestOf.
func (j *Journal) DigestOf(text string) string { return j.db.DigestOf(text) }

// Ready returns an error until the database has been compared with the log, or may be read without that.
func (j *Journal) Ready() error {
	if j.log == nil || j.host.Known() {
		return nil
	}
	return LogUnavailable(cmp.Or(j.Away(), ErrBehind))
}
