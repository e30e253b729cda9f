package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

func TestPromQLInSQL(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", "limits: {concurrent_queries: 1}") // A second admission would wait forever.
	n.startReady()
	n.writeCPU()
	c := connectPgx(t, n.dsn("", ""))
	const times = "'2026-01-02 03:00:00', '2026-01-02 03:02:00'"

	var want []string
	var body struct {
		Data struct {
			Result []struct {
				Metric map[string]string
				Values [][2]any
			}
		}
	}
	text := n.mustDo(http.MethodGet, "/api/v1/query_range?start=2026-01-02T03:00:00Z&end=2026-01-02T03:02:00Z&step=20s&query="+url.QueryEscape("rate(cpu[1m10s])"), "", "")
	if err := json.Unmarshal([]byte(text), &body); err != nil || len(body.Data.Result) != 2 {
		t.Fatalf("%s, %v", text, err)
	}
	for _, s := range body.Data.Result {
		for _, p := range s.Values {
			want = append(want, fmt.Sprintf("%s|%d|%s", s.Metric["host"], int64(p[0].(float64)), p[1]))
		}
	}
	wantRows(t, c, strings.Join(want, ";"), "SELECT labels['host'], epoch(time)::bigint, value FROM promql('rate(cpu[1m10s])', "+times+", '20s') ORDER BY 1, 2")

	wantRows(t, c, "0|100;2|104", `SELECT cpu.value, p.value FROM cpu JOIN promql($1, $2::timestamptz, $2::timestamptz + INTERVAL 1 MINUTE, $3::interval) p USING (time)
		WHERE host = $4 ORDER BY time`, "sum(cpu)", firstSample, time.Minute, "a")
	wantRows(t, c, "3", "SELECT promql.value + b.value FROM promql('1', now(), now(), '1m'), promql('vector(2)', now(), now(), INTERVAL 1 HOUR) b")
	wantRows(t, c, "2", "SELECT count(*) FROM promql($1, $2, $3, $4)", "1", firstSample, firstSample.Add(time.Minute), time.Minute)
	wantRows(t, c, "0", "SELECT count(*) FROM promql('nothing', "+times+", '1m')")
	if _, err := n.sql("FROM promql($e, "+times+", $s)", "params", `{"e":"cpu","s":"1h30m"}`); err != nil {
		t.Error(err)
	}

	checkPromQLBuckets(t, n, c)
	checkHistogramRecipes(t, n, c)

	for call, message := range map[string]string{
		"promql('rate(', " + times + ", '1m')":        "parse error",
		"promql('rate(', now(), now(), '1m') LIMIT 0": "parse error",
		"promql('cpu[1m]', " + times + ", '1m')":      "range vector",
		"promql('cpu', " + times + ", '1ms')":         "11000 steps",
		"promql('cpu', " + times + ", '0s')":          "step must be",
		"promql('cpu', 'yesterday?', now(), '1m')":    "finite timestamps",
		"promql('cpu', now(), '2020-01-01', '1m')":    "before start",
		"promql('1', now(), '2500-01-01', '1 year')":  "1678 to 2261",
		"promql('1', '1600-01-01', now(), '1 year')":  "1678 to 2261",
		"promql('cpu')": "expected promql(",
		"cpu, promql('cpu', cpu.time, cpu.time, '1m')": "do not refer to columns",

		"promql_buckets('cpu')":                      "expected promql_buckets(",
		"promql_buckets('cpu', " + times + ", '0s')": "promql_buckets: step must be",
		"promql_buckets('cpu', " + times + ", '1m')": "no native histograms",
	} {
		_, err := n.sql("FROM " + call)
		if err == nil || !strings.Contains(err.Error(), "status 400") || !strings.Contains(err.Error(), message) {
			t.Errorf("%s: got %v, want status 400 with %q", call, err, message)
		}
	}
}

