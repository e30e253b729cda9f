package storage

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/instrument"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/work"
)

// maxLooks bounds how often a reader looks again because tombstones came or went
// between its look at memory and its look at the catalog, which are a few
// instructions apart.
const maxLooks = 100

// readView returns what a read looks at: memory, oldest first, and then the
// catalog. In this order, so that a sample in motion is seen once or twice,
// never zero times.
//
// No tombstone came between the two: a delete flushes what it hides before it
// commits, so memory of before it together with files of after it would show some
// of that and not the rest.
//
// What other nodes have committed is in it if it was committed before the read. ask puts the
// read's question to Others, if there are any; what it returns is in the view.
//
// The caller closes the view of memory when it has found its series.
func (r *Querier) readView(ctx context.Context, ask func(OtherMemories) ([]*head.Generation, error)) (*head.View, *catalog.Snapshot, error) {
	if err := r.current(ctx); err != nil {
		return nil, nil, err
	}
	before := r.catalog.Snapshot().TombstonesVersion()
	for range maxLooks {
		view, err := r.view(ctx, ask)
		if err != nil {
			return nil, nil, err
		}
		snapshot := r.catalog.Snapshot()
		after := snapshot.TombstonesVersion()
		if after == before {
			view.DropFlushed(r.memory.FlushedIn(snapshot))
			return view, snapshot, nil
		}
		view.Close()
		before = after
	}
	return nil, nil, series.Errorf(series.ErrOverload, "tombstones changed during all %d attempts to read them; try again", maxLooks)
}

func (r *Querier) asksOthers() bool { return r.others != nil && r.others.Any() }

// view returns what is in memory, here and elsewhere. What was flushed elsewhere before that
// was asked is in the catalog's snapshot when it returns.
func (r *Querier) view(ctx context.Context, ask func(OtherMemories) ([]*head.Generation, error)) (*head.View, error) {
	var theirs []*head.Generation
	if r.asksOthers() {
		var err error
		if theirs, err = ask(r.others); err != nil {
			return nil, err
		}
		if err := r.catalog.Current(ctx); err != nil {
			return nil, err
		}
	}
	view, err := r.memory.View()
	if err != nil {
		return nil, err
	}
	view.Add(theirs)
	return view, nil
}

// Select implements series.Source. It finds series by indexes alone; samples are
// read when Series.Read asks for them.
func (r *Querier) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	set := &seriesSet{files: r.files, query: q, trace: series.TraceOf(ctx).Begin(q)}
	if err := r.find(ctx, t, q, set, nil); err != nil {
		return nil, errors.Join(fmt.Errorf("select series: %w", err), set.Close())
	}
	return set, nil
}

// find fills set with samples and with aggregates of the resolutions that uses,
// which may be nil, says yes to.
func (r *Querier) find(ctx context.Context, t series.Tenant, q series.Query, set *seriesSet, uses func(resolution int64) bool) error {
	view, snapshot, err := r.readView(ctx, func(o OtherMemories) ([]*head.Generation, error) { return o.Select(ctx, t, q) })
	if err != nil {
		return err
	}
	defer view.Close()
	inMemory, err := memoryHits(ctx, view, t, q)
	if err != nil {
		return err
	}
	files := snapshot.Files(t, catalog.Samples, q.MinT, q.MaxT, q.Matchers...)
	kinds := []catalog.Kind{catalog.Samples}
	switch {
	case uses != nil:
		for _, kind := range snapshot.Kinds(t) {
			if uses(kind.Resolution()) {
				kinds = append(kinds, kind)
				files = append(files, snapshot.Files(t, kind, q.MinT, q.MaxT, q.Matchers...)...)
			}
		}
	case q.NoSamples: // A series is still there if only aggregates of it are.
		files = append(files, samplesDroppedFiles(snapshot, t, &q)...)
	}
	set.explain(snapshot, t, kinds)
	lists, err := set.openFiles(ctx, snapshot, files)
	if err != nil {
		return err
	}
	set.merge(lists, inMemory)
	return nil
}

