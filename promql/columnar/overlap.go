package columnar

import (
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/util/kahansum"
)

// This file lets overlapping windows share their work. With a range of a day and a step of ten minutes, each sample is in 144 windows.
//
// Consecutive windows that contain a common point are cut there. Their left parts are accumulated from that point backwards, and
// their right parts forwards, so each sample is visited at most twice. A running total that subtracts old samples would be simpler,
// but one large value would spoil its precision long after leaving the window. Here, a result depends only on its own samples.

const (
	// Sharing requires that the average window has so many samples, and that the average sample is in so many windows.
	minSharedWindow, minOverlap = 64, 4
	// Sums and squares of such magnitudes neither overflow nor underflow.
	minOrdinary, maxOrdinary = 1e-100, 1e100
)

// withSharing returns a function that shares work where it can, and otherwise calls separate, which implements the named function.
func withSharing(name string, scalars [][]float64, separate windowFunction) windowFunction {
	shared := sharedFunction(name, scalars)
	if shared == nil {
		return separate
	}
	return func(w *Windows, metric labels.Labels, values []float64) error {
		if !w.overlapEnough() {
			return separate(w, metric, values)
		}
		if err := shared(w, metric, values); err != nil {
			return err
		}
		if !slices.ContainsFunc(w.values, isSpecial) {
			return nil
		}
		// Only the windows with a special value are computed again. A windowFunction leaves the values of empty windows unchanged.
		ends := w.to
		defer func() { w.to = ends }()
		w.to = w.endsOfSpecialWindows()
		return separate(w, metric, values)
	}
}

// endsOfSpecialWindows returns a copy of w.to in which the windows without a special value are empty.
func (w *Windows) endsOfSpecialWindows() []int32 {
	ends := slices.Clone(w.from)
	var next int32 // The window has no special value before this sample.
	for i, to := range w.to {
		next = max(next, w.from[i])
		for next < to && !isSpecial(w.values[next]) {
			next++
		}
		if next < to {
			ends[i] = to
		}
	}
	return ends
}

func sharedFunction(name string, scalars [][]float64) windowFunction {
	switch name {
	case "sum_over_time":
		return combining(newPartialSum, partialSum.plus, func(p partialSum) float64 { return p.sum + p.compensation })
	case "avg_over_time":
		return combining(newPartialSum, partialSum.plus, partialSum.mean)
	case "min_over_time":
		return sharedExtreme(minOf)
	case "max_over_time":
		return sharedExtreme(maxOf)
	case "stdvar_over_time":
		return combining(newPartialVariance, partialVariance.plus, partialVariance.variance)
	case "stddev_over_time":
		return combining(newPartialVariance, partialVariance.plus, func(p partialVariance) float64 { return math.Sqrt(p.variance()) })
	case "quantile_over_time":
		if !slices.ContainsFunc(scalars[0], isInvalidQuantile) {
			return (&sortedWindow{quantiles: scalars[0]}).compute
		}
	}
	return nil
}

func (w *Windows) overlapEnough() bool {
	if w.widened || w.Length < minOverlap*w.Step {
		return false
	}
	total := 0
	for i, from := range w.from {
		total += int(w.to[i] - from)
	}
	return total >= minSharedWindow*w.Steps && total >= minOverlap*len(w.values)
}

// isSpecial reports whether v could make a result depend on the order of operations by more than rounding. That includes -0.
// NaN and infinities, which recorded ratios often have, give the same result in any order.
func isSpecial(v float64) bool {
	magnitude := math.Abs(v)
	if magnitude < minOrdinary {
		return math.Float64bits(v) != 0
	}
	return magnitude > maxOrdinary && !math.IsInf(v, 0)
}

// sharedExtreme shares minOf or maxOf. They also combine the parts, because they ignore NaN, unlike math.Min and math.Max.
func sharedExtreme(of func([]float64) float64) windowFunction {
	pair := make([]float64, 2)
	plus := func(a, b float64) float64 {
		pair[0], pair[1] = a, b
		return of(pair)
	}
	return combining(of, plus, func(v float64) float64 { return v })
}

