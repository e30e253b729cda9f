package storage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
	"herringbone/storage/head"
	"herringbone/storage/instrument"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// Ingester makes a node's writes durable and keeps them in memory until they are
// files. All methods may be called from any goroutine.
//
// Its life: New, Replay (until then appends and reads are refused with
// series.ErrNotReady), Run until told to stop, Flush if memory should become
// files, Close. An Ingester that is killed at any time loses nothing that Append
// acknowledged.
type Ingester struct {
	opts    WriteOptions                 // As at the start.
	current atomic.Pointer[WriteOptions] // See Tune.
	fs      fsys.FS
	bucket  bucket.Bucket
	catalog *catalog.Catalog
	log     *slog.Logger
	metrics *metrics
	known   *head.Registry // Outlives generations, as written does.
	written head.WrittenByTenant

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

	flushing flushLock // Held throughout a flush: one at a time, oldest first. And throughout WithoutFlush.
	done     []uint64  // Segments that the catalog holds and that are to be removed. Guarded by flushing.
	first    uint64    // That was begun since Replay, while it is not known which the catalog holds; else 0. Guarded by flushing.

	mu      sync.RWMutex // Guards what follows; held only to look or swap.
	active  *generation  // nil before Replay and after Close.
	frozen  []*generation
	flushed *generation // The one of frozen that is being flushed; it is not unloaded.
	behind  int64       // Bytes of the log that frozen stands for.
	nextSeq uint64
	failure failure       // Of the last FlushDue.
	changed chan struct{} // Closed and replaced when a generation began or ended.
}

// failure is why flushes fail, and since when. The zero value: the last one went well.
type failure struct {
	err   error
	since time.Time
}

// failedLocked notes how a flush ended. Ingester.mu is held.
func (in *Ingester) failedLocked(err error) {
	since := in.failure.since
	if err == nil {
		since = time.Time{}
	} else if in.failure.err == nil {
		since = in.now()
		defer in.announceLocked() // Writers that wait may not have to: see beginAnother.
	}
	in.failure = failure{err, since}
}

// outageLocked reports whether flushes fail for a reason that more log and memory help
// to sit out: the catalog or the object store is away. Where the disk is full, they would
// only take more of it.
func (in *Ingester) outageLocked() bool {
	return in.failure.err != nil && !series.Exhausted(in.failure.err)
}

// Tune applies Limits and the bounds of memory and time of o. It ignores
// the others. Errors are those of o.Validate; then nothing has changed.
func (in *Ingester) Tune(o WriteOptions) error {
	if err := o.Validate(); err != nil {
		return err
	}
	in.known.SetLimits(o.Limits)
	in.known.SetMost(o.maxKnownBytes())
	in.current.Store(&o)
	in.mu.Lock()
	defer in.mu.Unlock()
	in.announceLocked() // Writers that wait for memory may have it.
	in.wake()
	return nil
}

// tuned are the options that Tune can change.
func (in *Ingester) tuned() *WriteOptions { return in.current.Load() }

// NoShard is Options.Shard of a node that belongs to none.
const NoShard = -1

// ownLog reports whether no other node has the log: nobody else can have flushed any of it, or know
// what is missing there.
func (in *Ingester) ownLog() bool { return in.opts.Shard == NoShard }

// walDir is where the segments of the log are.
func (in *Ingester) walDir() string {
	if in.ownLog() {
		return filepath.Join(in.opts.Dir, "wal")
	}
	return filepath.Join(in.opts.Dir, catalog.ShardDir(in.opts.Shard))
}

// logName is the name under which the catalog has how much of the log is in files.
func (in *Ingester) logName() string {
	if in.ownLog() {
		return in.opts.Node
	}
	return catalog.ShardLog(in.opts.Shard)
}

func (in *Ingester) now() time.Time {
	return in.opts.Clock()()
}

// wake lets Run look what is to be flushed.
func (in *Ingester) wake() {
	select {
	case in.woken <- struct{}{}:
	default:
	}
}

