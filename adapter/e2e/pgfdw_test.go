package e2e

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// fdwRig is a real PostgreSQL server whose schema metrics has foreign tables on a node. Its schema copied has the same rows in
// ordinary tables, on which PostgreSQL computes the expected results.
type fdwRig struct {
	node   *clientNode
	admin  *runningNode
	token  string
	pg     *pgx.Conn
	direct *pgx.Conn // To the node.
}

func TestPostgresFDW(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := &fdwRig{pg: connectPgx(t, storagetest.SharedPostgres(t).Database())}
	n := newTokenNode(t, "")
	r.node, r.admin = n.clientNode, &runningNode{server: n.operator}
	r.token, _ = n.newToken("default", `"read","write"`)
	r.writeSamples()
	r.direct = connectPgx(t, n.dsn("default", r.token))

	r.runManual(t)
	mustExecPg(t, r.pg, `IMPORT FOREIGN SCHEMA public EXCEPT (node_load1) FROM SERVER herringbone INTO metrics;
		ALTER SERVER herringbone OPTIONS (SET fetch_size '7');
		SET TIME ZONE 'Europe/Berlin';
		CREATE SCHEMA copied;
		CREATE TABLE copied.m AS SELECT * FROM metrics.m;
		CREATE TABLE copied.special AS SELECT * FROM metrics.special;
		CREATE TABLE teams AS SELECT * FROM (VALUES ('a', 2), ('B', 3), ('é', 5), ('none', 7)) t(team, price);
		ANALYZE metrics.m, metrics.special, teams`)
	wantRows(t, r.pg, "120", "SELECT reltuples::int FROM pg_class WHERE oid = 'metrics.m'::regclass")

	t.Run("values", r.checkValues)
	t.Run("pushdown", r.checkPushdown)
	t.Run("joins", r.checkJoins)
	t.Run("pruning", r.checkPruning)
	t.Run("refusals", r.checkRefusals)
	t.Run("numeric", r.checkNumeric)
	t.Run("warnings", r.checkWarnings)
	t.Run("recipe for gaps", r.checkGapRecipe)
	t.Run("restricted token", r.checkRestricted)
}

// writeSamples writes ten samples of six series on each of two days. Each day is in its own file.
func (r *fdwRig) writeSamples() {
	writer := r.node.withHeader("Authorization", "Bearer "+r.token)
	values := []float64{0.5, 1.5, 2.5, -2.5, 0.30000000000000004, 0, 123456789.125, 4, 5, 6}
	for day := range 2 {
		var lines strings.Builder
		for series, team := range []string{"a", "B", "é", `x\y", {z}`, "NULL", ""} {
			for i, value := range values {
				at := firstSample.AddDate(0, 0, day).Add(time.Duration(i)*time.Minute + time.Duration(series)*time.Millisecond)
				fmt.Fprintf(&lines, "m{team=%q} %v %d\n", team, value, at.UnixMilli())
			}
		}
		writer.importText(lines.String())
		r.admin.flush()
	}
	for i, value := range []string{"NaN", "+Inf", "-Inf", "0.30000000000000004", "5e-324"} {
		writer.importText(fmt.Sprintf("special{team=\"B\"} %s %d\n", value, firstSample.UnixMilli()+int64(i)))
	}
	writer.importText(fmt.Sprintf("node_load1{instance=\"a:9100\"} 9 %d\n", firstSample.UnixMilli()))
	writer.importText("node_load1{instance=\"a:9100\"} 1\nnode_load1{instance=\"b:9100\"} 2\nnode_load1{instance=\"c:9100\"} 3\n")
}

