package pipeline

import (
	"math"
	"slices"

	"herringbone/storage/series"
)

// This file has the two rules for an import that meets stored samples, as pure functions of one series. overlap.go applies them.

// OverlapMargin is how far from an import stored samples still count for Covered, in milliseconds.
const OverlapMargin = 5 * 60 * 1000

// minForInterval is the number of stored samples from which a series has a typical interval.
const minForInterval = 3

// Covered reports, for each imported timestamp, whether the stored samples already cover its time. It returns nil if they
// cover none. Both lists are sorted and have no duplicates, and stored has no staleness markers.
//
// The replicas of an HA pair scrape a target at different times. Interleaving their samples doubles counts and creates false
// counter resets. A sample of one replica is at most half an interval from a sample of the other, but a sample that the other
// has missed is a whole interval from its neighbours. The threshold of three quarters separates the two, so gaps are still filled.
//
// A timestamp that is stored is never covered, so an import can correct a value.
func Covered(stored, imported []int64) []bool {
	if len(imported) == 0 {
		return nil
	}
	from, to := series.Between(stored, imported[0]-OverlapMargin, imported[len(imported)-1]+OverlapMargin)
	stored = stored[from:to]
	if len(stored) < minForInterval {
		return nil
	}
	// Replicas alternate, so each side has a sample that the other lacks between two of its own. An import that only extends a series
	// or fits into a gap may be next to other batches of its own source, where an irregular series would lose samples.
	added, foreign := without(imported, stored), without(stored, imported)
	addsBetweenStored := anyWithin(added, stored)
	fitsIntoGap := len(imported) > 1 && !anyWithin(foreign, imported)
	if !addsBetweenStored || fitsIntoGap {
		return nil
	}
	step := medianInterval(stored)
	if len(imported) > 1 { // A block can have only the first or last sample of a series.
		step = min(step, medianInterval(imported))
	}
	isNear := func(distance int64) bool { return 4*distance < 3*step }

	var covered []bool
	next := 0 // foreign[next] is the first one after the current timestamp.
	for i, t := range imported {
		if len(added) == 0 || added[0] != t {
			continue
		}
		added = added[1:]
		for next < len(foreign) && foreign[next] < t {
			next++
		}
		nearPrevious := next > 0 && isNear(t-foreign[next-1])
		nearNext := next < len(foreign) && isNear(foreign[next]-t)
		if nearPrevious || nearNext {
			if covered == nil {
				covered = make([]bool, len(imported))
			}
			covered[i] = true
		}
	}
	return covered
}

// anyWithin reports whether one of the sorted times lies between the first and the last element of span.
func anyWithin(times, span []int64) bool {
	from, to := series.Between(times, span[0], span[len(span)-1])
	return from < to
}

// without returns the elements of a that b lacks. Both are sorted.
func without(a, b []int64) []int64 {
	var rest []int64
	for _, t := range a {
		for len(b) > 0 && b[0] < t {
			b = b[1:]
		}
		if len(b) == 0 || b[0] != t {
			rest = append(rest, t)
		}
	}
	return rest
}

// medianInterval returns the lower median of the intervals between two or more sorted timestamps.
func medianInterval(times []int64) int64 {
	intervals := make([]int64, len(times)-1)
	for i := range intervals {
		intervals[i] = times[i+1] - times[i]
	}
	slices.Sort(intervals)
	return intervals[(len(intervals)-1)/2]
}

// unrounded returns the value to store for an imported sample of a counter. stored has no staleness markers.
//
// VictoriaMetrics rounds values in both directions. Next to an exact sample of an idle counter, a rounded one can therefore be a
// decrease, which PromQL takes for a reset. Such a sample gets the value of that neighbour. A stored sample with the same
// timestamp is both the previous and the next one.
func unrounded(stored *series.Samples, t int64, v float64) float64 {
	next, sameTime := slices.BinarySearch(stored.Times, t)
	previous := next - 1
	if sameTime {
		previous = next
	}
	if next < stored.Len() && !stored.IsHistogram(next) {
		if exact := stored.Values[next]; exact < v && differByRounding(exact, v) {
			return exact
		}
	}
	if previous >= 0 && !stored.IsHistogram(previous) {
		if exact := stored.Values[previous]; exact > v && differByRounding(exact, v) {
			return exact
		}
	}
	return v
}

// roundingTolerance is ten times the largest relative error that VictoriaMetrics' rounding was seen to cause.
const roundingTolerance = 1e-11

// differByRounding reports whether two different values are close enough for one to be a rounded copy of the other.
func differByRounding(a, b float64) bool {
	isExactInteger := func(v float64) bool { return v == math.Trunc(v) && math.Abs(v) < 1<<53 }
	if isExactInteger(a) && isExactInteger(b) {
		return false
	}
	return math.Abs(a-b)/max(math.Abs(a), math.Abs(b)) <= roundingTolerance // NaN, and so false, for infinities.
}
