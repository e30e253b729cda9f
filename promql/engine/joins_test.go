package engine

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
	"herringbone/storage/status"
)

// podWorld has two hours of pods that come and go, some without a namespace or node. All values are small integers.
type podWorld struct {
	*testCluster
	rng        *rand.Rand
	memory     *seriestest.Memory
	aggregates *querytest.Downsampled // It has none until Known is set.
	changes    *script
	prometheus *prom.Engine
}

const worldPods = 12

func newPodWorld(t *testing.T, rng *rand.Rand, lateNames bool, peers ...string) *podWorld {
	w := &podWorld{rng: rng, memory: &seriestest.Memory{}, changes: &script{}}
	w.aggregates = &querytest.Downsampled{Memory: w.memory, Share: 7}
	source := &restrict.Source{Filter: limits.FilterOf, Series: w.memory, Aggregates: w.aggregates}
	w.testCluster = newTestCluster(t, queryable.New(source, "", 0).WithAggregates(source), lateNames, peers...)
	w.coordinator.Results = NewResults(w.changes, 16<<20, nil)
	opts := querytest.Options()
	opts.MaxSamples, opts.EnableDelayedNameRemoval = 5_000_000, lateNames
	w.prometheus = prom.NewEngine(opts)
	for pod := range worldPods {
		if pod < 3 {
			w.scrape(pod, 0, 2*querytest.Hour)
			continue
		}
		from := rng.Int64N(2 * querytest.Hour)
		w.scrape(pod, from, from+rng.Int64N(querytest.Hour))
	}
	return w
}

// scrape writes all metrics of a pod.
func (w *podWorld) scrape(pod int, from, to int64) {
	pairs := []string{"pod", fmt.Sprint(pod)}
	if pod%3 > 0 {
		pairs = append(pairs, "ns", fmt.Sprint(pod%3))
	}
	if pod%4 > 0 {
		pairs = append(pairs, "node", fmt.Sprint(pod%4))
	}
	write := func(name string, base int, more ...string) {
		var samples []series.Sample
		for at := from; at < to; at += 30_000 {
			samples = append(samples, series.Sample{T: at, V: float64(base + w.rng.IntN(10))})
		}
		writeSeries(w.t, w.memory, append(samples, series.Sample{T: to, V: staleMarker}), name, append(more, pairs...)...)
	}
	write("c_total", 0)
	write("g", 0)
	write("h_bucket", 0, "le", "1")
	write("h_bucket", 10, "le", "+Inf")
	w.changes.write(from, to)
}

func (w *podWorld) pick(s ...string) string { return s[w.rng.IntN(len(s))] }

func (w *podWorld) selector() string {
	matcher := w.pick("ns", "ns", "node", "pod") + w.pick(`="1"`, `!="1"`, `=""`, `!=""`, `=~"1|2|5"`, `=~"|2"`, `!~"[0-2]"`)
	return w.pick("c_total", "g") + w.pick("", "{"+matcher+"}")
}

// exact returns an expression whose values are integers, so that comparisons do not depend on rounding.
func (w *podWorld) exact(depth int) string {
	on := w.pick("ns", "ns", "node", "ns, pod", "ns, node", "")
	if depth == 0 {
		return strings.NewReplacer("X", w.selector(), "ON", on).Replace(w.pick(
			"X", "X", "X", "X offset 7m", "round(increase(X[4m]))", "max_over_time(X[45m])", "sum_over_time(X[50m])", "topk by (ON) (1, X)",
			"X", "X", "(4 * quantile_over_time(0.25, X[40m]))", w.pick("X @ 3000", "vector(1)", "absent(X)", "ceil(histogram_quantile(0.1, h_bucket))"),
		))
	}
	return strings.NewReplacer(
		"X", w.exact(depth-1), "Y", w.exact(w.rng.IntN(depth)), "ON", on, "OP", w.pick("+", "-", ">=", "< bool"), "SET", w.pick("and", "or", "unless"),
		"AGG", w.pick("sum", "min", "max", "count", "group"), "LABEL", w.pick("ns", "node", "other"),
	).Replace(w.pick(
		"(X OP Y)", "(X OP ignoring (LABEL) Y)", "(X OP on (ON) group_left AGG by (ON) (Y))", "(AGG by (ON) (X) OP on (ON) group_right () Y)",
		"(X OP on (ns, pod) group_left (node) Y)", "(AGG by (ON) (X) OP sum by (ON) (Y))", "(X SET on (ON) Y)", "(X SET ignoring (LABEL) Y)", "(X SET Y)",
		"AGG by (ON) (X)", "AGG without (LABEL) (X)", "(X OP 5)", "sort_desc(X)", "max_over_time((X)[9m:2m])",
		`label_replace(X, "LABEL", "$1", "pod", "(.).*")`, `label_join(X, "LABEL", "", "node")`,
		w.pick(`count_values by (ON) ("LABEL", abs(X))`, "quantile by (ON) (1, X)", "(X + fill (0) Y)", "(X OP scalar(count(Y)))"),
	))
}

