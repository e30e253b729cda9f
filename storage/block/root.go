package block

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"sort"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/bucket"
)

// root is the part of a series index that every lookup needs. It is immutable.
type root struct {
	series             int
	rows               int64
	micros             bool  // Pages store timestamps in microseconds.
	histograms, starts bool  // Some row has one.
	minT, maxT         int64 // Of all samples.

	metrics []rootMetric // Sorted by name.
	labels  []rootLabel  // Sorted by name, without __name__.
	blocks  []rootBlock

	// whole is the only block of an index that is not split, which has no postings.
	whole *Index
	size  int64
}

type rootMetric struct {
	name      string
	series    span
	endRow    int64
	pageBytes int64
}

type rootLabel struct {
	name   string
	series int // The number of series that have the label.
	values int
	blocks []rootPostings
}

// rootPostings locates a postings block. Its values are at least lowest, and less than that of the next block.
type rootPostings struct {
	lowest string
	location
}

// rootBlock locates a series block.
type rootBlock struct {
	series     span
	minT, maxT int64
	location
}

// location describes a compressed part of a split index.
type location struct {
	offset    int64
	size, raw int32
	crc       uint32
}

func (t *root) label(name string) *rootLabel {
	i, found := slices.BinarySearchFunc(t.labels, name, func(l rootLabel, name string) int { return cmp.Compare(l.name, name) })
	if !found {
		return nil
	}
	return &t.labels[i]
}

// blockOf returns the number of the block that holds a series.
func (t *root) blockOf(series int32) int {
	return sort.Search(len(t.blocks), func(i int) bool { return t.blocks[i].series.end > series })
}

func (t *root) metricAt(row int64) string {
	return t.metrics[sort.Search(len(t.metrics), func(i int) bool { return t.metrics[i].endRow > row })].name
}

// rootOf describes a table. It adds no blocks.
func rootOf(x *table) *root {
	t := &root{series: x.series(), rows: x.rows(), micros: x.micros}
	t.histograms, t.starts = x.KindsAt(0, t.rows)
	perShape, nameAt := make([]int, len(x.shapes)), newPositions(x, labels.MetricName)
	for i, shape := range x.shape {
		perShape[shape]++
		name := x.symbols[x.values[int(x.firstVal[i])+nameAt.of(i)]]
		if n := len(t.metrics); n == 0 || t.metrics[n-1].name != name {
			t.metrics = append(t.metrics, rootMetric{name: name, series: span{first: int32(i)}})
		}
		m := &t.metrics[len(t.metrics)-1]
		m.series.end, m.endRow = int32(i+1), x.firstRow[i+1]
	}
	for i := range t.metrics {
		m := &t.metrics[i]
		m.pageBytes = x.pageBytes(x.firstRow[m.series.first], m.endRow)
	}
	counts := map[string]int{}
	for shape, names := range x.shapes {
		for _, name := range names {
			counts[x.symbols[name]] += perShape[shape]
		}
	}
	delete(counts, labels.MetricName)
	for _, name := range slices.Sorted(maps.Keys(counts)) {
		t.labels = append(t.labels, rootLabel{name: name, series: counts[name]})
	}
	return t
}

// pageBytes returns the size of the pages of rows [from, to). A page that has other rows too counts in proportion.
func (x *table) pageBytes(from, to int64) int64 {
	var total float64
	for g := x.GroupAt(from); g < len(x.Groups) && x.Groups[g].FirstRow < to; g++ {
		group, size := &x.Groups[g], 0
		for _, p := range group.Pages {
			size += int(p.Size)
		}
		total += float64(size) * float64(min(to, group.FirstRow+int64(group.Rows))-max(from, group.FirstRow)) / float64(group.Rows)
	}
	return int64(total)
}

// Estimates of the memory for one element of a root's lists.
const (
	rootEntryBytes = 64
	// expansion is the size of a parsed part relative to its uncompressed bytes.
	expansion = 8
)

// wholeRoot presents an index that is not split as a single block.
func wholeRoot(x *Index) *root {
	t := rootOf(&x.table)
	t.whole = x
	if t.series > 0 {
		t.blocks = []rootBlock{{series: span{0, int32(t.series)}, minT: slices.Min(x.minT), maxT: slices.Max(x.maxT)}}
		t.minT, t.maxT = t.blocks[0].minT, t.blocks[0].maxT
	}
	t.size = int64(1+len(t.metrics)+len(t.labels)) * rootEntryBytes
	return t
}

// firstRead is how much of the tail is read at first. Most roots fit.
const firstRead = 32 << 10

// root returns the file's root. The caller keeps it only for the duration of a lookup, and then calls release.
func (f *File) root(ctx context.Context) (t *root, release func(), err error) {
	if f.own != nil {
		return f.own, func() {}, nil
	}
	key := f.rootKey()
	if t, ok := f.indexes.get(key).(*root); ok {
		return t, func() {}, nil
	}
	return f.loadRoot(ctx, key)
}

