package rebuild

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"herringbone/internal/fsys"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// Options say what a catalog is made of.
type Options struct {
	FS    fsys.FS
	Owner owner.Options // As those of a node, but for the catalog.
	Dir   string        // The data directory of a node that does not run, for its logs.
	Node  string        // What the catalog calls it.
	// Templates returns the partition labels by tenant, given the settings in a catalog.
	Templates backup.Templates
	Progress  *Progress // nil: nobody asks.
	// Shared means that the catalog was in a database server, which can lose commits.
	Shared bool
	// AllowMissing removes the files that the bucket lacks from the catalog, and adds any other files that have their data.
	AllowMissing bool
}

// Progress is how far Run is. Its method may be called from any goroutine.
type Progress struct{ done, total atomic.Int64 }

// Of returns how many bytes of files were read, and of how many.
func (p *Progress) Of() (done, total int64) { return p.done.Load(), p.total.Load() }

// Report says what was found.
type Report struct {
	Copy time.Time // When the copy of the catalog was made; zero: there was none.
	// Log describes the log entries that were applied to the copy. In this package, "the snapshot" is the result.
	Log        catalog.Imported
	Copied     int // Files that it lists and that are live.
	Added      int // Files that it does not know, or all if there was none.
	AddedBytes int64
	Left       int  // Objects that are not needed.
	Kept       bool // Objects that are not needed are not deleted until somebody allows it.
	// RetentionPaused: tenant settings may have been lost, so retention waits for an administrator.
	RetentionPaused bool
	Missing         []string // Objects of live files that are not there.
	Damaged         []string // What could not be read, and why.
	// Unordered are added files whose place in the order of writes is uncertain.
	Unordered []string
	// Unlisted are flushed files that were left out because the snapshot should list them if they were committed.
	Unlisted []string
	// Iceberg are the tenants whose newest file is Iceberg-compatible and later than the snapshot. The caller enables their setting.
	Iceberg []series.Tenant
	// Uncertain describes the files that a rebuild without a snapshot may have added or left out wrongly.
	Uncertain []string
}

// rebuilder holds the state of one rebuild.
type rebuilder struct {
	Options
	Report
	catalog   *catalog.Catalog
	objects   []bucket.Info
	found     []*foundFile
	skipped   []*foundFile // Recent outputs of compaction that the snapshot does not know. See checkSkipped.
	tables    tables
	templates map[series.Tenant]series.Template
	revived   []manifest.Tombstone // See follow.
	stale     bool                 // The newest copy of the catalog is unreadable.
	behind    bool                 // The snapshot lacks a commit that the data directory records.
	// reconsidered are the files, by name, of the partitions and days that have a missing or an unknown file. See findIncomplete.
	reconsidered map[string]*foundFile
	placed       []*foundFile // The chosen ones among them whose sequence number is known.
}

// Run makes a catalog in a new SQLite database, whose file is not there yet. It changes
// nothing in the bucket but whose it is. After an error the file is worth nothing.
func Run(ctx context.Context, path string, o Options) (_ Report, err error) {
	if o.Progress == nil {
		o.Progress = &Progress{}
	}
	w := &rebuilder{Options: o, tables: tables{}, reconsidered: map[string]*foundFile{}}
	if err := w.restore(ctx, path); err != nil {
		return w.Report, fmt.Errorf("rebuild the catalog: %w", err)
	}
	if w.catalog, err = catalog.OpenSQLite(ctx, path, catalog.DefaultOptions(), nil); err != nil {
		return w.Report, fmt.Errorf("rebuild the catalog: %w", err)
	}
	defer func() { err = errors.Join(err, w.catalog.Close()) }()
	if w.templates, err = o.Templates(ctx, w.catalog); err != nil {
		return w.Report, fmt.Errorf("rebuild the catalog: %w", err)
	}
	if record, unreadable := guard.Open(w.Dir); unreadable == nil && w.Shared { // An unreadable record must not prevent a rebuild.
		if w.behind, err = w.catalog.Lacks(ctx, record.Commits()); err != nil {
			return w.Report, fmt.Errorf("rebuild the catalog: %w", err)
		}
	}
	w.Copied = w.catalog.Snapshot().Len()
	steps := []func(context.Context) error{
		w.list, w.findIncomplete, w.find, w.examine, w.checkSkipped, w.arrange,
		w.readTables, w.recoverFields, w.recoverFormat, w.add, w.positions, w.pauseRetention, w.claimBucket,
	}
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return w.Report, fmt.Errorf("rebuild the catalog: %w", err)
		}
	}
	return w.Report, nil
}

// recoverFormat raises the format version to that of the files, so that no binary opens the catalog that cannot read them.
func (w *rebuilder) recoverFormat(ctx context.Context) error {
	format := w.catalog.Format()
	for _, f := range w.found {
		format = max(format, f.format)
	}
	return w.catalog.RaiseFormat(ctx, format)
}

// restore imports the newest readable snapshot, if there is one, and the log entries that continue it.
func (w *rebuilder) restore(ctx context.Context, path string) error {
	list, err := owner.Copies(ctx, w.Owner.Bucket)
	if err != nil {
		return err
	}
	for _, object := range slices.Backward(list) {
		imported, err := w.read(ctx, object.Name, path)
		if !errors.Is(err, series.ErrCorrupt) {
			w.Copy, w.Log = time.UnixMilli(imported.SnapshotAt), imported
			return err
		}
		w.Damaged, w.stale = append(w.Damaged, fmt.Sprintf("%s: %v", object.Name, err)), true
		if err := catalog.MoveSQLite(path, ""); err != nil {
			return err
		}
	}
	return nil
}

