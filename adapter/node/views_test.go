package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/storage/series"
)

// viewNode is a node in token mode that downsamples when it is asked to.
type viewNode struct {
	teams
	operator string
}

func newViewNode(t *testing.T) viewNode {
	cfg := config.Default()
	cfg.Tenants.Mode, cfg.SelfMonitoring.Enabled = "token", false
	cfg.Compaction.Interval, cfg.Compaction.Units = config.Duration(24*time.Hour), nil
	cfg.Compaction.Settle, cfg.Compaction.LateAge, cfg.Compaction.Level0Age = 0, 0, 0
	cfg.Retention.Delay, cfg.Retention.MaxShare = 0, 1
	n := runNodeWith(t, cfg)
	x := viewNode{teams: teams{node: n, t: t, root: n.routes.handler()}}
	operator, err := access.IssueOperatorToken(t.Context(), n.dir.Catalog, "operator")
	x.check(errors.Join(err, n.auth.Read(t.Context())))
	x.operator = operator.Text
	return x
}

func (x viewNode) patch(tenant series.Tenant, settings map[string]any) string {
	body, err := json.Marshal(map[string]any{"settings": settings})
	x.check(err)
	return x.call(x.operator, "PATCH /api/v1/admin/tenants/"+string(tenant), string(body))
}

// set changes settings, which must add a view, and waits until they apply.
func (x viewNode) set(tenant series.Tenant, settings map[string]any) {
	x.t.Helper()
	before := len(x.viewsOf(tenant).ByName)
	if got := x.patch(tenant, settings); !strings.HasPrefix(got, "200") {
		x.t.Fatal(got)
	}
	waitUntil(x.t, func() bool { return len(x.viewsOf(tenant).ByName) > before })
}

// setClock makes views end as they would at a past time, for a statement that starts now.
func (x viewNode) setClock(at time.Time) {
	l := *x.tenantLimits.Load()
	l.config.Global.RuleQueryOffset = config.Duration(time.Since(at))
	x.tenantLimits.Store(&l)
}

func addSample(b *series.Batch, ls labels.Labels, at time.Time, v float64) {
	b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, ls), Samples: 1})
	b.Samples = append(b.Samples, series.Sample{T: at.UnixMilli(), V: v})
}

func (x viewNode) write(tenant series.Tenant, b *series.Batch) {
	_, err := x.store.Append(x.t.Context(), tenant, b)
	x.check(err)
}

func (x viewNode) rows(token, text string, params url.Values) ([][]any, error) {
	got := x.call(token, "POST /api/v1/sql?format=json&query="+url.QueryEscape(text)+"&"+params.Encode(), "")
	body, ok := strings.CutPrefix(got, "200 ")
	if !ok {
		return nil, errors.New(got)
	}
	var answer struct{ Rows [][]any }
	err := json.Unmarshal([]byte(body), &answer)
	return answer.Rows, err
}

func hourlyView(expr string, labels ...string) map[string]any {
	return map[string]any{"expr": expr, "step": "1h", "labels": labels, "since": "2026-01-01"}
}

func TestViews(t *testing.T) {
	x := newViewNode(t)
	x.whole, x.restricted, x.only = x.token("a"), x.token("a", `{team="x"}`), x.token("other")
	var b series.Batch
	march := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	for minute := 0; minute <= 120; minute++ {
		at := march.Add(time.Duration(minute) * time.Minute)
		addSample(&b, labels.FromStrings("__name__", "c", "team", "x"), at, float64(100+minute))
		addSample(&b, labels.FromStrings("__name__", "c", "team", "y", "count", "1"), at, float64(100+2*minute))
	}
	addSample(&b, labels.FromStrings("__name__", "Used", "host", "h"), march, math.Pi)
	addSample(&b, labels.FromStrings("__name__", "used", "host", "h"), march, 7)
	x.write("a", &b)
	x.ok(x.whole, "POST /api/v1/import/prometheus", "b_bucket{le=\"x\"} 1 1772326800000\n")
	x.set("a", map[string]any{"limits": map[string]any{"range_per_query": "100d"}, "views": map[string]any{
		"used":       hourlyView("round(increase(c[step()]))", "team", "count"),
		"undeclared": hourlyView("c", "team"),
		"special":    hourlyView("(c{team='x'} - 160) / 0", "team"),
		"warns":      hourlyView("histogram_quantile(0.5, b_bucket)"),
		"clock":      hourlyView("time()"),
		"late":       map[string]any{"expr": "1", "step": "5m", "since": "9999-01-01T00:00:00Z"},
	}})
	t.Run("definitions", func(t *testing.T) { x.t = t; x.checkDefinitions() })
	t.Run("statements", func(t *testing.T) { x.t = t; x.checkStatements() })
}

