package compactor

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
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
				if metrics[i] = oneOf(r, "m", "m_hidden", "other_hidden", "other_hidden"); i < 3 || metrics[i] == "m" {
					metrics[i], visible = "m", visible+1
				}
			}
			w := newDownsamplingWorld(t, r, metrics...)
			w.limit, w.disk, w.grace = w.limit*int64(1+world%3), 50*w.disk, oneOf(r, time.Hour, 12*time.Hour)
			w.rules = []plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m|m_hidden"))}
			hidden := compacttest.Selector(t, "__name__", ".+_hidden")
			if r.IntN(2) == 0 {
				w.keep = []plan.RetentionRule{{Matchers: hidden, Keep: 7 * wholeDay}}
			}
			w.start()
			w.step(0)
			end, days, partitions := series.Day(w.now.UnixMilli())-40, 90+r.Int64N(30), 1<<(world%3)
			unit, all := oneOf(r, series.UnitDay, series.UnitWeek, series.UnitMonth), scrape(r, w.names, (end-days)*series.DayMillis, worldStep, days*worldPerDay)
			t.Logf("%d days in units of size %v and %d partitions, grace %v, retention rules %v", days, unit, partitions, w.grace, w.keep)
			for range 1 + r.IntN(2) {
				w.importAs(unit, partitions, all, end-days, end)
			}
			if w.keep == nil {
				w.rig.AddTombstone(0, w.now.UnixMilli(), hidden...)
			}
			aggregated := func() int64 { return w.stored() - totalRows(w.rig.Live(manifest.Samples)) }
			for i, want := 0, visible*days*worldPerDay; w.usedBytes() > w.limit || aggregated() != want; i++ {
				if w.step(w.grace + time.Minute); w.expiredBySize() || i == 200 {
					t.Fatalf("step %d: %d bytes are used, and aggregates hold %d of %d samples", i, w.usedBytes(), aggregated(), want)
				}
			}
		})
	}
}

// A delete makes the survey draw files. One that awaits downsampling must not stand for one that stays, or the other way round.
func TestSurveyDrawsFilesThatAwaitDownsamplingSeparately(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	today := series.Day(w.now.UnixMilli())
	for _, name := range w.names {
		w.importAs(series.UnitDay, 1, scrape(r, []string{name}, (today-110)*series.DayMillis, 30*worldStep, 100*24), today-110, today-10)
	}
	w.rig.AddTombstone(0, w.now.UnixMilli(), compacttest.Selector(t, "i", "none")...)
	by, files := w.surveyor(w.catalog.Snapshot()), w.rig.Live(manifest.Samples)
	by.freed = map[*manifest.File]float64{}
	var want float64
	for _, f := range files {
		if by.freed[f] = 1; r.IntN(8) == 0 {
			by.freed[f], want = 0, want+float64(f.Size)
		}
	}
	if got := retained(by.survey(t.Context(), files, allReads).without(by.freed).extents, current, math.MinInt64); math.Abs(got-want) > 1 {
		t.Errorf("%.0f bytes are estimated to stay, want %.0f", got, want)
	}
}

func TestDamagedFileAndItsUnitAwaitDownsampling(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.steady, w.cluster, w.rules = 0, true, false, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	w.step(0)
	month := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli())-70)
	w.importAs(series.UnitMonth, 1, scrape(r, w.names, month.First()+1, worldStep, 20*worldPerDay), month.Day, month.Day+20)
	damaged := w.rig.Live(manifest.Samples)[0]
	w.importAs(series.UnitMonth, 1, scrape(r, w.names, month.First(), worldStep, 28*worldPerDay), month.Day, month.Day+28)
	w.flip(damaged.Name, int(damaged.Size)-10)
	_ = w.scrubber.Damaged(t.Context(), damaged, series.ErrCorrupt) // It reports the quarantine.
	if w.must(w.Expire(t.Context(), w.now)); len(w.quarantined()) != 1 || w.expiredBySize() {
		t.Errorf("samples expired, or the quarantine has %v", w.quarantined())
	}
}
