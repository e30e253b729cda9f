package pipeline

import (
	"iter"
	"math"
	"slices"

	"herringbone/storage/series"
)

// This file has the rules for an import that meets stored samples, as pure functions of one series. overlap.go applies them.

// OverlapMargin is how far from an import stored samples still count for Covered, in milliseconds.
const OverlapMargin = 5 * 60 * 1000

const (
	// minForInterval is the number of stored samples from which a series has a typical interval.
	minForInterval = 3
	// minForAlternation is the number of imported samples that show two replicas even if their interval changes among them.
	minForAlternation = 5
	// minOffCentre is the number of samples that prove two replicas if they are clearly not midway between the other side's.
	minOffCentre = 3
	// minMidway is that number otherwise. A random split of one source alternates so long less than once in a billion samples.
	minMidway = 16
)

// Covered reports, for each imported timestamp, whether the stored samples already cover its time. It returns nil if they
// cover none. Both lists are sorted and have no duplicates, and stored has no staleness markers.
//
// The replicas of an HA pair scrape a target at different times. Interleaving their samples doubles counts and creates false
// counter resets. Call a sample "foreign" if only the store has it, and "added" if only the import has it. There are two questions.
//
// Are these two replicas? A sample of one replica is at most half an interval from a sample of the other, but the samples of one
// source are a whole interval apart, however they are divided. Any one place can mislead, because a side that lacks samples seems to
// have a longer interval. So all added samples that have a foreign neighbour vote. See votes.
//
// Which added samples are then duplicates? A foreign sample covers the two imported ones around it, or only the nearer if it is
// within a quarter of their distance from that. This needs no typical interval, so it holds for any, and where it changes. Every
// foreign sample displaces an imported one, and what remains of the import lies in gaps.
//
// A timestamp that is stored is never covered, so an import can correct a value.
func Covered(stored, imported []int64) []bool {
	covered, _ := cover(stored, imported)
	return covered
}

// cover is Covered, and also reports whether two replicas are proven. If not, the covered samples must not be skipped silently.
func cover(stored, imported []int64) (covered []bool, isProven bool) {
	if len(imported) == 0 {
		return nil, false
	}
	from, to := series.Between(stored, imported[0]-OverlapMargin, imported[len(imported)-1]+OverlapMargin)
	m := meeting{stored: stored[from:to], imported: imported}
	if !m.overlaps() {
		return nil, false
	}
	v := m.vote()
	if !v.suggestReplicas() {
		return nil, false
	}
	covered = make([]bool, len(imported))
	for i := range m.added() {
		covered[i] = len(imported) == 1 || m.isDisplaced(i)
	}
	if !slices.Contains(covered, true) {
		return nil, false
	}
	return covered, v.proveReplicas()
}

// meeting has the timestamps of an import, and the stored ones around them.
type meeting struct{ stored, imported []int64 }

// added yields the index of each added sample, and the index that it would get among the stored ones.
func (m meeting) added() iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		for i, t := range m.imported {
			if at, isStored := slices.BinarySearch(m.stored, t); !isStored && !yield(i, at) {
				return
			}
		}
	}
}

// overlaps reports whether each side has a sample that the other lacks between two of its own, as far as it has two.
//
// An import that only extends a series or fits into a gap alternates with nothing. It may be next to other batches of its own source,
// where an irregular series would lose samples.
func (m meeting) overlaps() bool {
	if len(m.imported) == 1 {
		return mayBeCovered(m.stored, m.imported[0])
	}
	shared, addsBetweenStored := len(m.imported), false
	for _, at := range m.added() {
		shared--
		addsBetweenStored = addsBetweenStored || at > 0 && at < len(m.stored)
	}
	from, to := series.Between(m.stored, m.imported[0], m.imported[len(m.imported)-1])
	spansForeign, hasOneForeign := to-from > shared, len(m.stored)-shared == 1
	return spansForeign && (addsBetweenStored || hasOneForeign)
}

// votes counts added samples by their distance from the nearest foreign neighbour.
type votes struct {
	oneSource int // It equals the shortest interval that either side has nearby, so both sides are on one grid.
	replicas  int // Otherwise, it is less than three quarters of the usual interval nearby.
	regular   int // The votes for replicas where the usual interval is also the shortest, as it is for scrapes.
	offCentre int // The regular votes that are too near for one source whose samples go to each side in turn.
}

// suggestReplicas needs no majority: if one replica has few samples, each gets a vote for replicas from one of its neighbours, and
// can get one for one source from the other.
func (v votes) suggestReplicas() bool { return v.replicas > 0 && 2*v.replicas >= v.oneSource }