// rotateLocked freezes the active generation, if there is one, begins a new one
// and wakes the writers that wait for it. Ingester.mu is held.
func (in *Ingester) rotateLocked() error {
	seq := in.nextSeq
	in.nextSeq++ // Also if it fails: the name may be taken then.
	seg, err := in.segment(seq)
	if err != nil {
		return fmt.Errorf("create WAL segment %d: %w", seq, series.Classify(err))
	}
	if in.active != nil {
		_ = in.active.repeat(in.active.repeats.Take()) // An error ended the segment: its writers are told.
		if in.active.segment != nil {
			in.active.logged = in.active.segment.Size()
		}
		in.waitLocked(in.active)
	}
	in.active = in.newGeneration(seq, seg)
	in.announceLocked()
	return nil
}

func (in *Ingester) newGeneration(seq uint64, segment *wal.Segment) *generation {
	g := &generation{seq: seq, born: in.now(), segment: segment, peers: in.opts.Peers}
	g.hold(in.newMemory(seq))
	return g
}

// newMemory returns an empty memory for a generation, and what reads frames into it.
func (in *Ingester) newMemory(seq uint64) (*head.Generation, *head.RecordReader) {
	m := head.NewGeneration(in.known)
	m.Number = seq
	r := head.NewRecordReader(m, in.now().Unix())
	r.Metadata = func(t series.Tenant, list []series.Metadata, at int64) {
		m.Grow(metadataRecordBytes)
		in.catalog.RememberMetadata(t, list, at)
	}
	return m, r
}

var errNotOpen = series.Errorf(series.ErrNotReady, "storage is starting or shutting down")

// Follow ends all generations before the one with a number, and begins that one unless it
// or a later one takes writes already.
func (in *Ingester) Follow(generation uint64) error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.active == nil {
		return errNotOpen
	}
	if in.active.seq >= generation {
		return nil
	}
	in.nextSeq = max(in.nextSeq, generation)
	if err := in.rotateLocked(); err != nil {
		return err
	}
	in.wake()
	return nil
}

// waitLocked puts a generation behind the others that wait for their flush.
func (in *Ingester) waitLocked(g *generation) {
	in.frozen = append(in.frozen, g)
	in.behind += g.logged
}

// dropLocked takes a generation out of those that wait, if it is one, and wakes the
// writers that wait for memory.
func (in *Ingester) dropLocked(g *generation) {
	if in.waitsLocked(g) {
		in.frozen = slices.DeleteFunc(slices.Clone(in.frozen), func(o *generation) bool { return o == g })
		in.behind -= g.logged
	}
	in.announceLocked()
}

func (in *Ingester) waitsLocked(g *generation) bool { return slices.Contains(in.frozen, g) }

// segment begins a segment of the log; nil if there is none.
func (in *Ingester) segment(seq uint64) (*wal.Segment, error) {
	if in.opts.ReadOnly {
		return nil, nil
	}
	s, err := wal.Create(in.fs, in.walDir(), seq)
	if err != nil {
		return nil, err
	}
	s.Measure(in.metrics.wal)
	return s, nil
}

// View returns what queries must look at; the last generation is active. The
// caller closes it when it has found what it looked for.
//
// Errors: series.ErrNotReady before Replay and after Close, and while there are samples
// that are only in the log.
func (in *Ingester) View() (*head.View, error) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	if in.active == nil {
		return nil, series.Errorf(series.ErrNotReady, "storage is starting or shutting down")
	}
	all := make([]*head.Generation, 0, len(in.frozen)+1)
	for _, g := range in.frozen {
		if g.logOnly.Load() {
			return nil, in.notReadBackLocked()
		}
		all = append(all, g.Generation)
	}
	return head.NewView(append(all, in.active.Generation)), nil
}

func (in *Ingester) notReadBackLocked() error {
	err := series.Errorf(series.ErrNotReady, "some samples are only in the WAL and cannot be queried until they are flushed")
	if in.failure.err != nil {
		return fmt.Errorf("%w; flushes have been failing since %s: %w", err, in.failure.since.UTC().Format(time.RFC3339), in.failure.err)
	}
	return err
}

// Written tells when memory was written to.
func (in *Ingester) Written(t series.Tenant) *head.Written { return in.written.Of(t) }

// KnownSeries is how many series the registry holds: those in memory, and those
// that had a sample within SeriesIdle.
func (in *Ingester) KnownSeries() int64 { return in.known.Len() }

// KnownSeriesOf is KnownSeries of each tenant that has written since the start.
func (in *Ingester) KnownSeriesOf() map[series.Tenant]int { return in.known.Lengths() }

