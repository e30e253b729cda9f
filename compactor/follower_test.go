package compactor

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/compactor/gc"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/compactor/scrub"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// configure restarts the node with the default delay, as the leader or as a follower, and returns its compactor.
func (y *testNode) configure(leads bool, change func(*Options)) *Compactor {
	y.withPeriods(nil, change, func(o *Options) { o.Leads = func() bool { return leads } })
	return y.Compactor
}

func keepDays(days time.Duration) func(*Options) {
	return func(o *Options) { o.DefaultKeep = days * plan.WholeDay }
}

func TestAFollowerAppliesOnlyListedChanges(t *testing.T) {
	for name, change := range map[string]func(*Options){
		"the default period": keepDays(60),
		"a tenant's period":  func(o *Options) { o.TenantKeep["default"] = 60 * plan.WholeDay },
		"the store's limit":  func(o *Options) { o.SizeLimits = map[series.Tenant]int64{retention.WholeStore: 7500} },
		"a tenant's limit":   func(o *Options) { o.SizeLimits = map[series.Tenant]int64{"default": 7500} },
	} {
		synctest.Test(t, func(t *testing.T) {
			y := nodeWithHistory(t, "default")
			y.configure(false, change)
			if code := y.postExpire(""); code != http.StatusConflict {
				t.Errorf("%s, which the leader has not listed: status %d", name, code)
			}
			y.wantFiles("default", 100, 100)

			leader := y.configure(true, change)
			y.configure(false, change)
			answer := make(chan int)
			go func() { answer <- y.postExpire("") }()
			synctest.Wait()
			y.must(leader.Expire(t.Context(), y.now))
			if code := <-answer; code != http.StatusNoContent {
				t.Errorf("%s, which the leader lists after the request: status %d", name, code)
			}
			y.wantFiles("default", 55, 65)
		})
	}
}

func TestAFollowerWithAnotherConfigurationChangesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		days     time.Duration // The leader's period. The follower has it too, unless it changes that.
		applied  bool
		follower func(*Options)
	}{
		"it lacks the change":        {days: 60, follower: keepDays(0)},
		"it has a shorter period":    {days: 60, follower: keepDays(55)},
		"it has no delay":            {days: 60, follower: func(o *Options) { o.RetentionDelay = 0 }},
		"it would not hold the typo": {days: 4, follower: func(o *Options) { o.MaxExpireShare = 1 }},
		"it lacks an applied change": {days: 60, applied: true, follower: keepDays(0)},
	} {
		synctest.Test(t, func(t *testing.T) {
			y := nodeWithHistory(t, "default")
			_ = y.configure(true, keepDays(c.days)).RunOnce(t.Context(), OnceOptions{Expire: true, EndWaits: c.applied}) // A held change is an error.
			stored := func() string {
				accepted, err := y.catalog.BucketProperty(t.Context(), catalog.RetentionAppliedProperty)
				y.must(err)
				return fmt.Sprint(accepted, y.catalog.Snapshot().Version())
			}
			before := stored()
			y.configure(false, func(o *Options) { keepDays(c.days)(o); c.follower(o) })
			if code := y.postExpire(""); code != http.StatusConflict {
				t.Errorf("%s: status %d", name, code)
			}
			if after := stored(); after != before {
				t.Errorf("%s: the catalog went from %s to %s", name, before, after)
			}
		})
	}
}

func TestARequestToAFollowerIsRefusedIfItBecomesTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		y := nodeWithHistory(t, "default")
		var leads atomic.Bool
		y.withPeriods(nil, keepDays(60), func(o *Options) { o.Leads = leads.Load })
		time.AfterFunc(15*time.Second, func() { leads.Store(true) }) // Half of the time that the request waits.
		if code := y.postExpire(""); code != http.StatusConflict {
			t.Errorf("status %d", code)
		}
		y.wantFiles("default", 100, 100)
	})
}

// Queries follow a waiting change until a retention run has seen the undo.
func TestANewLeaderRunsRetentionAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		y := nodeWithHistory(t, "default")
		y.must(y.configure(true, keepDays(60)).Expire(t.Context(), y.now))
		var leads atomic.Bool
		y.withPeriods(nil, func(o *Options) { o.Leads, o.Scrub, o.Orphans = leads.Load, scrub.Schedule{}, gc.OrphanOptions{} })
		defer y.runWithoutJobs(t)()
		time.Sleep(time.Minute)
		if y.catalog.Snapshot().RetentionState() == "" {
			t.Error("a follower has withdrawn the change")
		}
		leads.Store(true)
		time.Sleep(2 * leaderPoll)
		synctest.Wait()
		if state := y.catalog.Snapshot().RetentionState(); state != "" {
			t.Errorf("the change is still pending: %s", state)
		}
	})
}
