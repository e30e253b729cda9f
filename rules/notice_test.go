package rules

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const incidentRule = "{name: g, rules: [{alert: A, expr: incident}]}"

// awaitResolution returns the first resolution of the alert A, within a tenth of a second after it was sent.
func (s *simulation) awaitResolution() notification {
	for range 6000 {
		sent := s.notifications("A")
		if i := slices.IndexFunc(sent, func(n notification) bool { return !n.EndsAt.After(n.at) }); i >= 0 {
			return sent[i]
		}
		time.Sleep(100 * time.Millisecond)
	}
	s.t.Fatal("the alert was not resolved")
	return notification{}
}

func TestCrashDoesNotReviveResolvedAlert(t *testing.T) {
	for name, c := range map[string]struct {
		nodes int
		// If set, the incident ends while the senders are cut off, so that its resolution is withheld at first.
		partition bool
		downtime  time.Duration
	}{
		"restart":             {nodes: 1},
		"long outage":         {nodes: 1, downtime: 10 * time.Minute},
		"cluster":             {nodes: 3, downtime: time.Minute},
		"resolved by backlog": {nodes: 1, partition: true, downtime: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := simulate(t, c.nodes, incidentRule, func(s *simulation) { s.incidents = []incident{{2 * time.Minute, 6 * time.Minute}} })
				defer s.stop()
				time.Sleep(5 * time.Minute)
				if c.partition {
					s.partition(func() { time.Sleep(4 * time.Minute) })
				}
				s.awaitResolution()
				s.restartAll(func() { time.Sleep(c.downtime) })
				time.Sleep(7 * time.Minute)
				if started := s.alertmanager().started; len(started) != 1 {
					t.Errorf("the alert started %d times: %v", len(started), started)
				}
			})
		})
	}
}

func TestResolutionIsSentWithoutDatabase(t *testing.T) {
	for _, fault := range databaseFaults {
		t.Run(string(fault), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := simulate(t, 3, incidentRule, func(s *simulation) { s.incidents = []incident{{2 * time.Minute, 6 * time.Minute}} })
				defer s.stop()
				time.Sleep(5 * time.Minute)
				s.setDatabase(fault)
				if n := s.awaitResolution(); n.at.Sub(n.EndsAt) > time.Second {
					t.Errorf("the alert ended at %v, and its resolution was sent at %v", n.EndsAt.Sub(s.start), n.at.Sub(s.start))
				}
			})
		})
	}
}
