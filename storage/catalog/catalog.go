package catalog

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/human"
	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/storage/catalog/db"
	"herringbone/storage/catalog/journal"
	"herringbone/storage/manifest"
	"herringbone/storage/reserve"
	"herringbone/storage/series"
)

// Open brings the tables up to date, checks the database, and reads every live file into a
// Snapshot. Commit writes an edit in one transaction and puts a new snapshot in place of the
// old. A file that an edit removes stays as a row with the time of its removal; after a grace
// period the garbage collector asks for it with Deleted, removes the object, and then the row
// with Purge.

// Catalog is the list of files that exist, on disk and as a Snapshot in memory.
//
// Concurrency: every method may be called from any goroutine. Snapshot takes no
// lock and does no I/O. Commits queue behind each other. Several catalogs, of
// one process or of several, may have the same database open; each sees the
// others' commits after its own next Commit or Refresh.
//
// Errors: damage wraps series.ErrCorrupt, a database that others kept busy for
// too long series.ErrOverload.
type Catalog struct {
	journalAPI // The same as journal.

	journal  *journal.Journal // The only way to the database.
	opts     Options
	metrics  *metrics
	metadata *metadataCache
	waiting  waitingMetadata
	storing  sync.Mutex // Held throughout StoreMetadata.

	metadataLimit atomic.Pointer[func(series.Tenant) int64] // See LimitMetadata.

	current atomic.Pointer[Snapshot] // nil until the first refresh.
	proofs  proofs
	slots   atomic.Pointer[slotList] // The last result of Slots, or nil.

	holdersMu sync.Mutex    // Guards holders and changed.
	holders   []Holder      // See Holders.
	changed   chan struct{} // See Changed; nil: nobody waits.

	starting chan struct{} // Full throughout Await.

	refreshes backgroundRefresh

	rounds     work.SharedCall
	readBacks  work.SharedCall
	publishing sync.Mutex // Guards changes of current, and next.

	next chan struct{} // See NextSnapshot; nil if nobody waits.

	refusals chan []error // For Follow, to be logged.
}

// Close lets go of the database. Snapshots stay valid.
func (c *Catalog) Close() error {
	c.refreshes.stop()
	if err := c.journal.Close(); err != nil {
		return fmt.Errorf("close catalog: %w", err)
	}
	return nil
}

// Shared reports whether the database is a server's, which other nodes may use and which
// may be away.
func (c *Catalog) Shared() bool { return c.journal.Shared() }

// Snapshot returns the files as of the last Commit or Refresh of this Catalog. It is empty
// before the catalog is Known.
func (c *Catalog) Snapshot() *Snapshot {
	if s := c.current.Load(); s != nil {
		return s
	}
	return &Snapshot{}
}

// NextSnapshot returns a channel that is closed when Snapshot changes.
func (c *Catalog) NextSnapshot() <-chan struct{} {
	c.publishing.Lock()
	defer c.publishing.Unlock()
	if c.next == nil {
		c.next = make(chan struct{})
	}
	return c.next
}

// publish makes s the snapshot, unless there is a later one: refreshes and commits do not
// wait for each other. instead, if not nil, is a snapshot of another history that s takes
// the place of.
func (c *Catalog) publish(s, instead *Snapshot) {
	c.publishing.Lock()
	defer c.publishing.Unlock()
	if now := c.current.Load(); now != nil && now != instead && now.Version() > s.Version() {
		return
	}
	if c.current.Swap(s) != s && c.next != nil {
		close(c.next)
		c.next = nil
	}
	c.metrics.files.Set(float64(s.Len()))
	c.metrics.version.Set(float64(s.Version()))
	c.metrics.tombstones.Set(float64(s.TombstonesState().Live))
}

// WALPosition returns the last segment of the node's log that files hold, and 0
// if none was ever committed.
func (c *Catalog) WALPosition(ctx context.Context, node string) (segment uint64, err error) {
	if err := c.journal.Ready(); err != nil {
		return 0, err
	}
	err = c.journal.Read(ctx, func(t *transaction) error {
		segment, err = readPosition(ctx, t, node)
		return err
	})
	return segment, err
}

// Check looks for damage: in the database, in each row, in what the rows must
// add up to, between the database and the snapshot, and for files above level 0
// that overlap. No findings is the good answer. The error is of the check
// itself.
func (c *Catalog) Check(ctx context.Context) ([]Finding, error) {
	found, err := inspectRows(ctx, c.journal, c.Snapshot)
	if err != nil {
		return found, fmt.Errorf("check catalog: %w", err)
	}
	return found, nil
}

