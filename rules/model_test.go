package rules

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/rules/runner"
)

const modelGroups = `
name: readers
interval: 30s
rules:
- {record: 'r:chained', expr: 'r:raw'}
- {record: 'r:window', expr: 'sum_over_time(r:blink[5m])'}
- {record: 'r:blinked', expr: 'r:blink'}
- {alert: Never, expr: 'absent(r:chained)'}
- {alert: Never, expr: 'absent(sum_over_time(r:raw[5m]))'}
- {alert: Always, expr: 'r:raw', labels: {n: '1'}}
---
name: more
align_evaluation_time_on_interval: true
rules:
- {record: 'r:third', expr: 'sum_over_time(r:chained[5m])'}
- {record: 'r:missing', expr: 'absent(raw)'}
- {record: 'r:aligned', expr: 'r:raw'}
- {record: 'r:nocold', expr: 'absent(r:cold)'}
- {alert: Never, expr: 'absent(r:cold)'}
---
name: base
align_evaluation_time_on_interval: true
rules:
- {record: 'r:cold', expr: cold}
- {record: 'r:raw', expr: raw}
- {record: 'r:blink', expr: blink}
- {alert: Never, expr: absent(raw)}
- {alert: Always, expr: raw, for: 1m, labels: {n: '2'}}
- {alert: Always, expr: cold, labels: {n: '3'}}
- {alert: Blink, expr: blink}
`

// TestModel applies random faults whose backlogs stay within the bounds, and checks the notifications and the history.
func TestModel(t *testing.T) {
	rnd := seed.Rand(t)
	for run := range tier.Size(2, 2, 15) {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 1+2*(run%2), modelGroups)
			defer s.stop()
			wait := func(most time.Duration) { time.Sleep(time.Duration(rnd.Float64() * float64(most))) }
			pick := func(n int) int { return rnd.Perm(n)[0] }
			faults := s.faults(wait, pick)
			time.Sleep(4 * time.Minute)
			for _, i := range rnd.Perm(len(faults)) {
				t.Logf("run %d: fault %d at %v", run, i, time.Since(s.start))
				faults[i]()
				wait(30 * time.Second)
				faults[pick(2)]() // During the recovery.
				time.Sleep(4 * time.Minute)
			}
			s.awaitRepair()
			s.checkHistory()
			s.checkNotifications()
			s.checkBlinks("Blink")
		})
	}
}

func (s *simulation) faults(wait func(time.Duration), pick func(int) int) []func() {
	during := func(most time.Duration, begin, end func()) func() {
		return func() {
			s.change(begin)
			wait(most)
			s.change(end)
		}
	}
	return []func(){
		func() { // A reload that edits a group.
			set := settingsWith(s.t, fmt.Sprintf("%slimit: %d\n", s.groups, 10+pick(100)))
			for _, m := range s.nodes {
				if err := m.Configure(set); err != nil {
					s.t.Error(err)
				}
			}
		},
		func() { // A crash, and in a cluster a takeover.
			i := pick(len(s.nodes))
			s.kill(i)
			wait(time.Minute)
			s.startNode(i)
		},
		func() { // An outage of all nodes, followed by a slow backlog.
			s.restartAll(func() { time.Sleep(4 * time.Minute); wait(8 * time.Minute) })
			time.Sleep(5 * time.Second)
		},
		func() { s.partition(func() { wait(3 * time.Minute) }) },
		func() { s.loseCatalog(func() { wait(10 * time.Minute) }) },
		func() { // A cluster continues without the database, so this is no downtime.
			if len(s.nodes) > 1 {
				s.setDatabase(databaseFaults[pick(len(databaseFaults))])
				wait(6 * time.Minute)
				s.setDatabase(healthy)
			}
		},
		during(10*time.Minute, func() { s.coldErr = promql.ErrStorage{Err: os.ErrClosed} }, func() { s.coldErr = nil }),
		func() {
			from := time.Now()
			during(3*time.Minute, func() { s.writesFail = true }, func() { s.writesFail = false })()
			s.downtimes = append(s.downtimes, downtime{from, time.Now(), false})
		},
	}
}