func (w *rebuilder) read(ctx context.Context, name, path string) (catalog.Imported, error) {
	r, err := owner.ReadCopy(ctx, w.Owner.Bucket, name)
	if err != nil {
		return catalog.Imported{}, err
	}
	defer r.Close() // Only read.
	return catalog.ImportWithLog(ctx, r, path, w.Owner.Bucket)
}

func (w *rebuilder) positions(ctx context.Context) error {
	return errors.Join(RecordWALPositions(ctx, w.catalog, w.FS, w.Dir, w.Node), backup.EndTimeline(ctx, w.catalog), w.catalog.StartEpoch(ctx))
}

// Claim makes the store continue from an outdated catalog as it is. For dir and node, see RecordWALPositions.
func Claim(ctx context.Context, c *catalog.Catalog, files fsys.FS, dir, node string) error {
	if err := errors.Join(RecordWALPositions(ctx, c, files, dir, node), backup.EndTimeline(ctx, c), c.StartEpoch(ctx)); err != nil {
		return err
	}
	return guard.Accept(ctx, c, dir)
}

// RecordWALPositions records in a catalog, which may be older than a data directory, that the WAL segments which
// are no longer in that directory were flushed. node is the catalog's name for the node, which is not running.
func RecordWALPositions(ctx context.Context, c *catalog.Catalog, files fsys.FS, dir, node string) error {
	if _, err := RecordPrivateWALPosition(ctx, c, files, dir, node); err != nil {
		return err
	}
	for shard := range manifest.MostShards {
		if _, err := advance(ctx, c, files, filepath.Join(dir, manifest.ShardDir(shard)), manifest.ShardLog(shard)); err != nil {
			return err
		}
	}
	return nil
}

// RecordPrivateWALPosition is RecordWALPositions for only the WAL that no other node shares, so other nodes may
// be running. It reports whether the position changed.
func RecordPrivateWALPosition(ctx context.Context, c *catalog.Catalog, files fsys.FS, dir, node string) (bool, error) {
	return advance(ctx, c, files, filepath.Join(dir, "wal"), node)
}

func advance(ctx context.Context, c *catalog.Catalog, files fsys.FS, dir, log string) (bool, error) {
	segments, err := wal.List(files, dir)
	if errors.Is(err, os.ErrNotExist) || err == nil && len(segments) == 0 {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	known, err := c.WALPosition(ctx, log)
	flushed := segments[0] - 1
	if err != nil || flushed <= known {
		return false, err
	}
	_, err = c.Commit(ctx, manifest.Edit{Token: "log/" + rand.Text(), WAL: &manifest.WALPosition{Node: log, Segment: flushed}})
	return err == nil, err
}

// pauseRetention pauses retention unless the newest copy of the catalog shows a store that has never
// had tenants. Otherwise a tenant's retention may have been extended after the copy was written.
func (w *rebuilder) pauseRetention(ctx context.Context) error {
	access, err := w.catalog.Access(ctx, -1)
	if err != nil {
		return err
	}
	tenants := slices.ContainsFunc(w.catalog.Snapshot().Tenants(), func(t series.Tenant) bool { return t != series.DefaultTenant })
	note, err := w.catalog.UpdateBucketProperty(ctx, owner.RetentionPausedProperty, func(old string) string {
		if w.Copy.IsZero() || w.stale || tenants || access.Version > 0 {
			return time.Now().UTC().Format(time.RFC3339)
		}
		return old
	})
	w.RetentionPaused = note != ""
	return err
}

// ResumeRetention ends the pause of retention after a rebuild, and reports whether there was one.
func ResumeRetention(ctx context.Context, c *catalog.Catalog) (paused bool, err error) {
	_, err = c.UpdateBucketProperty(ctx, owner.RetentionPausedProperty, func(old string) string {
		paused = paused || old != ""
		return ""
	})
	return paused, err
}

// claimBucket makes the new catalog the owner of the bucket. Corrupt files, and files that may have
// been discarded wrongly, are not deleted until an administrator allows it.
func (w *rebuilder) claimBucket(ctx context.Context) error {
	o := w.Owner
	o.Catalog = w.catalog
	claim := owner.New(o).Adopt
	if w.Copied+w.Added == 0 && !w.Copy.IsZero() && !w.stale {
		// Adopt rejects a catalog that lists none of the bucket's objects. The newest snapshot already owns the bucket.
		claim = owner.New(o).Check
	}
	if err := claim(ctx); err != nil {
		return err
	}
	incomplete := w.AllowMissing || len(w.Missing) > 0 // A file that was left out may have replaced a missing one.
	mayNeedLeftOutFile := len(w.Uncertain) > 0 || len(w.Damaged) > 0 || len(w.Unlisted) > 0
	w.Kept = incomplete || mayNeedLeftOutFile
	if w.Kept {
		return KeepOrphans(ctx, w.catalog)
	}
	if !w.Copy.IsZero() {
		return nil // What the copy says of it holds.
	}
	_, err := w.catalog.UpdateBucketProperty(ctx, owner.BlockedDeletionProperty("orphans"), func(string) string { return "" })
	return err
}

// endOfTime is later than any other time.
var endOfTime = time.UnixMilli(math.MaxInt64)
