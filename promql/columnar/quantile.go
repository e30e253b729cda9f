package columnar

import (
	"math"
	"math/bits"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
)

// This file computes quantile_over_time for one window at a time. A quantile depends on two values, and selecting them takes
// linear time, whereas Prometheus sorts the window.

// isInvalidQuantile reports whether Prometheus warns about q.
func isInvalidQuantile(q float64) bool { return q < 0 || q > 1 || math.IsNaN(q) }

// selectingQuantiles returns quantile_over_time, with a quantile for each step of the query. It leaves invalid quantiles, and
// series with an unordered value, to sorting, which is Prometheus' function.
func selectingQuantiles(quantiles []float64, sorting windowFunction) windowFunction {
	if slices.ContainsFunc(quantiles, isInvalidQuantile) {
		return sorting
	}
	var window []float64
	return func(w *Windows, metric labels.Labels, values []float64) error {
		if slices.ContainsFunc(w.values, isUnordered) {
			return sorting(w, metric, values)
		}
		for i := range values {
			from, to := w.from[i], w.to[i]
			if from == to {
				continue
			}
			if err := w.visit(to - from); err != nil {
				return err
			}
			window = append(window[:0], w.values[from:to]...)
			values[i] = quantileOf(quantiles[w.focus.first+i], window)
		}
		return nil
	}
}

// isUnordered reports whether the operator < leaves the position of v open, as it does for NaN, and for -0 among zeros.
func isUnordered(v float64) bool { return math.IsNaN(v) || v == 0 && math.Signbit(v) }

// quantileOf interpolates as Prometheus does. It reorders values, which must not be empty.
func quantileOf(q float64, values []float64) float64 {
	rank := q * float64(len(values)-1)
	at, weight := int(rank), rank-math.Floor(rank)
	selectNth(values, at)
	lower, upper := values[at], values[at]
	if larger := values[at+1:]; len(larger) > 0 {
		upper = slices.Min(larger)
	}
	return interpolate(lower, upper, weight)
}

// interpolate returns a quantile between two neighbouring values. At an exact rank it ignores upper, which may be infinite.
// Identical values are returned unchanged, because their weighted parts could round or underflow.
func interpolate(lower, upper, weight float64) float64 {
	if weight == 0 || math.Float64bits(lower) == math.Float64bits(upper) {
		return lower
	}
	return lower*(1-weight) + upper*weight
}

// selectNth moves the value that sorting would put at index n there, with no larger value before it and no smaller one after it.
// It is quickselect. The number of rounds is limited, so that no input takes quadratic time.
func selectNth(values []float64, n int) {
	const fewValues = 12
	for rounds := 2 * bits.Len(uint(len(values))); rounds > 0 && len(values) > fewValues; rounds-- {
		if cut := partition(values); n < cut {
			values = values[:cut]
		} else {
			values, n = values[cut:], n-cut
		}
	}
	slices.Sort(values)
}

// partition reorders at least three values, so that none before the returned index is larger than any from there on.
// It is Hoare's scheme, which also halves a run of equal values.
func partition(values []float64) int {
	a, b, c := values[len(values)/4], values[len(values)/2], values[len(values)*3/4]
	pivot := max(min(a, b), min(max(a, b), c)) // Their median.
	for i, j := 0, len(values)-1; ; i, j = i+1, j-1 {
		for values[i] < pivot {
			i++
		}
		for values[j] > pivot {
			j--
		}
		if i >= j {
			return i
		}
		values[i], values[j] = values[j], values[i]
	}
}
