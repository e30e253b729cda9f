package rules

import (
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/rules/senders"
)

// The cause of an incident fires 30 seconds before its symptoms. The recording rules read each other across groups.
const incidentGroups = `
{name: symptom1, interval: 30s, rules: [{alert: Symptom1, expr: incident, for: 1m}]}
---
{name: symptom2, interval: 30s, rules: [{alert: Symptom2, expr: incident, for: 1m}]}
---
{name: cause, interval: 30s, rules: [{alert: Cause, expr: incident, for: 30s}]}
---
{name: top, interval: 30s, rules: [{record: 'r:window', expr: 'sum_over_time(r:chained[5m])'}]}
---
{name: middle, rules: [{record: 'r:chained', expr: 'r:raw'}]}
---
{name: bottom, interval: 30s, rules: [{record: 'r:raw', expr: raw}, {alert: Absent, expr: absent(raw)}]}`

// situation is something that happens in the tenant while job a, which has the incidents, stays healthy.
type situation struct {
	name string
	// everyScrape is called with the time since the situation began, and with s.lock held.
	everyScrape func(s *simulation, since time.Duration)
	// interrupt is set for a situation that affects all senders. It returns when they can send again.
	interrupt func(*simulation)
	absent    bool // Job b is missing for long enough to be alerted on.
	retired   bool // It does not send its backlog at the end.
}

// periodic sends a sample of another job at some offsets within each period.
func periodic(period time.Duration, seconds ...int) func(*simulation, time.Duration) {
	return func(s *simulation, since time.Duration) {
		for _, second := range seconds {
			if since%period == time.Duration(second)*time.Second {
				s.nodes[0].Observe("t", scrape("other", time.Now(), 1))
			}
		}
	}
}

// throttled lets job b send only at the times that are open.
func throttled(speed int, open func(since time.Duration) bool) func(*simulation, time.Duration) {
	return func(s *simulation, since time.Duration) {
		s.speed["b"] = 0
		if open(since) {
			s.speed["b"] = speed
		}
	}
}

func nodesDown(d time.Duration) func(*simulation) {
	return func(s *simulation) { s.restartAll(func() { time.Sleep(d) }) }
}

var situations = []situation{
	{name: "many senders, a late one and a batch upload", everyScrape: func(s *simulation, since time.Duration) {
		for i := range 30 {
			s.nodes[i%len(s.nodes)].Observe("t", scrape(fmt.Sprint("punctual", i), time.Now(), 1))
		}
		s.nodes[0].Observe("t", scrape("late", time.Now().Add(-10*time.Minute), 1))
		for age := 30 * time.Minute; age > 0 && since == time.Minute; age -= time.Minute {
			s.nodes[0].Observe("t", scrape("batch", time.Now().Add(-age), 1))
		}
	}},
	{name: "scraped every 2 minutes", everyScrape: periodic(2*time.Minute, 0, 30)},
	{name: "scraped every 5 minutes", everyScrape: periodic(5*time.Minute, 0, 45, 90, 120)},
	{name: "pushes for 90 seconds", everyScrape: periodic(5*time.Minute, 0, 15, 30, 45, 60, 75, 90)},
	{name: "another sender is down", absent: true, everyScrape: throttled(5, func(since time.Duration) bool { return since > 3*time.Minute })},
	{name: "another sender is retired", absent: true, retired: true, everyScrape: throttled(0, func(time.Duration) bool { return false })},
	{name: "another sender is slow", absent: true, everyScrape: throttled(1, func(since time.Duration) bool { return since%time.Minute == 0 })},
	{name: "down for 3 minutes", interrupt: nodesDown(3 * time.Minute)},
	{name: "down for 7 minutes", interrupt: nodesDown(7 * time.Minute)},
	{name: "down for 10 minutes", interrupt: nodesDown(10 * time.Minute)},
	{name: "partitioned for 4 minutes", interrupt: func(s *simulation) { s.partition(func() { time.Sleep(4 * time.Minute) }) }},
}

// TestModelOfSituations compares the pages for random incidents with those of a run in which nothing unusual happens.
func TestModelOfSituations(t *testing.T) {
	rnd := seed.Rand(t)
	for run := range tier.Size(1, 1, 15) {
		random := func(most time.Duration) time.Duration { return time.Duration(rnd.Float64() * float64(most)) }
		incidents := []incident{{2 * time.Minute, time.Hour}}
		for at := 3 * time.Minute; at < 19*time.Minute; at += time.Minute {
			from := at + random(30*time.Second)
			incidents = append(incidents, incident{from, from + 2*time.Minute})
		}
		normal := situation{}.run(t, 1, 0, incidents)
		for i, c := range tier.First(2, situations) {
			nodes, begin := 3-2*((i+run)%2), 4*time.Minute+random(time.Minute)
			t.Run(fmt.Sprintf("%s, %d nodes", c.name, nodes), func(t *testing.T) {
				t.Parallel()
				got := c.run(t, nodes, begin, incidents)
				for id, in := range incidents {
					want, at := normal.paged[id], got.paged[id]
					interrupted := c.interrupt != nil && want > begin && in.from < got.resumed+3*time.Minute
					if want == 0 || !interrupted && (at-want).Abs() > 5*time.Second {
						t.Errorf("the incident at %v paged at %v, but normally at %v", in.from, at, want)
					}
				}
			})
		}
	}
}

