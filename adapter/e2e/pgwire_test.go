package e2e

import (
	"context"
	"crypto/tls"
	dbsql "database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/lib/pq"
	"golang.org/x/crypto/bcrypt"

	"herringbone/adapter/server/servertest"
	"herringbone/internal/tier"
)

// clientNode is a node that listens for the database protocols.
type clientNode struct {
	*runningNode
	postgres, flight string
}

// firstSample is the time of the samples that writeCPU writes first.
var firstSample = time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)

// slowQuery does not finish within a test.
const slowQuery = "SELECT max(hash(a.range + b.range)) FROM range(9999999) a, range(9999999) b"

// newClientNode starts a node. postgres is further keys of that block.
func newClientNode(t testing.TB, postgres, config string, args ...string) *clientNode {
	n := &clientNode{postgres: freeAddress(t), flight: freeAddress(t)}
	n.runningNode = newNode(t, fmt.Sprintf("postgres: {listen: %q, %s}\nflight: {listen: %q}\ninflux: {skip_single_field: true}\n%s", n.postgres, postgres, n.flight, config))
	n.args = append(n.args, args...)
	return n
}

// writeCPU writes four samples per host, 30 seconds apart, on each of two days. Each day is in its own file.
func (n *clientNode) writeCPU() {
	for day := range 2 {
		var lines strings.Builder
		for i := range 4 {
			at := firstSample.AddDate(0, 0, day).Add(time.Duration(i) * 30 * time.Second).UnixNano()
			fmt.Fprintf(&lines, "cpu,host=a,dc=eu value=%d %d\ncpu,host=b value=%d %[2]d\n", 4*day+i, at, 100+4*day+i)
		}
		n.mustDo(http.MethodPost, "/write?precision=ns", "text/plain", lines.String())
		n.flush()
	}
}

func (n *clientNode) dsn(database, password string) string {
	return fmt.Sprintf("postgres://reader:%s@%s/%s?sslmode=disable", password, n.postgres, database)
}

func connectPgx(t testing.TB, dsn string) *pgx.Conn {
	t.Helper()
	c, err := pgx.Connect(t.Context(), dsn)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(context.Background()) })
	return c
}

// pgRows returns a result as text, with | between values and ; between rows.
func pgRows(ctx context.Context, c *pgx.Conn, text string, args ...any) (string, error) {
	rows, _ := c.Query(ctx, text, args...)
	list, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (string, error) {
		values, err := row.Values()
		cells := make([]string, len(values))
		for i, v := range values {
			switch typed := v.(type) {
			case time.Time:
				v = typed.UTC().Format(time.RFC3339Nano)
			case driver.Valuer:
				v, _ = typed.Value()
			}
			cells[i] = fmt.Sprint(v)
		}
		return strings.Join(cells, "|"), err
	})
	return strings.Join(list, ";"), err
}

func wantRows(t *testing.T, c *pgx.Conn, want, text string, args ...any) {
	t.Helper()
	if got, err := pgRows(t.Context(), c, text, args...); err != nil || got != want {
		t.Errorf("%s %v:\n got %q, %v\nwant %q", text, args, got, err, want)
	}
}

func wantState(t *testing.T, err error, want string) {
	t.Helper()
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Code != want {
		t.Errorf("got %v, want SQLSTATE %s", err, want)
	}
}

// awaitSlowQuery waits until slowQuery is running, or has ended.
func awaitSlowQuery(t *testing.T, s *server, running bool) {
	t.Helper()
	await(t, "the list of active queries", time.Minute, func() error {
		if text := s.mustDo(http.MethodGet, "/api/v1/status/active_queries", "", ""); strings.Contains(text, "range(9999999)") != running {
			return errors.New(text)
		}
		return nil
	})
}

// inBackground runs a statement and delivers its error.
func inBackground(t *testing.T, c *pgx.Conn, text string) <-chan error {
	done := make(chan error, 1)
	go func() { _, err := c.Exec(t.Context(), text); done <- err }()
	return done
}

