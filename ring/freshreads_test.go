package ring

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql/engine"
	"herringbone/promql/queryable"
	"herringbone/storage"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Every PromQL query sees all writes and deletes that were acknowledged before it began, whichever node runs it, whatever its
// results cache holds, and whatever happens between two of its selectors. Each shard always has a quorum, so nothing may fail.
//
// Simulated time stands still between an acknowledgement and the query, so no poll or delayed message comes to its aid.
func TestQueriesSeeAcknowledgedChanges(t *testing.T) {
	simulate(t, func(t *testing.T) {
		rnd := seed.Rand(t)
		var cachedSteps float64
		var interruptions int
		for range tier.Size(1, 2, 30) {
			m := newReadModel(t, rnd)
			for range tier.Size(15, 80, 80) {
				m.round()
			}
			cachedSteps += m.cachedSteps()
			interruptions += m.interruptions
			for _, n := range m.nodes {
				n.kill()
			}
		}
		t.Logf("%v steps came from results caches, and %d queries were interrupted", cachedSteps, interruptions)
		if cachedSteps == 0 || interruptions == 0 {
			t.Error("the model does not cover both")
		}
	})
}

// The metrics a and b have modelSeries series each, with at most one sample per step. Every write has a new, positive value.
const (
	modelSeries = 6
	modelSteps  = 12
	modelStep   = 60_000
	noSample    = 0

	// Both queries show which sample of each metric they have read.
	joinQuery  = `a * 1e6 + on (series) b`
	joinFactor = 1_000_000
	unionQuery = `a or on (metric, series) b`
)

var modelMetrics = []string{"a", "b"}

// modelCell identifies a sample, or a point of a result. The points of a join have no metric.
type modelCell struct {
	metric       string
	series, step int
}

type readModel struct {
	*cluster
	rnd       *rand.Rand
	replicas  []*node
	queryOnly *node
	reader    *node
	engines   map[*storage.Store]*engine.Engine
	caches    []*prometheus.Registry

	// allowed has the value of each sample at the start of the last query, followed by all that it has had since.
	allowed       map[modelCell][]int
	lastValue     int
	interruptions int
	trace         []string
}

func newReadModel(t *testing.T, rnd *rand.Rand) *readModel {
	return readModelOn(newShards(t, 3, 2), rnd)
}

// readModelOn needs two shards of three replicas.
func readModelOn(c *cluster, rnd *rand.Rand) *readModel {
	t := c.t
	m := &readModel{cluster: c, rnd: rnd, engines: map[*storage.Store]*engine.Engine{}, allowed: map[modelCell][]int{}}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("last operations: %q", m.trace[max(0, len(m.trace)-40):])
		}
	})
	m.connected()
	m.replicas = slices.Clone(m.nodes)
	m.must(m.replicas[0].ring.SetShardCount(t.Context(), 2))
	m.startQueryOnly()
	m.reader = m.queryOnly
	for _, metric := range modelMetrics {
		for step := range modelSteps {
			m.writeStep(metric, step)
		}
	}
	return m
}

// startQueryOnly starts a node that has no shard, and learns of commits only through its queries.
func (m *readModel) startQueryOnly() {
	n := m.add("query")
	log := slog.New(slog.NewTextHandler(n, nil))
	n.catalog = n.connectCatalog()
	n.ring = newRing(Options{
		Catalog: n.catalog, Self: Node{ID: n.id, Name: n.id, Size: m.size}, Dial: m.network.dial(n.number), Files: quick, Dir: n.dir, Logger: log,
	})
	o := storage.DefaultOptions()
	o.Dir, o.Node = n.dir, n.id
	n.ring.Connect(&o)
	var err error
	n.store, err = storage.Open(m.t.Context(), quick, m.objects, n.catalog, o, prometheus.NewRegistry(), log)
	m.must(err)
	n.stop = func() {
		m.network.isolate(n.number, true)
		n.ring.peers.Close()
		m.must(n.store.Close())
		m.must(n.catalog.Close())
		n.store = nil
	}
	m.must(n.store.Replay(m.t.Context()))
	m.queryOnly = n
}

func (m *readModel) note(format string, args ...any) {
	m.trace = append(m.trace, fmt.Sprintf(format, args...))
}

