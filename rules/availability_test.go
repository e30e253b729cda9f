package rules

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/rules/spec"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// hangDisk blocks a node's availability checks and writes, whatever their deadlines, until thaw is called.
func (s *simulation) hangDisk(node int) (thaw func()) {
	hung := make(chan struct{})
	s.change(func() { s.conditions[node].hungDisk = hung })
	return sync.OnceFunc(func() {
		s.change(func() { s.conditions[node].hungDisk = nil })
		close(hung)
	})
}

func TestHungDiskGivesUpGroups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 3, numberedGroups("{alert: A, expr: incident}, {alert: B, expr: raw}"))
		defer s.stop()
		s.change(func() { s.incidents = []incident{{3 * time.Minute, time.Hour}} })
		time.Sleep(3 * time.Minute)
		victim := s.nodes[0]
		owned := len(victim.runningSlots())
		thaw := s.hangDisk(0)
		defer thaw()
		time.Sleep(hungAfter - time.Second)
		if n := len(victim.runningSlots()); n != owned || n == 0 {
			t.Fatalf("with a slow disk, the node runs %d of its %d groups", n, owned)
		}
		time.Sleep(2 * time.Minute)
		s.checkUnbroken("A", outageGroups)
		s.checkUnbroken("B", outageGroups*len(jobs))
		thaw()
		time.Sleep(time.Minute)
		if n := len(victim.runningSlots()); n != owned {
			t.Errorf("after the disk has recovered, the node runs %d of its %d groups", n, owned)
		}
	})
}

// The node cannot write the staleness markers of a group that is removed just after its disk has begun to hang.
func TestHungDiskAndRemovedGroup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 3, numberedGroups("{record: 'r:g#', expr: raw}"))
		defer s.stop()
		time.Sleep(3 * time.Minute)
		victim := slices.MaxFunc(s.nodes, func(a, b *Manager) int { return len(a.runningSlots()) - len(b.runningSlots()) })
		groups, running := slices.Clone(victim.settings.Load().Files), victim.runningSlots()
		removed := slices.IndexFunc(groups, func(g *spec.Group) bool { _, runs := running[g.ID]; return runs })
		defer s.hangDisk(slices.Index(s.nodes, victim))()
		victim.SetFiles(slices.Delete(groups, removed, removed+1))
		time.Sleep(2 * hungAfter)
		if claimed := victim.report().Running; len(claimed) > 0 {
			t.Errorf("the node still claims %d groups", len(claimed))
		}
	})
}

func TestWatchdogExpiresWithAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, rules: [{alert: Watchdog, expr: vector(1)}, {alert: A, expr: raw}]}")
		defer s.stop()
		time.Sleep(3 * time.Minute)
		s.checkUnbroken("Watchdog", len(jobs))
		defer s.hangDisk(0)()
		time.Sleep(5 * time.Minute)
		if n, _ := s.firing("Watchdog"); n > 0 {
			t.Error("Watchdog still fires")
		}
		s.checkUnbroken("A", len(jobs))
	})
}

func TestOnlyLiveEvaluationsBypassQuerySlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var live, catchUp int
		s := simulate(t, 1, oneRawRule, func(s *simulation) {
			s.engine = func(ctx context.Context, tenant series.Tenant, expr string, at, end time.Time, step time.Duration, use func(parser.Value, annotations.Annotations) error) error {
				s.change(func() {
					// The live lane lags by the query offset, and while it waits for senders.
					switch past := time.Since(at) > 10*time.Minute; {
					case past && limits.IsLiveRule(ctx):
						t.Errorf("an evaluation of %v ago counts as live", time.Since(at))
					case past:
						catchUp++
					case limits.IsLiveRule(ctx):
						live++
					}
				})
				return s.query(ctx, tenant, expr, at, end, step, use)
			}
		})
		defer s.stop()
		time.Sleep(3 * time.Minute)
		s.restartAll(func() { time.Sleep(20 * time.Minute) })
		time.Sleep(10 * time.Minute)
		s.change(func() {
			if live == 0 || catchUp == 0 {
				t.Errorf("%d live evaluations, and %d of the past", live, catchUp)
			}
		})
	})
}

