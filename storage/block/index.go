package block

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// This file is the series index of a block file: built while the file is
// written, parsed when it is opened, and asked for series by their labels.

// table is what a series index says: which series there are and at which rows, and
// where the pages are that hold their samples. FORMAT.md draws its bytes.
type table struct {
	symbols []string   // Label names and values, each once.
	shapes  [][]uint32 // The different lists of label names, as symbols.

	// One element a series, in file order.
	shape    []uint32
	firstVal []uint32 // Where its label values begin in values.
	firstRow []int64  // One element more: the number of rows.
	minT     []int64
	maxT     []int64
	presence []byte // Each a Presence. nil in what was parsed: nothing is known.

	values []uint32 // Label values of all series, as symbols.
	Groups []Group
	form   *form
	micros bool // The file is Iceberg-compatible, so its pages store timestamps in microseconds.
}

// Versions of the series index. Version 1 says nothing of the encoding of pages,
// which is the column's usual one; it is read but not written any more. Version 3 has the layout of
// version 2, and marks a file with microsecond timestamps, which older readers must reject.
const (
	oldIndexVersion     = 1
	indexVersion        = 2
	icebergIndexVersion = 3
)

// The presence index stands behind the series index, where older readers do not look.
const (
	presenceMagic   = "HBPR"
	presenceVersion = 1

	magicLen = 4 // Of each kind of index.
)

const (
	codecNone = 0
	codecZstd = 1
)

func (x *table) series() int { return len(x.shape) }

func (x *table) rows() int64 { return x.firstRow[len(x.firstRow)-1] }

func (x *table) metricName(i int) string {
	return x.symbols[x.values[int(x.firstVal[i])+x.nameAt(x.shape[i])]]
}

// sizeBytes estimates the memory of x and of all label sets made from it.
func (x *table) sizeBytes() int64 {
	n := int64(len(x.shape)*(4+4+8+8+8+8+16+16+1) + len(x.values)*4 + len(x.Groups)*(56+len(x.form.Read)*24))
	for _, s := range x.symbols {
		n += int64(len(s)) + 16
	}
	for i := range x.series() {
		for k, name := range x.shapes[x.shape[i]] {
			n += int64(2 + len(x.symbols[name]) + len(x.symbols[x.values[int(x.firstVal[i])+k]]))
		}
	}
	return n
}

func (x *table) nameAt(shape uint32) int { return x.position(x.shapes[shape], labels.MetricName) }

// position is where name is in a shape, -1 if it is not.
func (x *table) position(names []uint32, name string) int {
	for k, n := range names {
		if x.symbols[n] == name {
			return k
		}
	}
	return -1
}

// Index answers from the series index of a file. All methods may be called from any
// goroutine.
type Index struct {
	table
	metrics []metricSpan // In order of name.
	labels  []atomic.Pointer[labels.Labels]
	known   []identity
	size    int64
}

// identity is a series.Identity that is made when it is first asked for.
type identity struct{ first, second atomic.Uint64 } // first is 0 until then.

// metricSpan is the series of one name.
type metricSpan struct {
	Name        string
	First, Last int // Series, Last not included.
}

func newIndex(t table) *Index {
	x := &Index{table: t, labels: make([]atomic.Pointer[labels.Labels], t.series()), known: make([]identity, t.series())}
	for i := range t.series() {
		m := t.metricName(i)
		if n := len(x.metrics); n == 0 || x.metrics[n-1].Name != m {
			x.metrics = append(x.metrics, metricSpan{Name: m, First: i})
		}
		x.metrics[len(x.metrics)-1].Last = i + 1
	}
	x.size = t.sizeBytes()
	return x
}

// Series is the number of series.
func (x *Index) Series() int { return x.series() }

// Rows is the number of rows.
func (x *Index) Rows() int64 { return x.rows() }

// SizeBytes is the memory that x takes when every series has been asked for.
func (x *Index) SizeBytes() int64 { return x.size }

// Metrics are the metrics in order of name. They are shared: do not modify them.
func (x *Index) Metrics() []metricSpan { return x.metrics }

