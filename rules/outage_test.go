package rules

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
)

const (
	outageInterval = 15 * time.Second
	outageFor      = 90 * time.Second
	outageGroups   = 6
)

// numberedGroups returns outageGroups groups with the same rules, in which # stands for the number of the group.
func numberedGroups(rules string) string {
	var groups []string
	for i := range outageGroups {
		groups = append(groups, strings.ReplaceAll("{name: g#, interval: 15s, labels: {g: '#'}, rules: ["+rules+"]}", "#", fmt.Sprint(i)))
	}
	return strings.Join(groups, "\n---\n")
}

// TestModelOfDatabaseOutages lets the nodes lose and regain the database at different times, and mostly loses one of them too.
// Incidents begin and end throughout.
func TestModelOfDatabaseOutages(t *testing.T) {
	rnd := seed.Rand(t)
	for range tier.Size(1, 6, 100) {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 3, numberedGroups("{alert: A, expr: incident, for: 90s}")+
				"\n---\n{name: base, rules: [{record: 'r:raw', expr: raw}]}\n---\n{name: reader, rules: [{record: 'r:chained', expr: 'r:raw'}]}")
			defer s.stop()
			s.change(func() {
				s.incidents = []incident{{0, time.Hour}}
				for at := time.Duration(0); at < 5*time.Minute; at += time.Minute {
					from := at + time.Duration(rnd.IntN(4))*scrapeEvery
					s.incidents = append(s.incidents, incident{from, from + 165*time.Second})
				}
			})
			killed := s.randomOutage(rnd)
			s.checkIncidents(killed)
			s.checkHistory()
		})
	}
}

// randomOutage returns when a node was killed, if one was.
func (s *simulation) randomOutage(rnd *rand.Rand) (killed time.Time) {
	wait := func(least, most time.Duration) { s.watchGroups(least + time.Duration(rnd.Int64N(int64(most-least)))) }
	set := func(state databaseState, nodes []int) {
		for _, i := range nodes {
			s.t.Logf("at %v, the database of node %d is %q", time.Since(s.start), i, state)
			s.change(func() { s.conditions[i].database = state })
			wait(0, []time.Duration{time.Second, 20 * time.Second}[rnd.IntN(2)])
		}
	}
	wait(2*time.Minute, 3*time.Minute)
	set(databaseFaults[rnd.IntN(len(databaseFaults))], rnd.Perm(3)[:min(1+rnd.IntN(8), 3)])
	wait(0, []time.Duration{time.Second, 2 * time.Minute}[rnd.IntN(2)])
	if lost := rnd.IntN(4); lost < len(s.nodes) {
		s.t.Logf("at %v, node %d is killed", time.Since(s.start), lost)
		s.change(func() { s.conditions[lost].hangs = rnd.IntN(2) == 0 })
		killed = time.Now()
		s.kill(lost)
		if wait(0, time.Minute); rnd.IntN(2) == 0 {
			s.t.Logf("at %v, it restarts", time.Since(s.start))
			s.startNode(lost)
		}
	}
	wait(2*time.Minute, 4*time.Minute)
	set(healthy, rnd.Perm(3))
	s.watchGroups(time.Minute)
	return killed
}

// watchGroups lets time pass, and checks that no group is overdue for long or runs twice.
func (s *simulation) watchGroups(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		time.Sleep(min(time.Second, time.Until(end)))
		synctest.Wait()
		running := map[string]bool{}
		for i, m := range s.nodes {
			if m == nil {
				continue
			}
			if late := m.overdue(time.Now()); m.evaluating.Load() && late > reportTerm+2*outageInterval+readSlotsEvery {
				s.t.Fatalf("at %v, node %d reports a group as %v overdue", time.Since(s.start), i, late)
			}
			for id := range m.runningSlots() {
				if running[id] {
					s.t.Fatalf("at %v, two nodes that reach each other run group %s", time.Since(s.start), m.view.Load().byID[id].Name)
				}
				running[id] = true
			}
		}
	}
}

