package compactor

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const clockMetric = "herringbone_compactor_waiting_for_clock"

func keepAMonth(o *Options) { o.DefaultKeep = 30 * plan.WholeDay }

// newJumpedNode returns a store of five files, which is too small for the guard, after its clock has jumped by a year.
func newJumpedNode(t *testing.T, change func(*Options)) *testNode {
	t.Parallel()
	y := newTestNode(t, change)
	y.expireAfter(0, 0)
	y.addDays("default", 5)
	y.expireAfter(365*plan.WholeDay, 5)
	return y
}

func (y *testNode) expireAfter(d time.Duration, wantFiles int) {
	y.t.Helper()
	y.now = y.now.Add(d)
	y.must(y.Expire(y.t.Context(), y.now))
	if got := len(y.live()); got != wantFiles {
		y.t.Fatalf("at %v, %d files are left, want %d", y.now, got, wantFiles)
	}
}

func TestClockJumpWaitsForADay(t *testing.T) {
	y := newJumpedNode(t, keepAMonth)
	y.expireAfter(365*plan.WholeDay, 5) // A second jump starts the wait again.
	deadline := y.now.Add(24 * time.Hour)
	y.rebuild(keepAMonth)
	y.expireAfter(23*time.Hour, 5)
	if err := y.RunOnce(t.Context(), OnceOptions{Expire: true, EndWaits: true}); !errors.Is(err, plan.ErrRefused) {
		t.Errorf("ending all waits returned %v", err)
	}
	if p := y.Status().Pending; len(p) != 1 || !p[0].AppliesAt.Equal(deadline) || y.metric(clockMetric) != 1 {
		t.Errorf("the status has %+v, and the metric is %v", p, y.metric(clockMetric))
	}
	if hidden := y.catalog.Snapshot().Tombstones("default"); len(hidden) > 0 {
		t.Errorf("samples are hidden: %+v", *hidden[0])
	}
	y.expireAfter(time.Hour, 0)
}

func TestSecondJumpStartsTheWaitAgain(t *testing.T) {
	for _, jump := range []time.Duration{25 * time.Hour, 6 * plan.WholeDay} {
		t.Run(jump.String(), func(t *testing.T) {
			configure := func(o *Options) { o.DefaultKeep, o.Rules = 30*plan.WholeDay, []plan.Rule{dropRule(time.Hour, nil)} }
			y := newJumpedNode(t, configure)
			y.expireAfter(20*time.Hour, 5)
			y.now = y.now.Add(jump)
			if y.plansDrops(y.Compactor) { // A plan can come before the next retention run.
				t.Error("samples are dropped")
			}
			y.expireAfter(0, 5)
			y.rebuild(configure)
			y.expireAfter(jump, 5)
			y.expireAfter(23*time.Hour, 5)
			y.expireAfter(time.Hour, 0)
		})
	}
}

func TestClockWaitEndsDespitePauses(t *testing.T) {
	t.Run("daily restart", func(t *testing.T) {
		y := newJumpedNode(t, keepAMonth)
		y.expireAfter(10*time.Minute, 5)
		y.rebuild(keepAMonth)
		y.expireAfter(23*time.Hour+55*time.Minute, 0)
	})
	t.Run("long interval", func(t *testing.T) {
		y := newJumpedNode(t, func(o *Options) { o.DefaultKeep, o.RetentionInterval = 30*plan.WholeDay, 3*plan.WholeDay })
		y.expireAfter(3*plan.WholeDay+time.Minute, 0)
	})
}

func TestClockWaitEndsEarly(t *testing.T) {
	t.Run("confirmed", func(t *testing.T) {
		y := newJumpedNode(t, keepAMonth)
		y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: y.Status().Pending[0].ID}))
		y.expireAfter(0, 0)
	})
	t.Run("corrected", func(t *testing.T) {
		y := newJumpedNode(t, keepAMonth)
		y.expireAfter(-365*plan.WholeDay, 5)
		if p := y.Status().Pending; len(p) > 0 || y.metric(clockMetric) != 0 {
			t.Errorf("the status has %+v, and the metric is %v", p, y.metric(clockMetric))
		}
		y.expireAfter(367*plan.WholeDay, 5) // The first wait does not count.
	})
}

func TestRecordedTimeFollowsTheClockBack(t *testing.T) {
	y := newJumpedNode(t, nil)
	if y.metric(clockMetric) != 0 {
		t.Error("the alert fires without any work to hold")
	}
	y.expireAfter(plan.WholeDay, 5)
	y.rebuild(keepAMonth)
	y.expireAfter(-365*plan.WholeDay, 5)
	y.expireAfter(100*plan.WholeDay, 5)
}

