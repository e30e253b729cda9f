package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// testCluster is a coordinator and its peers in one process. It implements Peers.
type testCluster struct {
	t           *testing.T
	source      *queryable.Queryable
	tenants     series.TenantSet
	filter      restrict.Filter
	coordinator *Engine
	names       []string
	peers       map[string]*Engine
	limits      limits.Limits
	admitter    limits.Admitter
	last        *limits.Query // Of the last run.
	// intercept, if set, replaces the response of a peer.
	intercept func(ctx context.Context, response []byte) (io.Reader, error)
}

func newTestCluster(t *testing.T, source *queryable.Queryable, lateNames bool, peers ...string) *testCluster {
	c := &testCluster{t: t, source: source, tenants: series.TenantSet{series.DefaultTenant}, names: peers, peers: map[string]*Engine{}}
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	c.admitter = limits.Admitter{Memory: memoryBudget, Limits: limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &c.limits }})}
	newEngine := func() *Engine {
		opts := querytest.Options()
		opts.MaxSamples, opts.EnableDelayedNameRemoval = 5_000_000, lateNames
		e := New(opts, 10, NewMetrics(nil))
		e.Columnar, e.Splitter = true, c.newSplitter()
		return e
	}
	c.coordinator = newEngine()
	for _, name := range peers {
		c.peers[name] = newEngine()
	}
	t.Cleanup(func() {
		if n := memoryBudget.Reserved(); n != 0 {
			t.Errorf("%d bytes are still reserved", n)
		}
	})
	return c
}

// newSplitter splits whatever can be split.
func (c *testCluster) newSplitter() *Splitter {
	s := NewSplitter(c, "test", 1)
	s.minLength, s.maxLag = time.Millisecond, time.Hour
	return s
}

func (c *testCluster) Names() []string { return c.names }

func (c *testCluster) Send(ctx context.Context, name string, request []byte) (io.ReadCloser, error) {
	var response bytes.Buffer
	start := func(context.Context) (io.Writer, func()) { return &response, func() {} }
	if err := c.peers[name].EvaluatePart(context.Background(), c.admitter, c.source, request, start); err != nil {
		return nil, err
	}
	if c.intercept == nil {
		return io.NopCloser(&response), nil
	}
	r, err := c.intercept(ctx, response.Bytes())
	return io.NopCloser(r), err
}

type rangeQuery struct {
	expr           string
	start, end     time.Time
	step, lookback time.Duration
}

func hourOf(expr string) rangeQuery {
	return rangeQuery{expr: expr, start: time.Unix(300, 0), end: time.Unix(3600, 0), step: time.Minute}
}

// run returns the result as text, with the bits of every value.
func (c *testCluster) run(ctx context.Context, r rangeQuery) string {
	return c.runWith(ctx, QueryOptions{}, r)
}

func (c *testCluster) runWith(ctx context.Context, o QueryOptions, r rangeQuery) string {
	ctx, admitted, err := c.admitter.Admit(ctx, limits.Request{Tenants: c.tenants, Filter: c.filter, Kind: queries.PromQL})
	if err != nil {
		c.t.Fatal(err)
	}
	defer admitted.End(nil)
	c.last = admitted
	q, err := c.coordinator.With(o).NewRangeQuery(ctx, c.source, prom.NewPrometheusQueryOpts(false, r.lookback, nil), r.expr, r.start, r.end, r.step)
	if err != nil {
		return "error: " + err.Error()
	}
	defer q.Close()
	res := q.Exec(ctx)
	if res.Err != nil {
		return "error: " + res.Err.Error()
	}
	var b strings.Builder
	for _, s := range res.Value.(prom.Matrix) {
		fmt.Fprintln(&b, s.Metric, s.DropName, s.Histograms)
		for _, p := range s.Floats {
			fmt.Fprintf(&b, "%d %x\n", p.T, math.Float64bits(p.F))
		}
	}
	notes := map[string]bool{} // Printed in sorted order.
	for text := range res.Warnings {
		notes[text] = true
	}
	fmt.Fprintln(&b, notes)
	return b.String()
}

// compare requires the same outcome with and without splitting, and returns it.
func (c *testCluster) compare(r rangeQuery) string {
	c.t.Helper()
	got, want := c.run(c.t.Context(), r), c.runWith(c.t.Context(), QueryOptions{NoSplit: true}, r)
	if got != want {
		c.t.Errorf("%+v (-whole +split):\n%s", r, cmp.Diff(want, got))
	}
	return got
}

func (c *testCluster) explain(r rangeQuery) *Explained {
	x := &Explanation{}
	c.runWith(c.t.Context(), QueryOptions{Explanation: x}, r)
	return x.Answer(false)
}

type splitCounts struct{ Split, Undone, Remote, Failed float64 }

