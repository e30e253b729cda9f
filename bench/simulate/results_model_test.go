package simulate

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/bench/workload"
	"herringbone/compactor"
	"herringbone/compactor/plan"
	"herringbone/internal/floattest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

// watched is a node whose dashboards are refreshed while its samples change.
type watched struct {
	*node
	t      *testing.T
	rng    *rand.Rand
	seed   uint64
	dir    string
	api    http.Handler
	panels []panel
	done   []string // What happened, for people.

	kept, evaluated float64 // Steps, of all lives of the node.
	counters        *prometheus.Registry
}

// panel is a range query that is asked again and again.
type panel struct {
	query string
	span  time.Duration
	step  time.Duration
}

// watchedBegin is in the first hours of a day, so that histories see midnight.
var watchedBegin = time.Date(2026, 3, 1, 21, 0, 0, 0, time.UTC)

// Answers are the same, apart from rounding, whether they are kept or not, whatever happens to
// the samples. SEED is the first history.
func TestKeptResultsAreTrue(t *testing.T) {
	histories, seed := tier.Size(1, 8, 24), seed.For(t)
	var kept, evaluated float64
	for i := range histories {
		w := &watched{t: t, seed: seed + uint64(i), rng: rand.New(rand.NewPCG(seed+uint64(i), 7)), dir: catalogtest.Dir(t)}
		w.open(newClock(watchedBegin))
		same := w.run()
		w.close()
		if !same {
			return
		}
		kept, evaluated = kept+w.kept, evaluated+w.evaluated
	}
	t.Logf("%.0f steps kept, %.0f evaluated", kept, evaluated)
	if kept < evaluated/4 {
		t.Errorf("%.0f steps were kept, %.0f evaluated: the test shows nothing", kept, evaluated)
	}
}

// Groups are added in the order of their first series, which changes when one leaves the
// range: then so may the last digits of the steps that are left, but no more.
func TestOrderOfGroupsChangesOnlyRounding(t *testing.T) {
	w := &watched{t: t, rng: rand.New(rand.NewPCG(1, 7)), dir: catalogtest.Dir(t)}
	w.open(newClock(watchedBegin))
	defer w.close()
	const minute = int64(60_000)
	begin := watchedBegin.UnixMilli()
	b := &series.Batch{}
	write := func(disk, host string, samples int64) {
		ls := labels.FromStrings(labels.MetricName, "gauge_a", "disk", disk, "host", host)
		b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: int32(samples)})
		for i := range samples {
			b.Samples = append(b.Samples, series.Sample{T: begin + i*minute, V: w.rng.NormFloat64()})
		}
	}
	write("a", "h3", 2) // It leaves.
	for _, host := range []string{"h1", "h2", "h3"} {
		write("b"+host, host, 100)
	}
	if _, err := w.store.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	w.panels = []panel{{"stddev(sum by (host) (gauge_a))", time.Hour, time.Minute}}
	for _, minutes := range []time.Duration{60, 80} {
		w.clock.set(watchedBegin.Add(minutes * time.Minute))
		if !w.look() {
			return
		}
	}
}

func (w *watched) note(format string, args ...any) {
	w.done = append(w.done, w.clock.now().Format("15:04:05 ")+fmt.Sprintf(format, args...))
}

func (w *watched) open(c *clock) {
	w.t.Helper()
	n, err := openNode(context.Background(), w.dir, c, func(o *compactor.Options) {
		short := labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, "gauge_b")
		o.Retention = []plan.RetentionRule{{Matchers: []*labels.Matcher{short}, Keep: 3 * time.Hour}}
		o.Levels.Level0Files = 2
	})
	if err != nil {
		w.t.Fatal(err)
	}
	w.node, w.counters = n, prometheus.NewRegistry()
	q := promql.DefaultOptions()
	q.Source, q.Aggregates, q.Changes, q.ResultsBytes, q.Registerer = n.store, n.store, n.store, 1<<20, w.counters
	api, err := promql.New(q)
	if err != nil {
		w.t.Fatal(err)
	}
	w.api = api.Handler()
}

// close ends the node without a flush, as kill -9 does.
func (w *watched) close() {
	w.kept += w.counted("kept")
	w.evaluated += w.counted("evaluated")
	if err := w.node.close(); err != nil {
		w.t.Error(err)
	}
}

func (w *watched) counted(from string) (sum float64) {
	all, err := w.counters.Gather()
	if err != nil {
		w.t.Fatal(err)
	}
	for _, f := range all {
		for _, m := range f.Metric {
			if f.GetName() == "herringbone_promql_results_steps_total" && m.Label[0].GetValue() == from {
				sum += m.Counter.GetValue()
			}
		}
	}
	return sum
}

// run lets things happen, and looks at dashboards after each.
func (w *watched) run() (same bool) {
	for range 4 + w.rng.IntN(5) {
		w.panels = append(w.panels, w.panel())
	}
	w.append(w.clock.now().Add(-40*time.Minute), 160, -1)
	for range 60 {
		w.happen()
		if !w.look() {
			return false
		}
	}
	return true
}

