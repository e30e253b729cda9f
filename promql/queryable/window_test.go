package queryable

import (
	"testing"
	"time"

	"herringbone/storage/aggregate"
)

func TestRawDeltasCountNextToAggregates(t *testing.T) {
	for useStarts, want := range map[bool]struct{ increase, irate float64 }{
		true:  {increase: 100 + 4*3, irate: 3 / seconds(10)},
		false: {increase: 100 + 3, irate: 0},
	} {
		d := &Downsampled{Aggregates: aggregate.Buckets{
			Ends: []int64{100}, Counts: []int64{2}, FirstTimes: []int64{10}, LastTimes: []int64{90},
			Firsts: []float64{0}, Lasts: []float64{100}, Increases: []float64{100},
		}}
		d.Samples.AppendFloat(105, staleValue, 0)
		for at := int64(120); at <= 150; at += 10 {
			d.Samples.AppendFloat(at, 3, at-10)
		}
		var w Window
		w.Reset(d, &Choice{UseStarts: useStarts, Range: 150 * time.Millisecond})
		w.MoveTo(0, 150)
		if got, _ := w.extrapolated(true, false); got != want.increase {
			t.Errorf("increase with start timestamps %v: got %v, want %v", useStarts, got, want.increase)
		}
		if got, _ := w.latestRate(); got != want.irate {
			t.Errorf("irate with start timestamps %v: got %v, want %v", useStarts, got, want.irate)
		}
	}
}
