package rules

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// A node that becomes available just after another must continue its groups, not start them a second time.
func TestStartingNodesDoNotShareGroups(t *testing.T) {
	var groups []string
	for i := range 6 {
		groups = append(groups, fmt.Sprintf("{name: g%d, interval: 1s, rules: [{alert: A, expr: raw, labels: {g: '%d'}}]}", i, i))
	}
	for gap := time.Duration(0); gap < 3*time.Second; gap += 300 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 2, strings.Join(groups, "\n---\n"))
			defer s.stop()
			s.kill(1)
			time.Sleep(gap)
			s.startNode(1)
			running := map[string]bool{}
			for range 100 {
				time.Sleep(100 * time.Millisecond)
				synctest.Wait()
				clear(running)
				for _, m := range s.nodes {
					m.mu.Lock()
					for id, r := range m.runners {
						if running[id] && !t.Failed() {
							t.Errorf("nodes that started %v apart both evaluate %s", gap, r.Group().Name)
						}
						running[id] = true
					}
					m.mu.Unlock()
				}
			}
			if len(running) != len(groups) {
				t.Errorf("nodes that started %v apart evaluate %d groups", gap, len(running))
			}
		})
	}
}

// Outside a cluster, a node cannot tell whether the one that it replaces has crashed until that node's report has expired.
func TestReplacementOfSingleNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "a")
		_, kill := w.run("{name: g, rules: [{alert: A, expr: input}]}")
		time.Sleep(3 * time.Minute)
		kill()
		w.prepare = func(o *Options) { o.Node = "replacement" }
		m, kill := w.run("{name: g, rules: [{alert: A, expr: input}]}")
		defer kill()
		want := w.state(m).Rules[0].Alerts[0].ActiveAt
		time.Sleep(reportTerm / 2)
		if len(m.runningSlots()) > 0 {
			t.Error("the node evaluates a group that another one claims")
		}
		time.Sleep(reportTerm)
		if len(m.runningSlots()) == 0 {
			t.Error("the node has not taken the group over")
		}
		time.Sleep(2 * time.Minute)
		if got := w.state(m).Rules[0].Alerts[0].ActiveAt; !got.Equal(want) {
			t.Errorf("the alert is active since %v, want %v", got, want)
		}
	})
}