func TestPgwire(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	n := newClientNode(t, "", "sql: {timeout: 5m}")
	n.startReady()
	n.writeCPU()
	// The parts share one node, so their order is fixed. The first two count tables and files, which later parts add.
	for _, part := range []struct {
		name string
		test func(*testing.T, *clientNode)
	}{
		{"types", pgTypes}, {"declared types", pgDeclaredTypes},
		{"parameters", pgParameters}, {"errors", pgErrors}, {"session", pgSession}, {"cancel", pgCancel},
		{"libpq", pgLibPQ}, {"portals", pgPortals}, {"limits", pgLimits}, {"cursors", pgCursors},
		{"DuckDB types", pgDuckDBTypes}, {"parameter types", pgParameterTypes}, {"added functions", pgAddedFunctions},
		{"notices", pgNotices}, {"released results", pgReleasedResults}, {"new label", pgNewLabel}, {"dialects", pgDialects},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(t, n) })
	}
	idle := connectPgx(t, n.dsn("", ""))
	n.process.stop()
	_, err := idle.PgConn().ReceiveMessage(t.Context())
	wantState(t, err, "57P01")
}

func TestPgwireListsMetricsThatDifferInCase(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newClientNode(t, "", "")
	n.startReady()
	n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", "A_b value=1 1767322800\na_b value=2 1767322800\naxb value=3 1767322800")
	c := connectPgx(t, n.dsn("", ""))
	wantRows(t, c, "A_b;a_b", "SELECT table_name FROM information_schema.tables WHERE table_name ILIKE $1 ORDER BY 1", `a\_b`)
	wantRows(t, c, "1", `SELECT value FROM "A_b"`)
	wantRows(t, c, "2", `SELECT value FROM "a_b"`)
}

func pgTypes(t *testing.T, n *clientNode) {
	c := connectPgx(t, n.dsn("any", ""))
	for text, want := range map[string]string{
		"SELECT time, value, host, dc FROM public.cpu ORDER BY time, host LIMIT 2":                    "2026-01-02T03:00:00Z|0|a|eu;2026-01-02T03:00:00Z|100|b|<nil>",
		"SELECT 'nan'::double, 'inf'::double, '-inf'::real, 0.1::double, 1e300":                       "NaN|+Inf|-Inf|0.1|1e+300",
		"SELECT true, false, NULL, 1::tinyint, -2::smallint, 3, count(*), sum(4), -1.50, '' a, 'é' a": "true|false|<nil>|1|-2|3|1|4|-1.50||é",
		"SELECT DATE '2026-01-02', TIMESTAMP '2026-01-02 03:04:05.678', TIME '01:02:03.5'":            "2026-01-02T00:00:00Z|2026-01-02T03:04:05.678Z|01:02:03.500000",
		"SELECT 'infinity'::timestamptz, '-infinity'::timestamptz, '0044-03-15 (BC)'::date":           "infinity|-infinity|-0043-03-15T00:00:00Z",
		"SELECT INTERVAL '14 months 3 days 4 seconds', 'ab'::blob":                                    "14 mon 3 day 00:00:04|[97 98]",
		`SELECT [1, NULL], ['a "b"', 'NULL', ''], [true], MAP {'k': 'v'}, {'a': [1]}, [[1], []]`:      `[1 <nil>]|[a "b" NULL ]|[true]|map[k:v]|map[a:[1]]|[[1] []]`,
		"SHOW TABLES": "cpu;exemplars;samples",
	} {
		for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeSimpleProtocol} { // Binary and text.
			wantRows(t, c, want, text, mode)
		}
	}
}

