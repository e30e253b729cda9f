package rules

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/promql"
	"herringbone/rules/runner"
	"herringbone/storage/reason"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// history is a world with a real query engine, whose store keeps all that rules write.
type history struct {
	*world
	store   seriestest.Memory
	api     *promql.API
	manager *Manager
	kill    func()

	lock      sync.Mutex
	fail      func(expr string, start, end time.Time) error // Called before each query.
	writeFail error                                         // Of the output of rules.
	log       strings.Builder
}

func newHistory(t *testing.T) *history {
	h := &history{world: newWorld(t, "")}
	o := promql.DefaultOptions()
	o.Source = &h.store
	var err error
	if h.api, err = promql.New(o); err != nil {
		t.Fatal(err)
	}
	h.engine = h.evaluate
	h.prepare = func(o *Options) {
		o.Sink, o.RepairSink, o.RecordSink = historySink{h}, historySink{h}, &h.store
		o.Explain = func() reason.Func { return h.api.ExplainEmpty }
		o.Logger = slog.New(slog.NewTextHandler(h, nil))
	}
	return h
}

func (h *history) change(f func()) {
	h.lock.Lock()
	defer h.lock.Unlock()
	f()
}

func (h *history) Write(line []byte) (int, error) {
	h.change(func() { h.log.Write(line) })
	return len(line), nil
}

func (h *history) logged(text string) (n int) {
	h.change(func() { n = strings.Count(h.log.String(), text) })
	return n
}

func (h *history) evaluate(ctx context.Context, t series.Tenant, expr string, start, end time.Time, step time.Duration, use func(parser.Value, annotations.Annotations) error) (err error) {
	h.change(func() {
		if h.fail != nil {
			err = h.fail(expr, start, end)
		}
	})
	if err != nil {
		return err
	}
	return h.api.Evaluate(ctx, t, expr, start, end, step, use)
}

// failQueries makes all queries fail, or none for nil.
func (h *history) failQueries(err error) {
	h.change(func() { h.fail = func(string, time.Time, time.Time) error { return err } })
}

type historySink struct{ *history }

func (s historySink) Append(ctx context.Context, t series.Tenant, b *series.Batch) (w series.Written, err error) {
	if s.change(func() { err = s.writeFail }); err != nil {
		return w, err
	}
	return s.store.Append(ctx, t, b)
}

func (h *history) startNode(groups string) { h.manager, h.kill = h.run(groups) }

func (h *history) sleepUntil(d time.Duration) { time.Sleep(time.Until(h.start.Add(d))) }

// scrapes returns a sample every scrapeEvery in [from, to), which are times since the start.
func (h *history) scrapes(name string, from, to time.Duration, value func(time.Duration) float64) *series.Batch {
	ls, err := parser.NewParser(parser.Options{}).ParseMetric(name)
	if err != nil {
		h.t.Fatal(err)
	}
	b := &series.Batch{Origin: series.OriginLive}
	for d := from; d < to; d += scrapeEvery {
		b.Samples = append(b.Samples, series.Sample{T: h.start.Add(d).UnixMilli(), V: value(d)})
	}
	b.Entries = []series.Entry{{Key: series.AppendKey(nil, ls), Samples: int32(len(b.Samples))}}
	return b
}

// add stores samples. Those in the future are as good as on time, because no query sees them early.
func (h *history) add(b *series.Batch) {
	if _, err := h.store.Append(h.t.Context(), "t", b); err != nil {
		h.t.Fatal(err)
	}
}

func always(v float64) func(time.Duration) float64 { return func(time.Duration) float64 { return v } }

// during is 1 in [from, to), and otherwise 0.
func during(from, to time.Duration) func(time.Duration) float64 {
	return func(d time.Duration) float64 {
		if from <= d && d < to {
			return 1
		}
		return 0
	}
}

func (h *history) requestReplay(params, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	scope := func(*http.Request) (series.TenantSet, restrict.Filter, error) {
		return series.TenantSet{"t"}, restrict.Filter{}, nil
	}
	h.manager.ReplayHandler(scope).ServeHTTP(w, httptest.NewRequest(http.MethodPost, ReplayPath+"?"+params, strings.NewReader(body)))
	return w
}

// replay replays the first alerting rule of a group since a time. Without a definition, the group is the loaded one named g.
func (h *history) replay(from time.Duration, definition string) (result *runner.Replayed) {
	h.t.Helper()
	params := "limit=1000&file=n&start=" + h.start.Add(from).UTC().Format(time.RFC3339)
	if definition == "" {
		params += "&group=g"
	}
	w := h.requestReplay(params, definition)
	var last ReplayLine
	for text := range strings.Lines(w.Body.String()) {
		last = ReplayLine{}
		if err := json.Unmarshal([]byte(text), &last); err != nil {
			h.t.Fatal(err)
		}
		if result == nil {
			result = last.Rule
		}
	}
	if result == nil || last.Summary == nil {
		h.t.Fatalf("%d %s", w.Code, w.Body)
	}
	return result
}

// eachSample calls f with the stored samples of a metric.
func (h *history) eachSample(metric string, f func(ls labels.Labels, at time.Time, v float64)) {
	h.t.Helper()
	err := h.api.Evaluate(h.t.Context(), "t", metric+"[1w]", time.Now(), time.Now(), 0, func(v parser.Value, _ annotations.Annotations) error {
		for _, s := range v.(prom.Matrix) {
			for _, p := range s.Floats {
				f(s.Metric, time.UnixMilli(p.T), p.F)
			}
		}
		return nil
	})
	if err != nil {
		h.t.Fatal(err)
	}
}

// listedRule is a rule in /api/v1/rules.
type listedRule struct {
	Name, ID        string
	Warnings, Notes []string
	CannotFire      bool
	MissedAt        time.Time
}

func (h *history) listRules() map[string]listedRule {
	w := httptest.NewRecorder()
	tenant := func(*http.Request) (series.TenantSet, error) { return series.TenantSet{"t"}, nil }
	h.manager.Handler(tenant).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/rules", nil))
	var body struct {
		Data struct {
			Groups []struct{ Rules []listedRule }
		}
	}
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || len(body.Data.Groups) == 0 {
		h.t.Fatalf("%v: %s", err, w.Body)
	}
	byName := map[string]listedRule{}
	for _, g := range body.Data.Groups {
		for _, r := range g.Rules {
			byName[r.Name] = r
		}
	}
	return byName
}
