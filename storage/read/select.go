package read

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/instrument"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Select implements series.Source. Unless q.Exact is set, it finds series by indexes alone; samples are
// read when Series.Read asks for them.
func (r *Reader) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	set := &seriesSet{files: r.files, query: q, trace: series.TraceOf(ctx).Begin(q)}
	if err := r.findSeries(ctx, t, q, set, nil); err != nil {
		return nil, errors.Join(fmt.Errorf("select series: %w", err), set.Close())
	}
	set.prepareReads(ctx, set.planSamples)
	return set, nil
}

// findSeries fills set with samples and with aggregates of the resolutions that uses,
// which may be nil, says yes to.
func (r *Reader) findSeries(ctx context.Context, t series.Tenant, q series.Query, set *seriesSet, uses func(resolution int64) bool) error {
	var remote [][]MemorySeries
	view, snapshot, err := r.from.View(ctx, t, head.NeedSamples(q.MinT, q.MaxT), func() (err error) {
		remote, err = r.from.Shards.Select(ctx, t, q)
		return err
	})
	if err != nil {
		return err
	}
	defer view.Close()
	inMemory, err := memoryHits(ctx, view, remote, t, q)
	if err != nil {
		return err
	}
	if q.NoSamples && q.Limit > 0 && hasSeries(inMemory, q.Limit) {
		return set.merge(ctx, nil, inMemory)
	}
	files := snapshot.Files(t, manifest.Samples, q.MinT, q.MaxT, q.Matchers...)
	kinds := []manifest.Kind{manifest.Samples}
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
	return set.merge(ctx, lists, inMemory)
}

// prepareReads makes the reads of the set count against the context's query. See pageFetcher.planSeries.
func (s *seriesSet) prepareReads(ctx context.Context, planSeries func(*block.PagePlan, int, []hit)) {
	if len(s.scans) == 0 {
		return
	}
	s.pages = block.NewPageBudget(ctx)
	if s.files.remote != nil {
		s.fetcher = &pageFetcher{ctx: ctx, remote: s.files.remote, planSeries: planSeries}
	}
}

// samplesDroppedFiles returns the files of aggregates that are all that is left of some
// samples, as far as the query may ask for them.
func samplesDroppedFiles(snapshot *manifest.Snapshot, t series.Tenant, q *series.Query) (files []*manifest.File) {
	for _, kind := range snapshot.Kinds(t) {
		if kind.Resolution() > 0 {
			files = append(files, snapshot.Files(t, kind, q.MinT, q.MaxT, q.Matchers...)...)
		}
	}
	return slices.DeleteFunc(files, func(f *manifest.File) bool { return !f.SamplesDropped })
}

// explain tells the trace, if there is one, why files are not opened.
func (s *seriesSet) explain(snapshot *manifest.Snapshot, t series.Tenant, kinds []manifest.Kind) {
	if s.trace == nil {
		return
	}
	var sum manifest.Pruning
	for _, kind := range kinds {
		p := snapshot.Explain(t, kind, s.query.MinT, s.query.MaxT, s.query.Matchers...)
		sum.Known, sum.Time, sum.Tags, sum.Names = sum.Known+p.Known, sum.Time+p.Time, sum.Tags+p.Tags, sum.Names+p.Names
	}
	s.trace.Pruned(sum.Known, sum.Time, sum.Tags, sum.Names)
}

// scanBytes is what a query reserves in its budget of memory for a file that is read, apart from its pages.
const scanBytes = 2 << 10

// seriesSet is the answer to one Select.
type seriesSet struct {
	files *FileCache
	query series.Query
	scans []*fileScan
	hits  []hit
	trace *series.Selection // nil: nobody asks.

	pages   *block.PageBudget
	fetcher *pageFetcher // nil on a local disk.

	next  int // In hits.
	count int
	cur   foundSeries
	slab  []foundSeries // For At. They are freed together in any case.
}

// slabSeries is how many series are allocated at once.
const slabSeries = 256

// fileScan reads one file for one query.
type fileScan struct {
	open       *OpenFile
	tombstones block.Tombstones  // Empty unless one selects a series that was found.
	found      []block.Entry     // The series whose samples may be read, in the file's order.
	needed     *series.TimeRange // If set, aggregates replace all samples outside this range.
	span       instrument.Span
	mu         sync.Mutex // Guards what follows.
	scan       *block.Scan
	reads      int       // The number of series that were read.
	last       time.Time // Of the last read, if span is on.
}

// mostFileSpans is how many files of a Select get a span each. More spans would push
// others out of the exporter's queue and tell nothing new.
const mostFileSpans = 100