// samplesDroppedFiles returns the files of aggregates that are all that is left of some
// samples, as far as the query may ask for them.
func samplesDroppedFiles(snapshot *catalog.Snapshot, t series.Tenant, q *series.Query) (files []*catalog.File) {
	for _, kind := range snapshot.Kinds(t) {
		if kind.Resolution() > 0 {
			files = append(files, snapshot.Files(t, kind, q.MinT, q.MaxT, q.Matchers...)...)
		}
	}
	return slices.DeleteFunc(files, func(f *catalog.File) bool { return !f.SamplesDropped })
}

// explain tells the trace, if there is one, why files are not opened.
func (s *seriesSet) explain(snapshot *catalog.Snapshot, t series.Tenant, kinds []catalog.Kind) {
	if s.trace == nil {
		return
	}
	var sum catalog.Pruning
	for _, kind := range kinds {
		p := snapshot.Explain(t, kind, s.query.MinT, s.query.MaxT, s.query.Matchers...)
		sum.Known, sum.Time, sum.Tags, sum.Names = sum.Known+p.Known, sum.Time+p.Time, sum.Tags+p.Tags, sum.Names+p.Names
	}
	s.trace.Pruned(sum.Known, sum.Time, sum.Tags, sum.Names)
}

// scanBytes is what a query reserves in its budget of memory for a file that is read.
const scanBytes = 2 << 10

// seriesSet is the answer to one Select.
type seriesSet struct {
	files *FileCache
	query series.Query
	scans []*fileScan
	hits  []hit
	trace *series.Selection // nil: nobody asks.

	next  int // In hits.
	count int
	cur   foundSeries
	slab  []foundSeries // For At. They are freed together in any case.
}

// slabSeries is how many series are allocated at once.
const slabSeries = 256

// fileScan reads one file for one query.
type fileScan struct {
	open  *OpenFile
	mask  catalog.Mask // What hides rows of the file; mostly nil.
	found []int32      // Numbers of the series whose samples may be read, in the file's order.
	span  instrument.Span
	mu    sync.Mutex // Guards what follows.
	scan  *block.Scan
	last  time.Time // Of the last read, if span is on.
}

// mostFileSpans is how many files of a Select get a span each. More spans would push
// others out of the exporter's queue and tell nothing new.
const mostFileSpans = 100

// prefetchFrom is the number of series from which pages are decoded ahead: fewer
// are mostly in a page or two.
const prefetchFrom = 64

// openFiles opens files for the set and returns each one's matching series. All cores take
// part.
func (s *seriesSet) openFiles(ctx context.Context, snapshot *catalog.Snapshot, files []*catalog.File) ([][]hit, error) {
	scans, lists := make([]*fileScan, len(files)), make([][]hit, len(files))
	err := work.EachOf(len(files), func(i int) (err error) {
		if scans[i], err = s.openFile(ctx, files[i], snapshot.Mask(files[i]), i < mostFileSpans); err == nil {
			lists[i], err = s.findIn(ctx, scans[i], int32(i))
		}
		return err
	})
	for _, scan := range scans {
		if scan != nil {
			s.scans = append(s.scans, scan) // Close lets go of them, also after an error.
		}
	}
	if err != nil {
		return nil, err
	}
	for _, scan := range scans {
		f := scan.open.Entry
		s.trace.Opened(series.TracedFile{Name: f.Name, Level: f.Level, Rows: f.Rows, MinT: f.MinT, MaxT: f.MaxT, Series: int64(len(scan.found))})
	}
	return lists, nil
}

func (s *seriesSet) openFile(ctx context.Context, f *catalog.File, mask catalog.Mask, spanned bool) (*fileScan, error) {
	var span instrument.Span
	if spanned {
		_, span = instrument.Step(ctx, "read file")
	}
	o, err := s.files.Acquire(ctx, f)
	if err != nil {
		span.End(err)
		return nil, err
	}
	span.Text("file", f.Name)
	span.Number("rows", f.Rows)
	return &fileScan{open: o, mask: mask, span: span}, nil
}