// OpenSQLite opens the catalog in the SQLite database at path, making it if there is
// none; its directory must exist. It checks the database and reads all live
// files; damage is an error wrapping series.ErrCorrupt.
//
// A database that is not there is a new and empty catalog: whether one should
// have been there is for the caller to judge (see Snapshot.Version).
func OpenSQLite(ctx context.Context, path string, o Options, reg prometheus.Registerer) (*Catalog, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	d, err := wrap(db.OpenSQLite(path))
	if err != nil {
		return nil, fmt.Errorf("open catalog %s: %w", path, err)
	}
	return openDatabase(ctx, d, o, reg)
}

// OpenPostgres opens the catalog in a PostgreSQL database, which must exist, and makes its
// tables if there are none. The URL is PostgreSQL's, postgres://user:password@host/name;
// no error has its password. Instead of one it may name a file, ?password_file=path, that is
// read for each connection. Nodes that share the database share the catalog.
func OpenPostgres(ctx context.Context, url string, o Options, reg prometheus.Registerer) (*Catalog, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	d, err := wrap(db.OpenPostgres(url))
	if err != nil {
		return nil, fmt.Errorf("open catalog: %w", err)
	}
	return openDatabase(ctx, d, o, reg)
}

// ReachPostgres connects to the database of a URL as OpenPostgres does, and changes nothing. It
// returns the place of the database, without a password. If writes is true, the user must be able to create or change the catalog.
func ReachPostgres(ctx context.Context, url string, writes bool) (place string, err error) {
	d, err := db.OpenPostgres(url)
	if err != nil {
		return "", err
	}
	if err = d.Reach(ctx); err == nil && writes {
		err = checkWritable(ctx, d)
	}
	return d.Place, errors.Join(err, d.Close())
}

// openDatabase opens the catalog in d. It closes d after an error.
func openDatabase(ctx context.Context, d *journal.Database, o Options, reg prometheus.Registerer) (*Catalog, error) {
	c := newCatalog(d, o, reg)
	if err := c.start(ctx); err != nil && !(o.Later && (!o.NeedsDatabase || d.Migrated()) && errors.Is(err, ErrUnavailable)) {
		return nil, errors.Join(fmt.Errorf("open catalog %s: %w", d.Place, err), c.Close())
	}
	return c, nil
}

func newCatalog(d *journal.Database, o Options, reg prometheus.Registerer) *Catalog {
	if o.Shared {
		d.Share()
	}
	if o.Away != nil {
		d.SimulateOutages(o.Away)
	}
	c := &Catalog{opts: o, metrics: newMetrics(reg), refusals: make(chan []error, 1), starting: make(chan struct{}, 1)}
	c.journal = journal.New(d, host{c}, journal.Options{
		Log: o.Log, Later: o.Later, Verify: o.Verify, Commits: o.Commits, Reserve: o.Reserve, TokenAge: o.TokenAge, Now: o.now,
		Metrics: journal.Metrics{Retries: c.metrics.logRetries, WentBack: c.metrics.wentBack, Restored: c.metrics.restored, FollowErrors: c.metrics.followErrors},
	})
	c.journalAPI = c.journal
	instrument.New(reg, "herringbone_catalog_").GaugeFunc("format_version", "Format version of the store, which determines what this node writes.",
		func() float64 { return float64(c.Format()) })
	instrument.New(reg, "herringbone_catalog_").GaugeFunc("unavailable", "Whether the catalog database is not responding or is rejecting writes (1) or not (0).", func() float64 {
		if c.Unavailable() {
			return 1
		}
		return 0
	})
	c.refreshes.ctx, c.refreshes.stop = context.WithCancel(context.Background())
	c.proofs.accessChanged = make(chan struct{}, 1)
	c.metrics.proofs.WithLabelValues(proofCurrent)
	c.metrics.proofs.WithLabelValues(proofFailed)
	c.metadata = newMetadataCache(o.MetadataCacheBytes, o.MetadataSeenEvery)
	return c
}

func (c *Catalog) start(ctx context.Context) (err error) {
	defer func() { c.journal.Answered(err) }()
	if err := c.journal.Start(ctx); err != nil {
		return err
	}
	return c.refresh(ctx)
}

// Known reports whether the catalog was ever read.
func (c *Catalog) Known() bool { return c.current.Load() != nil }

