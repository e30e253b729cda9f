package head

import (
	"math"
	"slices"
	"sort"
	"unsafe"

	"github.com/prometheus/prometheus/tsdb/record"
)

// chunk is the header of a part of one series, in the order of arrival. Its floats follow it in memory, or it refers to
// a list of histograms in the series. It has no pointers, so the garbage collector does not scan it.
//
// Floats are compressed as they arrive. Timestamps, values and any start timestamps are integer columns (column.go). The
// header is followed by the line of each column, and then by one row of residuals per float. Rows have equal widths, so any float
// can be read without the others. If a float is too far from the lines, the chunk is encoded again in place.
type chunk struct {
	base      int64  // The earliest time. Of a list: its number in the series.
	maxOffset uint32 // From there to the latest one.
	link      uint32 // The numbers of the series' chunks before and behind it, XORed; 0 is none.
	units     uint8  // Its size, including the header.
	n         uint8  // Floats.
	flags     uint8
	scale     scale
	widths    [maxColumns]uint8
}

const (
	timeColumn = iota
	valueColumn
	startColumn
	maxColumns
)

const (
	chunkLate     = 1 << iota // Its first sample was not the newest of the series: see startsBefore.
	chunkUnsorted             // Timestamps do not strictly increase.
	chunkStarts               // It has a startColumn.
)

const (
	headerBytes = int(unsafe.Sizeof(chunk{}))
	lineBits    = 128

	// Sizes of chunks, in units.
	listUnits, minUnits, maxUnits = 1, 4, 24

	// maxFloats bounds the cost of encoding a chunk again.
	maxFloats = 128
	// maxUnsorted and maxHistograms bound the cost of a linear search.
	maxUnsorted, maxHistograms = 32, 64
)

func (c *chunk) isList() bool    { return c.units == listUnits }
func (c *chunk) sorted() bool    { return c.flags&chunkUnsorted == 0 }
func (c *chunk) hasStarts() bool { return c.flags&chunkStarts != 0 }
func (c *chunk) minT() int64     { return c.base }
func (c *chunk) maxT() int64     { return c.base + int64(c.maxOffset) }
func (c *chunk) bytes() int64    { return int64(c.units) * unitBytes }

// words returns the memory that follows the header.
func (c *chunk) words() []uint64 {
	return unsafe.Slice((*uint64)(unsafe.Add(unsafe.Pointer(c), headerBytes)), (int(c.bytes())-headerBytes)/8)
}

func (c *chunk) columns() int {
	if c.hasStarts() {
		return maxColumns
	}
	return startColumn
}

func (c *chunk) rowBits() uint {
	return uint(c.widths[timeColumn]) + uint(c.widths[valueColumn]) + uint(c.widths[startColumn])
}

// row returns the position of row i in words, in bits.
func (c *chunk) row(i int) uint { return uint(c.columns())*lineBits + uint(i)*c.rowBits() }

// unitsFor returns the size of a chunk with n floats in this chunk's encoding.
func (c *chunk) unitsFor(n int) uint {
	return (8*uint(headerBytes) + c.row(n) + 8*unitBytes - 1) / (8 * unitBytes)
}

// column returns column k from row i on.
func (c *chunk) column(k, i int) (line, field) {
	words, f := c.words(), field{at: c.row(i), stride: c.rowBits(), width: uint(c.widths[k])}
	for _, width := range c.widths[:k] {
		f.at += uint(width)
	}
	return line{words[2*k] + uint64(i)*words[2*k+1], words[2*k+1]}, f
}

func (c *chunk) get(k, i int) int64 {
	l, f := c.column(k, i)
	return int64(l.origin + f.get(c.words()))
}

func (c *chunk) time(i int) int64    { return c.get(timeColumn, i) }
func (c *chunk) value(i int) float64 { return c.scale.decode(c.get(valueColumn, i)) }

func (c *chunk) start(i int) int64 {
	if !c.hasStarts() {
		return 0
	}
	return c.get(startColumn, i)
}

// read fills dst from column k, starting at row from.
func (c *chunk) read(dst []int64, k, from int) {
	l, f := c.column(k, from)
	unpack(dst, c.words(), l, f)
}