func (s *simulation) restartAll(wait func()) {
	from := time.Now()
	for i := range s.nodes {
		s.kill(i)
	}
	wait()
	for i := range s.nodes {
		s.startNode(i)
	}
	s.downtimes = append(s.downtimes, downtime{from, time.Now(), true})
}

func (s *simulation) loseCatalog(wait func()) {
	from := time.Now()
	s.setDown(true)
	wait()
	s.setDown(false)
	s.downtimes = append(s.downtimes, downtime{from, time.Now(), false})
}

// partition keeps all senders from writing.
func (s *simulation) partition(wait func()) {
	from := time.Now()
	s.setSpeed(0, jobs...)
	wait()
	s.setSpeed(5, jobs...)
	s.downtimes = append(s.downtimes, downtime{from, time.Now(), false})
}

func (s *simulation) setSpeed(speed int, jobs ...string) {
	s.change(func() {
		for _, job := range jobs {
			s.speed[job] = speed
		}
	})
}

// justRestarted reports whether the nodes were renewing the alerts from before a restart at that time.
func (s *simulation) justRestarted(at time.Time) bool {
	return slices.ContainsFunc(s.downtimes, func(d downtime) bool { return d.restart && at.Sub(d.to).Abs() < time.Minute })
}

func (s *simulation) checkNotifications() {
	fail := func(n notification, what string) { s.t.Fatalf("at %v, %v %s", n.at.Sub(s.start), n.Labels, what) }
	for _, n := range s.notifications("Never") {
		fail(n, "was sent")
	}
	last := map[string]notification{}
	for _, n := range s.notifications("Always") {
		previous, known := last[n.Labels.String()]
		resumed := slices.ContainsFunc(s.downtimes, func(d downtime) bool { return n.at.After(d.from) && n.at.Sub(d.to) < 2*time.Minute })
		switch last[n.Labels.String()] = n; {
		case !n.EndsAt.After(n.at) || known && !n.StartsAt.Equal(previous.StartsAt) && !resumed:
			fail(n, "was resolved")
		case known && n.at.After(previous.EndsAt) && !s.justRestarted(n.at):
			fail(n, "had expired")
		}
	}
	for _, n := range last {
		if n.EndsAt.Before(time.Now()) {
			fail(n, "was sent for the last time")
		}
	}
	if len(last) != 3*len(jobs) {
		s.t.Errorf("%d lasting alerts", len(last))
	}
}

// checkBlinks checks that an alert on the metric blink fired only while its condition held, and always unless that was
// during a downtime or the wait after it.
func (s *simulation) checkBlinks(alert string) {
	const period = 8 * time.Minute
	fired := map[time.Duration]bool{}
	for _, e := range s.alertmanager().started {
		if e.name != alert || s.justRestarted(e.at) {
			continue
		}
		queried := e.at.Add(-time.Minute)
		if !blinks(queried) && !blinks(queried.Add(-70*time.Second)) { // It can be one interval behind.
			s.t.Fatalf("%s fired at %v", alert, e.at.Sub(s.start))
		}
		fired[(queried.Sub(s.start)+2*time.Minute).Truncate(period)-period] = true // The cycle of minutes 6 to 8 is 0.
	}
	for cycle := time.Duration(0); cycle+10*time.Minute < time.Since(s.start); cycle += period {
		from, to := s.start.Add(cycle+7*time.Minute), s.start.Add(cycle+9*time.Minute)
		interrupted := slices.ContainsFunc(s.downtimes, func(d downtime) bool { return d.from.Before(to) && from.Sub(d.to) < 5*time.Minute })
		if !fired[cycle] && !interrupted {
			s.t.Errorf("%s did not fire for the condition at %v", alert, from.Sub(s.start))
		}
	}
}

