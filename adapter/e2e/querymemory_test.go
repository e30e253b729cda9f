package e2e

import (
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/node"
	"herringbone/internal/tier"
)

// queryMemorySize is a machine and what is asked of it. Go's limit is what it is there by
// default.
type queryMemorySize struct {
	machine  int64
	config   string
	series   int // Over six hours at 15 s.
	clients  int
	batch    int // Samples that are written every 50 ms, by two connections in turn.
	duration time.Duration
}

var (
	smallQueryMemory = queryMemorySize{machine: 512 << 20, series: 2000, clients: 36, batch: 1000, duration: 20 * time.Second, config: `
storage: {memory_per_generation: 24MiB, index_cache: 16MiB, page_cache: 16MiB}
remote_write: {max_body: 8MiB, max_decoded_body: 8MiB, max_bytes_in_flight: 40MiB}
compaction: {memory: 32MiB}
`}
	fullQueryMemory = queryMemorySize{machine: 2 << 30, series: 10_000, clients: 50, batch: 2500, duration: 5 * time.Minute}
)

// TestQueryMemory runs the most expensive queries from many clients at once, beside steady
// ingestion and small queries.
func TestQueryMemory(t *testing.T) {
	tier.In(t, tier.Load)
	t.Parallel()
	t.Run("512 MiB with small caches", func(t *testing.T) { checkQueryMemory(t, smallQueryMemory) })
	t.Run("2 GiB with defaults", func(t *testing.T) { checkQueryMemory(t, fullQueryMemory) })
}

func checkQueryMemory(t *testing.T, size queryMemorySize) {
	n := newNode(t, size.config+fmt.Sprintf("runtime: {memory_limit: %dB}\n", node.LimitOf(size.machine)))
	n.client.Timeout = 10 * time.Minute // A large answer waits for its turn with the others.
	n.startReady()
	end := time.Now().Add(-time.Hour).Truncate(time.Minute)
	fillQueryMemory(t, n, end, size.series)
	questions := worstQuestions(n, end)
	for _, q := range questions {
		if q.status, q.sum, q.err = q.ask(); q.err != nil || q.status != http.StatusOK && q.status != http.StatusUnprocessableEntity {
			t.Fatalf("%s alone: status %d, %v", q.name, q.status, q.err)
		}
		t.Logf("%s alone: status %d", q.name, q.status)
	}
	if _, err := n.memory(); err != nil { // The peak begins anew.
		t.Fatal(err)
	}
	run := &queryMemoryRun{queryMemorySize: size, node: n, stop: make(chan struct{}), statuses: map[string]int{}, wrong: map[string]int{}}
	time.AfterFunc(size.duration, func() { close(run.stop) })
	for i := range size.clients {
		run.loop(func(k int) { run.worst(questions[(i+k)%len(questions)]) })
	}
	run.loop(func(int) { run.small(end) })
	begin := time.Now()
	for w := range 2 {
		run.loop(func(k int) {
			time.Sleep(time.Until(begin.Add(time.Duration(2*k+w) * 50 * time.Millisecond))) // The pace of a sender, which catches up.
			run.write(w)
		})
	}
	run.clients.Wait()
	run.judge(t)
	n.process.stop()
}

// fillQueryMemory writes six hours up to end.
func fillQueryMemory(t *testing.T, n *runningNode, end time.Time, count int) {
	t.Helper()
	for from := 0; from < count; from += 50 {
		var list []sent
		for i := from; i < from+50; i++ {
			s := sent{labels: labels.FromStrings("__name__", fmt.Sprintf("wide_%d_total", i%20), "instance", fmt.Sprintf("host-%d", i))}
			for k := range 1440 {
				s.points = append(s.points, point{t: end.Add(time.Duration(k-1440) * 15 * time.Second).UnixMilli(), bits: math.Float64bits(float64(i*k) * 1.001)})
			}
			list = append(list, s)
		}
		n.mustSend(protocolOne, list)
	}
}

// worst is a question and what is answered when it is asked alone.
type worst struct {
	name   string
	ask    func() (status int, sum uint64, err error)
	status int
	sum    uint64
	err    error
}

func worstQuestions(n *runningNode, end time.Time) []*worst {
	at := func(t time.Time) string { return fmt.Sprint(t.Unix()) }
	steps := url.Values{"start": {at(end.Add(-6 * time.Hour))}, "end": {at(end)}, "step": {"15"}}
	var list []*worst
	add := func(name, path, query string, more url.Values) {
		form := url.Values{"query": {query}}
		for k, v := range more {
			form[k] = v
		}
		list = append(list, &worst{name: name, ask: func() (int, uint64, error) { return n.sum(path, form) }})
	}
	instant := url.Values{"time": {at(end)}}
	add("range vector", "/api/v1/query", `{__name__=~"wide_.*"}[6h]`, instant)
	add("range", "/api/v1/query_range", `{__name__=~"wide_.*"}`, steps)
	add("function", "/api/v1/query_range", `abs({__name__=~"wide_.*"})`, steps)
	add("aggregation", "/api/v1/query_range", `sum by (instance) (rate({__name__=~"wide_.*"}[5m]))`, steps)
	add("join", "/api/v1/query_range", `{__name__=~"wide_.*"} * on(__name__, instance) {__name__=~"wide_.*"}`, steps)
	add("series", "/api/v1/series", "", url.Values{"match[]": {`{__name__=~"wide_.*"}`}, "start": steps["start"], "end": steps["end"]})
	return list
}

