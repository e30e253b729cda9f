package storage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"herringbone/internal/fsys"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// Store is one node's store, over one catalog and one bucket. It is a series.Sink, Source,
// ExemplarSource and MetadataSource and an aggregate.Source; all methods may be called from any goroutine.
//
// Its life: Open, Replay (until then appends and reads are refused with
// series.ErrNotReady), Run until told to stop, Flush if memory should become
// files, Close. A store that is killed at any time loses nothing that Append
// acknowledged.
type Store struct {
	*read.Reader

	opts    Options                 // As at the start.
	latest  atomic.Pointer[Options] // See Tune.
	fs      fsys.FS
	bucket  bucket.Bucket
	catalog Catalog
	files   *read.FileCache
	log     *slog.Logger
	metrics *metrics
	tenants *tenantMetrics
	known   *head.Registry // Outlives generations, as written does.
	written head.WrittenByTenant
	process uint64 // Random: the times of written mean something to this process only.
	note    note
	shards  *shardrpc.Client
	unloads atomic.Uint64 // See shardrpc.Stamp.

	importedInto atomic.Uint64 // The last generation that an import of history has written to or waited for.

	appenders *sync.Pool
	woken     chan struct{}           // Asks Run for a flush; holds one.
	refused   atomic.Pointer[failure] // Why a write was, for the length of the log.
	replayed  struct{ done, total atomic.Int64 }
	arrival   struct { // See Arrived.
		mu   sync.Mutex
		next chan struct{}
	}

	// Of Run alone: when series were last looked for that left, and whether it was
	// said that memory is too small and that the log is full.
	purged  time.Time
	pressed bool
	full    bool

	flushing  flushLock // Held throughout a flush: one at a time, oldest first. And throughout withoutFlush.
	done      []uint64  // Segments that the catalog holds and that are to be removed. Guarded by flushing.
	unchecked bool      // Replay could not call checkPosition. Guarded by flushing.

	unloading sync.Mutex // Held throughout unload.

	deletes deleteTracker
	freed   freedDeletes
	gaps    indexGaps

	writerReadWarning rate.Sometimes

	setAside chan struct{} // See SetAside. Holds one.
	moved    atomic.Bool   // See announceSetAside.

	mu      sync.RWMutex // Guards what follows; held only to look or swap.
	active  *generation  // nil before Replay and after Close.
	frozen  []*generation
	flushed *generation // The one of frozen that is being flushed; it is not unloaded.
	behind  int64       // Bytes of the log that frozen stands for.
	nextSeq uint64
	failure failure       // Of the last FlushDue.
	changed chan struct{} // Closed and replaced when a generation began or ended.
}

// Open returns a store over b and c, which stay the caller's. It reads nothing
// yet and starts no goroutine. The caller holds the Lock of o.Dir.
func Open(_ context.Context, fs fsys.FS, b bucket.Bucket, c Catalog, o Options, reg prometheus.Registerer, log *slog.Logger) (*Store, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if o.Others == nil {
		o.Others = func(series.Tenant) []shardrpc.Shard { return nil }
	}
	if o.Peers == (Nobody{}) {
		o.Peers = Nobody{process: rand.Uint64N(1 << 63)}
	}
	s := &Store{
		opts: o, fs: fs, bucket: b, catalog: c, log: log, metrics: newMetrics(reg), known: head.NewRegistry(o.Limits),
		files:   read.NewFileCache(readBucket(b, o.MaxOpenFiles, reg), o.IndexCacheBytes, o.PageCacheBytes),
		process: 1 + rand.Uint64N(1<<53), note: note{neighbours: o.Neighbours},
		appenders: newAppenderPool(), woken: make(chan struct{}, 1), changed: make(chan struct{}), flushing: make(flushLock, 1),
		freed:    freedDeletes{lock: make(flushLock, 1)},
		setAside: make(chan struct{}, 1),

		writerReadWarning: rate.Sometimes{Interval: 10 * time.Minute},
	}
	s.files.OnCorrupt = s.corruptionReporter()
	s.shards = &shardrpc.Client{Shards: o.Others, Catalog: c}
	s.Reader = read.NewReader(s.files, read.Sources{View: s.readView, Snapshot: s.Snapshot, Shards: s.shards})
	s.freed.version = c.Snapshot().Version()
	s.observeIndexGaps()
	s.known.MayAdd = o.MayAdd
	s.known.SetMost(o.maxSeriesBytes())
	s.latest.Store(&o)
	s.note.dirty.Store(true) // Until Replay has looked.
	s.tenants = newTenantMetrics(s.known.Lengths, c.Snapshot)
	if reg != nil {
		reg.MustRegister(s.tenants, shardMetrics{s})
	}
	s.measure(reg)
	if err := fsys.MkdirAll(fs, s.walDir()); err != nil {
		return nil, fmt.Errorf("create WAL directory: %w", err)
	}
	return s, nil
}

