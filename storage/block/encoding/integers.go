package encoding

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
)

// This file turns the contents of a Parquet page into numbers and back:
// runs of levels and dictionary indexes, and deltas. Doubles are in floats.go,
// native histograms in histogram.go, and decompression in inflate.go.
//
// Life story: the columns of a file that is written append encoded values to a page's
// body and compress it (floatPages). A scan inflates the body, reads its levels
// (ParseLevels) and decodes the values into memory of its own. A Cursor reads numbers
// off bytes that may be damaged. DecodeDelta, ParseLevels and Cursor are safe for any
// bytes: what does not parse is an error or false, never a panic. CopyFloats and
// JoinBytes rely on lengths that their callers have checked.
//
// This code does no I/O and starts no goroutine.

var errDelta = errors.New("malformed timestamps")

// Blocks of DELTA_BINARY_PACKED as AppendDelta writes them, in values.
const (
	deltaBlock = 128
	deltaMini  = 32
)

// AppendDelta encodes values, at least one, in DELTA_BINARY_PACKED.
//
// Other writers take a block's least difference for its base, so that the one step back
// from the end of a series to the start of the next makes all 128 values of its block as
// wide as that step. Here the base may be the least difference that is not negative: the
// step back then wraps around, as Parquet has it of differences, and widens 32 values by
// nothing but zeros.
func AppendDelta(b []byte, values []int64) []byte {
	b = binary.AppendUvarint(b, deltaBlock)
	b = binary.AppendUvarint(b, deltaBlock/deltaMini)
	b = binary.AppendUvarint(b, uint64(len(values)))
	b = binary.AppendVarint(b, values[0])
	var deltas [deltaBlock]int64
	for last, rest := values[0], values[1:]; len(rest) > 0; {
		n := min(deltaBlock, len(rest))
		for i, v := range rest[:n] {
			deltas[i], last = v-last, v
		}
		rest = rest[n:]
		b = appendDeltas(b, deltas[:n])
	}
	return b
}

// appendDeltas encodes one block.
func appendDeltas(b []byte, deltas []int64) []byte {
	base := deltaBase(deltas)
	b = binary.AppendVarint(b, base)
	widths := len(b)
	b = append(b, make([]byte, deltaBlock/deltaMini)...)
	for i := 0; i*deltaMini < len(deltas); i++ {
		mini := deltas[i*deltaMini : min((i+1)*deltaMini, len(deltas))]
		all := uint64(0)
		for _, d := range mini {
			all |= uint64(d - base)
		}
		width := bits.Len64(all)
		b[widths+i] = byte(width)
		b = packDeltas(b, mini, base, width)
	}
	return b
}

// deltaBase is what the differences of a block are stored as differences to: the least of
// them, or the least that is not negative, whichever leaves fewer bits.
func deltaBase(deltas []int64) int64 {
	least, forward := int64(math.MaxInt64), int64(math.MaxInt64)
	for _, d := range deltas {
		least = min(least, d)
		if d >= 0 {
			forward = min(forward, d)
		}
	}
	if least >= 0 {
		return least
	}
	fromLeast, fromForward := 0, 0
	for _, d := range deltas {
		fromLeast += bits.Len64(uint64(d - least))
		fromForward += bits.Len64(uint64(d - forward))
	}
	if fromForward < fromLeast {
		return forward
	}
	return least
}

// packDeltas appends 32 numbers of width bits; those that mini lacks are zeros.
func packDeltas(b []byte, mini []int64, base int64, width int) []byte {
	if width == 0 {
		return b
	}
	at := len(b)
	b = append(b, make([]byte, deltaMini/8*width)...)
	word, used := uint64(0), 0
	for _, d := range mini {
		v := uint64(d - base)
		word |= v << used
		if used += width; used >= 64 {
			binary.LittleEndian.PutUint64(b[at:], word)
			at += 8
			used -= 64
			word = v >> (width - used) // Nothing, if used is 0 and width 64.
		}
	}
	for ; used > 0; used -= 8 {
		b[at] = byte(word)
		word >>= 8
		at++
	}
	return b
}

// alignedBlock is the size of the blocks that appendAlignedDelta writes, in values. Blocks are long, because their headers
// interrupt zstd's matches. Miniblocks are short, so that a missed scrape widens few values.
const alignedBlock = 2048

