package engine

import (
	"context"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/promqltest"
	"github.com/prometheus/prometheus/storage"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// differ compares range queries whose steps are in part kept from an earlier answer with those
// that Prometheus' engine evaluates whole.
type differ struct {
	t     *testing.T
	whole *prom.Engine
	kept  *Engine
	suite *Engine // Answers the suite, which expects names to be dropped late.
	near  func(x, y float64) bool

	source        *queryable.Queryable
	asked, joined int
}

func newDiffer(t *testing.T, delayedNames bool) *differ {
	opts := querytest.Options()
	opts.MaxSamples, opts.EnableDelayedNameRemoval = 5_000_000, delayedNames
	e := New(opts, 10, NewMetrics(nil))
	e.Columnar = true
	return &differ{t: t, whole: prom.NewEngine(opts), kept: e, suite: suiteEngine(t, 5_000_000), near: querytest.Near}
}

// unchanged samples let all answers hold.
type unchanged struct{}

func (unchanged) VersionOf(context.Context, series.Tenant) (series.Version, error) {
	return series.Version{}, nil
}

func (unchanged) ChangedSince(_ context.Context, _ series.Tenant, v series.Version, reads ...series.Query) (series.Version, [][]series.TimeRange, error) {
	return v, make([][]series.TimeRange, len(reads)), nil
}

// NewInstantQuery compares range queries of the same expression, then answers
// the question.
func (d *differ) NewInstantQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, qs string, ts time.Time) (prom.Query, error) {
	d.compare(ctx, qs, ts.Add(-20*time.Minute), ts.Add(20*time.Minute), time.Minute)
	d.compare(ctx, qs, time.Unix(0, 0), time.Unix(7000, 0), 150*time.Second)
	return d.suite.NewInstantQuery(ctx, q, opts, qs, ts)
}

func (d *differ) NewRangeQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, qs string, start, end time.Time, step time.Duration) (prom.Query, error) {
	d.compare(ctx, qs, start, end.Add(40*step), step)
	return d.suite.NewRangeQuery(ctx, q, opts, qs, start, end, step)
}

// compare asks for the steps in the middle before it asks for all.
func (d *differ) compare(ctx context.Context, qs string, start, end time.Time, step time.Duration) {
	d.t.Helper()
	whole, err := d.whole.NewRangeQuery(ctx, d.source, nil, qs, start, end, step)
	if err != nil {
		return
	}
	defer whole.Close()
	d.asked++
	steps := prometheus.NewRegistry()
	d.kept.Results = NewResults(unchanged{}, 64<<20, steps) // The suite changes its samples.
	third := end.Sub(start) / step / 3 * step
	var got *prom.Result
	for _, part := range [][2]time.Time{{start.Add(third), end.Add(-third)}, {start, end}} {
		asked, err := d.kept.NewRangeQuery(ctx, d.source, nil, qs, part[0], part[1], step)
		if err != nil {
			d.t.Errorf("%s: %v", qs, err)
			return
		}
		defer asked.Close()
		if asked.(*query).kept == nil {
			return
		}
		got = asked.Exec(ctx)
	}
	if !fromCache(d.t, steps) {
		return
	}
	d.joined++
	r := reference{d.t, d.whole, evaluateOn(d.t, d.source), d.near}
	if diff := r.difference(asked{expr: qs, start: start, end: end, step: step}, got); diff != "" {
		d.t.Errorf("%s from %d to %d step %v (-whole +kept):\n%s", qs, start.Unix(), end.Unix(), step, diff)
	}
}

// fromCache reports whether any steps were kept from earlier answers.
func fromCache(t *testing.T, steps *prometheus.Registry) bool {
	t.Helper()
	families, err := steps.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		for _, m := range f.GetMetric() {
			if f.GetName() == "herringbone_promql_results_steps_total" && m.GetLabel()[0].GetValue() == "kept" {
				return m.GetCounter().GetValue() > 0
			}
		}
	}
	return false
}

// TestKeptStepsOfSuite evaluates every expression of Prometheus' suite, over the suite's own
// samples, as range queries both ways.
func TestKeptStepsOfSuite(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	for name, delayed := range map[string]bool{"names dropped at once": false, "names dropped late": true} {
		t.Run(name, func(t *testing.T) {
			d := newDiffer(t, delayed)
			promqltest.RunBuiltinTestsWithStorage(t, d, func(tb testing.TB) storage.Storage {
				m := &seriestest.Memory{}
				d.source = queryable.New(m, series.DefaultTenant, 0)
				return seriestest.NewStorage(m, d.source, nil)
			})
			t.Logf("%d range queries, %d of them with kept steps", d.asked, d.joined)
			if d.joined < 500 {
				t.Errorf("only %d of %d queries had kept steps", d.joined, d.asked)
			}
		})
	}
}

// TestKeptStepsOfRandomQueries compares random expressions over random samples with
// gaps, resets, staleness markers, floats and histograms.
func TestKeptStepsOfRandomQueries(t *testing.T) {
	rng := seed.Rand(t)
	d := newDiffer(t, false)
	d.near = func(x, y float64) bool { // Prometheus' engine adds up in the order of a map, also what is nearly 0 in all.
		return querytest.Near(x, y) || math.Abs(x-y) <= 1e-9
	}
	d.source = queryable.New(randomMemory(rng), series.DefaultTenant, 0)
	for range tier.Size(400, 1500, 4500) {
		start := time.UnixMilli(rng.Int64N(3 * 3600 * 1000))
		step := time.Duration(1+rng.IntN(300_000)) * time.Millisecond
		steps := 16 + rng.IntN(100)
		qs := randomExpr(rng, 3)
		d.compare(t.Context(), qs, start, start.Add(time.Duration(steps)*step), step)
	}
	t.Logf("%d range queries, %d of them with kept steps", d.asked, d.joined)
	if d.joined < tier.Size(40, 200, 200) {
		t.Errorf("only %d of %d queries had kept steps", d.joined, d.asked)
	}
}