// runManual runs the manual's example. Only the port and the token are filled in.
func (r *fdwRig) runManual(t *testing.T) {
	setup, query := blocks(t, "postgresql.md", "metrics")
	_, port, _ := net.SplitHostPort(r.node.postgres)
	mustExecPg(t, r.pg, strings.NewReplacer("5433", port, "TOKEN", r.token).Replace(setup))
	mustExecPg(t, r.pg, "CREATE TABLE customers (name text, instance text); INSERT INTO customers VALUES ('Ada', 'a:9100'), ('Bob', 'b:9100')")
	wantRows(t, r.pg, "Ada|1;Bob|2", query)
	if remote := r.remoteSQL(t, query); !strings.Contains(remote, `"time" > $1`) {
		t.Errorf("the example does not send its time filter: %s", remote)
	}
}

// remoteSQL returns the first statement that PostgreSQL sends for a query.
func (r *fdwRig) remoteSQL(t *testing.T, query string) string {
	t.Helper()
	plan := r.lines(t, r.pg, "EXPLAIN VERBOSE "+query)
	_, remote, found := strings.Cut(plan, "Remote SQL: ")
	if !found {
		t.Fatalf("%s has no foreign scan:\n%s", query, plan)
	}
	remote, _, _ = strings.Cut(remote, "\n")
	return remote
}

func (r *fdwRig) lines(t *testing.T, c *pgx.Conn, text string, params ...[]byte) string {
	t.Helper()
	lines, err := pgTextRows(t, c, text, params)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return strings.Join(lines, "\n")
}

// compare requires the same rows from the foreign tables and from their copies.
func (r *fdwRig) compare(t *testing.T, query string) {
	t.Helper()
	got, want := r.lines(t, r.pg, query), r.lines(t, r.pg, strings.ReplaceAll(query, "metrics.", "copied."))
	if got != want {
		t.Errorf("%s:\n%s\nwant\n%s", query, got, want)
	}
}

// checkValues checks what the other parts rely on: that the copies have the written samples.
func (r *fdwRig) checkValues(t *testing.T) {
	wantRows(t, r.pg, `B|20;NULL|20;a|20;x\y", {z}|20;é|20;<nil>|20`, "SELECT team, count(*) FROM copied.m GROUP BY 1 ORDER BY 1")
	wantRows(t, r.pg, "2026-01-02T03:00:00Z|2026-01-03T03:09:00.005Z", "SELECT min(time), max(time) FROM copied.m")
	wantRows(t, r.pg, "NaN;+Inf;-Inf;0.30000000000000004;5e-324", "SELECT value FROM copied.special ORDER BY time")

	// With the database's collation, a merge join would expect another order than the node's. Other clients see no collation.
	wantRows(t, r.pg, `"C"`, "SELECT attcollation::regcollation::text FROM pg_attribute WHERE attrelid = 'metrics.m'::regclass AND attname = 'team'")
	wantRows(t, r.direct, "0", "SELECT max(attcollation) FROM pg_attribute")
}

