package compactor

import (
	"context"
	"errors"
	"math"
	"net/http"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestOnlyTheFirstSettingsAreAcceptedAtStartup(t *testing.T) {
	y := newTestNode(t, nil)
	start := func(limit int64) {
		y.withPeriods(map[series.Tenant]time.Duration{"default": 400}, func(o *Options) {
			o.SizeLimits = map[series.Tenant]int64{WholeStore: limit, "default": limit}
			o.Rules = []plan.Rule{{Tenant: "default", Resolution: 3_600_000}}
		})
	}
	start(20_000)
	y.must(y.AcceptFirstSettings(t.Context()))
	y.addDays("default", 1)
	start(20_000) // The node restarts before its first retention run.
	y.must(y.Expire(t.Context(), y.now))
	if pending := y.metric("herringbone_compactor_pending_retention_changes"); pending != 0 || y.StoreSize().LimitBytes != 20_000 {
		t.Errorf("pending changes: %+v, limit: %+v", y.Status().Pending, y.StoreSize())
	}

	start(10_000)
	y.must(y.AcceptFirstSettings(t.Context()))
	y.must(y.Expire(t.Context(), y.now))
	if pending := y.Status().Pending; len(pending) != 2 {
		t.Errorf("pending changes after an edit: %+v", pending)
	}
}

func TestADueChangeIsClassifiedAgain(t *testing.T) {
	period := func(o *Options) { o.DefaultKeep = 20 * plan.WholeDay }
	limit := func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: 2500} } // It retains 20 files.
	deadline := func(y *testNode, _ *OnceOptions) { y.now = y.now.Add(24 * time.Hour) }
	request := func(_ *testNode, o *OnceOptions) { o.EndWaits = true }
	confirmation := func(y *testNode, o *OnceOptions) { o.Confirm = y.Status().Pending[0].ID }
	fullDisk := func(y *testNode, _ *OnceOptions) {
		y.opts.DiskSpace = func() (int64, int64, error) { return 1, 15_000, nil }
	}
	for name, c := range map[string]struct {
		edit     func(*Options)
		due      func(*testNode, *OnceOptions)
		imported int
		flushErr error
		held     bool
	}{
		"a period at its deadline":   {edit: period, due: deadline, imported: 60, held: true},
		"a limit at its deadline":    {edit: limit, due: deadline, imported: 60, held: true},
		"a request to end the waits": {edit: limit, due: request, imported: 60, held: true},
		"a nearly full disk":         {edit: limit, due: fullDisk, imported: 60, held: true},
		"a confirmation":             {edit: limit, due: confirmation, imported: 60},
		"growth within max_share":    {edit: limit, due: deadline, imported: 30},
		"a flush that partly fails":  {edit: limit, due: deadline, imported: 30, flushErr: errTest},
	} {
		t.Run(name, func(t *testing.T) {
			y := nodeWithHistory(t)
			y.addDays("default", 1)
			y.withPeriods(nil, c.edit)
			y.must(y.Expire(t.Context(), y.now))
			id, run := y.Status().Pending[0].ID, OnceOptions{Expire: true}
			c.due(y, &run)
			y.opts.Flush = func(context.Context) error { // The import is still in memory.
				y.addDays("default", c.imported)
				return c.flushErr
			}
			if run.Confirm != "" {
				y.must(y.opts.Flush(t.Context()))
			}
			err := y.RunOnce(t.Context(), run)
			if c.held {
				if !errors.Is(err, plan.ErrRefused) {
					t.Fatalf("the change was not held: %v", err)
				}
				y.withPeriods(nil, c.edit)
				y.now = y.now.Add(24 * time.Hour)
				y.wantChangeRefused()
				y.wantFiles("default", c.imported+1, c.imported+1)
				if y.catalog.Snapshot().HasWaitingCutoffs("default") {
					t.Error("a held change hides data")
				}
				err = y.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: id})
			}
			y.must(err)
			y.wantFiles("default", 20, 21)
		})
	}
}

func TestTheGraceAfterAnUpgradeLastsADay(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Hour, 72 * time.Hour} {
		y := nodeWithHistory(t, "default")
		const record = `{"format":1,"default":[{"keep":0}],"sizes":{"":10000}}` // Of version 0.5.0.
		_, err := y.catalog.UpdateBucketProperty(t.Context(), appliedProperty, func(string) string { return record })
		y.must(err)
		y.rebuild(func(o *Options) { o.RetentionDelay, o.SizeLimits = delay, map[series.Tenant]int64{WholeStore: 10_000} })
		for _, pause := range []time.Duration{0, 24*time.Hour - time.Second} {
			y.now = y.now.Add(pause)
			if code := y.postExpire(""); code != http.StatusNoContent {
				t.Errorf("status %d", code)
			}
			y.wantFiles("default", 100, 100)
			if skipped := y.Skipped(); len(skipped) != 1 {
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
	if files := y.rig.Live(rule.Kind()); len(files) != 1 {
		t.Errorf("the complete year has %d files", len(files))
	}
}

func TestImportsFollowAPendingLimit(t *testing.T) {
	for _, scope := range []series.Tenant{WholeStore, "default"} {
		y := nodeWithHistory(t, "default") // It has 10,000 bytes.
		for _, c := range []struct {
			name  string
			limit int64
			want  error
		}{
			{"a waiting limit with room", 20_000, nil},
			{"a waiting limit without room", 11_000, series.ErrBackfillPaused},
			{"a held limit", 2_000, nil},
			{"an undone limit", 0, nil},
		} {
			y.withPeriods(nil, func(o *Options) { o.SizeLimits = map[series.Tenant]int64{scope: c.limit} })
			if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
				y.must(err)
			}
			admission := NewAdmission(y.opts)
			if err := admission.MayImport(t.Context(), "default"); !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", c.name, err, c.want)
			}
			if _, oldest := admission.Bounds("default", 0); oldest != math.MinInt64 {
				t.Errorf("%s rejects live writes before %d", c.name, oldest)
			}
			y.wantFiles("default", 100, 100)
		}
	}
}
