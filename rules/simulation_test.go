package rules

import (
	"context"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	promnotifier "github.com/prometheus/prometheus/notifier"
	"github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/internal/work"
	"herringbone/rules/senders"
	"herringbone/storage/series"
)

const scrapeEvery = 15 * time.Second

// simulation adds a cluster, senders, a queryable store and an Alertmanager to a world. The senders are the jobs a, b and c.
type simulation struct {
	*world
	groups    string
	stop      func()
	downtimes []downtime

	lock       sync.Mutex
	nodes      []*Manager // nil while a node is down.
	kills      []func()
	sent       map[string]time.Time            // By job: its newest stored sample.
	speed      map[string]int                  // By job: the most scrapes that it sends per scrapeEvery.
	recorded   map[[2]string]map[int64]float64 // By metric and job.
	notified   []notification
	forwarded  map[int64]int // By time: how often the series r:raw of job a was written other than by a repair.
	incidents  []incident    // The series of the metric incident, with their index as the label id.
	rawQueries map[int64]int // By time: how often the metric raw was queried.
	coldErr    error         // Of queries for the metric cold.
	writesFail bool
	cutOff     string // The node that can neither query nor reach the catalog.
	peersFail  bool
	conditions [maxSimulatedNodes]nodeCondition
	peerCalls  int

	unloadedUntil time.Time // Earlier queries for the metric raw fail.
}

// incident has times since the start of a simulation.
type incident struct{ from, to time.Duration }

// downtime is a period in which no node could evaluate rules, or no sender could write.
type downtime struct {
	from, to time.Time
	restart  bool
}

type notification struct {
	at time.Time
	*promnotifier.Alert
}

var jobs = []string{"a", "b", "c"}

func simulate(t *testing.T, nodes int, groups string, options ...func(*simulation)) *simulation {
	s := &simulation{
		world: newWorld(t, ""), groups: groups, nodes: make([]*Manager, nodes), kills: make([]func(), nodes),
		sent: map[string]time.Time{}, speed: map[string]int{}, recorded: map[[2]string]map[int64]float64{}, rawQueries: map[int64]int{},
		forwarded: map[int64]int{},
	}
	for _, job := range jobs {
		s.sent[job], s.speed[job] = s.start, 5
	}
	s.engine, s.sender = s.query, s
	for _, apply := range options {
		apply(s)
	}
	for i := range nodes {
		s.startNode(i)
	}
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		for i := 0; work.Sleep(ctx, scrapeEvery) == nil; i++ {
			s.change(func() { s.deliver(i) })
		}
	}()
	s.stop = func() {
		cancel()
		for i := range nodes {
			s.kill(i)
		}
	}
	return s
}

func (s *simulation) change(f func()) {
	s.lock.Lock()
	defer s.lock.Unlock()
	f()
}

func (s *simulation) startNode(i int) {
	s.prepare = func(o *Options) {
		o.Node, o.Cluster, o.Sink = nodeName(i), len(s.nodes) > 1, s
		o.RepairSink = repairSink{s}
		s.connect(o, i)
	}
	m, kill := s.run(s.groups)
	s.change(func() { s.nodes[i], s.kills[i] = m, kill })
}

func (s *simulation) kill(i int) {
	s.change(func() { s.nodes[i] = nil })
	s.kills[i]()
}

// deliver spreads the writes over the running nodes, as a load balancer does.
func (s *simulation) deliver(round int) {
	up := slices.DeleteFunc(slices.Clone(s.nodes), func(m *Manager) bool { return m == nil })
	for i, job := range jobs {
		for n := 0; n < s.speed[job] && len(up) > 0 && !s.writesFail && time.Since(s.sent[job]) >= scrapeEvery; n++ {
			s.sent[job] = s.sent[job].Add(scrapeEvery)
			up[(round/8+i)%len(up)].Observe("t", scrape(job, s.sent[job], 1))
		}
	}
}

