package compactor

import (
	"fmt"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/seed"
	"herringbone/storage/series"
)

// An import exceeds the limit, but its visible samples fit once they are downsampled. Whatever else its files hold, and however
// slowly the jobs run, nothing may expire, and the usage must return to the limit.
func TestImportThatFitsAfterDownsamplingModel(t *testing.T) {
	for world := range worlds(4) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			metrics, visible := make([]string, 8), int64(0)
			for i := range metrics {
				if metrics[i] = oneOf(r, "m", "m_hidden", "other_hidden"); i < 3 || metrics[i] == "m" {
					metrics[i], visible = "m", visible+1
				}
			}
			w := newDownsamplingWorld(t, r, metrics...)
			w.limit, w.disk, w.grace = 2*w.limit, 50*w.disk, oneOf(r, time.Hour, 12*time.Hour)
			w.rules = []plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m|m_hidden"))}
			hidden := compacttest.Selector(t, "__name__", ".+_hidden")
			if r.IntN(2) == 0 {
				w.keep = []plan.RetentionRule{{Matchers: hidden, Keep: 7 * wholeDay}}
			}
			w.start()
			w.step(0)
			end, days, partitions := series.Day(w.now.UnixMilli())-40, 60+r.Int64N(30), oneOf(r, 1, 2, 4)
			unit, all := oneOf(r, series.UnitDay, series.UnitWeek, series.UnitMonth), scrape(r, w.names, (end-days)*series.DayMillis, worldStep, days*worldPerDay)
			t.Logf("%d days in units of size %v and %d partitions, grace %v, retention rules %v", days, unit, partitions, w.grace, w.keep)
			for range 1 + r.IntN(2) {
				w.importAs(unit, partitions, all, end-days, end)
			}
			if w.keep == nil {
				w.rig.AddTombstone(0, w.now.UnixMilli(), hidden...)
			}
			aggregated := func() int64 { return w.stored() - totalRows(w.rig.Live(catalog.Samples)) }
			for i, want := 0, visible*days*worldPerDay; w.usedBytes() > w.limit || aggregated() != want; i++ {
				if w.step(w.grace + time.Minute); w.expiredBySize() || i == 200 {
					t.Fatalf("step %d: %d bytes are used, and aggregates hold %d of %d samples", i, w.usedBytes(), aggregated(), want)
				}
			}
		})
	}
}
