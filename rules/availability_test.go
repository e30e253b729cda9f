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
		removed := slices.IndexFunc(groups, func(g *Group) bool { _, runs := running[g.id]; return runs })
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
