package retention

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const guardedFiles = 12 // More than MinFiles.

// guardedNode has tenants with one burst of samples each, which is an hour short of their period. Its guard is off.
type guardedNode struct {
	*testNode
	periods map[series.Tenant]time.Duration
}

func newGuardedNode(t *testing.T, periods map[series.Tenant]time.Duration) guardedNode {
	t.Parallel()
	y := guardedNode{newTestNode(t, nil), periods}
	y.restart()
	for tenant, keep := range periods {
		y.addBurst(tenant, y.now.Add(time.Hour-keep))
	}
	y.must(y.Expire(t.Context(), y.now))
	return y
}

func (y guardedNode) addBurst(tenant series.Tenant, at time.Time) {
	burst := func(f *manifest.File) {
		f.Tenant, f.Day, f.MinT, f.MaxT = tenant, series.Day(at.UnixMilli()), at.UnixMilli(), at.UnixMilli()
	}
	y.add(slices.Repeat([]func(*manifest.File){burst}, guardedFiles)...)
}

func (y guardedNode) restart(change ...func(*Options)) {
	y.rebuild(func(o *Options) {
		o.TenantKeep = y.periods
		for _, f := range change {
			f(o)
		}
	})
}

// runAfter restarts the node after some time, runs retention, and checks whose expiry is held. It returns the ID of the hold.
func (y guardedNode) runAfter(d time.Duration, wantHeld ...string) (id string) {
	y.t.Helper()
	y.now = y.now.Add(d)
	y.restart()
	err := y.Expire(y.t.Context(), y.now)
	var held []string
	for _, p := range y.Status().Pending {
		if !p.ExpiryHeld || p.Bytes == 0 || err == nil || !strings.Contains(err.Error(), p.Confirm) {
			y.t.Fatalf("the status has %+v, and the run returned %v", p, err)
		}
		held, id = append(held, p.Tenant), p.ID
		y.wantFiles(series.Tenant(p.Tenant), guardedFiles, guardedFiles)
	}
	if !slices.Equal(held, wantHeld) || (err != nil) != (len(held) > 0) {
		y.t.Fatalf("%q are held, want %q; error %v", held, wantHeld, err)
	}
	return id
}

func (y guardedNode) confirm(id string) error {
	_, err := y.Run(y.t.Context(), y.now, false, Approval{ID: id})
	return err
}

// turnGuardOn removes the record of the clock.
func (y *testNode) turnGuardOn() {
	y.must(y.catalog.DeleteBucketProperties(y.t.Context(), catalog.RetentionClockProperty))
}

func TestGuardIsOnOnlyAfterAJump(t *testing.T) {
	const day = plan.WholeDay
	for name, c := range map[string]struct {
		keep, step time.Duration
		held       []string
	}{
		"half of the period":    {keep: day, step: 12 * time.Hour},
		"more than half of it":  {keep: day, step: 12*time.Hour + time.Minute, held: []string{"a"}},
		"23 hours of a day":     {keep: day, step: 23 * time.Hour, held: []string{"a"}},
		"a day of a long one":   {keep: 100 * day, step: day},
		"a stop of a short one": {keep: 2 * time.Hour, step: 70 * time.Minute, held: []string{"a"}},
	} {
		t.Run(name, func(t *testing.T) {
			y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": c.keep})
			if id := y.runAfter(c.step, c.held...); id != "" {
				y.must(y.confirm(id))
			}
			y.wantFiles("a", 0, 0)
		})
	}
}

// The age of the recorded time must not count as a jump.
func TestVeryShortPeriodExpiresOnTime(t *testing.T) {
	y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": 90 * time.Minute})
	y.addBurst("a", y.now.Add(-35*time.Minute))
	for range 7 {
		y.runAfter(10 * time.Minute)
	}
	y.wantFiles("a", 0, 0)
}

func TestHoldLastsUntilItIsConfirmed(t *testing.T) {
	const step = 18 * time.Hour // A jump only for the short period.
	y := newGuardedNode(t, map[series.Tenant]time.Duration{"long": 100 * plan.WholeDay, "short": plan.WholeDay})
	id := y.runAfter(step, "short")
	y.wantFiles("long", 0, 0)

	// Neither another tenant's hold nor an offline command with other settings changes a tenant's guard.
	y.addBurst("long", y.now.Add(-100*plan.WholeDay))
	y.restart(func(o *Options) { o.TenantKeep, o.RetentionTemporary = nil, true })
	y.must(y.Expire(t.Context(), y.now))
	y.runAfter(10*time.Hour, "short")
	y.runAfter(10*time.Hour, "short")
	if later := y.runAfter(6*time.Hour, "short"); later != id {
		t.Errorf("the ID has changed from %s to %s", id, later)
	}
	y.wantFiles("long", 0, 0)

	y.must(y.confirm(id))
	y.wantFiles("short", 0, 0)
	y.addBurst("short", y.now.Add(-step))
	y.runAfter(step, "short")
	if err := y.confirm(id); !errors.Is(err, ErrUnknownChange) {
		t.Errorf("the ID of an earlier hold returned %v", err)
	}
	y.now = y.now.Add(-step) // The clock is corrected, and is behind the record until it has caught up.
	y.must(y.Expire(t.Context(), y.now))
	y.now = y.now.Add(step / 2)
	y.must(y.Expire(t.Context(), y.now))
	y.runAfter(step / 2)
	y.wantFiles("short", 0, 0)
}