// randomMemory holds six hours of a few metrics.
func randomMemory(rng *rand.Rand) *seriestest.Memory {
	m := &seriestest.Memory{}
	for ls := range someSeries(6, 3, "c_total", "g", "h", "i") {
		appendRandom(m, ls, rng)
	}
	return m
}

// someSeries are n series of each metric, with label b for each and label a for groups.
func someSeries(n, groups int, metrics ...string) iter.Seq[labels.Labels] {
	return func(yield func(labels.Labels) bool) {
		for _, metric := range metrics {
			for i := range n {
				if !yield(labels.FromStrings("__name__", metric, "a", fmt.Sprint(i%groups), "b", fmt.Sprint(i))) {
					return
				}
			}
		}
	}
}

// histogramOf returns a histogram of that sum; its counts follow from it.
func histogramOf(sum float64) *histogram.Histogram {
	return &histogram.Histogram{
		Count: uint64(3 * sum), Sum: sum, Schema: 1, ZeroThreshold: 0.001, ZeroCount: uint64(sum),
		PositiveSpans: []histogram.Span{{Offset: 0, Length: 1}}, PositiveBuckets: []int64{int64(2 * sum)},
	}
}

func appendRandom(m *seriestest.Memory, ls labels.Labels, rng *rand.Rand) {
	b := &series.Batch{}
	e := series.Entry{Key: series.AppendKey(nil, ls)}
	from, to := rng.Int64N(6*3600_000), rng.Int64N(6*3600_000)
	sum := 0.0
	for t := min(from, to); t < max(from, to); t += 10_000 + rng.Int64N(20_000) {
		switch rng.IntN(60) {
		case 0:
			t += rng.Int64N(1200_000)
		case 1:
			sum = 0
		}
		sum += math.Round(rng.Float64() * 100)
		switch {
		case rng.IntN(80) == 0:
			b.Samples = append(b.Samples, series.Sample{T: t, V: math.Float64frombits(value.StaleNaN)})
			e.Samples++
		case ls.Get("__name__") == "h" || ls.Get("__name__") == "i" && rng.IntN(2) == 0:
			b.Histograms = append(b.Histograms, series.Histogram{T: t, H: histogramOf(sum)})
			e.Histograms++
		default:
			b.Samples = append(b.Samples, series.Sample{T: t, V: sum})
			e.Samples++
		}
	}
	b.Entries = append(b.Entries, e)
	if _, err := m.Append(context.Background(), series.DefaultTenant, b); err != nil {
		panic(err)
	}
}

func randomExpr(rng *rand.Rand, depth int) string {
	pick := func(s ...string) string { return s[rng.IntN(len(s))] }
	selector := func() string {
		return pick("c_total", "g", "h", "i") + pick("", `{a="1"}`, `{b!="2"}`) + pick("", "", "", "", " offset 3m", " offset -2m", " @ end()")
	}
	matrix := func() string {
		name, offset, _ := strings.Cut(selector(), " ")
		return name + pick("[1m]", "[5m]", "[10m]") + " " + offset
	}
	if depth == 0 {
		return pick(selector(), selector(), "1", "time()", "rate("+matrix()+")")
	}
	inner := func() string { return randomExpr(rng, depth-1) }
	vector := func() string {
		return pick(
			selector(), "rate("+matrix()+")", "increase("+matrix()+")", "max_over_time("+matrix()+")",
			"avg_over_time("+matrix()+")", "count_over_time("+matrix()+")", "delta("+matrix()+")", "resets("+matrix()+")",
			"last_over_time("+matrix()+")", "quantile_over_time(0.3, "+matrix()+")",
			"sum by (a) ("+selector()+")", "timestamp("+selector()+")")
	}
	switch rng.IntN(14) {
	case 0:
		if rng.IntN(6) == 0 { // Of what functions return, its digits depend on the order of a map.
			return fmt.Sprintf("stddev %s (a) (%s)", pick("by", "without"), selector())
		}
		return fmt.Sprintf("%s %s (a) (%s)", pick("sum", "avg", "max", "count", "group"), pick("by", "without"), vector())
	case 1:
		return fmt.Sprintf("%s %s on (a, b) %s", vector(), pick("+", "/", "and", "or", "unless", "> bool"), vector())
	case 2:
		return fmt.Sprintf("(%s) %s %s", vector(), pick("+", "*", ">", "=="), pick("1", "100", "time()"))
	case 3:
		return fmt.Sprintf("%s(2, %s)", pick("topk", "bottomk", "quantile", "limitk"), vector())
	case 4:
		return fmt.Sprintf("max_over_time((%s)[5m:%s])", vector(), pick("1m", "37s", ""))
	case 5:
		return fmt.Sprintf("absent(%s)", vector())
	case 6:
		return fmt.Sprintf("absent_over_time(%s)", matrix())
	case 7:
		return fmt.Sprintf("histogram_quantile(0.9, %s)", vector())
	case 8:
		return fmt.Sprintf("histogram_count(%s)", vector())
	case 9:
		return fmt.Sprintf("-%s", vector())
	case 10:
		return fmt.Sprintf("sort(%s)", vector())
	case 11:
		return fmt.Sprintf("clamp_max(%s, scalar(sum(%s)))", vector(), selector())
	case 12:
		return fmt.Sprintf("count_values(\"v\", round(%s, 100))", vector())
	default:
		return inner()
	}
}
