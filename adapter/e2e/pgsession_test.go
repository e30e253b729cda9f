package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"
)

// These are parts of TestPgwire.

func pgDialects(t *testing.T, n *clientNode) {
	const text = `SELECT 1 / 2, 'ab' ~ 'a', 'a_' LIKE 'a\_', hour(min(date_trunc('day', time)) AT TIME ZONE 'UTC') FROM cpu`
	c, other := connectPgx(t, n.dsn("", "")+"&dialect=duckdb"), connectPgx(t, n.dsn("", ""))
	wantRows(t, other, "Asia/Tokyo", "SELECT set_config('TimeZone', $1, false)", "Asia/Tokyo")
	for range 3 { // The workers are reused.
		wantRows(t, other, "0|true|true|15", text)
		wantRows(t, c, "0.5|false|true|0", text)
		if got := fmt.Sprint(n.mustSQL(text).Rows); got != "[[0.5 false false 0]]" {
			t.Errorf("got %s over HTTP", got)
		}
	}
	wantRows(t, other, "2026-01-02T03:00:00Z;2026-01-02T03:01:00Z", "SELECT time FROM promql('sum(cpu)', '2026-01-02 12:00:00', '2026-01-02 12:01:00', '1m') ORDER BY 1")

	wantRows(t, connectPgx(t, n.dsn("", "")+"&timezone=posix/UTC&dialect=duckdb"), "0.5|false|true|0", text)
	wantRows(t, other, "12", "SELECT hour(min(time) AT TIME ZONE $1::text) FROM cpu", "Asia/Tokyo")
	if _, err := other.Exec(t.Context(), "SELECT now() AT TIME ZONE $1::text", "UTC+3"); err == nil || !strings.Contains(err.Error(), "use a name") {
		t.Errorf("got %v for an offset as the zone", err)
	}

	var lines strings.Builder
	for hours := range 24 * 70 {
		fmt.Fprintf(&lines, "recent value=1 %d\n", time.Now().Unix()-int64(hours)*3600)
	}
	n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", lines.String())
	for _, bound := range []string{"current_date", "date_trunc('month', now() - interval '1 month')", "now()::date - 1"} {
		wantRows(t, other, "true", "SELECT min(time) < ("+bound+")::timestamptz + interval '1 hour' OR count(*) = 0 FROM recent WHERE time >= "+bound)
	}
}

func pgDuckDBTypes(t *testing.T, n *clientNode) {
	c := connectPgx(t, n.dsn("", "")+"&dialect=duckdb")
	const small = "SELECT (max(value) / 1e9)::numeric FROM cpu WHERE value <= $1::int AND time > $2::date"
	d, err := c.Prepare(t.Context(), "", small)
	if err != nil || d.Fields[0].DataTypeOID != pgtype.NumericOID || d.ParamOIDs[0] != pgtype.Int4OID || d.ParamOIDs[1] != pgtype.DateOID {
		t.Errorf("got %v, %v, want a numeric, and the types of the casts for the parameters", d, err)
	}
	if d, err := c.Prepare(t.Context(), "", "SELECT date_trunc('day', $1::date)"); err != nil || d.ParamOIDs[0] != pgtype.DateOID {
		t.Errorf("got %v, %v, want a date parameter", d, err)
	}
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec} {
		wantRows(t, c, "0.000000001", small, mode, "1.0", "2020-01-01")
		wantRows(t, c, "1|true", "SELECT $1::int, count(*) > $2", mode, "1.0", "0.6")
	}
}

func pgParameterTypes(t *testing.T, n *clientNode) {
	c := connectPgx(t, n.dsn("", ""))
	wantRows(t, c, "3|3.5|bc!", "SELECT 7 / $1, 7.0 / $2, substr('abc', $3) || $4", 2, 2, 2, "!")
	if d, err := c.Prepare(t.Context(), "", "FROM generate_series($1::date, $2::date, interval '1 day')"); err != nil || d.Fields[0].DataTypeOID != pgtype.TimestamptzOID {
		t.Errorf("got %v, %v, want timestamps with a zone", d, err)
	}
	_, err := c.Exec(t.Context(), "SELECT 1 / value FROM cpu")
	wantState(t, err, "22012")
	for condition, want := range map[string][]uint32{
		"host = $1::varchar AND value > $2":                                     {pgtype.TextOID, pgtype.Float8OID},
		"value > $1::INTEGER AND time > CAST($2 AS date)":                       {pgtype.Int4OID, pgtype.DateOID},
		"time > $1::TIMESTAMP WITH TIME ZONE AND value > $2::float":             {pgtype.TimestamptzOID, pgtype.Float8OID},
		"value * $1 > 1 AND time > $2 AND host = $3::varchar LIMIT $4::INTEGER": {pgtype.Float8OID, pgtype.TimestamptzOID, pgtype.TextOID, pgtype.Int4OID},
	} {
		if d, err := c.Prepare(t.Context(), "", "SELECT 1 FROM cpu WHERE "+condition); err != nil || fmt.Sprint(d.ParamOIDs) != fmt.Sprint(want) {
			t.Errorf("%s: got %v, %v, want %v", condition, d, err, want)
		}
	}
}

