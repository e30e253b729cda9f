package engine

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
	"herringbone/storage/status"
)

// Columns evaluate a query whole, or Prometheus' engine does: also if only the samples say that
// it must.
func TestOneEvaluatorAnswersAll(t *testing.T) {
	m := &seriestest.Memory{}
	for ls := range someSeries(3, 2, "x_total", "h") {
		b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, ls)}}}
		for k := range int64(240) {
			if ls.Get("__name__") == "h" {
				b.Histograms = append(b.Histograms, series.Histogram{T: k * 15000, H: histogramOf(float64(k))})
				b.Entries[0].Histograms++
				continue
			}
			b.Samples = append(b.Samples, series.Sample{T: k * 15000, V: float64(k)})
			b.Entries[0].Samples++
		}
		if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
			t.Fatal(err)
		}
	}
	q := queryable.New(m, series.DefaultTenant, 0)
	for text, why := range map[string]string{
		"sum by (a) (rate(x_total[5m]))":                                   "",
		"topk(scalar(count(x_total)), max by (b) (x_total))":               "",
		"histogram_stddev(sum(h))":                                         "unsupported function histogram_stddev",
		"sum(rate(x_total[5m])) + on () sum(rate(h[5m]))":                  "the data contains native histograms, and the query applies more than rate, increase and sum to them",
		"sum by (a) (x_total) * on (a) group_right () rate(h[5m])":         "the data contains native histograms, and the query applies more than rate, increase and sum to them",
		"label_replace(x_total, \"b\", \"\", \"\", \"\")":                  "series have identical labels",
		"max by (b) (x_total) + on (a) group_left () sum by (b) (x_total)": "a series may match more than one other series",
	} {
		_, want := ask(t, q, text, false, 1_000_000, nil)
		by := map[bool]string{true: byColumns, false: byPrometheus}[why == ""]
		e, got := ask(t, q, text, true, 1_000_000, nil)
		if diff := querytest.Difference(want, got, querytest.Near); diff != "" {
			t.Errorf("%s (-engine +columns):\n%s", text, diff)
		}
		if n := testutil.ToFloat64(e.Metrics.evaluated.WithLabelValues(by)); n != 1 {
			t.Errorf("%s: %v queries were evaluated by %s", text, n, by)
		}
		if want.Err != nil {
			continue
		}
		x := &Explanation{}
		ask(t, q, text, true, 1_000_000, x)
		if totals := x.Answer(false).Totals; totals.Evaluator != by || totals.Because != why || totals.Samples == 0 || totals.PeakSamples == 0 {
			t.Errorf("%s: %+v", text, totals)
		}
	}
}