// round changes something and queries at once. The reader often stays the same, so that its cache is warm.
func (m *readModel) round() {
	switch m.rnd.IntN(6) {
	case 0:
		m.reader = m.queryOnly
	case 1, 2:
		m.reader = m.otherReplica()
	}
	m.chooseLaggards()
	if m.rnd.IntN(2) == 0 {
		m.disturb()
	}
	for range m.rnd.IntN(4) {
		m.write()
	}
	expr := []string{joinQuery, unionQuery}[m.rnd.IntN(2)]
	if m.rnd.IntN(4) > 0 {
		m.query(expr, true)
	}
	m.query(expr, false) // What an interrupted query has cached must not hide the changes that it raced with.
}

func (m *readModel) otherReplica() *node {
	others := slices.DeleteFunc(slices.Clone(m.replicas), func(n *node) bool { return n == m.reader || n.store == nil })
	return others[m.rnd.IntN(len(others))]
}

// chooseLaggards delays replication to one replica of each shard. In its own shard, that is the reader.
func (m *readModel) chooseLaggards() {
	laggards := []int{m.rnd.IntN(m.size), m.size + m.rnd.IntN(m.size)}
	if m.reader != m.queryOnly {
		laggards[m.reader.number/m.size] = m.reader.number
	}
	lag := []time.Duration{0, repairAfter / 10, repairAfter / 2, 2 * repairAfter}[m.rnd.IntN(4)]
	m.note("nodes %v lag by %v", laggards, lag)
	m.network.delay(func(_, to int, call string) time.Duration {
		if call == "stream" && slices.Contains(laggards, to) {
			return lag
		}
		return 0
	})
}

func (m *readModel) disturb() {
	operations := []func(){m.write, m.delete, m.flush, m.flush, m.restart, m.moveTenant}
	operations[m.rnd.IntN(len(operations))]()
}

func (m *readModel) write() { m.writeStep(modelMetrics[m.rnd.IntN(2)], m.rnd.IntN(modelSteps)) }

// writeStep writes or overwrites one sample in each series of a metric.
func (m *readModel) writeStep(metric string, step int) {
	n := m.otherReplica()
	m.lastValue++
	m.note("node %d writes %s=%d at step %d", n.number, metric, m.lastValue, step)
	var batch series.Batch
	for i := range modelSeries {
		key := series.AppendKey(nil, labels.FromStrings(labels.MetricName, metric, "metric", metric, "series", strconv.Itoa(i)))
		batch.Entries = append(batch.Entries, series.Entry{Key: key, Samples: 1})
		batch.Samples = append(batch.Samples, series.Sample{T: int64(step) * modelStep, V: float64(m.lastValue)})
		m.set(modelCell{metric, i, step}, m.lastValue)
	}
	_, err := n.router.Append(m.t.Context(), series.DefaultTenant, &batch)
	m.must(err)
}

func (m *readModel) set(c modelCell, value int) { m.allowed[c] = append(m.allowed[c], value) }

func (m *readModel) delete() {
	n, metric, i := m.otherReplica(), modelMetrics[m.rnd.IntN(2)], m.rnd.IntN(modelSeries)
	first := m.rnd.IntN(modelSteps)
	last := first + m.rnd.IntN(modelSteps-first)
	m.note("node %d deletes series %d of %s at steps %d to %d", n.number, i, metric, first, last)
	_, err := n.store.Delete(m.t.Context(), series.DefaultTenant, int64(first)*modelStep, int64(last)*modelStep, []*labels.Matcher{
		labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, metric), labels.MustNewMatcher(labels.MatchEqual, "series", strconv.Itoa(i)),
	})
	m.must(err)
	for step := first; step <= last; step++ {
		m.set(modelCell{metric, i, step}, noSample)
	}
}

// flush flushes one shard. Its replicas hear of the commit, so they no longer serve those samples, but the reader does not.
func (m *readModel) flush() {
	n := m.otherReplica()
	m.note("node %d flushes", n.number)
	m.must(n.store.FlushLocal(m.t.Context()))
	for _, other := range m.replicas {
		if other != m.reader {
			m.must(other.store.Refresh(m.t.Context()))
		}
	}
}