func (r *fdwRig) checkPushdown(t *testing.T) {
	const where = "SELECT count(*), sum(value) FROM metrics.m WHERE "
	for _, tt := range []struct{ query, sent string }{
		{where + `team IN ('a', 'x\y", {z}', 'NULL')`, "= ANY (E'{"},
		{where + "team NOT IN ('a', 'é')", "<> ALL ('{"},
		{where + "team NOT IN ('a', NULL)", "<> ALL ('{"},
		{where + "value IN (0.30000000000000004, -2.5)", "= ANY ('{"},
		{where + "time IN ('2026-01-02 04:00', '2026-01-03 04:01:00.001')", "= ANY ('{"},
		{where + "time < '2026-01-02 04:05' AND time - '2026-01-02'::timestamptz > '4 hours'", `"time" - '`},
		{where + "team < 'a'", "team < "},
		{where + "value > 0.5 AND value * -1.5e-7 < 1e300", "0.5::double precision"},
		{where + "value >= (SELECT 0.5)", "$1::numeric"},
		{where + "length(team) IN (1.0, 2.5) AND length(team) <> -0.5 AND 0.5 <= length(team)", "::numeric[]"},
		{"SELECT sum(value * 0.5), max(value / -2.5) FROM metrics.m HAVING count(*) > 1.5 AND avg(length(team)) > 1", "> 1::numeric"},
		{where + `(team ~ 'y' OR team ~* '^b' OR team SIMILAR TO 'N%')`, "team ~ "},
		{where + `(team LIKE '_' OR team LIKE 'x\\y%')`, "team ~~ "},
		{where + "length(team) / 2 = 0 AND round(value) = 2 AND value::int = 2", "/ 2"},
		{where + "team = (SELECT max(team) FROM teams WHERE price = 2) AND time > (SELECT min(time) FROM copied.m)", "$2"},
		{where + "team = ANY(ARRAY(SELECT team FROM teams))", "ANY ($1::text[])"},
		{"SELECT count(*) FILTER (WHERE value > 1e308), count(*) FILTER (WHERE value = 'NaN'), min(value), max(value), sum(value) FROM metrics.special", "FILTER"},
		{"SELECT value FROM metrics.special ORDER BY value DESC LIMIT 3", "LIMIT"},
		{"SELECT team, avg(value), max(time), count(*) / 3 FROM metrics.m GROUP BY team HAVING count(*) > 1 ORDER BY team", "GROUP BY"},
		{"SELECT * FROM metrics.m ORDER BY team DESC, time LIMIT 50 OFFSET 15", "LIMIT"},
		{"SELECT count(*), count(s.value) FROM metrics.m LEFT JOIN metrics.special s USING (team, time)", "LEFT JOIN"},
	} {
		if remote := r.remoteSQL(t, tt.query); !strings.Contains(remote, tt.sent) {
			t.Errorf("%s: PostgreSQL sends %s, want it to contain %s", tt.query, remote, tt.sent)
		}
		r.compare(t, tt.query)
	}
}

// checkJoins makes PostgreSQL keep several cursors open, and restart them with and without new parameters.
func (r *fdwRig) checkJoins(t *testing.T) {
	r.compare(t, "SELECT team, (SELECT max(time) FROM metrics.m WHERE m.team = t.team) FROM teams t ORDER BY price")
	methods := []string{"hashjoin", "mergejoin", "nestloop"}
	for i := range methods {
		mustExecPg(t, r.pg, "BEGIN; SET LOCAL enable_material = off")
		for _, other := range slices.Delete(slices.Clone(methods), i, i+1) {
			mustExecPg(t, r.pg, "SET LOCAL enable_"+other+" = off")
		}
		r.compare(t, "SELECT price, sum(value * price), count(*) FROM teams LEFT JOIN metrics.m USING (team) GROUP BY 1 ORDER BY 1")
		mustExecPg(t, r.pg, "COMMIT")
	}

	mustExecPg(t, r.pg, "BEGIN; DECLARE paused CURSOR FOR SELECT value FROM metrics.m ORDER BY time; MOVE 10 IN paused; SAVEPOINT s")
	r.wantError(t, r.pg, "SELECT count(*) FROM metrics.m WHERE 1 / value > 0", "division by zero")
	mustExecPg(t, r.pg, "ROLLBACK TO s")
	r.compare(t, "SELECT * FROM metrics.m ORDER BY time")
	mustExecPg(t, r.pg, "MOVE 108 IN paused")
	wantRows(t, r.pg, "6;6", "FETCH ALL FROM paused")
	mustExecPg(t, r.pg, "COMMIT")
}

