package aggregate

import (
	"math"
	"testing"

	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
)

func TestStartResets(t *testing.T) {
	t.Parallel()
	stale := math.Float64frombits(value.StaleNaN)
	for name, c := range map[string]struct {
		starts []int64 // Of samples at 10, 20, 30 and so on.
		values []float64
		want   bool
	}{
		"no samples":                    {nil, nil, false},
		"no start timestamps":           {[]int64{0, 0}, []float64{1, 2}, false},
		"one sample without a start":    {[]int64{0}, []float64{1}, false},
		"cumulative":                    {[]int64{5, 5, 5}, []float64{1, 2, 3}, false},
		"unknown start":                 {[]int64{10, 10, 10}, []float64{1, 2, 3}, false},
		"start at each sample":          {[]int64{10, 20, 30}, []float64{1, 2, 3}, false},
		"start that jitters":            {[]int64{5, 6, 4}, []float64{1, 2, 3}, false},
		"start at a sample without one": {[]int64{0, 10, 10}, []float64{1, 2, 3}, false},
		"restart with a lower value":    {[]int64{5, 5, 25}, []float64{1, 2, 1}, false},
		"lower value after staleness":   {[]int64{5, 5, 0, 35}, []float64{1, 2, stale, 1}, false},
		"restart with the same value":   {[]int64{5, 5, 25}, []float64{1, 2, 2}, true},
		"restart with a higher value":   {[]int64{5, 5, 25, 25}, []float64{1, 2, 3, 4}, true},
		"restart before a stale marker": {[]int64{5, 5, 0, 25}, []float64{1, 2, stale, 3}, true},
		"restart with the first start":  {[]int64{0, 0, 25}, []float64{1, 2, 3}, true},
		"restart of an idle counter":    {[]int64{5, 5, 25}, []float64{0, 0, 0}, false},
		"steady deltas":                 {[]int64{5, 10, 20}, []float64{3, 3, 3}, true},
		"falling deltas":                {[]int64{5, 10, 20}, []float64{3, 2, 1}, true},
		"one delta":                     {[]int64{5}, []float64{3}, true},
	} {
		var whole, inParts StartResets
		var all series.Samples
		for i, v := range c.values {
			var one series.Samples
			one.AppendFloat(int64(10*(i+1)), v, c.starts[i])
			inParts.Add(&one)
			all.AppendRange(&one, 0, 1)
		}
		whole.Add(&all)
		if whole.NeedsSamples() != c.want || inParts.NeedsSamples() != c.want {
			t.Errorf("%s: got %v, and %v in parts; want %v", name, whole.NeedsSamples(), inParts.NeedsSamples(), c.want)
		}
	}
}