const waitingGroups = `
{name: a, rules: [{alert: Blink, expr: blink}, {alert: Absent, expr: absent(raw)}]}
---
{name: b, interval: 30s, rules: [{record: 'r:blink', expr: blink}, {alert: SameGroup, expr: 'r:blink', for: 1m}]}
---
{name: c, interval: 30s, rules: [{alert: OtherGroup, expr: 'r:blink', for: 30s}]}`

// TestModelOfWaiting interrupts groups while they hold the slots of minutes 7 to 9, in which a condition begins and ends.
// The tenant is silent meanwhile. Then its senders return, or all but one.
func TestModelOfWaiting(t *testing.T) {
	rnd := seed.Rand(t)
	upTo := func(most time.Duration) func() {
		return func() { time.Sleep(time.Duration(rnd.Float64() * float64(most))) }
	}
	for _, c := range []struct {
		name      string
		nodes     int
		interrupt func(*simulation)
	}{
		{"restart", 1, func(s *simulation) { s.restartAll(upTo(time.Minute)) }},
		{"outage", 1, func(s *simulation) { s.restartAll(upTo(8 * time.Minute)) }},
		{"two outages", 1, func(s *simulation) {
			s.restartAll(func() { time.Sleep(130 * time.Second) })
			upTo(20 * time.Second)()
			s.loseCatalog(upTo(2 * time.Minute))
		}},
		{"catalog", 3, func(s *simulation) { s.loseCatalog(upTo(4 * time.Minute)) }},
		{"join", 3, func(s *simulation) { s.startNode(2) }},
		{"crash", 3, func(s *simulation) { s.kill(rnd.Perm(2)[0]) }},
	} {
		for run := range tier.Size(1, 2, 15) {
			t.Run(fmt.Sprint(c.name, " ", run), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, gone := simulate(t, c.nodes, waitingGroups), run%2 == 1
					defer s.stop()
					if c.nodes == 3 {
						s.kill(2)
					}
					time.Sleep(350 * time.Second)
					s.partition(func() {
						time.Sleep(160 * time.Second)
						upTo(20 * time.Second)()
						c.interrupt(s)
						upTo(20 * time.Second)()
					})
					s.setSpeed(5+rnd.Perm(30)[0], jobs...)
					if gone {
						s.setSpeed(0, "b")
					}
					time.Sleep(7 * time.Minute)
					for _, alert := range []string{"Blink", "SameGroup", "OtherGroup"} {
						s.checkBlinks(alert)
					}
					if n := len(s.notifications("Absent")); gone != (n > 0) {
						t.Errorf("the sender is gone: %v, but Absent was sent %d times", gone, n)
					}
					s.checkHistory()
				})
			})
		}
	}
}

func TestLostSenderFiresAbsentAlert(t *testing.T) {
	for _, c := range []struct {
		name     string
		then     func(*simulation)
		from, to time.Duration
	}{
		{"one of several", func(*simulation) {}, 90 * time.Second, 185 * time.Second},
		{"with all others", func(s *simulation) { s.setSpeed(0, jobs...) }, 4 * time.Minute, 305 * time.Second},
		{"removed before a restart", func(s *simulation) {
			s.nodes[0].Observe("t", scrape("b", time.Now(), runner.StaleMarker))
			time.Sleep(15 * time.Second)
			s.restartAll(func() { time.Sleep(2 * time.Minute) })
		}, 0, 2 * time.Minute},
		{"long before a restart", func(s *simulation) {
			time.Sleep(3 * time.Minute)
			s.restartAll(func() { time.Sleep(time.Minute) })
			time.Sleep(90 * time.Second)
			if late := s.nodes[0].overdue(time.Now()); late > time.Second {
				s.t.Errorf("the group is %v overdue", late)
			}
			s.change(func() { s.notified = nil })
		}, 0, 2 * time.Minute},
		{"after a restart", func(s *simulation) { s.kill(0); time.Sleep(time.Hour); s.startNode(0) }, 4 * time.Minute, 305 * time.Second},
		{"never catching up", func(s *simulation) {
			s.kill(0)
			time.Sleep(20 * time.Minute)
			s.change(func() { s.speed["b"] = 1 })
			s.startNode(0)
		}, 4 * time.Minute, 305 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 1, "{name: g, rules: [{alert: Gone, expr: absent(raw)}]}")
			defer s.stop()
			time.Sleep(4*time.Minute + time.Second)
			s.change(func() { s.speed["b"] = 0 })
			c.then(s)
			time.Sleep(c.from)
			early := len(s.notifications("Gone"))
			time.Sleep(c.to - c.from)
			if sent := s.notifications("Gone"); early > 0 || len(sent) == 0 || sent[0].Resolved() {
				t.Errorf("%s: %d notifications, %d of them too early", c.name, len(sent), early)
			}
		})
	}
}