// findIn returns the matching series of an open file, which is number order of the set.
func (s *seriesSet) findIn(ctx context.Context, f *fileScan, order int32) ([]hit, error) {
	err := queries.Reserve(ctx, scanBytes)
	var list hitList
	if err == nil {
		f.open.Match(&s.query, func(number int32) bool {
			if f.mask != nil && hides(f.mask, f.open.Ref(number), &s.query) {
				return true
			}
			err = list.add(ctx, hit{file: f.open, number: number, order: order})
			return err == nil
		})
	}
	f.found = make([]int32, len(list.hits))
	for i := range list.hits {
		f.found[i] = list.hits[i].number
	}
	f.span.Number("series_found", int64(len(f.found)))
	return list.hits, err
}

// hides reports whether the mask hides all of a series that is in the query's range.
func hides(mask catalog.Mask, r block.Ref, q *series.Query) bool {
	m := mask.Of(r.Labels())
	return m != nil && m.Covers(max(r.MinT, q.MinT), min(r.MaxT, q.MaxT))
}

// visible returns the refs that the mask does not hide. It changes refs.
func visible(refs []block.Ref, mask catalog.Mask, q *series.Query) []block.Ref {
	if mask == nil {
		return refs
	}
	return slices.DeleteFunc(refs, func(r block.Ref) bool { return hides(mask, r, q) })
}

// merge makes the set's hits of those in files and those in memory.
func (s *seriesSet) merge(inFiles, inMemory [][]hit) {
	n := 0
	for _, list := range inMemory {
		n += len(list)
		for i := range list {
			list[i].order += int32(len(s.scans))
		}
		if len(list) > 0 {
			inFiles = append(inFiles, list)
		}
	}
	s.trace.InMemory(n)
	s.hits = joinHits(inFiles, s.query.Unsorted)
}

func (s *seriesSet) Next() bool {
	if s.next >= len(s.hits) || s.query.Limit > 0 && s.count >= s.query.Limit {
		return false
	}
	s.cur = foundSeries{set: s, hits: sameSeries(s.hits[s.next:])}
	if s.count%head.PrefetchSeries == 0 {
		s.cur.ahead = min(head.PrefetchSeries*len(s.cur.hits), len(s.hits)-s.next)
	}
	s.next += len(s.cur.hits)
	s.count++
	return true
}

// sameSeries returns the hits at the front that are of one series.
func sameSeries(hits []hit) []hit {
	n := 1
	for n < len(hits) && hits[0].same(&hits[n]) {
		n++
	}
	return hits[:n]
}

func (s *seriesSet) At() series.Series {
	if len(s.slab) == 0 {
		s.slab = make([]foundSeries, min(len(s.hits)-s.next+1, slabSeries))
	}
	found := &s.slab[0]
	s.slab = s.slab[1:]
	*found = s.cur
	return found
}

func (s *seriesSet) Err() error { return nil }

func (s *seriesSet) Close() error {
	for _, f := range s.scans {
		f.mu.Lock()
		if f.scan != nil {
			f.scan.Close()
		}
		f.span.EndAt(f.last, nil)
		f.mu.Unlock()
		s.files.Release(f.open)
	}
	s.scans = nil
	return nil
}

// foundSeries is one series in all its places, in the order of writing.
type foundSeries struct {
	set   *seriesSet
	hits  []hit // Those of the next series lie behind them.
	ahead int   // How many hits its Read prefetches, with its own; 0: that of another series does.
}

func (f *foundSeries) Labels() promlabels.Labels { return f.hits[0].labels() }

