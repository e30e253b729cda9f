package compactor

import (
	"math/rand/v2"
	"testing"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// addHistory adds a file with four series, which have one sample on each of the days before today.
func (y *testNode) addHistory(u plan.Unit, level, days int) {
	from := y.now.UnixMilli() - int64(days)*series.DayMillis
	y.rig.Add(u, level, randomSeries(rand.New(rand.NewPCG(1, 1)), from, series.DayMillis, days))
}

func TestALaterRuleDownsamplesTheOpenCentury(t *testing.T) {
	const days, recent = 3000, 31 // May is not due yet.
	for keep, raw := range map[bool]int64{true: days, false: recent} {
		rule := plan.Rule{Tenant: "default", Resolution: 3_600_000, After: 20 * series.DayMillis, KeepSamples: keep}
		y := newTestNode(t, func(o *Options) { o.Rules, o.DutyUnderLoad = []plan.Rule{rule}, 1 })
		y.executor, y.plan = y.merger, plan.Make
		y.addHistory(series.UnitOf(series.UnitCentury, series.Day(y.now.UnixMilli())), 7, days)
		for range 3 {
			y.must(y.Settle(t.Context()))
			y.now = y.now.Add(hours)
		}
		rows := map[manifest.Kind]int64{}
		for f := range y.catalog.Snapshot().All() {
			rows[f.Kind] += f.Rows
		}
		if rows[rule.Kind()] != 4*(days-recent) || rows[manifest.Samples] != 4*raw {
			t.Errorf("keep_samples %v: rows %v", keep, rows)
		}
	}
}

func TestBacklogCountsWorkBehindQuarantinedFiles(t *testing.T) {
	y := newTestNode(t, nil)
	y.plan = plan.Make
	files := y.add(y.on(3, 3), y.on(3, 3))
	y.now = y.now.Add(hours)
	y.must(y.catalog.Quarantine(t.Context(), files[0].ID, "test"))
	jobs, err := y.Planned(t.Context())
	if got := y.Status().Backlog; err != nil || len(jobs) > 0 || got != (Backlog{Jobs: 1, Bytes: 200}) {
		t.Errorf("jobs %v, backlog %+v, error %v", jobs, got, err)
	}
}
