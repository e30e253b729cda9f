package shardrpc

import (
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"unsafe"
)

// A column holds n 64-bit integers, where n is known and at least 1. Floats are stored as their bits.
//
//	first      8 bytes; the column ends here if n is 1
//	step       varint: the smallest difference between consecutive integers
//	shift      1 byte
//	width      1 byte, from 0 to 8
//	residuals  n-1 times width bytes
//
// Each integer is the previous one plus step + residual<<shift. The arithmetic wraps around, so it is exact for any input.
// Constants and regular timestamps have a width of 0, and the shift removes the zeros in which the bits of whole numbers end.
// Because the width is fixed, a column of the right length cannot fail to decode.

func appendColumn(b []byte, column []int64) []byte {
	b = binary.LittleEndian.AppendUint64(b, uint64(column[0]))
	if len(column) == 1 {
		return b
	}
	step, largest, usedBits := int64(math.MaxInt64), int64(math.MinInt64), int64(0)
	for i, x := range column[1:] {
		difference := x - column[i]
		step, largest = min(step, difference), max(largest, difference)
		usedBits |= difference
	}
	shift := uint(bits.TrailingZeros64(uint64(usedBits))) % 64
	width := (bits.Len64(uint64(largest-step)>>shift) + 7) / 8
	b = append(binary.AppendVarint(b, step), byte(shift), byte(width))
	if width == 0 {
		return b
	}
	at := len(b)
	b = slices.Grow(b, width*len(column)+8)
	for i, x := range column[1:] {
		binary.LittleEndian.PutUint64(b[at:at+8], uint64(x-column[i]-step)>>shift)
		at += width
	}
	return b[:at]
}

// column is a parsed column whose residuals are still encoded.
type column struct {
	first, step  int64
	shift, width uint
	residuals    string
}

func (r *partReader) column(n int) column {
	c := column{first: int64(littleEndian(r.bytes(8)))}
	if n == 1 {
		return c
	}
	c.step = r.varint()
	c.shift = uint(r.count(63))
	c.width = uint(r.count(8))
	c.residuals = r.bytes((n - 1) * int(c.width))
	return c
}

// decode fills dst, which has the column's length.
func (c column) decode(dst []int64) {
	x := c.first
	dst[0], dst = x, dst[1:]
	if c.width == 0 {
		for i := range dst {
			x += c.step
			dst[i] = x
		}
		return
	}
	mask, rest := uint64(1)<<(8*c.width)-1, c.residuals
	for i := range dst {
		x += c.step + int64((littleEndian(rest)&mask)<<(c.shift%64))
		dst[i], rest = x, rest[c.width:]
	}
}

// littleEndian returns the integer in the first eight bytes, or in as many as there are.
func littleEndian(s string) (x uint64) {
	if len(s) >= 8 {
		return binary.LittleEndian.Uint64([]byte(s[:8])) // The conversion does not allocate.
	}
	for i := len(s) - 1; i >= 0; i-- {
		x = x<<8 | uint64(s[i])
	}
	return x
}

// floatBits returns the same memory as integers.
func floatBits(values []float64) []int64 {
	return unsafe.Slice((*int64)(unsafe.Pointer(unsafe.SliceData(values))), len(values))
}

// partReader reads values from the start of data. If one is truncated or out of range, it sets malformed and returns zero.
type partReader struct {
	data      string
	malformed bool
}

func (r *partReader) uvarint() (x uint64) {
	for i := range min(len(r.data), binary.MaxVarintLen64) {
		x |= uint64(r.data[i]&0x7f) << (7 * i)
		if r.data[i] < 0x80 {
			r.data = r.data[i+1:]
			return x
		}
	}
	r.malformed = true
	return 0
}

func (r *partReader) varint() int64 {
	x := r.uvarint()
	return int64(x>>1) ^ -int64(x&1)
}

// count reads a uvarint that is at most limit.
func (r *partReader) count(limit int) int {
	x := r.uvarint()
	if x > uint64(limit) {
		r.malformed = true
		return 0
	}
	return int(x)
}

func (r *partReader) bytes(n int) (s string) {
	if n > len(r.data) {
		r.malformed = true
		return ""
	}
	s, r.data = r.data[:n], r.data[n:]
	return s
}

// text reads what appendText writes.
func (r *partReader) text() string { return r.bytes(r.count(len(r.data))) }

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}
