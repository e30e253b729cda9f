package compactor

import (
	"fmt"
	"math"
	"testing"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/seed"
	"herringbone/storage/series"
)

// The model counts visible rows one by one. Whatever has been deleted, the guard must not estimate a much smaller loss.
func TestPeriodGuardModel(t *testing.T) {
	const samples, step = 50, series.DayMillis / 50
	r := seed.Rand(t)
	for _, days := range []int64{1, 1, 2, 5, 40, 40} {
		y := newTestNode(t, nil)
		first := series.Day(y.now.UnixMilli()) - days
		at := func(k int64) int64 { return first*series.DayMillis + k*step }
		for d := range days {
			y.rig.Add(plan.Unit{Day: first + d, Days: 1}, plan.LevelDay, randomSeries(r, at(d*samples), step, samples))
		}
		horizons := func(ruled, others int64) []plan.Horizon {
			return []plan.Horizon{{Rule: "rule", Matchers: compacttest.Selector(t, "i", "0"), MaxT: ruled}, {Rule: "default", MaxT: others}}
		}
		visible := [4]int64{days * samples, days * samples, days * samples, days * samples} // Per series. Later rows are deleted.
		for round := range 12 {
			i := round % 4
			visible[i] = min(visible[i], 15+r.Int64N(visible[i])/2)
			y.rig.Edit(catalog.Edit{Tombstones: []catalog.Tombstone{{
				ID: fmt.Sprint("delete", round), Tenant: "default", Cause: catalog.Deleted, Created: 1,
				Matchers: compacttest.Selector(t, "i", fmt.Sprint(i)), MinT: at(visible[i]), MaxT: math.MaxInt64,
			}}})
			ruled, others := r.Int64N(2*visible[0]), r.Int64N(2*visible[1])
			lost := min(ruled, visible[0]) + min(others, visible[1]) + min(others, visible[2]) + min(others, visible[3])
			want := float64(lost) / float64(visible[0]+visible[1]+visible[2]+visible[3])
			got, err := expiredByPeriods(t.Context(), y.bucket, y.catalog.Snapshot(), "default",
				horizons(math.MinInt64, math.MinInt64), horizons(at(ruled)-1, at(others)-1))
			if y.must(err); got < want-1.0/changeSampleSize || days == 40 && round == 0 && got > want+0.25 {
				t.Errorf("%d days, round %d: estimated %.2f, but %.2f of the visible rows expire", days, round, got, want)
			}
		}
	}
}

func TestPeriodGuardLooksPastExpiredFiles(t *testing.T) {
	y := newTestNode(t, nil)
	for ago := range int64(20) {
		y.addRandomDay(10+ago, 1000)
	}
	y.addRandomDay(3, 2)
	horizons := func(days int64) []plan.Horizon {
		return []plan.Horizon{{Rule: "rule", Matchers: compacttest.Selector(t, "__name__", "m"), MaxT: y.now.UnixMilli() - days*series.DayMillis}, {Rule: "default", MaxT: math.MinInt64}}
	}
	got, err := expiredByPeriods(t.Context(), y.bucket, y.catalog.Snapshot(), "default", horizons(5), horizons(1))
	if y.must(err); got != 1 {
		t.Errorf("estimated %.2f, but all visible rows expire", got)
	}
}