func (f *File) rootKey() indexKey { return indexKey{file: f.file.Name, offset: f.tail.offset} }

// NeedsWholeIndex reports whether the next lookup has to parse an index that is not split, which takes far more memory than the
// index does in the file.
func (f *File) NeedsWholeIndex(ctx context.Context) (bool, error) {
	if f.own != nil || f.indexes.get(f.rootKey()) != nil {
		return false, nil
	}
	header, err := f.readStartOfTail(ctx, min(f.tail.size, blobHeaderBytes))
	version, _, _ := blobHeader(header)
	return version < splitIndexVersion, err
}

func (f *File) loadRoot(ctx context.Context, key indexKey) (t *root, release func(), err error) {
	b, err := f.readStartOfTail(ctx, min(f.tail.size, firstRead))
	if err != nil {
		return nil, nil, err
	}
	version, _, stored := blobHeader(b)
	if version < splitIndexVersion {
		stored = maxBytes // The whole tail is read.
	}
	releaseStored, err := reserve(ctx, int64(min(stored, uint64(f.tail.size))))
	if err != nil {
		return nil, nil, err
	}
	defer releaseStored()
	if b, err = f.verifiedIndex(ctx, b); err != nil {
		return nil, nil, err
	}
	_, raw, _ := blobHeader(b)
	if release, err = reserve(ctx, int64(min(raw, maxBytes))*expansion); err != nil {
		return nil, nil, err
	}
	if t, err = loadPart(ctx, f.indexes, key, func() (*root, error) { return f.parseIndex(b) }); err != nil {
		release()
		return nil, nil, err
	}
	return t, release, nil
}

func (t *root) sizeBytes() int64 {
	if t.whole != nil {
		return t.size + t.whole.sizeBytes()
	}
	return t.size
}

// blobHeader returns zeros if b is too short.
func blobHeader(b []byte) (version byte, raw, stored uint64) {
	if len(b) < blobHeaderBytes {
		return 0, 0, 0
	}
	return b[magicLen], binary.LittleEndian.Uint64(b[magicLen+2:]), binary.LittleEndian.Uint64(b[magicLen+10:])
}

// readStartOfTail returns bytes that have not been verified.
func (f *File) readStartOfTail(ctx context.Context, n int64) ([]byte, error) {
	if f.tail.offset < int64(len(parquetMagic)) || f.tail.size < footerEnd || f.tail.size > maxBytes {
		return nil, f.corrupt(f.tail.offset, fmt.Errorf("tail offset is outside the file (%d bytes)", f.tail.offset+f.tail.size))
	}
	if err := f.fetchTail(ctx, max(n, firstRead)); err != nil {
		return nil, err
	}
	b := make([]byte, n)
	return b, encoding.ReadAt(f.file.File, f.file.Name, b, f.tail.offset)
}

// fetchTail prepares up to n bytes from the start of the tail to be read.
func (f *File) fetchTail(ctx context.Context, n int64) error {
	if f.file.fetcher == nil {
		return nil
	}
	return f.file.fetch(ctx, bucket.Range{Offset: f.tail.offset, Size: min(n, f.tail.size)})
}

// parseIndex parses the result of verifiedIndex.
func (f *File) parseIndex(b []byte) (*root, error) {
	z := encoding.TakeInflater()
	defer z.Release()
	t, err := parse(f.file.Form, b, f.tail.offset, z)
	if err != nil {
		return nil, f.corrupt(f.tail.offset, err)
	}
	if x := t.whole; x != nil && f.indexes.fits(x.tableBytes+x.labelBytes) {
		t.whole = x.withLabelCache()
	}
	return t, nil
}

// verifiedIndex returns enough of the tail to parse the root. The root of a split index is followed by the checksum of the
// footer, so it can be verified against the checksum of the whole tail without reading the footer.
func (f *File) verifiedIndex(ctx context.Context, b []byte) ([]byte, error) {
	version, _, stored := blobHeader(b)
	if n := int64(stored) + blobHeaderBytes + 2*crc32.Size; version >= splitIndexVersion && stored < maxBytes && n < f.tail.size {
		if n > int64(len(b)) {
			var err error
			if b, err = f.readStartOfTail(ctx, n); err != nil {
				return nil, err
			}
		}
		footerCRC := binary.LittleEndian.Uint32(b[n-crc32.Size:])
		if encoding.ConcatCRC(crc32.Checksum(b[:n], encoding.Castagnoli), footerCRC, f.tail.size-n) == f.tail.crc {
			return b[:n], nil
		}
	} else if int64(len(b)) == f.tail.size && crc32.Checksum(b, encoding.Castagnoli) == f.tail.crc {
		return b, f.checkFooter(b)
	}
	if err := f.fetchTail(ctx, f.tail.size); err != nil {
		return nil, err
	}
	return f.readTail()
}

