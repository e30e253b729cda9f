package rules

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/notifier"
	"github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/rules/runner"
	"herringbone/storage/aggregate"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// eachSeed runs a test in simulated time, once for each of its seeds.
func eachSeed(t *testing.T, short int, test func(t *testing.T, rng *rand.Rand, run int)) {
	first := seed.For(t)
	for run := range tier.Size(short, 2*short, 200) {
		t.Run(fmt.Sprint(run), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, rand.New(rand.NewPCG(first, uint64(run))), run) })
		})
	}
}

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// wandering returns values that change at about every fifth call.
func wandering(rng *rand.Rand, values ...float64) func(time.Duration) float64 {
	v := oneOf(rng, values...)
	return func(time.Duration) float64 {
		if rng.IntN(5) == 0 {
			v = oneOf(rng, values...)
		}
		return v
	}
}

func randomSchedule(rng *rand.Rand) string {
	return fmt.Sprintf("name: g\ninterval: %s\nquery_offset: %s\n", oneOf(rng, "15s", "20s", "37s"), oneOf(rng, "0s", "25s", "1m"))
}

func TestReplayEqualsAlerts(t *testing.T) {
	const length = 20 * time.Minute
	active := 0
	eachSeed(t, 8, func(t *testing.T, rng *rand.Rand, _ int) {
		h := newHistory(t)
		for id := range 4 {
			h.add(h.scrapes(fmt.Sprintf(`m{id="%d",pod="a"}`, id), 2*time.Minute, length, wandering(rng, 0, 1, 3, 3, runner.StaleMarker)))
		}
		h.add(h.scrapes(`build{pod="a",version="1"}`, 2*time.Minute, length, always(1)))
		h.add(h.scrapes(`build{pod="a",version="2"}`, 2*time.Minute, length, wandering(rng, 1, runner.StaleMarker, runner.StaleMarker)))
		group := randomSchedule(rng) + fmt.Sprintf("limit: %d\nrules:\n- {alert: A, expr: '%s', for: %s, keep_firing_for: %s, labels: {%s}}", oneOf(rng, 0, 0, 0, 3),
			oneOf(rng, "m > 0", "m > 0", "m * on (pod) group_left build > 0", "sum(m offset 30s) > 4", "max_over_time(m[1m:20s]) > 1", "m @ end() > 0"),
			oneOf(rng, "0s", "30s", "50s", "2m"), oneOf(rng, "0s", "0s", "20s", "90s"),
			oneOf(rng, "", "severity: page", "id: 'x{{ $labels.id }}'", "level: '{{ $value }}'", "id: same", `builds: '{{ query "count(build)" | first | value }}'`))
		h.startNode(group)
		defer h.kill()
		h.sleepUntil(length)

		chunk := oneOf(rng, time.Hour, 5*time.Minute, time.Minute, 0)
		h.change(func() {
			h.fail = func(_ string, start, end time.Time) error {
				if end.Sub(start) > chunk {
					return promql.ErrTooManySamples("the test")
				}
				return nil
			}
		})
		whole := h.replay(time.Minute, "")
		want := h.storedAlerts(whole)
		active += len(want)
		if diff := cmp.Diff(want, replayedAlerts(whole)); diff != "" {
			t.Errorf("%s\nin chunks of %v (-ALERTS +replay):\n%s", group, chunk, diff)
		}
		// From a later start, the replay does not know the earlier states.
		results := []*runner.Replayed{whole, h.replay(time.Duration(5+rng.IntN(10))*time.Minute, group)}
		// With keep_firing_for, they decide when a limit is exceeded, and the result has to say so.
		if dependsOnThem := strings.Contains(group, "limit: 3") && !strings.Contains(group, "keep_firing_for: 0s"); dependsOnThem {
			if !strings.Contains(fmt.Sprint(results[1].Notes), "limit") {
				t.Errorf("%s\nhas the notes %q", group, results[1].Notes)
			}
			results = results[:1]
		}
		for _, r := range results {
			sameFailures := slices.Equal(recordedFailures(r.Failures), recordedFailures(r.LiveFailures))
			if !r.Compared || r.DifferentAlerts+len(r.Unrecorded) > 0 || r.Incomplete != "" || !sameFailures {
				t.Errorf("%s\nin chunks of %v: %+v", group, chunk, r)
			}
		}
	})
	if active < 100 {
		t.Errorf("ALERTS had only %d samples", active)
	}
}