// appendAlignedDelta is AppendDelta with one base for all values, and widths in whole bytes. The result is longer, but zstd
// works on bytes: equal differences become equal bytes, and it stores equal stretches of them once, wherever they start.
func appendAlignedDelta(b []byte, values []int64) []byte {
	b = binary.AppendUvarint(b, alignedBlock)
	b = binary.AppendUvarint(b, alignedBlock/deltaMini)
	b = binary.AppendUvarint(b, uint64(len(values)))
	b = binary.AppendVarint(b, values[0])
	base, last := alignedBase(values), values[0]
	for block := range slices.Chunk(values[1:], alignedBlock) {
		b = binary.AppendVarint(b, base)
		widthAt := len(b)
		b = append(b, make([]byte, alignedBlock/deltaMini)...)
		for mini := range slices.Chunk(block, deltaMini) {
			size := alignedSize(last, mini, base)
			b[widthAt] = byte(8 * size)
			widthAt++
			for _, v := range mini {
				b, last = binary.LittleEndian.AppendUint64(b, uint64(v-last-base))[:len(b)+size], v
			}
			b = append(b, make([]byte, size*(deltaMini-len(mini)))...)
		}
	}
	return b
}

// alignedSize returns the bytes per value of a miniblock that follows the value last.
func alignedSize(last int64, mini []int64, base int64) int {
	var all uint64
	for _, v := range mini {
		all |= uint64(v - last - base)
		last = v
	}
	return (bits.Len64(all) + 7) / 8
}

// longSeries is the number of rows per series from which at most one miniblock in 16 has the start of a series.
const longSeries = 16 * deltaMini

// alignedBase is deltaBase for a whole page. Long series get the least step forward, so that only the miniblocks in which they
// meet are wide. Short series get the longest step back. That makes all miniblocks equally wide, so that whole series repeat.
func alignedBase(values []int64) int64 {
	forward, back, stepsBack := int64(math.MaxInt64), int64(0), 0
	for i := 1; i < len(values); i++ {
		if d := values[i] - values[i-1]; d >= 0 {
			forward = min(forward, d)
		} else {
			back = min(back, d)
			stepsBack++
		}
	}
	if stepsBack*longSeries > len(values) {
		return back
	}
	return forward
}

// hasJitter reports whether any series in a page has unevenly spaced timestamps.
func hasJitter(times []int64) bool {
	for i := 2; i < len(times); i++ {
		a, b := times[i-1]-times[i-2], times[i]-times[i-1]
		if a != b && a > 0 && b > 0 {
			return true
		}
	}
	return false
}

// repeatsStarts reports whether at least half of the timestamps of a page are in series that start at the same time as an
// earlier one. That is the case for series of one scrape target. seen is working memory.
func repeatsStarts(times []int64, seen map[int64]struct{}) bool {
	clear(seen)
	repeated, again := 0, false
	for i, t := range times {
		if i == 0 || t <= times[i-1] {
			_, again = seen[t]
			seen[t] = struct{}{}
		}
		if again {
			repeated++
		}
	}
	return 2*repeated >= len(times)
}

// DecodeDelta decodes exactly len(dst) integers in DELTA_BINARY_PACKED encoding
// with any block size. It is safe for any src.
func DecodeDelta(dst []int64, src []byte) error {
	return DecodeDeltaRange(dst, src, len(dst), 0, 0)
}

// DecodeDeltaRange decodes len(dst) of the n integers in src, starting at index from. It skips the earlier deltas without
// adding them up, so unless from is 0, the caller must supply the integer at that index as first.
func DecodeDeltaRange(dst []int64, src []byte, n, from int, first int64) error {
	c := Cursor{Rest: src}
	block, minis, count := c.Uvarint(), c.Uvarint(), c.Uvarint()
	value := c.Varint()
	if c.Bad || count != uint64(n) || block == 0 || block > 1<<16 || minis == 0 || block%minis != 0 || block/minis%32 != 0 {
		return errDelta
	}
	if len(dst) == 0 {
		return nil
	}
	if from > 0 {
		value = first
	}
	dst[0] = value
	dst = dst[1:]
	mini, skip := int(block/minis), from
	for len(dst) > 0 {
		least := c.Varint()
		widths := c.Bytes(int(minis))
		if c.Bad {
			return errDelta
		}
		for _, width := range widths {
			if len(dst) == 0 {
				break
			}
			size := mini / 8 * int(width)
			if width > 64 || size > len(c.Rest) {
				return errDelta
			}
			if skip < mini {
				take := min(mini-skip, len(dst))
				value = unpackDeltas(dst[:take], c.Rest, size, uint(skip)*uint(width), uint(width), value, least)
				dst = dst[take:]
			}
			skip, c.Rest = max(skip-mini, 0), c.Rest[size:]
		}
	}
	return nil
}

