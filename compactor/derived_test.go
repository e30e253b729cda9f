package compactor

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func keepRule(resolution time.Duration, match plan.Selector) plan.Rule {
	r := dropRule(resolution, match)
	r.KeepSamples = true
	return r
}

func named(t *testing.T, pattern string) plan.Selector {
	return compacttest.Selector(t, "__name__", pattern)
}

// writeHour flushes 59 samples inside one hour.
func (m *oldMonth) writeHour(name string, unit series.UnitSize, hour int64) {
	from := m.first + hour*hourMillis + 60_000
	s := scrape(m.r, []string{name}, from, 60_000, 59)
	clear(s[0].Samples.Values) // Sums are then exact.
	m.importAs(unit, 1, s, series.Day(from), series.Day(from)+1)
}

// wantHours checks how many calls of writeHour a downsampled table accounts for.
func (m *oldMonth) wantHours(name string, resolution time.Duration, hours int64) {
	m.t.Helper()
	var count int64
	for _, f := range m.rig.Live(manifest.Aggregates(resolution.Milliseconds())) {
		if rows := m.rig.ReadBuckets(f)[compacttest.ParseLabels(name).String()]; rows != nil {
			for _, n := range rows.Counts {
				count += n
			}
		}
	}
	if count != 59*hours {
		m.t.Errorf("%s@%v counts %d samples, want %d", name, resolution, count, 59*hours)
	}
}

func TestExemptSeriesGetsNewAggregatesBesideDroppedOnes(t *testing.T) {
	for name, unit := range map[string]series.UnitSize{"days": series.UnitDay, "a month": series.UnitMonth, "a year": series.UnitYear} {
		t.Run(name, func(t *testing.T) {
			m := newOldMonth(t, dropRule(time.Hour, nil), keepRule(time.Hour, named(t, "billing")), keepRule(5*time.Minute, nil), keepRule(6*time.Hour, nil))
			m.writeHour("web", series.UnitDay, 0)
			m.compact(0)
			for i, hour := range []int64{1, 2, 300} {
				m.writeHour("billing", unit, hour)
				m.runUntil(m.now.Add(m.opts.Levels.LateAge))
				m.compact(59 * int64(i+1))
				for _, resolution := range []time.Duration{5 * time.Minute, time.Hour, 6 * time.Hour} {
					m.wantHours("billing", resolution, int64(i+1))
					m.wantHours("web", resolution, 1)
				}
			}
			m.wantDistinctIntervals(false)
		})
	}
}

// Copies of the previous rows would hide the raw samples between them from PromQL.
func TestDerivedAggregatesCoverRawSamplesBetweenDroppedOnes(t *testing.T) {
	m := newOldMonth(t, dropRule(time.Hour, nil), keepRule(5*time.Minute, nil))
	m.writeHour("m", series.UnitDay, 0)
	m.writeHour("m", series.UnitDay, 4)
	m.compact(0)
	m.setRules(keepRule(time.Hour, nil), keepRule(5*time.Minute, nil))
	m.writeHour("m", series.UnitDay, 2)
	m.writeHour("m", series.UnitDay, 4) // A repeated import.
	m.compact(2 * 59)
	m.wantHours("m", 5*time.Minute, 3)
	m.wantHours("m", time.Hour, 3)

	m.setRules(keepRule(time.Hour, nil), dropRule(6*time.Hour, nil)) // The samples join the hourly originals.
	m.compact(59, plan.RawLate)
	m.wantHours("m", time.Hour, 3)
}

func TestLateHistogramDoesNotCostFinerAggregates(t *testing.T) {
	m := newOldMonth(t, dropRule(time.Hour, nil), keepRule(5*time.Minute, nil))
	m.writeHour("a", series.UnitDay, 0)
	m.writeHour("m", series.UnitDay, 0)
	m.writeHour("m", series.UnitDay, 4)
	m.compact(0)
	m.writeAs("m", "h", series.UnitDay, 2*time.Hour, 3*time.Hour)
	m.compact(60, plan.RawHistograms)
	m.wantHours("m", 5*time.Minute, 2)
}

// importBesideDropped imports the series prod into a month whose samples of dev were dropped. It then restarts with a size limit of
// which the files use some percentage, and returns the server log.
func (m *oldMonth) importBesideDropped(interval time.Duration, samples, percent int64) *strings.Builder {
	m.writeHour("dev", series.UnitMonth, 0)
	m.writeHour("dev", series.UnitMonth, 1)
	m.compact(0)
	day, rules := series.Day(m.first), m.opts.Rules
	m.importAs(series.UnitMonth, 1, scrape(m.r, []string{"prod"}, m.first+60_000, interval.Milliseconds(), samples), day, day+31)
	var log strings.Builder
	m.restartWithRealJobs(func(o *Options) {
		o.Rules, o.Levels.LateAge, o.Log = rules, 0, slog.New(slog.NewTextHandler(&log, nil))
		o.SizeLimits = map[series.Tenant]int64{"default": totalSize(plan.FilesOf(m.catalog.Snapshot(), "default")) * 100 / percent}
	})
	return &log
}

