package syntax

import (
	"slices"
	"strings"
	"testing"
)

const namesTable = `(SELECT now() AS time, 2.5 AS value, 'api' AS job, true AS b, [1] AS l) AS m`

// columnNames returns the names that a client gets for a statement in which m is namesTable.
func columnNames(t *testing.T, text string) (names []string) {
	t.Helper()
	st := mustParse(t, text, nil)
	for _, row := range newJudge().must(t, "DESCRIBE "+strings.Replace(text, "FROM m", "FROM "+namesTable, 1)) {
		names = append(names, st.ColumnName(row[0]))
	}
	return names
}

// The expected names are those of DuckDB 1.5.6.
func TestColumnNames(t *testing.T) {
	for _, tt := range []struct{ expression, want string }{
		{"1e16", "1e+16"},
		{"1e-4", "0.0001"},
		{"1e-5", "1e-05"},
		{"1.5e-7", "1.5e-07"},
		{"1_000.5", "1000.5"},
		{"5.", "5"},
		{"007", "7"},
		{"00.5", "0.5"},
		{"-1e3", "-1000.0"},
		{"+value", `+("value")`},
		{"-(-value)", `-(-("value"))`},
		{"1-(-value)", `(1 - -("value"))`},
		{"abs(-value)", `abs(-("value"))`},
		{"b is not false", "(CAST(b AS BOOLEAN) IS DISTINCT FROM false)"},
		{"b is distinct from true", "(b IS DISTINCT FROM CAST('t' AS BOOLEAN))"},
		{"not value<1", `("value" >= 1)`},
		{"not job not in ('a')", "(NOT (job NOT IN ('a')))"},
		{"not not job='a'", "(job = 'a')"},
		{"not job is distinct from 'a'", "(job IS NOT DISTINCT FROM 'a')"},
		{"not (value<1) = b", `(("value" < 1) != b)`},
		{"not (job='a' and b)", "(NOT ((job = 'a') AND b))"},
		{"job not in (select 'a')", "(NOT (job = ANY(SELECT 'a')))"},
		{"job like 'a' escape '!'", "main.like_escape(job, 'a', '!')"},
		{"if(job='a',if(b,true,false),null)", "CASE  WHEN ((job = 'a')) THEN (CASE  WHEN (b) THEN (CAST('t' AS BOOLEAN)) ELSE CAST('f' AS BOOLEAN) END) ELSE NULL END"},
		{"trim(leading from job)", "main.ltrim(job)"},
		{"ltrim(job)", "ltrim(job)"},
		{"array(select 1)", "(SELECT CASE  WHEN ((array_agg(#1) IS NULL)) THEN (list_value()) ELSE array_agg(#1) END FROM (SELECT 1))"},
		{"[x for x in l if x>1]", `main.list_apply(main.list_filter(main.list_apply(l, (lambda x: main.struct_pack("filter" := (x > 1), result := x))), (lambda elem: main.struct_extract(elem, 'filter'))), (lambda elem: main.struct_extract(elem, 'result')))`},
		{"extract(MILLISECONDS from time)", `main.date_part('millisecond', "time")`},
		{"extract(DOW from time)", `main.date_part('DOW', "time")`},
		{"date_part('HOUR',time)", `date_part('HOUR', "time")`},
		{"date(time)", `CAST("time" AS DATE)`},
		{"interval 1 second", "to_seconds(CAST(1 AS DOUBLE))"},
		{"interval (value) hour", `to_hours(CAST(trunc(CAST("value" AS DOUBLE)) AS BIGINT))`},
		{"trunc(value::double)", `trunc(CAST("value" AS "DOUBLE"))`},
		{"1::int2", "CAST(1 AS SMALLINT)"},
		{"1::float8", `CAST(1 AS "DOUBLE")`},
		{"1::JSON", `CAST(1 AS "JSON")`},
		{"1::numeric(5,2)", "CAST(1 AS DECIMAL(5, 2))"},
		{"1::double::text", `CAST(CAST(1 AS "DOUBLE") AS VARCHAR)`},
		{"null::timetz", `CAST(NULL AS "TIME WITH TIME ZONE")`},
		{"null::text[][]", "CAST(NULL AS VARCHAR[][])"},
		{"null::struct(date date, text text)", `CAST(NULL AS STRUCT(date "DATE", "text" VARCHAR))`},
		{"null::map(text,double)", `CAST(NULL AS MAP(VARCHAR, "DOUBLE"))`},
		{"first(value) over ()", `first("value") OVER ()`},
		{"first_value(value) over ()", `first_value("value") OVER ()`},
		{"sum(-value order by -value) filter (where not job='a')", `sum(-("value") ORDER BY -("value")) FILTER (WHERE (job != 'a'))`},
		{"{'a b':-value}", `main.struct_pack("a b" := -("value"))`},
	} {
		if got := columnNames(t, "SELECT "+tt.expression+" FROM m")[0]; got != tt.want {
			t.Errorf("%s: got %s, want %s", tt.expression, got, tt.want)
		}
	}
}

func TestWrittenNamesAreKept(t *testing.T) {
	for text, want := range map[string][]string{
		`SELECT 1 AS "1e3", 2 AS "(-(x))", 1e2`:                                      {"1e3", "(-(x))", "100.0"},
		`SELECT *, 1e2 FROM (SELECT 1) t("true")`:                                    {"true", "100.0"},
		`FROM (SELECT 1e3, -value FROM m)`:                                           {"1000.0", `-("value")`},
		`FROM (SELECT b, -value FROM m) PIVOT (count(*) FOR b IN (true))`:            {`-("value")`, "true"},
		`PIVOT (SELECT job FROM m) ON job IN ('1e3', 'f(007)') USING sum(1)`:         {"1e3", "f(007)"},
		`PIVOT (SELECT job FROM m) ON job IN ('007') USING sum(1e3), max(1) AS "5."`: {"007_sum(1000.0)", "007_5."},

		`PIVOT (SELECT job FROM m) ON job IN ('2026-01-05', 'a' AS "b-01") USING sum(1e3), count(*)`: {
			"2026-01-05_sum(1000.0)", "2026-01-05_count_star()", "b-01_sum(1000.0)", "b-01_count_star()"},
		`PIVOT (SELECT b, job FROM m) ON b IN (true), job IN ('x (true)') USING sum(1)`:                 {"true_x (true)"},
		`PIVOT (SELECT value, job FROM m) ON value IN (1.50), job IN ('a_(-01') USING sum(1e3), min(1)`: {"1.50_a_(-01_sum(1000.0)", "1.50_a_(-01_min(1)"},
		`SELECT 1e3, * FROM (PIVOT (SELECT 1 a, 2 b) ON a IN (1), b IN (2) USING sum(1))`:               {"1000.0", "1_2"},
	} {
		if got := columnNames(t, text); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

// Names come from a worker, which is not trusted.
func TestMalformedNamesAreKept(t *testing.T) {
	st := mustParse(t, "SELECT 1 + 1", nil)
	deep := strings.Repeat("(", 100_000) + "1e3" + strings.Repeat(")", 100_000)
	for _, name := range []string{"", "(1e3", "1e3)(", "CAST()", "CAST(AS)", "CAST(1 AS STRUCT())", "CAST(1 AS MAP(, ))", `"if"()`, "(NOT ())", "f('", deep} {
		if got := st.ColumnName(name); got != name {
			t.Errorf("%.50s: got %.50s", name, got)
		}
	}
}
