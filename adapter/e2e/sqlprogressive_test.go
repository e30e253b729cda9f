package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"herringbone/internal/tier"
)

// TestSQLProgressiveSubqueriesAndStreams compares each result with the one that progressive=false gives.
func TestSQLProgressiveSubqueriesAndStreams(t *testing.T) {
	tier.In(t, tier.Load)
	t.Parallel()
	n := newNode(t, "influx: {skip_single_field: true}\ncompaction: {enabled: false}\nsql: {max_rows: 130000}")
	n.startReady()
	write := func(from, count, value int) {
		var lines strings.Builder
		for i := from; i < from+count; i++ {
			fmt.Fprintf(&lines, "m,host=h%d value=%d %d\n", i%4, value+i, firstSample.UnixMilli()+int64(i/2))
		}
		n.mustDo(http.MethodPost, "/write?precision=ms", "text/plain", lines.String())
	}
	// Both large files exceed the first window. The small one overwrites samples across their border.
	for _, file := range [][3]int{{0, 110_000, 0}, {110_000, 110_000, 0}, {109_990, 20, 7}} {
		write(file[0], file[1], file[2])
		n.flush()
	}
	write(219_998, 4, 9)

	const streams, stops, whole = "ProgressiveEvalExec: streaming", "step 1 of", "no progressive evaluation"
	for text, plan := range map[string]string{
		"SELECT avg(value) FROM (SELECT value FROM m WHERE host = 'h1' ORDER BY time DESC LIMIT 5)":                           stops,
		"WITH l AS (FROM m ORDER BY time, host LIMIT 3) SELECT a.value, b.value FROM l a, l b ORDER BY ALL":                   stops,
		"SELECT count(*), min(value) FROM (FROM m WHERE value < 50 ORDER BY time DESC, host LIMIT 5)":                         stops,
		"SELECT sum(v) FROM (SELECT host, last(value, time) AS v FROM m GROUP BY host)":                                       stops,
		"SELECT (SELECT value FROM m WHERE host = h ORDER BY time DESC LIMIT 1) FROM (VALUES ('h0'), ('h3')) t(h) ORDER BY 1": "ProgressiveEvalExec",
		"SELECT count(*), min(value) FROM ((FROM m ORDER BY time DESC, host) LIMIT 3 OFFSET 30)":                              whole,
		"FROM ((SELECT host, last(value, time) FROM m GROUP BY host) ORDER BY count(*), host LIMIT 1)":                        whole,
		"SELECT min(value) FROM (FROM m ORDER BY time DESC, host LIMIT 3 OFFSET 30) ORDER BY 1 LIMIT 1":                       stops,
		"SELECT count(*) FROM m WHERE value > (SELECT value FROM m WHERE host = 'h1' ORDER BY time LIMIT 1)":                  whole,
		"SELECT time, value FROM m WHERE value % 2 = 0 ORDER BY time, host":                                                   streams,
		"SELECT time, value FROM m WHERE value % 2 = 1 ORDER BY time DESC, host":                                              streams,
		"SELECT time, value FROM m WHERE value > 219990 ORDER BY time, host":                                                  streams,
		"SELECT time, value FROM m WHERE value < 9 ORDER BY time, host OFFSET 2":                                              whole,
	} {
		got, err := n.sql(text, "format", "csv")
		want, wantErr := n.sql(text, "format", "csv", "progressive", "false")
		if err != nil || wantErr != nil || !bytes.Equal(got, want) {
			t.Errorf("%s:\n got %.200q, %v\nwant %.200q, %v", text, got, err, want, wantErr)
		}
		if explained, err := n.sql("EXPLAIN "+text, "format", "csv"); err != nil || !strings.Contains(string(explained), plan) {
			t.Errorf("the plan of %s does not contain %q: %v\n%s", text, plan, err, explained)
		}
	}
	// The probe must not compute a column that the statement does not use. This one fails if it is computed.
	for _, text := range []string{
		"SELECT avg(value) FROM (SELECT value, host::INTEGER AS unused FROM m ORDER BY time DESC LIMIT 2)",
		"SELECT sum(v) FROM (SELECT host, last(value, time) AS v FROM m GROUP BY host)",
	} {
		if plan, err := n.sql("EXPLAIN ANALYZE "+text, "format", "csv"); err != nil || !strings.Contains(string(plan), "ProgressiveEvalExec") || strings.Contains(string(plan), "files=3 of 3") {
			t.Errorf("%s does not stop early: %v\n%s", text, err, plan)
		}
	}
	if plan, err := n.sql("EXPLAIN SELECT avg(value) + ? FROM (FROM m WHERE host = ? ORDER BY time DESC LIMIT ?)", "params", `[1, "h1", 5]`); !strings.Contains(string(plan), stops) {
		t.Errorf("a subquery with parameters is not evaluated progressively: %v\n%s", err, plan)
	}
	if got, err := n.sql("SELECT max(value) + ? AS v FROM (FROM m WHERE host = ? ORDER BY time DESC LIMIT ?)", "params", `[1, "h1", 5]`, "format", "csv"); string(got) != "v\r\n220011\r\n" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := n.sql("SELECT time FROM m ORDER BY time", "format", "arrow"); err == nil {
		t.Error("sql.max_rows does not apply to the windows together")
	}
}