func (m *readModel) restart() {
	n := m.otherReplica()
	m.note("node %d restarts", n.number)
	n.kill()
	n.start()
	for _, replica := range m.replicas {
		replica.ready()
	}
}

// switchReplicas makes the reader query a random replica of each shard, as it would after a failed request. Unlike a
// real failure, this takes no time in which a lagging replica could catch up.
func (m *readModel) switchReplicas() {
	chosen := m.rnd.IntN(m.size)
	m.note("the reader prefers replica %d of each shard", chosen)
	for _, n := range m.replicas {
		if n.number%m.size == chosen {
			m.reader.ring.shard(n.ring.self.Shard).answered(n.ring.self, n.ring.self)
		}
	}
}

func (m *readModel) moveTenant() {
	n, shards := m.otherReplica(), [][]int{{0}, {1}, {0, 1}}[m.rnd.IntN(3)]
	m.note("node %d moves the tenant to shards %v", n.number, shards)
	m.must(n.ring.Pin(m.t.Context(), series.DefaultTenant, manifest.Placement{Shards: shards}))
}

// engine returns the engine of the reader's current process.
func (m *readModel) engine() *engine.Engine {
	store := m.reader.store
	if m.engines[store] == nil {
		e := engine.New(prom.EngineOpts{
			MaxSamples: 1e6, Timeout: time.Hour, LookbackDelta: time.Second, Parser: parser.NewParser(parser.Options{}),
			NoStepSubqueryIntervalFn: func(int64) int64 { return modelStep },
		}, 1, engine.NewMetrics(nil))
		reg := prometheus.NewRegistry()
		e.Columnar = true
		e.Results = engine.NewResults(store, 1<<20, reg)
		m.engines[store] = e
		m.caches = append(m.caches, reg)
	}
	return m.engines[store]
}

func (m *readModel) cachedSteps() (steps float64) {
	for _, reg := range m.caches {
		families, err := reg.Gather()
		m.must(err)
		for _, family := range families {
			for _, metric := range family.Metric {
				if family.GetName() == "herringbone_promql_results_steps_total" && metric.Label[0].GetValue() == "kept" {
					steps += metric.Counter.GetValue()
				}
			}
		}
	}
	return steps
}

// pausingStore pauses a query before one of its selectors.
type pausingStore struct {
	*storage.Store
	countdown      atomic.Int32
	paused, resume chan struct{}
}

func (s *pausingStore) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	if s.countdown.Add(-1) == 0 {
		close(s.paused)
		select {
		case <-s.resume:
		case <-ctx.Done():
		}
	}
	return s.Store.Select(ctx, t, q)
}

func (m *readModel) newQuery(source series.Source, expr string, options engine.QueryOptions) prom.Query {
	q, err := m.engine().With(options).NewRangeQuery(m.t.Context(), queryable.New(source, series.DefaultTenant, 0), nil, expr,
		time.UnixMilli(0), time.UnixMilli((modelSteps-1)*modelStep), modelStep*time.Millisecond)
	m.must(err)
	return q
}

// query runs expr on the reader, optionally disturbs the cluster while it runs, and checks the result.
func (m *readModel) query(expr string, interrupt bool) { m.must(m.attempt(expr, interrupt)) }

// attempt is query for one that may fail.
func (m *readModel) attempt(expr string, interrupt bool) error {
	for c, values := range m.allowed {
		m.allowed[c] = values[len(values)-1:]
	}
	source := &pausingStore{Store: m.reader.store, paused: make(chan struct{}), resume: make(chan struct{})}
	if interrupt { // Before the first selector, the query has already validated its cache.
		source.countdown.Store([]int32{1, 2, 2, 2}[m.rnd.IntN(4)])
	}
	options := engine.QueryOptions{NoCache: m.rnd.IntN(5) == 0, Statistics: m.rnd.IntN(10) == 0}
	m.note("node %d queries %s (no cache: %v, Prometheus engine: %v)", m.reader.number, expr, options.NoCache, options.Statistics)
	q := m.newQuery(source, expr, options)
	done := make(chan *prom.Result, 1)
	go func() { done <- q.Exec(m.t.Context()) }()
	var result *prom.Result
	select {
	case result = <-done:
	case <-source.paused:
		m.interruptions++
		for range m.rnd.IntN(3) {
			m.disturb()
		}
		if m.rnd.IntN(2) == 0 {
			m.switchReplicas()
		}
		close(source.resume)
		result = <-done
	}
	defer q.Close()
	m.note("the query ends")
	matrix, err := result.Matrix()
	if err == nil {
		m.check(expr, matrix)
	}
	return err
}

