package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"strings"
	"testing"
	"time"

	"herringbone/bench/workload"
)

func testCluster() workload.Cluster {
	return workload.Cluster{Pods: 40, End: time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC), Duration: 3 * workload.Day, Interval: time.Hour, Seed: 1}
}

func TestCheckedQuery(t *testing.T) {
	t.Parallel()
	values := checkedQuery{question: instantQuery("up", time.Now()), expected: func(dialect) answer { return answer{`{x="1"}`: {{1, 10}, {2, 20}}} }}
	exact := checkedQuery{values.question, values.expected, true}
	names := checkedQuery{question: question{path: "/api/v1/labels"}, expected: func(dialect) answer { return answer{"a": nil, "b": nil} }}
	nothing := checkedQuery{question: question{path: "/api/v1/labels"}, expected: func(dialect) answer { return answer{} }}
	list := func(items string) string { return `{"status":"success","data":[` + items + `]}` }
	for _, tt := range []struct {
		query          checkedQuery
		dialect        dialect
		response, want string
	}{
		{exact, promQL, matrix(`[1,"10"],[2,"20.000000000001"]`), "rounded"},
		{values, promQL, matrix(`[1,"10"],[2,"20.000000000001"]`), ""},
		{values, promQL, matrix(`[1,"10"],[2,"20.000001"]`), "20.000001 at 2, not 20"},
		{values, metricsQL, matrix(`[1,"10"],[2,"20.000001"]`), "20.000001 at 2, not 20"},
		{values, promQL, matrix(`[1,"10"],[2.001,"20"]`), "point 1 at 2.001"},
		{values, promQL, matrix(`[1,"10"]`), "1 points, not 2"},
		{values, promQL, matrix(`[1,"10"],[2,"20"],[3,"NaN"]`), "3 points, not 2"},
		{values, metricsQL, matrix(`[1,"10"],[2,"20"],[3,"NaN"]`), ""},
		{values, metricsQL, matrix(`[1,"10"],[2,"NaN"]`), "1 points, not 2"},
		{values, promQL, strings.Replace(matrix(`[1,"10"],[2,"20"]`), `"x"`, `"y"`, 1), "1 of 1 series missing, 1 more"},
		{values, promQL, `{"status":"error","error":"too many samples"}`, "too many samples"},
		{names, promQL, list(`"b","a"`), ""},
		{names, promQL, list(`"a"`), "1 of 2 series missing"},
		{names, promQL, list(`"a","b","c"`), "1 more"},
		{names, promQL, list(`"a","b","b"`), "duplicates"},
		{nothing, promQL, list(""), "empty result"},
	} {
		err := tt.query.check([]byte(tt.response), tt.dialect)
		if (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s in dialect %d: got %v, want %q", tt.response, tt.dialect, err, tt.want)
		}
	}
}

func TestExpectedRates(t *testing.T) {
	t.Parallel()
	c := testCluster()
	at := func(scrape int, v float64) workload.Sample {
		return workload.Sample{T: c.Time(scrape).UnixMilli(), V: v}
	}
	// It starts at scrape 10, grows by 1, 2, 3, 4 and 5 per second, and ends after scrape 15.
	pod := &workload.Pod{First: 10, End: 16}
	samples := []workload.Sample{at(10, 900), at(11, 4500), at(12, 11700), at(13, 22500), at(14, 36900), at(15, 54900)}
	none := math.NaN()
	for _, tt := range []struct {
		scrape                   int
		value, promQL, metricsQL float64
	}{
		{9, none, none, none},
		{10, 900, none, none},
		{11, 4500, 1 * 1.25 / 4, 1},                  // PromQL extrapolates back to zero, over a quarter of an hour.
		{15, 54900, 4 * (3 + 11700./14400) / 4, 3.5}, // MetricsQL also uses the sample before the window.
		{17, none, 5 * 2.5 / 4, 4.5},
		{18, none, none, 5},
		{19, none, none, none},
	} {
		value := func(d dialect, rate bool) float64 {
			return evaluation{c, timeRange{window: 4}, d}.value(panel{rate: rate}, pod, samples, tt.scrape)
		}
		v, p, m := value(promQL, false), value(promQL, true), value(metricsQL, true)
		if !workload.Near(v, tt.value) || !workload.Near(p, tt.promQL) || !workload.Near(m, tt.metricsQL) {
			t.Errorf("got %v, %v and %v, want %+v", v, p, m, tt)
		}
	}
}