func pgDeclaredTypes(t *testing.T, n *clientNode) {
	for _, dialect := range []string{"duckdb", "postgresql"} {
		c := connectPgx(t, n.dsn("", "")+"&timezone=Asia/Tokyo&dialect="+dialect)
		for _, test := range []struct {
			text          string
			value         []byte
			want          string
			oid, wantType uint32
		}{
			{"SELECT $1 - interval '1 day'", []byte("2020-01-02T00:00:00Z"), "2020-01-01 09:00:00+09", pgtype.TimestamptzOID, pgtype.TimestamptzOID},
			{"SELECT $1 = '2020-01-02 00:00:00'", []byte("2020-01-02"), "t", pgtype.TimestamptzOID, pgtype.BoolOID},
			{"SELECT date_trunc('day', $1)", nil, "", pgtype.TimestamptzOID, pgtype.TimestamptzOID},
			{"SELECT coalesce($1, 7) / 2", nil, "3.5", pgtype.Float8OID, pgtype.Float8OID},
			{"SELECT round($1)", []byte("2.5"), "3", pgtype.NumericOID, pgtype.NumericOID},
			{"SELECT count(*) FROM promql('sum(cpu)', $1, $1, '1m')", []byte("2026-01-02T03:00:00Z"), "1", pgtype.TimestamptzOID, pgtype.Int8OID},
		} {
			r := c.PgConn().ExecParams(t.Context(), test.text, [][]byte{test.value}, []uint32{test.oid}, nil, nil).Read()
			if r.Err != nil || string(r.Rows[0][0]) != test.want || r.FieldDescriptions[0].DataTypeOID != test.wantType {
				t.Errorf("%s: %s: got %q, %v, %v, want %s of type %d", dialect, test.text, r.Rows, r.FieldDescriptions, r.Err, test.want, test.wantType)
			}
		}
		r := c.PgConn().ExecParams(t.Context(), "EXPLAIN SELECT count(*) FROM cpu WHERE time < $1", [][]byte{[]byte("2026-01-02T04:00:00Z")},
			[]uint32{pgtype.TimestamptzOID}, nil, nil).Read()
		if plan := fmt.Sprintf("%s", r.Rows); r.Err != nil || !strings.Contains(plan, "pruned: by time 1,") {
			t.Errorf("%s: a declared timestamp does not prune the other day's file: %v\n%s", dialect, r.Err, plan)
		}
	}
}

// pgAddedFunctions covers DuckDB's dialect, and statements that are described before they run. TestPgwireMatchesPostgreSQL
// covers the results in the other dialect.
func pgAddedFunctions(t *testing.T, n *clientNode) {
	c, other := connectPgx(t, n.dsn("", "")+"&dialect=duckdb"), connectPgx(t, n.dsn("", ""))
	for _, c := range []*pgx.Conn{c, other} {
		wantRows(t, c, "a: 0%|map[host:a n:8];b: 100%|map[host:b n:8]",
			"SELECT format('%s: %s%%', host, min(value)), json_build_object('host', host, 'n', count(*)) FROM cpu GROUP BY host ORDER BY 1")
		wantRows(t, c, "3.5|[a]|2026-01-02T02:30:00Z|4", `SELECT percentile_cont($1) WITHIN GROUP (ORDER BY value::numeric(10, 0)), json_agg(DISTINCT host),
			min(date_bin($2, time, $3)), max(width_bucket(value, 0, 10, 5)) FROM cpu WHERE host = 'a'`, 0.5, "1 hour", "2020-01-01T00:30:00Z")
		wantRows(t, c, "4", "SELECT width_bucket('0.9999999999999999'::float8, 0, 1, 4)")
		wantRows(t, c, "3", "SELECT count(*) FROM generate_series($1::timestamptz, '2026-01-04T03:00:00Z', '1 day')", "2026-01-02T03:00:00Z")
	}
	wantRows(t, c, "0.5%s|true", "SELECT format('{:.1f}%s', 0.5::double), min(host) || 'b' ~ 'a' FROM cpu WHERE current_user <> ''")
	wantRows(t, other, "3.5|3.5", "SELECT median(extract(day FROM d)), quantile_cont(extract(day FROM d), 0.5) FROM (VALUES (DATE '2026-01-02'), (DATE '2026-01-05')) t(d)")
}