func TestPendingChangeOutlastsAClockJump(t *testing.T) {
	y := newJumpedNode(t, nil)
	y.rebuild(func(o *Options) { o.DefaultKeep, o.RetentionDelay, o.MaxExpireShare = time.Hour, time.Hour, 1 })
	y.expireAfter(0, 5)
	y.expireAfter(2*time.Hour, 5)
	if err := y.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: y.Status().Pending[1].ID}); !errors.Is(err, plan.ErrRefused) {
		t.Errorf("confirming the change returned %v", err)
	}
	y.expireAfter(-365*plan.WholeDay, 5)
	y.expireAfter(time.Hour, 0)
}

func TestClockThatWasBehindDoesNotShortenTheDelay(t *testing.T) {
	shorten := func(o *Options) { o.DefaultKeep, o.RetentionDelay, o.MaxExpireShare = time.Hour, 3*plan.WholeDay, 1 }
	for name, c := range map[string]struct {
		changedBefore bool // Otherwise the period changes while the clock is behind.
		behindFor     time.Duration
	}{
		"corrected during the wait":   {changedBefore: true, behindFor: time.Hour},
		"corrected after the wait":    {changedBefore: true, behindFor: plan.WholeDay},
		"changed while it was behind": {behindFor: time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			y := newTestNode(t, nil)
			y.addDays("default", 5)
			y.expireAfter(0, 5)
			if c.changedBefore {
				y.rebuild(shorten)
				y.expireAfter(0, 5)
			}
			y.rebuild(shorten)
			y.expireAfter(-365*plan.WholeDay, 5)
			y.expireAfter(c.behindFor, 5)
			y.expireAfter(365*plan.WholeDay, 5)
			y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: y.Status().Pending[0].ID}))
			y.runUntil(y.now.Add(71 * time.Hour))
			y.expireAfter(0, 5)
			y.expireAfter(time.Hour, 0)
		})
	}
}

func TestLogNamesNoClockIDThatWillChange(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	y := newTestNode(t, func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&log, nil)) })
	y.expireAfter(0, 0)
	y.now = y.now.AddDate(0, 2, 0)
	y.plansDrops(y.Compactor) // Before a retention run starts the wait.
	if text := log.String(); strings.Contains(text, "retention confirm") || !strings.Contains(text, "retention status") {
		t.Error(text)
	}
}

func TestOfflineAdviceEndsTheClockWait(t *testing.T) {
	y := newJumpedNode(t, keepAMonth)
	y.rebuild(func(o *Options) { o.DefaultKeep, o.RetentionTemporary = 30*plan.WholeDay, true })
	y.expireAfter(2*plan.WholeDay, 5) // A wait that a node began ends only for a second command.
	advice := y.Retention().ClockAdvice()
	for _, want := range []string{y.Status().Pending[0].Confirm, y.now.Add(7 * plan.WholeDay).UTC().Format(time.RFC3339)} {
		if !strings.Contains(advice, want) {
			t.Errorf("%q lacks %q", advice, want)
		}
	}
	y.expireAfter(7*plan.WholeDay-time.Second, 0)
	if advice := y.Retention().ClockAdvice(); advice != "" {
		t.Errorf("after the wait: %s", advice)
	}
}

func TestBacklogOfPausedExpiryDoesNotHoldDrops(t *testing.T) {
	t.Parallel()
	y := newTestNode(t, func(o *Options) {
		keepAMonth(o)
		o.Rules, o.RetentionDelay = []plan.Rule{dropRule(time.Hour, nil)}, 100*plan.WholeDay
	})
	y.expireAfter(0, 0)
	y.addDays("default", 20)
	o := y.opts
	o.DefaultKeep = 365 * plan.WholeDay
	o.Retention = []plan.RetentionRule{{Tenant: "default", Matchers: named(t, "debug"), Keep: plan.WholeDay}}
	y.must(y.Tune(o))
	y.runUntil(y.now.AddDate(0, 0, 40))
	if len(y.live()) != 20 || !y.plansDrops(y.Compactor) {
		t.Errorf("drops wait, or %d files are left", len(y.live()))
	}
}

func TestSizeLimitAllowsMoreWhileTheClockWaits(t *testing.T) {
	y := newJumpedNode(t, func(o *Options) {
		keepAMonth(o)
		o.SizeLimits = map[series.Tenant]int64{retention.WholeStore: 1000}
	})
	y.addDays("default", 5)
	y.expireAfter(time.Hour, 9)
}

// clockWrites counts the writes of the recorded time, and can fail them.
type clockWrites struct {
	Catalog
	count int
	err   error
}

func (c *clockWrites) UpdateBucketProperty(ctx context.Context, name string, change func(string) string) (string, error) {
	if name == catalog.RetentionClockProperty {
		c.count++
		if c.err != nil {
			return "", c.err
		}
	}
	return c.Catalog.UpdateBucketProperty(ctx, name, change)
}

