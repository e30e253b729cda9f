package engine

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

func TestRefreshesAreCachedAndSplit(t *testing.T) {
	t.Parallel()
	w := newPodWorld(t, seed.Rand(t), false, "peer")
	for pod := worldPods; pod < 40; pod++ { // Enough series for a split.
		w.scrape(pod, 0, 3600_000)
	}
	for _, expr := range []string{
		"sum by (node) (rate(c_total[2m]) * on (ns, pod) group_left (node) topk by (ns, pod) (1, g))",
		"avg(max by (pod) (g))", "sort_desc(sum by (ns) (g))", "max_over_time(sort(g)[2m:1m])",
		`sum by (to) (label_replace(g, "to", "$1", "pod", "(.).*"))`, `label_join(g, "to", "-", "ns", "pod")`,
		"sum(rate(g[2m])) or increase(g[3m])",
	} {
		r := hourOf(expr)
		if e := w.explain(r); e.Totals.Parts != 2 {
			t.Errorf("not split:\n%s", e.Text)
		}
		r.expr, r.start, r.end = "\n "+expr, r.start.Add(r.step), r.end.Add(r.step)
		if e := w.explain(r); e.Totals.Results != "55 steps from cache, 1 evaluated" {
			t.Errorf("not cached:\n%s", e.Text)
		}
		for _, end := range []time.Time{r.end, r.start} { // A single step has no warning about sorting.
			if diff, _ := w.difference(asked{expr: "  " + expr, start: r.start, end: end, step: r.step}); diff != "" {
				t.Errorf("%s:\n%s", expr, diff)
			}
		}
	}
}

func TestCachedInfoFollowsItsSteps(t *testing.T) {
	w := newPodWorld(t, seed.Rand(t), false)
	w.scrape(99, 1200_000, 1500_000)
	w.scrape(99, 2700_000, 3000_000)
	for minute := range int64(60) {
		a := asked{expr: `rate(g{pod="99"}[2m])`, start: time.Unix(60*minute, 0), end: time.Unix(60*minute+600, 0), step: time.Minute}
		if diff, _ := w.difference(a); diff != "" {
			t.Errorf("from minute %d:\n%s", minute, diff)
		}
	}
}

func TestExplainSaysWhyAResultIsNotCached(t *testing.T) {
	w := newPodWorld(t, seed.Rand(t), false)
	w.coordinator.Results = NewResults(w.changes, 8000, nil)
	for expr, want := range map[string]string{
		"quantile(2, topk(1, g * 0))":       errAnnotated.Error() + "; " + errTied.Error(),
		"max_over_time(rate(g[2m])[5m:1m])": errNestedInfo.Error(),
		"g":                                 errTooLarge.Error(),
	} {
		w.explain(hourOf(expr))
		if got := w.explain(hourOf(expr)).Totals; got.KeptSteps > 0 || !strings.HasSuffix(got.Results, "not cached: "+want) {
			t.Errorf("%s: %s", expr, got.Results)
		}
	}
}

func TestExplainShowsRewriteAndAllReasons(t *testing.T) {
	w := newPodWorld(t, seed.Rand(t), false)
	for expr, lines := range map[string][]string{
		`g{ns="1"} * c_total`: {`rewritten: g{ns="1"} * c_total{ns="1"}`},
		"scalar(sum(g))":      {"evaluator: columnar", "results: 0 steps from cache, 56 evaluated"},
		`histogram_stdvar(g @ 5) + histogram_stddev(max_over_time((limitk(1, g{ns="1"} * g))[5m:1m]))`: {
			`rewritten: histogram_stdvar(g @ 5.000) + histogram_stddev(max_over_time((limitk(1, g{ns="1"} * g{ns="1"}))[5m:1m]))`,
			"evaluator: prometheus (unsupported function histogram_stdvar; unsupported function histogram_stddev)",
			`results: not cached: steps may depend on the range because of g @ 5.000, limitk(1, g{ns="1"} * g); evaluated by the Prometheus engine`,
		},
		"max_over_time(vector(1)[5m:1m])": {"evaluator: prometheus (the query has no selector)"},
	} {
		text := w.explain(hourOf(expr)).Text
		for _, line := range lines {
			if !strings.Contains(text, line+"\n") {
				t.Errorf("%q is missing:\n%s", line, text)
			}
		}
	}
	x := &Explanation{}
	w.evaluate(w.coordinator.With(QueryOptions{Explanation: x}), asked{expr: "sum(g)[1h:5m]", start: time.Unix(3600, 0)})
	if e := x.Answer(false); e.Totals.Evaluator != byColumns || e.Totals.Points != 12 || e.Totals.Rewritten != "" {
		t.Error(e.Text)
	}
}

func TestNativeHistogramsAreCached(t *testing.T) {
	t.Parallel()
	w := newPodWorld(t, seed.Rand(t), false, "peer")
	write := func(pod int, from, to int64, perSecond float64) {
		b := &series.Batch{}
		for at := from; at < to; at += 30_000 {
			b.Histograms = append(b.Histograms, series.Histogram{T: at, H: histogramOf(float64(at/1000) * perSecond)})
		}
		key := series.AppendKey(nil, labels.FromStrings("__name__", "latency", "pod", fmt.Sprint(pod)))
		b.Entries = []series.Entry{{Key: key, Histograms: int32(len(b.Histograms))}}
		if _, err := w.memory.Append(t.Context(), series.DefaultTenant, b); err != nil {
			t.Fatal(err)
		}
		w.changes.write(from, to)
	}
	for pod := range 40 {
		write(pod, 0, 4000_000, float64(pod))
	}
	for i, c := range []struct {
		expr  string
		split bool
	}{
		{"histogram_quantile(0.9, sum(rate(latency[2m])))", true},
		{"sum(increase(latency[2m]))", false},
		{"rate(latency[2m])", false},
		{`sum by (pod) (rate(latency[2m]))`, false},
	} {
		r := hourOf(c.expr)
		if e := w.explain(r); (e.Totals.Parts == 2) != c.split || w.counts().Undone > 0 {
			t.Errorf("want split %v:\n%s", c.split, e.Text)
		}
		r.start, r.end = r.start.Add(r.step), r.end.Add(r.step)
		if e := w.explain(r); e.Totals.Results != "55 steps from cache, 1 evaluated" {
			t.Errorf("not cached:\n%s", e.Text)
		}
		write(i, 1200_000, 1260_000, 99)
		if diff, hasValues := w.difference(asked{expr: c.expr, start: r.start.Add(r.step), end: r.end, step: r.step}); diff != "" || !hasValues {
			t.Errorf("%s after a late write:\n%s", c.expr, diff)
		}
	}
}