func (c *testCluster) counts() splitCounts {
	m := c.coordinator.Metrics
	return splitCounts{
		testutil.ToFloat64(m.split), testutil.ToFloat64(m.undone),
		testutil.ToFloat64(m.parts.WithLabelValues(partRemote)), testutil.ToFloat64(m.parts.WithLabelValues(partFailed)),
	}
}

func (c *testCluster) wantCounts(want splitCounts) {
	c.t.Helper()
	if got := c.counts(); got != want {
		c.t.Errorf("got %+v, want %+v", got, want)
	}
}

// shuffledSource returns series in an order that depends on the time range whenever a query allows it, as the store does
// for many series.
type shuffledSource struct{ *seriestest.Memory }

func (s shuffledSource) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	set, err := s.Memory.Select(ctx, t, q)
	if err != nil || !q.Unsorted {
		return set, err
	}
	shuffled := &listedSet{Set: set, at: -1}
	for set.Next() {
		shuffled.list = append(shuffled.list, set.At())
	}
	list := shuffled.list
	rand.New(rand.NewPCG(uint64(q.MinT), uint64(q.MaxT))).Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return shuffled, nil
}

type listedSet struct {
	series.Set
	list []series.Series
	at   int
}

func (s *listedSet) Next() bool        { s.at++; return s.at < len(s.list) }
func (s *listedSet) At() series.Series { return s.list[s.at] }

func TestSplitKeepsTheOrderOfSeries(t *testing.T) {
	rng, m := seed.Rand(t), &seriestest.Memory{}
	for ls := range someSeries(100, 3, "g") {
		b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, ls), Samples: 60}}}
		for k := range int64(60) {
			b.Samples = append(b.Samples, series.Sample{T: k * 60_000, V: rng.Float64()})
		}
		if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
			t.Fatal(err)
		}
	}
	c := newTestCluster(t, queryable.New(shuffledSource{m}, "", 0), false, "peer")
	c.compare(hourOf("stddev(g)"))
	c.compare(hourOf("stddev(max_over_time(g[5m]))"))
	c.wantCounts(splitCounts{Split: 2, Remote: 2})
}

func TestSplitRandomQueries(t *testing.T) {
	rng := seed.Rand(t)
	joined, withHistograms := 0.0, regexp.MustCompile(`\b[hi]\b`)
	for round := range tier.Size(2, 6, 18) {
		m := &seriestest.Memory{}
		for ls := range someSeries(30, 3, "c_total", "g", "h", "i") {
			if name := ls.Get("__name__"); name == "c_total" || name == "g" || rng.IntN(10) == 0 { // The others have histograms.
				appendRandom(m, ls, rng)
			}
		}
		c := newTestCluster(t, queryable.New(shuffledSource{m}, "", 0), round%2 == 1, []string{"a", "b", "c"}[:1+round%3]...)
		for range 120 {
			r := rangeQuery{expr: randomExpr(rng, 3), start: time.UnixMilli(rng.Int64N(3 * 3600_000))}
			if rng.IntN(4) > 0 {
				r.expr = withHistograms.ReplaceAllString(r.expr, "c_total")
			}
			r.step, r.lookback = time.Duration(1+rng.IntN(300_000))*time.Millisecond, time.Duration(rng.IntN(3))*100*time.Second
			r.end = r.start.Add(time.Duration(rng.Int64N(100*r.step.Milliseconds())) * time.Millisecond)
			c.coordinator.Splitter = c.newSplitter()
			before, byColumns := c.counts(), c.coordinator.Metrics.evaluated.WithLabelValues(byColumns)
			columnar := testutil.ToFloat64(byColumns)
			c.run(t.Context(), r)
			// The Prometheus engine adds in the order of a map, so it does not even agree with itself.
			if c.counts().Split > before.Split && testutil.ToFloat64(byColumns) > columnar {
				joined += 1 - (c.counts().Undone - before.Undone)
				c.coordinator.Splitter = c.newSplitter()
				c.compare(r)
			}
		}
		if failed := c.counts().Failed; failed > 0 {
			t.Errorf("%v parts failed", failed)
		}
	}
	if t.Logf("%v results were joined from parts", joined); joined < tier.Size[float64](25, 100, 100) {
		t.Error("too few queries were split")
	}
}

