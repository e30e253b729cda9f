package compactor

import (
	"fmt"
	"math"
	"testing"
	"time"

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

// Each file has one byte per millisecond, of which a random range is deleted. A cutoff must keep the visible bytes that fit.
func TestSizeCutoffModel(t *testing.T) {
	const size = 10_000
	r := seed.Rand(t)
	for range 500 {
		var files plan.SizedFiles
		var visible [][2]int64
		for range 1 + r.IntN(3) {
			f := &catalog.File{}
			f.MinT = r.Int64N(3) * size
			f.MaxT, f.Size = f.MinT+size-1, size
			from := r.Int64N(size)
			to := from + r.Int64N(size-from)
			files = append(files, plan.SizedFile{File: f, Hidden: float64(to-from) / size})
			visible = append(visible, [2]int64{f.MinT, f.MinT + from}, [2]int64{f.MinT + to, f.MaxT + 1})
		}
		budget := r.Int64N(2 * size)
		cutoff := files.Cutoff(budget, time.UnixMilli(4*size))
		var all, kept int64
		for _, v := range visible {
			all, kept = all+v[1]-v[0], kept+max(v[1]-max(v[0], cutoff+1), 0)
		}
		if kept < min(all, budget)*99/100-20 {
			t.Fatalf("a budget of %d keeps %d bytes of %v", budget, kept, visible)
		}
	}
}

func TestSizeGuardCountsExpiredAndDeletedRowsOnce(t *testing.T) {
	y := newTestNode(t, nil)
	y.addRandomDay(9, 1000)
	f := y.rig.Live(catalog.Samples)[0]
	limitTo := func(bytes int64) {
		y.rebuild(func(o *Options) { o.SizeLimits, o.MaxExpireShare = map[series.Tenant]int64{WholeStore: bytes}, 0.5 })
	}
	limitTo(f.Size * 7 / 10)
	y.must(y.Expire(t.Context(), y.now))
	y.rig.Edit(catalog.Edit{Tombstones: []catalog.Tombstone{{
		ID: "delete", Tenant: "default", Cause: catalog.Deleted, Created: 1,
		Matchers: compacttest.Selector(t, "__name__", "m"), MinT: math.MinInt64, MaxT: (f.MinT + f.MaxT) / 2,
	}}})
	limitTo(f.Size / 10)
	y.wantChangeRefused()
}
