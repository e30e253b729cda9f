package catalog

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

// This file starts transactions. Reads of logged rows start with journal.look, and writes with journal.write.

// Host is the catalog whose rows the journal protects. The journal calls it while it reconciles, and it may then use the
// journal, so it must pass the context on.
type Host interface {
	// Known reports whether the host has ever read a snapshot.
	Known() bool
	Snapshot() *manifest.Snapshot
	Refresh(context.Context) error
	// CheckTotals is called before a checkpoint. Its error wraps series.ErrCorrupt if rows do not match their totals.
	CheckTotals(context.Context, *transaction) error
	// LiveFiles returns the object names of the live files that are not quarantined.
	LiveFiles(context.Context, *transaction) ([]string, error)
	// OtherWriters reports whether a running node other than self can answer an address check.
	OtherWriters(ctx context.Context, self string) (bool, error)
	// Owner returns the host's claim on a bucket.
	Owner(LogOptions) *owner.Owner
}

// journalOptions configure a journal. See catalog.Options for the fields without a comment.
type journalOptions struct {
	Log      *LogOptions
	Later    bool
	Verify   func(Position) error
	Commits  OwnCommits
	Reserve  *reserve.File
	TokenAge time.Duration
	Now      func() time.Time // It must be set.
	Metrics  journalMetrics
}

// journalMetrics are registered by the host, and must all be set.
type journalMetrics struct {
	Retries, WentBack, Restored, FollowErrors prometheus.Counter
}

// journal runs the transactions of a catalog, and keeps its database in step with the log. It is safe for concurrent use.
type journal struct {
	db   *database
	host Host
	opts journalOptions
	log  *bucketLog // nil without journalOptions.Log.

	writing sync.Mutex // Queues transactions that lock the state. Never held during a request to the bucket.
	raising sync.Mutex // Held while RaiseFormat migrates.

	own      ownHistory
	rejected atomic.Pointer[error] // Why this process no longer uses the catalog. See reject.
}

// newJournal takes over a database. It does no I/O.
func newJournal(d *database, host Host, o journalOptions) *journal {
	if !d.Shared() { // Local space does not help a server.
		d.reserve = o.Reserve
	}
	j := &journal{db: d, host: host, opts: o}
	j.own.commits = o.Commits
	if o.Log != nil {
		j.log = newBucketLog(j, *o.Log)
	}
	return j
}

// Start checks and migrates the database, and compares it with the log. It can be repeated after an outage.
func (j *journal) Start(ctx context.Context) error {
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
func (j *journal) Close() error {
	if j.log != nil {
		j.log.close()
	}
	return j.db.Close()
}

// Shared reports whether other processes may use the database.
func (j *journal) Shared() bool { return j.db.Shared() }

// Place names the database in messages.
func (j *journal) Place() string { return j.db.Place }

// Damage checks the whole database, and describes the corruption that it finds.
func (j *journal) Damage(ctx context.Context) ([]string, error) { return j.db.Damage(ctx, true) }

// CanListen reports whether the database announces commits.
func (j *journal) CanListen() bool { return j.db.CanListen() }

// Listen is db.DB.Listen.
func (j *journal) Listen(ctx context.Context, heard func(version int64)) error {
	return j.db.Listen(ctx, heard)
}

// database is the catalog's database, and how far it must be.
type database struct {
	*db.DB
	floor atomic.Pointer[Position] // The latest position that the log is known to have reached, or nil.

	reserve *reserve.File // See Options.Reserve.

	away         atomic.Pointer[error] // See journal.Away.
	writeFailure atomic.Pointer[error] // See recordRenewal.
}

// newDatabase wraps an open database.
func newDatabase(d *db.DB) *database { return &database{DB: d} }

// transaction is one attempt of a transaction.
type transaction struct {
	*db.Tx
	floor  *Position // database.floor before the first statement, so a database that is not behind has reached it.
	erases bool      // It erases a tenant.
}

// begin is called before the first statement of every transaction.
func (d *database) begin(t *db.Tx) *transaction { return &transaction{Tx: t, floor: d.floor.Load()} }

// MarkErasure records that the transaction erases a tenant, whose rows must then leave the log too.
func (t *transaction) MarkErasure() { t.erases = true }

// Read is db.DB.Read.
func (d *database) Read(ctx context.Context, fn func(*transaction) error) error {
	if err := d.outageForRead(ctx); err != nil {
		return err
	}
	return d.DB.Read(ctx, func(t *db.Tx) error { return fn(d.begin(t)) })
}

// Write is db.DB.Write. It does not log anything: see journal.write.
func (d *database) Write(ctx context.Context, durability db.Durability, fn func(*transaction) error) error {
	return d.reserve.Lend(func() error {
		return d.DB.Write(ctx, durability, func(t *db.Tx) error { return fn(d.begin(t)) })
	})
}

// write runs fn in a transaction, and gives its changes the named durability. The database rejects a statement that needs more.
// fn may run several times. LogFirst and DatabaseFirst transactions have locked the catalog's state when it runs.
func (j *journal) write(ctx context.Context, durability db.Durability, fn func(*transaction) error) error {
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

// writeInOrder is a write that is not logged, but locks the catalog's state like those that are, so that it sees every earlier commit.
func (j *journal) writeInOrder(ctx context.Context, fn func(*transaction) error) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	return j.write(ctx, db.NotLogged, func(t *transaction) error {
		if _, err := lockState(t); err != nil {
			return err
		}
		return fn(t)
	})
}

// WriteQueued is a write that is not logged, and waits for this process's other writes without locking the state.
func (j *journal) WriteQueued(ctx context.Context, fn func(*transaction) error) error {
	j.writing.Lock()
	defer j.writing.Unlock()
	return j.write(ctx, db.NotLogged, fn)
}

// WriteUnchecked changes any rows without logging them. It is only for a database that has no log position.
func (j *journal) WriteUnchecked(ctx context.Context, fn func(*transaction) error) error {
	return j.db.Write(ctx, db.Direct, fn)
}

// ReadUnchecked reads a database that may be behind the log.
func (j *journal) ReadUnchecked(ctx context.Context, fn func(*transaction) error) error {
	return j.db.Read(ctx, fn)
}

// SelectUnchecked is ReadUnchecked for one statement, which needs no transaction.
func (j *journal) SelectUnchecked(ctx context.Context, query string, read func(*sql.Rows) error) error {
	return j.db.Select(ctx, query, read)
}

// Expressions returns the SQL for the database's fingerprint and for its time in milliseconds.
func (j *journal) Expressions() (fingerprint, now string) { return j.db.Fingerprint, j.db.Now() }

// ready returns an error until the database has been compared with the log, or may be read without that.
func (j *journal) ready() error {
	if j.log == nil || j.host.Known() {
		return nil
	}
	return logUnavailable(cmp.Or(j.Away(), errBehind))
}