// Raw samples that waited for room would make the size limit expire older ones.
func TestRefusedAggregatesDoNotDelayADrop(t *testing.T) {
	for name, c := range map[string]struct{ percent, finerRows int64 }{
		"the aggregates fit":        {percent: 30, finerRows: 2000},
		"the aggregates do not fit": {percent: 74},
		"the store needs space":     {percent: 83},
	} {
		t.Run(name, func(t *testing.T) {
			m := newOldMonth(t, keepRule(5*time.Minute, nil), dropRule(time.Hour, named(t, "dev|prod")))
			m.importBesideDropped(15*time.Second, 39_997, c.percent)
			before := m.rows(5 * time.Minute)
			m.maintain(5) // It fails if samples expire by size.
			if raw, added := totalRows(m.rig.Live(manifest.Samples)), m.rows(5*time.Minute)-before; raw != 0 || added != c.finerRows {
				t.Errorf("%d samples are raw and %d aggregates were added, want 0 and %d", raw, added, c.finerRows)
			}
			m.wantOverdue(plan.RawSizeLimit, false)
		})
	}
}

func TestAggregatesThatFitAreWrittenAfterOthersWereRefused(t *testing.T) {
	m := newOldMonth(t, keepRule(time.Minute, nil), keepRule(30*time.Minute, nil), dropRule(time.Hour, nil))
	m.importBesideDropped(15*time.Second, 39_997, 55)
	minutes, halfHours := m.rows(time.Minute), m.rows(30*time.Minute)
	m.maintain(5)
	if refused, added := m.rows(time.Minute) == minutes, m.rows(30*time.Minute)-halfHours; !refused || added != 334 {
		t.Errorf("the finest aggregates were refused: %t; %d coarser ones were added, want 334", refused, added)
	}
}

func TestFullStoreSplitsNothingForMissingAggregates(t *testing.T) {
	rules := []plan.Rule{dropRule(time.Hour, named(t, "dev")), keepRule(plan.WholeDay, named(t, "m"))}
	m := newOldMonth(t, rules...)
	m.writeHour("dev", series.UnitDay, 0)
	m.compact(0)
	var names []string
	for range 100 {
		names = append(names, fmt.Sprintf("m i=%x%x", m.r.Uint64(), m.r.Uint64()))
	}
	day := series.Day(m.first)
	m.importAs(series.UnitYear, 1, scrape(m.r, names, m.first+1, 15*series.DayMillis, 24), day, day+365)
	m.restartWithRealJobs(func(o *Options) {
		o.Rules = rules
		o.SizeLimits = map[series.Tenant]int64{"default": totalSize(plan.FilesOf(m.catalog.Snapshot(), "default")) * 100 / 81}
	})
	m.now = m.now.Add(48 * time.Hour)
	m.must(m.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}))
	if raw := m.rig.Live(manifest.Samples); len(raw) != 1 {
		t.Errorf("the year has become %d files", len(raw))
	}
}

func TestMissingAggregatesExpireNothingInAStoreThatFits(t *testing.T) {
	for name, percent := range map[string]int64{"the store has room": 74, "the store needs space": 83} {
		t.Run(name, func(t *testing.T) {
			m := newOldMonth(t, keepRule(5*time.Minute, nil), dropRule(time.Hour, named(t, "dev")))
			log := m.importBesideDropped(10*time.Minute, 2000, percent)
			before := m.rows(5 * time.Minute)
			m.maintain(5) // It fails if samples expire by size.
			raw, refusals := totalRows(m.rig.Live(manifest.Samples)), strings.Count(log.String(), "aggregates were not written")
			if raw != 2000 || refusals != 1 || m.rows(5*time.Minute) != before {
				t.Fatalf("%d raw samples and %d aggregates after %d refusals", raw, m.rows(5*time.Minute), refusals)
			}
			m.wantOverdue(plan.RawSizeLimit, false)
			if percent > 80 { // The files that the delete replaces would alone exceed so small a limit.
				return
			}
			m.rig.AddTombstone(m.first, m.first+hourMillis, named(t, "dev")...)
			m.must(m.CleanTombstones(t.Context()))
			m.maintain(3)

			o := m.opts
			o.SizeLimits = nil
			m.must(m.Tune(o))
			m.maintain(5)
			if raw := totalRows(m.rig.Live(manifest.Samples)); raw != 2000 || m.rows(5*time.Minute) != before/2+2000 {
				t.Errorf("without the limit, there are %d raw samples and %d aggregates", raw, m.rows(5*time.Minute))
			}
		})
	}
}