func checkPromQLBuckets(t *testing.T, n *clientNode, c *pgx.Conn) {
	at := firstSample.UnixMilli()
	exponential := &histogram.FloatHistogram{
		Count: 10.5, Sum: 7, ZeroThreshold: 0.25, ZeroCount: 2,
		NegativeSpans: []histogram.Span{{Offset: 1, Length: 1}}, NegativeBuckets: []float64{1},
		PositiveSpans: []histogram.Span{{Length: 3}}, PositiveBuckets: []float64{3, 0, 4.5},
	}
	custom := &histogram.Histogram{
		Schema: histogram.CustomBucketsSchema, Count: 6, CustomValues: []float64{-1, 5},
		PositiveSpans: []histogram.Span{{Length: 3}}, PositiveBuckets: []int64{1, 1, 1},
	}
	n.mustSend(protocolTwo, []sent{
		{labels: labels.FromStrings("__name__", "h", "kind", "exponential"), points: []point{{t: at, fh: exponential}}},
		{labels: labels.FromStrings("__name__", "h", "kind", "custom"), points: []point{{t: at, h: custom}}},
		{labels: labels.FromStrings("__name__", "h", "kind", "empty"), points: []point{{t: at, h: &histogram.Histogram{}}}},
		{labels: labels.FromStrings("__name__", "h", "kind", "float"), points: []point{floatPoint(at, 1)}},
	})
	const buckets = "SELECT lower, upper, promql_buckets.count FROM PromQL_Buckets($1, $2, $2, '1m') ORDER BY lower"
	wantRows(t, c, "-2|-1|1;-0.25|0.25|2;0.5|1|3;2|4|4.5", buckets, `h{kind="exponential"}`, firstSample)
	wantRows(t, c, "-Inf|-1|1;-1|5|2;5|+Inf|3", buckets, `h{kind="custom"}`, firstSample)
	wantRows(t, c, "", buckets, `h{kind="empty"}`, firstSample)
	wantRows(t, c, "", buckets, `nothing`, firstSample)
	wantRows(t, c, "custom|0|6|6;custom|1|6|6;exponential|0|10.5|10.5;exponential|1|10.5|10.5", `SELECT labels['kind'], minute(time), p.count, sum(b.count)
		FROM promql_buckets('h', $1, $2, '1m') b JOIN promql('h', $1, $2, '1m') p USING (time, labels) GROUP BY ALL ORDER BY ALL`,
		firstSample, firstSample.Add(time.Minute))

	// The result has several batches, and the histograms are not in all of them.
	const mixed = "SELECT count(value), sum(value), count(count), sum(count), sum(sum) FROM promql($1, $2, $3, '10ms')"
	end := firstSample.Add(100*time.Second - time.Millisecond)
	wantRows(t, c, "10000|10000|30000|165000|70000", mixed, "h", firstSample, end)
	wantRows(t, c, "10000|10000|0|<nil>|<nil>", mixed, `h{kind="float"}`, firstSample, end)

	all := n.mustSQL("FROM promql_buckets('h', '2026-01-02 03:00:00', '2026-01-02 03:00:00', '1m')")
	if len(all.Rows) != 7 || len(all.Rows[0]) != 5 {
		t.Errorf("over HTTP: got %v, want 7 rows with 5 columns", all.Rows)
	}
}

// checkHistogramRecipes runs the recipes that TestDocuments cannot, because a node's own metrics have no native histograms.
func checkHistogramRecipes(t *testing.T, n *clientNode, c *pgx.Conn) {
	s := sent{labels: labels.FromStrings("__name__", "rpc_duration_seconds", "job", "api")}
	from := time.Now().Add(-2 * time.Hour)
	for i := range 125 { // Each minute, 3 requests take up to 1 second, and 1 takes up to 2.
		minutes := float64(i)
		s.points = append(s.points, point{t: from.Add(time.Duration(i) * time.Minute).UnixMilli(), fh: &histogram.FloatHistogram{
			Count: 4 * minutes, PositiveSpans: []histogram.Span{{Length: 2}}, PositiveBuckets: []float64{3 * minutes, minutes},
		}})
	}
	n.mustSend(protocolTwo, []sent{s})
	var recipes []string
	for _, b := range docBlocks(t) {
		if strings.HasSuffix(b.file, "sql-recipes.md") && strings.Contains(b.text, "rpc_duration_seconds") {
			recipes = append(recipes, strings.TrimSuffix(b.text, ";\n"))
		}
	}
	if len(recipes) != 2 {
		t.Fatalf("found %d recipes, want 2", len(recipes))
	}
	wantRows(t, c, "api|1.945|13", "SELECT job, round(p99, 3), count(*) FROM ("+recipes[0]+") GROUP BY ALL") // 2 to the power of 0.96.
	wantRows(t, c, "0.5|1|180|75|75;1|2|60|25|100", recipes[1])
}