// recordedFailures leaves out the last minute, whose records may not have been written.
func recordedFailures(spans []runner.Span) (failures []string) {
	for _, s := range spans {
		if time.Since(s.Start) > time.Minute {
			failures = append(failures, fmt.Sprint(s.Start, s.Class))
		}
	}
	return failures
}

func describeState(ls labels.Labels, at time.Time, state string) string {
	return fmt.Sprint(labels.NewBuilder(ls).Del(labels.MetricName, "alertstate").Labels(), " ", at.UnixMilli(), " ", state)
}

func (h *history) storedAlerts(r *runner.Replayed) (states []string) {
	h.eachSample(series.AlertsMetric, func(ls labels.Labels, at time.Time, _ float64) {
		states = append(states, describeState(ls, at.Add(time.Duration(r.QueryOffset)*time.Second), ls.Get("alertstate")))
	})
	slices.Sort(states)
	return states
}

func replayedAlerts(r *runner.Replayed) (states []string) {
	for _, a := range r.Alerts {
		for _, s := range a.Replay {
			for slot := s.Start; !slot.After(s.End); slot = slot.Add(time.Duration(r.Interval) * time.Second) {
				states = append(states, describeState(a.Labels, slot, s.State))
			}
		}
	}
	slices.Sort(states)
	return states
}

// TestReplayNamesTheFault injects one fault while an incident begins. Other alerts come and go at random.
func TestReplayNamesTheFault(t *testing.T) {
	const length = 20 * time.Minute
	faults := []struct {
		name  string
		cause runner.Cause
		class string
	}{
		{"none", "", ""}, {"late samples", runner.CauseChanged, ""}, {"edit", runner.CauseEdited, ""}, {"stop", runner.CauseNoRecord, ""},
		{"timeout", runner.CauseFailed, "timeout"}, {"limit", runner.CauseFailed, "limit"}, {"outage", runner.CauseFailed, "unavailable data"},
		{"write", runner.CauseFailed, "failed write"}, {"wait", runner.CauseWithheld, ""},
	}
	eachSeed(t, len(faults), func(t *testing.T, rng *rand.Rand, run int) {
		h, fault := newHistory(t), faults[run%len(faults)]
		from, to := 5*time.Minute+time.Duration(rng.IntN(60))*time.Second, 12*time.Minute+time.Duration(rng.IntN(240))*time.Second
		incident := during(7*time.Minute, 14*time.Minute)
		durations := fmt.Sprintf("for: %s, keep_firing_for: %s", oneOf(rng, "0s", "45s", "2m"), oneOf(rng, "0s", "1m"))
		if fault.name == "wait" { // The alert has to begin and end within rules.max_wait.
			from, to, incident = 5*time.Minute, 9*time.Minute+45*time.Second, during(6*time.Minute+15*time.Second, 8*time.Minute+15*time.Second)
			durations = "for: " + oneOf(rng, "0s", "45s")
		}
		sent := &sentAlerts{}
		h.sender = sent
		late := h.scrapes(`m{id="incident"}`, from, to, incident)
		if fault.name != "late samples" {
			h.add(late)
		}
		h.add(h.scrapes(`m{id="incident"}`, 0, from, incident))
		h.add(h.scrapes(`m{id="incident"}`, to, length, incident))
		for id := range 3 {
			h.add(h.scrapes(fmt.Sprintf(`m{id="%d"}`, id), 2*time.Minute, length, wandering(rng, 0, 1)))
		}
		group := randomSchedule(rng) + "rules:\n- {alert: A, expr: m > 0, " + durations + "}"
		configure := func(group string) {
			if err := h.manager.Configure(settingsWith(t, group)); err != nil {
				t.Fatal(err)
			}
		}
		h.startNode(group)
		defer func() { h.kill() }()
		if fault.name == "wait" {
			h.sendUntil(from)
		}
		h.sleepUntil(from)
		switch fault.name {
		case "edit":
			configure(strings.Replace(group, "m > 0", "m > 5", 1))
		case "stop":
			h.kill()
		case "write":
			h.change(func() { h.writeFail = os.ErrClosed })
		default:
			h.failQueries(map[string]error{"timeout": promql.ErrQueryTimeout("the test"), "limit": promql.ErrTooManySamples("the test"), "outage": series.ErrNotReady}[fault.name])
		}
		h.sleepUntil(to)
		h.change(func() { h.fail, h.writeFail = nil, nil })
		h.add(late)
		if fault.name == "stop" {
			h.startNode(group)
		}
		configure(group)
		if fault.name == "wait" {
			h.sendUntil(length)
		}
		h.sleepUntil(length)

		r := h.replay(time.Minute, "")
		// After failed writes, ALERTS is filled in from the state, which was right.
		if differs := r.DifferentAlerts > 0; fault.name != "write" && differs != (fault.cause != "") {
			t.Errorf("%s: %d alerts differ", fault.name, r.DifferentAlerts)
		}
		for _, a := range r.Alerts {
			for _, d := range a.Differences {
				if d.Cause == runner.CauseWithheld && sent.between(a.Labels, d.Start, d.End) {
					t.Errorf("%s: %s was sent: %+v", fault.name, a.Labels, d)
				}
				if d.Cause != fault.cause || !strings.Contains(d.Message, fault.class) {
					t.Errorf("%s from %v to %v\n%s\n%s: %+v", fault.name, from, to, group, a.Labels, d)
				}
			}
		}
		if failed := len(r.LiveFailures) > 0; failed != (fault.class != "") || failed && r.LiveFailures[0].Class != fault.class {
			t.Errorf("%s: the live failures are %+v", fault.name, r.LiveFailures)
		}
	})
}