func pgParameters(t *testing.T, n *clientNode) {
	c := connectPgx(t, n.dsn("", ""))
	tokyo := firstSample.Add(time.Minute).In(time.FixedZone("", 9*3600))
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec} {
		wantRows(t, c, "2;3", "SELECT value FROM cpu WHERE host = $1 AND time >= $2 AND value > $3 ORDER BY time LIMIT $4", mode, "a", tokyo, 0.5, 2)
		wantRows(t, c, "8", "SELECT count(*) FROM cpu WHERE host = ANY($1::text[])", mode, []string{"b", `x", "a`})
		wantRows(t, c, "8", "SELECT count(*) FROM cpu WHERE host = ANY($1)", mode, []string{"b", "aa"})
		if got, err := pgRows(t.Context(), c, "SELECT count(*) FROM cpu WHERE host IN $1", mode, []string{"b", "aa"}); err == nil && got != "8" {
			t.Errorf("IN with a list matched %s rows", got)
		}
		wantRows(t, c, "[a'b c\\d e,f  g ]", "SELECT $1::text[]", mode, []string{"a'b", `c\d`, "e,f", " g "})
		wantRows(t, c, "2026-01-02T03:01:30Z|<nil>|true", "SELECT $1::timestamptz + $2::interval, $3::int, $4::bool", mode, firstSample, 90*time.Second, nil, true)
		wantRows(t, c, "2", "SELECT count(DISTINCT date_trunc($1, time)) FROM cpu", mode, "day")
	}
	wantRows(t, c, "  a", "SELECT lpad(min(host), $1, ' ') FROM cpu", 3)
	wantRows(t, c, " a", "SELECT lpad(min(host), $1::int, ' ') FROM cpu", 2)
	wantRows(t, c, "53.5", "SELECT quantile_cont(value, $1::double) FROM cpu", 0.5)
	raw := rawPg(t, n)
	for _, p := range []struct {
		text, value, want string
		oid               uint32
	}{
		{"SELECT round(1.26::double, $1)", "1", "1.3", 21},
		{"SELECT lpad('a', $1, '-')", "3", "--a", 23},
		{"SELECT count(*) FROM cpu WHERE time >= $1", "2026-01-03 +00", "8", 0}, // As JDBC sends a date.
		{"SELECT count(*) FROM cpu WHERE time >= $1", "2026-01-02 -03:01", "12", 0},
		{"SELECT $1::date", "2026-01-03 +09", "2026-01-03", 0},
		{"SELECT $1", "2026-01-03 +09", "2026-01-03 +09", 0},
	} {
		raw.want(p.want, &pgproto3.Parse{Query: p.text, ParameterOIDs: []uint32{p.oid}}, &pgproto3.Bind{Parameters: [][]byte{[]byte(p.value)}}, &pgproto3.Execute{})
	}
	// The statements that Grafana's macros expand to.
	const where = " FROM cpu WHERE \"time\" BETWEEN '2026-01-02T03:00:00Z' AND '2026-01-02T04:00:00.5Z' AND host IN ('a') GROUP BY 1 ORDER BY 1"
	wantRows(t, c, "1.7673228e+09|0.5;1.76732286e+09|2.5", `SELECT floor(extract(epoch from "time")/60)*60 AS "time", avg(value)`+where)
	wantRows(t, c, "2026-01-02T03:00:00Z|1;2026-01-02T03:01:00Z|3", `SELECT time_bucket('60.000s',"time") AS "time", max(value)`+where)
	for text, args := range map[string][]any{"SELECT host, count(*)" + where: nil, "SELECT count(*) FROM cpu WHERE time < $1": {tokyo}} {
		if plan, err := pgRows(t.Context(), c, "EXPLAIN "+text, args...); err != nil || !strings.Contains(plan, "pruned: by time 1,") {
			t.Errorf("%s does not prune the other day's file: %v\n%s", text, err, plan)
		}
	}

	// A new label changes the columns of a prepared statement.
	n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", "grows value=1 1767322800")
	wantRows(t, c, "1", "SELECT * EXCLUDE (time) FROM grows")
	n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", "grows,a=b value=2 1767322800")
	_, err := pgRows(t.Context(), c, "SELECT * EXCLUDE (time) FROM grows")
	wantState(t, err, "0A000")
	if _, err := n.sql("DELETE FROM grows WHERE true"); err != nil {
		t.Error(err)
	}
}