// maxQuadWidth is the greatest width of which four fit in a word of 64 bits that
// begins up to seven bits early.
const maxQuadWidth = 14

// unpackDeltas adds up deltas of width bits, which are the first size bytes of
// src (more bytes may follow and may be looked at), onto value. It starts at the given bit.
func unpackDeltas(dst []int64, src []byte, size int, bit, width uint, value, least int64) int64 {
	switch {
	case width == 0:
		for i := range dst {
			value += least
			dst[i] = value
		}
		return value
	case width == 8: // This and the next are the usual widths of appendAlignedDelta.
		for i, d := range src[bit>>3:][:len(dst)] {
			value += least + int64(d)
			dst[i] = value
		}
		return value
	case width == 16:
		src = src[bit>>3:]
		for i := range dst {
			value += least + int64(binary.LittleEndian.Uint16(src[2*i:2*i+2]))
			dst[i] = value
		}
		return value
	case width == 64: // Where series meet: see AppendDelta.
		src = src[bit>>3:]
		for i := range dst {
			value += least + int64(binary.LittleEndian.Uint64(src[8*i:]))
			dst[i] = value
		}
		return value
	case width > 56 || size+8 > len(src):
		return unpackSlowly(dst, src[:size], bit, width, value, least)
	}
	mask := uint64(1)<<width - 1
	i := 0
	if width <= maxQuadWidth {
		for ; i+4 <= len(dst); i += 4 {
			// One load holds four deltas, whatever bit they begin at.
			word := binary.LittleEndian.Uint64(src[bit>>3:]) >> (bit & 7)
			four := (*[4]int64)(dst[i:])
			a := value + least + int64(word&mask)
			b := a + least + int64(word>>width&mask)
			c := b + least + int64(word>>(2*width)&mask)
			value = c + least + int64(word>>(3*width)&mask)
			four[0], four[1], four[2], four[3] = a, b, c, value
			bit += 4 * width
		}
	}
	for ; i < len(dst); i++ {
		word := binary.LittleEndian.Uint64(src[bit>>3:])
		value += least + int64(word>>(bit&7)&mask)
		dst[i] = value
		bit += width
	}
	return value
}

// unpackSlowly is unpackDeltas for wide deltas and for the end of the input.
func unpackSlowly(dst []int64, src []byte, bit, width uint, value, least int64) int64 {
	for i := range dst {
		delta := uint64(0)
		for k := uint(0); k < width; {
			at := bit + k
			take := min(8-at&7, width-k)
			part := uint64(src[at>>3]) >> (at & 7) & (1<<take - 1)
			delta |= part << k
			k += take
		}
		value += least + int64(delta)
		dst[i] = value
		bit += width
	}
	return value
}

// Run is one value that repeats.
type Run struct {
	Value uint32
	N     uint32
}

// AddRun lengthens the last run or begins a new one.
func AddRun(runs []Run, value uint32, n int) []Run {
	if n == 0 {
		return runs
	}
	if last := len(runs) - 1; last >= 0 && runs[last].Value == value {
		runs[last].N += uint32(n)
		return runs
	}
	return append(runs, Run{value, uint32(n)})
}

// appendRuns encodes runs as Parquet's RLE hybrid, using only its run form:
// levels and labels of a file sorted by series are long runs.
func appendRuns(b []byte, runs []Run, width int) []byte {
	for _, r := range runs {
		b = binary.AppendUvarint(b, uint64(r.N)<<1)
		for v, w := r.Value, width; w > 0; w -= 8 {
			b = append(b, byte(v))
			v >>= 8
		}
	}
	return b
}