// combining returns a function that builds its windows from partial results. of is called with at least one value.
func combining[P any](of func([]float64) P, plus func(P, P) P, result func(P) float64) windowFunction {
	var lefts []P // By step.
	return func(w *Windows, _ labels.Labels, values []float64) error {
		extend := func(p P, from, to int32) P {
			if from == to {
				return p
			}
			return plus(p, of(w.values[from:to]))
		}
		lefts = slices.Grow(lefts[:0], len(values))[:len(values)]
		for first := 0; first < len(values); {
			cut := w.to[first]
			if w.from[first] == cut {
				first++
				continue
			}
			end, _ := slices.BinarySearch(w.from, cut) // The windows up to end contain the sample before the cut.
			if err := w.visit(w.to[end-1] - w.from[first]); err != nil {
				return err
			}
			lefts[end-1] = of(w.values[w.from[end-1]:cut])
			for i := end - 2; i >= first; i-- {
				lefts[i] = extend(lefts[i+1], w.from[i], w.from[i+1])
			}
			var right P
			for i := first; i < end; i++ {
				switch {
				case w.to[i] == cut:
					values[i] = result(lefts[i])
					continue
				case w.to[i-1] == cut:
					right = of(w.values[cut:w.to[i]])
				default:
					right = extend(right, w.to[i-1], w.to[i])
				}
				values[i] = result(plus(lefts[i], right))
			}
			first = end
		}
		return nil
	}
}

// partialSum is a compensated sum.
type partialSum struct{ sum, compensation, count float64 }

func newPartialSum(values []float64) partialSum {
	p := partialSum{count: float64(len(values))}
	for _, v := range values {
		p.add(v)
	}
	return p
}

// add leaves the count unchanged.
func (p *partialSum) add(v float64) { p.sum, p.compensation = kahansum.Inc(v, p.sum, p.compensation) }

func (p partialSum) plus(o partialSum) partialSum {
	p.add(o.sum)
	p.compensation += o.compensation
	p.count += o.count
	return p
}

// mean corrects the quotient by its remainder, so that the mean of a constant is that constant, however the window was cut.
func (p partialSum) mean() float64 {
	quotient := p.sum / p.count
	if math.IsInf(quotient, 0) {
		return quotient
	}
	return quotient + (math.FMA(-quotient, p.count, p.sum)+p.compensation)/p.count
}

// partialVariance holds the squared deviations of some values from their mean. That mean is base + offset, where base is one
// of the values, so small deviations of large values keep their precision, and those of a constant are 0.
type partialVariance struct {
	base, offset float64
	squares      partialSum
}

func newPartialVariance(values []float64) partialVariance {
	offsets := partialSum{count: float64(len(values))}
	for _, v := range values {
		offsets.add(v - values[0])
	}
	p := partialVariance{base: values[0], offset: offsets.mean(), squares: partialSum{count: offsets.count}}
	for _, v := range values {
		deviation := v - p.base - p.offset
		p.squares.add(deviation * deviation)
	}
	return p
}

func (p partialVariance) plus(o partialVariance) partialVariance {
	distance := (o.base - p.base) + (o.offset - p.offset) // Between the means.
	weight := o.squares.count / (p.squares.count + o.squares.count)
	p.offset += distance * weight
	p.squares.add(distance * distance * weight * p.squares.count)
	p.squares = p.squares.plus(o.squares)
	return p
}

func (p partialVariance) variance() float64 { return p.squares.mean() }

// sortedWindow computes quantile_over_time. At each step, it sorts only the values that enter or leave the window.
type sortedWindow struct {
	quantiles       []float64 // By step of the query.
	sorted, changed []float64
}

func (s *sortedWindow) compute(w *Windows, _ labels.Labels, values []float64) error {
	s.sorted = s.sorted[:0]
	var from, to int32
	for i := range values {
		s.sorted = removeSorted(s.sorted, s.sort(w.values[from:min(w.from[i], to)]))
		s.sorted = insertSorted(s.sorted, s.sort(w.values[max(w.from[i], to):w.to[i]]))
		from, to = w.from[i], w.to[i]
		if from == to {
			continue
		}
		if err := w.visit(to - from); err != nil { // That many values may have moved.
			return err
		}
		rank := s.quantiles[w.focus.first+i] * float64(len(s.sorted)-1)
		weight := rank - math.Floor(rank)
		values[i] = interpolate(s.sorted[int(rank)], s.sorted[min(int(rank)+1, len(s.sorted)-1)], weight)
	}
	return nil
}

// sort returns a sorted copy, which is valid until the next call. NaN comes first, as in Prometheus.
func (s *sortedWindow) sort(values []float64) []float64 {
	s.changed = append(s.changed[:0], values...)
	for i, v := range s.changed {
		if v == 0 {
			s.changed[i] = 0 // removeSorted cannot tell -0 from 0, so a -0 could outlast its windows.
		}
	}
	slices.Sort(s.changed)
	return s.changed
}

// removeSorted removes some of its values from list. Both are sorted.
func removeSorted(list, values []float64) []float64 {
	kept, rest := list[:0], list
	for _, v := range values {
		at, _ := slices.BinarySearch(rest, v)
		kept, rest = append(kept, rest[:at]...), rest[at+1:]
	}
	return append(kept, rest...)
}
