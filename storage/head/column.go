package head

import (
	"math"
	"math/bits"
)

// A column of integers is stored as a straight line, and each integer's distance above it: its residual. Regular timestamps and
// constants need no bits for residuals, and counters need few. The arithmetic wraps around, so it is exact for any integers.

// line predicts origin + i×slope for row i.
type line struct{ origin, slope uint64 }

// field locates the residuals of a column in a slice of words. All numbers are in bits.
type field struct{ at, stride, width uint }

// fit returns the line for a column that is not empty, and the width of its residuals. It leaves room for later rows to deviate
// more, especially while there are few.
func fit(column []int64) (l line, width uint8) {
	first, last := column[0], len(column)-1
	slope := int64(math.Round(float64(column[last]-first) / float64(max(last, 1))))
	var low, high int64
	for i, x := range column {
		residual := x - first - int64(i)*slope
		low, high = min(low, residual), max(high, residual)
	}
	spread := uint64(high - low)
	if spread > 0 {
		spare := 1
		if len(column) < 12 {
			spare = 4
		}
		width = uint8(min(bits.Len64(spread)+spare, 64))
	}
	margin := (1<<width - 1 - spread) / 2
	return line{uint64(first+low) - margin, uint64(slope)}, width
}

// get returns the residual at f.at.
func (f field) get(words []uint64) uint64 {
	if f.width == 0 {
		return 0
	}
	return f.unmasked(words) & (1<<f.width - 1)
}

// unmasked is get with arbitrary bits above the width, which must not be 0.
func (f field) unmasked(words []uint64) uint64 {
	return words[f.at/64]>>(f.at%64) | words[(f.at+f.width-1)/64]<<(-f.at%64)
}

// put stores a residual at f.at, where all bits are still 0. The width must not be 0.
func (f field) put(words []uint64, residual uint64) {
	words[f.at/64] |= residual << (f.at % 64)
	words[(f.at+f.width-1)/64] |= residual >> 1 >> (^f.at % 64)
}

func pack(words []uint64, column []int64, l line, f field) {
	if f.width == 0 {
		return
	}
	for _, x := range column {
		f.put(words, uint64(x)-l.origin)
		l.origin, f.at = l.origin+l.slope, f.at+f.stride
	}
}

func unpack[T int64 | float64](column []T, words []uint64, l line, f field) {
	if f.width == 0 {
		for i := range column {
			column[i] = T(int64(l.origin))
			l.origin += l.slope
		}
		return
	}
	mask := uint64(1)<<f.width - 1
	for i := range column {
		column[i] = T(int64(l.origin + f.unmasked(words)&mask))
		l.origin, f.at = l.origin+l.slope, f.at+f.stride
	}
}

// scale maps values to integers. It is their number of decimal places, or floatBits.
type scale uint8

var powersOfTen = [...]float64{1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9}

// floatBits uses the IEEE 754 representation, and so can encode any value.
const floatBits = scale(len(powersOfTen))

// encode returns the integer for v, and whether it decodes to exactly the same bits.
func (s scale) encode(v float64) (x int64, ok bool) {
	if s == floatBits {
		return int64(math.Float64bits(v)), true
	}
	x = int64(math.RoundToEven(v * powersOfTen[s]))
	return x, math.Float64bits(s.decode(x)) == math.Float64bits(v)
}

func (s scale) decode(x int64) float64 {
	if s == floatBits {
		return math.Float64frombits(uint64(x))
	}
	return float64(x) / powersOfTen[s]
}

// include converts a column to the lowest scale from s on that can also encode v. It returns that scale and the integer for v.
func (s scale) include(column []int64, v float64) (scale, int64) {
	for to := s; ; to++ {
		if x, ok := to.encode(v); ok && (to == s || s.convert(column, to)) {
			return to, x
		}
	}
}

// convert changes the scale of a column, unless that would change a value.
func (s scale) convert(column []int64, to scale) bool {
	for _, x := range column {
		if _, ok := to.encode(s.decode(x)); !ok {
			return false
		}
	}
	for i, x := range column {
		column[i], _ = to.encode(s.decode(x))
	}
	return true
}
