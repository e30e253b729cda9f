package columnar

import (
	"cmp"
	"iter"
	"math"
	"slices"
)

// This file has the spans of rows. A pod that lives for half an hour has values at a few of a week's steps. Its row covers only
// those, and no node visits the others, so memory and time follow the samples.

// span is the steps from first up to, but not including, end.
type span struct{ first, end int }

func (s span) len() int { return max(s.end-s.first, 0) }

func (s span) intersect(o span) span { return span{max(s.first, o.first), min(s.end, o.end)} }

// hull returns the shortest span that contains both.
func (s span) hull(o span) span {
	switch {
	case o.len() == 0:
		return s
	case s.len() == 0:
		return o
	}
	return span{min(s.first, o.first), max(s.end, o.end)}
}

// grownTo returns a span that contains s and o, within a grid of so many steps. It doubles, so that repeated growth takes linear time.
func (s span) grownTo(o span, steps int) span {
	grown := s.hull(o)
	if s.len() > 0 && grown.first < s.first {
		grown.first = max(min(grown.first, s.first-s.len()), 0)
	}
	if s.len() > 0 && grown.end > s.end {
		grown.end = min(max(grown.end, s.end+s.len()), steps)
	}
	return grown
}

// widened takes one item for each step of from, and returns one for each step of to, which contains from.
func widened[T any](items []T, from, to span, blank T) []T {
	if from == to {
		return items
	}
	wider := slices.Repeat([]T{blank}, to.len())
	if len(items) > 0 {
		copy(wider[from.first-to.first:], items)
	}
	return wider
}

func (r *Row) span() span { return span{r.First, r.First + len(r.Values)} }

// within returns the values of a span that the row covers.
func (r *Row) within(s span) []float64 { return r.Values[s.first-r.First : s.end-r.First] }

// at returns the value at any step.
func (r *Row) at(step int) float64 {
	if i := step - r.First; i >= 0 && i < len(r.Values) {
		return r.Values[i]
	}
	return absentValue
}

// trim removes the absent values at both ends.
func (r *Row) trim() {
	for len(r.Values) > 0 && isAbsent(r.Values[len(r.Values)-1]) {
		r.Values = r.Values[:len(r.Values)-1]
	}
	for len(r.Values) > 0 && isAbsent(r.Values[0]) {
		r.First++
		r.Values = r.Values[1:]
	}
}

// stepSet is a set of steps. The zero value is empty.
type stepSet struct {
	span    span
	members []bool
}

func (s *stepSet) has(step int) bool {
	i := step - s.span.first
	return i >= 0 && i < len(s.members) && s.members[i]
}

// add adds the steps at which r has a value, and reports whether the set already had any of them.
func (s *stepSet) add(r *Row, g Grid) (overlaps bool) {
	grown := s.span.grownTo(r.span(), g.Steps)
	s.members, s.span = widened(s.members, s.span, grown, false), grown
	offset := r.First - grown.first
	for i, v := range r.Values {
		if !isAbsent(v) {
			overlaps = overlaps || s.members[offset+i]
			s.members[offset+i] = true
		}
	}
	return overlaps
}

// hull returns the span of the rows with the given indexes.
func (r *Rows) hull(indexes []int) (all span) {
	for _, i := range indexes {
		all = all.hull(r.List[i].span())
	}
	return all
}

// byStep yields each step in the hull of some rows, with the indexes of those that cover it. They are in ascending order,
// on which the choice between equal values depends.
func (r *Rows) byStep(indexes []int) iter.Seq2[int, []int] {
	return func(yield func(int, []int) bool) {
		waiting := slices.Clone(indexes)
		slices.SortFunc(waiting, func(a, b int) int { return cmp.Or(r.List[a].First-r.List[b].First, a-b) })
		var active []int
		all := r.hull(indexes)
		for step := all.first; step < all.end; {
			active = slices.DeleteFunc(active, func(i int) bool { return r.List[i].span().end <= step })
			starting := 0
			for starting < len(waiting) && r.List[waiting[starting]].First == step {
				starting++
			}
			active, waiting = insertSorted(active, waiting[:starting]), waiting[starting:]

			nextChange := math.MaxInt
			if len(waiting) > 0 {
				nextChange = r.List[waiting[0]].First
			}
			for _, i := range active {
				nextChange = min(nextChange, r.List[i].span().end)
			}
			for ; step < nextChange; step++ {
				if !yield(step, active) {
					return
				}
			}
		}
	}
}

// insertSorted merges more into list. Both are sorted.
func insertSorted[T cmp.Ordered](list, more []T) []T {
	end := len(list)
	list = append(list, more...)
	for i, v := range slices.Backward(more) {
		at, _ := slices.BinarySearch(list[:end], v)
		copy(list[at+i+1:], list[at:end])
		list[at+i], end = v, at
	}
	return list
}

// stepsBetween returns the steps i of a grid for which start + i*step is in minT … maxT. With a step of 0, it returns all.
func stepsBetween(start, step int64, steps int, minT, maxT int64) span {
	if step == 0 || steps == 1 {
		return span{0, steps}
	}
	stepsUntil := func(t int64) int {
		if t < start {
			return 0
		}
		return int(min((t-start)/step+1, int64(steps)))
	}
	return span{stepsUntil(minT - 1), stepsUntil(maxT)}
}