// sentAlerts has the times at which each alert was sent as firing.
type sentAlerts struct {
	mu    sync.Mutex
	times map[string][]time.Time
}

func (s *sentAlerts) Send(alerts ...*notifier.Alert) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.times == nil {
		s.times = map[string][]time.Time{}
	}
	for _, a := range alerts {
		if !a.Resolved() {
			s.times[a.Labels.String()] = append(s.times[a.Labels.String()], time.Now())
		}
	}
}

func (s *sentAlerts) between(ls labels.Labels, from, to time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.times[ls.String()], func(at time.Time) bool { return !at.Before(from) && !at.After(to) })
}

// sendUntil makes a sender write on time.
func (h *history) sendUntil(end time.Duration) {
	for d := time.Since(h.start); d < end; d = time.Since(h.start) {
		h.manager.Observe("t", h.scrapes(`up{job="a"}`, d, d+1, always(1)))
		h.sleepUntil(min(d+scrapeEvery, end))
	}
}

// An incident begins during a short stop, and ends after each of the slots in turn. That includes the last silent one.
func TestAlertIsEitherSentOrReportedAsWithheld(t *testing.T) {
	for _, interval := range []time.Duration{10 * time.Second, 30 * time.Second} {
		outcomes := map[bool]bool{}
		for end := 5*time.Minute + 15*time.Second; end < 8*time.Minute; end += 15 * time.Second {
			synctest.Test(t, func(t *testing.T) {
				group := fmt.Sprintf("{name: g, interval: %s, query_offset: 0s, align_evaluation_time_on_interval: true, rules: [{alert: A, expr: m > 0}]}", interval)
				h, sent := newHistory(t), &sentAlerts{}
				h.sender = sent
				h.add(h.scrapes("m", 0, time.Hour, during(5*time.Minute, end)))
				h.startNode(group)
				h.sendUntil(5*time.Minute - time.Second)
				h.kill()
				h.sleepUntil(5*time.Minute + 45*time.Second)
				h.startNode(group)
				defer h.kill()
				h.sendUntil(10 * time.Minute)

				r, logged := h.replay(time.Minute, ""), h.logged("were not sent")
				wasSent := sent.between(labels.FromStrings(labels.AlertName, "A"), h.start, time.Now())
				reported := r.DifferentAlerts == 1 && r.Alerts[0].Differences[0].Cause == runner.CauseWithheld && logged == 1
				if r.FiredAlerts != 1 || wasSent && r.DifferentAlerts+logged > 0 || !wasSent && !reported {
					t.Errorf("every %v until %v: sent: %t, log lines: %d, replay: %+v", interval, end, wasSent, logged, r)
				}
				outcomes[wasSent] = true
			})
		}
		if len(outcomes) != 2 {
			t.Errorf("every %v, the only outcome was %v", interval, outcomes)
		}
	}
}

