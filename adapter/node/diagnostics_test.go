package node

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/remote"
)

// diagnosed is a node in token mode whose requests all come from one panel.
type diagnosed struct {
	teams
	operator, other string // Tokens. other is of another tenant.
	logFile         string
}

func TestDiagnostics(t *testing.T) {
	t.Parallel()
	file, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	cfg := config.Default()
	cfg.Tenants.Mode, cfg.SelfMonitoring.Enabled, cfg.Query.MaxSamples = "token", false, 1000
	n := runNodeWithLog(t, cfg, slog.New(slog.NewTextHandler(file, nil)))
	root := n.routes.handler()
	x := diagnosed{teams: teams{node: n, t: t}, logFile: file.Name()}
	x.root = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("X-Dashboard-Uid", "shop")
		r.Header.Set("X-Panel-Id", "7")
		r.Header.Set("User-Agent", "Vector/1")
		root.ServeHTTP(w, r)
	})
	operator, err := access.IssueOperatorToken(t.Context(), n.dir.Catalog, "operator")
	x.check(err)
	x.operator, x.whole, x.other, x.restricted = operator.Text, x.token("default"), x.token("other"), x.token("default", `{team="a"}`)
	x.unusedMetrics()
	x.plans()
	x.rejections()
	x.blocking()
	x.changes()
	x.matches(x.ok(x.operator, "GET /api/v1/status/flags", ""), `"storage.tsdb.retention.time":"100y"`)
}

func (x diagnosed) matches(got string, patterns ...string) {
	x.t.Helper()
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(got) {
			x.t.Errorf("%s\ndoes not match %s", got, pattern)
		}
	}
}

func (x diagnosed) serverLog() string {
	text, err := os.ReadFile(x.logFile)
	x.check(err)
	return string(text)
}

func instantRequest(query string) string { return "GET /api/v1/query?query=" + url.QueryEscape(query) }

func (x diagnosed) unusedMetrics() {
	for _, name := range []string{"kafka_lag", "disk_errors", "sql_like", "sql_regexp", "sql_in", "browsed"} {
		x.add("default", time.Now(), 1, name, "team", "a")
	}
	for _, query := range []string{`{__name__=~"kafka_.*|mq_.*"}`, `{__name__=~".*_errors"}`, `{__name__=~".+"}`, `browsed{__ignore_usage__=""}`} {
		x.matches(x.ok(x.whole, instantRequest(query), ""), `"team"`)
	}
	for _, condition := range []string{"__name__ LIKE '%like'", "regexp_matches(__name__, 'regexp')", "__name__ IN ('sql_in', 'x')", "__name__ LIKE '%'"} {
		x.ok(x.whole, sqlRequest("SELECT count(*) FROM samples WHERE "+condition), "")
	}
	x.ok(x.whole, "GET /api/v1/status/tsdb?match[]=browsed", "")
	x.ok(x.whole, "GET /api/v1/label/__name__/values?match[]="+url.QueryEscape(`{__name__=~".*row.*"}`), "")
	x.matches(x.ok(x.whole, "GET /api/v1/status/metric_names_stats?days=2&le=0&sort=cost", ""), `"metric":"browsed"[^}]*"samples":1`, `"total":1\b`)
}

func (x diagnosed) plans() {
	const explain = "GET /api/v1/explain?nocache=1&start=0&end=60&step=15&query="
	x.matches(x.ok(x.whole, explain+"m", ""), `"refresh":{"cached":true}`)
	x.matches(x.ok(x.whole, explain+"m@10", ""), `"refresh":{"cached":false,"because":"\w`)
	x.matches(x.ok(x.restricted, "GET /api/v1/subexpressions?query="+url.QueryEscape(`(rate(a{x="1"}[5m]) * 2) / on (x) b`), ""),
		`"depth":3,"query":"last_over_time\(a`, `{"expr":"b","depth":1,"query":"b"}]`)
}