// Of returns where the rows of series i are and when its samples begin and end.
func (x *Index) Of(i int) (firstRow, rows, minT, maxT int64) {
	return x.firstRow[i], x.firstRow[i+1] - x.firstRow[i], x.minT[i], x.maxT[i]
}

// Presence says when series i has samples.
func (x *Index) Presence(i int) Presence {
	if x.presence == nil {
		return 0
	}
	return Presence(x.presence[i])
}

// Labels returns the labels of series i. They are made once and then kept.
func (x *Index) Labels(i int) labels.Labels {
	ls := x.labels[i].Load()
	if ls == nil {
		made := x.makeLabels(i)
		ls = &made
		x.labels[i].Store(ls)
	}
	return *ls
}

// Identity returns that of series i. It is made once and then kept.
func (x *Index) Identity(i int) series.Identity {
	known := &x.known[i]
	if first := known.first.Load(); first != 0 {
		return series.Identity{First: first, Second: known.second.Load()}
	}
	var scratch [512]byte
	id := series.IdentityOf(x.appendKey(scratch[:0], i))
	known.second.Store(id.Second) // Before first, which says that it is there.
	known.first.Store(id.First)
	return id
}

// appendKey adds what series.AppendKey would of the labels of series i, which need not be
// made for it.
func (x *table) appendKey(key []byte, i int) []byte {
	for k, n := range x.shapes[x.shape[i]] {
		key = series.AppendKeyLabel(key, x.symbols[n], x.symbols[x.values[int(x.firstVal[i])+k]])
	}
	return key
}

var builders = sync.Pool{New: func() any { return new(labels.ScratchBuilder) }}

func (x *table) makeLabels(i int) labels.Labels {
	names := x.shapes[x.shape[i]]
	b := builders.Get().(*labels.ScratchBuilder)
	defer builders.Put(b)
	b.Reset()
	for k, n := range names {
		b.Add(x.symbols[n], x.symbols[x.values[int(x.firstVal[i])+k]])
	}
	return b.Labels()
}

// Sizes calls fn with the rows of each metric, in order of name, and how many bytes their pages have: a page that
// metrics share is shared out by rows.
func (x *Index) Sizes(fn func(metric string, rows, bytes int64)) {
	g := 0
	for _, m := range x.metrics {
		from, to := x.firstRow[m.First], x.firstRow[m.Last]
		bytes := 0.0
		for at := from; at < to; {
			group := &x.Groups[g]
			end := group.FirstRow + int64(group.Rows)
			size := 0
			for i := range group.Pages {
				size += int(group.Pages[i].Size)
			}
			bytes += float64(size) * float64(min(to, end)-at) / float64(group.Rows)
			if at = min(to, end); at == end {
				g++
			}
		}
		fn(m.Name, to-from, int64(bytes))
	}
}

// MetricAt returns the name of the series that a row belongs to.
func (x *Index) MetricAt(row int64) string {
	return x.metricName(sort.Search(x.series(), func(i int) bool { return x.firstRow[i+1] > row }))
}

// GroupAt returns the number of the page group that a row belongs to.
func (x *Index) GroupAt(row int64) int {
	return sort.Search(len(x.Groups), func(i int) bool { return x.Groups[i].FirstRow+int64(x.Groups[i].Rows) > row })
}

// KindsAt reports whether the pages of rows [from, to) have any histogram, any
// start timestamp.
func (x *Index) KindsAt(from, to int64) (histograms, starts bool) {
	if x.form != &samples {
		return false, false
	}
	for g := x.GroupAt(from); g < len(x.Groups) && x.Groups[g].FirstRow < to; g++ {
		h, s := x.Groups[g].Kinds()
		histograms, starts = histograms || h, starts || s
	}
	return histograms, starts
}

// Bounds for parsing, so that a damaged index asks for no absurd memory.
const (
	maxPageRaw = 1 << 30
	maxHeader  = 1<<16 - 1
	maxBytes   = 1 << 32
	maxSymbol  = 1<<24 - 1
	// maxGrowth is by how much decompression may lengthen an index. The writer does
	// not compress one that would exceed it.
	maxGrowth = 1000
	// maxPageGrowth is by how much zstd can lengthen anything: a block has at least 4
	// bytes and comes to at most 128 KiB.
	maxPageGrowth = 128 << 10 / 4
)