func TestSplitKeepsBitsAndTenants(t *testing.T) {
	m := &seriestest.Memory{}
	values := []float64{math.Float64frombits(0x7ff8000000000123), math.Copysign(0, -1), 0, math.Inf(-1), 0.1}
	for _, tenant := range []series.Tenant{"a", "b", "c"} {
		for ls := range someSeries(10, 2, "x") {
			b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, ls), Samples: 60}}}
			for k := range 60 {
				b.Samples = append(b.Samples, series.Sample{T: int64(k) * 60_000, V: values[k%len(values)]})
			}
			if _, err := m.Append(t.Context(), tenant, b); err != nil {
				t.Fatal(err)
			}
		}
	}
	c := newTestCluster(t, queryable.New(m, "", 0), false, "peer")
	c.tenants = series.TenantSet{"a", "c"}
	got := c.compare(hourOf("x"))
	if !strings.Contains(got, "7ff8000000000123") || !strings.Contains(got, `__tenant_id__="c"`) || strings.Contains(got, `__tenant_id__="b"`) {
		t.Errorf("unexpected result:\n%.1000s", got)
	}
	c.wantCounts(splitCounts{Split: 1, Remote: 1})
}

// silentPeer blocks until the call is cancelled.
type silentPeer struct{ ctx context.Context }

func (s silentPeer) Read([]byte) (int, error) {
	<-s.ctx.Done()
	return 0, s.ctx.Err()
}

func TestFailedPartsAreEvaluatedLocally(t *testing.T) {
	source := counters(t, 20, 240)
	respond := func(with func(ctx context.Context, response []byte) io.Reader) func(*testCluster) {
		return func(c *testCluster) {
			c.intercept = func(ctx context.Context, response []byte) (io.Reader, error) { return with(ctx, response), nil }
		}
	}
	for name, tt := range map[string]struct {
		prepare func(*testCluster)
		avoided bool
	}{
		"unreachable": {func(c *testCluster) {
			c.intercept = func(context.Context, []byte) (io.Reader, error) { return nil, errors.New("connection refused") }
		}, true},
		"other version":  {func(c *testCluster) { c.peers["peer"].Splitter.build = "other" }, true},
		"other features": {func(c *testCluster) { c.peers["peer"].options.LateNames = true }, true},
		"disabled":       {func(c *testCluster) { c.peers["peer"].Splitter = nil }, true},
		"no slot":        {func(c *testCluster) { c.peers["peer"].gate.slots.TryAcquire(c.tenants[0], 10) }, false},
		"no idle core":   {func(c *testCluster) { c.peers["peer"].gate.running.Add(1 << 20) }, false},
		"no tenant slot": {func(c *testCluster) { c.limits.ConcurrentQueries = 1 }, false},
		"error":          {func(c *testCluster) { c.peers["peer"].options.MaxSamples = 200 }, false},
		"truncated":      {respond(func(_ context.Context, r []byte) io.Reader { return bytes.NewReader(r[:len(r)-1]) }), false},
		"silent":         {respond(func(ctx context.Context, _ []byte) io.Reader { return silentPeer{ctx} }), true},
		"stalled": {respond(func(ctx context.Context, r []byte) io.Reader {
			return io.MultiReader(bytes.NewReader(r[:len(r)-1]), silentPeer{ctx})
		}), false},
	} {
		test := func(t *testing.T) {
			c := newTestCluster(t, source, false, "peer")
			c.coordinator.Splitter.maxLag = time.Second
			tt.prepare(c)
			c.compare(hourOf("rate(x_total[5m])"))
			c.wantCounts(splitCounts{Split: 1, Failed: 1})
			e := c.explain(hourOf("rate(x_total[5m])"))
			if tt.avoided && e.Totals.Whole != errNoPeers.Error() || !tt.avoided && !strings.Contains(e.Text, "on this node (node peer: ") {
				t.Error(e.Text)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) }) // In simulated time, only a peer that hangs is too slow.
	}
}

func TestCancellingAQueryCancelsItsParts(t *testing.T) {
	c := newTestCluster(t, counters(t, 20, 240), false, "peer")
	ctx, cancel := context.WithCancel(t.Context())
	c.intercept = func(part context.Context, _ []byte) (io.Reader, error) {
		cancel()
		return silentPeer{part}, nil // The query does not return before this read has.
	}
	if got := c.run(ctx, hourOf("x_total")); !strings.Contains(got, "query was canceled") {
		t.Error(got)
	}
	c.wantCounts(splitCounts{Split: 1})
}