func pgErrors(t *testing.T, n *clientNode) {
	c := connectPgx(t, n.dsn("", ""))
	for text, state := range map[string]string{
		"SELEC 1": "42601", "SELECT * FROM nothing": "42P01", "SELECT nothing FROM cpu": "42703", "SELECT * FROM read_csv('x')": "42883",
		"SELECT host::int FROM cpu": "22P02", "DELETE FROM cpu WHERE true": "25006", "EXPLAIN DELETE FROM cpu WHERE true": "25006",
		"CREATE TABLE t (a int)": "25006", "COPY cpu FROM STDIN": "25006", "COPY cpu TO PROGRAM": "0A000", "SET nothing = 1": "42704", "SET client_encoding = 'LATIN1'": "22023",
	} {
		for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeSimpleProtocol} {
			_, err := pgRows(t.Context(), c, text, mode)
			wantState(t, err, state)
		}
	}
	_, err := c.Exec(t.Context(), "SELECT 'é'; SELECT nothing FROM public.cpu")
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Position != 20 {
		t.Errorf("got %#v, want position 20", err)
	}
	_, err = c.Exec(t.Context(), "SELECT 'é',  count(*) FROM public.cpu WHERE nothing")
	if e, ok := errors.AsType[*pgconn.PgError](err); !ok || e.Position != 45 {
		t.Errorf("got %#v, want position 45 in a statement that is translated", err)
	}
	wantRows(t, c, "16", "SELECT count(*) FROM cpu")
}

func pgSession(t *testing.T, n *clientNode) {
	c := connectPgx(t, n.dsn("", "")+"&max_protocol_version=latest")
	run := func(text string) (last string, err error) {
		results, err := c.PgConn().Exec(t.Context(), text).ReadAll()
		for _, r := range results {
			if len(r.Rows) > 0 {
				last = string(r.Rows[0][0])
			}
		}
		return last, err
	}
	for _, step := range []struct {
		text, value, state string
		status             byte
	}{
		{"-- ping", "", "", 'I'},
		{"SET TIME ZONE 'Asia/Kolkata'; SELECT min(time) FROM cpu", "2026-01-02 08:30:00+05:30", "", 'I'},
		{"BEGIN; SET LOCAL timezone TO 'UTC'; SAVEPOINT s; SHOW timezone", "UTC", "", 'T'},
		{"SELECT nothing", "", "42703", 'E'},
		{"SELECT 1", "", "25P02", 'E'},
		{"ROLLBACK TO s; SELECT ';'", ";", "", 'T'},
		{"COMMIT; SHOW TIME ZONE", "Asia/Kolkata", "", 'I'},
		{"SET statement_timeout = 50; " + slowQuery, "", "57014", 'I'},
		{"DISCARD ALL; SHOW statement_timeout", "0", "", 'I'},
	} {
		value, err := run(step.text)
		if step.state != "" {
			wantState(t, err, step.state)
		} else if err != nil || value != step.value {
			t.Errorf("%s: got %q, %v, want %q", step.text, value, err, step.value)
		}
		if got := c.PgConn().TxStatus(); got != step.status {
			t.Errorf("%s: transaction status %c, want %c", step.text, got, step.status)
		}
	}
}

