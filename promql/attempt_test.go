package promql

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/golang/snappy"
	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/prompb"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/internal/stall"
	"herringbone/internal/tier"
	"herringbone/storage/budget"
	"herringbone/storage/budget/budgettest"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// hungrySource needs two halves of bytes for each selection, and takes a second for each.
type hungrySource struct {
	series.Source
	bytes int64
}

func (s hungrySource) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	for range 2 {
		if err := budget.Reserve(ctx, s.bytes/2); err != nil {
			return nil, err
		}
		time.Sleep(time.Second)
	}
	return s.Source.Select(ctx, t, q)
}

func remoteReadOf(t *testing.T, kind prompb.ReadRequest_ResponseType) func() *http.Request {
	request, err := (&prompb.ReadRequest{AcceptedResponseTypes: []prompb.ReadRequest_ResponseType{kind}, Queries: []*prompb.Query{{
		EndTimestampMs: 600_000, Matchers: []*prompb.LabelMatcher{{Type: prompb.LabelMatcher_RE, Name: "__name__", Value: "u."}},
	}}}).Marshal()
	if err != nil {
		t.Fatal(err)
	}
	return func() *http.Request {
		return httptest.NewRequest(http.MethodPost, "/api/v1/read", bytes.NewReader(snappy.Encode(nil, request)))
	}
}

// Reads that displace each other all get the response that they would get alone, and are counted once.
func TestRestartsAreInvisible(t *testing.T) {
	requests := map[string]func() *http.Request{
		"remote read":          remoteReadOf(t, prompb.ReadRequest_SAMPLES),
		"streamed remote read": remoteReadOf(t, prompb.ReadRequest_STREAMED_XOR_CHUNKS),
	}
	for _, target := range []string{
		"/api/v1/query?query=up&time=60", "/api/v1/query_range?query=rate(up[1m])&start=0&end=600&step=15&stats=",
		"/api/v1/series?match[]=up", "/api/v1/export?match[]=up", "/federate?match[]=up",
	} {
		requests[target] = func() *http.Request { return httptest.NewRequest(http.MethodGet, target, nil) }
	}
	for name, request := range requests {
		synctest.Test(t, func(t *testing.T) {
			const clients = 12
			b, tracker := newBudget(t, 64<<20, 0), queries.NewTracker()
			h := testAPI(t, filled(t), func(o *Options) {
				o.Source, o.Memory, o.Tracker, o.ReadConcurrency = hungrySource{o.Source, 40 << 20}, b, tracker, 3
			}).Handler()
			want := httptest.NewRecorder()
			h.ServeHTTP(want, request())
			var all sync.WaitGroup
			for range clients {
				all.Go(func() {
					got := httptest.NewRecorder()
					h.ServeHTTP(got, request())
					if got.Code != http.StatusOK || got.Body.String() != want.Body.String() || !cmp.Equal(got.Header(), want.Header()) {
						t.Errorf("%s: got %d %v %.200q, want %v %.200q", name, got.Code, got.Header(), got.Body, want.Header(), want.Body)
					}
				})
			}
			all.Wait()
			top := tracker.TopSources(queries.Viewer{All: true}, "count", time.Hour, 10, false).Queries
			if len(top) != 1 || top[0].Count != clients+1 || top[0].Failed != 0 || b.Reserved() != 0 {
				t.Errorf("%s: the queries were counted as %+v, and %d bytes are still reserved", name, top[0], b.Reserved())
			}
		})
	}
}

func TestRulePassesQueuedPanels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := testAPI(t, filled(t), func(o *Options) { o.Source, o.Memory = hungrySource{o.Source, 40 << 20}, newBudget(t, 64<<20, 0) })
		var panels sync.WaitGroup
		defer panels.Wait()
		for range 100 { // More than can run before the rule's timeout.
			panels.Go(func() { get(a.Handler(), "/api/v1/query?query=up&time=60") })
		}
		synctest.Wait()
		at, uses := time.Unix(60, 0), 0
		err := a.Evaluate(limits.WithLiveRule(t.Context()), series.DefaultTenant, "up", at, at, 0, func(parser.Value, annotations.Annotations) error {
			uses++
			return nil
		})
		if err != nil || uses != 1 {
			t.Errorf("the rule got %d results: %v", uses, err)
		}
	})
}

func TestQueuedQueryIsListedAndCanBeCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, tracker, viewer := newBudget(t, 64<<20, 0), queries.NewTracker(), queries.Viewer{All: true}
		defer budgettest.FillLarge(t, b).Close()
		h := testAPI(t, filled(t), func(o *Options) { o.Source, o.Memory, o.Tracker = hungrySource{o.Source, 40 << 20}, b, tracker }).Handler()
		status := make(chan int)
		go func() { status <- get(h, "/api/v1/query?query=up").Code }()
		synctest.Wait()
		active := tracker.Active(viewer)
		if len(active) != 1 || !tracker.Cancel(viewer, active[0].ID) {
			t.Fatalf("active: %+v", active)
		}
		if code := <-status; code != 499 {
			t.Errorf("status %d", code)
		}
	})
}