func (f *foundSeries) Read(dst *series.Samples) error {
	if f.ahead > 0 {
		f.prefetch()
	}
	if f.set.query.Presence > 0 && f.readPresence(dst) {
		f.set.trace.ByIndex()
		return nil
	}
	if err := f.read(dst); err != nil {
		return err
	}
	f.set.trace.Returned(dst.Len())
	return nil
}

func (f *foundSeries) read(dst *series.Samples) error {
	if len(f.hits) == 1 {
		return f.set.read(f.hits[0], dst)
	}
	if f.set.query.Newest {
		if whole, err := f.readNewest(dst); whole || err != nil {
			return err
		}
	}
	parts := make([]*series.Samples, len(f.hits))
	for i, h := range f.hits {
		part := samplesPool.Get().(*series.Samples)
		defer samplesPool.Put(part)
		if err := f.set.read(h, part); err != nil {
			return err
		}
		parts[i] = part
	}
	series.Merge(dst, parts...)
	return nil
}

// prefetch is for readers that go on with the next series.
func (f *foundSeries) prefetch() {
	var list [head.PrefetchSeries]*head.Chunks
	n := 0
	for _, h := range f.hits[:f.ahead] {
		if m := h.memory; m != nil && n < len(list) {
			list[n] = m
			n++
		}
	}
	if f.set.query.Presence > 0 {
		head.PrefetchLabels(list[:n])
	} else {
		head.Prefetch(list[:n], f.set.query.MinT)
	}
}

// readNewest reads what was written last, which mostly has the newest sample: whole is
// whether it has. Then no other place need be read.
func (f *foundSeries) readNewest(dst *series.Samples) (whole bool, err error) {
	last := len(f.hits) - 1
	if err := f.set.read(f.hits[last], dst); err != nil || dst.Len() == 0 {
		return false, err
	}
	newest := dst.Times[dst.Len()-1]
	for i := range f.hits[:last] {
		if f.hits[i].latest(f.set.query.MaxT) >= newest {
			return false, nil
		}
	}
	return true, nil
}

