package block

import (
	"encoding/binary"
	"math"
	"sort"

	"github.com/parquet-go/parquet-go/format"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// This file turns the rows of a block file into pages and back.
//
// A row group's rows are cut into page groups: stretches that are one page of
// each column. A form says which columns there are. sampleColumns and
// aggregateColumns collect rows and make pages of them; a sampleReader and an
// aggregatePageReader read a source, group by group, and keep what they decoded in a
// Cache if there is one.
//
// This file knows no labels and no series: who reads says which rows.

// form is a sort of block file: one of samples or one of aggregates.
type form struct {
	Magic  string          // Of the series index, so that one is never taken for the other.
	Root   string          // Of the Parquet schema.
	Leaves []encoding.Leaf // Columns after the labels, in file order.
	IDs    []int32         // Their field IDs in Iceberg-compatible files, which must never change.
	Read   []int           // Those of them that reads need: their positions in Group.Pages.
}

// samples is the form of files of samples.
var samples = form{
	Magic: "HBIX",
	Root:  "samples",
	Leaves: []encoding.Leaf{
		encoding.TimeLeaf(columnTime, false),
		encoding.PlainLeaf(columnValue, format.Double, true),
		encoding.PlainLeaf(columnStale, format.Boolean, false),
		encoding.TimeLeaf(columnStart, true),
		encoding.PlainLeaf(columnHistogram, format.ByteArray, true),
		encoding.PlainLeaf(columnHistCount, format.Double, true),
		encoding.PlainLeaf(columnHistSum, format.Double, true),
	},
	IDs:  []int32{5, 6, 7, 8, 9, 10, 11},
	Read: []int{pageTime: 0, pageValue: 1, pageStart: 3, pageHistogram: 4},
}

// The columns that reads of samples need, as positions in Group.Pages.
const (
	pageTime = iota
	pageValue
	pageStart
	pageHistogram
)

// Aggregates is the form of files of aggregates.
var Aggregates = form{
	Magic: "HBAX",
	Root:  "aggregates",
	Leaves: []encoding.Leaf{
		encoding.TimeLeaf(columnTime, false),
		encoding.DeltaLeaf(columnCount, false),
		encoding.PlainLeaf(columnMin, format.Double, true),
		encoding.PlainLeaf(columnMax, format.Double, true),
		encoding.PlainLeaf(columnSum, format.Double, true),
		encoding.PlainLeaf(columnFirst, format.Double, true),
		encoding.PlainLeaf(columnLast, format.Double, true),
		encoding.TimeLeaf(columnFirstTime, true),
		encoding.TimeLeaf(columnLastTime, true),
		encoding.PlainLeaf(columnIncrease, format.Double, true),
		encoding.TimeLeaf(columnStaleTime, true),
	},
	IDs:  []int32{5, 12, 13, 14, 15, 16, 17, 18, 19, 20, 21},
	Read: []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10}, // All of them.
}

// The columns of aggregates, as positions in Group.Pages.
const (
	pageEnd = iota
	pageCount
	pageMin
	pageMax
	pageSum
	pageFirst
	pageLast
	pageFirstTime
	pageLastTime
	pageIncrease
	pageStaleTime
)

// name is the column at a position in Group.Pages.
func (f *form) name(page int) string { return f.Leaves[f.Read[page]].Path[0] }

// groupBytes is the memory of a Group.
func (f *form) groupBytes() int64 { return int64(72 + 24*len(f.Read)) }

// chunks makes one empty chunk a column.
func (f *form) chunks() []*encoding.Chunk {
	all := make([]*encoding.Chunk, len(f.Leaves))
	for i, l := range f.Leaves {
		all[i] = &encoding.Chunk{Leaf: l}
	}
	return all
}

// Names of the columns that every file of samples has …
const (
	columnTime      = "time" // Of aggregates, the end of the bucket.
	columnValue     = "value"
	columnStale     = "__stale__"
	columnStart     = "__start_time__"
	columnHistogram = "__histogram__"
	columnHistCount = "__hist_count__"
	columnHistSum   = "__hist_sum__"
)