func TestErrorsOfEvaluators(t *testing.T) {
	for _, columnar := range []bool{true, false} {
		e := suiteEngine(t, 1000)
		e.Columnar = columnar
		exec := func(ctx context.Context, source series.Source, prepare func(prom.Query)) error {
			q, err := e.NewRangeQuery(t.Context(), queryable.New(source, "default", 0), nil, "x", time.Unix(0, 0), time.Unix(7200, 0), time.Minute)
			if err != nil {
				t.Fatal(err)
			}
			defer q.Close()
			prepare(q)
			return q.Exec(ctx).Err
		}
		w := querytest.NewWitness(t, "x")
		w.FailRead = fmt.Errorf("file 7: %w", series.ErrCorrupt)
		if err := exec(t.Context(), w, func(prom.Query) {}); !errors.Is(err, series.ErrCorrupt) {
			t.Errorf("columnar %t: %v", columnar, err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		var canceled prom.ErrQueryCanceled
		if err := exec(ctx, querytest.NewWitness(t, "x"), func(prom.Query) {}); !errors.As(err, &canceled) {
			t.Errorf("columnar %t, context ended: %v", columnar, err)
		}
		if err := exec(t.Context(), querytest.NewWitness(t, "x"), prom.Query.Cancel); !errors.As(err, &canceled) {
			t.Errorf("columnar %t, canceled: %v", columnar, err)
		}
	}
}

func TestMadeLabels(t *testing.T) {
	for text, want := range map[string]length{
		`rate(a[5m])`: {},
		`label_replace(a, "x", "$1:$2", "y", "(.*)-(.*)")`:                                    {5, 2},
		`label_join(a, "x", "-", "y", "z")`:                                                   {2, 2},
		`label_replace(label_replace(a, "x", "$1$1", "y", "(.*)"), "x", "$1$1", "x", "(.*)")`: {4 + 4 + 2*4, 2 + 2*2},
		`label_replace(label_replace(a, "x", "$1$1", "y", "(.*)"), "z", "$1", "y", "(.*)")`:   {4 + 2, 2 + 1},
		`a * on () group_left (x) label_replace(vector(1), "x", "abc", "", "")`:               {3, 0},
		`absent(a{x="abc"})`: {4, 0},
	} {
		expr, err := parser.NewParser(parser.Options{}).ParseExpr(text)
		if err != nil {
			t.Fatal(err)
		}
		if got := createdLabelLength(&parser.EvalStmt{Expr: expr}); got != want {
			t.Errorf("%s: %+v, want %+v", text, got, want)
		}
	}
}

// Functions that multiply a text reserve its memory before they make it.
func TestLabelsThatGrow(t *testing.T) {
	b, err := budget.NewBudget(budget.BudgetOptions{Size: budget.MinMemory})
	if err != nil {
		t.Fatal(err)
	}
	q := counters(t, 200, 40)
	replaced := func(inner string, times int) string {
		return `label_replace(` + inner + `, "i", "` + strings.Repeat("$1", times) + `", "i", "(.*)")`
	}
	joined := func(inner string, times int) string {
		return `label_join(` + inner + `, "dc", ""` + strings.Repeat(`, "dc"`, times) + `)`
	}
	constant := `label_replace(vector(1), "i", "` + strings.Repeat("x", 400) + `", "", "")`
	for text, fits := range map[string]bool{
		replaced(replaced(constant, 400), 400):                              false,
		"count(" + replaced(replaced("x_total", 400), 400) + ")":            false,
		"count(" + joined(joined("x_total", 400), 400) + ")":                false,
		"histogram_stddev(" + replaced(replaced("x_total", 400), 400) + ")": false,
		"x_total * on () group_left (i) " + replaced(constant, 400):         false,
		"count(" + replaced(replaced("x_total", 10), 10) + ")":              true,
		"sum(" + joined("x_total", 100) + ")":                               true,
	} {
		for _, columnar := range []bool{true, false} {
			e := suiteEngine(t, 1_000_000)
			e.Columnar = columnar
			query, err := e.NewRangeQuery(t.Context(), q, nil, text, time.Unix(300, 0), time.Unix(600, 0), time.Minute)
			if err != nil {
				t.Fatal(err)
			}
			r := b.Open()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			res := query.Exec(budget.WithReservation(t.Context(), r))
			runtime.ReadMemStats(&after)
			if refused := errors.As(res.Err, new(*budget.TooLargeError)); refused == fits || fits && res.Err != nil {
				t.Errorf("%.60s…, columnar %t: %v", text, columnar, res.Err)
			}
			if made := after.TotalAlloc - before.TotalAlloc; made > 2*budget.MinMemory {
				t.Errorf("%.60s…, columnar %t: %d bytes were allocated", text, columnar, made)
			}
			query.Close()
			r.Close()
		}
	}
}

// TestSubqueryOfDeath: the steps of a subquery cost memory before there is a
// sample, so they are counted before the evaluation.
func TestSubqueryOfDeath(t *testing.T) {
	tests := map[string]bool{ // Is it evaluated?
		"max_over_time(x[1y:10s])":                                              true,
		"max_over_time(x[1y:1s])":                                               false,
		"max_over_time(x[1y:1ms])":                                              false,
		"max_over_time(x[56d:1s])":                                              true, // 4.9 million steps, with the day of the query.
		"max_over_time(max_over_time(x[1h:1s])[57d:1d])":                        false,
		"max_over_time(max_over_time(x[1h:1s])[57d:1d] @ 0)":                    true, // Without that day.
		"max_over_time(max_over_time(x[1h:1s] @ 0)[57d:1d])":                    true,
		"max_over_time(max_over_time(max_over_time(x[1ms:1ms])[1y:1y])[1m:1m])": false,
		"max_over_time(x[1y:])":                                                 true,
		"max_over_time(x[100y:])":                                               false, // At a minute, the default.
		"max_over_time(x[290y:290y])":                                           true,
		"max_over_time(max_over_time(x[290y:290y])[290y:290y])":                 false,
		"max_over_time(x[1h:step()])":                                           true,
		"max_over_time(x[1y:step() / 1000])":                                    false,
		"max_over_time(x[1h:0.0001])":                                           false,
	}
	e := suiteEngine(t, 1000)
	q := queryable.New(&seriestest.Memory{}, "default", 0)
	for text, ok := range tests {
		end := time.Unix(86_400, 0)
		query, err := e.NewRangeQuery(t.Context(), q, nil, text, time.Unix(0, 0), end, time.Minute)
		if ok != (err == nil) {
			t.Errorf("%s as a range: %v", text, err)
		}
		if err == nil {
			if res := query.Exec(t.Context()); res.Err != nil {
				t.Errorf("%s: %v", text, res.Err)
			}
			query.Close()
		}
	}
	if _, err := e.NewInstantQuery(t.Context(), q, nil, "x[1y:1ms]", time.Unix(0, 0)); err == nil || !strings.Contains(err.Error(), "more than") {
		t.Errorf("at an instant: %v", err)
	}
	if _, err := e.NewInstantQuery(t.Context(), q, nil, "x[1h:0.0001]", time.Unix(0, 0)); !errors.Is(err, errTinyStep) {
		t.Errorf("tiny step: %v", err)
	}
}

// restarted has counters whose labels get a type and a unit after half of the time if typed.
func restarted(t *testing.T, typed bool) *queryable.Queryable {
	t.Helper()
	m := &seriestest.Memory{}
	for _, name := range []string{"a_total", "b_total"} {
		for half := range 2 {
			ls := labels.FromStrings("__name__", name, "job", "x")
			if typed && half == 1 {
				ls = labels.FromStrings("__name__", name, "job", "x", "__type__", "counter", "__unit__", "seconds")
			}
			b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, ls), Samples: 120}}}
			for i := range 120 {
				k := int64(half*120 + i)
				b.Samples = append(b.Samples, series.Sample{T: k * 15000, V: float64(k % 50)})
			}
			if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
				t.Fatal(err)
			}
		}
	}
	return queryable.New(m, series.DefaultTenant, 0)
}

