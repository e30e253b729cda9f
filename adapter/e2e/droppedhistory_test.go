package e2e

import (
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/tier"
)

const dropToHours = calmConfig + "downsampling: [{resolution: 1h, after: 1d, keep_samples: false}]\nretention: {delay: 0s}\n"

// writeAndDrop gives each series six hours of growing values, and has them replaced by aggregates.
func (n *runningNode) writeAndDrop(from time.Time, all ...labels.Labels) {
	n.t.Helper()
	var list []sent
	for _, ls := range all {
		s := sent{labels: ls}
		for i := range int64(6 * 60) {
			s.points = append(s.points, floatPoint(from.UnixMilli()+7000+i*60_000, float64(i)))
		}
		list = append(list, s)
	}
	n.mustSend(protocolTwo, list)
	n.flush()
	if err := n.compactAll(); err != nil {
		n.t.Fatal(err)
	}
}

// seriesFor returns a series for each selector of an expression.
func seriesFor(t *testing.T, expr string) (all []labels.Labels) {
	parsed, err := parser.NewParser(parser.Options{}).ParseExpr(expr)
	if err != nil {
		t.Fatalf("%s: %v", expr, err)
	}
	for _, matchers := range parser.ExtractSelectors(parsed) {
		b := labels.NewBuilder(labels.EmptyLabels())
		for _, m := range matchers {
			candidates := slices.Concat(m.SetMatches(), []string{m.Value, "a", "500", "400"})
			i := slices.IndexFunc(candidates, m.Matches)
			if i < 0 {
				t.Fatalf("%s: no value matches %s", expr, m)
			}
			b.Set(m.Name, candidates[i])
		}
		all = append(all, b.Labels())
	}
	return all
}

func TestDashboardsOverDroppedHistory(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	var exprs []string
	selected := map[string]labels.Labels{}
	for _, d := range dashboards(t) {
		for _, p := range d.Panels {
			for _, target := range p.Targets {
				expr := grafana.Replace(target.Expr)
				exprs = append(exprs, expr)
				for _, ls := range seriesFor(t, expr) {
					selected[ls.String()] = ls
				}
			}
		}
	}
	n, from := newNode(t, dropToHours+"sql: {enabled: false}\n"), daysAgo(t, 70)
	n.startReady()
	n.writeAndDrop(from, slices.Collect(maps.Values(selected))...)
	start, end := seconds(from.Add(7*time.Minute)), seconds(from.Add(5*time.Hour+time.Second))
	for _, expr := range exprs {
		form := url.Values{"query": {expr}, "start": {start}, "end": {end}, "step": {"1200"}, "time": {end}}
		for _, path := range []string{"query", "query_range"} {
			// The warning shows that the panel has read dropped history.
			if text, err := n.get("/api/v1/" + path + "?" + form.Encode()); err != nil || !strings.Contains(string(text), "approximate result") {
				t.Errorf("%s of %s: %v %.300s", path, expr, err, text)
			}
		}
	}
}

func TestRulesOverDroppedHistory(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const watchdog = "HerringboneRulesFail"
	bundled := alertRules(t)
	i := slices.IndexFunc(bundled, func(r struct{ Alert, Record, Expr string }) bool { return r.Alert == watchdog })
	// TestRules checks the duration of the bundled alert.
	file := tempRuleFile(t, fmt.Sprintf(`groups:
- {name: unbounded, interval: 1s, query_offset: 0s, rules: [{alert: Slow, expr: 'quantile_over_time(0.95, latency[1y]) > 0'}]}
- {name: aligned, interval: 1s, query_offset: 0s, rules: [{alert: Slow, expr: 'quantile_over_time(0.95, latency[1y:1h]) > 0'}]}
- {name: bundled, interval: 1s, query_offset: 0s, rules: [{alert: %s, expr: %q}]}
`, watchdog, bundled[i].Expr))
	n, from := newNode(t, dropToHours+fmt.Sprintf("sql: {enabled: false}\nself_monitoring: {interval: 1s}\nrule_files: [%q]\n", file)), daysAgo(t, 70)
	n.args = slices.DeleteFunc(n.args, func(arg string) bool { return arg == "--self-monitoring=false" })
	n.startReady()
	n.writeAndDrop(from, labels.FromStrings("__name__", "latency"))

	await(t, watchdog+" to fire for the unbounded rule alone", 2*time.Minute, func() error {
		got := map[string]string{}
		for _, g := range n.awaitEvaluation(time.Time{}).Groups {
			got[g.Name] = g.Rules[0].Health
			for _, a := range g.Rules[0].Alerts {
				if g.Name != "unbounded" {
					got[g.Name] += fmt.Sprintf(", %s(%s)", a.State, a.Labels["group"])
				}
			}
		}
		if want := map[string]string{"unbounded": "err", "aligned": "ok, firing()", "bundled": "ok, firing(unbounded)"}; !maps.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})

	backfill := func(record, group string) (string, error) {
		file := tempRuleFile(t, fmt.Sprintf("groups: [{name: g, %s, rules: [{record: %s, expr: sum(latency)}]}]", group, record))
		command := exec.CommandContext(t.Context(), adapterBinary, "rules", "backfill", file, "--url="+n.url(""),
			"--start="+seconds(from.Add(time.Hour)), "--end="+seconds(from.Add(5*time.Hour)))
		command.Env = append(os.Environ(), "XDG_CACHE_HOME="+t.TempDir())
		out, err := command.CombinedOutput()
		return string(out), err
	}
	if out, err := backfill("estimated", "interval: 1m"); err == nil || !strings.Contains(out, "start at "+from.Add(6*time.Hour+6*time.Minute).UTC().Format(time.RFC3339)) {
		t.Errorf("a backfill of estimates: %v: %s", err, out)
	}
	if out, err := backfill("exact", "interval: 1h, query_offset: 0s, align_evaluation_time_on_interval: true"); err != nil {
		t.Errorf("an aligned backfill: %v: %s", err, out)
	}
	if names, err := n.metricNames(); err != nil || slices.Contains(names, "estimated") || !slices.Contains(names, "exact") {
		t.Errorf("after the backfills, the metrics are %v, %v", names, err)
	}
}

// The kept 15m row spans the gap between two 10m rows that have replaced the samples, and lacks a sample that arrives there later.
func TestLateSampleInsideAKeptRow(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, calmConfig+"downsampling: [{resolution: 10m, after: 1d, keep_samples: false}, {resolution: 15m, after: 1d}]\nretention: {delay: 0s}\n")
	n.startReady()
	ls, from := labels.FromStrings("__name__", "m"), daysAgo(t, 70)
	n.writeAndDrop(from, ls)
	const statement = `SELECT sum(count) FROM "m@15m"`
	if got := fmt.Sprint(n.mustSQL(statement).Rows); got != "[[360]]" {
		t.Fatalf("before the late sample: %s", got)
	}
	n.mustSend(protocolTwo, []sent{{labels: ls, points: []point{floatPoint(from.Add(10*time.Minute).UnixMilli(), 1)}}})
	if got, err := n.sqlRows(statement); !strings.Contains(fmt.Sprint(err), tableIsTooFine) {
		t.Errorf("after the late sample: %v, %v", got.Rows, err)
	}
}