// Await returns nil when the catalog was read, which Options.Later may have left to do, or
// when ctx ends.
func (c *Catalog) Await(ctx context.Context) error {
	if c.Known() {
		return nil
	}
	select {
	case c.starting <- struct{}{}:
		defer func() { <-c.starting }()
	case <-ctx.Done():
		return nil
	}
	for !c.Known() {
		err := c.start(ctx)
		if err != nil && !errors.Is(err, ErrUnavailable) && ctx.Err() == nil {
			return fmt.Errorf("open catalog %s: %w", c.journal.Place(), err)
		}
		if err != nil && work.Sleep(ctx, awaitPause) != nil {
			break
		}
	}
	return nil
}

// AwaitDatabase is Await for work that must continue without the bucket. It also returns once the database responds, and
// is not known to be behind the log.
func (c *Catalog) AwaitDatabase(ctx context.Context) error {
	if c.opts.Log == nil {
		return c.Await(ctx)
	}
	for !c.Known() {
		err := c.journal.Verified(ctx, func(*transaction, Position) error { return nil })
		if !errors.Is(err, ErrUnavailable) {
			return err
		}
		if err := work.Sleep(ctx, awaitPause); err != nil {
			return err
		}
	}
	return nil
}

// awaitPause is between two tries of Await.
const awaitPause = time.Second

// Options steer a Catalog.
type Options struct {
	// Later: Connect also opens a catalog whose server does not answer. Until Await has
	// read it, whatever needs the database is a ErrUnavailable.
	Later bool
	// NeedsDatabase limits Later to outages of the bucket.
	NeedsDatabase bool
	// Log connects the catalog to its bucket. Without it, a catalog that has a log can be read, and accepts only the
	// changes that work without the bucket.
	Log *LogOptions
	// Shared: other catalogs have the same database open, and may commit at any time. That of
	// PostgreSQL always counts as shared; with SQLite, simulations share one.
	Shared bool
	// Away, if not nil, is asked before and after each use of the database. While it returns an error, the
	// database counts as away: simulations have outages with that.
	Away func() error
	// Verify, if not nil, is called before a shared catalog is read, changed or exported. If it returns an error,
	// that state is not used. Nodes set it. Without it, a catalog that is marked as stale can be opened for repair.
	Verify func(Position) error
	// Commits is the result of Catalog.OwnCommits when the node last ran. A catalog that lacks them is stale.
	Commits OwnCommits
	// Reserve is used when SQLite or the log lacks disk space. It may be nil.
	Reserve *reserve.File
	// TokenAge is how long the token of an edit is remembered.
	TokenAge time.Duration
	// ReceiptAge is how long a tombstone of the cause Deleted is remembered after
	// it was lifted. Others are for a week.
	ReceiptAge time.Duration
	// MaxReceiptBytes bounds a tenant's completed delete requests. Those that matched nothing have a budget of their
	// own, so that they do not displace the record of real deletions.
	MaxReceiptBytes int
	// MaxUnappliedBytes bounds the delete requests of a tenant that are kept for nodes that have not applied them.
	MaxUnappliedBytes int
	// MetadataCacheBytes bounds the memory for metadata that is known to be
	// stored. What does not fit is written again when it is seen again.
	MetadataCacheBytes int64
	// MetadataSeenEvery is how often the stored time of the last sighting of
	// unchanged metadata is brought up to date.
	MetadataSeenEvery time.Duration
	// Now is the clock; nil is time.Now.
	Now func() time.Time
}

// DefaultOptions are right unless a test wants something else.
func DefaultOptions() Options {
	return Options{
		TokenAge:           30 * 24 * time.Hour,
		ReceiptAge:         400 * 24 * time.Hour,
		MaxReceiptBytes:    2 << 20,
		MaxUnappliedBytes:  32 << 20,
		MetadataCacheBytes: 32 << 20,
		MetadataSeenEvery:  time.Hour,
	}
}

// Validate names the first option that cannot work.
func (o Options) Validate() error {
	switch {
	case o.TokenAge <= 0:
		return errors.New("catalog: TokenAge is not positive")
	case o.ReceiptAge <= recentCommits:
		return fmt.Errorf("catalog: ReceiptAge is not longer than %v", recentCommits)
	case o.MaxReceiptBytes <= 0:
		return errors.New("catalog: MaxReceiptBytes is not positive")
	case o.MaxUnappliedBytes <= 0:
		return errors.New("catalog: MaxUnappliedBytes is not positive")
	case o.MetadataCacheBytes < 0:
		return errors.New("catalog: MetadataCacheBytes is negative")
	case o.MetadataSeenEvery <= 0:
		return errors.New("catalog: MetadataSeenEvery is not positive")
	}
	return nil
}

func (o Options) now() time.Time {
	if o.Now == nil {
		return time.Now()
	}
	return o.Now()
}

