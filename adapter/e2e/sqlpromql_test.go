package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
)

func TestPromQLInSQL(t *testing.T) {
	tier.In(t, tier.CI)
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
	} {
		_, err := n.sql("FROM " + call)
		if err == nil || !strings.Contains(err.Error(), "status 400") || !strings.Contains(err.Error(), message) {
			t.Errorf("%s: got %v, want status 400 with %q", call, err, message)
		}
	}
}