func TestReplayMarksWhatDependsOnEarlierTimes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		h.add(h.scrapes("m", 0, 30*time.Minute, func(d time.Duration) float64 { // It fires once, and then flaps.
			return max(during(0, 5*time.Minute)(d), float64(d/time.Minute%2))
		}))
		h.startNode("{name: g, query_offset: 0s, rules: [{alert: A, expr: m > 0, for: 2m, keep_firing_for: 3m}]}")
		defer h.kill()
		h.sleepUntil(30 * time.Minute)
		r := h.replay(20*time.Minute, "")
		if len(r.Alerts) != 1 || r.DifferentAlerts > 0 || r.Alerts[0].Live[0].State != "firing" || !r.Alerts[0].Replay[0].Uncertain {
			t.Errorf("%+v", r)
		}
	})
}

func TestReplayAfterQueryErrors(t *testing.T) {
	const days = 3 * 24 * time.Hour
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		h.startNode("")
		defer h.kill()
		attempts, calls := 0, 0
		dropped := h.start.Add(-days / 2)
		for name, c := range map[string]struct {
			fail func(start time.Time) error
			ok   func(*runner.Replayed) bool
		}{
			"a temporary error is retried": {
				func(time.Time) error {
					if attempts++; attempts%3 != 0 {
						return series.ErrNotReady
					}
					return nil
				},
				func(r *runner.Replayed) bool { return r.Incomplete == "" && len(r.Failures) == 0 && r.FiredAlerts == 1 },
			},
			"an outage is not the rule's failure": {
				func(time.Time) error { return series.ErrNotReady },
				func(r *runner.Replayed) bool { return r.Incomplete != "" && len(r.Failures) == 0 },
			},
			"a blocked query ends the replay": {
				func(time.Time) error { return queries.ErrBlocked },
				func(r *runner.Replayed) bool { return r.Incomplete != "" && len(r.Failures) == 0 && calls == 1 },
			},
			"failures are bounded": {
				func(time.Time) error { return series.ErrInvalid },
				func(r *runner.Replayed) bool {
					return r.Incomplete == "1000 evaluations have failed" && len(r.Failures) == 1
				},
			},
			"dropped samples are skipped in few queries": {
				func(start time.Time) error {
					if start.Before(dropped) {
						return aggregate.ErrSamplesDropped
					}
					return nil
				},
				func(r *runner.Replayed) bool {
					upToDropped := len(r.Skipped) == 1 && dropped.Sub(r.Skipped[0].End).Abs() <= time.Minute
					return upToDropped && r.Incomplete == "" && len(r.Failures) == 0 && r.FiredAlerts == 1 && calls < 50
				},
			},
		} {
			calls = 0
			h.change(func() {
				h.fail = func(_ string, start, _ time.Time) error {
					calls++
					return c.fail(start)
				}
			})
			if r := h.replay(-days, "{name: g, query_offset: 0s, rules: [{alert: A, expr: vector(1)}]}"); !c.ok(r) {
				t.Errorf("%s: after %d queries: %+v", name, calls, r)
			}
		}
		h.eachSample(`{__name__=~".+"}`, func(ls labels.Labels, _ time.Time, _ float64) { t.Fatalf("a replay has stored %s", ls) })
	})
}

