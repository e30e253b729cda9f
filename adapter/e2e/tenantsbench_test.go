package e2e

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/bench/workload"
)

// BenchmarkNoisyNeighbour measures what a tenant feels of another one that does 20 times what it may: how long the
// slowest of a hundred writes and queries take with and without it, in turns. One run is one such pair; the ratios
// are medians: -benchtime 5x.
func BenchmarkNoisyNeighbour(b *testing.B) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(8)) // Else the quiet one's requests wait in this process for those of the noisy one.
	n := newNode(b, "tenants: {mode: header}\n")
	n.startReady()
	quiet, noisy := &neighbour{n: n, name: "quiet"}, &neighbour{n: n, name: "noisy", discards: true}
	for _, t := range []*neighbour{quiet, noisy} {
		t.must(b, "", http.MethodPost, "/api/v1/admin/tenants", "application/json", fmt.Appendf(nil, `{"name":%q}`, t.name))
	}
	quiet.history(b, 2000)
	noisy.history(b, 10_000)
	noisy.must(b, "", http.MethodPatch, "/api/v1/admin/tenants/noisy", "application/json",
		[]byte(`{"settings":{"limits":{"samples_per_second":5000,"active_series":12000,"concurrent_queries":1}}}`))

	const span = time.Minute // Of each half of a pair. With fewer requests, one or two of them decide the p99.
	took := map[string][]float64{}
	for pair := 0; b.Loop(); pair++ {
		now := map[string]float64{}
		for i := range 2 {
			kind := []string{"alone", "beside"}[(i+pair)%2]
			bodies := quiet.writes(b, 10, 2000, span)
			end := func() {}
			if kind == "beside" {
				end = noisy.misbehave(b, span)
			}
			writes, queries := quiet.behave(b, bodies, span)
			end()
			now["write-"+kind], now["query-"+kind] = workload.Summarise(writes).P99, workload.Summarise(queries).P99
		}
		for _, what := range []string{"write", "query"} {
			alone, beside := now[what+"-alone"], now[what+"-beside"]
			b.Logf("p99 of a %s: %.1f ms alone, %.1f ms beside: %.2f", what, alone, beside, beside/alone)
			took[what+"-alone-ms"], took[what+"-beside-ms"] = append(took[what+"-alone-ms"], alone), append(took[what+"-beside-ms"], beside)
			took[what+"-ratio"] = append(took[what+"-ratio"], beside/alone)
		}
	}
	for what, list := range took {
		b.ReportMetric(median(list), what)
	}
}

// neighbour is a tenant of a node.
type neighbour struct {
	n      *runningNode
	name   string
	series int // How many newSeries has made.
	// Answers are read, but not unpacked or kept: a real client does that on another machine.
	discards bool
}