// After an outage, a throttled sender releases slots slowly, and they are evaluated silently.
func TestSlowSenderDoesNotLetAlertsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, interval: 10s, rules: [{alert: A, expr: raw}]}")
		defer s.stop()
		at := time.Now()
		for i := range 45 {
			if i == 27 {
				s.restartAll(func() { time.Sleep(40 * time.Second) })
			}
			if time.Sleep(10 * time.Second); i >= 27 {
				time.Sleep(28 * time.Second)
			}
			at = at.Add(10 * time.Second)
			s.nodes[0].Observe("t", scrape("throttled", at, 1))
		}
		sent := s.notifications("A")
		for i, n := range sent[1:] {
			if n.at.After(sent[i].EndsAt) {
				t.Errorf("the alert expired at %v, and was sent again at %v", sent[i].EndsAt.Sub(s.start), n.at.Sub(s.start))
			}
		}
	})
}

func TestAlertDoesNotQueueBehindSlowRules(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: a, rules: [{alert: A, expr: medium}]}\n---\n{name: b, rules: ["+strings.Repeat("{record: r, expr: slow}, ", 6)+"]}")
		defer s.stop()
		time.Sleep(10 * time.Minute)
		s.kill(0)
		s.startNode(0)
		for range 8 {
			time.Sleep(time.Minute)
			if age := time.Since(s.state(s.nodes[0]).Slot); age > 65*time.Second {
				t.Fatalf("the last evaluation is %v old", age)
			}
		}
	})
}

func TestCutOffNodeStopsRenewing(t *testing.T) {
	for _, peersFail := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 3, "{name: g, interval: 15s, rules: [{alert: A, expr: blink}]}")
			defer s.stop()
			time.Sleep(450 * time.Second)
			owner := s.nodes[0].peers().owner(s.nodes[0].view.Load().groups[0])
			s.change(func() { s.cutOff, s.peersFail = owner, peersFail })
			time.Sleep(7 * time.Minute)
			sent := s.notifications("A")
			resolved := slices.IndexFunc(sent, func(n notification) bool { return n.at.Sub(s.start) > 8*time.Minute && !n.EndsAt.After(n.at) })
			if resolved < 0 || slices.ContainsFunc(sent[resolved:], func(n notification) bool { return n.EndsAt.After(n.at) }) {
				t.Errorf("peers fail: %v: the alert did not stay resolved after notification %d", peersFail, resolved)
			}
		})
	}
}

func TestIrregularSendersAreNotAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, oneRule)
		defer s.stop()
		for i := range 20 {
			if i%5 == 1 {
				s.restartAll(func() { time.Sleep(35 * time.Second) })
			}
			time.Sleep(time.Minute)
			m := s.nodes[0]
			if m.Observe("t", scrape("late", time.Now().Add(-10*time.Minute), 1)); i%4 == 0 {
				m.Observe("t", scrape("cron", time.Now(), 1))
			}
			if late := m.overdue(time.Now()); late > time.Second {
				t.Fatalf("the group is %v overdue", late)
			}
		}
	})
}

