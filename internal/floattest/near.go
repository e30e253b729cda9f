// Package floattest compares floating-point results in tests.
package floattest

import "math"

// Near reports whether x and y differ by at most the absolute tolerance, or by the relative tolerance times the larger magnitude.
// NaN matches only NaN. An infinity matches only itself, because a tolerance relative to it would accept every number.
func Near(x, y, relative, absolute float64) bool {
	switch {
	case math.IsNaN(x) || math.IsNaN(y):
		return math.IsNaN(x) && math.IsNaN(y)
	case math.IsInf(x, 0) || math.IsInf(y, 0):
		return x == y
	}
	return math.Abs(x-y) <= max(absolute, relative*max(math.Abs(x), math.Abs(y)))
}
