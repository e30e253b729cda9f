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
							t.Errorf("nodes that started %v apart both evaluate %s", gap, r.group.Name)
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