func pgNotices(t *testing.T, n *clientNode) {
	config, err := pgx.ParseConfig(n.dsn("", "") + "&dialect=duckdb")
	if err != nil {
		t.Fatal(err)
	}
	var notices []string
	config.OnNotice = func(_ *pgconn.PgConn, notice *pgconn.Notice) {
		subject := notice.Message[strings.LastIndex(notice.Message, ":")+1:]
		notices = append(notices, notice.Severity+" "+strings.TrimSpace(subject))
	}
	c, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	const untested = "SELECT median(value), avg(value), reverse(min(host)), median(1) FROM cpu"
	for _, step := range []struct{ text, want string }{
		{untested, ""},
		{"SET dialect = postgresql", ""},
		{untested, "NOTICE median, reverse"},
		{"SELECT avg(value) FROM cpu", ""},
		{"SELECT sha256('a')", "NOTICE sha256"},
		{"SELECT ([1, 2])[-1], ([1, 2])[-2]", "NOTICE a negative subscript counts from the end, unlike in PostgreSQL"},
		{"SELECT format('{}', 1)", "NOTICE format replaces {} with its arguments, unlike in PostgreSQL"},
		{"SELECT current_user::char(3)", "NOTICE use text or varchar(n)"},
		{"SELECT current_user, max(value)::real::text FROM cpu", "NOTICE cast it to float8"},
		{"SELECT concat(x, '%') FROM (SELECT CAST(value AS float4) AS x FROM cpu) t", "NOTICE cast it to float8"},
		{"SELECT max(value)::text AS real FROM cpu", ""},
		{"SELECT reverse(relname), pg_table_size(oid) FROM pg_class", ""},
		{"SET client_min_messages = warning", ""},
		{untested, ""},
	} {
		notices = nil
		if _, err := pgRows(t.Context(), c, step.text, pgx.QueryExecModeDescribeExec); err != nil || strings.Join(notices, ";") != step.want {
			t.Errorf("%s: got %q, %v, want %q", step.text, notices, err, step.want)
		}
	}
	wantRows(t, c, "0.1|2|NaN|-Infinity", "SELECT 0.1::real::text, 2::real::text, 'NaN'::real::text, '-inf'::real::text")
}

func pgNewLabel(t *testing.T, n *clientNode) {
	n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", "shifts,z=old value=1 1767322800")
	r, bind, describe := rawPg(t, n), &pgproto3.Bind{PreparedStatement: "s"}, &pgproto3.Describe{ObjectType: 'P'}
	r.want("old", &pgproto3.Parse{Name: "s", Query: "SELECT * EXCLUDE (time, value) FROM shifts ORDER BY value DESC LIMIT 1"}, bind, describe, &pgproto3.Execute{})
	n.mustDo(http.MethodPost, "/write?precision=s", "text/plain", "shifts,a=new,z=old value=2 1767322800")
	r.want("0A000", bind, &pgproto3.Execute{})
	r.want("new", bind, describe, &pgproto3.Execute{})
}

func pgCursors(t *testing.T, n *clientNode) {
	c := connectPgx(t, n.dsn("", "")+"&statement_timeout=20s")
	mustExecPg(t, c, "BEGIN")
	for _, name := range []string{"a", "b", "c"} { // More than there are workers.
		if _, err := c.Exec(t.Context(), "DECLARE "+name+" NO SCROLL CURSOR WITH HOLD FOR FROM range(50000) WHERE range >= $1", 0); err != nil {
			t.Fatal(err)
		}
		wantRows(t, c, "0;1", "FETCH FORWARD 2 FROM "+name)
	}
	mustExecPg(t, c, "DECLARE d CURSOR FOR SELECT 1; COMMIT")
	for _, text := range []string{"BEGIN; DECLARE r CURSOR WITH HOLD FOR SELECT 1; ROLLBACK; FETCH r", "DECLARE r CURSOR WITH HOLD FOR SELECT 1; FETCH d", "FETCH r"} {
		_, err := c.Exec(t.Context(), text)
		wantState(t, err, "34000")
	}
	for _, name := range []string{"a", "b", "c"} {
		mustExecPg(t, c, "MOVE 49996 IN "+name)
		wantRows(t, c, "49998;49999", "FETCH ALL "+name)
		wantRows(t, c, "", "FETCH "+name)
	}
	for text, state := range map[string]string{"FETCH d": "34000", "CLOSE a; FETCH a": "34000", "FETCH -1 b": "0A000", "DECLARE e CURSOR FOR SELECT 1": "25P01"} {
		_, err := c.Exec(t.Context(), text)
		wantState(t, err, state)
	}
}