// AppendLevels encodes repetition or definition levels of at most 1 as a data
// page holds them: four bytes of length, then the runs.
func AppendLevels(b []byte, runs []Run) []byte {
	start := len(b)
	b = append(b, 0, 0, 0, 0)
	b = appendRuns(b, runs, 1)
	binary.LittleEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return b
}

// appendIndexes encodes dictionary indexes as a data page holds them: one byte
// of bit width, then the runs.
func appendIndexes(b []byte, runs []Run, dictionary int) []byte {
	width := max(1, bits.Len32(uint32(max(dictionary, 1)-1))) // Not every reader takes a width of 0.
	return appendRuns(append(b, byte(width)), runs, width)
}

// ParseLevels undoes AppendLevels for n levels (of any writer's run form, not of the
// bit-packed one). rest is what follows.
func ParseLevels(b []byte, n int, runs []Run) (_ []Run, rest []byte, ok bool) {
	if len(b) < 4 {
		return runs, nil, false
	}
	size := uint64(binary.LittleEndian.Uint32(b))
	if size > uint64(len(b)-4) {
		return runs, nil, false
	}
	levels, rest := b[4:4+size], b[4+size:]
	for len(levels) > 0 {
		head, k := binary.Uvarint(levels)
		if k <= 0 || head&1 != 0 || head>>1 > uint64(n) || len(levels) == k || levels[k] > 1 {
			return runs, nil, false
		}
		runs = AddRun(runs, uint32(levels[k]), int(head>>1))
		n -= int(head >> 1)
		levels = levels[k+1:]
	}
	return runs, rest, n == 0
}

// CountPresent is the number of levels that are 1.
func CountPresent(runs []Run) int {
	n := 0
	for _, r := range runs {
		n += int(r.Value) * int(r.N)
	}
	return n
}

// Invert returns runs with 0 and 1 exchanged.
func Invert(runs []Run) []Run {
	out := make([]Run, len(runs))
	for i, r := range runs {
		out[i] = Run{1 - r.Value, r.N}
	}
	return out
}

// Scatter puts values where runs say there is one, and zeros elsewhere.
func Scatter[T int64 | float64](dst, values []T, runs []Run) {
	for _, r := range runs {
		to := dst[:r.N]
		dst = dst[r.N:]
		if r.Value == 0 {
			clear(to)
			continue
		}
		values = values[copy(to, values):]
	}
}

// Cursor reads numbers off bytes that may be damaged. After the first fault it returns
// zeros, and Bad is true.
type Cursor struct {
	Rest []byte
	Bad  bool
}

// Uvarint reads an unsigned varint.
func (c *Cursor) Uvarint() uint64 {
	v, n := binary.Uvarint(c.Rest)
	if n <= 0 {
		c.Fail()
		return 0
	}
	c.Rest = c.Rest[n:]
	return v
}

// Varint reads a signed varint.
func (c *Cursor) Varint() int64 {
	v, n := binary.Varint(c.Rest)
	if n <= 0 {
		c.Fail()
		return 0
	}
	c.Rest = c.Rest[n:]
	return v
}

// Limited reads a number that must not exceed limit.
func (c *Cursor) Limited(limit uint64) uint64 {
	v := c.Uvarint()
	if v > limit {
		c.Fail()
		return 0
	}
	return v
}

// Count reads the number of things that take at least size bytes each.
func (c *Cursor) Count(size int) int {
	return int(c.Limited(uint64(len(c.Rest) / size)))
}

// Bytes reads n bytes, which are those of the input.
func (c *Cursor) Bytes(n int) []byte {
	if n > len(c.Rest) {
		c.Fail()
		return nil
	}
	b := c.Rest[:n]
	c.Rest = c.Rest[n:]
	return b
}

// Fixed32 reads four bytes, little-endian.
func (c *Cursor) Fixed32() uint32 {
	b := c.Bytes(4)
	if b == nil {
		return 0
	}
	return binary.LittleEndian.Uint32(b)
}

// Fixed64 reads eight bytes, little-endian.
func (c *Cursor) Fixed64() uint64 {
	b := c.Bytes(8)
	if b == nil {
		return 0
	}
	return binary.LittleEndian.Uint64(b)
}

// Fail makes every further read give zero.
func (c *Cursor) Fail() { c.Rest, c.Bad = nil, true }
