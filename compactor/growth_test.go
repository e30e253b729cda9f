package compactor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// Only growth by 1% of a limit starts a retention run before its interval.
func TestGrowthStartsRetention(t *testing.T) {
	for name, c := range map[string]struct {
		limits map[series.Tenant]int64
		runs   int
	}{
		"store":          {map[series.Tenant]int64{WholeStore: 25_000}, 3},
		"tenant":         {map[series.Tenant]int64{"a": 45_000}, 2},
		"another tenant": {map[series.Tenant]int64{"b": 1000}, 0},
		"no limit":       {map[series.Tenant]int64{"a": 0}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				runs := -1 // Run starts with one.
				y := newTestNode(t, func(o *Options) {
					o.SizeLimits, o.Scrub, o.Orphans = c.limits, ScrubOptions{}, OrphanOptions{}
					o.BeforeExpire = func(context.Context) error { runs++; return nil }
				})
				y.plan = func(plan.State) []plan.Job { return nil }
				ctx, cancel := context.WithCancel(t.Context())
				done := make(chan error)
				go func() { done <- y.Run(ctx) }()
				for range 10 { // Of 100 bytes each.
					synctest.Wait()
					y.add(func(f *catalog.File) { f.Tenant = "a" })
				}
				time.Sleep(time.Minute) // Simulated.
				cancel()
				y.must(<-done)
				if runs != c.runs {
					t.Errorf("retention ran %d times early, want %d", runs, c.runs)
				}
			})
		})
	}
}