// prefetchFrom is the number of series from which pages are decoded ahead: fewer
// are mostly in a page or two.
const prefetchFrom = 8

// openFiles opens files for the set and returns each one's matching series. If only a limited number of label sets is needed, it
// stops at the newest files that have enough.
func (s *seriesSet) openFiles(ctx context.Context, snapshot *manifest.Snapshot, files []*manifest.File) ([][]hit, error) {
	firstRound, limited := len(files), s.query.NoSamples && s.query.Limit > 0
	if limited {
		firstRound = firstLimitedRound
		slices.SortStableFunc(files, func(a, b *manifest.File) int { return cmp.Compare(b.MaxT, a.MaxT) })
	}
	scans, lists := make([]*fileScan, len(files)), make([][]hit, len(files))
	enough := func(searched int) bool { return hasSeries(lists[:searched], s.query.Limit) }
	var pool block.LabelPool
	err := s.files.eachFileUntil(ctx, files, firstRound, enough, func(ctx context.Context, i int) (err error) {
		scans[i], err = s.openFile(ctx, files[i], i < mostFileSpans)
		if err == nil {
			lists[i], err = s.findIn(ctx, scans[i], snapshot.Mask(files[i]), int32(i), &pool)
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
	for _, scan := range s.scans {
		f := scan.open.Entry
		s.trace.Opened(series.TracedFile{Name: f.Name, Level: f.Level, Rows: f.Rows, MinT: f.MinT, MaxT: f.MaxT, Series: int64(len(scan.found))})
	}
	lists = lists[:len(s.scans)]
	if limited { // A round searches many files, and merging their series by label costs more than finding them.
		lists, _ = listsWithSeries(lists, s.query.Limit)
	}
	return lists, nil
}

// hasSeries reports whether the lists have at least n different series.
func hasSeries(lists [][]hit, n int) bool {
	_, enough := listsWithSeries(lists, n)
	return enough
}

// listsWithSeries returns the first lists that together have n different series, or all lists if there are fewer.
func listsWithSeries(lists [][]hit, n int) (first [][]hit, enough bool) {
	hits := 0
	for _, list := range lists {
		hits += len(list)
	}
	if hits < n {
		return lists, false
	}
	seen := make(map[series.Identity]struct{}, n)
	for k, list := range lists {
		for i := range list {
			seen[list[i].identity()] = struct{}{}
			if len(seen) >= n {
				return lists[:k+1], true
			}
		}
	}
	return lists, false
}

func (s *seriesSet) openFile(ctx context.Context, f *manifest.File, spanned bool) (*fileScan, error) {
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
	return &fileScan{open: o, span: span}, nil
}

// findIn returns the matching series of an open file, which is number order of the set.
func (s *seriesSet) findIn(ctx context.Context, f *fileScan, mask manifest.Mask, order int32, pool *block.LabelPool) (_ []hit, err error) {
	var found []block.Entry
	if s.query.Exact {
		found, err = s.findExactly(ctx, f.open, mask, pool)
	} else {
		found, err = f.open.WithMask(mask).Find(ctx, &s.query, pool)
	}
	if err != nil {
		return nil, err
	}
	f.found = found
	if err := f.resolve(ctx, mask); err != nil {
		return nil, err
	}
	if err := budget.Reserve(ctx, scanBytes+int64(len(found))*hitBytes+f.tombstones.Bytes()); err != nil {
		return nil, err
	}
	hits := make([]hit, len(found))
	for i, e := range found {
		hits[i] = hit{entry: e, order: order}
	}
	f.span.Number("series_found", int64(len(found)))
	return hits, nil
}

// resolve sets f.tombstones.
func (f *fileScan) resolve(ctx context.Context, mask manifest.Mask) error {
	if len(mask) == 0 || len(f.found) == 0 {
		return nil
	}
	tombstones, err := f.open.Resolve(ctx, mask)
	if !tombstones.Empty() && slices.ContainsFunc(f.found, func(e block.Entry) bool { return tombstones.Of(e.Number()) != nil }) {
		f.tombstones = tombstones
	}
	return err
}

// maskOf returns the tombstones that select a series that was found.
func (f *fileScan) maskOf(e block.Entry) manifest.Mask {
	if f.tombstones.Empty() {
		return nil
	}
	return f.tombstones.Of(e.Number())
}

// merge makes the set's hits of those in files and those in memory.
func (s *seriesSet) merge(ctx context.Context, inFiles, inMemory [][]hit) error {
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
	total := 0
	for _, list := range inFiles {
		total += len(list)
	}
	if total <= sortUpTo && (!s.query.Unsorted || !s.query.AnyOrder) {
		s.hits = joinHits(inFiles, s.query.Unsorted)
		return nil
	}
	s.hits = groupHits(inFiles)
	if s.query.Unsorted {
		return nil
	}
	if err := budget.Reserve(ctx, labelBytes(s.hits)); err != nil {
		return err
	}
	s.hits = sortGroups(s.hits)
	return nil
}

func (s *seriesSet) Next() bool {
	if s.next >= len(s.hits) || s.query.Limit > 0 && s.count >= s.query.Limit {
		return false
	}
	s.cur = foundSeries{set: s, hits: sameSeries(s.hits[s.next:]), position: int32(s.count)}
	if s.count%head.PrefetchSeries == 0 {
		s.cur.ahead = int32(min(head.PrefetchSeries*len(s.cur.hits), len(s.hits)-s.next))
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
	set      *seriesSet
	hits     []hit // Those of the next series lie behind them.
	position int32 // In the set.
	ahead    int32 // How many hits its Read prefetches, with its own; 0: that of another series does.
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
	if err := f.set.fetchPages(int(f.position)); err != nil {
		return err
	}
	if len(f.hits) == 1 {
		return f.set.read(f.hits[0], dst)
	}
	if f.set.query.Newest {
		if whole, err := f.readNewest(dst); whole || err != nil {
			return err
		}
	}
	dst.Reset()
	files := f.set.consecutiveFiles(f.hits)
	for _, h := range files {
		if err := f.set.appendFile(h, dst); err != nil {
			return err
		}
	}
	later := f.hits[len(files):]
	parts := make([]*series.Samples, len(later))
	for i, h := range later {
		part := samplesPool.Get().(*series.Samples)
		defer samplesPool.Put(part)
		if err := f.set.read(h, part); err != nil {
			return err
		}
		parts[i] = part
	}
	series.MergeInto(dst, parts...)
	return nil
}

// consecutiveFiles returns the hits in files in time order, if they need no merge: they do not overlap, and no tombstone selects
// them. Otherwise it returns nil. Hits in files always come before those in memory.
func (s *seriesSet) consecutiveFiles(hits []hit) []hit {
	n := 0
	for ; n < len(hits) && hits[n].memory == nil; n++ {
		if s.scans[hits[n].order].maskOf(hits[n].entry) != nil {
			return nil
		}
	}
	files := hits[:n]
	byTime := func(a, b hit) int { return cmp.Compare(a.ref().MinT, b.ref().MinT) }
	if !slices.IsSortedFunc(files, byTime) {
		files = slices.Clone(files)
		slices.SortFunc(files, byTime)
	}
	for i := 1; i < n; i++ {
		if files[i].ref().MinT <= files[i-1].ref().MaxT {
			return nil
		}
	}
	return files
}

// prefetch is for readers that go on with the next series.
func (f *foundSeries) prefetch() {
	var list [head.PrefetchSeries]*head.Chunks
	n := 0
	for _, h := range f.hits[:f.ahead] {
		if m, local := h.memory.(*head.Chunks); local && n < len(list) {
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
	dst.Reset()
	if err := s.appendFile(h, dst); err != nil {
		return err
	}
	s.scans[h.order].maskOf(h.entry).Cut(dst)
	return nil
}

// rangeIn returns the range of the samples that are read from a file.
func (s *seriesSet) rangeIn(f *fileScan) (minT, maxT int64) {
	if f.needed != nil {
		return f.needed.MinT, f.needed.MaxT
	}
	return s.query.MinT, s.query.MaxT
}

// appendFile appends the samples of a hit in a file, including those that tombstones hide.
func (s *seriesSet) appendFile(h hit, dst *series.Samples) error {
	f := s.scans[h.order]
	if f.open.Reader == nil {
		return nil // Of aggregates: found for its labels.
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.scan == nil {
		f.scan = f.open.Reader.Scan(s.rangeIn(f))
		f.scan.Count(s.trace.Reads())
		f.scan.Limit(s.pages)
		if ahead := s.unproven(f); len(ahead) >= prefetchFrom {
			f.scan.Prefetch(refsOf(ahead))
		}
	}
	if err := f.scan.Read(h.ref(), dst); err != nil {
		return s.files.reportCorrupt(err)
	}
	if f.span.On() {
		f.last = time.Now()
	}
	f.reads++
	if f.reads == len(f.found) { // Its pages are of no more use, unless a series is read again.
		f.scan.Close()
		f.scan = nil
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

func refsOf(entries []block.Entry) iter.Seq[block.Ref] {
	return func(yield func(block.Ref) bool) {
		for _, e := range entries {
			if !yield(e.Ref()) {
				return
			}
		}
	}
}