func (m *readModel) check(expr string, matrix prom.Matrix) {
	got := map[modelCell]int{}
	for _, s := range matrix {
		i, err := strconv.Atoi(s.Metric.Get("series"))
		m.must(err)
		for _, p := range s.Floats {
			got[modelCell{s.Metric.Get("metric"), i, int(p.T / modelStep)}] = int(p.F)
		}
	}
	for i := range modelSeries {
		for step := range modelSteps {
			a, b := modelCell{"a", i, step}, modelCell{"b", i, step}
			gotA, gotB := got[a], got[b]
			if expr == joinQuery {
				joined := got[modelCell{"", i, step}]
				gotA, gotB = joined/joinFactor, joined%joinFactor
			}
			validA, validB := slices.Contains(m.allowed[a], gotA), slices.Contains(m.allowed[b], gotB)
			valid := validA && validB
			if expr == joinQuery && gotA == noSample { // One missing side is enough.
				valid = validA || validB
			}
			if !valid {
				m.t.Fatalf("node %d, series %d, step %d: got a=%d and b=%d, want a in %v and b in %v", m.reader.number, i, step, gotA, gotB, m.allowed[a], m.allowed[b])
			}
		}
	}
}

// countedPeers counts how often stores catch up with their replicas.
type countedPeers struct {
	storage.Peers
	checks *atomic.Int32
}

func (p countedPeers) Current(ctx context.Context) error {
	p.checks.Add(1)
	return p.Peers.Current(ctx)
}

// The model cannot see this in a result: a layout change flushes all that the query must see before it moves a tenant.
func TestLayoutChangeRepeatsTheCheck(t *testing.T) {
	simulate(t, func(t *testing.T) {
		var checks atomic.Int32
		c := &cluster{t: t, size: 3, url: sqlitePath(t), silent: true}
		c.tune = func(o *storage.Options) { o.Peers = countedPeers{o.Peers, &checks} }
		c.begin(6)
		c.connected()
		reader, query := c.nodes[0], series.NewReadScope(t.Context())
		c.must(reader.ring.SetShardCount(t.Context(), 2))
		expectChecks := func(when string, want int32) {
			for _, n := range c.nodes {
				c.must(n.store.Refresh(t.Context()))
			}
			synctest.Wait()
			checks.Store(0)
			set, err := reader.store.Select(query, series.DefaultTenant, series.Query{})
			c.must(err)
			c.must(set.Close())
			if got := checks.Load(); got != want {
				t.Errorf("%s: %d shards were checked, want %d", when, got, want)
			}
		}
		expectChecks("the first selector", 2)
		expectChecks("the second selector", 0)
		c.must(reader.ring.Pin(t.Context(), series.DefaultTenant, manifest.Placement{Shards: []int{0, 1}}))
		expectChecks("after a layout change", 2)
	})
}

// The error names the peers, whether the query's timeout or an internal one ends the wait.
func TestQueryNamesStalledPeers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		m := newReadModel(t, seed.Rand(t))
		for _, tt := range []struct {
			reader *node
			want   string
		}{{m.queryOnly, "shard 1"}, {m.replicas[0], "other replicas"}} {
			m.reader = tt.reader
			m.query(joinQuery, false)
			m.network.silence(m.reader.number, true)
			for _, timeout := range []time.Duration{time.Second, time.Hour} {
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				q := m.newQuery(m.reader.store, joinQuery, engine.QueryOptions{})
				outage := timeout > callMost || m.reader == m.queryOnly // A shard is probed when the query times out.
				if err := q.Exec(ctx).Err; err == nil || status.Outage(err) != outage || !strings.Contains(err.Error(), tt.want) {
					t.Errorf("node %d, timeout %v: got %v, want %q and outage=%v", m.reader.number, timeout, err, tt.want, outage)
				}
				q.Close()
				cancel()
			}
		}
	})
}