// A sender that stays behind after an interruption is awaited once, although the tenant is silent between its writes.
func TestWaitsDoNotFollowEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, oneRule)
		defer s.stop()
		time.Sleep(4 * time.Minute)
		s.setSpeed(0, jobs...)
		for i := range 10 {
			time.Sleep(2 * time.Minute)
			if late := s.nodes[0].overdue(time.Now()); i > 2 && late > time.Second {
				t.Fatalf("the group is %v overdue", late)
			}
			s.nodes[0].Observe("t", scrape("a", time.Now().Add(-90*time.Second), 1))
		}
	})
}

func TestRepeatedSamplesAreNotABacklog(t *testing.T) {
	for stuck := range 2 {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 1, oneRule)
			defer s.stop()
			time.Sleep(4 * time.Minute)
			at := time.Now()
			for i := range 40 {
				if i == 30 {
					s.restartAll(func() { time.Sleep(time.Minute) })
				}
				time.Sleep(scrapeEvery)
				s.nodes[0].Observe("t", scrape("a", at.Add(time.Duration(i%2*stuck)*time.Second), 1))
			}
			if late := s.nodes[0].overdue(time.Now()); late > time.Second {
				t.Errorf("with %d repeated samples, the group is %v overdue", stuck+1, late)
			}
		})
	}
}

// Two clients with the same labels are one sender, which has not caught up while one of them has a backlog.
func TestBacklogBehindCurrentSamples(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, oneRule)
		defer s.stop()
		time.Sleep(4 * time.Minute)
		s.kill(0)
		backlog := time.Now()
		time.Sleep(10 * time.Minute)
		s.change(func() { s.speed = map[string]int{"a": 100, "b": 100, "c": 100} })
		s.startNode(0)
		for m := s.nodes[0]; time.Since(backlog) > 2*time.Minute; backlog = backlog.Add(time.Minute) {
			time.Sleep(20 * time.Second)
			m.Observe("t", scrape("a", backlog, 1))
			if last := s.state(m).Rules[0].Progress.Last; last.Add(-time.Minute).After(backlog) {
				t.Fatalf("evaluated %v, but the backlog is at %v", last, backlog)
			}
		}
	})
}

func TestRulesDoNotHoldEachOtherUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, rules: [{record: 'r:stuck', expr: stuck}, {record: 'r:cold', expr: cold}, {alert: A, expr: raw, for: 2m}]}")
		defer time.Sleep(10 * time.Minute) // For the query that ignores its context.
		defer s.stop()
		s.change(func() { s.coldErr = promql.ErrStorage{Err: os.ErrClosed} })
		if time.Sleep(3*time.Minute + 5*time.Second); len(s.notifications("A")) == 0 {
			t.Error("the alert waited for the other rules of its group")
		}
		if err := s.nodes[0].Configure(settingsWith(t, "{name: h, rules: [{alert: B, expr: raw}]}")); err != nil {
			t.Error(err)
		}
		if time.Sleep(65 * time.Second); len(s.notifications("B")) == 0 {
			t.Error("a new group waited for the query of a removed one")
		}
	})
}

func TestAlertFollowsSlowInput(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, rules: [{record: 'r:slow', expr: slow}, {alert: A, expr: 'r:slow', for: 10m}]}")
		defer s.stop()
		if time.Sleep(16 * time.Minute); len(s.notifications("A")) == 0 {
			t.Error("the alert did not fire")
		}
	})
}

func TestGroupsAreSpread(t *testing.T) {
	var groups []string
	for i := range 30 {
		groups = append(groups, fmt.Sprintf("{name: g%d, rules: [{record: r, expr: raw}]}", i))
	}
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 3, strings.Join(groups, "\n---\n"))
		defer s.stop()
		owned := func() (least, total int) {
			time.Sleep(10 * time.Second)
			least = len(groups)
			for _, m := range s.nodes {
				n := len(m.report().Running)
				least, total = min(least, n), total+n
			}
			return least, total
		}
		if least, total := owned(); least < 4 || total != len(groups) {
			t.Errorf("%d groups are running, %d on the idlest node", total, least)
		}
	})
}