type metrics struct {
	commits          *prometheus.CounterVec
	commitSeconds    prometheus.Histogram
	files            prometheus.Gauge
	version          prometheus.Gauge
	tombstones       prometheus.Gauge
	orphanCandidates prometheus.Gauge
	quarantined      prometheus.Gauge
	versionChecks    prometheus.Counter
	followErrors     prometheus.Counter
	proofs           *prometheus.CounterVec
	wentBack         prometheus.Counter
	restored         prometheus.Counter
	logRetries       prometheus.Counter
	metadataWrites   prometheus.Counter
	metadataBytes    prometheus.Gauge
	refusedRows      prometheus.Counter
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := instrument.New(reg, "herringbone_catalog_")
	return &metrics{
		commits:          f.CounterVec("commits_total", "Total number of catalog commits, by result: committed, repeated (no change), conflict, invalid or error.", "result"),
		commitSeconds:    f.Histogram("commit_seconds", "Duration of catalog commits, until the change is durable.", prometheus.ExponentialBuckets(0.001, 2, 14)),
		files:            f.Gauge("files", "Number of live files."),
		version:          f.Gauge("version", "Latest catalog version seen by this process."),
		tombstones:       f.Gauge("tombstones", "Number of active tombstones from delete requests and retention rules."),
		orphanCandidates: f.Gauge("suspects", "Number of orphan candidates (objects that the catalog does not reference) at the last check."),
		quarantined:      f.Gauge("quarantined_files", "Number of live files quarantined as corrupt."),
		versionChecks:    f.Counter("version_checks_total", "Total number of catalog version queries sent to a shared database. Concurrent reads share one query."),
		followErrors:     f.Counter("follow_errors_total", "Total number of failures to fetch other nodes' commits from a shared database, or to follow or checkpoint the catalog log."),
		proofs:           f.CounterVec("log_proofs_total", "Total number of times that reads checked the catalog log because the database was slow or unavailable, by result: current or failed. Concurrent reads share one check.", "result"),
		wentBack:         f.Counter("went_back_total", "Total number of times this process found the database empty or behind the catalog log, for example after a failover to a lagging standby."),
		restored:         f.Counter("commits_restored_total", "Total number of catalog log entries that this process reapplied after the database lost them."),
		logRetries:       f.Counter("log_retries_total", "Total number of times a commit or a recovery paused and started again, because the catalog log and the database kept changing or disagreeing."),
		metadataWrites:   f.Counter("metadata_writes_total", "Total number of metric metadata rows written because they were new or due for a refresh."),
		refusedRows:      f.Counter("refused_rows_total", "Total number of table schema and metric metadata rows that the database rejected because of their content."),
		metadataBytes:    f.Gauge("metadata_cache_bytes", "Memory used by the cache of stored metric metadata."),
	}
}

// watched is how much there is in the tables that the snapshot does not hold.
type watched struct{ orphanCandidates, quarantined int64 }

func countWatched(ctx context.Context, t *transaction) (w watched, err error) {
	err = t.QueryRow(ctx, `SELECT (SELECT count(*) FROM suspects), (SELECT count(*) FROM quarantine)`).Scan(&w.orphanCandidates, &w.quarantined)
	if err != nil {
		return w, fmt.Errorf("count orphan candidates and quarantined files: %w", err)
	}
	return w, nil
}

func (m *metrics) watch(w watched) {
	m.orphanCandidates.Set(float64(w.orphanCandidates))
	m.quarantined.Set(float64(w.quarantined))
}

// Deleted returns up to limit files that were removed before t, by this node's clock, the
// longest removed first. Their objects may be deleted once no query can still hold a
// snapshot that names them.
func (c *Catalog) Deleted(ctx context.Context, t time.Time, limit int) ([]DeletedFile, error) {
	return c.Collectable(ctx, t, t, limit)
}

// Collectable is Deleted, except that Iceberg-compatible files must also have been removed before held.
func (c *Catalog) Collectable(ctx context.Context, t, held time.Time, limit int) ([]DeletedFile, error) {
	var files []DeletedFile
	collect := func(r *fileRow, err error) error {
		files = append(files, DeletedFile{File: r.File, At: r.DeletedAt, Version: r.Changed})
		return err
	}
	err := c.journal.Read(ctx, func(tx *transaction) error {
		files = nil
		now, err := c.clock(ctx, tx)
		if err != nil {
			return err
		}
		skew := now - c.opts.now().UnixMilli()
		return eachFile(ctx, tx, collect, `WHERE deleted_at > 0 AND deleted_at < ? AND (field_set = 0 OR deleted_at < ?) ORDER BY deleted_at, changed LIMIT ?`,
			t.UnixMilli()+skew, held.UnixMilli()+skew, limit)
	})
	if err != nil {
		return nil, fmt.Errorf("list deleted files: %w", err)
	}
	return files, nil
}

