package block

import (
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// This file parses a block of series. An index that is not split is a single such block.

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
	// Versions 4 and 5 are the roots of split indexes, with milliseconds and with microseconds.
	splitIndexVersion        = 4
	splitIcebergIndexVersion = 5
)

// The presence index stands behind the series index, where older readers do not look.
const (
	presenceMagic   = "HBPR"
	presenceVersion = 1

	magicLen        = 4 // Of each kind of index.
	blobHeaderBytes = magicLen + 18
)

const (
	codecNone = 0
	codecZstd = 1
)

func (x *table) series() int { return len(x.shape) }

func (x *table) rows() int64 { return x.firstRow[len(x.firstRow)-1] }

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

// Index is a block of series, or copies of series from several blocks. It is safe for concurrent use.
type Index struct {
	table
	endRow      []int64 // By series: the row after its last.
	firstSeries int32   // The number in the file of a block's first series.

	// The memory of a block, and that of all its label sets and identities.
	tableBytes, labelBytes int64
	// The label cache. Both are nil if there is none.
	labels []atomic.Pointer[labels.Labels]
	known  []identity

	// Copies have these instead of symbols and shapes.
	numbers []int32
	copied  []copiedSeries
	// readable is the time range for which copies have page groups. It is nil for a block, which has all.
	readable *series.TimeRange
}

// identity is a series.Identity that is made when it is first asked for.
type identity struct{ first, second atomic.Uint64 } // first is 0 until then.

func newIndex(t *table) *Index {
	x := &Index{table: *t, endRow: t.firstRow[1:]}
	x.tableBytes = int64(len(t.shape)*(4+4+8+8+8+1)+len(t.values)*4) + int64(len(t.Groups))*t.form.groupBytes()
	for _, s := range t.symbols {
		x.tableBytes += int64(len(s)) + 16
	}
	nameBytes := make([]int64, len(t.shapes))
	for i, names := range t.shapes {
		x.tableBytes += int64(24 + 4*len(names))
		for _, name := range names {
			nameBytes[i] += int64(2 + len(t.symbols[name]))
		}
	}
	for _, shape := range t.shape {
		x.labelBytes += labelCacheBytes + 16 + nameBytes[shape]
	}
	for _, v := range t.values {
		x.labelBytes += int64(len(t.symbols[v]))
	}
	return x
}

// withLabelCache returns the block with a cache for the label sets and identities that callers ask for.
func (x *Index) withLabelCache() *Index {
	if x.labels != nil {
		return x
	}
	cached := *x
	cached.labels, cached.known = make([]atomic.Pointer[labels.Labels], x.series()), make([]identity, x.series())
	return &cached
}

// sizeBytes estimates the memory of a block whose label cache, if it has one, is full.
func (x *Index) sizeBytes() int64 {
	if x.labels == nil {
		return x.tableBytes
	}
	return x.tableBytes + x.labelBytes
}

// Labels returns the labels of series i.
func (x *Index) Labels(i int) labels.Labels {
	switch {
	case x.copied != nil:
		return x.copied[i].labels
	case x.labels == nil:
		return x.makeLabels(i)
	}
	ls := x.labels[i].Load()
	if ls == nil {
		made := x.makeLabels(i)
		ls = &made
		x.labels[i].Store(ls)
	}
	return *ls
}

// Identity returns the identity of series i.
func (x *Index) Identity(i int) series.Identity {
	switch {
	case x.copied != nil:
		return x.copied[i].identity
	case x.known == nil:
		return x.makeIdentity(i)
	}
	known := &x.known[i]
	if first := known.first.Load(); first != 0 {
		return series.Identity{First: first, Second: known.second.Load()}
	}
	id := x.makeIdentity(i)
	known.second.Store(id.Second) // Before first, which says that it is there.
	known.first.Store(id.First)
	return id
}