var errIndex = errors.New("is malformed")

// parse undoes builder.AppendBlob and AppendPresence. tail begins with the blobs; pages
// must end before offset end of the file. It is safe for any bytes, and takes memory in
// proportion to them.
func parse(f *form, tail []byte, end int64, z *encoding.Inflater) (*Index, error) {
	if !bytes.HasPrefix(tail, []byte(f.Magic)) {
		return nil, fmt.Errorf("missing series index for %s", f.Root)
	}
	version, body, rest, err := parseBlob(tail, z)
	switch {
	case err != nil:
		return nil, fmt.Errorf("series index %w", err)
	case version < oldIndexVersion || version > icebergIndexVersion:
		return nil, errors.New("series index has an unknown version")
	}
	x, err := parseBody(f, version, body, end)
	if err != nil {
		return nil, err
	}
	return x, x.parsePresence(rest, z)
}

// parsePresence reads the presence index, if tail begins with one of a known version.
func (x *Index) parsePresence(tail []byte, z *encoding.Inflater) error {
	if !bytes.HasPrefix(tail, append([]byte(presenceMagic), presenceVersion)) {
		return nil
	}
	_, body, _, err := parseBlob(tail, z)
	switch {
	case err != nil:
		return fmt.Errorf("presence index %w", err)
	case len(body) != x.series():
		return errors.New("presence index has the wrong number of series")
	}
	x.presence = bytes.Clone(body) // It may be a part of tail.
	return nil
}

// parseBlob undoes appendBlob.
func parseBlob(tail []byte, z *encoding.Inflater) (version byte, body, rest []byte, err error) {
	c := &encoding.Cursor{Rest: tail}
	c.Bytes(magicLen)
	head := c.Bytes(2)
	raw, size := c.Fixed64(), c.Fixed64()
	if c.Bad || size > uint64(len(c.Rest)) {
		return 0, nil, nil, errors.New("is truncated")
	}
	stored := c.Bytes(int(size))
	if crc := c.Fixed32(); c.Bad || crc32.Checksum(tail[:len(tail)-len(c.Rest)-4], encoding.Castagnoli) != crc {
		return 0, nil, nil, errors.New("has a checksum mismatch")
	}
	body, err = inflateIndex(head[1], stored, raw, z)
	return head[0], body, c.Rest, err
}

func inflateIndex(codec byte, stored []byte, raw uint64, z *encoding.Inflater) ([]byte, error) {
	switch {
	case codec == codecNone && raw == uint64(len(stored)):
		return stored, nil
	case codec == codecZstd && raw <= maxBytes && raw <= maxGrowth*uint64(len(stored)):
		return z.Inflate(nil, stored, int(raw))
	default:
		return nil, errIndex
	}
}

func parseBody(f *form, version byte, body []byte, end int64) (*Index, error) {
	c := &encoding.Cursor{Rest: body}
	x := table{form: f, micros: version == icebergIndexVersion}
	x.parseSymbols(c)
	x.parseShapes(c)
	x.parseSeries(c)
	x.parseGroups(c, version, end)
	if c.Bad || len(c.Rest) != 0 {
		return nil, fmt.Errorf("series index %w", errIndex)
	}
	rows := int64(0)
	for _, g := range x.Groups {
		rows += int64(g.Rows)
	}
	if rows != x.rows() {
		return nil, errors.New("row counts of series and pages do not match")
	}
	return newIndex(x), nil
}

func (x *table) parseSymbols(c *encoding.Cursor) {
	sizes := make([]int, c.Count(1))
	total := 0
	for i := range sizes {
		sizes[i] = int(c.Limited(maxSymbol))
		total += sizes[i]
	}
	text := string(c.Bytes(total)) // One allocation for all symbols.
	if c.Bad {
		return
	}
	x.symbols = make([]string, len(sizes))
	for i, n := range sizes {
		x.symbols[i], text = text[:n], text[n:]
	}
}