// A series whose labels get a type and a unit, because type-and-unit-labels is switched on, is
// the same series in a range across that moment.
func TestRangeAcrossNewTypes(t *testing.T) {
	plain, typed := restarted(t, false), restarted(t, true)
	answer := func(q *queryable.Queryable, text string, columnar bool) *prom.Result {
		e := suiteEngine(t, 1_000_000)
		e.Columnar = columnar
		query, err := e.NewRangeQuery(t.Context(), q, nil, text, time.Unix(900, 0), time.Unix(3500, 0), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(query.Close)
		return query.Exec(t.Context())
	}
	for _, text := range []string{
		"rate(a_total[5m])", "rate(a_total[5m]) / on (job) rate(b_total[5m])", "resets(a_total[20m])",
		"sum by (job) (a_total) + on (job) b_total", "max_over_time(rate(a_total[5m])[10m:1m])",
	} {
		for _, columnar := range []bool{true, false} {
			want, got := answer(plain, text, columnar), answer(typed, text, columnar)
			if diff := querytest.Difference(want, got, querytest.Near); diff != "" || want.Err != nil {
				t.Errorf("%s, columnar %t: %v\n%s", text, columnar, want.Err, diff)
			}
		}
	}
	// Other series with the same labels are still an error.
	_, res := ask(t, typed, `rate({job="x"}[5m])`, true, 1_000_000, nil)
	if res.Err == nil || !strings.Contains(res.Err.Error(), "same labelset") {
		t.Errorf("two metrics in one: %v", res.Err)
	}
}

func TestSeriesWithDifferentTypesOrUnitsAreNotMerged(t *testing.T) {
	for _, label := range []string{"__type__", "__unit__"} {
		m := &seriestest.Memory{}
		for i, value := range []string{"", "counter", "gauge"} {
			key := series.AppendKey(nil, labels.NewBuilder(labels.FromStrings("__name__", "m")).Set(label, value).Labels())
			b := &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: 600_000, V: float64(i)}}}
			if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
				t.Fatal(err)
			}
		}
		for _, text := range []string{"m * 1", "abs(m)", "m + m"} {
			for _, columnar := range []bool{true, false} {
				if _, res := ask(t, queryable.New(m, series.DefaultTenant, 0), text, columnar, 1_000_000, nil); !status.DuplicateSeries(res.Err) {
					t.Errorf("%s by %s, columnar %t: %v, %v", text, label, columnar, res.Value, res.Err)
				}
			}
		}
	}
}
