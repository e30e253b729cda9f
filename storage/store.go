package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	promlabels "github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sys/unix"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// Store is one node's store: an Ingester, which takes writes, a Querier, whose
// reads are the store's, and a Deleter, over one catalog and one bucket. It is a
// series.Sink, Source, ExemplarSource and MetadataSource and an aggregate.Source;
// all methods may be called from any goroutine.
//
// Its life: Open, Replay (until then appends and reads are refused with
// series.ErrNotReady), Run until told to stop, Flush if memory should become
// files, Close. A store that is killed at any time loses nothing that Append
// acknowledged.
type Store struct {
	*Querier

	ingester *Ingester
	deleter  *Deleter
	files    *FileCache
	catalog  *catalog.Catalog
	tenants  *tenantMetrics
	log      *slog.Logger
	process  uint64 // Random: what a time of Querier.WrittenNow means ends with the store.
	note     note
}

// Open returns a store over b and c, which stay the caller's. It reads nothing
// yet and starts no goroutine. The caller holds the Lock of o.Dir.
func Open(_ context.Context, fs fsys.FS, b bucket.Bucket, c *catalog.Catalog, o Options, reg prometheus.Registerer, log *slog.Logger) (*Store, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	in, err := newIngester(fs, b, c, o.WriteOptions, reg, log)
	if err != nil {
		return nil, err
	}
	tenants := newTenantMetrics(in.KnownSeriesOf, c.Snapshot)
	if reg != nil {
		reg.MustRegister(tenants)
	}
	f := newFileCache(readBucket(b, o.MaxOpenFiles, reg), o.IndexCacheBytes, o.PageCacheBytes)
	s := &Store{
		Querier:  newQuerier(in, c, f, o.Others, o.Neighbours),
		ingester: in,
		deleter:  newDeleter(in, c, f, newFlushers(o.Others, o.Neighbours), o.Clock(), reg, log),
		files:    f, catalog: c, tenants: tenants, log: log, process: 1 + rand.Uint64N(1<<53),
		note: note{neighbours: o.Neighbours},
	}
	s.note.dirty.Store(true) // Until Replay has looked.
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

// Replay puts the WAL segments that the catalog does not hold yet back into
// memory and opens the store for reads and writes. Its memory is bounded
// whatever there is to replay.
//
// Damaged records are set aside and logged with their place, the others are
// replayed; only a segment that cannot be read at all is an error.
func (s *Store) Replay(ctx context.Context) error {
	if s.catalog.Known() { // Else the next start does it.
		if err := backfillTables(ctx, s.catalog, s.files, s.log); err != nil {
			return fmt.Errorf("replay: %w", err)
		}
	}
	err := s.ingester.Replay(ctx)
	if err == nil {
		s.note.settle(ctx, s.flushed)
	}
	return err
}

// flushed reports whether everything is in files.
func (s *Store) flushed() bool {
	view, err := s.ingester.View()
	if err != nil {
		return false
	}
	defer view.Close()
	return !slices.ContainsFunc(view.Generations, func(g *head.Generation) bool { return !g.Empty() })
}

// Progress tells how many bytes of WAL were replayed, and of how many.
func (s *Store) Progress() (done, total int64) { return s.ingester.Progress() }

// Log is where the segments of the write-ahead log are, and what the catalog calls it.
func (s *Store) Log() (dir, name string) { return s.ingester.walDir(), s.ingester.logName() }

// Ingester is what other nodes talk to.
func (s *Store) Ingester() *Ingester { return s.ingester }

// Append implements series.Sink.
func (s *Store) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	defer s.note.begin(ctx)()
	return s.ingester.Append(ctx, t, b)
}

// Tune applies the options that a running store can change: Limits, the
// sizes of caches, and the Ingester's bounds of memory and time. It ignores the others.
// Errors are those of o.Validate; then nothing has changed.
func (s *Store) Tune(o Options) error {
	if err := o.Validate(); err != nil {
		return err
	}
	s.files.Resize(o.IndexCacheBytes, o.PageCacheBytes)
	return s.ingester.Tune(o.WriteOptions)
}