// RemovedBy returns the versions of the commits whose tokens have a prefix, from the time in which files were removed.
func (c *Catalog) RemovedBy(ctx context.Context, prefix string, files []DeletedFile) (map[int64]bool, error) {
	from, to, versions := int64(math.MaxInt64), int64(0), map[int64]bool{}
	for i := range files {
		from, to = min(from, files[i].At), max(to, files[i].At)
	}
	err := c.journal.Read(ctx, func(t *transaction) error {
		return t.Each(ctx, "commits", func(row db.Scanner) error {
			var version int64
			err := row.Scan(&version)
			versions[version] = true
			return err
		}, `SELECT version FROM commits WHERE committed_at BETWEEN ? AND ? AND substr(token, 1, ?) = ?`, from, to, len(prefix), prefix)
	})
	if err != nil {
		return nil, fmt.Errorf("look up commit tokens: %w", err)
	}
	return versions, nil
}

// clock returns the time in milliseconds by which commits are dated: that of a shared
// database, because one node removes a file or writes a token, and another expires it.
func (c *Catalog) clock(ctx context.Context, t *transaction) (now int64, err error) {
	if !c.journal.Shared() || c.opts.Now != nil {
		return c.opts.now().UnixMilli(), nil
	}
	if err := t.QueryRow(ctx, `SELECT `+t.Now()).Scan(&now); err != nil {
		return 0, fmt.Errorf("read database time: %w", err)
	}
	return now, nil
}

// Purge forgets removed files for good: their objects are deleted. An id that is
// not known is no error, so that Purge may be repeated; one of a live file is an
// ErrConflict, and then nothing is forgotten.
func (c *Catalog) Purge(ctx context.Context, ids []string) error {
	err := c.journal.Write(ctx, db.LogFirst, func(t *transaction) error { return purge(ctx, t, ids) })
	if err != nil {
		return fmt.Errorf("purge %s: %w", human.Count(len(ids), "file"), err)
	}
	return nil
}

func purge(ctx context.Context, t *transaction, ids []string) error {
	st, err := journal.LockState(t)
	if err != nil {
		return err
	}
	if err := holds(ctx, t); err != nil {
		return err
	}
	for page := range slices.Chunk(ids, db.RowsAtOnce) {
		where, list := `WHERE id IN (`+db.Placeholders(len(page))+`)`, db.AnyList(page)
		err := eachFile(ctx, t, func(r *fileRow, err error) error {
			if err == nil && r.DeletedAt == 0 {
				err = series.Errorf(manifest.ErrConflict, "file %s is still live", r.ID)
			}
			st.Purged = max(st.Purged, r.Changed)
			return err
		}, where, list...)
		if err != nil {
			return err
		}
		if _, err := t.Exec(ctx, `DELETE FROM files `+where, list...); err != nil {
			return fmt.Errorf("delete file records: %w", err)
		}
	}
	return journal.WriteState(ctx, t, st)
}

// PurgedVersion returns the latest version whose removed files the catalog may have forgotten.
func (c *Catalog) PurgedVersion(ctx context.Context) (version int64, err error) {
	err = c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		st, err := journal.ReadState(ctx, t)
		version = st.Purged
		return err
	})
	return version, err
}

// Totals counts the files in the database, all tenants and kinds together.
func (c *Catalog) Totals(ctx context.Context) (Totals, error) {
	var sum Totals
	count := func(t *transaction, where string, files, bytes *int64) error {
		return t.QueryRow(ctx, `SELECT count(*), CAST(coalesce(sum(size), 0) AS BIGINT) FROM files WHERE `+where).Scan(files, bytes)
	}
	err := c.journal.ReadUnchecked(ctx, func(t *transaction) error {
		if err := count(t, `deleted_at = 0`, &sum.LiveFiles, &sum.LiveBytes); err != nil {
			return err
		}
		return count(t, `deleted_at > 0`, &sum.RemovedFiles, &sum.RemovedBytes)
	})
	if err != nil {
		return Totals{}, fmt.Errorf("count files: %w", err)
	}
	return sum, nil
}

// wrap takes the result of db.OpenSQLite or db.OpenPostgres.
func wrap(d *db.DB, err error) (*journal.Database, error) {
	if err != nil {
		return nil, err
	}
	d.RowDurability = rowDurability
	return journal.NewDatabase(d), nil
}