func (w *watched) happen() {
	now := w.clock.now()
	switch w.rng.IntN(16) {
	case 0, 1, 2, 3, 4, 5, 6, 7:
		scrapes := 1 + w.rng.IntN(6)
		w.clock.set(now.Add(time.Duration(scrapes) * 15 * time.Second))
		w.append(now, scrapes, -1)
	case 8: // Samples of some time ago, of one metric.
		w.append(now.Add(-time.Duration(w.rng.IntN(9000))*time.Second), 1+w.rng.IntN(8), w.rng.IntN(len(watchedMetrics)))
	case 9: // The dashboards are not looked at for a while.
		w.clock.set(now.Add(time.Duration(w.rng.IntN(50)) * time.Minute))
	case 10, 11:
		w.must("flush", w.store.Flush(context.Background()))
	case 12:
		w.must("compact", w.compactor.RunOnce(context.Background(), compactor.OnceOptions{Compact: true, Jobs: w.rng.IntN(3)}))
	case 13:
		w.must("expire", w.compactor.RunOnce(context.Background(), compactor.OnceOptions{Expire: true, Compact: w.rng.IntN(2) == 0, CleanAll: true}))
	case 14:
		w.delete()
	case 15:
		if w.rng.IntN(4) > 0 {
			return // It takes longer than all else.
		}
		w.close()
		w.open(w.clock)
		w.note("restart")
	}
}

func (w *watched) must(what string, err error) {
	w.t.Helper()
	w.note("%s", what)
	if err != nil {
		w.t.Fatalf("seed %d: %s: %v, after\n%s", w.seed, what, err, strings.Join(w.done, "\n"))
	}
}

func (w *watched) delete() {
	from := w.clock.now().Add(-time.Duration(w.rng.IntN(7200)) * time.Second).UnixMilli()
	to := from + w.rng.Int64N(3_600_000)
	name := watchedMetrics[w.rng.IntN(len(watchedMetrics))]
	matchers := []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, name)}
	if w.rng.IntN(2) == 0 {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, "host", "h1"))
	}
	_, err := w.store.Delete(context.Background(), series.DefaultTenant, from, to, matchers)
	w.must(fmt.Sprintf("delete %v %d to %d", matchers, from, to), err)
}

var watchedMetrics = []string{"gauge_a", "gauge_b", "a_total", "b_total", "lat_bucket", "native"}

// append writes some scrapes, of one metric if only is not negative.
func (w *watched) append(from time.Time, scrapes, only int) {
	w.t.Helper()
	b := &series.Batch{}
	for i, name := range watchedMetrics {
		if only >= 0 && only != i || name == "native" && w.rng.IntN(4) > 0 {
			continue
		}
		for _, ls := range watchedSeries(name) {
			if w.rng.IntN(8) == 0 {
				continue // It is down.
			}
			e := series.Entry{Key: series.AppendKey(nil, ls)}
			for k := range scrapes {
				at := from.UnixMilli() + int64(k)*15_000 + w.rng.Int64N(3000)
				if name == "native" {
					h := &histogram.Histogram{Count: 2, Sum: float64(k), ZeroCount: 2}
					b.Histograms, e.Histograms = append(b.Histograms, series.Histogram{T: at, H: h}), e.Histograms+1
					continue
				}
				b.Samples, e.Samples = append(b.Samples, series.Sample{T: at, V: w.value(name, at)}), e.Samples+1
			}
			b.Entries = append(b.Entries, e)
		}
	}
	_, err := w.store.Append(context.Background(), series.DefaultTenant, b)
	w.must(fmt.Sprintf("write %d scrapes from %s of %d", scrapes, from.Format(time.TimeOnly), only), err)
}

func watchedSeries(name string) (all []labels.Labels) {
	for _, host := range []string{"h1", "h2", "h3"} {
		for _, le := range []string{"0.1", "1", "+Inf"} {
			if name == "lat_bucket" {
				all = append(all, labels.FromStrings(labels.MetricName, name, "host", host, "le", le))
			} else if le != "+Inf" {
				all = append(all, labels.FromStrings(labels.MetricName, name, "host", host, "disk", le))
			}
		}
	}
	return all
}

func (w *watched) value(name string, at int64) float64 {
	switch {
	case w.rng.IntN(60) == 0:
		return math.Float64frombits(value.StaleNaN)
	case strings.HasSuffix(name, "_total") || strings.HasSuffix(name, "_bucket"):
		return float64(at%1_000_000_000) * w.rng.Float64()
	case w.rng.IntN(30) == 0:
		return []float64{math.NaN(), math.Inf(1), math.Inf(-1), math.Copysign(0, -1), 0}[w.rng.IntN(5)]
	}
	return w.rng.NormFloat64()
}