func (x *table) parseShapes(c *encoding.Cursor) {
	x.shapes = make([][]uint32, c.Count(1))
	for i := range x.shapes {
		names := make([]uint32, c.Count(1))
		for k := range names {
			names[k] = x.parseSymbol(c.Uvarint(), c)
			if k > 0 && !c.Bad && x.symbols[names[k-1]] >= x.symbols[names[k]] {
				c.Fail()
			}
		}
		x.shapes[i] = names
		if !c.Bad && x.nameAt(uint32(i)) < 0 {
			c.Fail() // Every series has a metric name.
		}
	}
}

func (x *table) parseSymbol(v uint64, c *encoding.Cursor) uint32 {
	if v >= uint64(len(x.symbols)) {
		c.Fail()
		return 0
	}
	return uint32(v)
}

func (x *table) parseSeries(c *encoding.Cursor) {
	n := c.Count(4) // At least a byte each for shape, rows and times.
	x.shape = make([]uint32, n)
	width := 0
	for i := range x.shape {
		s := c.Uvarint()
		if s >= uint64(len(x.shapes)) {
			c.Fail()
			x.firstRow = []int64{0}
			return
		}
		x.shape[i] = uint32(s)
		width += len(x.shapes[s])
	}
	x.firstRow = make([]int64, n+1)
	for i := range n {
		rows := c.Limited(1 << 40)
		if rows == 0 {
			c.Fail()
		}
		x.firstRow[i+1] = x.firstRow[i] + int64(rows)
	}
	x.parseTimes(c, n)
	if width > len(c.Rest) { // At least a byte a value.
		c.Fail()
		return
	}
	x.parseValues(c, n, width)
}

func (x *table) parseTimes(c *encoding.Cursor, n int) {
	x.minT, x.maxT = make([]int64, n), make([]int64, n)
	last := int64(0)
	for i := range x.minT {
		last += c.Varint()
		x.minT[i] = last
	}
	for i := range x.maxT {
		x.maxT[i] = x.minT[i] + int64(c.Uvarint())
	}
}

func (x *table) parseValues(c *encoding.Cursor, n, width int) {
	x.firstVal = make([]uint32, n)
	x.values = make([]uint32, 0, width)
	for i := range n {
		first := len(x.values)
		x.firstVal[i] = uint32(first)
		same := i > 0 && x.shape[i-1] == x.shape[i]
		for k := range x.shapes[x.shape[i]] {
			var v uint64
			if same {
				v = uint64(int64(x.values[int(x.firstVal[i-1])+k]) + c.Varint())
			} else {
				v = c.Uvarint()
			}
			x.values = append(x.values, x.parseSymbol(v, c))
		}
		if c.Bad {
			return
		}
	}
}

func (x *table) parseGroups(c *encoding.Cursor, version byte, end int64) {
	kinds := len(x.form.Read)
	x.Groups = make([]Group, c.Count(3+kinds))
	pages := make([]encoding.Page, len(x.Groups)*kinds)
	ends := make([]int64, kinds)
	row := int64(0)
	for i := range x.Groups {
		g := &x.Groups[i]
		g.Pages, pages = pages[:kinds:kinds], pages[kinds:]
		g.FirstRow, g.Rows = row, int(c.Limited(maxRows))
		row += int64(g.Rows)
		g.MinT = c.Varint()
		g.MaxT = g.MinT + int64(c.Uvarint())
		for kind := range g.Pages {
			g.Pages[kind] = parsePage(c, version, &ends[kind], end)
		}
		if g.Rows == 0 || g.Pages[0].Size == 0 {
			c.Fail()
		}
		if c.Bad {
			return
		}
	}
}