func TestExpectedQuantiles(t *testing.T) {
	t.Parallel()
	none := math.NaN()
	e := evaluation{timeRange: timeRange{to: 4, step: 1}}
	got := e.quantiles(0.5, map[string]steps{"2": {8, 2, 0, 0, none}, "10": {8, 10, 1, 0, none}, "+Inf": {8, 9, 10, 0, none}})
	for i, want := range (steps{1, 5, 10, none, none}) {
		if !workload.Near(got[i], want) {
			t.Errorf("step %d: got %v, want %v", i, got[i], want)
		}
	}
}

func TestKubernetesLoadsDifferAndHaveResults(t *testing.T) {
	t.Parallel()
	c := testCluster()
	workloads := newClusterQueries(c).workloads()
	if len(workloads) != 9 {
		t.Errorf("%d workloads", len(workloads))
	}
	for _, w := range workloads {
		selectors := map[string]bool{}
		for range c.Namespaces() {
			for n, q := range w.next() {
				if len(q.expected(promQL)) == 0 || len(q.expected(metricsQL)) == 0 {
					t.Errorf("%v has no result", q.question)
				}
				if text := q.question.String(); n == 0 && strings.Contains(text, "namespace=") {
					if selectors[text] {
						t.Errorf("%s repeats %s", w.name, text)
					}
					selectors[text] = true
				}
			}
		}
	}
}

func TestTimeRangeOfFrequentScrapes(t *testing.T) {
	t.Parallel()
	if got, want := between(0, 5759), (timeRange{from: 23, to: 5759, step: 24, window: 25}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestKubernetesRejectsInvalidOptions(t *testing.T) {
	t.Parallel()
	for flag, change := range map[string]func(*kubernetesOptions){
		"--rounds":   func(o *kubernetesOptions) { o.Rounds = 4 },
		"--duration": func(o *kubernetesOptions) { o.Cluster.Duration = workload.Day },
		"--memory":   func(o *kubernetesOptions) { o.MemoryMiB = -1 },
		"--end":      func(o *kubernetesOptions) { o.Cluster.End = time.Now().Add(time.Hour).Truncate(time.Second) },
	} {
		o := kubernetesOptions{History: true, Rounds: 3, Cluster: testCluster()}
		change(&o)
		if err := runKubernetes(context.Background(), o, io.Discard); !strings.HasPrefix(fmt.Sprint(err), flag) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}

func TestServerTable(t *testing.T) {
	t.Parallel()
	table := serverTable{rows: []tableRow{
		{"Slow", map[string]float64{victoriaServer: 10_000, baselineServer: 60_000, "herringbone": 15_000}, 0.8},
		{"Flushes", map[string]float64{baselineServer: 8, "herringbone": 2}, 0},
	}}
	for _, name := range []string{victoriaServer, baselineServer, "herringbone"} {
		table.servers = append(table.servers, &workload.Server{Peer: workload.Peer{Name: name}})
	}
	var out strings.Builder
	table.print(&out)
	const want = "Workload herringbone baseline victoria-metrics herringbone / victoria-metrics target herringbone / baseline " +
		"Slow 15000 60000 10000 1.50 0.80 (missed) 0.25 Flushes 2 8 - - - 0.25"
	if got := strings.Join(strings.Fields(out.String()), " "); got != want {
		t.Errorf("got:\n%s", out.String())
	}
}