// appendTimes appends the timestamps of the floats in [from, to).
func (c *chunk) appendTimes(dst []int64, from, to int) []int64 {
	n := len(dst)
	dst = slices.Grow(dst, to-from)[:n+to-from]
	c.read(dst[n:], timeColumn, from)
	return dst
}

// appendValues appends the values of the floats in [from, to).
func (c *chunk) appendValues(dst []float64, from, to int) []float64 {
	n := len(dst)
	dst = slices.Grow(dst, to-from)[:n+to-from]
	values := dst[n:]
	if c.scale == floatBits {
		c.read(unsafe.Slice((*int64)(unsafe.Pointer(unsafe.SliceData(values))), len(values)), valueColumn, from)
		return dst
	}
	l, f := c.column(valueColumn, from)
	unpack(values, c.words(), l, f)
	if divisor := powersOfTen[c.scale]; divisor != 1 {
		for i := range values {
			values[i] /= divisor
		}
	}
	return dst
}

// before returns how many floats of a sorted chunk are earlier than t.
func (c *chunk) before(t int64) int {
	switch {
	case t <= c.minT():
		return 0
	case t > c.maxT():
		return int(c.n)
	}
	l, f := c.column(timeColumn, 0)
	words := c.words()
	return sort.Search(int(c.n), func(i int) bool {
		residual := field{at: f.at + uint(i)*f.stride, width: f.width}.get(words)
		return int64(l.origin+uint64(i)*l.slope+residual) >= t
	})
}

// startsBefore reports whether c was started before minT with the newest sample of its series. If so, no earlier chunk
// has samples at minT or later.
func (c *chunk) startsBefore(minT int64) bool {
	return c.flags&chunkLate == 0 && !c.isList() && c.minT() < minT && (c.sorted() || c.time(0) < minT)
}

// add appends a float, or returns false if it needs another chunk. An empty chunk accepts any float at its base.
func (c *chunk) add(s *record.RefSample) bool {
	sorted := c.n == 0 || c.sorted() && s.T > c.maxT()
	minT, maxT := min(s.T, c.minT()), max(s.T, c.maxT())
	if c.isList() || c.n == maxFloats || !sorted && c.n >= maxUnsorted || uint64(maxT-minT) > math.MaxUint32 {
		return false
	}
	if !c.putRow(s) && !c.encodeWith(s) {
		return false
	}
	if !sorted {
		c.flags |= chunkUnsorted
	}
	c.base, c.maxOffset = minT, uint32(maxT-minT)
	c.n++
	return true
}

// putRow writes row c.n if the current encoding can represent s.
func (c *chunk) putRow(s *record.RefSample) bool {
	v, ok := c.scale.encode(s.V)
	words, at := c.words(), c.row(int(c.n))
	if !ok || s.ST != 0 && !c.hasStarts() || at+c.rowBits() > 64*uint(len(words)) {
		return false
	}
	row := [maxColumns]uint64{uint64(s.T), uint64(v), uint64(s.ST)}
	for k := range c.columns() {
		if row[k] -= words[2*k] + uint64(c.n)*words[2*k+1]; row[k]>>c.widths[k] != 0 {
			return false
		}
	}
	for k, width := range c.widths {
		if width > 0 {
			field{at: at, width: uint(width)}.put(words, row[k])
			at += uint(width)
		}
	}
	return true
}

// encodeWith encodes the chunk again with s as row c.n. If that does not fit, it changes nothing and returns false.
func (c *chunk) encodeWith(s *record.RefSample) bool {
	var columns [maxColumns][maxFloats]int64
	n, header := int(c.n), *c
	for k := range c.columns() {
		c.read(columns[k][:n], k, 0)
	}
	columns[timeColumn][n], columns[startColumn][n] = s.T, s.ST
	header.scale, columns[valueColumn][n] = c.scale.include(columns[valueColumn][:n], s.V)
	if s.ST != 0 {
		header.flags |= chunkStarts
	}
	var lines [maxColumns]line
	for k := range header.columns() {
		lines[k], header.widths[k] = fit(columns[k][:n+1])
	}
	if header.unitsFor(n+1) > uint(c.units) {
		return false
	}
	*c = header
	words := c.words()
	clear(words)
	for k, l := range lines[:c.columns()] {
		words[2*k], words[2*k+1] = l.origin, l.slope
		_, f := c.column(k, 0)
		pack(words, columns[k][:n+1], l, f)
	}
	return true
}