func scrape(job string, at time.Time, v float64) *series.Batch {
	return &series.Batch{
		Origin: series.OriginLive, Samples: []series.Sample{{T: at.UnixMilli(), V: v}},
		Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings("__name__", "raw", "job", job)), Samples: 1}},
	}
}

func (s *simulation) Send(alerts ...*promnotifier.Alert) {
	s.change(func() {
		for _, a := range alerts {
			s.notified = append(s.notified, notification{time.Now(), a})
		}
	})
}

func (s *simulation) notifications(alert string) (list []notification) {
	s.change(func() {
		list = slices.DeleteFunc(slices.Clone(s.notified), func(n notification) bool { return n.Name() != alert })
	})
	return list
}

type repairSink struct{ *simulation }

func (s repairSink) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	return s.store(b, false)
}

func (s *simulation) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	return s.store(b, true)
}

func (s *simulation) store(b *series.Batch, forward bool) (series.Written, error) {
	s.lock.Lock()
	defer s.lock.Unlock()
	if s.writesFail {
		return series.Written{}, os.ErrClosed
	}
	samples := b.Samples
	for _, e := range b.Entries {
		metric, _, _ := series.FindLabel(e.Key, labels.MetricName)
		job, _, _ := series.FindLabel(e.Key, "job")
		key := [2]string{string(metric), string(job)}
		if s.recorded[key] == nil {
			s.recorded[key] = map[int64]float64{}
		}
		for _, sample := range samples[:e.Samples] {
			if _, taken := s.recorded[key][sample.T]; !taken || !value.IsStaleNaN(sample.V) {
				s.recorded[key][sample.T] = sample.V
			}
			if forward && key == [2]string{"r:raw", "a"} {
				s.forwarded[sample.T]++
			}
		}
		samples = samples[e.Samples:]
	}
	return series.Written{}, nil
}

