package aggregate

import (
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/value"
)

// This file recognises samples that are sent again after an aggregate has replaced them. It needs all columns.

// Stores reports whether bucket i has a sample as its first or last one, or as its staleness marker.
func (a *Buckets) Stores(i int, t int64, v float64) bool {
	if value.IsStaleNaN(v) {
		return a.Stales[i] != 0 && t == a.Stales[i]
	}
	isFirst := t == a.FirstTimes[i] && sameValue(v, a.Firsts[i])
	isLast := t == a.LastTimes[i] && sameValue(v, a.Lasts[i])
	return a.Counts[i] > 0 && (isFirst || isLast)
}

// MadeOf reports whether some samples add up to bucket i, so that storing them would change no result. They are sorted, and lie within
// the bucket's Times. Those that the bucket stores may be missing: a sender's day or block often ends just before the last one.
func (a *Buckets) MadeOf(i int, times []int64, values []float64) bool {
	want := a.at(i)
	times, values = slices.Clone(times), slices.Clone(values)
	complete := func(t int64, v float64) {
		if at, found := slices.BinarySearch(times, t); !found {
			times, values = slices.Insert(times, at, t), slices.Insert(values, at, v)
		}
	}
	if want.count > 0 {
		complete(want.firstTime, want.first)
		complete(want.lastTime, want.last)
	}
	if want.stale != 0 {
		complete(want.stale, math.Float64frombits(value.StaleNaN))
	}
	got := aggregate(times, values)
	// A bucket that was joined from several has rounded its sums differently.
	const epsilon = 0x1p-52
	rounding := 4 * epsilon * float64(want.count) * max(math.Abs(want.min), math.Abs(want.max))
	sameSum := func(x, y float64) bool { return sameValue(x, y) || math.Abs(x-y) <= rounding }
	sameEnds := got.firstTime == want.firstTime && got.lastTime == want.lastTime && got.stale == want.stale &&
		sameValue(got.first, want.first) && sameValue(got.last, want.last)
	sameRange := sameValue(got.min, want.min) && sameValue(got.max, want.max)
	return got.count == want.count && sameEnds && sameRange && sameSum(got.sum, want.sum) && sameSum(got.increase, want.increase)
}

func sameValue(x, y float64) bool { return x == y || math.IsNaN(x) && math.IsNaN(y) }
