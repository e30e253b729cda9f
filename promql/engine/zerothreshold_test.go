package engine

import (
	"math"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// withThreshold stores two histogram series for an hour. Every third sample of one has the given zero threshold.
func withThreshold(t *testing.T, threshold float64) *queryable.Queryable {
	t.Helper()
	const samples = 60
	b := &series.Batch{}
	for _, id := range []string{"broken", "intact"} {
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "h", "id", id)), Histograms: samples})
		for i := range int64(samples) {
			h := &histogram.Histogram{Count: uint64(i), PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{i}}
			if id == "broken" && i%3 == 0 {
				h.ZeroThreshold = threshold
			}
			b.Histograms = append(b.Histograms, series.Histogram{T: i * 60_000, H: h})
		}
	}
	m := &seriestest.Memory{}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	return queryable.New(m, series.DefaultTenant, 0)
}

func TestStoredNaNZeroThresholdIsReadAsZero(t *testing.T) {
	stored, reference := withThreshold(t, math.NaN()), withThreshold(t, 0)
	for _, text := range []string{"histogram_quantile(0.9, sum(rate(h[5m])))", "sum(h)", "histogram_count(increase(h[5m]))", "h - h offset 1m", "resets(h[5m])"} {
		for _, columnar := range []bool{false, true} {
			_, got := ask(t, stored, text, columnar, 1e6, nil)
			_, want := ask(t, reference, text, columnar, 1e6, nil)
			if got.Err != nil || len(got.Value.(prom.Matrix)) == 0 {
				t.Fatalf("%s, columnar %t: %v", text, columnar, got)
			}
			if diff := querytest.Difference(want, got, querytest.Near); diff != "" {
				t.Errorf("%s, columnar %t (-want +got):\n%s", text, columnar, diff)
			}
		}
	}
}