// readBucket bounds the descriptors that reads have of b.
func readBucket(b bucket.Bucket, most int, reg prometheus.Registerer) bucket.Bucket {
	if most == 0 {
		return b
	}
	l := bucket.NewLimited(b, most)
	l.Register(reg, "read")
	return l
}

// Tune applies the options that a running store can change: Limits, the sizes of caches, and the
// bounds of memory and time. It ignores the others. Errors are those of o.Validate; then nothing has changed.
func (s *Store) Tune(o Options) error {
	if err := o.Validate(); err != nil {
		return err
	}
	s.files.Resize(o.IndexCacheBytes, o.PageCacheBytes)
	s.known.SetLimits(o.Limits)
	s.known.SetMost(o.maxSeriesBytes())
	s.latest.Store(&o)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.announceLocked() // Writers that wait for memory may have it.
	s.wake()
	return nil
}

// DropIdlePages removes the decoded pages that were last used before cutoff from memory.
func (s *Store) DropIdlePages(cutoff time.Time) { s.files.DropIdlePages(cutoff) }

// tuned are the options that Tune can change.
func (s *Store) tuned() *Options { return s.latest.Load() }

func (s *Store) now() time.Time {
	return s.opts.Clock()()
}

// ownLog reports whether no other node has the log: nobody else can have flushed any of it, or know
// what is missing there.
func (s *Store) ownLog() bool { return s.opts.Shard == NoShard }

// walDir is where the segments of the log are.
func (s *Store) walDir() string {
	if s.ownLog() {
		return filepath.Join(s.opts.Dir, "wal")
	}
	return filepath.Join(s.opts.Dir, manifest.ShardDir(s.opts.Shard))
}

// logName is the name under which the catalog has how much of the log is in files.
func (s *Store) logName() string {
	if s.ownLog() {
		return s.opts.Node
	}
	return manifest.ShardLog(s.opts.Shard)
}

// Log is where the segments of the write-ahead log are, and what the catalog calls it.
func (s *Store) Log() (dir, name string) { return s.walDir(), s.logName() }

// StoredBytes is the size of a tenant's files.
func (s *Store) StoredBytes(t series.Tenant) int64 { return s.tenants.ofFiles()[t].bytes }

// KnownSeries is how many series the registry holds: those in memory, and those
// that had a sample within SeriesIdle.
func (s *Store) KnownSeries() int64 { return s.known.Len() }

// KnownSeriesIn is KnownSeries of one tenant, without self-monitoring series.
func (s *Store) KnownSeriesIn(t series.Tenant) int {
	if known := s.known.Tenant(t); known != nil {
		return known.Limited()
	}
	return 0
}

// ActiveSeriesByTeam yields each value of a label with its number of active series, without self-monitoring series. The
// tenant's new series wait for the loop, whose body must not use the store.
func (s *Store) ActiveSeriesByTeam(t series.Tenant, label string) iter.Seq2[string, int] {
	if known := s.known.Tenant(t); known != nil {
		return known.Teams(label)
	}
	return func(func(string, int) bool) {}
}

// MemoryBytes is an estimate of the memory of samples and series that are not
// forgotten yet.
func (s *Store) MemoryBytes() (n int64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, g := range s.frozen {
		n += g.Bytes()
	}
	if s.active != nil {
		n += s.active.Bytes()
	}
	return n
}

// Snapshot returns the files that the catalog knows now, as queries see them, without I/O.
func (s *Store) Snapshot() *manifest.Snapshot { return s.catalog.Snapshot().ForQueries() }

// OpenFile returns the reader of a file with samples, from the cache of open files
// if it is there. The caller calls release once, after its last use of the reader.
//
// Errors: a file that is missing or not as the catalog says wraps
// series.ErrCorrupt.
func (s *Store) OpenFile(ctx context.Context, f *manifest.File) (_ *block.Reader, release func(), err error) {
	return s.files.Samples(ctx, f)
}

// OpenAggregates is OpenFile for a file of aggregates.
func (s *Store) OpenAggregates(ctx context.Context, f *manifest.File) (_ *block.AggregateReader, release func(), err error) {
	return s.files.AggregatesOf(ctx, f)
}

var errNotOpen = series.Errorf(series.ErrNotReady, "storage is starting or shutting down")

// Close ends writing and releases everything. What is only in memory stays in the WAL,
// for the next Replay.
func (s *Store) Close() error {
	// A flush under way ends first: it must see which segment is the next.
	if err := s.flushing.take(context.Background()); err != nil {
		return err
	}
	defer s.flushing.end()
	s.mu.Lock()
	g, frozen := s.active, s.frozen
	s.active, s.frozen = nil, nil
	s.mu.Unlock()
	var errs []error
	if g != nil {
		frozen = append(frozen, g)
	}
	for _, g := range frozen {
		g.writers.Wait()
		if g.segment != nil {
			errs = append(errs, g.repeat(g.repeats.Take()), g.segment.Close())
		}
	}
	return errors.Join(append(errs, s.files.Close())...)
}