func TestTimeIsRecordedHourlyAndAFailureStopsNothing(t *testing.T) {
	t.Parallel()
	var writes clockWrites
	y := newTestNode(t, func(o *Options) {
		o.DefaultKeep = 10 * plan.WholeDay
		writes.Catalog, o.Catalog = o.Catalog, &writes
	})
	y.add(y.on(1, 1), y.on(50, 50))
	for range 12 {
		y.expireAfter(10*time.Minute, 1) // A missing record starts no wait.
	}
	if writes.count != 3 { // One of them turns the guard off.
		t.Errorf("%d writes in two hours", writes.count)
	}
	writes.err = errTest
	y.runUntil(y.now.AddDate(0, 0, 6))
	y.expireAfter(0, 1)
	y.runUntil(y.now.AddDate(0, 0, 6))
	y.expireAfter(0, 0)
}

// plansDrops reports whether a node would drop samples now.
func (y *testNode) plansDrops(c *Compactor) (drops bool) {
	c.plan = func(s plan.State) []plan.Job {
		drops = !s.DropsWait["default"]
		return nil
	}
	_, err := c.Planned(y.t.Context())
	y.must(err)
	return drops
}

func TestFollowerChecksItsOwnClock(t *testing.T) {
	t.Parallel()
	y := newTestNode(t, nil)
	rules := []plan.Rule{dropRule(time.Hour, nil)}
	y.rebuild(func(o *Options) {
		o.Rules, o.Leads, o.Now = rules, func() bool { return false }, func() time.Time { return y.now.AddDate(1, 0, 0) }
	})
	follower := y.Compactor
	y.rebuild(func(o *Options) { o.Rules = rules })
	for range 4 {
		y.expireAfter(13*time.Hour, 0)
		if y.plansDrops(follower) || !y.plansDrops(y.Compactor) {
			t.Fatal("only the leader should drop samples")
		}
	}
	y.now = y.now.Add(13 * time.Hour)
	y.plansDrops(follower)
	y.now = y.now.Add(12 * time.Hour)
	if !y.plansDrops(follower) {
		t.Error("the follower still waits, although no node records its time")
	}
}

func TestFollowerThatIsBehindEndsNoWait(t *testing.T) {
	t.Parallel()
	y := newTestNode(t, nil)
	y.addDays("default", 5)
	y.addDays("other", 5)
	y.must(y.Expire(t.Context(), y.now))
	shorten := func(o *Options) {
		o.TenantKeep = map[series.Tenant]time.Duration{"default": time.Hour, "other": 3000 * plan.WholeDay}
		o.RetentionDelay, o.MaxExpireShare = plan.WholeDay, 1
	}
	y.rebuild(func(o *Options) {
		shorten(o)
		o.Leads, o.Now = func() bool { return false }, func() time.Time { return y.now.AddDate(0, 0, -8) }
	})
	follower := y.Compactor
	y.rebuild(shorten)
	y.must(y.Expire(t.Context(), y.now))
	pending := y.Status().Pending
	other := slices.IndexFunc(pending, func(c retention.ChangeRecord) bool { return c.Tenant == "other" })
	y.must(follower.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: pending[other].ID}))
	y.now = y.now.Add(10 * time.Minute)
	y.must(y.Expire(t.Context(), y.now))
	if files := plan.FilesOf(y.catalog.Snapshot(), "default"); len(files) != 5 {
		t.Errorf("the unconfirmed change has left %d of 5 files", len(files))
	}
}

func TestGuardHoldsDropsAndWaits(t *testing.T) {
	t.Parallel()
	y := newTestNode(t, func(o *Options) {
		keepAMonth(o)
		o.Rules, o.RetentionDelay = []plan.Rule{dropRule(time.Hour, nil)}, time.Hour
	})
	y.expireAfter(0, 0)
	y.addDays("default", 20)
	o := y.opts
	o.SizeLimits = map[series.Tenant]int64{retention.WholeStore: 2000}
	y.must(y.Tune(o))
	y.expireAfter(0, 20)
	for _, days := range []int{365, 1, 1} {
		y.now = y.now.AddDate(0, 0, days)
		if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) || y.plansDrops(y.Compactor) || len(y.live()) != 20 {
			t.Fatalf("at %v, samples are dropped or %d files are left; error %v", y.now, len(y.live()), err)
		}
	}
	y.wantOverdue(plan.RawExpiryBlocked, true)
}