// … and, beside labels and time, every file of aggregates.
const (
	columnCount     = "count"
	columnMin       = "min"
	columnMax       = "max"
	columnSum       = "sum"
	columnFirst     = "first"
	columnLast      = "last"
	columnFirstTime = "first_time"
	columnLastTime  = "last_time"
	columnIncrease  = "increase"
	columnStaleTime = "__stale_time__"
)

// maxRows is the greatest number of rows of a page.
const maxRows = 1 << 20

// Group is one stretch of rows, the same in all columns that reads need.
type Group struct {
	// Key identifies the decoded group, and rises with its position in the file. It includes the number of rows, so that even a
	// corrupt index cannot get a cached page of another length.
	Key        int
	micros     bool // The pages store timestamps in microseconds.
	FirstRow   int64
	Rows       int
	MinT, MaxT int64
	Pages      []encoding.Page // By column; see form.
}

// groupKeyStep is the difference between the keys of consecutive groups with the same number of rows.
const groupKeyStep = 2 * maxRows

// Kinds reports whether a group of samples has any histogram, any start timestamp.
func (g *Group) Kinds() (histograms, starts bool) {
	return g.Pages[pageHistogram].Size > 0, g.Pages[pageStart].Size > 0
}

// onlyFloats reports whether all rows of a group of samples are floats without start timestamps.
func (g *Group) onlyFloats() bool {
	histograms, starts := g.Kinds()
	return !histograms && !starts && g.Pages[pageValue].Size > 0
}

// count is the number of pages that have a value.
func (g *Group) count() (n int) {
	for _, at := range g.Pages {
		if at.Size > 0 {
			n++
		}
	}
	return n
}

// openGroup is a page group whose place in the file is not known yet: at says
// which page of each chunk it is, -1 for none.
type openGroup struct {
	Group
	at []int
}

func newOpenGroup(f *form, rows int, minT, maxT int64) openGroup {
	g := openGroup{Group: Group{Rows: rows, MinT: minT, MaxT: maxT, Pages: make([]encoding.Page, len(f.Read))}}
	g.at = make([]int, len(f.Read))
	for i := range g.at {
		g.at[i] = -1
	}
	return g
}

// Place returns the group when it is known where the chunks of its form f stand.
func (g *openGroup) Place(f *form, chunks []*encoding.Chunk) Group {
	for kind, at := range g.at {
		if at >= 0 {
			g.Pages[kind] = chunks[f.Read[kind]].Place(at)
		}
	}
	return g.Group
}

// samplePages reads and decodes groups of samples. It is used by one goroutine.
type samplePages struct{ pageReader }

// fetch returns group g from the cache or else decoded, in the memory of spare
// if that is not nil and there is no cache. partial means that only a few of its series are needed.
func (p *samplePages) fetch(g *Group, partial bool, spare *decoded) (held, error) {
	if c := p.file.Cache; c != nil {
		missed := false
		e, err := c.take(cacheKey{file: p.file.Name, group: g.Key, partial: partial}, func(d *decoded) error {
			missed = true
			if partial && g.onlyFloats() {
				return p.read(g, d, p.decompress)
			}
			return p.read(g, d, p.decodePacked)
		})
		if err != nil {
			return held{}, err
		}
		if !missed && p.reads != nil {
			p.reads.Cached(g.count())
		}
		return held{e.page, e}, nil
	}
	if spare == nil {
		spare = &decoded{}
	}
	if err := p.read(g, spare, p.decode); err != nil {
		return held{}, err
	}
	return held{page: spare}, nil
}

// read loads a group into d with fill, and reuses the memory of d.
func (p *samplePages) read(group *Group, d *decoded, fill func(*Group, *decoded) error) error {
	p.open()
	defer p.close()
	spare := d.histograms
	// The group is -1 until all is well.
	*d = decoded{group: -1, times: d.times[:0], packed: d.packed[:0], deltas: d.deltas[:0], body: d.body}
	if hasHistograms, _ := group.Kinds(); hasHistograms {
		d.histograms = spare
	}
	if err := fill(group, d); err != nil {
		return err
	}
	d.group = group.Key
	p.reads.Decoded(group.Rows)
	return nil
}

