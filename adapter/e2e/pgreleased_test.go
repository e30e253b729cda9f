package e2e

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgtype"
)

// releasedStatement is a statement with a result that programs depend on.
type releasedStatement struct {
	dialect, text string
	oid           uint32 // Of the parameter, if there is one.
	param         string
	want          string // Each column of the first row as "name type = value".
}

var releasedStatements = []releasedStatement{
	// Names and types of corrected expressions.
	{dialect: "postgresql", text: "SELECT round(min(value), 2), round(max(value), 2) / 2, sign(max(value)) FROM cpu",
		want: "round 701 = 0; ?column? 701 = 53.5; sign 21 = 1"},
	{dialect: "postgresql", text: "SELECT median(value), median(value::numeric(9, 1)), median(value::real) FROM cpu",
		want: "median 701 = 53.5; median 1700 = 53.5; median 700 = 53.5"},
	{dialect: "postgresql", text: "SELECT round(value, -1) AS r FROM cpu WHERE value / 2 > 53 GROUP BY round(value, -1)", want: "r 701 = 110"},
	{dialect: "postgresql", text: "SELECT (1, 2) < (1, 3), to_json(1), to_hex('a')",
		want: "?column? 16 = t; to_json 114 = 1; to_hex 25 = 61"},
	{dialect: "duckdb", text: "SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY value) FROM cpu", want: `quantile_cont(0.5 ORDER BY "value") 701 = 53.5`},
	// Declared parameters.
	{dialect: "duckdb", text: "SELECT max(value) * $1 FROM cpu", oid: pgtype.Float8OID, param: "2", want: `(max("value") * $1) 701 = 214`},
	{dialect: "postgresql", text: "SELECT $1::text AS a, (3 * $1)::text AS b", oid: pgtype.NumericOID, param: "1.25", want: "a 25 = 1.25; b 25 = 3.75"},
	{dialect: "duckdb", text: "SELECT $1, $1::double, format('%s', 1)", oid: pgtype.Float8OID, param: "2", want: `$1 701 = 2; CAST($1 AS "DOUBLE") 701 = 2; format 25 = 1`},
	{dialect: "duckdb", text: "SELECT $1 < now()", oid: pgtype.TimestamptzOID, param: "2020-01-01", want: "($1 < now()) 16 = t"},
	// Columns that only DuckDB can write.
	{dialect: "postgresql", text: "SELECT a: 1, {'x': 2, 'y': 3}.y, INTERVAL 1 DAY, max(COLUMNS('host|dc')), FROM cpu",
		want: "a 23 = 1; y 23 = 3; ?column? 1186 = 1 day; dc 25 = eu; host 25 = b"},
	// Rows that cannot move into a subquery, and forms that only DuckDB has.
	{dialect: "postgresql", text: "SELECT host, count(*) AS n FROM cpu GROUP BY host HAVING (host, n) NOT IN (SELECT 'a', 8)", want: "host 25 = b; n 20 = 8"},
	{dialect: "postgresql", text: "SELECT (1, 2) NOT IN (SELECT (1, 3)) AS a, (1, 2) IN ((1, 2), NULL) AS b", want: "a 16 = t; b 16 = t"},
	// Arguments that PostgreSQL does not accept.
	{dialect: "postgresql", text: "SELECT TRY_CAST('x' AS numeric(3, 1)) AS a, true::numeric(3, 1) AS b, [1, 2] @> '[1]' AS c, array_upper([1, 2]) AS d",
		want: "a 1700 = ; b 1700 = 1.0; c 16 = t; d 20 = 2"},
	{dialect: "postgresql", text: "SELECT format('{}%', 1) AS a, string_split('a-b', '-')[-1] AS b, median(TIMESTAMP '2020-01-01'::timestamp(3)) AS c",
		want: "a 25 = 1%; b 25 = b; c 1114 = 2020-01-01 00:00:00"},
	{dialect: "postgresql", text: "SELECT {'a': 1}.a::numeric(3, 1) AS a, sum(2) OVER w::numeric(3, 1) AS b WINDOW w AS ()", want: "a 1700 = 1.0; b 1700 = 2.0"},
	// Statements that use the catalog and data.
	{dialect: "postgresql", text: "SELECT regexp_replace(min(host), 'a|b', 'x') AS a FROM cpu WHERE current_user <> ''", want: "a 25 = x"},
	{dialect: "duckdb", text: "SELECT count(*) AS n FROM cpu WHERE dc OPERATOR(pg_catalog.~) 'e'", want: "n 20 = 8"},
}

// pgReleasedResults checks their names, types and values.
func pgReleasedResults(t *testing.T, n *clientNode) {
	conns := map[string]*pgconn.PgConn{}
	for _, dialect := range []string{"duckdb", "postgresql"} {
		conns[dialect] = connectPgx(t, n.dsn("", "")+"&dialect="+dialect).PgConn()
	}
	for _, s := range releasedStatements {
		c := conns[s.dialect]
		var oids []uint32
		var params [][]byte
		if s.oid != 0 {
			oids, params = []uint32{s.oid}, [][]byte{[]byte(s.param)}
		}
		got := firstRow(c.ExecParams(t.Context(), s.text, params, oids, nil, nil).Read())
		if got != s.want {
			t.Errorf("%s: %s:\n got %s\nwant %s", s.dialect, s.text, got, s.want)
		}
		if _, err := c.Prepare(t.Context(), "", s.text, oids); err != nil {
			t.Errorf("%s: prepare %s: %v", s.dialect, s.text, err)
			continue
		}
		got = firstRow(c.ExecPrepared(t.Context(), "", params, nil, nil).Read())
		if got != s.want {
			t.Errorf("%s: prepared %s:\n got %s\nwant %s", s.dialect, s.text, got, s.want)
		}
	}

	var copied bytes.Buffer
	_, err := conns["postgresql"].CopyTo(t.Context(), &copied, "COPY (SELECT median(1)) TO STDOUT CSV HEADER")
	const want = "median\n1\n"
	if err != nil || copied.String() != want {
		t.Errorf("COPY: got %q, %v, want %q", &copied, err, want)
	}
}

func firstRow(r *pgconn.Result) string {
	if r.Err != nil || len(r.Rows) == 0 {
		return fmt.Sprint("no row: ", r.Err)
	}
	var columns []string
	for i, f := range r.FieldDescriptions {
		columns = append(columns, fmt.Sprintf("%s %d = %s", f.Name, f.DataTypeOID, r.Rows[0][i]))
	}
	return strings.Join(columns, "; ")
}
