package compactor

import (
	"strings"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// inThreeDays returns a rule that falls due for the first day of the month in three days.
func (m *oldMonth) inThreeDays(r plan.Rule) plan.Rule {
	r.After = m.now.UnixMilli() - m.first + 2*series.DayMillis
	return r
}

func TestSeriesWaitsOnlyForTheRulesThatMatchIt(t *testing.T) {
	dev, prod := named(t, "dev"), named(t, "prod")
	for name, c := range map[string]struct {
		early, late         plan.Rule
		rawBefore, rawAfter int64 // Series.
	}{
		"unrelated rules":             {dropRule(time.Hour, dev), dropRule(time.Hour, prod), 1, 0},
		"a later rule for some":       {dropRule(time.Hour, nil), dropRule(time.Hour, prod), 1, 0},
		"a later rule for all":        {dropRule(time.Hour, dev), dropRule(time.Hour, nil), 2, 0},
		"a later exemption":           {dropRule(time.Hour, nil), keepRule(time.Hour, prod), 1, 1},
		"a later rule that only adds": {dropRule(time.Hour, dev), keepRule(time.Hour, prod), 1, 1},
	} {
		t.Run(name, func(t *testing.T) {
			m := newOldMonth(t)
			m.setRules(c.early, m.inThreeDays(c.late), m.inThreeDays(keepRule(5*time.Minute, prod)))
			m.writeHour("dev", series.UnitDay, 0)
			m.writeHour("prod", series.UnitDay, 0)
			m.compact(59 * c.rawBefore)
			m.wantHours("dev", time.Hour, 1)
			m.runUntil(m.now.AddDate(0, 0, 3))
			m.compact(59 * c.rawAfter)
			m.wantHours("dev", time.Hour, 1)
			m.wantHours("prod", time.Hour, 1)
			m.wantHours("prod", 5*time.Minute, 1)
		})
	}
}

func TestUpgradeWaitsIfTheRulesDropMore(t *testing.T) {
	for resolution, pending := range map[time.Duration]int{time.Hour: 1, 2 * time.Hour: 0} {
		t.Run(resolution.String(), func(t *testing.T) {
			m := newOldMonth(t)
			rules := []plan.Rule{dropRule(time.Hour, named(t, "dev")), m.inThreeDays(dropRule(resolution, named(t, "prod")))}
			m.restartWithRealJobs(func(o *Options) { o.Rules, o.RetentionDelay = rules, 24*time.Hour })
			m.compact(0)
			_, err := m.catalog.UpdateBucketProperty(t.Context(), catalog.RetentionAppliedProperty, func(record string) string {
				return strings.ReplaceAll(record, `,"Overtakes":true`, "") // As 0.8.0 writes it.
			})
			m.must(err)
			m.writeHour("dev", series.UnitDay, 0)
			m.writeHour("dev", series.UnitDay, -24*10) // All rules are due, so its drop does not wait.
			m.must(m.Settle(t.Context()))              // Compaction can run before retention.
			m.compact(59 * int64(pending))
			if got := m.Status().Pending; len(got) != pending {
				t.Errorf("the pending changes are %+v", got)
			}
			m.runUntil(m.now.Add(24 * time.Hour))
			m.compact(0)
		})
	}
}
