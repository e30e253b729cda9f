package rules

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/storage/series"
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
	runs, _ := strconv.Atoi(os.Getenv("SEEDS"))
	for run := range max(runs, 2) {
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
			time.Sleep(2 * time.Minute)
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
	job := jobs[pick(len(jobs))]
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
		during(4*time.Minute, func() { s.speed[job] = 0 }, func() { s.speed[job] = 5 }),
		func() { s.loseCatalog(func() { wait(10 * time.Minute) }) },
		during(10*time.Minute, func() { s.coldErr = promql.ErrStorage{Err: os.ErrClosed} }, func() { s.coldErr = nil }),
		during(3*time.Minute, func() { s.writesFail = true }, func() { s.writesFail = false }),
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

func (s *simulation) checkNotifications() {
	fail := func(n notification, what string) { s.t.Fatalf("at %v, %v %s", n.at.Sub(s.start), n.Labels, what) }
	for _, n := range s.notifications("Never") {
		fail(n, "was sent")
	}
	last := map[string]notification{}
	for _, n := range s.notifications("Always") {
		previous, known := last[n.Labels.String()]
		prompt := slices.ContainsFunc(s.downtimes, func(d downtime) bool { return d.restart && n.at.Sub(d.to).Abs() < time.Minute })
		switch last[n.Labels.String()] = n; {
		case !n.EndsAt.After(n.at) || known && !n.StartsAt.Equal(previous.StartsAt):
			fail(n, "was resolved")
		case known && n.at.After(previous.EndsAt) && !prompt:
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

// checkBlinks checks that an alert on the metric blink fired whenever a node was running, and never for the time of an outage.
func (s *simulation) checkBlinks(alert string) {
	const period = 8 * time.Minute
	fired := map[time.Duration]bool{}
	for _, n := range s.notifications(alert) {
		queried, late := n.StartsAt.Add(-time.Minute), n.at.Sub(n.StartsAt)
		cycle := (queried.Sub(s.start) + 2*time.Minute).Truncate(period) - period // That of minutes 6 to 8 is 0.
		for _, d := range s.downtimes {
			if n.StartsAt.Sub(d.from) > 10*time.Second && d.to.Sub(n.StartsAt) > time.Minute {
				s.t.Fatalf("%s fired for %v, during an outage", alert, n.StartsAt.Sub(s.start))
			}
			if d.to.After(n.StartsAt) && d.from.Before(n.at) {
				late -= min(d.to.Sub(d.from), 6*time.Minute)
			}
		}
		// An alert on a recorded series can be one slot behind.
		if !blinks(queried) && (alert == "Blink" || !blinks(queried.Add(-30*time.Second))) || !fired[cycle] && late > 7*time.Minute {
			s.t.Fatalf("at %v, %s fired for %v", n.at.Sub(s.start), alert, n.StartsAt.Sub(s.start))
		}
		fired[cycle] = fired[cycle] || n.EndsAt.After(n.at)
	}
	for cycle := time.Duration(0); cycle+10*time.Minute < time.Since(s.start); cycle += period {
		from, to := s.start.Add(cycle+7*time.Minute), s.start.Add(cycle+9*time.Minute)
		if !fired[cycle] && !slices.ContainsFunc(s.downtimes, func(d downtime) bool {
			return d.to.After(from) && (d.from.Before(to) || d.to.Sub(d.from) > 5*time.Minute && d.from.Sub(to) < 5*time.Minute)
		}) {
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
// The sender that they wait for then returns or is gone.
func TestModelOfWaiting(t *testing.T) {
	rnd := seed.Rand(t)
	runs, _ := strconv.Atoi(os.Getenv("SEEDS"))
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
		for run := range max(runs, 2) {
			t.Run(fmt.Sprint(c.name, " ", run), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s, gone := simulate(t, c.nodes, waitingGroups), run%2 == 1
					defer s.stop()
					if c.nodes == 3 {
						s.kill(2)
					}
					time.Sleep(350 * time.Second)
					s.change(func() { s.speed["b"] = 0 })
					time.Sleep(195 * time.Second)
					upTo(20 * time.Second)()
					c.interrupt(s)
					if upTo(20 * time.Second)(); !gone {
						s.change(func() { s.speed["b"] = 5 + rnd.Perm(30)[0] })
					}
					time.Sleep(5 * time.Minute)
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
		{"silent", func(*simulation) {}, 4 * time.Minute, 6 * time.Minute},
		{"removed", func(s *simulation) { s.nodes[0].Observe("t", scrape("b", time.Now(), staleMarker)) }, 0, 135 * time.Second},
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

// The condition holds from minute 6 to minute 8, while the rules wait for job b.
func TestAlertsHeldForSenderAreNotLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, interval: 15s, rules: [{record: 'r:blink', expr: blink}, {alert: A, expr: 'r:blink', for: 90s}]}")
		defer s.stop()
		time.Sleep(340 * time.Second)
		s.change(func() { s.speed["b"], s.notified = 0, nil })
		time.Sleep(5 * time.Minute)
		s.restartAll(func() {}) // Just after the held slots were evaluated.
		time.Sleep(time.Minute)
		if sent := s.notifications("A"); len(sent) == 0 || sent[len(sent)-1].Resolved() {
			t.Error("the alert was not sent, or was resolved at once")
		}
	})
}

// A throttled sender releases slots so slowly that the resend delay, which is counted in slots, outlasts the alert.
func TestSlowSenderDoesNotLetAlertsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, interval: 10s, rules: [{alert: A, expr: raw}]}")
		defer s.stop()
		at := time.Now()
		for i := range 45 {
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
			owner := s.nodes[0].peers.Load().owner(s.nodes[0].view.Load().groups[0])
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
		m := s.nodes[0]
		for i := range 20 {
			time.Sleep(time.Minute)
			if m.Observe("t", scrape("late", time.Now().Add(-10*time.Minute), 1)); i%4 == 0 {
				m.Observe("t", scrape("cron", time.Now(), 1))
			}
			if late := m.overdue(time.Now()); late > time.Second {
				t.Fatalf("the group is %v overdue", late)
			}
		}
	})
}

func TestRepeatedSamplesAreNotABacklog(t *testing.T) {
	for stuck := range 2 {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 1, oneRule)
			defer s.stop()
			time.Sleep(4 * time.Minute)
			m, at := s.nodes[0], time.Now()
			for i := range 40 {
				time.Sleep(scrapeEvery)
				m.Observe("t", scrape("a", at.Add(time.Duration(i%2*stuck)*time.Second), 1))
			}
			if late := m.overdue(time.Now()); late > time.Second {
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
		_ = s.locked(func() { s.leaseHolder = "a node without a report" })
		if _, total := owned(); total > 0 {
			t.Errorf("%d groups are also evaluated by a node of an earlier version", total)
		}
	})
}

func TestSenderIDIgnoresOtherLabels(t *testing.T) {
	id := func(instance, job string) uint64 {
		return senderID(series.AppendKey(nil, labels.FromStrings("cluster", "eu", "instance", instance, "job", job)), []string{"cluster", "job"})
	}
	for n := range 300 {
		if instance := strings.Repeat("x", n); id(instance, "a") != id("i", "a") || id(instance, "a") == id(instance, "b") {
			t.Fatalf("wrong ID after a label of %d bytes", n)
		}
	}
}