func (s *seriesSet) read(h hit, dst *series.Samples) error {
	if h.memory != nil {
		h.memory.Read(dst, s.query.MinT, s.query.MaxT)
		return nil
	}
	f := s.scans[h.order]
	dst.Reset()
	if f.open.Reader == nil {
		return nil // Of aggregates: found for its labels.
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.scan == nil {
		f.scan = f.open.Reader.Scan(s.query.MinT, s.query.MaxT)
		f.scan.Count(s.trace.Reads())
		if ahead := s.unproven(f); len(ahead) >= prefetchFrom {
			f.scan.Prefetch(f.refs(ahead))
		}
	}
	if err := f.scan.Read(h.ref(), dst); err != nil {
		return err
	}
	if f.span.On() {
		f.last = time.Now()
	}
	if f.mask != nil {
		f.mask.Of(h.labels()).Cut(dst)
	}
	return nil
}

// The pools hold the columns that parts of a series are read into.
var (
	samplesPool    = sync.Pool{New: func() any { return &series.Samples{} }}
	aggregatesPool = sync.Pool{New: func() any { return &aggregate.Buckets{} }}
)

// within cuts times to the query's range.
func (s *seriesSet) within(minT, maxT int64) (int64, int64) {
	return max(minT, s.query.MinT), min(maxT, s.query.MaxT)
}

// readPresence is Read for a query to which only presence matters, see series.Query. It
// reads no file. ok is false if indexes do not prove when the series has samples.
//
// The places of the series must follow each other in time: a staleness marker of one would
// hide older samples of another.
func (f *foundSeries) readPresence(dst *series.Samples) (ok bool) {
	if first := f.hits[0].memory; first != nil {
		if _, _, ok := first.Continuous(f.set.query.Presence); !ok {
			return false // Files come first: there are none.
		}
	}
	dst.Reset()
	for i := range f.hits {
		h, before := &f.hits[i], dst.Len()
		if h.memory != nil {
			f.set.appendMemory(h, dst)
		} else if ref := h.ref(); f.set.proves(f.set.scans[h.order], &ref) {
			f.set.appendPresence(&ref, dst)
		} else {
			return false
		}
		if before > 0 && before < dst.Len() && dst.Times[before] <= dst.Times[before-1] {
			return false
		}
	}
	return true
}

func (s *seriesSet) appendMemory(h *hit, dst *series.Samples) {
	if minT, maxT, ok := h.memory.Continuous(s.query.Presence); ok {
		first, last := s.within(minT, maxT)
		s.appendCurrent(first, last, dst)
		dst.AppendFloat(last, 0, 0)
		return
	}
	part := samplesPool.Get().(*series.Samples)
	defer samplesPool.Put(part)
	h.memory.Read(part, s.query.MinT, s.query.MaxT)
	dst.AppendRange(part, 0, part.Len())
}

// proves reports whether the index of a file tells when a series has current samples.
func (s *seriesSet) proves(f *fileScan, ref *block.Ref) bool {
	if f.open.Reader == nil {
		return false // It is of aggregates.
	}
	if first, last := s.within(ref.MinT, ref.MaxT); f.mask != nil && f.mask.Of(ref.Labels()).Meets(first, last) {
		return false
	}
	_, known := ref.Presence.EndsStale()
	return known && s.asksForEnd(ref) || ref.Presence.Continuous(s.query.Presence)
}

// asksForEnd reports whether nothing but the last row of a series in a file matters: there is
// one time to look at, which is not before it.
func (s *seriesSet) asksForEnd(ref *block.Ref) bool {
	return s.query.MaxT-s.query.MinT < s.query.Presence && s.query.MaxT >= ref.MaxT
}

// appendPresence adds samples to dst that stand for those of a series in a file, see
// proves: each is current until the next one, and the last one is a staleness marker if that
// of the series is.
func (s *seriesSet) appendPresence(ref *block.Ref, dst *series.Samples) {
	first, last := s.within(ref.MinT, ref.MaxT)
	if s.asksForEnd(ref) {
		first = last
	}
	s.appendCurrent(first, last, dst)
	if stale, _ := ref.Presence.EndsStale(); stale && last == ref.MaxT {
		dst.AppendFloat(last, staleValue, 0)
		return
	}
	dst.AppendFloat(last, 0, 0)
}

// appendCurrent adds samples of which one is current at all times from first until before last.
func (s *seriesSet) appendCurrent(first, last int64, dst *series.Samples) {
	for t := first; t < last; t += s.query.Presence {
		dst.AppendFloat(t, 0, 0)
	}
}

var staleValue = math.Float64frombits(value.StaleNaN)

// unproven returns the series of a file whose samples must be read, as far as the file
// alone tells.
func (s *seriesSet) unproven(f *fileScan) []int32 {
	if s.query.Presence == 0 {
		return f.found
	}
	var left []int32
	for _, number := range f.found {
		if ref := f.open.Ref(number); !s.proves(f, &ref) {
			left = append(left, number)
		}
	}
	return left
}

func (f *fileScan) refs(numbers []int32) iter.Seq[block.Ref] {
	return func(yield func(block.Ref) bool) {
		for _, number := range numbers {
			if !yield(f.open.Ref(number)) {
				return
			}
		}
	}
}

// Querier answers reads from memory and files together. It is a series.Source,
// ExemplarSource, MetadataSource and an aggregate.Source; all methods may be
// called from any goroutine. It writes nothing and needs no log.
type Querier struct {
	memory  Memory
	catalog *catalog.Catalog
	files   *FileCache
	others  OtherMemories // nil: there are none.

	neighbours NamedNeighbours // nil: there are none.
}

// NamedNeighbours are nodes that cannot be asked for what they have in memory.
type NamedNeighbours interface {
	// Unflushed names those that may have samples which are in no file of the catalog's snapshot.
	Unflushed() []string
}

// Memory is what was written and is not in files yet.
type Memory interface {
	// Current returns when View shows everything that was acknowledged before the call, by
	// this node or by others that keep the same.
	Current(ctx context.Context) error
	// View returns what queries must look at. The caller closes it.
	//
	// Errors: series.ErrNotReady while not all of it is known.
	View() (*head.View, error)
	// FlushedIn is the number of the last generation that others have flushed and that is in
	// the files of a snapshot; 0: there is none.
	FlushedIn(s *catalog.Snapshot) uint64
	// Written tells when a tenant's samples were written to memory.
	Written(t series.Tenant) *head.Written
}

// OtherMemories are nodes that have samples in their memory which this one has not. What they
// answer was acknowledged before the call, or later.
type OtherMemories interface {
	// Any reports whether there are some now.
	Any() bool
	// Select returns the matching series with samples in the query's range, as memories.
	Select(ctx context.Context, t series.Tenant, q series.Query) ([]*head.Generation, error)
	// Exemplars returns the series that match any of the sets, with exemplars.
	Exemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*promlabels.Matcher) ([]*head.Generation, error)
	// Labels returns lists of sorted values of a label, or of names if name is "".
	Labels(ctx context.Context, t series.Tenant, name string, q series.Query) ([][]string, error)
	// Tables returns lists of the tables of their series.
	Tables(ctx context.Context, t series.Tenant) ([][]catalog.Table, error)
	// VersionOf and ChangedSince are as those of series.Changes, for what they have in memory.
	VersionOf(ctx context.Context, t series.Tenant) (string, error)
	ChangedSince(ctx context.Context, t series.Tenant, version string, groups uint64, minT, maxT int64) []series.TimeRange
}

