package retention

import (
	"errors"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// addDays adds a file of 100 bytes for each of the days before today.
func (y *testNode) addDays(t series.Tenant, days int) {
	var files []func(*manifest.File)
	for d := days; d > 0; d-- {
		files = append(files, func(f *manifest.File) { y.on(d, d)(f); f.Tenant = t })
	}
	y.add(files...)
}

// wantDays checks that exactly the newest files of addDays are left.
func (y *testNode) wantDays(t series.Tenant, days int) {
	y.t.Helper()
	files := plan.FilesOf(y.catalog.Snapshot(), t)
	if len(files) != days {
		y.t.Fatalf("tenant %s has %d files, want %d", t, len(files), days)
	}
	for _, f := range files {
		if f.Day < series.Day(y.now.UnixMilli())-int64(days) {
			y.t.Fatalf("tenant %s kept day %d instead of a newer one", t, f.Day)
		}
	}
}

func (y *testNode) wantChangeRefused() {
	y.t.Helper()
	if err := y.Expire(y.t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
		y.t.Errorf("want a refusal, got %v and %d files", err, len(y.live()))
	}
}

func TestLoweringASizeLimitIsGuarded(t *testing.T) {
	for _, scope := range []series.Tenant{WholeStore, "default"} {
		y := newTestNode(t, nil)
		y.addDays("default", 10)
		for _, c := range []struct {
			limit   int64
			share   float64
			refused bool
			days    int
		}{{250, 0.5, true, 10}, {1000, 0.5, false, 8}, {250, 0.5, true, 8}, {250, 0.5, true, 8}, {250, 1, false, 2}, {250, 0, false, 2}, {10, 0, true, 2}} {
			y.rebuild(func(o *Options) { o.SizeLimits, o.MaxExpireShare = map[series.Tenant]int64{scope: c.limit}, c.share })
			if err := y.Expire(t.Context(), y.now); errors.Is(err, plan.ErrRefused) != c.refused {
				t.Fatalf("%s, %+v: %v", scopeName(scope), c, err)
			}
			y.wantDays("default", c.days)
		}
		y.add(y.on(30, 30)) // The previous limit stays in force.
		_ = y.Expire(t.Context(), y.now)
		y.wantDays("default", 2)
	}
}

func TestSizeLimitIsGuardedWhileExpiryIsBlocked(t *testing.T) {
	for _, period := range []time.Duration{time.Hour, 90 * 24 * time.Hour} {
		y := newTestNode(t, func(o *Options) { o.DefaultKeep, o.MinFiles = time.Hour, 1 })
		y.must(y.Expire(t.Context(), y.now))
		y.addDays("default", 30)
		y.turnGuardOn()
		y.rebuild(func(o *Options) {
			o.DefaultKeep, o.MinFiles, o.SizeLimits = period, 1, map[series.Tenant]int64{WholeStore: 1000}
		})
		if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
			t.Errorf("retention of %v: %v", period, err)
		}
		y.wantDays("default", 30)
	}
}

func TestTenantSizeLimitAppliesWhileExpiryIsBlocked(t *testing.T) {
	y := newTestNode(t, func(o *Options) {
		o.DefaultKeep, o.MinFiles, o.SizeLimits = time.Hour, 1, map[series.Tenant]int64{"default": 1000}
	})
	y.must(y.Expire(t.Context(), y.now))
	y.addDays("default", 10)
	y.turnGuardOn()
	y.wantChangeRefused()
	y.wantDays("default", 9) // As for a pending change, the limit leaves room for the work that is held.
}

func TestJobsThatGoFirstInAnOverfullScope(t *testing.T) {
	all := Quotas{"overfull": {limit: 1000, live: 901}, "full": {limit: 1000, live: 900, garbage: 100}}
	flushes := plan.Job{Kind: plan.Merge, Rows: manifest.Samples, Inputs: []plan.Input{{File: &manifest.File{Kind: manifest.Samples, Level: plan.LevelFlushed}}}}
	for name, c := range map[string]struct {
		job           plan.Job
		urgent, first bool
	}{
		"purge":                       {job: plan.Job{Why: plan.WhyRetention, Shrinks: true}, first: true},
		"drop":                        {job: plan.Job{Kind: plan.DropSamples, Shrinks: true}, first: true},
		"deduplication":               {job: plan.Job{FreesSpace: true}, first: true},
		"flushes":                     {job: flushes},
		"urgent flushes":              {job: flushes, urgent: true, first: true},
		"purge beside urgent flushes": {job: plan.Job{Shrinks: true}, urgent: true, first: true},
		"merge beside urgent flushes": {urgent: true},
	} {
		if got := all.GoesFirst("overfull", c.job, c.urgent); got != c.first {
			t.Errorf("%s: got %v", name, got)
		}
		if all.GoesFirst("full", c.job, c.urgent) || all.GoesFirst("unlimited", c.job, c.urgent) {
			t.Errorf("%s goes first without need", name)
		}
	}
}