// decompress loads a group that has only floats, and leaves it encoded.
func (p *samplePages) decompress(group *Group, d *decoded) error {
	deltas, err := p.load(&group.Pages[pageTime], pageTime, &d.deltas)
	if err != nil {
		return err
	}
	d.deltas = d.deltas[:len(deltas)] // Unlike deltas, it has the buffer's full capacity, which the cache counts.
	if len(d.deltas) == 0 {
		return p.corrupt(&group.Pages[pageTime], pageTime, errPage)
	}
	at := &group.Pages[pageValue]
	body, err := p.load(at, pageValue, &d.body)
	if err != nil {
		return err
	}
	rest, ok := p.levels(body, group.Rows)
	if !ok || encoding.CountPresent(p.runs) != group.Rows || len(rest) != 8*group.Rows {
		return p.corrupt(at, pageValue, errPage)
	}
	d.raw, d.split, d.micros = rest, at.Split, group.micros
	p.packValues(group, d)
	return nil
}

// decode decodes all rows of a group.
func (p *samplePages) decode(group *Group, d *decoded) error {
	d.times = resize(d.times, group.Rows)
	for kind := range group.Pages {
		if err := p.readPage(group, kind, d); err != nil {
			return err
		}
	}
	return nil
}

// decodePacked is decode for the cache: it packs the times and values if they are regular.
func (p *samplePages) decodePacked(group *Group, d *decoded) error {
	if d.times == nil {
		d.times, p.ints = p.ints, nil
	}
	if err := p.decode(group, d); err != nil {
		return err
	}
	p.packValues(group, d)
	var regular bool
	if p.packed, regular = packTimes(d.times, p.packed); regular {
		d.packed, d.times, p.ints = append(d.packed, p.packed...), nil, d.times
	}
	return nil
}

func (p *samplePages) readPage(group *Group, kind int, d *decoded) error {
	at := &group.Pages[kind]
	if at.Size == 0 {
		if kind == pageValue {
			d.values = make([]float64, group.Rows)
		}
		return nil
	}
	into := &p.body
	switch kind {
	case pageValue:
		into = &d.body
	case pageHistogram:
		into = &d.histograms.buffer
	}
	body, err := p.load(at, kind, into)
	if err != nil {
		return err
	}
	switch kind {
	case pageTime:
		err = group.decodeTimes(d.times, body)
	case pageValue:
		err = p.decodeValues(d, body, at.Split)
	case pageStart:
		err = p.decodeStarts(group, d, body)
	case pageHistogram:
		err = p.indexHistograms(d, body)
	}
	if err != nil {
		return p.corrupt(at, kind, err)
	}
	return nil
}

func (p *samplePages) decodeValues(d *decoded, body []byte, split bool) error {
	rows := len(d.times)
	rest, ok := p.levels(body, rows)
	if !ok || len(rest) != 8*encoding.CountPresent(p.runs) {
		return errPage
	}
	if split {
		p.joined = fitBuffer(p.joined, len(rest))
		encoding.JoinBytes(p.joined, rest)
		rest, d.body, p.joined = p.joined, p.joined, d.body
	}
	if len(rest) == 8*rows {
		d.raw = rest
		return nil
	}
	d.values = make([]float64, rows)
	at := 0
	for _, r := range p.runs {
		if r.Value == 1 {
			to := d.values[at : at+int(r.N)]
			encoding.CopyFloats(to, rest)
			rest = rest[8*len(to):]
		}
		at += int(r.N)
	}
	return nil
}

func (p *samplePages) decodeStarts(group *Group, d *decoded, body []byte) error {
	rest, ok := p.levels(body, len(d.times))
	if !ok {
		return errPage
	}
	present := make([]int64, encoding.CountPresent(p.runs))
	if err := group.decodeTimes(present, rest); err != nil {
		return err
	}
	d.starts = make([]int64, len(d.times))
	encoding.Scatter(d.starts, present, p.runs)
	return nil
}