// A limit would otherwise expire whole days instead of dropping raw samples.
func TestClockHoldsNoDropWhileALimitNeedsSpace(t *testing.T) {
	for name, c := range map[string]struct {
		limit       int64 // The files have 2,000 bytes.
		keepSamples bool
		held        bool
	}{
		"above 80%":           {limit: 2300},
		"below 80%":           {limit: 2600, held: true},
		"aggregates that add": {limit: 2300, keepSamples: true, held: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			y := newTestNode(t, func(o *Options) {
				keepAMonth(o)
				o.Rules, o.SizeLimits = []plan.Rule{dropRule(time.Hour, nil)}, map[series.Tenant]int64{retention.WholeStore: c.limit}
				o.Rules[0].KeepSamples = c.keepSamples
			})
			y.expireAfter(0, 0)
			y.addDays("default", 20)
			for _, days := range []int{365, 1} { // The wait, and then the hold.
				y.now = y.now.AddDate(0, 0, days)
				if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) || len(y.live()) != 20 {
					t.Fatalf("%d files are left below 90%% of the limit; error %v", len(y.live()), err)
				}
				var state plan.State
				y.plan = func(s plan.State) []plan.Job { state = s; return nil }
				_, err := y.Planned(t.Context())
				y.must(err)
				if state.DropsWait["default"] != c.held || (len(state.Rules) == 0) != c.held {
					t.Errorf("after %d days, drops wait: %v, and the rules are %v", days, state.DropsWait, state.Rules)
				}
			}
		})
	}
}

func TestClockJumpDropsNothing(t *testing.T) {
	m := newOldMonth(t, threeResolutions()...)
	m.now = time.UnixMilli(m.first).AddDate(0, 0, 45)
	m.writeHour("m", series.UnitDay, 0)
	m.writeHour("m", series.UnitDay, 40*24)
	m.compact(59)
	m.now = m.now.AddDate(10, 0, 0)
	m.setRules(threeResolutions()...)
	m.must(m.Settle(t.Context())) // Before the first retention run.
	m.compact(59)
	m.wantHours("m", 5*time.Minute, 1)
	m.runUntil(m.now.Add(plan.WholeDay))
	m.compact(0)
	if fine := m.rig.Live(manifest.Aggregates(300_000)); len(fine) > 0 {
		t.Errorf("%d files of finer aggregates are left", len(fine))
	}
}

func TestCompactionAndCollectionResumeAfterACorrection(t *testing.T) {
	m := newOldMonth(t, dropRule(time.Hour, nil))
	m.compact(0)
	right := m.now
	m.now = m.now.AddDate(10, 0, 0)
	m.writeHour("a", series.UnitDay, 0)
	m.writeHour("b", series.UnitDay, 0)
	input := m.rig.Live(manifest.Samples)[0]
	m.now = m.now.Add(2 * time.Hour)
	m.maintain(1)
	m.must(m.catalog.AdoptIcebergObjects(t.Context(), []string{"retired"}))

	m.now = right
	m.maintain(1)
	if m.catalog.Snapshot().Has(input) || !m.has(input.Name) {
		t.Fatal("the input was not merged, or had no grace period")
	}
	m.compact(0)
	m.maintain(2)
	files, objects, err := m.catalog.Postdated(t.Context(), 10)
	if err != nil || len(files)+len(objects) > 0 || m.has(input.Name) {
		t.Errorf("%d files and the Iceberg objects %v were not collected; error %v", len(files), objects, err)
	}
}

// longestStep is no jump, although the recorded time can be an hour old.
const longestStep = 23 * time.Hour

// runUntil advances the clock with enough retention runs that it does not count as a jump.
func (y *testNode) runUntil(end time.Time) {
	y.t.Helper()
	for y.now.Before(end) {
		y.must(y.Expire(y.t.Context(), y.now))
		y.now = y.now.Add(min(end.Sub(y.now), longestStep))
	}
}

func TestImportsOutlastAClockWait(t *testing.T) {
	y := newJumpedNode(t, func(o *Options) {
		keepAMonth(o)
		o.SizeLimits = map[series.Tenant]int64{retention.WholeStore: 570} // The files use 88% of it.
	})
	a := retention.NewAdmission(y.opts.RetentionOptions())
	for hour := range 24 {
		if err := a.MayImport(t.Context(), "default"); !errors.Is(err, series.ErrBackfillPaused) || !strings.Contains(err.Error(), "clock jump") {
			t.Fatalf("after %d hours: %v", hour, err)
		}
		y.now = y.now.Add(time.Hour)
	}
	// Retention does not run, so nothing is freed after the wait either.
	for hour, want := range []error{series.ErrBackfillPaused, series.ErrBackfillPaused, series.ErrInvalid} {
		if err := a.MayImport(t.Context(), "default"); !errors.Is(err, want) {
			t.Errorf("%d hours after the wait: %v, want %v", hour, err, want)
		}
		y.now = y.now.Add(time.Hour)
	}
}