// outcome has times since the start of a simulation.
type outcome struct {
	paged   map[int]time.Duration // By incident: its first page.
	resumed time.Duration         // The end of the interruption.
}

func (c situation) run(t *testing.T, nodes int, begin time.Duration, incidents []incident) (o outcome) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, nodes, incidentGroups)
		defer s.stop()
		s.change(func() { s.incidents = incidents })
		time.Sleep(begin)
		if c.interrupt != nil {
			c.interrupt(s)
			o.resumed = time.Since(s.start)
			time.Sleep(4 * time.Minute)
		}
		for since := time.Duration(0); time.Since(s.start) < 23*time.Minute; since += scrapeEvery {
			s.change(func() {
				if c.everyScrape != nil {
					c.everyScrape(s, since)
				}
				if newest, _ := s.value("r:raw", "a", time.Now()); time.Since(s.start).Seconds()-newest > 110 {
					t.Errorf("at %v, the recorded series of the healthy job is at %vs", time.Since(s.start), newest)
				}
			})
			time.Sleep(scrapeEvery)
		}
		if !c.retired {
			s.change(func() { s.speed["b"] = 1000 })
		}
		s.awaitRepair()
		s.checkHistory()
		o.paged = s.checkPages(c.absent)
	})
	return o
}

// checkPages checks that only causes have paged, and none that had ended before it was sent. It returns when they first did.
func (s *simulation) checkPages(absent bool) map[int]time.Duration {
	am, paged, absences := s.alertmanager(), map[int]time.Duration{}, 0
	for _, p := range am.pages {
		id, _ := strconv.Atoi(p.id)
		switch p.name {
		case "Absent":
			absences++
		case "Cause":
			if paged[id] == 0 {
				paged[id] = p.at.Sub(s.start)
			}
		case "Symptom1", "Symptom2":
			s.t.Errorf("at %v, %s of incident %d paged", p.at.Sub(s.start), p.name, id)
		}
	}
	if absent != (absences > 0) {
		s.t.Errorf("%d pages for absent series", absences)
	}
	for _, e := range am.started {
		id, _ := strconv.Atoi(e.id)
		if at := e.at.Sub(s.start); e.name == "Cause" && at > s.incidents[id].to+100*time.Second && !s.justRestarted(e.at) {
			s.t.Errorf("at %v, the incident that ended at %v was sent", at, s.incidents[id].to)
		}
	}
	return paged
}

// A repair evaluates each slot once, is not forwarded, and leaves those alone that an earlier version of the rule has recorded.
func TestRepairOnlyOverwritesOwnResults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, "{name: g, rules: [{record: 'r:raw', expr: cold}]}")
		defer s.stop()
		time.Sleep(5 * time.Minute)
		edited := time.Now()
		if err := s.nodes[0].Configure(settingsWith(t, oneRawRule)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Minute)
		s.nodes[0].Observe("t", scrape("late", s.start.Add(time.Second), 1))
		time.Sleep(30 * time.Minute)
		s.lock.Lock()
		defer s.lock.Unlock()
		for at, n := range s.forwarded {
			if n > 1 {
				t.Errorf("%v was forwarded %d times", time.UnixMilli(at).Sub(s.start), n)
			}
		}
		repeated := 0
		for at, n := range s.rawQueries {
			repeated += n - 1
			if n > 2 || time.UnixMilli(at).Before(edited.Add(-2*time.Minute)) {
				t.Errorf("%v was queried %d times", time.UnixMilli(at).Sub(s.start), n)
			}
		}
		if repeated < 5 || repeated > 16 {
			t.Errorf("%d evaluations were repeated", repeated)
		}
	})
}

const oneRawRule = "{name: g, rules: [{record: 'r:raw', expr: raw}]}"

func TestRepairSurvivesOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := simulate(t, 1, oneRawRule)
		defer s.stop()
		time.Sleep(time.Until(senders.RepairRounds("t").After(s.start.Add(3 * time.Minute))))
		s.change(func() { s.speed["b"] = 0 })
		time.Sleep(4 * time.Minute)
		s.change(func() { s.speed = map[string]int{"a": 100, "b": 100, "c": 100} })
		time.Sleep(time.Minute)
		s.restartAll(func() { time.Sleep(20 * time.Minute) })
		time.Sleep(3 * time.Minute)
		s.checkHistory()
	})
}