func (p *samplePages) indexHistograms(d *decoded, body []byte) error {
	rest, ok := p.levels(body, len(d.times))
	if !ok {
		return errPage
	}
	return d.histograms.index(rest, len(d.times), p.runs)
}

// pageHistogramBytes ends a page of samples early, because histograms are long, and a read of a few minutes decompresses a whole page.
const pageHistogramBytes = 64 << 10

// sampleColumns writes the columns that differ from row to row. Their pages
// break at the same rows, except that stretches without any value (of the four
// columns that mostly have none) are one long page.
type sampleColumns struct {
	pageRows int

	all                         []*encoding.Chunk // In file order.
	time, value, stale          *encoding.Chunk
	start, hist, count, histSum *encoding.Chunk

	// The page being filled.
	times      []int64
	values     []float64      // Of rows that are floats.
	floats     []encoding.Run // 1 where the row is a float.
	starts     []int64
	started    []encoding.Run
	histograms []byte
	counts     []float64
	sums       []float64
	staleRows  []int32 // Rows that are staleness markers.

	body []byte
	bits []byte
}

func newSampleColumns(pageRows int) *sampleColumns {
	c := &sampleColumns{pageRows: pageRows, all: samples.chunks()}
	c.time, c.value, c.stale = c.all[0], c.all[1], c.all[2]
	c.start, c.hist, c.count, c.histSum = c.all[3], c.all[4], c.all[5], c.all[6]
	return c
}

func (c *sampleColumns) Chunks() []*encoding.Chunk { return c.all }

func (c *sampleColumns) PageLen() int { return len(c.times) }

// Add takes rows [from, to) of s until the page is full, and says how many.
func (c *sampleColumns) Add(s *series.Samples, from, to int) (int, error) {
	to = min(to, from+c.pageRows-len(c.times))
	if s.Histograms != nil {
		return c.addMixed(s, from, to), nil
	}
	c.addFloats(s, from, to)
	return to - from, nil
}

func (c *sampleColumns) addFloats(s *series.Samples, from, to int) {
	base := len(c.times)
	c.times = append(c.times, s.Times[from:to]...)
	c.values = append(c.values, s.Values[from:to]...)
	c.floats = encoding.AddRun(c.floats, 1, to-from)
	for i, v := range s.Values[from:to] {
		if v != v && value.IsStaleNaN(v) {
			c.staleRows = append(c.staleRows, int32(base+i))
		}
	}
	if s.Starts == nil {
		c.started = encoding.AddRun(c.started, 0, to-from)
		return
	}
	for _, start := range s.Starts[from:to] {
		c.addStart(start)
	}
}

func (c *sampleColumns) addMixed(s *series.Samples, from, to int) int {
	for i := from; i < to; i++ {
		if len(c.histograms) >= pageHistogramBytes {
			return i - from
		}
		if s.IsHistogram(i) {
			c.addHistogram(s.Histograms[i])
		} else {
			c.floats = encoding.AddRun(c.floats, 1, 1)
			c.values = append(c.values, s.Values[i])
		}
		if s.IsStale(i) {
			c.staleRows = append(c.staleRows, int32(len(c.times)))
		}
		c.times = append(c.times, s.Times[i])
		c.addStart(s.StartAt(i))
	}
	return to - from
}

func (c *sampleColumns) addHistogram(h series.EncodedHistogram) {
	c.histograms = append(binary.LittleEndian.AppendUint32(c.histograms, uint32(len(h))), h...)
	count, sum := h.CountAndSum()
	c.counts, c.sums = append(c.counts, count), append(c.sums, sum)
	c.floats = encoding.AddRun(c.floats, 0, 1)
}

func (c *sampleColumns) addStart(start int64) {
	if start == 0 {
		c.started = encoding.AddRun(c.started, 0, 1)
		return
	}
	c.started = encoding.AddRun(c.started, 1, 1)
	c.starts = append(c.starts, start)
}

// Full reports whether the page must be flushed before more rows are added.
func (c *sampleColumns) Full() bool {
	return len(c.times) >= c.pageRows || len(c.histograms) >= pageHistogramBytes
}

