package columnar

import (
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/util/kahansum"
)

// This file adds and subtracts histograms in the common case that no bucket has to be inserted or merged. The results have the
// same bits as those of Prometheus' methods, which search for every bucket and take several times as long.

func sameBoundaries(a, b *histogram.FloatHistogram) bool {
	return a.Schema == b.Schema && a.ZeroThreshold == b.ZeroThreshold && slices.Equal(a.CustomValues, b.CustomValues)
}

// hasPlainBuckets reports whether all buckets of h are positive and lie beyond the zero bucket. Prometheus ignores those within it.
func hasPlainBuckets(h *histogram.FloatHistogram) bool {
	switch {
	case len(h.NegativeSpans) > 0:
		return false
	case len(h.PositiveSpans) == 0:
		return true
	case h.UsesCustomBuckets():
		return true
	}
	// The upper bound of bucket i is 2^(i × 2^-schema). This rounds the exponent down.
	exponent := int(h.PositiveSpans[0].Offset) << max(-h.Schema, 0) >> max(h.Schema, 0)
	return math.Ldexp(1, exponent) > h.ZeroThreshold
}

// subtract is h.Sub(other) for histograms with the same boundaries. It may leave the hint unchanged.
func subtract(h, other *histogram.FloatHistogram) error {
	if !hasPlainBuckets(other) || !slices.Equal(h.PositiveSpans, other.PositiveSpans) {
		_, _, _, err := h.Sub(other)
		return err
	}
	h.Count -= other.Count
	h.Sum -= other.Sum
	h.ZeroCount -= other.ZeroCount
	buckets := h.PositiveBuckets[:len(other.PositiveBuckets)]
	for i, n := range other.PositiveBuckets {
		buckets[i] -= n
	}
	return nil
}

// addInPlace is sum.KahanAdd(h, c) if sum already has all buckets of h. Otherwise it changes nothing, and returns false.
func addInPlace(sum, c, h *histogram.FloatHistogram) bool {
	compatible := sum.CounterResetHint == h.CounterResetHint && sameBoundaries(sum, h)
	if !compatible || !hasPlainBuckets(h) || !hasPlainBuckets(sum) {
		return false
	}
	positions, ok := locateSpans(make([]int, 0, 32), h.PositiveSpans, sum.PositiveSpans)
	if !ok {
		return false
	}
	sum.Count, c.Count = kahansum.Inc(h.Count, sum.Count, c.Count)
	sum.Sum, c.Sum = kahansum.Inc(h.Sum, sum.Sum, c.Sum)
	sum.ZeroCount, c.ZeroCount = kahansum.Inc(h.ZeroCount, sum.ZeroCount, c.ZeroCount)
	rest := h.PositiveBuckets
	for k, at := range positions {
		counts := rest[:h.PositiveSpans[k].Length]
		totals, compensations := sum.PositiveBuckets[at:][:len(counts)], c.PositiveBuckets[at:][:len(counts)]
		for i, n := range counts {
			totals[i], compensations[i] = kahansum.Inc(n, totals[i], compensations[i])
		}
		rest = rest[len(counts):]
	}
	return true
}

// locateSpans appends, for each of spans, the position of its first bucket among the buckets of within. It returns false if any
// bucket is missing there.
func locateSpans(positions []int, spans, within []histogram.Span) ([]int, bool) {
	// The latest run of consecutive buckets in within has the indexes from runStart up to runEnd, and ends at this position.
	var runStart, runEnd, position, end int
	for _, s := range spans {
		start := end + int(s.Offset)
		end = start + int(s.Length)
		for len(within) > 0 && (position == 0 || runEnd < end) {
			if within[0].Offset != 0 {
				runStart = runEnd + int(within[0].Offset)
			}
			runEnd += int(within[0].Offset) + int(within[0].Length)
			position += int(within[0].Length)
			within = within[1:]
		}
		if start < runStart || end > runEnd {
			return nil, false
		}
		positions = append(positions, position-(runEnd-start))
	}
	return positions, true
}