// parsePage reads where a page is and checks that it lies before end and can be as
// long as recorded when decompressed.
func parsePage(c *encoding.Cursor, version byte, last *int64, end int64) encoding.Page {
	p := encoding.Page{Size: int32(c.Limited(maxPageRaw))}
	if p.Size == 0 {
		return p
	}
	p.Offset = *last + c.Varint()
	p.Header = uint16(c.Limited(min(maxHeader, uint64(p.Size))))
	p.Raw = int32(c.Limited(min(maxPageRaw, maxPageGrowth*uint64(p.Size))))
	p.Split = version >= 2 && c.Limited(1) == 1
	p.Crc = c.Fixed32()
	*last = p.Offset + int64(p.Size)
	if p.Offset < 0 || *last < 0 || *last > end {
		c.Fail()
	}
	return p
}

// LabelNames returns the sorted names of labels of the series that Each
// yields.
func (x *Index) LabelNames(matchers []*labels.Matcher, minT, maxT int64) []string {
	seen := make([]bool, len(x.shapes))
	x.Each(matchers, minT, maxT, func(i int) bool {
		seen[x.shape[i]] = true
		return true
	})
	var names []string
	for shape, used := range seen {
		if used {
			for _, n := range x.shapes[shape] {
				names = append(names, x.symbols[n])
			}
		}
	}
	return sortedUnique(names)
}

// LabelValues returns the sorted values of one label in the series that Each
// yields.
func (x *Index) LabelValues(name string, matchers []*labels.Matcher, minT, maxT int64) []string {
	at := newPositions(x, name)
	seen, count := make([]bool, len(x.symbols)), 0
	x.Each(matchers, minT, maxT, func(i int) bool {
		if k := at.of(i); k >= 0 {
			if v := x.values[int(x.firstVal[i])+k]; !seen[v] {
				seen[v] = true
				count++
			}
		}
		return true
	})
	if count == 0 {
		return nil
	}
	values := make([]string, 0, count)
	for v, s := range x.symbols {
		if seen[v] {
			values = append(values, s)
		}
	}
	return series.SortRuns(values, strings.Compare) // Series are in order of their metrics, then of their labels.
}

// Each calls fn with every series that matches all matchers and whose time range
// meets minT … maxT, in order, until it returns false.
func (x *Index) Each(matchers []*labels.Matcher, minT, maxT int64, fn func(i int) bool) {
	var names []*labels.Matcher
	var tests []*test
	for _, m := range matchers {
		if m.Name == labels.MetricName {
			names = append(names, m)
		} else {
			tests = append(tests, newTest(x, m))
		}
	}
	for _, m := range x.metricsBetween(names) {
		if !matchesAll(names, m.Name) {
			continue
		}
		for i := m.First; i < m.Last; i++ {
			if x.minT[i] <= maxT && x.maxT[i] >= minT && passes(tests, i) && !fn(i) {
				return
			}
		}
	}
}

// metricsBetween narrows the metrics by the first equality matcher.
func (x *Index) metricsBetween(names []*labels.Matcher) []metricSpan {
	for _, m := range names {
		if m.Type == labels.MatchEqual {
			i, ok := sort.Find(len(x.metrics), func(i int) int { return strings.Compare(m.Value, x.metrics[i].Name) })
			if !ok {
				return nil
			}
			return x.metrics[i : i+1]
		}
	}
	return x.metrics
}

func matchesAll(matchers []*labels.Matcher, value string) bool {
	for _, m := range matchers {
		if !m.Matches(value) {
			return false
		}
	}
	return true
}

func passes(tests []*test, i int) bool {
	for _, t := range tests {
		if !t.passes(i) {
			return false
		}
	}
	return true
}

// test is one matcher over the series of an index. It asks the matcher once for
// each different value.
type test struct {
	positions
	matcher *labels.Matcher
	absent  bool    // The matcher's answer for a series without the label.
	answers []uint8 // By symbol: 0 not asked yet, 1 no, 2 yes.
}

func newTest(x *Index, m *labels.Matcher) *test {
	return &test{positions: newPositions(x, m.Name), matcher: m, absent: m.Matches(""), answers: make([]uint8, len(x.symbols))}
}