// checkIncidents compares what the Alertmanager has at each second with the incidents. The allowed delay is shorter than the
// for duration, so it does not hide the loss of a pending alert.
func (s *simulation) checkIncidents(killed time.Time) {
	const offset, maxDelay = time.Minute, reportTerm + 2*outageInterval
	sent := map[[2]string][]notification{}
	for _, n := range s.notifications("A") {
		key := [2]string{n.Labels.Get("g"), n.Labels.Get("id")}
		sent[key] = append(sent[key], n)
	}
	for g := range outageGroups {
		for id, in := range s.incidents {
			list := sent[[2]string{strconv.Itoa(g), strconv.Itoa(id)}]
			fires, resolves := in.from+offset+outageFor, in.to+offset
			var endsAt, resolvedAt time.Time
			for at := time.Duration(0); at < time.Since(s.start); at += time.Second {
				now := s.start.Add(at)
				for ; len(list) > 0 && !list[0].at.After(now); list = list[1:] {
					endsAt = list[0].EndsAt
					firing := endsAt.After(list[0].at)
					notCopied := killed.Sub(resolvedAt).Abs() <= copyEvery+staleAfter
					if !firing && resolvedAt.IsZero() {
						resolvedAt = list[0].at
					} else if firing && !resolvedAt.IsZero() && !notCopied {
						s.t.Fatalf("at %v, the resolved alert of group %d for the incident at %v fired again", at, g, in.from)
					}
				}
				must := at < resolves && (at > fires+maxDelay || !endsAt.IsZero())
				may := at >= fires && at <= resolves+maxDelay
				if active := endsAt.After(now); active && !may || !active && must {
					s.t.Fatalf("at %v, the alert of group %d for the incident at %v is active: %v", at, g, in.from, active)
				}
			}
		}
	}
}

// firing returns how many alerts of a name the Alertmanager has, and whether any has ever ended.
func (s *simulation) firing(name string) (n int, lapsed bool) {
	ends := map[string]time.Time{}
	for _, sent := range s.notifications(name) {
		end, known := ends[sent.Labels.String()]
		lapsed = lapsed || known && end.Before(sent.at)
		ends[sent.Labels.String()] = sent.EndsAt
	}
	for _, end := range ends {
		if end.After(time.Now()) {
			n++
		}
	}
	return n, lapsed || n < len(ends)
}

func (s *simulation) checkUnbroken(name string, want int) {
	s.t.Helper()
	if n, lapsed := s.firing(name); n != want || lapsed {
		s.t.Errorf("at %v, %d of %d alerts %s fire, and one has ended: %v", time.Since(s.start), n, want, name, lapsed)
	}
}

func TestDeadMansSwitch(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, nodes, "{name: g, rules: [{alert: Watchdog, expr: vector(1)}, {alert: Night, expr: hour() < 8}, {alert: A, expr: raw}]}")
			defer s.stop()
			time.Sleep(3 * time.Minute)
			for i := range nodes {
				s.kill(i)
				time.Sleep(45 * time.Second)
				s.startNode(i)
			}
			time.Sleep(2 * time.Minute)
			s.partition(func() { time.Sleep(270 * time.Second) })
			time.Sleep(2 * time.Minute)
			s.checkUnbroken("Watchdog", len(jobs))
			s.loseCatalog(func() { time.Sleep(5 * time.Minute) })
			if n, _ := s.firing("Watchdog"); n > 0 {
				t.Errorf("Watchdog fires although none of %d nodes can query", nodes)
			}
			time.Sleep(time.Minute)
			if n, _ := s.firing("Watchdog"); n == 0 {
				t.Error("Watchdog has not returned")
			}
			s.checkUnbroken("Night", len(jobs))
			s.checkUnbroken("A", len(jobs))
		})
	}
}

func TestStandbyIsInAnotherZone(t *testing.T) {
	for _, g := range settingsWith(t, numberedGroups("")).Files {
		p := &peers{reports: map[string]*report{}}
		for i, zone := range []string{"a", "a", "a", "a", "b"} {
			p.reports[nodeName(i)] = &report{Available: true, Direct: true, Zone: zone, Running: map[string]bool{g.ID: i == 0}}
		}
		if got := p.standby(g); got != nodeName(4) {
			t.Errorf("the standby of %s is %s", g.Name, got)
		}
	}
}

