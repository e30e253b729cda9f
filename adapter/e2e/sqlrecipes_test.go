package e2e

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// The model's series are functions of the hours since 1 March 2026 in Berlin, where that month has a clock change.
const (
	marchHours, aprilHours = 743.0, 720.0
	recipeNow              = marchHours + aprilHours // What now() is replaced with.
	recipeScrape           = 1.0 / 12
	gibibyte               = 1 << 30
)

var recipeOrigin = time.Date(2026, 2, 28, 23, 0, 0, 0, time.UTC)

// writeRecipeData scrapes each series at its own offset. NaN is a missing sample.
func writeRecipeData(n *runningNode) {
	offset := time.Duration(0)
	write := func(from float64, value func(hours float64) float64, metric string, pairs ...string) {
		offset += time.Second
		s := sent{labels: labels.FromStrings(append(pairs, "__name__", metric)...)}
		for d := time.Duration(from)*time.Hour + offset; d.Hours() < recipeNow; d += 5 * time.Minute {
			if v := value((d - offset).Hours()); !math.IsNaN(v) {
				s.points = append(s.points, floatPoint(recipeOrigin.Add(d).UnixMilli(), v))
			}
		}
		n.mustSend(protocolTwo, []sent{s})
	}
	constant := func(v float64) func(float64) float64 { return func(float64) float64 { return v } }
	counter := func(perHour float64) func(float64) float64 {
		return func(h float64) float64 {
			for _, reset := range []float64{recipeNow - 3, 300.5, 100} { // Inside an interval, and between two.
				if h >= reset {
					return (h - reset + recipeScrape) * perHour
				}
			}
			return (h + 50) * perHour
		}
	}
	const always, lastWeek, lastDay = -2, recipeNow - 170, recipeNow - 26
	for i, namespace := range []string{"shop", "shop", "unpriced"} {
		size, pod := float64(i+1), []string{"namespace", namespace, "pod", fmt.Sprint("p", i+1), "container", "app"}
		write(always, counter(size*3600), "container_cpu_usage_seconds_total", pod...)
		write(always, func(h float64) float64 { return size * recipeMemory(h+recipeScrape) * gibibyte }, "container_memory_working_set_bytes", pod...)
		write(lastWeek, constant(8*gibibyte), "kube_pod_container_resource_requests", append(pod, "resource", "memory")...)
		write(lastDay, constant(1), "kube_pod_owner", append(pod, "owner_name", "web")...)
	}
	write(lastDay, counter(3600), "container_cpu_usage_seconds_total", "namespace", "shop", "pod", "p1")
	write(lastDay, constant(gibibyte), "container_memory_working_set_bytes", "namespace", "shop", "pod", "p1")
	write(always, counter(1000), "http_requests_total", "job", "api", "code", "200")
	write(always, func(h float64) float64 { return 100 * min(max(h-700, 0), 5) }, "http_requests_total", "job", "api", "code", "503")
	write(always, func(h float64) float64 {
		switch math.Floor(h) {
		case 0, marchHours - 1:
			return 0
		case recipeNow - 5:
			return math.NaN()
		}
		return 1
	}, "up", "job", "api", "instance", "a")
	for i, le := range []string{"1", "2", "+Inf"} {
		write(lastDay, counter(min(90+10*float64(i), 100)), "http_request_duration_seconds_bucket", "job", "api", "le", le)
		write(lastDay, counter(12), "process_cpu_seconds_total", "instance", "a", "extra", le)
	}
	for _, target := range [][]string{{"job", "api", "instance", "a"}, {"job", "api"}, {"instance", "b"}} {
		write(lastDay, constant(10), "go_goroutines", target...)
		write(lastDay, constant(50), "process_resident_memory_bytes", target...)
	}
}

// recipeMemory is the memory of the smallest pod in GiB. It is linear, so its average is its value in the middle of a range.
func recipeMemory(hours float64) float64 { return 1 + hours/1024 }

// recipeChecker runs statements from the manual.
type recipeChecker struct {
	*runningNode
	blocks []codeBlock
}

// find returns the only SQL block that contains a text.
func (r recipeChecker) find(text string) string {
	r.t.Helper()
	var found []string
	for _, b := range r.blocks {
		if strings.HasPrefix(b.kind, "sql") && strings.Contains(b.text, text) {
			found = append(found, strings.TrimSuffix(b.text, ";\n"))
		}
	}
	if len(found) != 1 {
		r.t.Fatalf("%d recipes contain %q", len(found), text)
	}
	return strings.ReplaceAll(found[0], "now()", "TIMESTAMPTZ '2026-05-01'")
}

func (r recipeChecker) check(statement string, want [][]any, params ...string) {
	r.t.Helper()
	got, err := r.sqlRows(statement, append(params, "time_zone", "Europe/Berlin")...)
	same := err == nil && len(got.Rows) == len(want)
	for i := 0; same && i < len(want); i++ {
		for j, cell := range want[i] {
			if v, ok := cell.(float64); ok {
				same = same && math.Abs(number(got.Rows[i][j])-v) <= 1e-9*v
			} else {
				same = same && got.Rows[i][j] == cell
			}
		}
	}
	if !same {
		r.t.Errorf("%s\n got %v, %v\nwant %v", statement, got.Rows, err, want)
	}
}