// Flush ends the page and returns it for the series index; ok is false if there
// was nothing to flush.
func (c *sampleColumns) Flush(p *encoding.Press) (openGroup, bool, error) {
	rows := len(c.times)
	if rows == 0 {
		return openGroup{}, false, nil
	}
	g := newOpenGroup(&samples, rows, c.times[0], c.times[0])
	for _, t := range c.times {
		g.MinT, g.MaxT = min(g.MinT, t), max(g.MaxT, t)
	}
	err := c.flushAll(p, &g)
	c.times, c.values, c.floats = c.times[:0], c.values[:0], c.floats[:0]
	c.starts, c.started, c.staleRows = c.starts[:0], c.started[:0], c.staleRows[:0]
	c.histograms, c.counts, c.sums = c.histograms[:0], c.counts[:0], c.sums[:0]
	return g, true, err
}

func (c *sampleColumns) flushAll(p *encoding.Press, g *openGroup) error {
	steps := []func(*encoding.Press, *openGroup) error{c.flushTime, c.flushValue, c.flushStale, c.flushStart, c.flushHistogram}
	for _, step := range steps {
		if err := step(p, g); err != nil {
			return err
		}
	}
	return nil
}

func (c *sampleColumns) flushTime(p *encoding.Press, g *openGroup) error {
	g.at[pageTime] = c.time.PageCount()
	return c.time.AddInts(p, nil, c.times, g.Rows)
}

func (c *sampleColumns) flushValue(p *encoding.Press, g *openGroup) error {
	if len(c.values) > 0 {
		g.at[pageValue] = c.value.PageCount()
	}
	return c.value.AddFloats(p, c.floats, c.values, g.Rows)
}

// flushStale delays pages without a marker: see fillStale.
func (c *sampleColumns) flushStale(p *encoding.Press, g *openGroup) error {
	if len(c.staleRows) == 0 {
		return nil
	}
	if err := c.fillStale(p, c.time.Rows-int64(g.Rows)); err != nil {
		return err
	}
	c.bits = appendZeros(c.bits[:0], (g.Rows+7)/8)
	for _, i := range c.staleRows {
		c.bits[i/8] |= 1 << (i % 8)
	}
	b := encoding.Bounds{Min: []byte{0}, Max: []byte{1}}
	if len(c.staleRows) == g.Rows {
		b.Min[0] = 1
	}
	return c.stale.AddPage(p, c.bits, g.Rows, g.Rows, b)
}

// fillStale adds rows without a marker, up to row end of the row group.
func (c *sampleColumns) fillStale(p *encoding.Press, end int64) error {
	n := int(end - c.stale.Rows)
	if n == 0 {
		return nil
	}
	c.bits = appendZeros(c.bits[:0], (n+7)/8)
	return c.stale.AddPage(p, c.bits, n, n, encoding.Bounds{Min: []byte{0}, Max: []byte{0}})
}

func (c *sampleColumns) flushStart(p *encoding.Press, g *openGroup) error {
	if len(c.starts) == 0 {
		return nil
	}
	if err := c.start.FillNulls(p, c.time.Rows-int64(g.Rows)); err != nil {
		return err
	}
	g.at[pageStart] = c.start.PageCount()
	return c.start.AddInts(p, c.started, c.starts, g.Rows)
}

func (c *sampleColumns) flushHistogram(p *encoding.Press, g *openGroup) error {
	if len(c.counts) == 0 {
		return nil
	}
	for _, chunk := range []*encoding.Chunk{c.hist, c.count, c.histSum} {
		if err := chunk.FillNulls(p, c.time.Rows-int64(g.Rows)); err != nil {
			return err
		}
	}
	nulls := int64(g.Rows - len(c.counts))
	present := encoding.Invert(c.floats)
	g.at[pageHistogram] = c.hist.PageCount()
	c.body = append(encoding.AppendLevels(c.body[:0], present), c.histograms...)
	if err := c.hist.AddPage(p, c.body, g.Rows, g.Rows, encoding.Bounds{Nulls: nulls}); err != nil {
		return err
	}
	if err := c.count.AddFloats(p, present, c.counts, g.Rows); err != nil {
		return err
	}
	return c.histSum.AddFloats(p, present, c.sums, g.Rows)
}