func workloads(n int) string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("%x-api-eu", uint32(i)*2654435761)
	}
	return strings.Join(names, "|")
}

// A queued request has only its text, and one that does not fit in the queue is refused.
func TestQueuedRequestsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 150
		b := newBudget(t, 64<<20, 0)
		others := budgettest.FillLarge(t, b)
		h := testAPI(t, filled(t), func(o *Options) { o.Memory = b }).Handler()
		form := url.Values{"query": {`up{pod=~"(` + workloads(2000) + `)-.*"}`}, "time": {"60"}}
		statuses := make(chan int, clients)
		for range clients {
			go func() { statuses <- post(h, "/api/v1/query", form).Code }()
			synctest.Wait()
		}
		queued, refused := b.Waiting(), len(statuses)
		if held := b.Reserved() - b.Most(); queued < 80 || refused == 0 || held < int64(queued*len(form.Get("query"))) {
			t.Errorf("%d are queued with %d bytes, and %d were refused", queued, held, refused)
		}
		if w := get(h, "/api/v1/query?query=up"); w.Code != http.StatusOK {
			t.Errorf("a short query: %d %s", w.Code, w.Body)
		}
		others.Close()
		count := map[int]int{}
		for range clients {
			count[<-statuses]++
		}
		if count[http.StatusOK] != queued || count[http.StatusServiceUnavailable] != refused {
			t.Errorf("the statuses are %v", count)
		}
	})
}

func TestParsedBytesCoverWhatIsKept(t *testing.T) {
	tier.WithoutRace(t, "it measures memory")
	p := testAPI(t, filled(t), nil).parser
	live := func() int64 {
		runtime.GC()
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	for name, text := range map[string]string{
		"names with a suffix": `up{pod=~"(` + workloads(2000) + `)-.*"}`,
		"names in a group":    `up{pod=~"(` + workloads(2000) + `)"}`,
		"names":               `up{pod=~"` + workloads(20000) + `"}`,
		"short patterns":      strings.Repeat(`up{pod=~"a.+-[0-9a-f]+"} + `, 300) + "1",
		"repetitions":         `up{pod=~"` + strings.Repeat("[a-z]{1000}-", 20) + `"}`,
		"classes":             strings.Repeat(`up{pod=~"\\pL+-\\pN"} + `, 100) + "1",
		"ignored case":        `up{pod=~"(?i)` + workloads(2000) + `"}`,
		"nodes":               strings.Repeat("rate(a[1m])+", 240) + "1",
		"matchers":            `up{` + strings.Repeat(`a="b",`, 20000) + `}`,
	} {
		const copies = 4
		var kept [copies]parser.Expr
		before := live()
		for i := range kept {
			var err error
			if kept[i], err = p.ParseExpr(text); err != nil {
				t.Fatal(name, err)
			}
		}
		used, reserved := (live()-before)/copies, p.parsedBytes(text)
		runtime.KeepAlive(&kept)
		t.Logf("%s: %d bytes, %.1f times as much reserved", name, used, float64(reserved)/float64(used))
		if reserved < used {
			t.Errorf("%s: %d bytes are reserved for %d", name, reserved, used)
		}
	}
}

type limitedRecorder struct {
	*httptest.ResponseRecorder
	limit time.Duration
}

func (r *limitedRecorder) LimitEachWrite(d time.Duration) { r.limit = d }

func TestReadsLimitStalledClients(t *testing.T) {
	w := &limitedRecorder{ResponseRecorder: httptest.NewRecorder()}
	testAPI(t, filled(t), nil).Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/export?match[]=up", nil))
	if w.limit != stall.Timeout {
		t.Errorf("each write may take %v", w.limit)
	}
}

// The rule must take the memory of the response well before its own limit ends it.
func TestRuleWithATimeLimitOutlastsAnExport(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, 64<<20, 0)
		export := budgettest.FillLarge(t, b)
		defer export.Close()
		context.AfterFunc(export.Attempt(t.Context()), export.Close)
		a := testAPI(t, filled(t), func(o *Options) {
			o.Source, o.Memory = hungrySource{o.Source, 40 << 20}, b
			o.Limits = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{TimePerQuery: 10 * time.Second} }})
		})
		at := time.Unix(60, 0)
		err := a.Evaluate(limits.WithLiveRule(t.Context()), series.DefaultTenant, "up", at, at, 0, func(parser.Value, annotations.Annotations) error { return nil })
		if err != nil {
			t.Error(err)
		}
	})
}

func TestTheQueueDoesNotCountTowardsTheTimeLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBudget(t, 64<<20, 0)
		time.AfterFunc(time.Minute, budgettest.FillLarge(t, b).Close)
		h := testAPI(t, filled(t), func(o *Options) {
			o.Source, o.Memory = hungrySource{o.Source, 40 << 20}, b
			o.Limits = limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &limits.Limits{TimePerQuery: 3 * time.Second} }})
		}).Handler()
		if w := get(h, "/api/v1/query?query=up&time=60"); w.Code != http.StatusOK {
			t.Errorf("%d %s", w.Code, w.Body)
		}
	})
}