func (s *simulation) query(ctx context.Context, _ series.Tenant, expr string, at, end time.Time, step time.Duration, use func(parser.Value, annotations.Annotations) error) error {
	if expr == "stuck" {
		time.Sleep(10 * time.Minute)
	}
	if expr == "deleting" && step > 0 { // A delete begins during a repair's query.
		_ = s.locked(func() { s.deleteRunning = true })
	}
	if expr == "slowrange" && step > 0 {
		_ = work.Sleep(ctx, 70*time.Second)
	}
	if expr == "heavy" {
		_ = work.Sleep(ctx, 8*time.Second)
	}
	if expr == "medium" {
		_ = work.Sleep(ctx, time.Second)
	}
	if expr == "slow" && work.Sleep(ctx, 100*time.Second) != nil || work.Sleep(ctx, 200*time.Millisecond) != nil {
		return ctx.Err()
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	if expr == "cold" && s.coldErr != nil {
		return s.coldErr
	}
	if expr == "raw" && at.Before(s.unloadedUntil) {
		return series.ErrNotReady
	}
	if expr == "incident" {
		return use(s.incidentsAt(at), nil)
	}
	if step > 0 {
		matrix := s.rangeOf(expr, at, end, step)
		s.lock.Unlock() // use writes.
		defer s.lock.Lock()
		return use(matrix, nil)
	}
	if expr == "raw" {
		s.rawQueries[at.UnixMilli()]++
	}
	var v promql.Vector
	for _, job := range jobs {
		if f, found := s.value(expr, job, at); found {
			v = append(v, promql.Sample{Metric: labels.FromStrings("job", job), F: f})
		}
	}
	return use(v, nil)
}

func (s *simulation) rangeOf(expr string, start, end time.Time, step time.Duration) (m promql.Matrix) {
	name := labels.NewBuilder(labels.EmptyLabels())
	if selector, is := strings.CutPrefix(expr, `{__name__="`); is {
		expr = strings.TrimSuffix(selector, `"}`)
		name.Set(labels.MetricName, expr)
	}
	for _, job := range jobs {
		result := promql.Series{Metric: name.Set("job", job).Labels()}
		for at := start; !at.After(end); at = at.Add(step) {
			if expr == "raw" && job == jobs[0] {
				s.rawQueries[at.UnixMilli()]++
			}
			if f, found := s.value(expr, job, at); found {
				result.Floats = append(result.Floats, promql.FPoint{T: at.UnixMilli(), F: f})
			}
		}
		if len(result.Floats) > 0 {
			m = append(m, result)
		}
	}
	return m
}

// incidentsAt returns the incidents that job a has reported.
func (s *simulation) incidentsAt(at time.Time) (v promql.Vector) {
	scraped, found := s.value("raw", "a", at)
	for id, in := range s.incidents {
		if found && in.from.Seconds() <= scraped && scraped < in.to.Seconds() {
			v = append(v, promql.Sample{Metric: labels.FromStrings("id", fmt.Sprint(id)), F: 1})
		}
	}
	return v
}

// blinks is true for two minutes out of eight.
func blinks(at time.Time) bool { return at.Unix()/120%4 == 3 }

// value evaluates an expression for one job. The name of a recorded metric contains a colon. The value of any other
// metric is the time of its latest sample, with a lookback of one minute.
func (s *simulation) value(expr, job string, at time.Time) (v float64, found bool) {
	if inner, is := strings.CutPrefix(expr, "absent("); is {
		_, found = s.value(strings.TrimSuffix(inner, ")"), job, at)
		return 1, !found && at.Sub(s.start) > 2*time.Minute
	}
	if expr == "rollout" { // Job b reports that pod a runs until minute 6, and pod c from minute 5.
		scraped := earlier(at.Truncate(scrapeEvery), s.sent["b"]).Sub(s.start)
		return 1, job == "a" && scraped < 6*time.Minute || job == "c" && scraped >= 5*time.Minute
	}
	if !strings.Contains(expr, ":") {
		last := earlier(at.Truncate(scrapeEvery), s.sent[job])
		return last.Sub(s.start).Seconds(), at.Sub(last) < time.Minute && (expr != "blink" || blinks(at))
	}
	metric, sum := strings.CutPrefix(strings.TrimSuffix(expr, "[5m])"), "sum_over_time(")
	var newest int64
	for t, f := range s.recorded[[2]string{metric, job}] {
		switch {
		case t > at.UnixMilli() || t <= at.Add(-5*time.Minute).UnixMilli():
		case sum && !value.IsStaleNaN(f):
			v, found = v+f, true
		case !sum && t > newest:
			v, found, newest = f, !value.IsStaleNaN(f), t
		}
	}
	return v, found
}

// awaitRepair returns when the samples that arrive within the next scrape interval have been used in a repair.
func (s *simulation) awaitRepair() {
	round := senders.RepairRounds("t").After(time.Now().Add(scrapeEvery + reportTerm))
	time.Sleep(time.Until(round.Add(2 * time.Minute)))
}

// checkHistory compares every recorded series with an evaluation of the final data.
func (s *simulation) checkHistory() {
	s.lock.Lock()
	defer s.lock.Unlock()
	set := settingsWith(s.t, s.groups)
	for _, g := range set.Files {
		sc := g.Schedule(&set)
		for slot := sc.After(s.start.Add(2 * time.Minute)); time.Since(slot) > time.Minute; slot = sc.After(slot) {
			for _, d := range g.ParsedRules {
				for _, job := range jobs {
					at := slot.Add(-sc.Offset)
					want, exists := s.value(d.Text, job, at)
					_, visible := s.value(d.Record, job, at)
					got, stored := s.recorded[[2]string{d.Record, job}][at.UnixMilli()]
					if d.Record != "" && (visible != exists || exists && (!stored || math.Float64bits(got) != math.Float64bits(want))) {
						s.t.Errorf("%s{%s} at %v is %v (stored: %v), want %v (exists: %v)", d.Record, job, at.Sub(s.start), got, stored, want, exists)
						return
					}
				}
			}
		}
	}
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