func TestSlowChecksAndFailingChecks(t *testing.T) {
	for _, c := range []struct {
		name      string
		condition nodeCondition
		lasts     time.Duration
		stopsBy   time.Duration // 0 if the node must keep evaluating.
	}{
		{name: "every check is slow", condition: nodeCondition{checkTime: 15 * time.Second}, lasts: time.Minute},
		{name: "one slow check fails", condition: nodeCondition{checkTime: 10 * time.Second, noQueries: true}, lasts: 2 * time.Second},
		{name: "checks fail at once", condition: nodeCondition{noQueries: true}, lasts: time.Minute, stopsBy: unavailableAfter + pollEvery},
		{name: "checks fail slowly", condition: nodeCondition{checkTime: 15 * time.Second, noQueries: true}, lasts: time.Minute, stopsBy: hungAfter + pollEvery},
		{name: "checks time out", condition: nodeCondition{checkTime: time.Hour}, lasts: time.Minute, stopsBy: hungAfter + pollEvery},
		// Each check would succeed, and the second one is running when the fence expires.
		{name: "fenced with slow checks", condition: nodeCondition{checkTime: 13 * time.Second, database: refusing}, lasts: time.Minute, stopsBy: maxFenced + unavailableAfter + 3*pollEvery},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { // The clock is simulated.
				s := simulate(t, 2, oneRawRule)
				defer s.stop()
				time.Sleep(20 * time.Second)
				s.change(func() { s.conditions[0] = c.condition })
				recovery := time.AfterFunc(c.lasts, func() { s.change(func() { s.conditions[0] = nodeCondition{} }) })
				defer recovery.Stop()
				began := time.Now()
				for s.nodes[0].evaluating.Load() && time.Since(began) < time.Minute {
					time.Sleep(pollEvery / 10)
					synctest.Wait()
				}
				stopped, after := !s.nodes[0].evaluating.Load(), time.Since(began)
				if stopped != (c.stopsBy > 0) || stopped && after > c.stopsBy {
					t.Errorf("stopped = %t after %v, want a stop by %v (0 means never)", stopped, after, c.stopsBy)
				}
			})
		})
	}
}

// A hung disk can block the goroutine that hands the groups over, in SQLite or in the server log.
func TestBlockedHandoverEndsClaims(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 2, numberedGroups("{alert: A, expr: incident}"))
		defer s.stop()
		began := time.Now()
		s.change(func() { s.incidents = []incident{{0, 2 * time.Minute}} })
		time.Sleep(time.Minute)
		owned := len(s.nodes[0].runningSlots())
		thaw := s.hangDisk(0)
		defer thaw()
		s.change(func() { s.conditions[0].hungLoads = s.conditions[0].hungDisk })
		groups, added := s.nodes[0].settings.Load().Files, settingsWith(t, oneRule).Files
		added[0].FromFile = true // Only this node has the group, and it blocks while starting it.
		s.nodes[0].SetFiles(slices.Concat(groups, added))
		time.Sleep(time.Minute)
		if n := len(s.nodes[1].runningSlots()); n != outageGroups || owned == 0 {
			t.Errorf("the healthy node runs %d of %d groups, of which the other had %d", n, outageGroups, owned)
		}
		for time.Sleep(3 * time.Minute); time.Since(began) < 7*time.Minute; time.Sleep(5 * time.Second) {
			if n, _ := s.firing("A"); n > 0 {
				t.Fatalf("%d resolved alerts are firing again", n)
			}
		}
		s.nodes[0].SetFiles(groups)
		thaw()
		time.Sleep(time.Minute)
		if n := len(s.nodes[0].report().Running); n != owned {
			t.Errorf("after the disk has recovered, the node claims %d of its %d groups", n, owned)
		}
	})
}
