package queryable

import (
	"testing"

	"github.com/prometheus/prometheus/model/histogram"

	"herringbone/internal/seed"
)

// What has grown has no reset by Prometheus' own comparison, whatever the buckets are.
func TestGrownHistogramsHaveNoReset(t *testing.T) {
	rng := seed.Rand(t)
	random := func(before *histogram.FloatHistogram) *histogram.FloatHistogram {
		h := &histogram.FloatHistogram{Schema: int32(rng.IntN(3)), ZeroThreshold: []float64{0, 0.001, 3}[rng.IntN(3)], ZeroCount: float64(rng.IntN(3))}
		if before != nil && rng.IntN(4) > 0 {
			h = before.Copy()
			h.ZeroCount += float64(rng.IntN(4)) - 0.5
		}
		if h.PositiveSpans == nil {
			h.PositiveSpans = []histogram.Span{{Offset: int32(rng.IntN(3)), Length: 2}, {Offset: int32(rng.IntN(3)), Length: 1}}
			h.PositiveBuckets = make([]float64, 3)
		}
		h.Count = h.ZeroCount
		for i := range h.PositiveBuckets {
			h.PositiveBuckets[i] += float64(rng.IntN(5)) - 0.5
			h.Count += h.PositiveBuckets[i]
		}
		return h
	}
	same := 0
	for range 20_000 {
		previous := random(nil)
		current := random(previous)
		if !grown(previous, current) {
			continue
		}
		if same++; current.DetectReset(previous) {
			t.Fatalf("a reset from %v to %v", previous, current)
		}
	}
	if same < 1000 {
		t.Errorf("only %d histograms have grown", same)
	}
}
