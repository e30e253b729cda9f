package compactor

import (
	"net/http"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/seed"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestTheGraceAfterAnUpgradeLastsADay(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Hour, 72 * time.Hour} {
		y := nodeWithHistory(t, "default")
		const record = `{"format":1,"default":[{"keep":0}],"sizes":{"":10000}}` // Of version 0.5.0.
		_, err := y.catalog.UpdateBucketProperty(t.Context(), catalog.RetentionAppliedProperty, func(string) string { return record })
		y.must(err)
		y.rebuild(func(o *Options) {
			o.RetentionDelay, o.SizeLimits = delay, map[series.Tenant]int64{retention.WholeStore: 10_000}
		})
		for _, pause := range []time.Duration{0, 24*time.Hour - time.Second} {
			y.now = y.now.Add(pause)
			if code := y.postExpire(""); code != http.StatusNoContent {
				t.Errorf("status %d", code)
			}
			y.wantFiles("default", 100, 100)
			if skipped := y.retention.Skipped(); len(skipped) != 1 {
				t.Errorf("skipped settings: %q", skipped)
			}
		}
		y.must(y.Expire(t.Context(), y.now.Add(time.Second)))
		y.wantFiles("default", 80, 80)
	}
}

func TestEveryImportedMonthOfAPastYearIsDownsampled(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	r, rule := seed.Rand(t), dropRule(time.Hour, nil)
	setLimit(1<<30, func(o *Options) { o.Rules = []plan.Rule{rule} })
	for _, month := range r.Perm(12) {
		start := time.Date(2024, time.Month(month+1), 1, 0, 0, 0, 0, time.UTC).UnixMilli()
		y.importAs(series.UnitMonth, 1, scrape(r, []string{"m i=0"}, start+1, worldStep, 10), series.Day(start), series.Day(start)+1)
		y.maintain(3)
		if len(y.rig.Live(manifest.Samples)) > 0 {
			t.Fatalf("month %d stays raw", month+1)
		}
	}
	if files := y.rig.Live(rule.Kind()); len(files) != 12 {
		t.Errorf("the complete year has %d files", len(files))
	}
}