func (t *test) passes(i int) bool {
	k := t.of(i)
	if k < 0 {
		return t.absent
	}
	v := t.index.values[int(t.index.firstVal[i])+k]
	if t.answers[v] == 0 {
		t.answers[v] = 1
		if t.matcher.Matches(t.index.symbols[v]) {
			t.answers[v] = 2
		}
	}
	return t.answers[v] == 2
}

// positions says where among a series' labels one name is.
type positions struct {
	index *Index
	at    []int // By shape; -1: not there.
}

func newPositions(x *Index, name string) positions {
	p := positions{x, make([]int, len(x.shapes))}
	for shape, names := range x.shapes {
		p.at[shape] = x.position(names, name)
	}
	return p
}

func (p positions) of(i int) int { return p.at[p.index.shape[i]] }

// LabelsOf returns the label names of a metric's series.
func (x *Index) LabelsOf(m metricSpan) []string {
	seen := make([]bool, len(x.shapes))
	var names []string
	for i := m.First; i < m.Last; i++ {
		shape := x.shape[i]
		if seen[shape] {
			continue
		}
		seen[shape] = true
		for k, n := range x.shapes[shape] {
			if k != x.nameAt(shape) {
				names = append(names, x.symbols[n])
			}
		}
	}
	return sortedUnique(names)
}

// NamesBeyond returns the sorted label names of series that are not in columns.
func (x *Index) NamesBeyond(columns []string) []string {
	has := map[string]bool{labels.MetricName: true}
	for _, c := range columns {
		has[c] = true
	}
	var rest []string
	for _, shape := range x.shapes {
		for _, n := range shape {
			if name := x.symbols[n]; !has[name] {
				has[name] = true
				rest = append(rest, name)
			}
		}
	}
	return sortedUnique(rest)
}

func sortedUnique(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// Presence says when a series has samples, as far as one byte can: mostly enough to tell
// whether it has a current one at some time, without reading them. 0: nothing is known.
//
// The newest value is not in the index, although instant queries could use it: eight bytes a
// series and file would be a quarter of the files of a million series that are flushed often.
type Presence uint8

const (
	// presenceGap are the bits of a number n: consecutive rows are less than 2^(n-1) ms
	// apart. 0: nothing is known.
	presenceGap Presence = 1<<6 - 1
	// staleInside: a row before the last one is a staleness marker.
	staleInside Presence = 1 << 6
	// staleLast: the last row is one.
	staleLast Presence = 1 << 7
)

// presenceOf is that of samples in the order of time, at least one. Nothing is known where
// there are native histograms: queries count them by their size.
func presenceOf(s *series.Samples) Presence {
	if s.Histograms != nil {
		return 0
	}
	gap, last := int64(0), s.Len()-1
	for i := range last {
		gap = max(gap, s.Times[i+1]-s.Times[i])
	}
	p := presenceOfGap(gap)
	for i := range last {
		if s.IsStale(i) {
			p |= staleInside
			break
		}
	}
	if s.IsStale(last) {
		p |= staleLast
	}
	return p
}

func presenceOfGap(gap int64) Presence {
	if gap < 0 {
		return 0 // It overflowed.
	}
	return min(Presence(bits.Len64(uint64(gap)))+1, presenceGap)
}

// Then is that of a series whose rows go on, gap milliseconds after the last one, with
// others.
func (p Presence) Then(gap int64, next Presence) Presence {
	between := presenceOfGap(gap)
	if p == 0 || next == 0 || between == 0 {
		return 0
	}
	all := max(p&presenceGap, next&presenceGap, between) | next&staleLast | (p|next)&staleInside
	if p&staleLast != 0 {
		all |= staleInside
	}
	return all
}

// Continuous reports whether it is known that the series has a current sample at each time
// from its first row to its last, if samples are current for the given milliseconds. Only
// at the time of the last row itself there may be none, see EndsStale.
func (p Presence) Continuous(current int64) bool {
	n := p & presenceGap
	return n > 0 && n < presenceGap && p&staleInside == 0 && int64(1)<<(n-1)-1 <= current
}

// EndsStale reports whether the last row is a staleness marker.
func (p Presence) EndsStale() (stale, known bool) { return p&staleLast != 0, p != 0 }