// Each selector reads 20 series with about 240 samples, and each part stays within all of these limits on its own.
func TestLimitsCountAcrossParts(t *testing.T) {
	source := counters(t, 20, 240)
	const one, two = "x_total", "x_total - x_total offset 1s"
	undone := splitCounts{Split: 1, Undone: 1}
	for name, tt := range map[string]struct {
		expr    string
		prepare func(*testCluster)
		err     string
		want    splitCounts
	}{
		"samples":                 {two, func(c *testCluster) { c.limits.SamplesPerQuery = 9000 }, "samples_per_query", undone},
		"samples in the estimate": {one, func(c *testCluster) { c.limits.SamplesPerQuery = 4700 }, "samples_per_query", splitCounts{}},
		"samples read twice":      {one, func(c *testCluster) { c.limits.SamplesPerQuery = 4800 }, "", undone},
		"series counted twice":    {one, func(c *testCluster) { c.limits.SeriesPerQuery = 20 }, "", undone},
		"samples held in memory":  {one, func(c *testCluster) { c.coordinator.options.MaxSamples = 1000 }, "too many samples", undone},
		"memory": {one, func(c *testCluster) {
			c.runWith(t.Context(), QueryOptions{NoSplit: true}, hourOf(one))
			c.limits.MemoryPerQuery = c.last.Memory().Peak()
		}, "", undone},
		"within all limits": {one, func(c *testCluster) {
			c.limits = limits.Limits{SamplesPerQuery: 6000, SeriesPerQuery: 40, MemoryPerQuery: 1 << 20}
		}, "", splitCounts{Split: 1, Remote: 1}},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestCluster(t, source, false, "peer")
			tt.prepare(c)
			if got := c.compare(hourOf(tt.expr)); strings.HasPrefix(got, "error") != (tt.err != "") || !strings.Contains(got, tt.err) {
				t.Errorf("%.300s", got)
			}
			c.wantCounts(tt.want)
		})
	}
}

func TestSplitQueryIsChargedForAllParts(t *testing.T) {
	c := newTestCluster(t, counters(t, 20, 240), false, "peer")
	c.limits = limits.Limits{SamplesPerQuery: 10_000, SeriesPerQuery: 100}
	parts := c.explain(hourOf("x_total")).Totals.Split
	left := c.limits.SamplesPerQuery - parts[0].Samples - parts[1].Samples
	if !c.last.Fits(80, left) || c.last.Fits(81, 0) || c.last.Fits(0, left+1) {
		t.Errorf("the query was not charged for 20 series and the samples of %+v", parts)
	}
}

func TestExplainSplit(t *testing.T) {
	c := newTestCluster(t, counters(t, 20, 240), false, "a", "b")
	e := c.explain(hourOf("sum(rate(x_total[5m]))"))
	var read int64
	for _, p := range e.Totals.Split {
		read += p.Samples
	}
	if e.Totals.Parts != 3 || e.Totals.Whole != "" || e.Totals.SamplesReturned < read || !strings.Contains(e.Text, "on node a: ") || !strings.Contains(e.Text, "on this node: ") {
		t.Error(e.Text)
	}
	for _, tt := range [][2]string{
		{"x_total - x_total @ end()", "steps may depend on the range"},
		{"rate(x_total[30m])", errShortRange.Error()},
		{`x_total{i="1"}`, errCheap.Error()},
		{"topk(1, x_total * 0)", "the split was undone"},
		{"topk(1, x_total * 0)", errRecentlyUndone.Error()},
		{"quantile(2, x_total)", "the split was undone"},
	} {
		if e := c.explain(hourOf(tt[0])); e.Totals.Parts != 1 || !strings.Contains(e.Text, "not split: "+tt[1]) {
			t.Error(e.Text)
		}
	}
	c.coordinator.Splitter.minSamples = 5000
	if e := c.explain(hourOf("x_total")); e.Totals.Whole != errCheap.Error() || e.Totals.Selects != 1 {
		t.Error(e.Text)
	}
}

func TestSplitWithResultsCache(t *testing.T) {
	c := newTestCluster(t, counters(t, 20, 240), false, "peer")
	whole := hourOf("sum by (dc) (rate(x_total[1m]))")
	want := c.runWith(t.Context(), QueryOptions{NoSplit: true}, whole)
	c.coordinator.Results = NewResults(unchanged{}, 1<<20, nil)
	half := whole
	half.end = time.Unix(1800, 0)
	for _, r := range []rangeQuery{half, whole, whole} {
		if got := c.run(t.Context(), r); r == whole && got != want {
			t.Error(cmp.Diff(want, got))
		}
	}
	c.wantCounts(splitCounts{Split: 2, Remote: 2})
}

func TestPeersApplyTheFilter(t *testing.T) {
	c := newTestCluster(t, counters(t, 40, 240), false, "peer")
	want := c.runWith(t.Context(), QueryOptions{NoSplit: true}, hourOf(`x_total{dc=~"[0-5]"}`))
	c.filter = restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "dc", "[0-3]")}, []*labels.Matcher{labels.MustNewMatcher(labels.MatchNotRegexp, "dc", "[06-9]")})
	if diff := cmp.Diff(want, c.run(t.Context(), hourOf("x_total"))); diff != "" || c.counts().Remote != 1 {
		t.Errorf("%+v (-want +got):\n%s", c.counts(), diff)
	}
}
