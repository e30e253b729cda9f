package rules

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/seed"
	"herringbone/rules/runner"
	"herringbone/rules/senders"
)

// An incident begins while the tenant is cut off, and the backlog then arrives at twice the normal rate.
func TestWaitPreservesInhibitionAcrossSchedules(t *testing.T) {
	rnd := seed.Rand(t)
	for _, c := range []struct{ name, cause, symptom string }{
		{"symptom has a longer interval", "interval: 15s", "interval: 4m"},
		{"cause has a longer interval", "interval: 3m", "interval: 15s, query_offset: 4m"},
		{"symptom has a longer offset", "interval: 15s", "interval: 15s, query_offset: 3m"},
	} {
		begin := 5*time.Minute + time.Duration(rnd.Float64()*float64(15*time.Second))
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				const group = "{name: %s, align_evaluation_time_on_interval: true, %s, rules: [{alert: %[1]s, expr: incident}]}"
				s := simulate(t, 1, fmt.Sprintf(group, "Cause", c.cause)+"\n---\n"+fmt.Sprintf(group, "Symptom1", c.symptom))
				defer s.stop()
				s.change(func() { s.incidents = []incident{{begin + time.Minute, time.Hour}} })
				time.Sleep(begin)
				s.partition(func() { time.Sleep(3 * time.Minute) })
				s.setSpeed(2, jobs...)
				time.Sleep(8 * time.Minute)
				if paged := s.checkPages(false); len(paged) != 1 || len(s.notifications("Symptom1")) == 0 {
					t.Errorf("the cause paged at %v, and the symptom was sent %d times", paged, len(s.notifications("Symptom1")))
				}
			})
		})
	}
}

// A cause expires sooner than a symptom with a longer interval. It must not be missing while that is renewed.
func TestExpiredAlertIsRenewedDuringTheWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, rules: [{alert: A, expr: raw}]}")
		defer s.stop()
		time.Sleep(4 * time.Minute)
		s.partition(func() {
			s.restartAll(func() { time.Sleep(6 * time.Minute) })
			time.Sleep(time.Minute)
			if sent := s.notifications("A"); !sent[len(sent)-1].EndsAt.After(time.Now()) {
				t.Errorf("the alert has been missing since %v", sent[len(sent)-1].EndsAt.Sub(s.start))
			}
		})
	})
}

// The renewals during a catalog outage are not saved, but have to continue during the wait that follows it.
func TestRenewalsContinueAfterCatalogOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 3, "{name: g, rules: [{alert: A, expr: raw}]}")
		defer s.stop()
		time.Sleep(4 * time.Minute)
		s.partition(func() {
			s.loseCatalog(func() { time.Sleep(6 * time.Minute) })
			time.Sleep(270 * time.Second)
		})
		if sent := s.notifications("A"); time.Since(sent[len(sent)-1].at) > 2*time.Minute {
			t.Errorf("the last renewal was at %v", sent[len(sent)-1].at.Sub(s.start))
		}
	})
}

func TestReturningNodeStartsNoWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 3, oneRawRule)
		defer s.stop()
		time.Sleep(4*time.Minute + 100*time.Millisecond) // Just after an exchange of reports.
		s.change(func() { s.cutOff = "node-1" })
		time.Sleep(time.Minute)
		s.change(func() { s.cutOff = "" })
		time.Sleep(10 * time.Second)
		for _, one := range s.nodes[0].report().Senders["t"] {
			if one.WaitFrom != 0 {
				t.Errorf("a wait began at %v", time.UnixMilli(one.WaitFrom).Sub(s.start))
			}
		}
		if !s.nodes[1].evaluating.Load() {
			t.Error("the node has not resumed")
		}
	})
}

// The rules need more than the background capacity, so a catch-up that also repeated the live slots would never end.
func TestCatchUpEvaluatesOnlyTheGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, rules: ["+strings.Repeat("{record: 'r:heavy', expr: heavy}, ", 8)+"]}")
		defer s.stop()
		time.Sleep(4 * time.Minute)
		s.restartAll(func() { time.Sleep(3 * time.Minute) })
		time.Sleep(30 * time.Minute)
		if i := slices.IndexFunc(s.state(s.nodes[0]).Rules, func(r runner.SavedRule) bool { return r.Progress.Filled.Before(r.Progress.Last) }); i >= 0 {
			t.Errorf("rule %d still has a gap", i)
		}
	})
}

// The limit has room for one copy of the rules' series, but not for two.
func TestRepairHasItsOwnMemory(t *testing.T) {
	const limit = 480
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, oneRawRule, func(s *simulation) { s.memory = limit / 2 })
		defer s.stop()
		time.Sleep(2 * time.Minute)
		if err := s.state(s.nodes[0]).Rules[0].Error; !strings.Contains(err, "of memory") {
			t.Fatalf("one copy fits into half of the limit: the error is %q", err)
		}
	})
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, oneRawRule, func(s *simulation) { s.memory = limit })
		defer s.stop()
		time.Sleep(4 * time.Minute)
		s.setSpeed(0, "b")
		time.Sleep(3 * time.Minute)
		s.setSpeed(100, "b")
		s.awaitRepair()
		s.checkHistory()
	})
}

// Readers on other nodes cannot be repaired before their input has saved that it has joined the round.
func TestRepairRoundIsSavedBetweenSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, interval: 1h, align_evaluation_time_on_interval: true, rules: [{record: 'r:raw', expr: raw}]}")
		defer s.stop()
		round := senders.RepairRounds("t").After(s.start.Add(65 * time.Minute))
		time.Sleep(time.Until(round.Add(5 * time.Second)))
		if saved := s.state(s.nodes[0]).Rules[0].Repair.Round; !saved.Equal(round) {
			t.Errorf("the saved round is %v, want %v", saved, round)
		}
	})
}
