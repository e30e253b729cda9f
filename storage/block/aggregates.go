package block

import (
	"context"
	"fmt"
	"io"
	"sync"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// AggregateReader reads a file of aggregates. It is safe for concurrent use. The times of its series are those of samples and
// staleness markers, and the times of its row groups are the ends of buckets.
type AggregateReader struct {
	File

	mu   sync.Mutex     // Guards idle.
	idle *AggregateScan // For Read: it has the page decoded last. nil while in use.
}

// OpenAggregates is Open for a file of aggregates.
func OpenAggregates(r io.ReaderAt, size int64, name string, tail int64, tailCRC uint32) (*AggregateReader, error) {
	opened := OpenCachedAggregates(r, size, name, tail, tailCRC, nil, nil)
	if err := opened.keepRoot(); err != nil {
		return nil, err
	}
	return opened, nil
}

// OpenCachedAggregates is OpenCached for a file of aggregates.
func OpenCachedAggregates(r io.ReaderAt, size int64, name string, tail int64, tailCRC uint32, indexes *IndexCache, pages *Cache) *AggregateReader {
	opened := &AggregateReader{File: OpenCached(r, size, name, tail, tailCRC, indexes, pages).File}
	opened.file.Form = &Aggregates
	return opened
}

// AggregateReaderBytes is the memory of the page that an AggregateReader keeps for Read.
const AggregateReaderBytes = DefaultAggregatePageRows * bucketBytes

// Read appends the series' buckets that end in minEnd … maxEnd, both included, to
// dst, with all columns. Reading series in file order is the fast way: the page
// decoded last is kept; the cache is not used. A damaged file is a corruptError;
// dst may then hold a part.
func (r *AggregateReader) Read(ref Ref, minEnd, maxEnd int64, dst *aggregate.Buckets) error {
	scan := r.take()
	defer r.give(scan)
	scan.minEnd, scan.maxEnd = minEnd, maxEnd
	return scan.Read(ref, func(a *aggregate.Buckets) { dst.AppendRange(a, 0, a.Len()) })
}

// Each calls fn for every series in file order with all of its buckets, which
// are valid until fn returns. It stops at the first error and returns it.
func (r *AggregateReader) Each(ctx context.Context, fn func(labels.Labels, *aggregate.Buckets) error) error {
	var a aggregate.Buckets
	return r.EachRef(ctx, func(ref Ref) error {
		a.Reset()
		if err := r.Read(ref, minTime, maxTime, &a); err != nil {
			return err
		}
		return fn(ref.Labels(), &a)
	})
}

// take returns the scan that has the page decoded last, for the caller alone, or a
// new one.
func (r *AggregateReader) take() *AggregateScan {
	r.mu.Lock()
	defer r.mu.Unlock()
	scan := r.idle
	r.idle = nil
	if scan == nil {
		// Without a cache: the scan is never closed, so it must hold nothing of it.
		scan = r.scan(aggregate.AllColumns, minTime, maxTime, nil)
	}
	return scan
}

func (r *AggregateReader) give(scan *AggregateScan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.idle = scan
}

// AggregateScan reads some columns of the buckets in a range of time. It is used
// by one goroutine. Reading series in file order is the fast way: the page
// decoded last is kept. Close must be called once.
type AggregateScan struct {
	minEnd, maxEnd int64
	pages          aggregatePageReader
}

// Scan begins to read columns of the buckets that end in minEnd … maxEnd, both
// included.
func (r *AggregateReader) Scan(columns aggregate.Columns, minEnd, maxEnd int64) *AggregateScan {
	return r.scan(columns, minEnd, maxEnd, r.file.Cache)
}

func (r *AggregateReader) scan(columns aggregate.Columns, minEnd, maxEnd int64, cache *Cache) *AggregateScan {
	return &AggregateScan{
		minEnd: minEnd, maxEnd: maxEnd,
		pages: newAggregateReader(&r.file, columns, cache),
	}
}

// Count makes the scan count what it reads in r, which may be nil. It must be
// called before Read.
func (s *AggregateScan) Count(r *series.Reads) { s.pages.Count(r) }

// Limit is Scan.Limit.
func (s *AggregateScan) Limit(b *PageBudget) { s.pages.account.budget = b }

// Close lets go of memory. The file stays open.
func (s *AggregateScan) Close() { s.pages.Close() }

// Read calls add with the series' buckets, some at a time, in the order of time.
// They are shared: they must not be changed, and are valid until add returns. A
// damaged file is a corruptError.
func (s *AggregateScan) Read(ref Ref, add func(*aggregate.Buckets)) error {
	for group := range ref.bucketGroups(s.minEnd, s.maxEnd) {
		rows, err := s.pages.Load(group)
		if err != nil {
			return fmt.Errorf("read downsampled data: %w", err)
		}
		from := int(max(ref.FirstRow-group.FirstRow, 0))
		to := int(min(ref.FirstRow+ref.Rows-group.FirstRow, int64(group.Rows)))
		first, last := series.Between(rows.Ends[from:to], s.minEnd, s.maxEnd)
		part := rows.Slice(from+first, from+last)
		add(&part)
	}
	s.pages.pause()
	return nil
}

// AggregateOptions steer an AggregateWriter.
type AggregateOptions struct {
	Options          // PageRows defaults to DefaultAggregatePageRows.
	Resolution int64 // Milliseconds: all ends are multiples of it.
}

// DefaultAggregatePageRows is lower than defaultPageRows because a row has eleven
// columns and not two.
const DefaultAggregatePageRows = 2_000

// AggregateWriter writes one file of aggregates, one row a bucket. It is used by
// one goroutine. After an error it can only be dropped, and so can what it wrote.
type AggregateWriter struct {
	fileWriter
	aggregates *aggregateColumns
}

// NewAggregateWriter begins a file on w. Errors wrap series.ErrInvalid or are
// w's.
func NewAggregateWriter(w io.Writer, o AggregateOptions) (*AggregateWriter, error) {
	if o.Resolution <= 0 {
		return nil, series.Errorf(series.ErrInvalid, "resolution must be positive, got %d ms", o.Resolution)
	}
	if o.PageRows == 0 {
		o.PageRows = DefaultAggregatePageRows
	}
	b := &AggregateWriter{aggregates: newAggregateColumns(o.PageRows)}
	b.resolution = o.Resolution
	if err := b.start(w, &Aggregates, o.withDefaults(), b.aggregates); err != nil {
		return nil, err
	}
	return b, nil
}

// Columns returns the labels that have a column, __name__ not counted.
func (w *AggregateWriter) Columns() []string { return w.labelNames }

// Append adds buckets of one series, in the order of time. Series come in the order of series.Compare; a long one may come
// in parts, one after the other. An error that wraps series.ErrInvalid says that they did not. Two parts must not share an
// interval: this is not checked, but Ref.narrowedGroups relies on strictly increasing interval ends, and could skip one half.
// A series without buckets is left out. w keeps neither a nor what it points to.
func (w *AggregateWriter) Append(ls labels.Labels, a *aggregate.Buckets) error {
	if w.err == nil && a.Len() > 0 {
		w.err = w.appendBuckets(ls, a)
	}
	return w.err
}

func (w *AggregateWriter) appendBuckets(ls labels.Labels, a *aggregate.Buckets) error {
	for i := range a.Len() {
		if err := w.check(a, i); err != nil {
			return fmt.Errorf("series %v: %w", ls, err)
		}
	}
	first, _ := a.Times(0)
	_, last := a.Times(a.Len() - 1)
	return w.append(part{
		ls: ls, rows: a.Len(), first: first, last: last,
		add: func(from, to int) (int, bool, error) {
			n := w.aggregates.Add(a, from, to)
			return n, w.aggregates.Full(), nil
		},
	})
}

// check says what is wrong with bucket i: what it holds must lie in it.
func (w *AggregateWriter) check(a *aggregate.Buckets, i int) error {
	end := a.Ends[i]
	first, last := a.Times(i)
	switch {
	case end%w.resolution != 0:
		return series.Errorf(series.ErrInvalid, "interval end %d is not a multiple of %d", end, w.resolution)
	case i > 0 && end <= a.Ends[i-1]:
		return series.Errorf(series.ErrInvalid, "interval ending at %d is out of order after the interval ending at %d", end, a.Ends[i-1])
	case first <= end-w.resolution || last > end || first > last:
		return series.Errorf(series.ErrInvalid, "interval ending at %d contains out-of-range timestamps %d to %d", end, first, last)
	default:
		return nil
	}
}

// Close completes the file and says what is in it: times are those of samples
// and markers, not of the buckets they are in. It does not close the underlying
// writer, nor sync it.
func (w *AggregateWriter) Close() (Meta, error) { return w.close() }

// bucketBytes is the memory of a bucket.
const bucketBytes = 11 * 8

// aggregatePages reads pages of aggregates.
type aggregatePages struct{ pageReader }

// readColumn decodes one column of a page group into d, whose memory it may reuse.
func (p *aggregatePages) readColumn(group *Group, kind int, d *decoded) error {
	p.open()
	defer p.close()
	times, values := d.times, d.values
	*d = decoded{group: -1}
	if kind == pageEnd {
		p.reads.Decoded(group.Rows)
	}
	if isInts(kind) {
		d.times = resize(times, group.Rows)
		return p.readInts(group, kind, d.times)
	}
	d.values = resize(values, group.Rows)
	return p.readFloats(&group.Pages[kind], kind, d.values)
}

// readInts decodes a page of integers, one element of dst a row; rows without one
// are 0.
func (p *aggregatePages) readInts(group *Group, kind int, dst []int64) error {
	at := &group.Pages[kind]
	body, err := p.loadBody(at, kind)
	if err != nil {
		return err
	}
	if kind == pageCount {
		err = encoding.DecodeDelta(dst, body)
	} else if !p.file.Form.Leaves[kind].Optional {
		err = group.decodeTimes(dst, body)
	} else if rest, ok := p.levels(body, len(dst)); !ok {
		err = errPage
	} else {
		p.ints = resize(p.ints, encoding.CountPresent(p.runs))
		if err = group.decodeTimes(p.ints, rest); err == nil {
			encoding.Scatter(dst, p.ints, p.runs)
		}
	}
	if err != nil {
		return p.corrupt(at, kind, err)
	}
	return nil
}

// readFloats is readInts for doubles.
func (p *aggregatePages) readFloats(at *encoding.Page, kind int, dst []float64) error {
	body, err := p.loadBody(at, kind)
	if err != nil {
		return err
	}
	rest, ok := p.levels(body, len(dst))
	if !ok || len(rest) != 8*encoding.CountPresent(p.runs) {
		return p.corrupt(at, kind, errPage)
	}
	if at.Split {
		p.joined = resize(p.joined, len(rest))
		encoding.JoinBytes(p.joined, rest)
		rest = p.joined
	}
	p.floats = resize(p.floats, len(rest)/8)
	encoding.CopyFloats(p.floats, rest)
	encoding.Scatter(dst, p.floats, p.runs)
	return nil
}

func (p *aggregatePages) loadBody(at *encoding.Page, kind int) ([]byte, error) {
	return p.load(at, kind, &p.body)
}

// aggregateColumns writes the columns of aggregates. Their pages break at the same
// rows, except that stretches without any staleness marker are one long page of
// that column.
type aggregateColumns struct {
	pageRows int
	all      []*encoding.Chunk // In file order, which is that of Group.Pages.

	// The page being filled. Columns other than ends, counts and stales have no element
	// for a bucket without a sample.
	rows   aggregate.Buckets
	filled []encoding.Run // 1 where a bucket has a sample.
	stale  []encoding.Run // 1 where it has a marker.
}

func newAggregateColumns(pageRows int) *aggregateColumns {
	return &aggregateColumns{pageRows: pageRows, all: Aggregates.chunks()}
}

func (c *aggregateColumns) Chunks() []*encoding.Chunk { return c.all }

func (c *aggregateColumns) PageLen() int { return len(c.rows.Ends) }

func (c *aggregateColumns) Full() bool { return c.PageLen() >= c.pageRows }

// intColumns and floatColumns are the columns by position in Group.Pages; nil
// for one of the other type.
func intColumns(a *aggregate.Buckets) [pageStaleTime + 1]*[]int64 {
	return [...]*[]int64{
		pageEnd: &a.Ends, pageCount: &a.Counts, pageFirstTime: &a.FirstTimes, pageLastTime: &a.LastTimes, pageStaleTime: &a.Stales,
	}
}

func floatColumns(a *aggregate.Buckets) [pageStaleTime + 1]*[]float64 {
	return [...]*[]float64{
		pageMin: &a.Mins, pageMax: &a.Maxs, pageSum: &a.Sums, pageFirst: &a.Firsts, pageLast: &a.Lasts,
		pageIncrease: &a.Increases, pageStaleTime: nil,
	}
}

// isInts says of which of the two a column is.
func isInts(kind int) bool {
	switch kind {
	case pageEnd, pageCount, pageFirstTime, pageLastTime, pageStaleTime:
		return true
	default:
		return false
	}
}

// Add takes rows [from, to) of a until the page is full, and says how many.
func (c *aggregateColumns) Add(a *aggregate.Buckets, from, to int) int {
	to = min(to, from+c.pageRows-c.PageLen())
	for i := from; i < to; i++ {
		c.rows.Ends = append(c.rows.Ends, a.Ends[i])
		c.rows.Counts = append(c.rows.Counts, a.Counts[i])
		c.addStale(a.Stales[i])
		if a.Counts[i] == 0 {
			c.filled = encoding.AddRun(c.filled, 0, 1)
			continue
		}
		c.filled = encoding.AddRun(c.filled, 1, 1)
		c.addFilled(a, i)
	}
	return to - from
}

func (c *aggregateColumns) addFilled(a *aggregate.Buckets, i int) {
	r := &c.rows
	r.Mins = append(r.Mins, a.Mins[i])
	r.Maxs = append(r.Maxs, a.Maxs[i])
	r.Sums = append(r.Sums, a.Sums[i])
	r.Firsts = append(r.Firsts, a.Firsts[i])
	r.Lasts = append(r.Lasts, a.Lasts[i])
	r.FirstTimes = append(r.FirstTimes, a.FirstTimes[i])
	r.LastTimes = append(r.LastTimes, a.LastTimes[i])
	r.Increases = append(r.Increases, a.Increases[i])
}

func (c *aggregateColumns) addStale(t int64) {
	if t == 0 {
		c.stale = encoding.AddRun(c.stale, 0, 1)
		return
	}
	c.stale = encoding.AddRun(c.stale, 1, 1)
	c.rows.Stales = append(c.rows.Stales, t)
}

// Flush is that of rowColumns.
func (c *aggregateColumns) Flush(p *encoding.Press) (openGroup, bool, error) {
	rows := c.PageLen()
	if rows == 0 {
		return openGroup{}, false, nil
	}
	lo, hi := c.rows.Ends[0], c.rows.Ends[0]
	for _, t := range c.rows.Ends {
		lo, hi = min(lo, t), max(hi, t)
	}
	g := newOpenGroup(&Aggregates, rows, lo, hi)
	for kind, column := range intColumns(&c.rows) { // The ends come first.
		if column != nil {
			if err := c.flushInts(p, &g, kind, *column); err != nil {
				return openGroup{}, false, err
			}
			*column = (*column)[:0]
		}
	}
	for kind, column := range floatColumns(&c.rows) {
		if column != nil {
			if err := c.flushFloats(p, &g, kind, *column); err != nil {
				return openGroup{}, false, err
			}
			*column = (*column)[:0]
		}
	}
	c.filled, c.stale = c.filled[:0], c.stale[:0]
	return g, true, nil
}

func (c *aggregateColumns) flushFloats(p *encoding.Press, g *openGroup, kind int, values []float64) error {
	if len(values) > 0 {
		g.at[kind] = c.all[kind].PageCount()
	}
	return c.all[kind].AddFloats(p, c.filled, values, g.Rows)
}

// flushInts delays pages without a value: Finish makes one of them all.
func (c *aggregateColumns) flushInts(p *encoding.Press, g *openGroup, kind int, values []int64) error {
	if len(values) == 0 {
		return nil
	}
	chunk, present := c.all[kind], c.filled
	switch kind {
	case pageStaleTime:
		present = c.stale
	case pageEnd, pageCount:
		present = nil // All are.
	}
	if chunk.Optional {
		if err := chunk.FillNulls(p, c.all[pageEnd].Rows-int64(g.Rows)); err != nil {
			return err
		}
	}
	g.at[kind] = chunk.PageCount()
	return chunk.AddInts(p, present, values, g.Rows)
}

// Finish is that of rowColumns.
func (c *aggregateColumns) Finish(p *encoding.Press) error {
	for _, kind := range []int{pageFirstTime, pageLastTime, pageStaleTime} {
		if err := c.all[kind].FillNulls(p, c.all[pageEnd].Rows); err != nil {
			return err
		}
	}
	return nil
}

// aggregatePageReader reads some columns of page groups of aggregates. It is used by
// one goroutine. The group read last is kept. Close must be called once, unless
// there is no cache.
type aggregatePageReader struct {
	kinds   []int // The columns, as positions in Group.Pages.
	cache   *Cache
	pages   aggregatePages
	account pageAccount

	group int // What rows holds; -1 is none.
	rows  aggregate.Buckets
	held  []*cacheEntry               // Of rows, to be given back; without a cache …
	own   [pageStaleTime + 1]*decoded // … the memory of its columns.
	none  decoded                     // A column of zeros. It is never written to.
}

// newAggregateReader begins to read columns from a file. cache is the file's, or
// nil.
func newAggregateReader(file *source, columns aggregate.Columns, cache *Cache) aggregatePageReader {
	return aggregatePageReader{
		kinds: aggregateKinds(columns), cache: cache, group: -1,
		pages: aggregatePages{pageReader: pageReader{file: file}},
	}
}

// aggregateKinds are the positions of columns in Group.Pages. The first is that of the
// ends.
func aggregateKinds(columns aggregate.Columns) []int {
	kinds := []int{pageEnd, pageCount, pageLastTime, pageStaleTime}
	for _, c := range [...]struct {
		column aggregate.Columns
		kinds  []int
	}{
		{aggregate.Min, []int{pageMin}},
		{aggregate.Max, []int{pageMax}},
		{aggregate.Sum, []int{pageSum}},
		{aggregate.First, []int{pageFirst, pageFirstTime}},
		{aggregate.Last, []int{pageLast}},
		{aggregate.Increase, []int{pageIncrease}},
	} {
		if columns&c.column != 0 {
			kinds = append(kinds, c.kinds...)
		}
	}
	return kinds
}

// Count makes r count in reads, which may be nil. It must be called before Load.
func (r *aggregatePageReader) Count(reads *series.Reads) { r.pages.reads = reads }

// Close lets go of memory.
func (r *aggregatePageReader) Close() {
	r.release()
	r.account.close()
}

// pause is called between two series. It lets go of the current group unless the budget allows keeping it.
func (r *aggregatePageReader) pause() {
	if !r.account.keep(int64(8 * len(r.kinds) * len(r.rows.Ends))) {
		r.release()
		clear(r.own[:])
		r.none = decoded{}
	}
}

// Load returns group g with the columns asked for. It is shared: it must not be
// changed, and is valid until the next call.
func (r *aggregatePageReader) Load(g *Group) (*aggregate.Buckets, error) {
	if r.group == g.Key {
		return &r.rows, nil
	}
	r.release()
	ints, floats := intColumns(&r.rows), floatColumns(&r.rows)
	for _, kind := range r.kinds {
		d, err := r.column(g, kind)
		if err != nil {
			return nil, err
		}
		if column := ints[kind]; column != nil {
			*column = d.times
		} else {
			*floats[kind] = d.values
		}
	}
	r.group = g.Key
	return &r.rows, nil
}

// release lets go of what rows holds.
func (r *aggregatePageReader) release() {
	for _, e := range r.held {
		r.cache.give(e)
	}
	r.held, r.rows, r.group = r.held[:0], aggregate.Buckets{}, -1
}

// column returns one column of a group, from the cache or else decoded. It is
// valid until release.
func (r *aggregatePageReader) column(group *Group, kind int) (*decoded, error) {
	switch {
	case group.Pages[kind].Size == 0:
		r.none.times, r.none.values = resize(r.none.times, group.Rows), resize(r.none.values, group.Rows)
		return &r.none, nil
	case r.cache == nil:
		if r.own[kind] == nil {
			r.own[kind] = &decoded{}
		}
		return r.own[kind], r.pages.readColumn(group, kind, r.own[kind])
	}
	missed := false
	e, err := r.cache.take(cacheKey{file: r.pages.file.Name, group: group.Key, column: kind}, func(d *decoded) error {
		missed = true
		return r.pages.readColumn(group, kind, d)
	})
	if err != nil {
		return nil, err
	}
	r.held = append(r.held, e)
	if !missed {
		r.pages.reads.Cached(1)
	}
	return e.page, nil
}