// KnownSeriesIn is KnownSeries of one tenant, without self-monitoring series.
func (in *Ingester) KnownSeriesIn(t series.Tenant) int {
	if known := in.known.Tenant(t); known != nil {
		return known.Limited()
	}
	return 0
}

// announceLocked wakes the writers that wait for memory.
func (in *Ingester) announceLocked() {
	close(in.changed)
	in.changed = make(chan struct{})
}

// Close ends writing and releases everything. What is only in memory stays in the WAL,
// for the next Replay.
func (in *Ingester) Close() error {
	// A flush under way ends first: it must see which segment is the next.
	if err := in.flushing.take(context.Background()); err != nil {
		return err
	}
	defer in.flushing.end()
	in.mu.Lock()
	g, frozen := in.active, in.frozen
	in.active, in.frozen = nil, nil
	in.mu.Unlock()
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
	return errors.Join(errs...)
}

// generation is the memory between two flushes and the WAL segment that stands
// for it on disk. It is active (one, taking writes), then frozen (waiting for
// its flush or being flushed), then forgotten. A frozen one can be only in the log
// until it is flushed: see Ingester.unload.
type generation struct {
	*head.Generation

	seq  uint64
	born time.Time

	// segment takes the records of an active generation; it is nil in one that
	// was replayed, and where nothing is written.
	segment *wal.Segment
	repeats head.Repeats
	logged  int64 // Bytes of the segment, once it is frozen.

	// logOnly: Generation is empty. It changes while Ingester.mu is held, as Generation and
	// reader do.
	logOnly atomic.Bool
	reader  atomic.Pointer[head.RecordReader] // Of what others sent, and of this log when it is replayed.

	peers Peers

	numbering sync.Mutex // Guards number. Held until a frame is in the log and sent: both have one order.
	number    uint64     // Of the last frame that this process wrote.

	reading sync.Mutex        // Guards found.
	found   []series.Position // See Ingester.writtenOf; nil: nobody has asked yet.

	// writers counts the appends under way. It only grows while Ingester.mu is held
	// and the generation is active, so waiting for it after freezing is safe.
	writers sync.WaitGroup
}

// hold makes m the generation's memory, which r reads frames into. Ingester.mu is held, or nobody else
// knows the generation yet.
func (g *generation) hold(m *head.Generation, r *head.RecordReader) {
	g.Generation = m
	g.reader.Store(r)
}

// size is the greater of the generation's memory and its log.
func (g *generation) size() int64 {
	n := g.Bytes()
	if g.segment != nil {
		n = max(n, g.segment.Size())
	}
	return n
}

// broken is the error that ended the generation's log, or nil.
func (g *generation) broken() error {
	if g.segment == nil {
		return nil
	}
	return g.segment.Err()
}

// log puts a payload into the generation's log, and hands it to the other nodes that keep it.
// It returns where it ends there, and its number.
func (g *generation) log(w *head.RecordWriter, layer uint16) (pos int64, number uint64, err error) {
	g.numbering.Lock()
	defer g.numbering.Unlock()
	frame := w.Frame(head.FrameHeader{Layer: layer, Origin: g.peers.Origin(), Number: g.number + 1})
	if pos, err = g.segment.Enqueue(frame); err != nil {
		return 0, 0, err
	}
	g.number++
	g.peers.Send(g.seq, g.number, frame)
	return pos, g.number, nil
}

// last is the number of the last frame that this process wrote.
func (g *generation) last() uint64 {
	g.numbering.Lock()
	defer g.numbering.Unlock()
	return g.number
}

// define puts a payload of definitions into the generation's log.
func (g *generation) define(w *head.RecordWriter) error {
	_, number, err := g.log(w, 0)
	if err != nil {
		return fmt.Errorf("write series to WAL: %w", err)
	}
	return g.repeat(g.repeats.Add(w.Frame(head.FrameHeader{Origin: g.peers.Origin(), Number: number})))
}

// repeat writes frames of definitions again. No sync waits for them: the first
// copy is what makes a write durable.
func (g *generation) repeat(frames [][]byte) error {
	for _, f := range frames {
		if _, err := g.segment.Enqueue(f); err != nil {
			return fmt.Errorf("rewrite series to WAL: %w", err)
		}
	}
	return nil
}

