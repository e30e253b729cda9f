package e2e

import (
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"herringbone/internal/tier"
)

// DuckDB by itself returns wrong results for these statements.
func TestSQLAvoidsDuckDBDefects(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "")
	n.startReady()
	clocksGoBack := time.Date(2025, 10, 26, 1, 0, 0, 0, time.UTC) // In Berlin.
	var lines strings.Builder
	for minute := -360; minute <= 10; minute++ {
		fmt.Fprintf(&lines, "load one=%d %d\n", minute&1, clocksGoBack.Unix()+int64(minute)*60)
	}
	n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", lines.String())
	n.flush() // The file ends in the repeated hour.

	for condition, want := range map[string]int{
		"date_sub('day', time, TIMESTAMPTZ '2025-11-02 02:30:00+01') < 7": 29,
		"datesub('day', time, '2025-11-02 02:30:00+01') < 7":              29,
		"(1 IN ((SELECT max(1) WHERE value = 1), 1)) <> (value = 1)":      186,
	} {
		got := n.mustSQL("SELECT count(*) FROM load_one WHERE "+condition, "time_zone", "Europe/Berlin").Rows
		if fmt.Sprint(got[0][0]) != fmt.Sprint(want) {
			t.Errorf("%s selects %v rows, want %d", condition, got[0][0], want)
		}
	}
	if got, err := n.sql("SELECT to_hours(3000000)"); err == nil || !strings.Contains(err.Error(), "status 422") || !strings.Contains(err.Error(), "292 years") {
		t.Errorf("a long interval: got %s, %v", got, err)
	}
}

func TestPostgresPortSpeaksPostgreSQL(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := &clientNode{postgres: freeAddress(t)}
	n.runningNode = newNode(t, fmt.Sprintf("postgres: {listen: %q}", n.postgres))
	n.startReady()
	n.importText("load{host=\"web-1\"} 1\nload{host=\"web-2\"} 2\nload{host=\"db-1\"} 3\n")
	const text = "SELECT count(*) FILTER (WHERE host ~ '^web'), count(*) FILTER (WHERE host !~ 'db'), count(*) / 2 FROM load"
	c := connectPgx(t, n.dsn("default", ""))
	wantRows(t, c, "2|2|1", text)
	mustExecPg(t, c, "SET dialect = duckdb")
	wantRows(t, c, "0|3|1.5", text, pgx.QueryExecModeSimpleProtocol)

	configured := newClientNode(t, "dialect: duckdb", "")
	configured.startReady()
	wantRows(t, connectPgx(t, configured.dsn("default", "")), "1.5", "SELECT 3 / 2")
}

// TestPostgresFDW runs the examples for postgres_fdw.
func TestManualOnPostgresPort(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", "")
	n.startReady()
	n.importText("up{instance=\"a\"} 1\nnode_load1{instance=\"a\"} 2\n")
	page, err := os.ReadFile("../../docs/querying/postgresql.md")
	if err != nil {
		t.Fatal(err)
	}
	grafana := strings.NewReplacer(
		"$__timeGroupAlias(time, $__interval)", `floor(extract(epoch from time)/60)*60 AS "time"`,
		"$__timeFilter(time)", "time BETWEEN '2026-01-02T03:00:00Z' AND '2126-01-02T03:00:00Z'")
	examples := regexp.MustCompile("-c \"(SELECT [^\"]+)\"|```text\n(SELECT [^`]+)```").FindAllSubmatch(page, -1)
	if len(examples) != 2 {
		t.Fatalf("found %d examples, want those for psql and Grafana", len(examples))
	}
	c := connectPgx(t, n.dsn("default", ""))
	for _, example := range examples {
		text := grafana.Replace(string(example[1]) + string(example[2]))
		if got, err := pgRows(t.Context(), c, text); err != nil || !strings.Contains(got, "|a|") {
			t.Errorf("%s: got %q, %v, want the row of instance a", text, got, err)
		}
	}
}