// Finish completes the chunks of a row group. All pages must have been flushed.
func (c *sampleColumns) Finish(p *encoding.Press) error {
	if err := c.fillStale(p, c.time.Rows); err != nil {
		return err
	}
	for _, chunk := range []*encoding.Chunk{c.start, c.hist, c.count, c.histSum} {
		if err := chunk.FillNulls(p, c.time.Rows); err != nil {
			return err
		}
	}
	return nil
}

func appendZeros(b []byte, n int) []byte {
	return append(b, make([]byte, n)...)
}

// sampleReader reads samples from page groups. It is used by one goroutine.
// Reading groups in their order is the fast way: the one decoded last is kept.
// Close must be called once.
type sampleReader struct {
	pages   samplePages
	current held
	spare   *decoded // Memory of the page before, if there is no cache.
	ahead   *ahead
	wide    bool     // Prefetch was called, so many series will be read.
	plan    []*Group // Of Prefetch, until the first read starts ahead.

	account pageAccount
	counted *decoded // The page that account was last checked for.
}

// newSampleReader begins to read from a file.
func newSampleReader(file *source) sampleReader {
	return sampleReader{pages: samplePages{pageReader: pageReader{file: file}}}
}

// Count makes r count in reads, which may be nil. It must be called before
// Prefetch and Append.
func (r *sampleReader) Count(reads *series.Reads) { r.pages.reads = reads }

// Close lets go of memory and waits for what runs ahead.
func (r *sampleReader) Close() {
	if r.ahead != nil {
		r.ahead.close()
	}
	r.release()
	r.account.close()
}

// pause is called between two series. It lets go of the current page unless the budget allows keeping it.
func (r *sampleReader) pause() {
	if r.account.budget == nil || r.current.page == r.counted {
		return
	}
	r.counted = r.current.page
	if !r.account.keep(r.current.bytes()) {
		r.release()
		r.spare = nil
		r.wide = r.ahead != nil // A page that may be loaded again for each series is not worth decoding in full.
	}
}

// Append appends those of rows [from, to) of a group that are in minT … maxT. They
// are of one series, whose first sample in the file is at time first.
func (r *sampleReader) Append(dst *series.Samples, group *Group, from, to int, first, minT, maxT int64) error {
	d, err := r.group(group, !r.wide && 4*(to-from) < 3*group.Rows)
	if err != nil {
		return err
	}
	if len(d.deltas) == 0 {
		if err := d.appendRows(dst, from, to, minT, maxT); err != nil {
			return r.pages.corrupt(&group.Pages[pageHistogram], pageHistogram, err)
		}
	} else if err := d.appendEncoded(dst, group.Rows, from, to, first, minT, maxT); err != nil {
		return r.pages.corrupt(&group.Pages[pageTime], pageTime, err)
	}
	return nil
}

// group returns page group g, which may be still encoded if partial is set. It is valid until the next call.
func (r *sampleReader) group(g *Group, partial bool) (*decoded, error) {
	if r.current.page != nil && r.current.page.group == g.Key {
		return r.current.page, nil
	}
	r.release()
	r.startAhead()
	h, ok, err := r.ahead.take(g.Key)
	if !ok {
		spare := r.spare
		r.spare = nil
		h, err = r.pages.fetch(g, partial, spare)
	}
	if err != nil {
		return nil, err
	}
	r.current = h
	return h.page, nil
}

// release lets go of the current page group.
func (r *sampleReader) release() {
	switch {
	case r.current.page == nil:
	case r.current.entry != nil:
		r.pages.file.Cache.give(r.current.entry)
	case !r.ahead.reuse(r.current.page):
		r.spare = r.current.page
	}
	r.current, r.counted = held{}, nil
}