// flushLock is a lock that nobody waits for longer than a context lasts.
type flushLock chan struct{}

func newFlushLock() flushLock { return make(flushLock, 1) }

func (l flushLock) take(ctx context.Context) error {
	select {
	case l <- struct{}{}:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for a flush: %w", ctx.Err())
	}
}

func (l flushLock) end() { <-l }

// newIngester returns an Ingester whose log is in o.Dir. It writes files to b and
// commits them to c, which stay the caller's. It reads nothing yet and starts no
// goroutine.
func newIngester(fs fsys.FS, b bucket.Bucket, c *catalog.Catalog, o WriteOptions, reg prometheus.Registerer, log *slog.Logger) (*Ingester, error) {
	if err := o.Validate(); err != nil {
		return nil, err
	}
	in := &Ingester{
		opts: o, fs: fs, bucket: b, catalog: c, log: log, known: head.NewRegistry(o.Limits),
		appenders: newAppenderPool(), woken: make(chan struct{}, 1), changed: make(chan struct{}), flushing: newFlushLock(),
	}
	in.known.MayAdd = o.MayAdd
	in.known.SetMost(o.maxKnownBytes())
	in.current.Store(&o)
	in.metrics = newMetrics(reg)
	in.measure(reg)
	if err := fsys.MkdirAll(fs, in.walDir()); err != nil {
		return nil, fmt.Errorf("create WAL directory: %w", err)
	}
	return in, nil
}

// measure registers the metrics whose values are asked for at each scrape.
func (in *Ingester) measure(reg prometheus.Registerer) {
	f := instrument.New(reg, "herringbone_storage_")
	f.GaugeFunc("memory_bytes", "Estimated memory used by samples and series that are unflushed or being flushed.", func() float64 { return float64(in.MemoryBytes()) })
	f.GaugeFunc("memory_series", "Number of series in the current generation (the in-memory write buffer).", func() float64 { return float64(in.activeSeries()) })
	f.GaugeFunc("known_series", "Number of active series: those written to within storage.series_idle or not yet flushed.", func() float64 { return float64(in.known.Len()) })
	f.GaugeFunc("known_series_bytes", "Estimated memory used by the labels and label index of active series.", func() float64 { return float64(in.known.Bytes()) })
	f.GaugeFunc("known_series_limit_bytes", "Memory limit for active series, derived from storage.memory. At this limit, samples of new series are rejected.", func() float64 { return float64(in.tuned().maxKnownBytes()) })
	f.CounterFunc("series_created_total", "Total number of series created in memory.", func() float64 { return float64(in.known.Created()) })
	f.CounterFunc("series_removed_total", "Total number of idle series removed from memory.", func() float64 { return float64(in.known.Removed()) })
	f.GaugeFunc("generation_limit_bytes", "Size of the in-memory write buffer that triggers a flush.", func() float64 { return float64(in.generationLimit()) })
	f.GaugeFunc("memory_pressure", "Memory needed to buffer a few samples per active series, as a ratio of the write buffer size limit. Above 1, flushes happen early and produce small files.", func() float64 { return in.pressure() })
	f.GaugeFunc("log_bytes", "Size of the WAL.", func() float64 { return float64(in.logBytes()) })
	f.GaugeFunc("log_limit_bytes", "Maximum WAL size (storage.max_log). Writes are rejected if the WAL reaches this size while flushes are failing.", func() float64 { return float64(in.tuned().MaxLogBytes) })
	f.GaugeFunc("level0_files", "Highest number of uncompacted level 0 files in any partition.", func() float64 { return float64(in.catalog.Snapshot().MostFlushed()) })
}

// MemoryBytes is an estimate of the memory of samples and series that are not
// forgotten yet.
func (in *Ingester) MemoryBytes() (n int64) {
	in.mu.RLock()
	defer in.mu.RUnlock()
	for _, g := range in.frozen {
		n += g.Bytes()
	}
	if in.active != nil {
		n += in.active.Bytes()
	}
	return n
}

func (in *Ingester) activeSeries() (n int) {
	in.mu.RLock()
	g := in.active
	in.mu.RUnlock()
	if g == nil {
		return 0
	}
	for _, m := range g.Tenants() {
		n += len(m.All())
	}
	return n
}