func TestOneConfirmationEndsWaitAndHold(t *testing.T) {
	for name, waited := range map[string]time.Duration{"during the wait": time.Hour, "after it": 25 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": 100 * plan.WholeDay, "b": 200 * plan.WholeDay})
			for _, step := range []time.Duration{8 * plan.WholeDay, waited} {
				y.now = y.now.Add(step)
				if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) || len(y.live()) != 2*guardedFiles {
					t.Fatalf("%d files are left; error %v", len(y.live()), err)
				}
			}
			y.must(y.confirm(y.Status().Pending[0].ID))
			if p := y.Status().Pending; len(p)+len(y.live()) > 0 {
				t.Errorf("%d files are left, and the status has %+v", len(y.live()), p)
			}
		})
	}
}

func TestGuardIsOnWithoutItsRecord(t *testing.T) {
	for name, rewrite := range map[string]func(*testing.T, string) string{
		"missing": func(*testing.T, string) string { return "" },
		"rewritten by 0.9.0": func(t *testing.T, text string) string {
			var old struct {
				Time       int64 `json:"time"`
				AheadSince int64 `json:"ahead_since,omitempty"`
			}
			if err := json.Unmarshal([]byte(text), &old); err != nil || old.Time == 0 {
				t.Errorf("0.9.0 cannot read %s: %v", text, err)
			}
			encoded, _ := json.Marshal(old)
			return string(encoded)
		},
	} {
		t.Run(name, func(t *testing.T) {
			y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": 10 * plan.WholeDay})
			_, err := y.catalog.UpdateBucketProperty(t.Context(), catalog.RetentionClockProperty, func(text string) string { return rewrite(t, text) })
			y.must(err)
			y.must(y.confirm(y.runAfter(plan.WholeDay, "a")))
			y.wantFiles("a", 0, 0)
		})
	}
}

func TestPauseBetweenRunsIsNoJump(t *testing.T) {
	y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": 90 * time.Minute})
	y.restart(func(o *Options) { o.Interval = time.Hour })
	y.now = y.now.Add(time.Hour + time.Minute)
	y.must(y.Expire(t.Context(), y.now))
	y.wantFiles("a", 0, 0)
}

func TestLongIntervalHidesNoJump(t *testing.T) {
	y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": 3 * plan.WholeDay})
	y.restart(func(o *Options) { o.Interval = plan.WholeDay })
	y.now = y.now.Add(2 * plan.WholeDay)
	if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
		t.Errorf("the run returned %v", err)
	}
	y.wantFiles("a", guardedFiles, guardedFiles)
}

func TestIDOfAHoldDoesNotConfirmALaterJump(t *testing.T) {
	const day = plan.WholeDay
	for name, runs := range map[string][]time.Duration{
		"not yet recorded": nil,
		"without a wait":   {13 * time.Hour},
		"after its wait":   {365 * day, day},
	} {
		t.Run(name, func(t *testing.T) {
			y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": day})
			old := y.runAfter(18*time.Hour, "a")
			if runs == nil {
				y.now = y.now.Add(13 * time.Hour)
			}
			for _, step := range runs {
				y.now = y.now.Add(step)
				if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
					t.Fatalf("the run returned %v", err)
				}
			}
			if err := y.confirm(old); !errors.Is(err, ErrUnknownChange) {
				t.Fatalf("the old ID returned %v", err)
			}
			y.must(y.confirm(y.runAfter(time.Minute, "a")))
			y.wantFiles("a", 0, 0)
		})
	}
}

func TestStatusListsHoldsDuringTheWait(t *testing.T) {
	y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": 10 * plan.WholeDay})
	y.now = y.now.Add(365 * plan.WholeDay)
	if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
		t.Fatalf("the run returned %v", err)
	}
	p := y.Status().Pending
	if len(p) != 2 || !p[0].Clock || !p[1].ExpiryHeld || p[1].Tenant != "a" || p[1].Share != 1 || p[1].ID != p[0].ID {
		t.Errorf("the status has %+v", p)
	}
}

func TestOfflineCommandDoesNotEraseAJump(t *testing.T) {
	y := newGuardedNode(t, map[series.Tenant]time.Duration{"a": plan.WholeDay})
	y.now = y.now.Add(14 * time.Hour)
	y.restart(func(o *Options) { o.TenantKeep, o.MaxExpireShare, o.RetentionTemporary = nil, 0.9, true })
	y.must(y.Expire(t.Context(), y.now))
	y.runAfter(time.Minute, "a")
}