// Prefetch says which groups will be read, in rising order, so that they are decoded
// on another processor. Groups may be left out. It starts nothing if it was
// called before or if there is little to read.
func (r *sampleReader) Prefetch(plan []*Group) {
	r.wide = true
	if c := r.pages.file.Cache; c != nil {
		plan = c.missing(r.pages.file.Name, plan)
	}
	if r.ahead == nil && len(plan) >= 2 {
		r.plan = plan
	}
}

// decodedRowBytes is the memory of a decoded float sample.
const decodedRowBytes = 16

// startAhead starts to decode the groups of Prefetch, if the budget allows it.
func (r *sampleReader) startAhead() {
	plan := r.plan
	if plan == nil {
		return
	}
	r.plan = nil
	var largest int64
	for _, g := range plan {
		largest = max(largest, int64(g.Rows)*decodedRowBytes+int64(g.Pages[pageHistogram].Raw))
	}
	// Besides those that wait, one group is being decoded, and one read.
	if !r.account.decodeAhead(largest * int64(min(len(plan), aheadPages+2))) {
		return
	}
	r.ahead = &ahead{
		pages: samplePages{pageReader: pageReader{file: r.pages.file, reads: r.pages.reads}},
		plan:  plan,
		ready: make(chan fetched, aheadPages),
		spare: make(chan *decoded, aheadPages+2),
		stop:  make(chan struct{}),
	}
	go r.ahead.run()
}

// pageTimes are the times of a page group as arithmetic sequences: scrapes come at an even
// pace, so a series has one or a few of them, and a cached page takes half the memory.
type pageTimes []sequence

// sequence is the times first, first+step … of n rows from row on. step is positive.
type sequence struct {
	first, step int64
	row, n      int32
}

const (
	sequenceBytes = 24
	// Times that need more than one sequence for so many rows stay an array.
	worthSequence = 8
)

// packTimes returns the sequences of times, in the memory of spare, or false if there are
// too many.
func packTimes(times []int64, spare pageTimes) (pageTimes, bool) {
	p := spare[:0]
	for i := 0; i < len(times); {
		if len(p) > len(times)/worthSequence {
			return p, false
		}
		s := sequence{first: times[i], step: 1, row: int32(i), n: 1}
		if i++; i < len(times) && times[i]-s.first > 0 {
			s.step = times[i] - s.first
			for i < len(times) && times[i] > times[i-1] && times[i]-times[i-1] == s.step {
				i++
			}
			s.n = int32(i) - s.row
		}
		p = append(p, s)
	}
	return p, true
}

// of returns the index of the sequence that a row is in.
func (p pageTimes) of(row int) int {
	return sort.Search(len(p), func(i int) bool { return int(p[i].row) > row }) - 1
}

// upTo is how many rows of s are not later than t.
func (s *sequence) upTo(t int64) int {
	if t < s.first {
		return 0
	}
	steps := (uint64(t) - uint64(s.first)) / uint64(s.step)
	return int(min(steps, uint64(s.n)-1)) + 1
}

// between returns which of the rows from … to, without to, are within minT … maxT. They are
// of one series, so in the order of time.
func (p pageTimes) between(from, to int, minT, maxT int64) (int, int) {
	i := p.of(from)
	if minT > math.MinInt64 {
		from, i = p.after(from, to, i, minT-1)
	}
	to, _ = p.after(from, to, i, maxT)
	return from, to
}

// after returns the first row from … to that is later than t, and its sequence. i is that of
// row from.
func (p pageTimes) after(from, to, i int, t int64) (row, sequence int) {
	for from < to {
		s := &p[i]
		end := int(s.row + s.n)
		if later := max(int(s.row)+s.upTo(t), from); later < end {
			return min(later, to), i
		}
		from = end
		i++
	}
	return to, i
}

// appendTo appends the times of rows from … to, without to.
func (p pageTimes) appendTo(dst []int64, from, to int) []int64 {
	for i := p.of(from); from < to; i++ {
		s := &p[i]
		n := min(int(s.row+s.n), to) - from
		at := len(dst)
		dst = append(dst, make([]int64, n)...)
		t := s.first + int64(from-int(s.row))*s.step
		for k := range dst[at:] {
			dst[at+k] = t
			t += s.step
		}
		from += n
	}
	return dst
}
