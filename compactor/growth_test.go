package compactor

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/compactor/gc"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/compactor/scrub"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func (y *testNode) runWithoutJobs(t *testing.T) (stop func()) {
	y.plan = func(plan.State) []plan.Job { y.plans++; return nil }
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- y.Run(ctx) }()
	return func() { cancel(); y.must(<-done) }
}

// Paused backfills wait for garbage collection, so it must not wait for writes.
func TestSizeLimitCollectsGarbageSoonAfterTheGracePeriod(t *testing.T) {
	for limited, want := range map[bool]float64{true: 1, false: 0} {
		synctest.Test(t, func(t *testing.T) {
			y := newTestNode(t, func(o *Options) {
				o.Scrub, o.Orphans, o.Collect.Interval = scrub.Schedule{}, gc.OrphanOptions{}, 24*time.Hour
				if limited {
					o.SizeLimits = map[series.Tenant]int64{retention.WholeStore: 1 << 30}
				}
				start, now := time.Now(), o.Now()
				o.Now = func() time.Time { return now.Add(time.Since(start)) }
			})
			files := y.add(nil)
			y.rig.Edit(manifest.Edit{Token: "remove", Base: y.catalog.Snapshot().Version(), Remove: []string{files[0].ID}})
			stop := y.runWithoutJobs(t)
			time.Sleep(75 * time.Minute) // Simulated.
			stop()
			if got := y.metric("herringbone_compactor_collected_files_total"); got != want {
				t.Errorf("%v files were deleted, want %v", got, want)
			}
		})
	}
}

// If one node is down, the flush before a change fails, but writes files on the others.
func TestFailedFlushDoesNotRestartItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var y *testNode
		flushes := 0
		y = newTestNode(t, func(o *Options) {
			o.SizeLimits, o.Scrub, o.Orphans = map[series.Tenant]int64{retention.WholeStore: 5000}, scrub.Schedule{}, gc.OrphanOptions{}
			o.Flush = func(context.Context) error {
				if flushes++; flushes < 10 {
					y.add(nil)
				}
				return errTest
			}
		})
		stop := y.runWithoutJobs(t)
		time.Sleep(25 * time.Minute) // Simulated.
		stop()
		if flushes != 3 {
			t.Errorf("%d flushes in 2.5 intervals", flushes)
		}
		if err := y.RunOnce(t.Context(), OnceOptions{Expire: true}); err == nil || flushes != 4 {
			t.Errorf("a manual run did not retry the flush: %v", err)
		}
	})
}

// A limit's working space lasts for about one grace period, however short that is.
func TestJobWithoutSpaceIsRetriedWithinTheGracePeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		y := newTestNode(t, func(o *Options) {
			o.Scrub, o.Orphans, o.Collect.Grace, o.LongestQuery = scrub.Schedule{}, gc.OrphanOptions{}, time.Minute, time.Second
			start, now := time.Now(), o.Now()
			o.Now = func() time.Time { return now.Add(time.Since(start)) }
		})
		y.add(nil, nil)
		y.jobs.fail = func(plan.Job) error { return syscall.ENOSPC }
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		if y.must(y.Run(ctx)); len(y.jobs.partitions()) < 20 {
			t.Errorf("the job was tried %d times in 10 grace periods", len(y.jobs.partitions()))
		}
	})
}

func TestGrowthCountsFromTheLowestSize(t *testing.T) {
	y := newTestNode(t, nil)
	limits := map[series.Tenant]int64{retention.WholeStore: 15_000}
	lowest := storedBytes{retention.WholeStore: 1000} // Before expiry.
	for _, want := range []bool{false, false, true, false, true} {
		y.add(nil)
		var grown bool
		if lowest, grown = lowest.follow(y.catalog.Snapshot(), limits); grown != want {
			t.Fatalf("with %d files: grown is %t", y.catalog.Snapshot().Len(), grown)
		}
	}
}

// Only growth by 1% of a limit starts retention and compaction before their intervals.
func TestGrowthStartsRetention(t *testing.T) {
	for name, c := range map[string]struct {
		limits map[series.Tenant]int64
		runs   int
	}{
		"store":          {map[series.Tenant]int64{retention.WholeStore: 25_000}, 3},
		"tenant":         {map[series.Tenant]int64{"a": 45_000}, 2},
		"another tenant": {map[series.Tenant]int64{"b": 1000}, 0},
		"no limit":       {map[series.Tenant]int64{"a": 0}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				runs := -2 // One accepts the limit, and Run starts with one.
				y := newTestNode(t, func(o *Options) {
					o.SizeLimits, o.Scrub, o.Orphans = c.limits, scrub.Schedule{}, gc.OrphanOptions{}
					o.Interval = time.Hour
					o.BeforeExpire = func(context.Context) error { runs++; return nil }
				})
				y.must(y.Expire(t.Context(), y.now))
				y.poke = make(chan struct{}, 1) // Accepting the limit has asked for compaction.
				stop := y.runWithoutJobs(t)
				for range 10 { // Of 100 bytes each.
					synctest.Wait()
					y.add(func(f *manifest.File) { f.Tenant = "a" })
				}
				time.Sleep(time.Minute) // Simulated.
				stop()
				if runs != c.runs || y.plans-1 != c.runs {
					t.Errorf("retention ran %d times early and compaction %d times, want %d", runs, y.plans-1, c.runs)
				}
			})
		})
	}
}