func pgCancel(t *testing.T, n *clientNode) {
	c := connectPgx(t, n.dsn("", ""))
	done := inBackground(t, c, slowQuery)
	awaitSlowQuery(t, n.server, true)
	if err := c.PgConn().CancelRequest(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantState(t, <-done, "57014")
	wantRows(t, c, "1", "SELECT 1")

	raw := rawPg(t, n) // A disconnect cancels, too.
	raw.exchange(0, &pgproto3.Query{String: slowQuery})
	awaitSlowQuery(t, n.server, true)
	_ = raw.conn.Close()
	awaitSlowQuery(t, n.server, false)
}

func pgLibPQ(t *testing.T, n *clientNode) {
	db, err := dbsql.Open("postgres", n.dsn("any", ""))
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	tx, err := db.BeginTx(t.Context(), &dbsql.TxOptions{ReadOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	var at time.Time
	var nan float64
	var dc dbsql.NullString
	var count int
	var hosts []string
	err = tx.QueryRowContext(t.Context(), "SELECT min(time), 'nan'::double, min(dc), count(*), list(DISTINCT host) FROM cpu WHERE host = ANY($1::text[]) AND time > $2 AND value > $3",
		pq.Array([]string{"b"}), firstSample.In(time.FixedZone("", -5*3600)), 100).Scan(&at, &nan, &dc, &count, pq.Array(&hosts))
	if err != nil || !at.Equal(firstSample.Add(30*time.Second)) || !math.IsNaN(nan) || dc.Valid || count != 7 || fmt.Sprint(hosts) != "[b]" {
		t.Errorf("got %v %v %v %v %v, %v", at, nan, dc, count, hosts, err)
	}
	if err := tx.Commit(); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { _, err := db.ExecContext(ctx, slowQuery); done <- err }()
	awaitSlowQuery(t, n.server, true)
	cancel()
	if err, e := <-done, new(pq.Error); !errors.As(err, &e) || e.Code != "57014" {
		t.Errorf("got %v, want SQLSTATE 57014", err)
	}
}

// rawClient sends single protocol messages.
type rawClient struct {
	t    *testing.T
	conn net.Conn
	*pgproto3.Frontend
}

func rawPg(t *testing.T, n *clientNode) rawClient {
	c := connectPgx(t, n.dsn("", "")).PgConn()
	return rawClient{t, c.Conn(), c.Frontend()}
}

// exchange sends messages and reads so many ReadyForQuery messages. It returns the values, errors and ends of results.
func (r rawClient) exchange(ready int, messages ...pgproto3.FrontendMessage) string {
	r.t.Helper()
	for _, m := range messages {
		r.Send(m)
	}
	_ = r.Flush() // The server may reject a message before it has arrived in full.
	var got []string
	for ready > 0 {
		message, err := r.Receive()
		if err != nil {
			return strings.Join(append(got, "closed"), " ")
		}
		switch m := message.(type) {
		case *pgproto3.DataRow:
			got = append(got, string(m.Values[0]))
		case *pgproto3.PortalSuspended:
			got = append(got, "suspended")
		case *pgproto3.ErrorResponse:
			got = append(got, m.Code)
		case *pgproto3.ReadyForQuery:
			ready--
		}
	}
	return strings.Join(got, " ")
}

func (r rawClient) want(want string, messages ...pgproto3.FrontendMessage) {
	r.t.Helper()
	if got := r.exchange(1, append(slices.Clip(messages), &pgproto3.Sync{})...); got != want {
		r.t.Errorf("got %q, want %q", got, want)
	}
}

func pgPortals(t *testing.T, n *clientNode) {
	r := rawPg(t, n)
	r.exchange(1, &pgproto3.Query{String: "BEGIN"})
	r.want("0 1 suspended", &pgproto3.Parse{Query: "FROM range(3)"}, &pgproto3.Bind{DestinationPortal: "p"}, &pgproto3.Execute{Portal: "p", MaxRows: 2})
	r.want("2", &pgproto3.Execute{Portal: "p", MaxRows: 2})
	r.exchange(1, &pgproto3.Query{String: "COMMIT"})
	r.want("34000", &pgproto3.Execute{Portal: "p"}, &pgproto3.Parse{Name: "skipped", Query: "SELECT 1"})
	r.want("26000", &pgproto3.Bind{PreparedStatement: "skipped"})
	r.want("08P01", &pgproto3.Parse{Query: "SELECT $1"}, &pgproto3.Bind{})

	// Neither a portal that is not fetched nor a client that stops reading keeps its worker beyond the timeout.
	const endless = "FROM range(9999999) a, range(9999999) b"
	timedOut := func(want int) {
		await(t, "the statement to time out", time.Minute, func() error {
			a, err := n.sqlRows("SELECT count(*) FROM system.queries WHERE state <> 'running' AND sql = '" + endless + "'")
			if err == nil && number(a.Rows[0][0]) != float64(want) {
				err = fmt.Errorf("%v have ended", a.Rows)
			}
			return err
		})
	}
	r.exchange(1, &pgproto3.Query{String: "SET statement_timeout = '1s'; BEGIN"})
	r.exchange(1, &pgproto3.Parse{Query: endless}, &pgproto3.Bind{}, &pgproto3.Execute{MaxRows: 1}, &pgproto3.Sync{})
	timedOut(1)
	if got := r.exchange(1, &pgproto3.Execute{}, &pgproto3.Sync{}); got != "57014" && got != "25P02" { // 25P02 if it never started.
		t.Errorf("got %q from an expired portal", got)
	}
	r.exchange(0, &pgproto3.Query{String: "ROLLBACK; " + endless})
	timedOut(2)

	// A portal also expires while its connection is busy with another statement.
	r = rawPg(t, n)
	await(t, "a suspended portal", time.Minute, func() error {
		r.exchange(1, &pgproto3.Query{String: "ROLLBACK; SET statement_timeout = '2s'; BEGIN"})
		got := r.exchange(1, &pgproto3.Parse{Query: "FROM range(7654321)"}, &pgproto3.Bind{DestinationPortal: "p"}, &pgproto3.Execute{Portal: "p", MaxRows: 1}, &pgproto3.Sync{})
		if got != "0 suspended" {
			return errors.New(got)
		}
		return nil
	})
	r.exchange(0, &pgproto3.Query{String: strings.Repeat("SHOW ALL;", 100_000)}) // The output is never read.
	await(t, "the portal to expire", 25*time.Second, func() error {              // After 30 seconds, the connection is closed.
		if text := n.mustDo(http.MethodGet, "/api/v1/status/active_queries", "", ""); strings.Contains(text, "7654321") {
			return errors.New(text)
		}
		return nil
	})
	_ = r.conn.Close()
}

func pgLimits(t *testing.T, n *clientNode) {
	repeat := func(count int, message func(name string) pgproto3.FrontendMessage) (list []pgproto3.FrontendMessage) {
		for i := range count {
			list = append(list, message(fmt.Sprint(i)))
		}
		return list
	}
	prepare := func(text string) func(string) pgproto3.FrontendMessage {
		return func(name string) pgproto3.FrontendMessage { return &pgproto3.Parse{Name: name, Query: text} }
	}
	r := rawPg(t, n)
	r.want("", repeat(1000, prepare("SELECT 1"))...)
	r.want("53400", &pgproto3.Parse{Name: "more", Query: "SELECT 1"})
	portals := repeat(17, func(name string) pgproto3.FrontendMessage {
		return &pgproto3.Bind{DestinationPortal: name, PreparedStatement: "0"}
	})
	r.want("", portals[:16]...)
	r.want("53400", portals...)
	rawPg(t, n).want("53400", repeat(36, prepare("SELECT '"+strings.Repeat("x", 250_000)+"'"))...)
	r.want("53400 closed", &pgproto3.Query{String: strings.Repeat(" ", 1<<20)})
}

// tokenNode is a node in token mode with the tenants a and b. Each has one metric, named after it.
type tokenNode struct {
	*clientNode
	operator *server
	tokens   map[string]string // By tenant. "writer" can only write to a.
}

func newTokenNode(t *testing.T, postgres string) *tokenNode {
	n := &tokenNode{clientNode: newClientNode(t, postgres, "tenants: {mode: token}\nsql: {timeout: 5m}"), tokens: map[string]string{}}
	n.startReady()
	first, err := exec.Command(adapterBinary, "token", "first", "--config.file="+n.config, "--data.dir="+n.dir).Output()
	if err != nil {
		t.Fatal(err)
	}
	n.operator = n.withHeader("Authorization", "Bearer "+strings.TrimSpace(string(first)))
	for _, tenant := range []string{"a", "b"} {
		n.operator.mustDo(http.MethodPost, "/api/v1/admin/tenants", "application/json", `{"name":"`+tenant+`"}`)
		n.tokens[tenant], _ = n.newToken(tenant, `"read","write"`)
		n.as(tenant).mustDo(http.MethodPost, "/write", "text/plain", "only_"+tenant+" value=1")
	}
	n.tokens["writer"], _ = n.newToken("a", `"write"`)
	return n
}

func (n *tokenNode) as(tenant string) *server {
	return n.withHeader("Authorization", "Bearer "+n.tokens[tenant])
}

func (n *tokenNode) newToken(tenant, rights string) (token, id string) {
	text := n.operator.mustDo(http.MethodPost, "/api/v1/admin/tokens", "application/json", `{"name":"t","tenants":["`+tenant+`"],"rights":[`+rights+`]}`)
	field := func(name string) string {
		return regexp.MustCompile(`"` + name + `":"([^"]+)"`).FindStringSubmatch(text)[1]
	}
	return field("token"), field("id")
}

func TestPgwireTenants(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	n := newTokenNode(t, "max_connections: 4, max_connections_per_tenant: 3")
	for dsn, state := range map[string]string{
		n.dsn("a", ""): "28P01", n.dsn("a", "wrong"): "28P01", n.dsn("b", n.tokens["a"]): "42501", n.dsn("missing", n.tokens["a"]): "42501",
		n.dsn("a%7Cb", n.tokens["a"]): "42501", n.dsn("a", n.tokens["writer"]): "42501",
	} {
		_, err := pgx.Connect(t.Context(), dsn)
		wantState(t, err, state)
	}
	a, b := connectPgx(t, n.dsn("a", n.tokens["a"])), connectPgx(t, n.dsn("b", n.tokens["b"]))
	wantRows(t, a, "only_a", "SELECT __name__ FROM samples")
	wantRows(t, b, "exemplars;only_b;samples", "SHOW TABLES")
	wantRows(t, b, "1", `SELECT count(*) FROM "b"."public"."only_b"`)
	wantRows(t, b, "time;value", `SELECT column_name FROM "b".INFORMATION_SCHEMA.columns WHERE table_name = $1`, "only_b")
	if _, err := pgRows(t.Context(), b, "FROM a.public.only_a"); err == nil || !strings.Contains(err.Error(), "database a does not exist") {
		t.Errorf("another tenant as the qualifier: %v", err)
	}
	wantRows(t, b, "0", "SELECT count(*) FROM system.queries WHERE sql LIKE 'SELECT __name%'")
	_, err := pgRows(t.Context(), b, "FROM only_a")
	wantState(t, err, "42P01")

	token, id := n.newToken("a", `"read"`)
	idle, busy := connectPgx(t, n.dsn("a", token)), connectPgx(t, n.dsn("a", token))
	for tenant, key := range map[string]string{"a": "postgres.max_connections_per_tenant", "b": "(postgres.max_connections)"} {
		_, err := pgx.Connect(t.Context(), n.dsn(tenant, n.tokens[tenant]))
		if wantState(t, err, "53300"); err == nil || !strings.Contains(err.Error(), key) {
			t.Errorf("got %v, want the limit %s", err, key)
		}
	}
	done := inBackground(t, busy, slowQuery)
	awaitSlowQuery(t, n.as("a"), true)
	n.operator.mustDo(http.MethodDelete, "/api/v1/admin/tokens/"+id, "", "")
	wantState(t, <-done, "28P01")
	_, err = idle.PgConn().ReceiveMessage(t.Context())
	wantState(t, err, "28P01")
	wantRows(t, a, "1", "SELECT count(*) FROM only_a")

	n.operator.mustDo(http.MethodDelete, "/api/v1/admin/tenants/b", "", "")
	if _, err = b.PgConn().ReceiveMessage(t.Context()); err == nil || !b.IsClosed() {
		t.Errorf("the deleted tenant's connection is still open: %v", err)
	}
	wantRows(t, a, "1", "SELECT count(*) FROM only_a")
}

func TestPgwireStopsOwnStatements(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newTokenNode(t, "")
	otherToken, _ := n.newToken("a", `"read"`)
	own, busy := connectPgx(t, n.dsn("a", n.tokens["a"])), connectPgx(t, n.dsn("a", n.tokens["a"]))
	cancel := fmt.Sprintf("SELECT pg_cancel_backend(%d)", busy.PgConn().PID())
	superset := fmt.Sprintf("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid='%d'", busy.PgConn().PID())

	done := inBackground(t, busy, slowQuery)
	awaitSlowQuery(t, n.as("a"), true)
	for _, dsn := range []string{n.dsn("a", otherToken), n.dsn("b", n.tokens["b"])} {
		wantRows(t, connectPgx(t, dsn), "false", superset)
	}
	wantRows(t, own, "true", cancel)
	wantState(t, <-done, "57014")
	wantRows(t, busy, "1", "SELECT 1")

	awaitSlowQuery(t, n.as("a"), false)
	done = inBackground(t, busy, slowQuery)
	awaitSlowQuery(t, n.as("a"), true)
	wantRows(t, own, "true", superset)
	wantState(t, <-done, "57P01")
	awaitSlowQuery(t, n.as("a"), false)
}

// protectedNode starts a node in header mode with TLS and the user reader, whose password is secret.
func protectedNode(t *testing.T) (*clientNode, *tls.Config) {
	dir := t.TempDir()
	roots := servertest.MakeCertificate(t, filepath.Join(dir, "cert.pem"), filepath.Join(dir, "key.pem"))
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "web.yml")
	if err := os.WriteFile(file, fmt.Appendf(nil, "tls_server_config: {cert_file: cert.pem, key_file: key.pem}\nbasic_auth_users: {reader: %q}", hash), 0o600); err != nil {
		t.Fatal(err)
	}
	n := newClientNode(t, "", "tenants: {mode: header, require_header: false}", "--web.config.file="+file)
	n.start()
	config := &tls.Config{RootCAs: roots, ServerName: "127.0.0.1"}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: config.Clone()}}
	defer client.CloseIdleConnections()
	await(t, "the node to be ready", time.Minute, func() error {
		r, err := client.Get("https://" + n.address + "/-/ready")
		if err == nil && (r.Body.Close() != nil || r.StatusCode != http.StatusOK) {
			err = errors.New(r.Status)
		}
		return err
	})
	return n, config
}

func TestPgwireTLSAndPasswords(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n, secure := protectedNode(t)
	connect := func(database, password string, tls *tls.Config) error {
		config, err := pgx.ParseConfig(n.dsn(database, password))
		if err != nil {
			t.Fatal(err)
		}
		config.TLSConfig = tls
		c, err := pgx.ConnectConfig(t.Context(), config)
		if err != nil {
			return err
		}
		wantRows(t, c, "1", "SELECT 1")
		return c.Close(t.Context())
	}
	if err := connect("acme", "secret", secure); err != nil {
		t.Error(err)
	}
	wantState(t, connect("acme", "wrong", secure), "28P01")
	wantState(t, connect("", "secret", secure), "28P01") // Header mode needs a tenant.
	wantState(t, connect("acme", "secret", nil), "28000")

	exposed := newNode(t, "postgres: {listen: ':0'}")
	if out, err := exec.Command(adapterBinary, "check-config", "--config.file="+exposed.config).CombinedOutput(); err == nil || !strings.Contains(string(out), "postgres.listen") {
		t.Errorf("an unprotected non-loopback address was accepted: %v\n%s", err, out)
	}
}