func (x viewNode) checkDefinitions() {
	reject := func(name string, view any, want string) {
		x.t.Helper()
		got := x.patch("a", map[string]any{"views": map[string]any{name: view}})
		if !strings.HasPrefix(got, "400") || !strings.Contains(got, want) {
			x.t.Errorf("%s = %v: got %s, want 400 with %q", name, view, got, want)
		}
	}
	for name, want := range map[string]string{"Upper": "lower-case", "1st": "digit", strings.Repeat("x", 64): "63", "samples": "built-in", "exemplars": "built-in"} {
		reject(name, hourlyView("1"), want)
	}
	for key, values := range map[string][]any{
		"expr": {"", nil}, "step": {nil, "1m", "7m", "1d", "0s"}, "since": {nil, "yesterday", "1969-12-31", "2026-01-01T12:00:00Z"},
		"labels": {[]string{"Time"}, []string{"value"}, []string{"a", "A"}, []string{""}}, "interval": {"1h"},
	} {
		for _, value := range values {
			view := hourlyView("1")
			view[key] = value
			reject("v", view, key)
		}
	}
	for expr, want := range map[string]string{
		"sum(":                               "parse error",
		"c[step()]":                          "range vector",
		"increase(c[5m])":                    "use [step()]",
		"max_over_time(rate(c[1h])[1d:1h])":  "use [step()]",
		"increase(c[range()])":               "time range",
		"c @ start()":                        "time range",
		"c @ end()":                          "time range",
		`{__name__=~"c|d"}`:                  "time range",
		"sum(topk(1, c))":                    "ORDER BY",
		"sort_desc(sum(c))":                  "ORDER BY",
		"bottomk(1, c)":                      "ORDER BY",
		"2 * (sum by (team, pod) (c) / 100)": `\"pod\", so add that to labels`,
	} {
		reject("v", hourlyView(expr, "team"), want)
	}
	many := map[string]any{}
	for i := range 100 {
		many[fmt.Sprint("v", i)] = hourlyView("1")
	}
	x.status("too many views", x.patch("a", map[string]any{"views": many}), "400")
	x.set("a", map[string]any{"views": map[string]any{"peak": hourlyView("max_over_time(sum(rate(c[5m]))[step():5m])")}})
}