func (x diagnosed) rejections() {
	const list = "GET /api/v1/status/rejected_samples"
	delta := `{"resourceMetrics":[{"scopeMetrics":[{"metrics":[{"name":"orders","sum":{"aggregationTemporality":1,"dataPoints":[{"asInt":"5"}]}}]}]}]}`
	x.ok(x.whole, "POST /v1/metrics", delta, "application/json")
	x.ok(x.whole, "GET /api/v1/write", "") // Vector's health check.
	x.status("future", x.call(x.whole, "POST /api/v1/import/prometheus", fmt.Sprintln("early 1", time.Now().Add(time.Hour).UnixMilli())), "400")
	x.status("another team", x.call(x.restricted, "POST /write", "cpu,team=b idle=1"), "400")
	x.status("not snappy", x.call(x.whole, "POST /api/v1/write", "text"), "400")
	x.status("wrong token", x.call("wrong", "POST /write?p=secret", ""), "401")
	x.status("wrong path", x.call(x.whole, "POST /receive", ""), "404")
	x.status("base URL", x.call(x.whole, "POST /", "", "application/x-protobuf"), "405")
	x.call(x.whole, "POST /api/v1/otlp/metrics", "", "application/x-protobuf")
	x.call(x.whole, "POST /v1/traces", "", "application/x-protobuf")
	send(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Authorization", "Bearer "+x.whole)
		r.Header.Set("Sec-Fetch-Site", "cross-site")
		x.root.ServeHTTP(w, r)
	}), http.MethodPost, "/write", "", nil)
	x.status("gRPC to HTTP", x.call(x.whole, "POST /opentelemetry.proto.collector.metrics.v1.MetricsService/Export", ""), "404")
	send(x.routes.reportHTTPWrites(remote.GRPC(x.root)), http.MethodPost, "/v1/metrics", "", nil)

	x.matches(x.ok(x.whole, list, ""), `"user_agent":"Vector/1","caller":"test","path":"/v1/metrics","reason":"untranslated","metric":"orders"`,
		`"too_far_in_future","metric":"early"`, `"series_not_allowed","metric":"cpu_idle"`, "malformed_request")
	x.matches(x.ok(x.operator, list, ""), "orders", `"/write","reason":"unauthorized"`, "/receive", "accepts no writes", "does not accept OTLP", "accepts only OTLP",
		"/api/v1/otlp/metrics", "cross-origin")
	if strings.Contains(x.ok(x.operator, list, ""), "traces") {
		x.t.Error("traces are listed as rejected samples")
	}
	x.matches(x.ok(x.other, list, ""), `"examples":\[\]`)
	x.status("restricted", x.call(x.restricted, list, ""), "403")
	for _, route := range []string{"rejected_samples", "active_queries", "top_queries", "ha_tracker"} {
		request := "GET /api/v1/status/" + route + "?scope=cluster"
		x.ok(x.whole, request, "")
		x.status(route, x.call(x.restricted, request, ""), "403") // Peers are not told about selectors.
	}
	x.matches(x.serverLog(), `WARN msg="rejected samples".*metric=orders.*delta`)
}

func (x diagnosed) blocking() {
	x.status("limit", x.call(x.whole, instantRequest("vector(1)[1h:1s]"), ""), "422")
	x.matches(x.serverLog(), `"query hit a limit" tenant=default kind=promql token=test dashboard=shop panel=7`)
	block := func(entries ...string) {
		x.ok(x.operator, "PATCH /api/v1/admin/tenants/default", `{"settings": {"blocked_queries": [`+strings.Join(entries, ",")+`]}}`)
		waitUntil(x.t, func() bool { return len(x.tenantLimits.Load().of("default").BlockedQueries) == len(entries) })
	}
	block(`{"dashboard": "shop", "panel": 7, "user_agent": "^Vec", "reason": "ask Ada"}`)
	authenticated := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("Authorization", "Bearer "+x.whole)
		r.Header.Set("X-Rule-Uid", "not-exempt")
		x.root.ServeHTTP(w, r)
	})
	for pattern, reads := range readRequests(x.t) {
		for _, r := range reads {
			w := r.send(authenticated, pattern, "default")
			x.matches(fmt.Sprint(pattern, " ", w.Code, " ", w.Body), " 422 .*ask Ada")
		}
	}
	x.ok(x.other, instantRequest("m"), "")
	x.matches(x.serverLog(), `"query blocked".*grafana_rule=not-exempt`)
	x.matches(x.ok(x.operator, "POST /api/v1/admin/tenants", `{"name": "pasted", "settings": {"blocked_queries": [{"literal": "up", "reason": "r"}]}}`),
		`"literal": ?"up"`)

	block(`{"dashboard": "shop", "panel": 8, "reason": "another panel"}`, `{"query": "kafka", "reason": "by text"}`)
	x.ok(x.whole, instantRequest("m"), "")
	x.matches(x.call(x.whole, instantRequest("sum(kafka_lag)"), ""), "^422 .*by text")
	block(`{"query": "kafka", "reason": "by text"}`, `{"query": "never", "reason": "unused"}`, `{"query": "__name__=.m.", "reason": "by selector"}`)
	for _, r := range readRequests(x.t)["/api/v1/read"] {
		x.matches(r.send(authenticated, "/api/v1/read", "default").Body.String(), "by selector")
	}
	x.ok(x.whole, "POST /config/v1/rules/team", "{name: g, interval: 1s, query_offset: 0s, rules: [{alert: Lag, expr: kafka_lag}]}")
	waitUntil(x.t, func() bool { return strings.Contains(x.ok(x.whole, "GET /api/v1/alerts", ""), "firing") })
	x.matches(x.ok(x.whole, "GET /api/v1/status/top_queries?group=source", ""), `{"rule_group":"team;g"}`, `{"dashboard":"shop"}`)
}

func (x diagnosed) changes() {
	x.ok(x.whole, "POST /api/v1/admin/tsdb/delete_series?match[]=browsed&start=1&end=2", "")
	x.ok(x.whole, sqlRequest("DELETE FROM sql_in WHERE team = 'a'"), "")
	x.ok(x.operator, "POST /api/v1/admin/tokens", `{"name": "new", "tenants": ["default"], "rights": ["read"]}`)
	log := x.serverLog()
	x.matches(log, `token=operator .*tenants/default" .*status=200 .*ask Ada`, `token=test .*delete_series" .*client=192.*browsed.* from 1000 to 2000`,
		`token=test .*"SQL DELETE" .*sql_in`, `token=test .*rules/team" .*status=202`, `admin/tokens" .*status=20.*new`)
	if strings.Contains(log, "herringbone_") || strings.Contains(log, "secret") {
		x.t.Errorf("the log has a token:\n%s", log)
	}
}
