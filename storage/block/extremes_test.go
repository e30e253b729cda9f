package block

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// unchanging are samples of the histogram of an endpoint that nobody calls any more.
func unchanging(rows, buckets int) *series.Samples {
	h := &histogram.Histogram{
		Schema: 3, Count: 2 * uint64(buckets), Sum: 41.5, PositiveSpans: []histogram.Span{{Offset: -20, Length: uint32(buckets)}},
		PositiveBuckets: make([]int64, buckets),
	}
	h.PositiveBuckets[0] = 2
	s := &series.Samples{}
	for i := range rows {
		s.AppendHistogram(series.Histogram{T: start + int64(i)*15_000, H: h})
	}
	return s
}

// A reader takes sizes that no writer makes for damage. These are the extremes of what
// one makes: what compresses best, and what is longest.
func TestExtremesOpen(t *testing.T) {
	equal, alike := &series.Samples{}, make([]one, 20_000)
	for i := range maxRows {
		equal.AppendFloat(int64(i)*fiveMinutes, 0, 1)
	}
	for i := range alike {
		alike[i] = one{labels.FromStrings("__name__", "m", "i", fmt.Sprintf("%06d", i)), floats(1, 1)}
	}
	m := labels.FromStrings("__name__", "m")
	tests := map[string]struct {
		o   Options
		all []one
	}{
		"histograms that do not change": {LevelOptions(0), []one{{m, unchanging(5760, 160)}}},
		"a histogram of equal buckets":  {LevelOptions(0), []one{{m, unchanging(1, 200_000)}}},
		"the longest page":              {Options{PageRows: maxRows}, []one{{m, equal}}},
		"many series that are alike":    {LevelOptions(0), alike},
		"the longest label":             {LevelOptions(0), []one{{labels.FromStrings("__name__", "m", "l", strings.Repeat("x", 1<<24-1)), floats(1, 1)}}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			f := write(t, tt.o, tt.all)
			checkAll(t, f, tt.all)
			if _, err := f.open(t).Layout(context.Background()); err != nil {
				t.Error(err)
			}
		})
	}
	t.Run("aggregates that do not change", func(t *testing.T) {
		a := &aggregate.Buckets{}
		aggregate.Append(a, &series.Samples{Times: equal.Times[:1<<16], Values: equal.Values[:1<<16]}, fiveMinutes)
		f := writeAggregates(t, Options{PageRows: maxRows}, []oneAggregated{{m, a}})
		checkAggregates(t, f, []oneAggregated{{m, a}})
	})
}
