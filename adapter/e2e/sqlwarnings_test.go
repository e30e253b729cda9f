package e2e

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"google.golang.org/grpc/credentials/insecure"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// sqlWarnings returns the Warning headers for a statement.
func (s *server) sqlWarnings(statement string) string {
	s.t.Helper()
	res, err := s.client.Get(s.url("/api/v1/sql?" + url.Values{"query": {statement}}.Encode()))
	if err != nil {
		s.t.Fatal(err)
	}
	defer res.Body.Close()
	if body, err := io.ReadAll(res.Body); err != nil || res.StatusCode != http.StatusOK {
		s.t.Fatalf("%s: %s, %v", statement, body, err)
	}
	return strings.Join(res.Header.Values("Warning"), "\n")
}

func (n *runningNode) appendConfig(text string) {
	old, err := os.ReadFile(n.config)
	if err == nil {
		err = os.WriteFile(n.config, append(old, text...), 0o600)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

// The query node of two shards has neither written nor dropped any of the samples.
func TestSQLWarnings(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	cluster := newShardedCluster(t, storagetest.Database(t), 2, 2)
	for _, n := range cluster.nodes() {
		n.appendConfig(calmConfig + `retention: {delay: 0s}
downsampling:
  - {match: '{team="dropped"}', resolution: 1h, after: 1d, keep_samples: false}
  - {match: '{team="kept"}', resolution: 5m, after: 1d}
`)
	}
	n := &clientNode{cluster.queryNode, freeAddress(t), freeAddress(t)}
	n.appendConfig(fmt.Sprintf("postgres: {listen: %q}\nflight: {listen: %q}\n", n.postgres, n.flight))
	cluster.start(adapterBinary)
	writer, old := cluster.shards[0][0], time.Date(2024, 3, 10, 12, 0, 0, 0, time.UTC)
	write := func(at time.Time) {
		for _, team := range []string{"dropped", "kept", "raw"} {
			writer.importText(fmt.Sprintf("m{team=%q} 1 %d\n", team, at.UnixMilli()))
		}
	}
	write(old)
	await(t, "samples to be dropped", time.Minute, func() error {
		for _, replica := range cluster.replicas() {
			replica.flush()
			_, _ = replica.do(http.MethodPost, "/-/compact", "", nil) // Only the result matters, not which node compacts.
		}
		a, err := n.sqlRows("SELECT count(DISTINCT kind) FROM system.files WHERE kind <> 'samples'")
		if err == nil && fmt.Sprint(a.Rows) != "[[2]]" {
			err = fmt.Errorf("got %v kinds of aggregates", a.Rows)
		}
		return err
	})
	write(old.Add(time.Minute)) // The period now has raw and dropped samples of one series.
	for _, replica := range cluster.replicas() {
		replica.flush()
	}
	write(time.Now())
	checkDroppedSamples(t, n)
	checkWarningConditions(t, n)
	checkWarningProtocols(t, n)
}

// checkDroppedSamples expects three samples of each team: one that was downsampled, a late one, and one in the memory of a shard.
func checkDroppedSamples(t *testing.T, n *clientNode) {
	const dropped, coarser = `dropped raw samples of table`, `query the table \"m@1h\" instead`
	check := func(want, statement string, selectors ...string) {
		t.Helper()
		body, err := n.get("/api/v1/sql?" + url.Values{"query": {statement}, "extra_filters[]": selectors, "format": {"jsonl"}}.Encode())
		if got := fmt.Sprint(string(body), err); !strings.Contains(got, want) {
			t.Errorf("%s %v: got %s, want %s", statement, selectors, got, want)
		}
	}
	const raw, fine = "SELECT count(*) AS n FROM m", `SELECT sum(count)::int AS n FROM "m@5m"`
	check(dropped, raw)
	check(dropped, "SELECT count(*) FROM samples")
	check(dropped, raw, `{team="dropped"}`)
	check(dropped, raw, `{team="kept"}`, `{team=~"d.*",a=""}`)
	check(dropped, "FROM m ORDER BY time DESC LIMIT 100")
	check(`{"n":3}`, "SELECT count(*) AS n FROM (FROM m ORDER BY time DESC LIMIT 3)")
	check(`{"n":6}`, raw+" WHERE team <> 'dropped'")
	check(`{"n":0}`, raw+" WHERE team = 'dropped'", `{team="kept"}`)
	check(`{"n":6}`, raw, `{team="kept"}`, `{team=~"r.*",a=""}`)

	check(`{"n":9}`, `SELECT sum(count)::int AS n FROM "m@1h"`)
	check(coarser, fine)
	check(coarser, fine, `{team=~"dropped|kept"}`)
	check(`{"n":3}`, fine+" WHERE time > '2024-03-11'")
	check(`{"n":3}`, fine, `{team="kept"}`)
	check(`{"n":6}`, fine, `{team="kept"}`, `{team=~"r.*",a=""}`)
}

// fixedWindow is a statement with a warning, and useStep is a part of that.
const (
	fixedWindow = "SELECT * FROM promql('increase(m[30d])', '2025-03-01', '2025-05-01', INTERVAL 1 MONTH)"
	useStep     = "use [step()]"
)

func checkWarningConditions(t *testing.T, n *clientNode) {
	check := func(want, statement string) {
		t.Helper()
		if got := n.sqlWarnings(statement); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: got the warnings %q, want %q", statement, got, want)
		}
	}
	const months = "', '2024-03-01', '2024-05-01', INTERVAL 1 MONTH)"
	check(useStep, "FROM promql('increase(m[30d])"+months)
	check(useStep, "FROM promql_buckets('last_over_time(h[1d:1h])"+months)
	check("", "FROM promql('increase(m[step()]) + increase(m[23h]) + increase(m[range()] @ end())"+months)
	check("", "FROM promql('increase(m[30d])', '2024-03-01', '2024-05-01', INTERVAL 1 DAY)")
	check(useStep, "FROM promql('increase(m[30d])', '2024-04-01', '2024-04-01', INTERVAL 1 MONTH)")
	check(useStep, "FROM promql('increase(m[30d])', '2024-08-01', '2024-09-01', '1 month')")
	check("", "FROM promql('increase(m[step()])', '2024-04-01', '2024-04-01', INTERVAL 1 MONTH)")

	check("day 28 or later in the session's time zone, UTC", "FROM promql('1', '2026-03-01T00:00:00+01:00', '2026-06-01', INTERVAL 1 MONTH)")
	check("", "FROM promql('1', '2026-02-27', '2026-06-01', INTERVAL 1 MONTH)")
	check("", "FROM promql('1', '2026-02-28', '2026-06-01', INTERVAL 1 DAY)")
}

func checkWarningProtocols(t *testing.T, n *clientNode) {
	config, err := pgconn.ParseConfig(n.dsn("", ""))
	if err != nil {
		t.Fatal(err)
	}
	var notices string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { notices += n.Message }
	c, err := pgconn.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(t.Context()) }()
	for _, script := range []string{
		"%s", "COPY (%s) TO STDOUT", "BEGIN; DECLARE c CURSOR FOR %s; FETCH 1 FROM c; FETCH 1 FROM c; COMMIT",
	} {
		notices = ""
		if err := c.Exec(t.Context(), fmt.Sprintf(script, fixedWindow)).Close(); err != nil || strings.Count(notices, useStep) != 1 {
			t.Errorf("%s: got the notices %q, and the error %v", script, notices, err)
		}
		if err := c.Exec(t.Context(), fmt.Sprintf(script, "SELECT * FROM m")).Close(); !strings.Contains(fmt.Sprint(err), "dropped raw samples") {
			t.Errorf("%s: got the error %v for dropped samples", script, err)
		}
	}
	if err := c.Exec(t.Context(), "ROLLBACK").Close(); err != nil {
		t.Fatal(err)
	}

	for _, tt := range []struct{ zone, expr, start, step, want string }{
		{"America/New_York", "1", "2026-03-01T00:00:00Z", "1 month", "time zone, America/New_York"},
		{"Europe/Berlin", "1", "2026-03-01", "1 month", ""},
		{"Europe/Berlin", "1", "2026-03-01T00:00:00Z", "1 month", "do not start at midnight"},
		{"Europe/Berlin", "1", "2026-02-28T23:00:00Z", "1 month", ""},
		{"Europe/Berlin", "increase(m[1d])", "2026-03-01", "1 day", "use [step()]"},
	} {
		notices = ""
		script := fmt.Sprintf("SET TIME ZONE '%s'; SELECT * FROM promql('%s', '%s', '2026-04-01', '%s')", tt.zone, tt.expr, tt.start, tt.step)
		if err := c.Exec(t.Context(), script).Close(); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(notices, tt.want) || tt.want == "" && notices != "" {
			t.Errorf("%s: got the notices %q, want %q", script, notices, tt.want)
		}
	}

	if got := flightWarnings(t, n, fixedWindow); !strings.Contains(got, useStep) {
		t.Errorf("Flight SQL: got the warnings %s", got)
	}
}

func flightWarnings(t *testing.T, n *clientNode, statement string) string {
	f := connectFlight(t, n, insecure.NewCredentials())
	info, err := f.Execute(t.Context(), statement)
	if err != nil {
		t.Fatal(err)
	}
	stream, err := f.Client.Client.DoGet(t.Context(), info.Endpoint[0].Ticket)
	for err == nil {
		_, err = stream.Recv()
	}
	if !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	return fmt.Sprint(stream.Trailer().Get("warning"))
}
