package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang/snappy"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/prompb"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/internal/packagetest"
	"herringbone/rules"
	"herringbone/sql/worker"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

func TestMain(m *testing.M) {
	if worker.IsChild() {
		worker.Main()
	}
	packagetest.Main(m)
}

// waitUntil polls a condition, and fails the test if it is still false after two minutes.
func waitUntil(t testing.TB, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !done(); {
		if time.Now().After(deadline) {
			t.Fatal("timed out waiting for a condition")
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// tenantNode runs a node that takes the tenant from a header, until the test ends. A request without one is an administrator's.
func tenantNode(t testing.TB) *node {
	t.Helper()
	cfg := config.Default()
	cfg.Tenants.Mode, cfg.SelfMonitoring.Enabled = "header", false
	cfg.Tenants.RequireHeader = false
	return runNodeWith(t, cfg)
}

// runNodeWith runs a node until the test ends.
func runNodeWith(t testing.TB, cfg config.Config) *node {
	t.Helper()
	return runNodeWithLog(t, cfg, slog.New(slog.DiscardHandler))
}

func runNodeWithLog(t testing.TB, cfg config.Config, log *slog.Logger) *node {
	t.Helper()
	o := Options{DataDir: t.TempDir(), ListenAddress: "127.0.0.1:0", AdminAPI: true, SQLWithoutLandlock: true, ShutdownTimeout: time.Minute}
	n := newNode(o, cfg, log, &slog.LevelVar{})
	r := newReloader(n)
	var err error
	if n.descriptors, err = datadir.DivideDescriptors(0); err != nil {
		t.Fatal(err)
	}
	if err := n.listen(t.Context()); err != nil {
		t.Fatal(err)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- n.run(t.Context(), r, nil) }()
	t.Cleanup(func() {
		if err := errors.Join(<-stopped, n.close()); err != nil {
			t.Error(err)
		}
	})
	waitUntil(t, func() bool { return len(stopped) > 0 || n.life.now() == phaseReady && !n.life.incomplete() })
	if len(stopped) > 0 {
		t.FailNow()
	}
	return n
}

func send(h http.Handler, method, target, tenant string, body []byte) *httptest.ResponseRecorder {
	req, w := httptest.NewRequest(method, target, bytes.NewReader(body)), httptest.NewRecorder()
	if tenant != "" {
		req.Header.Set(access.TenantHeader, tenant)
	}
	h.ServeHTTP(w, req)
	return w
}

// fillTenant writes three series of the metric m, each with two current samples and an exemplar. The first
// series alone exceeds a limit of one sample, so a streamed response has not started yet.
func fillTenant(t *testing.T, n *node, tenant series.Tenant) {
	t.Helper()
	now := time.Now().UnixMilli() - 1000
	b := &series.Batch{Metadata: []series.Metadata{{Metric: "m", Type: "gauge"}}}
	for _, id := range []string{"1", "2", "3"} {
		key := series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", "m"), "id", id)
		b.Entries = append(b.Entries, series.Entry{Key: key, Samples: 2, Exemplars: 1})
		b.Samples = append(b.Samples, series.Sample{T: now - 1, V: 1}, series.Sample{T: now, V: 1})
		b.Exemplars = append(b.Exemplars, series.Exemplar{T: now, V: 1, Labels: labels.FromStrings("trace", id)})
	}
	if _, err := n.store.Append(t.Context(), tenant, b); err != nil {
		t.Fatal(err)
	}
}

// read is a request that reads the series of fillTenant over at least five minutes.
type read struct {
	query  string
	path   string   // Replaces the route's pattern, if that has a wildcard.
	body   []byte   // If set, the request is a POST.
	exempt []string // The limits that have no meaning for this request.
}

func (r read) send(h http.Handler, pattern, tenant string) *httptest.ResponseRecorder {
	method := http.MethodGet
	if r.body != nil {
		method = http.MethodPost
	}
	if r.path != "" {
		pattern = r.path
	}
	return send(h, method, pattern+"?"+r.query, tenant, r.body)
}

// readRequests returns requests for each route that reads stored data, by pattern.
func readRequests(t *testing.T) map[string][]read {
	end := time.Now().Add(time.Minute)
	start := end.Add(-time.Hour)
	times := fmt.Sprintf("&start=%d&end=%d", start.Unix(), end.Unix())
	remoteRead := func(kind prompb.ReadRequest_ResponseType) read {
		q := &prompb.Query{StartTimestampMs: start.UnixMilli(), EndTimestampMs: end.UnixMilli(), Matchers: []*prompb.LabelMatcher{{Name: "__name__", Value: "m"}}}
		body, err := (&prompb.ReadRequest{Queries: []*prompb.Query{q}, AcceptedResponseTypes: []prompb.ReadRequest_ResponseType{kind}}).Marshal()
		if err != nil {
			t.Fatal(err)
		}
		return read{body: snappy.Encode(nil, body)}
	}
	noSamples, noSeries := []string{"samples_per_query"}, []string{"samples_per_query", "series_per_query"}
	return map[string][]read{
		"/api/v1/query":               {{query: "query=m[1h]"}},
		"/api/v1/query_range":         {{query: "query=m&step=15&nocache=1" + times}},
		"/api/v1/explain":             {{query: "query=m[1h]"}},
		"/api/v1/subexpressions":      {{query: fmt.Sprintf("query=m[1h]&time=%d", end.Unix())}},
		"/api/v1/read":                {remoteRead(prompb.ReadRequest_SAMPLES), remoteRead(prompb.ReadRequest_STREAMED_XOR_CHUNKS)},
		"/api/v1/export":              {{query: "match[]=m" + times}, {query: "match[]=m"}},
		"/federate":                   {{query: "match[]=m"}},
		"/api/v1/series":              {{query: "match[]=m" + times, exempt: noSamples}},
		"/api/v1/query_exemplars":     {{query: "query=m" + times, exempt: noSamples}},
		"/api/v1/status/tsdb":         {{exempt: noSamples}},
		"/api/v1/labels":              {{query: times, exempt: noSeries}},
		"/api/v1/label/{name}/values": {{path: "/api/v1/label/id/values", query: times, exempt: noSeries}},
		"/api/v1/metadata":            {{exempt: append(noSeries, "range_per_query")}},
		"/api/v1/cardinality/{what}": {
			{path: "/api/v1/cardinality/label_names", exempt: noSamples},
			{path: "/api/v1/cardinality/label_values", query: "label_names[]=id", exempt: noSamples},
			{path: "/api/v1/cardinality/active_series", query: "selector=m", exempt: noSamples},
		},
		// DuckDB scans files without counting series or samples; rows_per_query bounds the result instead.
		"/api/v1/sql":      {{query: "query=" + url.QueryEscape("SELECT * FROM m"), exempt: noSeries}},
		"/api/v1/sql/read": {{query: "query=" + url.QueryEscape("SELECT * FROM m"), exempt: noSeries}},
	}
}

// routesWithoutData need the read permission, but return no series, samples, exemplars or metadata.
var routesWithoutData = []string{
	"format_query", "parse_query", "features", "openapi.yaml", "search/{what}", "status/buildinfo", "status/tsdb/blocks",
	"status/active_queries", "status/top_queries", "status/metric_names_stats", "tenants/usage", "status/identity", "status/ha_tracker",
	"status/rejected_samples",
	"rules", "alerts", "alertmanagers", "targets", "targets/metadata", "targets/relabel_steps", "scrape_pools", "scrape_pools/config",
	"notifications", "notifications/live",
	"/config/v1/rules", "/config/v1/rules/{namespace}", "/config/v1/rules/{namespace}/{group}",
	"/v1/iceberg/v1/config", "/v1/iceberg/v1/namespaces", "/v1/iceberg/v1/namespaces/{namespace}",
	"/v1/iceberg/v1/namespaces/{namespace}/tables", "/v1/iceberg/v1/namespaces/{namespace}/tables/{table}",
}

// TestEveryReadRouteEnforcesEveryLimit is generated from the route table. A new route for readers fails it until it is
// listed in routesWithoutData, or has a request in readRequests that every limit rejects.
func TestEveryReadRouteEnforcesEveryLimit(t *testing.T) {
	n := tenantNode(t)
	root := n.routes.handler()
	// Each limit has a tenant of the same name, for which the limit is too low.
	tooLow := map[series.Tenant]*limits.Limits{
		"samples_per_query": {SamplesPerQuery: 1}, "series_per_query": {SeriesPerQuery: 2}, "memory_per_query": {MemoryPerQuery: 1},
		"time_per_query": {TimePerQuery: 1}, "range_per_query": {RangePerQuery: time.Minute}, "rows_per_query": {RowsPerQuery: 2},
		"concurrent_queries": {ConcurrentQueries: 1},
	}
	generous := &limits.Limits{SamplesPerQuery: 100, SeriesPerQuery: 100, MemoryPerQuery: 1 << 30, TimePerQuery: time.Hour, ConcurrentQueries: 5}
	n.tenantLimits.Store(&tenantLimits{overrides: tooLow, defaults: generous})
	for tenant := range tooLow {
		fillTenant(t, n, tenant)
	}
	fillTenant(t, n, "generous")
	fillQueue(t, n, "concurrent_queries")

	requests := readRequests(t)
	for _, route := range n.routes.table() {
		routed := route.pattern[strings.Index(route.pattern, "/"):]
		pattern, h := canonicalPath(routed), root
		if pattern != routed { // An alias must enforce the limits of its route.
			h = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				r.URL.Path = mimirPrefix + r.URL.Path
				root.ServeHTTP(w, r)
			})
		}
		if route.need.Right != access.Read || route.need.Operator || slices.Contains(routesWithoutData, strings.TrimPrefix(pattern, "/api/v1/")) {
			continue
		}
		if pattern == rules.ReplayPath {
			checkReplayLimits(t, h)
			continue
		}
		if len(requests[pattern]) == 0 {
			t.Errorf("%s is in neither readRequests nor routesWithoutData", pattern)
		}
		isSQL := strings.HasPrefix(pattern, "/api/v1/sql")
		for i, r := range requests[pattern] {
			if w := r.send(h, pattern, "generous"); w.Code != http.StatusOK {
				t.Errorf("%s #%d within the limits: %d %.300s", pattern, i, w.Code, w.Body)
			}
			for limit := range tooLow {
				if slices.Contains(r.exempt, string(limit)) || limit == "rows_per_query" && !isSQL {
					if w := r.send(h, pattern, string(limit)); w.Code != http.StatusOK {
						t.Errorf("%s #%d is documented as exempt from %s: %d %.300s", pattern, i, limit, w.Code, w.Body)
					}
					continue
				}
				for _, tenants := range []series.Tenant{limit, "generous|" + limit} {
					want, text := http.StatusUnprocessableEntity, "limits."+string(limit)
					if isSQL && tenants != limit {
						want, text = http.StatusBadRequest, "only one tenant"
					} else if limit == "concurrent_queries" {
						want = http.StatusTooManyRequests
					}
					if w := r.send(h, pattern, string(tenants)); w.Code != want || !strings.Contains(w.Body.String(), text) {
						t.Errorf("%s #%d for %s: %d %.300q, want %d and %q", pattern, i, tenants, w.Code, w.Body, want, text)
					}
				}
			}
		}
	}
}

// checkReplayLimits looks at the body, because a replay has begun to respond before its first query. It waits for a query slot.
func checkReplayLimits(t *testing.T, h http.Handler) {
	const group = "{name: g, interval: 1s, query_offset: 0s, rules: [{alert: A, expr: 'sum(last_over_time(m[1h]))'}]}"
	target := fmt.Sprint(rules.ReplayPath, "?start=", time.Now().Unix()-2)
	for _, tenant := range []string{"generous", "samples_per_query", "series_per_query", "memory_per_query", "time_per_query", "range_per_query"} {
		want := "limits." + tenant
		if tenant == "generous" {
			want = `"fired":1,"different":0,"failed":0,"incomplete":0`
		}
		if w := send(h, http.MethodPost, target, tenant, []byte(group)); !strings.Contains(w.Body.String(), want) {
			t.Errorf("a replay for %s: %d %s, want %s", tenant, w.Code, w.Body, want)
		}
	}
}

// fillQueue takes the only query slot of a tenant and fills its queue, until the test ends.
func fillQueue(t *testing.T, n *node, tenant series.Tenant) {
	admit := func(ctx context.Context) error {
		_, q, err := limits.Admitter{Limits: n.limits}.Admit(ctx, limits.Request{Tenants: series.NewTenantSet(tenant)})
		if err == nil {
			<-ctx.Done()
			q.End(nil)
		}
		return err
	}
	var waiting sync.WaitGroup
	t.Cleanup(waiting.Wait)
	var full atomic.Bool
	waitUntil(t, func() bool {
		waiting.Go(func() {
			if errors.Is(admit(t.Context()), series.ErrLimit) {
				full.Store(true)
			}
		})
		return full.Load()
	})
}

// A query over several tenants is visible to callers with access to all of them, who can also cancel it.
func TestQueryOfSeveralTenantsIsListed(t *testing.T) {
	n := tenantNode(t)
	h := n.routes.handler()
	request := limits.Request{Tenants: series.NewTenantSet("a", "b"), Kind: queries.Export, Text: "secret"}
	ctx, q, err := limits.Admitter{Tracker: n.tracker}.Admit(t.Context(), request)
	if err != nil {
		t.Fatal(err)
	}
	defer q.End(nil)
	cancel := fmt.Sprintf("/api/v1/admin/queries/%d/cancel", q.Running().ID)
	for tenants, want := range map[string]bool{"a": false, "a|c": false, "b|a": true, "a|b|c": true} {
		w := send(h, http.MethodGet, "/api/v1/status/active_queries", tenants, nil)
		if w.Code != http.StatusOK || strings.Contains(w.Body.String(), "secret") != want {
			t.Errorf("active queries of %s: %d %s", tenants, w.Code, w.Body)
		}
	}
	if w := send(h, http.MethodPost, cancel, "a", nil); w.Code != http.StatusNotFound || ctx.Err() != nil {
		t.Errorf("cancel as a: %d %s", w.Code, w.Body)
	}
	if w := send(h, http.MethodPost, cancel, "a|b", nil); w.Code != http.StatusOK || !errors.Is(context.Cause(ctx), queries.ErrCancelled) {
		t.Errorf("cancel as a|b: %d %s", w.Code, w.Body)
	}
}
