package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"herringbone/internal/tier"
)

// A node with default settings replays its WAL, flushes and serves queries on the smallest machine and on a very large one.
func TestAnyNumberOfCores(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const window = "SELECT count(d) FROM (SELECT lag(i) OVER (PARTITION BY i % 1000 ORDER BY i) AS d FROM range(3000000) t(i))"
	for _, c := range []struct {
		name, config string
		cores        int
	}{
		{name: "one", cores: 1},
		{name: "many", cores: 384},
		{name: "many with little memory", cores: 384, config: "limits: {sql_memory_per_query: 64MiB}"},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNode(t, c.config)
			n.binary, n.args = "env", append([]string{fmt.Sprint("GOMAXPROCS=", c.cores), n.binary}, n.args...)
			n.startReady()
			for i := range 3 {
				at := firstSample.Unix() + int64(i)
				n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", fmt.Sprintf("load,host=a one=1 %d\nload,host=b one=2 %[1]d", at))
				if i < 2 {
					n.flush()
				}
			}
			n.process.kill()
			n.startReady()
			for statement, want := range map[string]string{window: "[[2999000]]", "SELECT sum(value)::INT FROM load_one": "[[9]]"} {
				if got := fmt.Sprint(n.mustSQL(statement).Rows); got != want {
					t.Errorf("%s: got %s, want %s", statement, got, want)
				}
			}
			query := fmt.Sprint("/api/v1/query?query=sum(sum_over_time(load_one[1m]))&time=", firstSample.Unix()+10)
			if got := n.mustDo(http.MethodGet, query, "", ""); !strings.Contains(got, `"9"`) {
				t.Errorf("PromQL returned %s, want 9", got)
			}
		})
	}
}

// The depths are those of docs/reference/limits.md.
func TestSQLNestingDepth(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", "")
	n.startReady()
	n.writeCPU()
	nested := func(levels int) string {
		return "SELECT count(*) FROM cpu WHERE " + strings.Repeat("(", levels) + "host = 'a'" + strings.Repeat(" OR value < 0)", levels)
	}
	if got := fmt.Sprint(n.mustSQL(nested(950)).Rows); got != "[[8]]" {
		t.Errorf("950 levels: got %s, want 8 rows", got)
	}
	if _, err := n.sql(nested(1050)); err == nil || !strings.Contains(err.Error(), "status 400") || !strings.Contains(err.Error(), "nested too deeply") {
		t.Errorf("1,050 levels: %v", err)
	}
	c := connectPgx(t, n.dsn("default", "")+"&default_query_exec_mode=simple_protocol")
	// Planning takes seconds of CPU time, which a worker gets slowly while other tests run.
	if _, err := c.Exec(t.Context(), "SET statement_timeout = '10min'"); err != nil {
		t.Fatal(err)
	}
	wantRows(t, c, "0"+strings.Repeat(",a", 50), "SELECT value::text"+strings.Repeat(" || ',' || host", 50)+" AS line FROM cpu WHERE value = 0")
}
