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

// sqlWarnings returns the Warning headers for a statement that may read only the series of some selectors.
func (s *server) sqlWarnings(statement string, selectors ...string) string {
	s.t.Helper()
	res, err := s.client.Get(s.url("/api/v1/sql?" + url.Values{"query": {statement}, "extra_filters[]": selectors}.Encode()))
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
		a, err := n.sqlRows(`SELECT count(*), (SELECT count(*) FROM "m@5m") FROM m`)
		if err == nil && fmt.Sprint(a.Rows) != "[[2 1]]" {
			err = fmt.Errorf("got %v", a.Rows)
		}
		if err != nil {
			return err
		}
		// The late sample below makes these rows outdated.
		got := n.sqlWarnings(`FROM "m@5m"`, `{team="kept"}`) +
			n.sqlWarnings(`FROM "m@5m" WHERE team = 'kept'`) +
			n.sqlWarnings(`FROM "m@1h"`) +
			n.sqlWarnings(`SELECT increase, first, last FROM "m@1h"`) +
			n.sqlWarnings(`SELECT max - min AS increase FROM "m@1h" ORDER BY increase`)
		if got != "" {
			return fmt.Errorf("complete rows have the warnings %q", got)
		}
		return nil
	})
	write(old.Add(time.Minute)) // The period now has raw and dropped samples of one series.
	for _, replica := range cluster.replicas() {
		replica.flush()
	}
	write(time.Now())
	checkWarningConditions(t, n)
	checkWarningProtocols(t, n)
}

const droppedWarning = "use promql(), which reads all resolutions"

// checkedWarnings repeats a statement while its check for dropped samples times out, as it can on a busy machine.
func checkedWarnings(t *testing.T, run func() string) (warnings string) {
	t.Helper()
	await(t, "the check for dropped samples to finish", 5*time.Minute, func() error {
		warnings = run()
		if strings.Contains(warnings, "downsampled data was slow or unavailable") {
			return errors.New(warnings)
		}
		return nil
	})
	return warnings
}

func checkWarningConditions(t *testing.T, n *clientNode) {
	const increase, fixed = "use promql() with increase()", "use [step()]"
	check := func(want, statement string, selectors ...string) {
		t.Helper()
		got := checkedWarnings(t, func() string { return n.sqlWarnings(statement, selectors...) })
		if !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s %v: got the warnings %q, want %q", statement, selectors, got, want)
		}
	}
	check(droppedWarning, "FROM m")
	check(droppedWarning, "SELECT count(*) FROM samples")
	check(droppedWarning, "FROM m WHERE team = 'dropped' AND time::date = '2024-03-10'")
	check(droppedWarning, "FROM m ORDER BY time LIMIT 1")
	check(droppedWarning, "FROM m ORDER BY time DESC LIMIT 100")
	check(`may lack rows`, `FROM "m@5m"`)
	check(`may lack rows`, `FROM "m@5m"`, `{team=~"dropped|kept"}`)
	check(`may lack rows`, `FROM "m@5m" WHERE time = '2024-03-10 12:00:00'`)
	check("", `FROM "m@5m" WHERE time > '2024-03-11'`)
	check("", "FROM m ORDER BY time DESC LIMIT 1")
	check("", "FROM m WHERE team <> 'dropped'")
	check("", "FROM m WHERE time::date IN ('2024-03-09', '2024-03-11')")
	check("", "DESCRIBE m")

	check(droppedWarning, "FROM m", `{team="dropped"}`)
	check(droppedWarning, "FROM m", `{team="kept"}`, `{team=~"d.*",a=""}`)
	check("", "FROM m", `{team="kept"}`)
	check("", "FROM m WHERE team = 'dropped'", `{team="kept"}`)
	check("", "FROM samples", `{team="kept"}`, `{team=~"r.*",a=""}`)

	check(increase, `SELECT sum(Increase) FROM (FROM "m@1h")`)
	check(increase, `SELECT sum(increase), first(min, time), last(max, time) FROM "m@1h"`)
	check(`may lack rows`, `FROM "m@1h"`)
	check(increase, `SELECT sum(increase) AS increase FROM "m@1h" ORDER BY increase`)

	const months = "', '2024-03-01', '2024-05-01', INTERVAL 1 MONTH)"
	check(fixed, "FROM promql('increase(m[30d])"+months)
	check(fixed, "FROM promql_buckets('last_over_time(h[1d:1h])"+months)
	check("", "FROM promql('increase(m[step()]) + increase(m[23h]) + increase(m[range()] @ end())"+months)
	check("", "FROM promql('increase(m[30d])', '2024-03-01', '2024-05-01', INTERVAL 1 DAY)")
	check(fixed, "FROM promql('increase(m[30d])', '2024-04-01', '2024-04-01', INTERVAL 1 MONTH)")
	check(fixed, "FROM promql('increase(m[30d])', '2024-08-01', '2024-09-01', '1 month')")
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
		"SELECT * FROM m", "COPY (SELECT * FROM m) TO STDOUT", "BEGIN; DECLARE c CURSOR FOR SELECT * FROM m; FETCH 1 FROM c; FETCH 1 FROM c; COMMIT",
	} {
		got := checkedWarnings(t, func() string {
			notices = ""
			if err := c.Exec(t.Context(), script).Close(); err != nil {
				t.Fatalf("%s: %v", script, err)
			}
			return notices
		})
		if strings.Count(got, droppedWarning) != 1 {
			t.Errorf("%s: got the notices %q", script, got)
		}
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

	if got := checkedWarnings(t, func() string { return flightWarnings(t, n, "FROM m") }); !strings.Contains(got, droppedWarning) {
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