func (w *podWorld) query() asked {
	a := asked{expr: w.exact(w.rng.IntN(4)), start: time.UnixMilli(w.rng.Int64N(90 * querytest.Minute))}
	forms := []string{"X", "X", "X", "avg by (ns) (X / 7)", "stddev(X)", "scalar(sum(X))"}
	if w.rng.IntN(5) > 0 {
		a.step = time.Duration(20+w.rng.IntN(200)) * time.Second
		a.end = a.start.Add(time.Duration(w.rng.IntN(30)) * a.step)
	} else {
		forms = append(forms, "(X)[20m:3m]", "(X)[5m:] offset 1m")
	}
	a.expr = strings.ReplaceAll(w.pick(forms...), "X", a.expr)
	return a
}

func (w *podWorld) evaluate(e prom.QueryEngine, a asked) *prom.Result {
	w.t.Helper()
	ctx, admitted, err := w.admitter.Admit(w.t.Context(), limits.Request{Tenants: w.tenants, Filter: w.filter, Kind: queries.PromQL})
	if err != nil {
		w.t.Fatal(err)
	}
	defer admitted.End(nil)
	return a.query(w.t, ctx, e, w.source)
}

func (w *podWorld) reference() reference {
	return reference{w.t, w.prometheus, w.evaluate, func(x, y float64) bool { return querytest.Near(x, y) || math.Abs(x-y) < 1e-11 }}
}

// difference compares a query with the Prometheus engine.
func (w *podWorld) difference(a asked) (diff string, hasValues bool) {
	w.t.Helper()
	got := w.evaluate(w.coordinator, a)
	matrix, _ := got.Value.(prom.Matrix)
	if !w.coordinator.Columnar {
		return w.reference().strictDifference(a, w.evaluate(w.prometheus, a), got), len(matrix) > 0
	}
	return w.reference().difference(a, got), len(matrix) > 0
}

func TestReferenceRejectsWrongJoins(t *testing.T) {
	w := newPodWorld(t, seed.Rand(t), false)
	writeSeries(t, w.memory, []series.Sample{{T: 600_000}}, "g", "pod", "2", "duplicate", "yes")
	const narrowed, skipped = `c_total{pod="1"} + on (pod) g`, `sum(g) or missing * on () g`
	for _, c := range []struct{ name, expr, wrong string }{
		{"a value, if the rewrite avoids an error", narrowed, narrowed + " + 1"},
		{"a value, if skipping avoids an error", skipped, "sum(g) + 1"},
		{"a lost error", `c_total * on () g`, "missing"},
		{"a lost info", `c_total{pod="1"} and rate(g[2m])`, `c_total{pod="1"}`},
		{"a lost info next to a skipped operand", `c_total{pod="1"} and rate(g[2m]) or missing * g`, `c_total{pod="1"}`},
	} {
		a := asked{expr: c.expr, start: time.Unix(600, 0), end: time.Unix(900, 0), step: time.Minute}
		if diff, _ := w.difference(a); diff != "" {
			t.Errorf("%s:\n%s", c.expr, diff)
		}
		wrong := a
		wrong.expr = c.wrong
		if w.reference().difference(a, w.evaluate(w.coordinator, wrong)) == "" {
			t.Errorf("the reference accepts %s", c.name)
		}
	}
	w.coordinator.Columnar = false
	x := &Explanation{}
	res := w.evaluate(w.coordinator.With(QueryOptions{Explanation: x}), asked{expr: narrowed, start: time.Unix(600, 0)})
	if rewritten := x.Answer(false).Totals.Rewritten; !status.DuplicateSeries(res.Err) || rewritten != "" {
		t.Errorf("with query.columnar disabled: %v, rewritten to %q", res.Err, rewritten)
	}
}

func TestRandomJoinsAgreeWithPrometheus(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	restricted := restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "ns", "1")}, []*labels.Matcher{labels.MustNewMatcher(labels.MatchNotRegexp, "node", "1|2")})
	var compared, withValues, cachedSteps, remoteParts float64
	for round := range tier.Size(2, 30, 500) {
		w := newPodWorld(t, rng, round%5 == 4, []string{"peer"}[:round%2]...)
		w.coordinator.Columnar = round%7 != 6
		w.aggregates.Known = []aggregate.Resolution{{Millis: 5 * querytest.Minute}}[:round/2%2]
		for range 25 {
			a := w.query()
			for range 4 {
				diff, hasValues := w.difference(a)
				if diff != "" {
					t.Fatalf("round %d, %+v, filter %v (-prometheus +ours):\n%s", round, a, w.filter, diff)
				}
				compared++
				if hasValues {
					withValues++
				}
				shift := time.Duration(rng.IntN(12)-3) * a.step
				a.expr, a.start, a.end = " "+a.expr, a.start.Add(shift), a.end.Add(shift) // The space moves the positions of annotations.
				switch late := rng.Int64N(2 * querytest.Hour); rng.IntN(6) {
				case 0:
					w.scrape(rng.IntN(worldPods), late, late+2*querytest.Minute)
				case 1:
					w.filter = []restrict.Filter{{}, restricted}[rng.IntN(2)]
				}
			}
		}
		cachedSteps += testutil.ToFloat64(w.coordinator.Results.metrics.kept)
		remoteParts += w.counts().Remote
	}
	t.Logf("%v queries, %v with values, %v cached steps, %v remote parts", compared, withValues, cachedSteps, remoteParts)
	if withValues < compared/3 || cachedSteps < compared/2 {
		t.Error("too few results had values or were cached")
	}
}