func TestSQLRecipes(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	days := int(time.Since(recipeOrigin).Hours()/24) - 46 // At any time of day, samples are dropped up to the week that ends on 14 April.
	n := newNode(t, fmt.Sprintf("compaction: {interval: 24h, units: [], level0_age: 0s, settle: 0s, late_age: 0s}\nretention: {delay: 0s}\n"+
		"downsampling: [{resolution: 1h, after: %dd, keep_samples: false}]\n", days))
	port := &clientNode{runningNode: n, postgres: freeAddress(t)}
	n.appendConfig(fmt.Sprintf("postgres: {listen: %q}\n", port.postgres))
	n.startReady()
	writeRecipeData(n)
	r := recipeChecker{n, docBlocks(t)}
	r.checkMonthly()
	n.flush()
	await(t, "samples to be dropped", 3*time.Minute, func() error {
		n.mustDo(http.MethodPost, "/-/compact", "", "")
		if left := n.mustSQL("SELECT min_time FROM system.files WHERE kind = 'samples' AND min_time < '2026-04-10'").Rows; len(left) > 0 {
			return fmt.Errorf("there is a sample at %v", left)
		}
		return nil
	})
	r.checkMonthly()
	r.checkRecent()
	r.checkOnPostgresPort(t, port.dsn("default", "")+"&timezone=Europe/Berlin")

	const firstToLast = marchHours - recipeScrape
	const endOfMarch = "2026-03-31T22:00:00Z"
	r.check(r.find("lag(last) OVER series"), [][]any{{"shop", 3 * firstToLast}, {"unpriced", 3 * firstToLast}})
	const asInIceberg = `(SELECT * RENAME (increase_within AS increase), 'http_requests_total' AS __name__ FROM "http_requests_total@1h")`
	r.check(strings.Replace(r.find("FROM samples_5m"), "samples_5m", asInIceberg, 1), [][]any{{"api", 1000*firstToLast + 500, endOfMarch}})
}

// checkOnPostgresPort requires the recipes to mean the same in the default dialect of that port as in DuckDB's.
func (r recipeChecker) checkOnPostgresPort(t *testing.T, dsn string) {
	byDefault, duckDB := connectPgx(t, dsn), connectPgx(t, dsn+"&dialect=duckdb")
	for _, name := range []string{
		"value / 3600 AS cpu_hours", "AS cost", "gib_hours", "budget_used", "up_percent", "peak_gib", "average_gib", "p95_of_request", "mib_per_day",
		"http_request_duration_seconds_bucket", "longest_gap_seconds", "END) AS cpu_seconds", "SELECT DISTINCT labels['namespace'] AS namespace\n",
		"AS team", "gib_per_container", "bytes_per_goroutine", "lag(last) OVER series",
	} {
		got, err := pgTextRows(t, byDefault, r.find(name), nil)
		want, wantErr := pgTextRows(t, duckDB, r.find(name), nil)
		slices.Sort(got)
		slices.Sort(want)
		if err != nil || wantErr != nil || !slices.Equal(got, want) {
			t.Errorf("the recipe with %q:\n got %.80q, %v\nwant %.80q, %v", name, got, err, want, wantErr)
		}
	}
}

func (r recipeChecker) checkMonthly() {
	const march, april = "2026-03-01", "2026-04-01"
	byNamespace := func(inMarch, inApril float64) [][]any { // The pods of each namespace have a total size of 3.
		return [][]any{{march, "shop", 3 * inMarch}, {march, "unpriced", 3 * inMarch}, {april, "shop", 3 * inApril}, {april, "unpriced", 3 * inApril}}
	}
	cpu := r.find("value / 3600 AS cpu_hours")
	r.check(cpu, byNamespace(marchHours, aprilHours))
	daily := strings.NewReplacer("1 MONTH", "1 DAY", "04-01", "03-30", "05-01", "03-31").Replace(cpu)
	r.check("FROM ("+daily+") WHERE namespace = 'shop'", [][]any{{"2026-03-29", "shop", 3 * 23.0}, {"2026-03-30", "shop", 3 * 24.0}})

	bill, costs := r.find("AS cost"), byNamespace(0.04*marchHours, 0.04*aprilHours)
	costs[1][2], costs[3][2] = nil, nil
	r.check(bill, costs)
	_, withoutPrices, _ := strings.Cut(bill, "\n")
	r.check(r.find("$csv")+withoutPrices, costs, "params", `{"csv": "\ufeffnamespace,price\r\nshop, 0.04 \r\nsearch,0.03\r\n \r\n"}`)

	r.check(r.find("gib_hours"), byNamespace(marchHours*recipeMemory((marchHours+1)/2), aprilHours*recipeMemory(marchHours+(aprilHours+1)/2)))
	const failed = 500 * marchHours / (marchHours - recipeScrape) // increase() extrapolates by up to one scrape interval.
	const ratio = failed / (1000*marchHours + failed)
	r.check("SELECT month, round(success_percent, 4), round(budget_used, 3) FROM ("+r.find("budget_used")+")",
		[][]any{{march, math.Round(1e6*(1-ratio)) / 1e4, math.Round(1e6*ratio) / 1e3}, {april, 100.0, 0.0}})
	r.check(r.find("up_percent"), [][]any{{march, "api", 100 * (marchHours - 2) / marchHours}, {april, "api", 100.0}})
}