// checkPruning explains the statements that PostgreSQL sends.
func (r *fdwRig) checkPruning(t *testing.T) {
	for _, tt := range []struct{ condition, param, want string }{
		{"time >= '2026-01-03'", "", "pruned: by time 1,"},
		{"time IN ('2026-01-03 04:00', '2026-01-03 04:01')", "", "pruned: by time 1,"},
		{"time >= (SELECT now())", "2026-01-03 00:00:00+01", "pruned: by time 1,"},
		{"team = 'a'", "", `team="a"`},
		{"team = (SELECT 'a')", "a", `team="a"`},
		{"team <> (SELECT 'a')", "a", `team!="a"`},
		{"team IN ('a', 'B')", "", `team=~"B|a"`},
		{"team IN ('absent', 'missing')", "", "by series index 2; opened 0"},
		{"team NOT IN ('a', 'B')", "", `team!~"B|a"`},
		{"team LIKE 'a%'", "", `team=~"a.*"`},
		{`team ~ '^\d'`, "", `(?:^\\d)`},
	} {
		var params [][]byte
		if tt.param != "" {
			params = append(params, []byte(tt.param))
		}
		remote := r.remoteSQL(t, "SELECT value FROM metrics.m WHERE "+tt.condition)
		if plan := r.lines(t, r.direct, "EXPLAIN "+remote, params...); !strings.Contains(plan, tt.want) {
			t.Errorf("the plan of %s lacks %s:\n%s", remote, tt.want, plan)
		}
	}
}

func (r *fdwRig) wantError(t *testing.T, c *pgx.Conn, text string, parts ...string) {
	t.Helper()
	_, err := c.Exec(t.Context(), text)
	for _, want := range parts {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want the error %q", text, err, want)
		}
	}
	if err != nil && strings.Contains(err.Error(), offsetAdvice) && !slices.Contains(parts, offsetAdvice) {
		t.Errorf("%s: got %v, but OFFSET 0 would not help", text, err)
	}
}

const offsetAdvice = "in a subquery with OFFSET 0"

// withOption runs check while the foreign server has another option.
func (r *fdwRig) withOption(t *testing.T, name, value string, check func()) {
	mustExecPg(t, r.pg, fmt.Sprintf("ALTER SERVER herringbone OPTIONS (ADD %s '%s')", name, value))
	check()
	mustExecPg(t, r.pg, "ALTER SERVER herringbone OPTIONS (DROP "+name+")")
}

func (r *fdwRig) checkRefusals(t *testing.T) {
	const where = "SELECT count(*) FROM metrics.m WHERE "
	for condition, want := range map[string]string{
		"reverse(team) = 'a'":                  "may differ: reverse",
		`team ~ '\ba'`:                         `\b and \B are not supported`,
		"(ARRAY[value])[-1] = 0":               "a negative subscript",
		"team = ANY('{{a,b},{c,d}}')":          "multidimensional arrays are not supported",
		"team LIKE ANY('{a%,b%}')":             "LIKE does not support ANY",
		"team ~ ANY(ARRAY['^a', 'b'])":         "~ does not support ANY",
		"trim(team) = 'a'":                     "unknown function btrim",
		"substring(team from '^[a-z]+') = 'a'": "regexp_extract",
		"tstzrange(time, NULL) @> time":        "unknown function tstzrange",
	} {
		r.wantError(t, r.pg, where+condition, want, offsetAdvice)
		r.compare(t, "SELECT count(*) FROM (SELECT * FROM metrics.m OFFSET 0) m WHERE "+condition) // As the manual advises.
	}
	r.wantError(t, r.pg, where+"to_hex(-length(team)) IS NULL", "to_hex", offsetAdvice) // It fails while it runs.
	r.withOption(t, "options", "-c client_min_messages=warning", func() { r.compare(t, where+"reverse(team) = 'a'") })
	r.withOption(t, "options", "-c dialect=duckdb", func() { r.wantError(t, r.pg, where+"true", "set postgres.dialect to postgresql") })
	r.withOption(t, "use_remote_estimate", "true", func() { r.wantError(t, r.pg, where+"true", "turn off use_remote_estimate") })
}