// sum returns a checksum of the answer; of a broken one an error.
func (n *runningNode) sum(path string, form url.Values) (int, uint64, error) {
	res, err := n.client.Post(n.url(path), "application/x-www-form-urlencoded", strings.NewReader(form.Encode()))
	if err != nil {
		return 0, 0, err
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusServiceUnavailable && res.Header.Get("Retry-After") == "" {
		return 0, 0, errors.New("503 without Retry-After")
	}
	h := fnv.New64a()
	_, err = io.Copy(h, res.Body)
	return res.StatusCode, h.Sum64(), err
}

type queryMemoryRun struct {
	queryMemorySize
	node    *runningNode
	stop    chan struct{}
	clients sync.WaitGroup

	mu       sync.Mutex // Guards what follows.
	statuses map[string]int
	wrong    map[string]int
	smalls   []time.Duration
	acks     []time.Duration
}

// loop calls f until the end.
func (r *queryMemoryRun) loop(f func(k int)) {
	r.clients.Go(func() {
		for k := 0; ; k++ {
			select {
			case <-r.stop:
				return
			default:
				f(k)
			}
		}
	})
}

func (r *queryMemoryRun) note(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *queryMemoryRun) worst(q *worst) {
	status, sum, err := q.ask()
	r.note(func() {
		r.statuses[fmt.Sprintf("%s %d", q.name, status)]++
		switch {
		case err != nil:
			r.wrong[fmt.Sprintf("%s: %v", q.name, err)]++
		case status == q.status && (sum == q.sum || status != http.StatusOK):
		default:
			r.wrong[fmt.Sprintf("%s: status %d, alone it was %d; the same answer: %v", q.name, status, q.status, sum == q.sum)]++
		}
	})
}

func (r *queryMemoryRun) small(end time.Time) {
	begin := time.Now()
	form := url.Values{"query": {`count({__name__="wide_1_total"})`}, "time": {fmt.Sprint(end.Add(-time.Minute).Unix())}}
	body, err := r.node.do(http.MethodPost, "/api/v1/query", "application/x-www-form-urlencoded", []byte(form.Encode()))
	r.note(func() {
		r.smalls = append(r.smalls, time.Since(begin))
		if err != nil || !strings.Contains(string(body), fmt.Sprintf(`"%d"`, r.series/20)) {
			r.wrong[fmt.Sprintf("small query: %s %v", body, err)]++
		}
	})
	time.Sleep(50 * time.Millisecond) // The pace of a client; nothing is awaited.
}

func (r *queryMemoryRun) write(connection int) {
	begin := time.Now()
	var list []sent
	for i := range r.batch {
		ls := labels.FromStrings("__name__", "steady", "connection", fmt.Sprint(connection), "instance", fmt.Sprint(i))
		list = append(list, sent{labels: ls, points: []point{{t: begin.UnixMilli(), bits: math.Float64bits(1)}}})
	}
	body, err := encodeOne(list)
	code, text := 0, []byte(nil)
	if err == nil {
		begin = time.Now()
		code, _, text, err = r.node.write(protocolOne, body)
	}
	r.note(func() {
		r.acks = append(r.acks, time.Since(begin))
		if err != nil || code != http.StatusNoContent {
			r.wrong[fmt.Sprintf("write: status %d %.200s %v", code, text, err)]++
		}
	})
}

func (r *queryMemoryRun) judge(t *testing.T) {
	t.Helper()
	if r.node.process.ended() {
		t.Fatalf("the node ended: %v", r.node.process.err)
	}
	m, err := r.node.memory()
	if err != nil {
		t.Fatal(err)
	}
	quick, acknowledged := quantile(r.smalls), quantile(r.acks)
	t.Logf("peak %.0f MiB; %d small queries, p99 %v; %.0f samples/s, p99 %v",
		m.peak/(1<<20), len(r.smalls), quick, float64(len(r.acks)*r.batch)/r.duration.Seconds(), acknowledged)
	t.Logf("answers: %v", r.statuses)
	for _, reason := range []string{"timeout", "aborted", "queue", "too_large"} {
		v, err := r.node.metricValue(fmt.Sprintf("herringbone_query_memory_refused_total{reason=%q}", reason))
		t.Logf("refused by %s: %v %v", reason, v, err)
	}
	for text, times := range r.wrong {
		t.Errorf("%d times: %s", times, text)
	}
	if m.peak > float64(r.machine) {
		t.Errorf("the peak is more than %d MiB", r.machine>>20)
	}
	if len(r.smalls) == 0 || len(r.acks) == 0 {
		t.Errorf("%d small queries and %d writes ran", len(r.smalls), len(r.acks))
	}
	if v, err := r.node.metricValue("herringbone_query_memory_reserved_bytes"); err != nil || v != 0 {
		t.Errorf("%v bytes are still reserved (%v)", v, err)
	}
}

// quantile is that of 99 in 100.
func quantile(list []time.Duration) time.Duration {
	if len(list) == 0 {
		return 0
	}
	slices.Sort(list)
	return list[len(list)*99/100]
}
