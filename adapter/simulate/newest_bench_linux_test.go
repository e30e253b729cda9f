package simulate

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"herringbone/adapter/bench/workload"
	"herringbone/compactor"
	"herringbone/promql"
)

// BenchmarkNewest asks for one hour, and for six, of 10,000 series at 15 s: with the newest hour in memory,
// and with the same in files, in turns. CPU is that of the process for an answer, as a median.
func BenchmarkNewest(b *testing.B) {
	for _, hours := range []int{1, 6} {
		b.Run(fmt.Sprintf("%dh", hours), func(b *testing.B) { benchmarkNewest(b, hours) })
	}
}

func benchmarkNewest(b *testing.B, hours int) {
	span := time.Duration(hours) * time.Hour
	begin, end := watchedBegin, watchedBegin.Add(span)
	load := workload.Load{Series: 10_000, Start: begin, Duration: span, Step: 15 * time.Second, Seed: 1}
	handlers := map[string]http.Handler{}
	places := []string{"memory", "files"}
	for _, place := range places {
		n, err := openNode(b.Context(), b.TempDir(), newClock(end), func(*compactor.Options) {})
		if err != nil {
			b.Fatal(err)
		}
		defer func() { _ = n.close() }()
		requests, err := workload.NewRequests(load, weekRequest)
		if err != nil {
			b.Fatal(err)
		}
		for hour := range hours {
			for body, _, ok := requests.Next((hour + 1) * load.Steps() / hours); ok; body, _, ok = requests.Next((hour + 1) * load.Steps() / hours) {
				if err := n.send(b.Context(), requests, body); err != nil {
					b.Fatal(err)
				}
			}
			if place == "files" || hour < hours-1 {
				if err := n.store.Flush(b.Context()); err != nil {
					b.Fatal(err)
				}
			}
		}
		o := promql.DefaultOptions()
		o.Source, o.Aggregates = n.store, n.store // Without Changes no answers are kept.
		api, err := promql.New(o)
		if err != nil {
			b.Fatal(err)
		}
		handlers[place] = api.Handler()
	}
	for _, query := range []string{`sum by (mode) (rate(node_cpu_seconds_total[5m]))`, `avg by (zone) (rate(node_cpu_seconds_total[5m]))`, `count by (__name__) ({__name__=~".+"})`} {
		b.Run(query, func(b *testing.B) {
			form := url.Values{"query": {query}, "start": {stamp(begin.Add(5 * time.Minute))}, "end": {stamp(end.Add(-time.Second))}, "step": {fmt.Sprint(span.Seconds() / 60)}}
			took := map[string][]time.Duration{}
			for b.Loop() {
				for _, place := range places {
					began, res := processCPU(b), httptest.NewRecorder()
					handlers[place].ServeHTTP(res, httptest.NewRequest(http.MethodGet, "/api/v1/query_range?"+form.Encode(), nil))
					if res.Code != http.StatusOK || !strings.Contains(res.Body.String(), `"values"`) {
						b.Fatal(res.Code, res.Body)
					}
					took[place] = append(took[place], processCPU(b)-began)
				}
			}
			median := func(place string) float64 {
				slices.Sort(took[place])
				return float64(took[place][b.N/2].Microseconds()) / 1000
			}
			for _, place := range places {
				b.ReportMetric(median(place), place+"-cpu-ms")
			}
			b.ReportMetric(median("memory")/median("files"), "memory/files")
			b.ReportMetric(0, "ns/op")
		})
	}
}
