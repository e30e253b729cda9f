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
	y.wantChangeRefused()
	y.wantDays("default", 9) // As for a pending change, the limit leaves room for the work that is held.
}