func (x *table) makeIdentity(i int) series.Identity {
	var scratch [1024]byte
	return series.IdentityOf(x.appendKey(scratch[:0], i))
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

// GroupAt returns the position in Groups of the page group that a row belongs to.
func (x *table) GroupAt(row int64) int {
	return sort.Search(len(x.Groups), func(i int) bool { return x.Groups[i].FirstRow+int64(x.Groups[i].Rows) > row })
}

// KindsAt reports whether the pages of rows [from, to) have any histogram, any
// start timestamp.
func (x *table) KindsAt(from, to int64) (histograms, starts bool) {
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
func parse(f *form, tail []byte, end int64, z *encoding.Inflater) (*root, error) {
	if !bytes.HasPrefix(tail, []byte(f.Magic)) {
		return nil, fmt.Errorf("missing series index for %s", f.Root)
	}
	version, body, rest, err := parseBlob(tail, z)
	switch {
	case err != nil:
		return nil, fmt.Errorf("series index %w", err)
	case version < oldIndexVersion || version > splitIcebergIndexVersion:
		return nil, errors.New("series index has an unknown version")
	case version >= splitIndexVersion:
		return parseRoot(body, version == splitIcebergIndexVersion, end)
	}
	x, err := parseBody(f, version, body, end)
	if err != nil {
		return nil, err
	}
	if err := x.parsePresence(rest, z); err != nil {
		return nil, err
	}
	return wholeRoot(x), nil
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
	return newIndex(&x), nil
}

var errSeriesBlock = errors.New("malformed series block")

// parseSeriesBlock parses a block of a split index. It accepts any bytes.
func parseSeriesBlock(f *form, body []byte, b *rootBlock, micros bool) (*Index, error) {
	const maxRow = 1 << 60
	c := &encoding.Cursor{Rest: body}
	firstGroup, groupRow := int(c.Limited(maxSeries)), int64(c.Limited(maxRow))
	firstRow := groupRow + int64(c.Limited(maxRows))
	x := table{form: f, micros: micros}
	x.parseSymbols(c)
	x.parseShapes(c)
	x.parseSeries(c)
	x.parseGroups(c, splitIndexVersion, b.offset)
	if c.Bad || len(x.Groups) == 0 || x.series() != int(b.series.end-b.series.first) || len(c.Rest) != x.series() {
		return nil, errSeriesBlock
	}
	x.presence = bytes.Clone(c.Rest)
	for i := range x.firstRow {
		x.firstRow[i] += firstRow
	}
	for i := range x.Groups {
		x.Groups[i].Key += firstGroup * groupKeyStep
		x.Groups[i].FirstRow += groupRow
	}
	if x.rows() <= firstRow || x.GroupAt(x.rows()-1) != len(x.Groups)-1 {
		return nil, errSeriesBlock
	}
	block := newIndex(&x)
	block.firstSeries = b.series.first
	return block, nil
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
		if rows == 0 || x.firstRow[i] > 1<<60 {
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
		g.Key = i*groupKeyStep + g.Rows
		row += int64(g.Rows)
		g.micros, g.MinT = x.micros, c.Varint()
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

// eachName calls fn with the label names of some series. A name can occur more than once.
func (x *table) eachName(some []int32, fn func(name string)) {
	seen := make([]bool, len(x.shapes))
	for _, i := range some {
		if shape := x.shape[i]; !seen[shape] {
			seen[shape] = true
			for _, n := range x.shapes[shape] {
				fn(x.symbols[n])
			}
		}
	}
}

// appendLabelValues appends the distinct values of a label in some series to dst.
func (x *table) appendLabelValues(dst []string, name string, some []int32) []string {
	at, seen := newPositions(x, name), make([]bool, len(x.symbols))
	for _, i := range some {
		if k := at.of(int(i)); k >= 0 {
			if v := x.values[int(x.firstVal[i])+k]; !seen[v] {
				seen[v], dst = true, append(dst, x.symbols[v])
			}
		}
	}
	return dst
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

func newTest(x *table, m *labels.Matcher) *test {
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
	index *table
	at    []int // By shape; -1: not there.
}

func newPositions(x *table, name string) positions {
	p := positions{x, make([]int, len(x.shapes))}
	for shape, names := range x.shapes {
		p.at[shape] = x.position(names, name)
	}
	return p
}

func (p positions) of(i int) int { return p.at[p.index.shape[i]] }

func sortedUnique(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}