// ask returns the status of an answer; tenant "" is the operator.
func (t *neighbour) ask(ctx context.Context, tenant, method, path, contentType string, body []byte) (int, string, error) {
	r, err := http.NewRequestWithContext(ctx, method, t.n.url(path), bytes.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	if tenant != "" {
		r.Header.Set("X-Scope-OrgID", tenant)
	}
	if contentType != "" {
		r.Header.Set("Content-Type", contentType)
	}
	if strings.HasPrefix(contentType, "application/x-protobuf") {
		r.Header.Set("Content-Encoding", "snappy")
	}
	if t.discards {
		r.Header.Set("Accept-Encoding", "gzip") // The client asks for it anyway, but then would unpack it.
	}
	res, err := t.n.client.Do(r)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	if t.discards && res.StatusCode/100 == 2 {
		_, err := io.Copy(io.Discard, res.Body)
		return res.StatusCode, "", err
	}
	text, err := io.ReadAll(res.Body)
	return res.StatusCode, string(text), err
}

func (t *neighbour) must(b *testing.B, tenant, method, path, contentType string, body []byte) {
	status, text, err := t.ask(b.Context(), tenant, method, path, contentType, body)
	if err != nil || status/100 != 2 {
		b.Errorf("%s of tenant %q: status %d: %.300s %v", path, t.name, status, text, err)
	}
}

const writeType = "application/x-protobuf;proto=io.prometheus.write.v2.Request"

// body is a write of the series from first on, a sample each.
func (t *neighbour) body(b *testing.B, metric string, first, count int, at time.Time) []byte {
	list := make([]sent, count)
	for i := range list {
		n := first + i
		list[i] = sent{
			labels: labels.FromStrings("__name__", fmt.Sprintf("%s_%d", metric, n%20), "instance", fmt.Sprintf("node-%d.example.org:9100", n/20), "job", "node-exporter"),
			points: []point{floatPoint(at.UnixMilli(), float64(at.Unix()%100_000)*float64(1+n%7))},
		}
	}
	body, err := encodeTwo(list)
	if err != nil {
		b.Fatal(err)
	}
	return body
}

// history writes an hour of some series.
func (t *neighbour) history(b *testing.B, count int) {
	now := time.Now()
	for at := now.Add(-time.Hour); at.Before(now); at = at.Add(30 * time.Second) {
		t.must(b, t.name, http.MethodPost, "/api/v1/write", writeType, t.body(b, "usage", 0, count, at))
	}
}

// writes are requests for a time that begins now, so many a second, each of as many samples. They are made before, so
// that the node need not share the processors with that.
func (t *neighbour) writes(b *testing.B, perSecond, count int, span time.Duration) (all [][]byte) {
	at := time.Now()
	for i := range perSecond * int(span/time.Second) {
		all = append(all, t.body(b, "load", i%perSecond*count, count, at.Add(time.Duration(i)*time.Second/time.Duration(perSecond))))
	}
	return all
}

// newSeries are requests with a sample each of series that nobody had before.
func (t *neighbour) newSeries(b *testing.B, requests, count int) (all [][]byte) {
	for range requests {
		all = append(all, t.body(b, "new", t.series, count, time.Now()))
		t.series += count
	}
	return all
}

// behave writes 20,000 samples and asks 10 queries a second, and returns how long each took since it was due.
func (t *neighbour) behave(b *testing.B, bodies [][]byte, span time.Duration) (writes, queries []time.Duration) {
	writes, queries = make([]time.Duration, len(bodies)), make([]time.Duration, len(bodies))
	var wg sync.WaitGroup
	begin := time.Now()
	for i, body := range bodies {
		due := begin.Add(time.Duration(i) * span / time.Duration(len(bodies)))
		time.Sleep(time.Until(due))
		wg.Go(func() {
			t.must(b, t.name, http.MethodPost, "/api/v1/write", writeType, body)
			writes[i] = time.Since(due)
		})
		wg.Go(func() {
			due := due.Add(span / time.Duration(2*len(bodies)))
			time.Sleep(time.Until(due))
			t.must(b, t.name, http.MethodGet, rangeOf(fmt.Sprintf(`sum by (job) (rate(usage_%d[5m]))`, i%20)), "", nil)
			queries[i] = time.Since(due)
		})
	}
	wg.Wait()
	return writes, queries
}

// rangeOf is a query of the last hour.
func rangeOf(expr string) string {
	now := time.Now()
	return "/api/v1/query_range?" + url.Values{"query": {expr}, "start": {seconds(now.Add(-time.Hour))}, "end": {seconds(now)}, "step": {"30"}}.Encode()
}

// misbehave begins to write 100,000 samples a second, half of them of new series, and to ask 20 wide queries and 20
// statements of SQL at once. It returns what ends that.
func (t *neighbour) misbehave(b *testing.B, span time.Duration) (end func()) {
	const perSecond, count = 20, 5000
	known := t.writes(b, perSecond/2, count, span)
	bodies := [][][]byte{known, t.newSeries(b, len(known), count)}
	ctx, cancel := context.WithCancel(b.Context())
	var wg sync.WaitGroup
	var mu sync.Mutex // Guards answers.
	answers := map[string]int{}
	ask := func(kind, method, path, contentType string, body []byte) {
		status, _, err := t.ask(ctx, t.name, method, path, contentType, body)
		if err != nil {
			return
		}
		mu.Lock()
		answers[fmt.Sprintf("%s %d", kind, status)]++
		mu.Unlock()
		if status/100 != 2 && kind != "write" {
			time.Sleep(100 * time.Millisecond)
		}
	}
	wg.Go(func() {
		tick := time.NewTicker(time.Second / perSecond)
		defer tick.Stop()
		for i := 0; ctx.Err() == nil; i++ {
			body := bodies[i%2][i/2%len(known)]
			wg.Go(func() { ask("write", http.MethodPost, "/api/v1/write", writeType, body) })
			<-tick.C
		}
	})
	for i := range 20 {
		wg.Go(func() {
			for ctx.Err() == nil {
				ask("query", http.MethodGet, rangeOf(fmt.Sprintf(`sum by (instance) ({__name__=~"usage_.*"} offset %ds)`, i)), "", nil)
			}
		})
		wg.Go(func() {
			for ctx.Err() == nil {
				statement := fmt.Sprintf(`SELECT instance, avg(value), count(*) FROM usage_%d GROUP BY instance ORDER BY 2`, i)
				ask("sql", http.MethodGet, "/api/v1/sql?format=csv&query="+url.QueryEscape(statement), "", nil)
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
		b.Log("answers to the other one: ", answers)
	}
}

func median(list []float64) float64 {
	slices.Sort(list)
	return list[len(list)/2]
}