func TestReplayRequests(t *testing.T) {
	const group = "{name: g, rules: [{record: r, expr: m}, {alert: A, expr: r > 0, for: 5m}, {alert: B, expr: vector(1), for: 1h}]}"
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		h.startNode(group)
		defer h.kill()
		h.sleepUntil(10 * time.Minute)
		start := fmt.Sprint("start=", h.start.Add(5*time.Minute).Unix())
		loaded := start + "&file=n&group=g"
		for _, c := range []struct {
			params, body string
			code         int
			want         string
		}{
			{loaded, "", 200, `{"summary":{"rules":2,`},
			{loaded + "&alert=A", "", 200, "reads r as it is stored"},
			{loaded + "&rule=2&for=0s", "", 200, `"cause":"other_for"`},
			{start, "{name: other, rules: [{record: new, expr: m}, {alert: A, expr: new}]}", 200, "rules backfill"},
			{start, `{name: other, rules: [{alert: A, expr: 'up{job="nobody"} == 0'}]}`, 200, `"warned":1`},
			{loaded + "&rule=0", "", 404, "no such alerting rule"},
			{start + "&file=n&group=other", "", 404, "does not exist"},
			{loaded, group, 400, "either"},
			{start, "", 400, "either"},
			{"file=n&group=g", "", 400, "start"},
			{loaded + "&end=1", "", 400, "after end"},
			{loaded + "&for=soon", "", 400, "for"},
			{loaded + "&limit=-1", "", 400, "limit"},
			{"start=0", "{name: other, interval: 1s, rules: [{alert: A, expr: m}]}", 422, "shorter range"},
		} {
			if w := h.requestReplay(c.params, c.body); w.Code != c.code || !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("%s %s: got %d %s, want %d %s", c.params, c.body, w.Code, w.Body, c.code, c.want)
			}
		}
	})
}

const checkedRules = `name: g
rules:
- {record: 'job:errors:sum', expr: sum(errors_total), labels: {job: all}}
- {alert: Quiet, expr: 'up{job="api"} == 0'}
- {alert: Absent, expr: 'absent(up{job="api"})'}
- {alert: Gone, expr: 'absent(up{job="nobody"})'}
- {alert: Unless, expr: 'up{job="api"} == 0 unless on () maintenance{job="nobody"}'}
- {alert: Errors, expr: 'rate(errors_total{job="api"}[5m]) > 0'}
- {alert: Recorded, expr: 'job:errors:sum{job="all"} > 0'}
- {alert: Either, expr: 'up{job="nobody"} == 0 or up{job="api"} == 0'}
- {alert: StartsLater, expr: 'up{job="later"} == 0'}
- {alert: Monthly, expr: 'backup_failed{job="monthly"} > 0'}
- {alert: Metric, expr: 'queue_lngth > 10'}
- {alert: Job, expr: 'up{job="apy"} == 0'}
- {alert: StartsMuchLater, expr: 'up{job="last"} == 0'}
---
{name: offset, query_offset: 10m, rules: [{alert: LooksBack, expr: 'up{job="later"} == 0'}]}
`

