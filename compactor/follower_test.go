package compactor

import (
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/compactor/plan"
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
		"the store's limit":  func(o *Options) { o.SizeLimits = map[series.Tenant]int64{WholeStore: 7500} },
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

func TestAFollowerLeavesTheLeadersChangeAlone(t *testing.T) {
	for _, days := range []time.Duration{0, 55, 70} {
		synctest.Test(t, func(t *testing.T) {
			y := nodeWithHistory(t, "default")
			y.must(y.configure(true, keepDays(60)).Expire(t.Context(), y.now))
			listed := y.catalog.Snapshot().RetentionState()
			y.configure(false, keepDays(days))
			if code := y.postExpire(""); code != http.StatusConflict {
				t.Errorf("%d days: status %d", days, code)
			}
			if got := y.catalog.Snapshot().RetentionState(); got != listed {
				t.Errorf("%d days: the state went from %s to %s", days, listed, got)
			}
			y.wantFiles("default", 100, 100)
		})
	}
}

// Queries follow a waiting change until a retention run has seen the undo.
func TestANewLeaderRunsRetentionAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		y := nodeWithHistory(t, "default")
		y.must(y.configure(true, keepDays(60)).Expire(t.Context(), y.now))
		var leads atomic.Bool
		y.withPeriods(nil, func(o *Options) { o.Leads, o.Scrub, o.Orphans = leads.Load, ScrubOptions{}, OrphanOptions{} })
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
