package compactor

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// The cutoff passes through a file of one week in 24 steps.
func TestRetentionRewritesFilesAFewTimes(t *testing.T) {
	const keep, perSeries = 30 * plan.WholeDay, 7 * 24 * 240
	for name, c := range map[string]struct {
		rule               plan.Selector
		minJobs, maxJobs   int
		maxSeriesWorthLeft int64
	}{
		"all series":   {nil, 3, 5, 0},
		"most series":  {compacttest.Selector(t, "few", "false"), 2, 5, 3},
		"a few series": {compacttest.Selector(t, "few", "true"), 0, 0, 10},
	} {
		t.Run(name, func(t *testing.T) {
			y := newTestNode(t, func(o *Options) {
				if c.rule == nil {
					o.DefaultKeep = keep
				} else {
					o.Retention = []plan.RetentionRule{{Matchers: c.rule, Keep: keep}}
				}
			})
			y.executor, y.plan = y.merger, plan.Make
			week := series.UnitOf(series.UnitWeek, compacttest.StartDay)
			var samples series.Samples
			for i := range int64(perSeries) {
				samples.AppendFloat(week.First()+i*15_000, 1, 0)
			}
			var all []compacttest.Series
			for i := range 10 {
				all = append(all, compacttest.Series{Labels: labels.FromStrings("__name__", "m", "a", fmt.Sprint(i), "few", fmt.Sprint(i < 2)), Samples: &samples})
			}
			y.rig.Add(week, 3, all)
			garbage := y.file(nil) // Other garbage does not hold up the rewrites.
			garbage.Size = 2 * minGarbageBytes
			y.remove(*y.rig.Commit(garbage))
			for step := range 30 {
				y.now = time.UnixMilli(week.First()).Add(keep + time.Duration(step)*keep/100)
				y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}))
				if step == 15 { // The rows after the cutoff are all there.
					cutoff := policyOf(y.tuned()).Cutoff(compacttest.Tenant, keep, y.now)
					got := y.rig.Samples(y.rig.Live(manifest.Samples)[0])[9].Samples
					_, gotFrom := got.Range(0, cutoff)
					_, wantFrom := samples.Range(0, cutoff)
					if !cmp.Equal(got.Times[gotFrom:], samples.Times[wantFrom:]) {
						t.Error("samples within the retention period are missing")
					}
				}
			}
			var left int64
			for _, f := range y.rig.Live(manifest.Samples) {
				left += f.Rows
			}
			if jobs := int(y.metric("herringbone_compactor_jobs_total")); jobs < c.minJobs || jobs > c.maxJobs || left > c.maxSeriesWorthLeft*perSeries {
				t.Errorf("%d rewrites left %d rows", jobs, left)
			}
		})
	}
}