func (r recipeChecker) checkRecent() {
	peak, average, p95 := 3*recipeMemory(recipeNow), 3*recipeMemory(recipeNow-12), recipeMemory(recipeNow-0.05*(7*24-recipeScrape))/8
	r.check(r.find("peak_gib"), [][]any{{"shop", peak}, {"unpriced", peak}})
	r.check(r.find("average_gib"), [][]any{{"shop", "web", average}, {"unpriced", "web", average}})
	r.check(r.find("p95_of_request"), [][]any{{"shop", "p1", "app", p95}, {"shop", "p2", "app", 2 * p95}, {"unpriced", "p3", "app", 3 * p95}})
	r.check(r.find("mib_per_day"), [][]any{{"unpriced", "p3", 3 * 24.0}, {"shop", "p2", 2 * 24.0}, {"shop", "p1", 24.0}})
	r.check(r.find("http_request_duration_seconds_bucket"), [][]any{{"api", 1.9}})
	r.check(r.find("longest_gap_seconds"), [][]any{{"api", "a", 3600 * (1 + recipeScrape)}})
	r.check(r.find("END) AS cpu_seconds"), [][]any{{"a", 3 * 12 * (24 - recipeScrape)}})
	r.check(r.find("SELECT DISTINCT labels['namespace'] AS namespace\n"), [][]any{{"shop"}, {"unpriced"}})
	r.check(r.find("AS team"), [][]any{{nil, 15.0, 6.0}, {"shop", 10.0, 4.0}, {"unpriced", 4.0, 4.0}})
	perSize := recipeMemory(recipeNow - 12 + recipeScrape/2)
	r.check(r.find("gib_per_container"), [][]any{{"shop", "web", 1.5 * perSize}, {"unpriced", "web", 3 * perSize}})
	r.check(`SELECT count(DISTINCT __series__) FROM "http_requests_total@1h" SEMI JOIN (FROM http_requests_total WHERE time > '2026-04-20') USING (__series__)`, [][]any{{2.0}})
	r.check("SELECT DISTINCT instance, bytes_per_goroutine FROM ("+r.find("bytes_per_goroutine")+")", [][]any{{"a", 5.0}})
}

func TestSQLRecipesForGapsAndFields(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "")
	n.startReady()
	r := recipeChecker{n, docBlocks(t)}
	first := time.Date(2026, 4, 30, 12, 0, 0, 0, time.UTC)
	at := func(minute int) string { return first.Add(time.Duration(minute) * time.Minute).Format(time.RFC3339) }
	var lines strings.Builder
	write := func(minute int, line string) {
		fmt.Fprintln(&lines, line, first.Add(time.Duration(minute)*time.Minute).UnixNano())
	}
	write(1, "go,job=api,instance=a,id=1 goroutines=5") // The recipe also uses id as an alias.
	write(2, "go,job=api,instance=a,id=1 goroutines=15")
	write(16, "go,job=api,instance=a,id=1 goroutines=40")
	write(6, "go,job=api goroutines=100") // It lacks a label, and starts later.
	write(17, "go,job=api goroutines=200")
	write(0, "cpu,host=a,cpu=cpu-total usage_user=1,usage_system=10,usage_iowait=7,usage_idle=82")
	write(1, "cpu,host=a,cpu=cpu-total usage_user=3,usage_system=20,usage_iowait=5,usage_idle=72")
	write(1, "cpu,host=a,cpu=cpu0 usage_user=99")
	write(6, "cpu,host=b,cpu=cpu-total usage_user=4")
	n.mustDo(http.MethodPost, "/write?db=telegraf", "text/plain", lines.String())

	r.check(r.find("AS interpolated"), [][]any{
		{at(0), "api", "a", 10.0, 10.0, 10.0},
		{at(5), "api", "a", nil, 10.0, 20.0},
		{at(10), "api", "a", nil, 10.0, 30.0},
		{at(15), "api", "a", 40.0, 40.0, 40.0},
		{at(5), "api", nil, 100.0, 100.0, 100.0},
		{at(10), "api", nil, nil, 100.0, 150.0},
		{at(15), "api", nil, 200.0, 200.0, 200.0},
	})
	fields := r.find("AS peak_iowait")
	r.check(fields, [][]any{{at(0), "a", 2.0, 15.0, 7.0}, {at(5), "b", 4.0, nil, nil}})
	r.check(strings.Replace(fields, "date_bin(INTERVAL '5 minutes', time)", "time", 1),
		[][]any{{at(0), "a", 1.0, 10.0, 7.0}, {at(1), "a", 3.0, 20.0, 5.0}, {at(6), "b", 4.0, nil, nil}})
}