// newQuerier returns a Querier of the files that c lists, which are opened through f, of
// what is in memory and of what others have, if that is not nil. Of neighbours, which may be nil,
// answers say what they lack: see series.Partial.
func newQuerier(memory Memory, c *catalog.Catalog, f *FileCache, others OtherMemories, neighbours NamedNeighbours) *Querier {
	return &Querier{memory: memory, catalog: c, files: f, others: others, neighbours: neighbours}
}

// Alone returns a Querier that asks no others.
func (r *Querier) Alone() *Querier { return newQuerier(r.memory, r.catalog, r.files, nil, nil) }

// current returns when this node knows of everything that was acknowledged or committed
// before the call: of what is in memory first, because it may be flushed meanwhile.
func (r *Querier) current(ctx context.Context) error {
	if err := r.memory.Current(ctx); err != nil && !series.PartialOf(ctx).Accepts(err) {
		return err
	}
	if err := r.catalog.Current(ctx); err != nil {
		return err
	}
	if lack := series.PartialOf(ctx); lack != nil && r.neighbours != nil {
		if names := r.neighbours.Unflushed(); len(names) > 0 {
			lack.Lacks(fmt.Sprintf("recent samples on node %s are not flushed yet, and this node cannot query other nodes; add a cluster block to its configuration to include them",
				strings.Join(names, ", ")))
		}
	}
	return nil
}

// Snapshot returns the files that the catalog knows now, without I/O.
func (r *Querier) Snapshot() *catalog.Snapshot { return r.catalog.Snapshot() }

// OpenFile returns the reader of a file with samples, from the cache of open files
// if it is there. The caller calls release once, after its last use of the reader.
//
// Errors: a file that is missing or not as the catalog says wraps
// series.ErrCorrupt.
func (r *Querier) OpenFile(ctx context.Context, f *catalog.File) (_ *block.Reader, release func(), err error) {
	return r.files.Samples(ctx, f)
}

// OpenAggregates is OpenFile for a file of aggregates.
func (r *Querier) OpenAggregates(ctx context.Context, f *catalog.File) (_ *block.AggregateReader, release func(), err error) {
	return r.files.AggregatesOf(ctx, f)
}