func (v votes) proveReplicas() bool {
	return 2*v.regular >= v.replicas && (v.offCentre >= minOffCentre || v.regular >= minMidway)
}

func (m meeting) vote() (v votes) {
	for i, at := range m.added() {
		distance := min(m.distances(i))
		if distance == never {
			continue
		}
		storedShortest, storedMedian := intervalsAround(m.stored, at)
		importedShortest, importedMedian := intervalsAround(m.imported, i)
		shortest, usual := min(storedShortest, importedShortest), min(storedMedian, importedMedian)
		switch {
		case isOneStep(distance, shortest):
			v.oneSource++
		case isNear(distance, usual):
			v.replicas++
			if isOneStep(usual, shortest) {
				v.regular++
				if distance < shortest/5*2 {
					v.offCentre++
				}
			}
		}
	}
	return v
}

// never is the distance to a sample that does not exist.
const never = math.MaxInt64

// distances returns how far an added sample is from its neighbours among all samples, if they are foreign.
func (m meeting) distances(i int) (before, after int64) {
	t := m.imported[i]
	at, _ := slices.BinarySearch(m.stored, t)
	before, after = never, never
	if at > 0 && (i == 0 || m.stored[at-1] > m.imported[i-1]) {
		before = t - m.stored[at-1]
	}
	if at < len(m.stored) && (i == len(m.imported)-1 || m.stored[at] < m.imported[i+1]) {
		after = m.stored[at] - t
	}
	return before, after
}

// isDisplaced reports whether a foreign sample covers an added one. The import has at least two samples.
func (m meeting) isDisplaced(i int) bool {
	before, after := m.distances(i)
	last := len(m.imported) - 1
	previous, next := max(i, 1), min(i+1, last) // Beyond its ends, the import would continue with the same interval.
	stepBefore, stepAfter := m.imported[previous]-m.imported[previous-1], m.imported[next]-m.imported[next-1]
	if isNear(before, stepBefore) || isNear(after, stepAfter) {
		return true
	}
	// Where the interval changes, one of the import's own can be much shorter. The stored samples then show that there is no gap.
	if before != never && after != never {
		return mayBeCovered(m.stored, m.imported[i])
	}
	// With a long interval, the foreign sample that covers an end of the import can be beyond the margin. The other replica
	// probably has one there if it has one on the inner side. If not, a single scrape is missing.
	switch {
	case i == 0 && before == never:
		return after != never && isNear(OverlapMargin, stepAfter)
	case i == last && after == never:
		return before != never && isNear(OverlapMargin, stepBefore)
	}
	return false
}

// isNear reports whether a distance is less than three quarters of an interval.
func isNear(distance, interval int64) bool { return distance < interval-interval/4 }

// isOneStep reports whether a distance equals an interval, give or take a fifth for jitter.
func isOneStep(distance, interval int64) bool {
	return max(distance-interval, interval-distance) <= interval/5
}

// intervalsAround returns the least and the lower median of the five intervals around an index, or never if there is none.
func intervalsAround(times []int64, at int) (shortest, median int64) {
	var buffer [5]int64
	intervals := buffer[:0]
	for i := max(at-2, 1); i <= min(at+2, len(times)-1); i++ {
		intervals = append(intervals, times[i]-times[i-1])
	}
	if len(intervals) == 0 {
		return never, never
	}
	slices.Sort(intervals)
	return intervals[0], intervals[(len(intervals)-1)/2]
}

// sparseMargin replaces OverlapMargin for mayBeCovered. It holds minForInterval samples at intervals of up to two days.
const sparseMargin = 3 * 24 * 60 * 60 * 1000

// mayBeCovered reports whether an imported sample lies between two stored ones that are an ordinary interval apart, so that it fills
// no gap. It is then from another replica or an irregular event. If its batch has too few samples to show alternation, nothing tells which.
func mayBeCovered(stored []int64, t int64) bool {
	at, isStored := slices.BinarySearch(stored, t)
	if isStored || at == 0 || at == len(stored) {
		return false
	}
	shortest, usual := intervalsAround(stored, at)
	if isOneStep(usual, shortest) && isOneStep(t-stored[at-1], shortest) && isOneStep(stored[at]-t, shortest) {
		return false // It is a missing scrape, even if another is missing next to it.
	}
	around := stored[at] - stored[at-1]
	resembles := func(interval int64) bool { return 2*max(around, interval) < 3*min(around, interval) }
	resemblesPrevious := at > 1 && resembles(stored[at-1]-stored[at-2])
	resemblesNext := at+1 < len(stored) && resembles(stored[at+1]-stored[at])
	return resemblesPrevious || resemblesNext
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
