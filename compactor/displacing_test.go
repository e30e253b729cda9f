package compactor

import (
	"fmt"
	"testing"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestAFullStoreFreesExpiredRowsFirst(t *testing.T) {
	const days, seriesPerFile, perSeries = expiryChecksPerPlan + 2, 12, 200
	for name, c := range map[string]struct {
		scope          series.Tenant
		percent        int64  // Of the limit that the files use.
		expired        string // The series that a rule expires.
		rewrites, cuts bool
	}{
		"there is room":              {percent: 70, expired: "0|1|2"},
		"above 75%":                  {percent: 78, expired: "0|1", rewrites: true},
		"the cutoff waits":           {percent: 86, expired: "0|1|2", rewrites: true},
		"a tenant's cutoff waits":    {scope: compacttest.Tenant, percent: 86, expired: "0|1|2", rewrites: true},
		"under a tenth has expired":  {percent: 83, expired: "0", cuts: true},
		"the cutoff advances at 90%": {percent: 95, expired: "0|1|2", rewrites: true, cuts: true},
	} {
		t.Run(name, func(t *testing.T) {
			y, r := newTestNode(t, nil), seed.Rand(t)
			for i := range int64(days) {
				day := plan.Unit{Day: series.Day(y.now.UnixMilli()) - 100 + i, Days: 1}
				var all []compacttest.Series
				for k := range seriesPerFile {
					var samples series.Samples
					for n := range int64(perSeries) {
						samples.AppendFloat(day.First()+n*series.DayMillis/perSeries, r.NormFloat64(), 0)
					}
					all = append(all, compacttest.Series{Labels: compacttest.ParseLabels(fmt.Sprintf("m i=%x", k)), Samples: &samples})
				}
				y.rig.Add(day, plan.LevelDay, all)
			}
			y.rebuild(func(o *Options) {
				o.SizeLimits = map[series.Tenant]int64{c.scope: totalSize(y.rig.Live(manifest.Samples)) * 100 / c.percent}
				o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "i", c.expired), Keep: 7 * plan.WholeDay}}
				o.DutyUnderLoad = 1
			})
			y.executor, y.plan = y.merger, plan.Make
			for range days {
				y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true, Collect: true}))
				y.now = y.now.Add(2 * y.opts.Collect.Grace)
				if !c.rewrites { // One run must do, as in an offline command.
					break
				}
			}
			retained, oldest := unexpired(y.catalog.Snapshot())
			if jobs := y.metric("herringbone_compactor_jobs_total"); (jobs > 0) != c.rewrites || jobs > days {
				t.Errorf("%v files were rewritten", jobs)
			}
			if cut := oldest%series.DayMillis != 0 || len(y.live()) < days; cut != c.cuts {
				t.Errorf("wanted samples have expired: %v", cut)
			}
			if limit := y.opts.SizeLimits[c.scope]; retained > limit*80/100 {
				t.Errorf("%d bytes are retained under a limit of %d", retained, limit)
			}
		})
	}
}