// readTail reads and verifies the whole tail.
func (f *File) readTail() ([]byte, error) {
	b := make([]byte, f.tail.size)
	crc, err := encoding.Read(f.file.File, f.file.Name, b, f.tail.offset, f.tail.crc, nil)
	if err != nil {
		return nil, err
	}
	if crc != f.tail.crc {
		return nil, f.corrupt(f.tail.offset, fmt.Errorf("tail checksum is %08x, expected %08x", crc, f.tail.crc))
	}
	return b, f.checkFooter(b)
}

func (f *File) checkFooter(tail []byte) error {
	switch {
	case !bytes.HasSuffix(tail, []byte(parquetMagic)):
		return f.corrupt(f.tail.offset, errors.New("missing Parquet footer"))
	case int64(binary.LittleEndian.Uint32(tail[len(tail)-footerEnd:])) > int64(len(tail)-footerEnd):
		return f.corrupt(f.tail.offset, errors.New("footer is longer than the tail"))
	}
	return nil
}

func (f *File) corrupt(offset int64, err error) error {
	return encoding.Corrupt(f.file.Name, offset, err.Error())
}

// rootParser reads the body of a split index's root.
type rootParser struct {
	encoding.Cursor
	text        string // A copy of the body, which the names share.
	offset, end int64  // Of the next part, and of the last one.
}

// parseRoot accepts any bytes. The parts must end at offset end of the file.
func parseRoot(body []byte, micros bool, end int64) (*root, error) {
	p := &rootParser{Cursor: encoding.Cursor{Rest: body}, text: string(body), end: end}
	p.offset = int64(p.Limited(uint64(end)))
	kinds := p.Limited(3)
	t := &root{micros: micros, histograms: kinds&1 != 0, starts: kinds&2 != 0}
	p.metrics(t)
	p.blocks(t)
	p.labels(t)
	if p.Bad || len(p.Rest) != 0 || p.offset != end {
		return nil, fmt.Errorf("series index %w", errIndex)
	}
	t.size += int64(len(body) + (1+len(t.metrics)+len(t.blocks)+len(t.labels))*rootEntryBytes)
	return t, nil
}

func (p *rootParser) string() string {
	n := len(p.Bytes(p.Count(1)))
	end := len(p.text) - len(p.Rest)
	return p.text[end-n : end]
}

// span reads the length of a range of series, which is not empty.
func (p *rootParser) span(first int32) span {
	n := p.Limited(uint64(maxSeries - first))
	if n == 0 {
		p.Fail()
	}
	return span{first, first + int32(n)}
}

func (p *rootParser) location() location {
	l := location{offset: p.offset, size: int32(p.Limited(min(maxPageRaw, uint64(p.end-p.offset))))}
	l.raw = int32(p.Limited(min(maxPageRaw, maxPageGrowth*uint64(l.size))))
	l.crc = p.Fixed32()
	p.offset += int64(l.size)
	if l.size == 0 {
		p.Fail()
	}
	return l
}

func (p *rootParser) metrics(t *root) {
	t.metrics = make([]rootMetric, p.Count(4))
	for i := range t.metrics {
		m := rootMetric{name: p.string(), series: p.span(int32(t.series))}
		t.series, t.rows = int(m.series.end), t.rows+int64(p.Limited(uint64(maxTime-t.rows)))
		m.endRow, m.pageBytes = t.rows, int64(p.Limited(uint64(p.end)))
		if i > 0 && m.name <= t.metrics[i-1].name {
			p.Fail()
		}
		t.metrics[i] = m
	}
}

func (p *rootParser) blocks(t *root) {
	t.blocks = make([]rootBlock, p.Count(9))
	t.minT, t.maxT = maxTime, minTime
	var last rootBlock
	for i := range t.blocks {
		b := rootBlock{series: p.span(last.series.end), minT: last.minT + p.Varint()}
		b.maxT, b.location = b.minT+int64(p.Uvarint()), p.location()
		t.blocks[i], last = b, b
		t.minT, t.maxT = min(t.minT, b.minT), max(t.maxT, b.maxT)
	}
	if int(last.series.end) != t.series {
		p.Fail()
	}
}

func (p *rootParser) labels(t *root) {
	t.labels = make([]rootLabel, p.Count(4))
	for i := range t.labels {
		l := rootLabel{name: p.string(), series: int(p.Limited(uint64(t.series))), values: int(p.Limited(uint64(t.series)))}
		l.blocks = make([]rootPostings, p.Count(7))
		for k := range l.blocks {
			l.blocks[k] = rootPostings{p.string(), p.location()}
		}
		if l.values == 0 || len(l.blocks) == 0 || i > 0 && l.name <= t.labels[i-1].name {
			p.Fail()
		}
		t.labels[i] = l
		t.size += int64(len(l.blocks)) * rootEntryBytes
	}
}