// Run flushes full and old generations until ctx ends, then returns nil. It is
// where flush errors are logged; a failed flush is tried again.
func (s *Store) Run(ctx context.Context) error {
	return s.ingester.Run(ctx, func() {
		s.note.settle(ctx, s.flushed)
		s.Forget()
	})
}

// Maintain does once what Run does repeatedly. It is for callers with a clock of their
// own, and is not called while Run runs.
func (s *Store) Maintain(ctx context.Context) error {
	err := s.ingester.FlushDue(ctx)
	s.ingester.Maintain()
	s.Forget()
	return err
}

// KnownSeries is how many series memory knows, whether samples of them are in it or
// not.
func (s *Store) KnownSeries() int64 { return s.ingester.KnownSeries() }

// StoredBytes is the size of a tenant's files.
func (s *Store) StoredBytes(t series.Tenant) int64 { return s.tenants.ofFiles()[t].bytes }

// Forget closes open files that the catalog no longer lists, so that their disk space
// is free when their objects are deleted. Running queries keep theirs until they are
// closed. It does no I/O; Run calls it now and then.
func (s *Store) Forget() { s.files.Keep(s.catalog.Snapshot()) }

// Flush writes everything that is in memory when it is called to Parquet and
// commits it.
func (s *Store) Flush(ctx context.Context) error {
	err := s.ingester.Flush(ctx)
	s.note.settle(ctx, s.flushed)
	return err
}

// FlushAll brings to files what this node and all others have in memory.
func (s *Store) FlushAll(ctx context.Context) error {
	return errors.Join(s.Own().FlushAll(ctx), s.deleter.others.FlushAll(ctx))
}

// Delete hides the samples and exemplars of matching series in minT … maxT
// (milliseconds, both included) from every read that begins after it returned; see
// Deleter.Delete.
func (s *Store) Delete(ctx context.Context, t series.Tenant, minT, maxT int64, matchers []*promlabels.Matcher) (catalog.Tombstone, error) {
	defer s.note.settle(ctx, s.flushed)
	return s.deleter.Delete(ctx, t, minT, maxT, matchers)
}

// Own answers Others of other nodes for what is in the memory of this one.
func (s *Store) Own() Memories {
	return own{s.Querier.Alone(), s.deleter, s}
}

type own struct {
	*Querier
	*Deleter
	store *Store
}

func (o own) Process() uint64 { return o.store.process }

func (o own) FlushMatching(ctx context.Context, t series.Tenant, q series.Query) error {
	defer o.store.note.settle(ctx, o.store.flushed)
	return o.Deleter.FlushMatching(ctx, t, q)
}

func (o own) FlushAll(ctx context.Context) error {
	if err := o.store.ingester.Current(ctx); err != nil {
		return err
	}
	return o.store.Flush(ctx)
}

// Close ends writing and releases everything. What is only in memory stays in the WAL,
// for the next Replay.
func (s *Store) Close() error { return errors.Join(s.ingester.Close(), s.files.Close()) }

// errLocked: another process uses the data directory.
var errLocked = errors.New("data directory is in use by another process")

// lockPatience is how long Lock waits. If a process is killed while it starts another
// program, the new process holds its lock until that program runs.
const lockPatience = 2 * time.Second

// Lock takes the data directory for this process, making it if need be, and waits
// lockPatience if it is taken. The kernel lets go of it when the process ends,
// however it ends. The file stays: removing it would let two processes lock two
// files of one name.
func Lock(dir string) (release func() error, err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	name := filepath.Join(dir, "LOCK")
	f, err := os.OpenFile(name, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open lock file: %w", err)
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	for end := time.Now().Add(lockPatience); errors.Is(err, unix.EWOULDBLOCK) && time.Now().Before(end); {
		time.Sleep(20 * time.Millisecond)
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err != nil {
		err = errors.Join(err, f.Close())
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("lock %s: %w", name, errLocked)
		}
		return nil, fmt.Errorf("lock %s: %w", name, err)
	}
	return f.Close, nil
}