// look asks every panel and compares.
func (w *watched) look() bool {
	for _, p := range w.panels {
		end := w.clock.now().Truncate(p.step)
		if w.rng.IntN(8) == 0 { // Somebody looks back.
			end = end.Add(-time.Duration(w.rng.IntN(100)) * p.step)
		}
		form := url.Values{
			"query": {p.query}, "start": {workload.UnixSeconds(end.Add(-p.span))}, "end": {workload.UnixSeconds(end)}, "step": {strconv.FormatFloat(p.step.Seconds(), 'f', -1, 64)},
		}
		got := w.answer(form)
		form.Set("nocache", "1")
		if want := w.answer(form); got != want && !equivalent(p.query, got, want) && !w.varies(form, got) {
			w.t.Errorf("seed %d: %s over %v by %v until %v\nkept      %s\nevaluated %s\nafter\n%s",
				w.seed, p.query, p.span, p.step, end, got, want, strings.Join(w.done, "\n"))
			return false
		}
	}
	return true
}

var (
	sampleValue    = regexp.MustCompile(`,"(-?[0-9][^"]*)"\]`)
	annotationList = regexp.MustCompile(`,"(warnings|infos)":.*\]`)
	joinOperator   = regexp.MustCompile(` (\+|/|>|==|and|unless) `)
)

// equivalent reports whether two responses differ only by rounding, or by the annotations of a join. Those depend on whether
// its right side was skipped.
func equivalent(query, a, b string) bool {
	if joinOperator.MatchString(query) {
		a, b = annotationList.ReplaceAllString(a, ""), annotationList.ReplaceAllString(b, "")
	}
	near := func(a, b []string) bool {
		x, errX := strconv.ParseFloat(a[1], 64)
		y, errY := strconv.ParseFloat(b[1], 64)
		return errX == nil && errY == nil && floattest.Near(x, y, 1e-12, 1e-12)
	}
	return sampleValue.ReplaceAllString(a, "") == sampleValue.ReplaceAllString(b, "") &&
		slices.EqualFunc(sampleValue.FindAllStringSubmatch(a, -1), sampleValue.FindAllStringSubmatch(b, -1), near)
}

// varies reports whether evaluating anew gives an answer now and then: where Prometheus'
// engine adds in the order of a map, the last digits are chance, and so is which of many equal
// values topk chooses.
func (w *watched) varies(form url.Values, answer string) bool {
	for range 1000 {
		if equivalent(form.Get("query"), w.answer(form), answer) {
			return true
		}
	}
	return false
}

func (w *watched) answer(form url.Values) string {
	res := httptest.NewRecorder()
	w.api.ServeHTTP(res, httptest.NewRequest(http.MethodGet, "/api/v1/query_range?"+form.Encode(), nil))
	return fmt.Sprint(res.Code, " ", res.Body)
}

func (w *watched) panel() panel {
	step := []time.Duration{15 * time.Second, 30 * time.Second, time.Minute}[w.rng.IntN(3)]
	return panel{w.expression(3), time.Duration(20+w.rng.IntN(60)) * step, step}
}

func pick[T any](rng *rand.Rand, of ...T) T { return of[rng.IntN(len(of))] }

// expression returns an instant vector.
func (w *watched) expression(depth int) string {
	if depth == 0 || w.rng.IntN(6) == 0 {
		return w.leaf()
	}
	inner := w.expression(depth - 1)
	switch w.rng.IntN(12) {
	case 0, 1, 2, 3:
		return pick(w.rng, "sum", "avg", "min", "max", "count", "stddev", "group") + pick(w.rng, "", " by (host)", " by (disk, host)", " without (disk)") + " (" + inner + ")"
	case 4:
		return pick(w.rng, "topk", "bottomk") + "(2, " + inner + ")"
	case 5:
		return "quantile(0.7, " + inner + ")"
	case 6:
		return inner + pick(w.rng, " + ", " / ", " > ", " == bool ", " and ", " or ", " unless ") + w.expression(depth-1)
	case 7:
		return inner + pick(w.rng, " * 2", " > 0", " % 3") + " + " + pick(w.rng, "time()", "1", "scalar(sum(gauge_a))")
	case 8:
		return pick(w.rng, "abs", "-", "timestamp", "absent", "sort", "floor") + "(" + inner + ")"
	case 9:
		window := pick(w.rng, "[5m:1m]", "[10m:]", "[3m:20s] offset 1m")
		return pick(w.rng, "max", "sum", "last", "count") + "_over_time((" + inner + ")" + window + ")"
	case 10:
		return "histogram_quantile(0.9, sum by (le) (rate(lat_bucket[5m])))"
	default:
		return `label_replace(` + inner + `, "to", "$1", "host", "(.*)")`
	}
}

// leaf is a selector, mostly in a function.
func (w *watched) leaf() string {
	name := pick(w.rng, "gauge_a", "gauge_b", "a_total", "b_total", "native", "a_total", "gauge_a")
	selector := name + pick(w.rng, "", "", `{host="h1"}`, `{disk!="1"}`)
	offset := pick(w.rng, "", "", "", "", " offset 7m", " offset -2m", " @ end()", " @ 1772400000")
	if w.rng.IntN(3) == 0 {
		return selector + offset
	}
	function := pick(w.rng, "rate", "increase", "delta", "irate", "avg_over_time", "max_over_time", "last_over_time", "sum_over_time", "changes", "deriv")
	return function + "(" + selector + pick(w.rng, "[1m]", "[5m]", "[12m]") + offset + ")"
}