func TestOnlyRulesThatCannotFireGetAWarning(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		h.add(h.scrapes(`up{job="api"}`, -time.Hour, time.Hour, always(1)))
		h.add(h.scrapes(`queue_length{job="api"}`, -time.Hour, time.Hour, always(1)))
		h.add(h.scrapes(`up{job="later"}`, 2*time.Minute, time.Hour, always(1)))
		h.add(h.scrapes(`up{job="last"}`, 11*time.Minute, time.Hour, always(1)))
		h.add(h.scrapes(`backup_failed{job="monthly"}`, -240*time.Hour, -239*time.Hour, always(0)))
		h.startNode(checkedRules)
		for _, at := range []time.Duration{3 * time.Minute, 10 * time.Minute} {
			h.sleepUntil(at)
			settled := at > 5*time.Minute
			for name, r := range h.listRules() {
				wantsNote := slices.Contains([]string{"Errors", "Recorded", "Either", "Monthly", "Metric", "Job", "StartsMuchLater", "LooksBack"}, name) || name == "StartsLater" && !settled
				wantsWarning := (name == "Job" || name == "StartsMuchLater") && settled
				if strings.Contains(fmt.Sprint(r.Notes), "was checked at") != wantsNote || len(r.Notes) > 0 != wantsNote || len(r.Warnings) > 0 != wantsWarning || r.CannotFire != wantsWarning {
					t.Errorf("after %v: %+v", at, r)
				}
			}
		}
		h.kill()
		h.startNode(checkedRules)
		defer h.kill()
		h.sleepUntil(20 * time.Minute)
		listed := h.listRules()
		recovered := len(listed["StartsMuchLater"].Warnings)+len(listed["LooksBack"].Notes) == 0
		if !strings.Contains(fmt.Sprint(listed["Metric"].Notes), "queue_length") || !listed["Job"].CannotFire || !recovered || h.logged("cannot fire\"") != 2 {
			t.Errorf("after a restart and %d log lines: %+v", h.logged("cannot fire\""), listed)
		}
	})
}

func TestLateSamplesThatHidAnAlertGiveAWarning(t *testing.T) {
	const group = `name: g
rules:
- {record: 'site:backlog', expr: backlog}
- {alert: Direct, expr: backlog > 0, for: 2m}
- {alert: Recorded, expr: 'site:backlog > 0', for: 2m}
- {alert: TooShort, expr: backlog > 0, for: 20m}
- {alert: OnTime, expr: 'backlog{site="rome"} > 0', for: 2m}
- {alert: Delayed, expr: lasting > 0, for: 7m}
- {alert: DelayedLonger, expr: lasting > 0, for: 12m}
- {alert: CutShort, expr: ending > 0, for: 18m}
- {alert: Silent, expr: 'absent(backlog{site="oslo"})'}
`
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		incident := during(7*time.Minute, 12*time.Minute)
		h.add(h.scrapes(`backlog{site="rome"}`, -time.Hour, time.Hour, incident))
		h.add(h.scrapes(`backlog{site="oslo"}`, -time.Hour, 5*time.Minute, incident))
		h.startNode(group)
		defer h.kill()
		h.sleepUntil(15 * time.Minute)
		late := h.scrapes(`backlog{site="oslo"}`, 5*time.Minute, 15*time.Minute, incident)
		h.add(late)
		h.manager.Observe("t", late)
		h.add(h.scrapes(`backlog{site="oslo"}`, 15*time.Minute, time.Hour, incident))
		// Live, these are pending from minute 16, and the first round of checks comes before minute 26.
		h.add(h.scrapes(`lasting{site="oslo"}`, 5*time.Minute, time.Hour, during(7*time.Minute, time.Hour)))
		h.add(h.scrapes(`ending{site="oslo"}`, 5*time.Minute, time.Hour, during(7*time.Minute, 28*time.Minute)))
		h.sleepUntil(45 * time.Minute)
		for name, r := range h.listRules() {
			missed := name == "Direct" || name == "Recorded" || name == "CutShort"
			if strings.Contains(fmt.Sprint(r.Warnings), `site="oslo"`) != missed || len(r.Warnings) > 0 != missed || r.MissedAt.IsZero() == missed {
				t.Errorf("%+v", r)
			}
		}
	})
}

func TestCheckThatKeepsTimingOutIsGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		timeouts := 0
		h.fail = func(_ string, start, end time.Time) error {
			if end.Sub(start) > 3*time.Minute {
				timeouts++
				return context.DeadlineExceeded
			}
			return nil
		}
		h.add(h.scrapes(`backlog{site="oslo"}`, -time.Hour, 5*time.Minute, always(0)))
		h.startNode(`{name: g, rules: [{alert: A, expr: backlog > 0, for: 2m}]}`)
		defer h.kill()
		h.sleepUntil(15 * time.Minute)
		late := h.scrapes(`backlog{site="oslo"}`, 5*time.Minute, 15*time.Minute, during(7*time.Minute, 12*time.Minute))
		h.add(late)
		h.manager.Observe("t", late)
		h.add(h.scrapes(`backlog{site="oslo"}`, 15*time.Minute, time.Hour, always(0)))
		h.sleepUntil(3 * time.Hour)
		logged := h.logged("could not check whether late samples")
		h.change(func() {
			if logged != 1 || timeouts > 7 {
				t.Errorf("%d log lines for %d timeouts", logged, timeouts)
			}
			h.fail = nil
		})
		// The samples explain an alert that was never pending, whatever the for of the replay.
		query := fmt.Sprintf("start=%d&for=0s", h.start.Unix())
		if body := h.requestReplay(query, `{name: g, rules: [{alert: A, expr: backlog > 0, for: 2m}]}`).Body.String(); !strings.Contains(body, `"cause":"samples_changed"`) {
			t.Error(body)
		}
	})
}

func TestReplayOfThePastSaysWhatItExplains(t *testing.T) {
	const group = `{name: g, interval: 1m, rules: [{alert: A, expr: 'up{job="nobody"} == 0 or up{job="nobody"} > 1'}]}`
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		h.startNode("")
		defer h.kill()
		if r := h.replay(-48*time.Hour, group); len(r.Warnings) != 1 || len(r.Reasons) != 1 || r.End.Sub(r.ReasonsStart) != 999*time.Minute {
			t.Errorf("until now: %+v", r)
		}
		past := fmt.Sprintf("start=%d&end=%d", h.start.Add(-2*time.Hour).Unix(), h.start.Add(-time.Hour).Unix())
		if body := h.requestReplay(past, group).Body.String(); !strings.Contains(body, `"reasons"`) || !strings.Contains(body, `"warned":0`) {
			t.Errorf("in the past: %s", body)
		}
	})
}

func TestReplayWaitsForItsTurnBeforeParsing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		h.startNode("")
		defer h.kill()
		h.manager.replaying.TryAcquire("t", 1)
		if w := h.requestReplay("start=0", "not a group"); w.Code != 503 || !strings.Contains(w.Body.String(), "another replay") {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}

func TestCheckThatTimesOutStopsAndIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t)
		incident := during(7*time.Minute, 12*time.Minute)
		h.add(h.scrapes("backlog", -time.Hour, 5*time.Minute, incident))
		h.startNode("{name: g, rules: [{alert: A, expr: backlog > 0, for: 2m}]}")
		defer h.kill()
		h.sleepUntil(15 * time.Minute)
		timeouts := 0
		h.change(func() {
			h.fail = func(_ string, start, end time.Time) error {
				if start.Equal(end) {
					return nil
				}
				timeouts++
				return promql.ErrQueryTimeout("the test")
			}
		})
		late := h.scrapes("backlog", 5*time.Minute, 15*time.Minute, incident)
		h.add(late)
		h.manager.Observe("t", late)
		h.add(h.scrapes("backlog", 15*time.Minute, time.Hour, incident))
		h.sleepUntil(35 * time.Minute)
		h.change(func() {
			h.fail = nil
			if timeouts == 0 || timeouts > 2 {
				t.Errorf("%d queries timed out in two rounds", timeouts)
			}
		})
		if r := h.listRules()["A"]; !r.MissedAt.IsZero() {
			t.Errorf("the check went on after a timeout: %+v", r)
		}
		h.sleepUntil(50 * time.Minute)
		if r := h.listRules()["A"]; r.MissedAt.IsZero() {
			t.Errorf("the check was not repeated: %+v", r)
		}
	})
}