// checkNumeric requires a refusal of the calculations whose results would depend on the side that computes them.
func (r *fdwRig) checkNumeric(t *testing.T) {
	for _, expression := range []string{
		"sum(round(value::numeric * 0.5, 2))", "sum((value * 0.5)::numeric(10,2))", "sum(ceil(value::numeric * 100))",
		"round(avg(value)::numeric, 2)", "count(*) FILTER (WHERE value::numeric = 0.3)", "round(avg(length(team)), 2)",
		"count(*) / 7.0", "count(*) / -7.0", "avg(length(team)) * 3", "sum(length(team) * (SELECT 0.1))",
		"count(*) FILTER (WHERE length(team) / 3.0 > 0.5)", "max(value::real * 3)",
	} {
		r.wantError(t, r.pg, "SELECT "+expression+" FROM metrics.m", "numeric or real may be rounded differently", offsetAdvice)
		r.compare(t, "SELECT "+expression+" FROM (SELECT * FROM metrics.m OFFSET 0) m")
	}
	if remote := r.remoteSQL(t, "SELECT sum(extract(epoch FROM time AT TIME ZONE 'UTC')) FROM metrics.m"); strings.Contains(remote, "extract") {
		t.Errorf("PostgreSQL sends extract, whose numeric result is not checked: %s", remote)
	}

	const rounded = "SELECT round(max(value)::numeric, 2)::float8 FROM "
	r.withOption(t, "options", "-c client_min_messages=warning", func() { r.compare(t, rounded+"metrics.m") })
	mustExecPg(t, r.direct, rounded+"m")
	r.wantError(t, r.direct, "SELECT btrim(team) FROM m", "unknown function btrim")
}

// checkGapRecipe runs the recipe in the dialect that postgres_fdw needs. Each series has 290 buckets, of which 4 have samples.
func (r *fdwRig) checkGapRecipe(t *testing.T) {
	recipe := recipeChecker{r.admin, docBlocks(t)}.find("AS interpolated")
	recipe = strings.NewReplacer("go_goroutines", "(SELECT __series__, team AS job, team AS instance, time, value FROM m) m", "1 DAY", "100 YEAR").Replace(recipe)
	wantRows(t, r.direct, "1740", "SELECT count(interpolated) FROM ("+recipe+") filled")
}

// checkWarnings acts as postgres_fdw, because a foreign table cannot call promql().
func (r *fdwRig) checkWarnings(t *testing.T) {
	const doubtful = "SELECT * FROM promql('increase(m[30d])', '2026-01-01', '2026-03-01', INTERVAL 1 MONTH)"
	c := connectPgx(t, r.node.dsn("default", r.token)+"&search_path=pg_catalog")
	mustExecPg(t, c, doubtful)
	mustExecPg(t, c, "SET search_path = pg_catalog; SET client_min_messages = warning")
	r.wantError(t, c, doubtful, "the result may be incomplete")
	mustExecPg(t, c, "SET client_min_messages = error; "+doubtful)
}

func (r *fdwRig) checkRestricted(t *testing.T) {
	token := restrictedToken(r.admin, `{team="a"}`)
	mustExecPg(t, r.pg, "ALTER USER MAPPING FOR CURRENT_USER SERVER herringbone OPTIONS (SET password '"+token+"')")
	mustExecPg(t, r.pg, "CREATE SCHEMA team; IMPORT FOREIGN SCHEMA public FROM SERVER herringbone INTO team")
	wantRows(t, r.pg, "exemplars;m;samples", "SELECT foreign_table_name::text FROM information_schema.foreign_tables WHERE foreign_table_schema = 'team' ORDER BY 1")
	wantRows(t, r.pg, "a|20", "SELECT team, count(*) FROM metrics.m GROUP BY 1")
	wantRows(t, r.pg, "a|20", "SELECT team, count(*) FROM team.samples JOIN teams USING (team) WHERE team IN ('a', 'B') GROUP BY 1")
	wantRows(t, r.pg, "0", "SELECT count(*) FROM metrics.m WHERE team NOT IN ('a', 'b')")
	r.wantError(t, r.pg, "SELECT * FROM metrics.special", `table "special" does not exist`)
}