// Replicas and a query node list an alert that began during the outage, without waiting for the database or a lost node.
func TestAPIDuringDatabaseOutage(t *testing.T) {
	for _, fault := range databaseFaults {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 3, numberedGroups("{alert: A, expr: incident}"))
			defer s.stop()
			s.prepare = func(o *Options) {
				o.Node, o.Cluster, o.Sink = "reader", true, nil
				s.connect(o, 3)
			}
			reader, stop := s.run(s.groups)
			defer stop()
			time.Sleep(time.Minute)
			s.change(func() {
				s.peerCalls, s.incidents, s.conditions[0].hangs = 0, []incident{{2 * time.Minute, time.Hour}}, true
			})
			time.Sleep(time.Minute)
			s.change(func() {
				if s.peerCalls > 0 {
					t.Errorf("the nodes of a healthy cluster called each other %d times", s.peerCalls)
				}
			})
			s.setDatabase(fault)
			time.Sleep(2 * time.Minute)
			s.kill(0)
			time.Sleep(15 * time.Second)
			for _, m := range append(slices.Clone(s.nodes[1:]), reader) {
				h := m.Handler(func(*http.Request) (series.TenantSet, error) { return series.TenantSet{"t"}, nil })
				for _, path := range []string{"/api/v1/alerts", "/api/v1/rules?exclude_alerts=true"} {
					w, began := httptest.NewRecorder(), time.Now()
					h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
					if strings.Count(w.Body.String(), `"firing"`) != outageGroups || time.Since(began) > 0 {
						t.Errorf("%s: %s on %s after %v: %s", fault, path, m.opts.Node, time.Since(began), w.Body)
					}
				}
				w, began := httptest.NewRecorder(), time.Now()
				h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/config/v1/rules", nil))
				if failed := w.Code == http.StatusServiceUnavailable; failed == (fault == readOnly) || time.Since(began) > 0 {
					t.Errorf("%s: the ruler API returned %d after %v", fault, w.Code, time.Since(began))
				}
				if late := m.overdue(time.Now()); late > reportTerm {
					t.Errorf("%s: %s reports a group as %v overdue", fault, m.opts.Node, late)
				}
			}
		})
	}
}

// The last slot before a restart can lie in a time range that has been unloaded from memory.
func TestUnavailablePastDoesNotStopRecording(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, oneRawRule)
		defer s.stop()
		time.Sleep(3 * time.Minute)
		s.change(func() { s.unloadedUntil = time.Now().Add(4 * time.Minute) })
		s.restartAll(func() {})
		time.Sleep(8 * time.Minute)
		s.change(func() {
			if _, found := s.value("r:raw", "a", time.Now()); !found {
				t.Error("the rule records nothing")
			}
			s.unloadedUntil = time.Time{}
		})
		time.Sleep(time.Minute)
		s.checkHistory()
	})
}

// A node claims the groups of another, and becomes unavailable while it waits for a third.
func TestAbandonedClaimExpiresNoAlert(t *testing.T) {
	for gap := 2 * time.Second; gap <= 8*time.Second; gap += 3 * time.Second {
		synctest.Test(t, func(t *testing.T) {
			s := simulate(t, 3, numberedGroups("{alert: A, expr: raw}"))
			defer s.stop()
			time.Sleep(time.Minute)
			s.setDatabase(refusing)
			time.Sleep(10 * time.Second)
			lost := len(s.nodes[2].runningSlots())
			s.change(func() { s.conditions[2].hangs, s.conditions[0].noQueries = true, true })
			s.kill(2)
			time.Sleep(gap)
			s.change(func() { s.conditions[1].noQueries = true })
			time.Sleep(5 * time.Minute)
			if n, _ := s.firing("A"); n < (outageGroups-lost)*len(jobs) {
				t.Errorf("with a gap of %v, only %d alerts fire", gap, n)
			}
		})
	}
}

func TestTakeoverWithoutCopyReadsReadOnlyDatabase(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 3, numberedGroups("{alert: A, expr: raw, for: 5m}"))
		defer s.stop()
		time.Sleep(6 * time.Minute)
		s.setDatabase(readOnly)
		s.kill(0)
		time.Sleep(12 * time.Second)
		for _, m := range s.nodes[1:] {
			m.mu.Lock()
			clear(m.copies)
			m.mu.Unlock()
		}
		time.Sleep(4 * time.Minute)
		s.checkUnbroken("A", outageGroups*len(jobs))
	})
}

func TestNodeWithoutGroupsStaysOnline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 3, oneRawRule)
		defer s.stop()
		time.Sleep(10 * time.Second)
		s.nodes[0].SetFiles(nil)
		time.Sleep(time.Minute)
		if s.nodes[0].offline() {
			t.Error("the node assumes a database outage")
		}
	})
}

func TestRestartWithoutDatabaseKeepsTheWaitForSenders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 3, numberedGroups("{alert: A, expr: raw}"))
		defer s.stop()
		time.Sleep(3 * time.Minute)
		s.setDatabase(refusing)
		s.kill(0)
		s.startNode(0)
		time.Sleep(time.Minute)
		s.nodes[0].Observe("only-api-groups", scrape("a", time.Now(), 1))
		if len(s.nodes[0].report().Senders["only-api-groups"]) == 0 {
			t.Error("the restarted node does not report a tenant whose groups it cannot know")
		}
		s.change(func() { clear(s.speed) })
		time.Sleep(3 * time.Minute)
		if m := s.nodes[1]; !m.offline() {
			t.Error("the outage is over")
		} else if lag, _ := m.senders.Slowest("t", m.settings.Load(), time.Now()); lag == 0 {
			t.Error("rules do not wait for a silent tenant")
		}
	})
}