func (x viewNode) checkStatements() {
	const day = " WHERE time >= '2026-03-01' AND time < '2026-03-02'"
	for _, c := range []struct{ token, zone, text, want string }{
		{text: "SELECT hour(time), * EXCLUDE (time) FROM USED" + day + " ORDER BY time, team", want: "[[0 60 <nil> x] [0 120 1 y] [1 60 <nil> x] [1 120 1 y]]"},
		{text: "SELECT sum(value) FROM main.used" + day, token: x.restricted, want: "[[120]]"},
		{text: "FROM used", token: x.only, want: "does not exist"},
		{text: "SELECT value FROM special" + day + " ORDER BY time", want: "[[<nil>] [+Inf]]"},
		{text: "FROM late", want: "[]"},
		{text: "FROM used WHERE time > '2026-03-02' AND time < '2026-03-01'", want: "[]"},
		{text: "FROM used WHERE time < '1900-01-01'", want: "[]"},
		{text: "SELECT max(time) FROM clock WHERE time > '2026-12-01'", want: "[[2026-12-24T11:00:00Z]]"},

		{text: "FROM undeclared" + day, want: `the label \"count\"`},
		{text: "FROM warns" + day, want: "fails on any warning"},
		{text: "FROM used" + day, zone: "Asia/Kolkata", want: "(+05:30); give the view a step of 15m"},
		{text: "FROM used WHERE time BETWEEN '2026-03-20' AND '2026-04-10'", zone: "Australia/Lord_Howe", want: "(+10:30)"},
		{text: "SELECT count(*) FROM used", want: "range_per_query"},
		{text: "SELECT count(*) FROM used, promql('sum_over_time(c[30d])', '2026-02-01', '2026-03-01', INTERVAL 1 MONTH) p(t)" + day, want: "[[8]]"},

		// These would exceed range_per_query if they evaluated the whole view.
		{text: "DESCRIBE used", want: "[label_count VARCHAR"},
		{text: "FROM used LIMIT 0", zone: "Asia/Kolkata", want: "[]"},
		{text: "EXPLAIN FROM clock LIMIT 24", want: "ViewExec: clock, rows from 2026-12-23T12:00:00"},
		{text: "EXPLAIN FROM (FROM clock ORDER BY time DESC LIMIT 25)", want: "ViewExec: clock, rows from 2026-12-16T12:00:00"},
		{text: "SELECT count(*) FROM used JOIN c USING (time, team) WHERE c.time BETWEEN '2026-03-01' AND '2026-03-02'", want: "[[4]]"},
		{text: "SELECT count(*) FROM used JOIN c USING (time, team) WHERE used.time BETWEEN '2026-03-01' AND '2026-03-02'", want: "[[4]]"},
		{text: "SELECT count(*) FROM exemplars e, used u WHERE e.time BETWEEN '2026-03-01' AND '2026-03-02' AND u.time = '2026-03-01'", want: "[[0]]"},

		{text: "SHOW TABLES", want: "[[b_bucket] [c] [clock] [exemplars] [late] [peak] [samples] [special] [undeclared] [used] [warns]]"},
		{text: "SELECT list(name ORDER BY position) FROM system.columns WHERE lower(table_name) = 'used'", want: "[[[time value label_count team]]]"},
		{text: "SELECT count(*) FROM information_schema.columns WHERE table_name = 'used'", want: "[[4]]"},
		{text: "SELECT count(*) FROM (FROM used" + day + "), information_schema.tables WHERE table_name = 'used'", want: "[[4]]"},
		{text: "FROM system.views WHERE name = 'clock'", token: x.restricted, want: "[[clock time() 1h 2026-01-01]]"},
		{text: "/* a comment */ CREATE OR REPLACE VIEW v AS SELECT 1", want: "tenant setting views"},
		{text: "DELETE FROM used WHERE host = 'h'", want: "it is a view"},
		{text: `DELETE FROM main."Used" WHERE host = 'h'`, want: "it is a view"},
		{text: "SELECT value FROM metric.used WHERE time BETWEEN '2026-03-01' AND '2026-03-02'", want: "[[7]]"},
	} {
		params := url.Values{}
		if c.zone != "" {
			params.Set("time_zone", c.zone)
		}
		if c.token == "" {
			c.token = x.whole
		}
		x.setClock(time.Date(2026, 12, 24, 12, 30, 0, 0, time.UTC))
		rows, err := x.rows(c.token, c.text, params)
		got := fmt.Sprint(rows)
		if err != nil {
			got = err.Error()
		}
		if isRows := strings.HasSuffix(c.want, "]"); isRows && got != c.want || !strings.Contains(got, c.want) {
			x.t.Errorf("%s:\n got %s\nwant %s", c.text, got, c.want)
		}
	}
}
