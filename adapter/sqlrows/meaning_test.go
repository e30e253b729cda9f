package sqlrows

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql"
	"herringbone/sql/httpapi"
)

// This file records what statements mean with DuckDB 1.5. Users' queries and dashboards depend on all of it, including the names
// of columns without an alias. If an upgrade of DuckDB fails these tests, restore the behaviour instead of changing them.

// meanings has the JSON responses of release 0.8.0 to SELECT expression FROM m.
var meanings = []struct{ expression, name, kind, value string }{
	// Columns and literals.
	{"time", "time", "TIMESTAMPTZ", `"2026-01-31T13:27:42.500Z"`},
	{"value", "value", "DOUBLE", "2.5"},
	{"job", "job", "VARCHAR", `"api-server"`},
	{"m.instance", "instance", "VARCHAR", `"host:9100"`},
	{"1", "1", "INTEGER", "1"},
	{"3000000000", "3000000000", "BIGINT", "3000000000"},
	{"1.5", "1.5", "DECIMAL(2,1)", "1.5"},
	{"1e3", "1000.0", "DOUBLE", "1000"},
	{"'text'", "'text'", "VARCHAR", `"text"`},
	{"true", "CAST('t' AS BOOLEAN)", "BOOLEAN", "true"},
	{"NULL", "NULL", "INTEGER", "null"},
	{"DATE '2026-01-02'", `CAST('2026-01-02' AS "DATE")`, "DATE", `"2026-01-02"`},
	{"INTERVAL 90 MINUTE", "to_minutes(CAST(trunc(CAST(90 AS DOUBLE)) AS BIGINT))", "INTERVAL", `"01:30:00"`},

	// Arithmetic.
	{"value / 1e9", `("value" / 1000000000.0)`, "DOUBLE", "2.5e-09"},
	{"value * 8", `("value" * 8)`, "DOUBLE", "20"},
	{"value + 1", `("value" + 1)`, "DOUBLE", "3.5"},
	{"-value", `-("value")`, "DOUBLE", "-2.5"},
	{"value % 2", `("value" % 2)`, "DOUBLE", "0.5"},
	{"value ^ 2", `("value" ^ 2)`, "DOUBLE", "6.25"},
	{"7 / 2", "(7 / 2)", "DOUBLE", "3.5"},
	{"7 // 2", "(7 // 2)", "INTEGER", "3"},
	{"-7 % 3", "(-7 % 3)", "INTEGER", "-1"},
	{"1 // 0", "(1 // 0)", "INTEGER", "null"},
	{"1 % 0", "(1 % 0)", "INTEGER", "null"},
	{"1 / 0", "(1 / 0)", "DOUBLE", `"+Inf"`},
	{"value / 0", `("value" / 0)`, "DOUBLE", `"+Inf"`},
	{"0.1 + 0.2", "(0.1 + 0.2)", "DECIMAL(3,1)", "0.3"},
	{"round(value)", `round("value")`, "DOUBLE", "3"},
	{"round(value / 3, 2)", `round(("value" / 3), 2)`, "DOUBLE", "0.83"},
	{"floor(value)", `floor("value")`, "DOUBLE", "2"},
	{"abs(-value)", `abs(-("value"))`, "DOUBLE", "2.5"},
	{"greatest(value, 3, NULL)", `greatest("value", 3, NULL)`, "DOUBLE", "3"},
	{"TRY(ln(value - 2.5))", `TRY(ln(("value" - 2.5)))`, "DOUBLE", "null"},
	{"TRY(log(-value))", `TRY(log(-("value")))`, "DOUBLE", "null"},
	{"TRY(sqrt(-value))", `TRY(sqrt(-("value")))`, "DOUBLE", "null"},
	{"TRY(acos(value))", `TRY(acos("value"))`, "DOUBLE", "null"},
	{"sin(0) + cos(0) + acos(1)", "((sin(0) + cos(0)) + acos(1))", "DOUBLE", "1"},
	{"log(2, 8) + log2(8) + log10(100) + ln(1) + sqrt(4)", "((((log(2, 8) + log2(8)) + log10(100)) + ln(1)) + sqrt(4))", "DOUBLE", "10"},
	{"round_even(2.5, 0)", "round_even(2.5, 0)", "DOUBLE", "2"},
	{"isnan(value)", `isnan("value")`, "BOOLEAN", "false"},

	// Casts.
	{"value::int", `CAST("value" AS INTEGER)`, "INTEGER", "2"},
	{"value::varchar", `CAST("value" AS VARCHAR)`, "VARCHAR", `"2.5"`},
	{"CAST(code AS BIGINT)", "CAST(code AS BIGINT)", "BIGINT", "200"},
	{"TRY_CAST(job AS INTEGER)", "TRY_CAST(job AS INTEGER)", "INTEGER", "null"},
	{"value::decimal(10, 2)", `CAST("value" AS DECIMAL(10, 2))`, "DECIMAL(10,2)", "2.50"},
	{"time::date", `CAST("time" AS "DATE")`, "DATE", `"2026-01-31"`},
	{"time::timestamp", `CAST("time" AS TIMESTAMP)`, "TIMESTAMP", `"2026-01-31T13:27:42.500"`},
	{"time::varchar", `CAST("time" AS VARCHAR)`, "VARCHAR", `"2026-01-31 13:27:42.5+00"`},

	// Conditions.
	{"value > 2", `("value" > 2)`, "BOOLEAN", "true"},
	{"code = 200", "(code = 200)", "BOOLEAN", "true"},
	{"job <> 'api'", "(job != 'api')", "BOOLEAN", "true"},
	{"value BETWEEN 1 AND 3", `("value" BETWEEN 1 AND 3)`, "BOOLEAN", "true"},
	{"job IN ('api', 'web')", "(job IN ('api', 'web'))", "BOOLEAN", "false"},
	{"job NOT IN ('api', NULL)", "(job NOT IN ('api', NULL))", "BOOLEAN", "null"},
	{"job IS NULL", "(job IS NULL)", "BOOLEAN", "false"},
	{"job IS DISTINCT FROM NULL", "(job IS DISTINCT FROM NULL)", "BOOLEAN", "true"},
	{"value > 1 AND NOT job = 'api'", `(("value" > 1) AND (job != 'api'))`, "BOOLEAN", "true"},
	{"CASE WHEN value > 2 THEN 'high' ELSE 'low' END", `CASE  WHEN (("value" > 2)) THEN ('high') ELSE 'low' END`, "VARCHAR", `"high"`},
	{"coalesce(NULL, job)", "COALESCE(NULL, job)", "VARCHAR", `"api-server"`},
	{"nullif(code, '200')", `"nullif"(code, '200')`, "VARCHAR", "null"},

	// Patterns.
	{"job ~ 'api'", "regexp_full_match(job, 'api')", "BOOLEAN", "false"},
	{"job ~ 'api.*'", "regexp_full_match(job, 'api.*')", "BOOLEAN", "true"},
	{"job !~ 'api'", "(NOT regexp_full_match(job, 'api'))", "BOOLEAN", "true"},
	{"job SIMILAR TO 'api'", "regexp_full_match(job, 'api')", "BOOLEAN", "false"},
	{"job LIKE 'api%'", "(job ~~ 'api%')", "BOOLEAN", "true"},
	{"job ILIKE 'API%'", "(job ~~* 'API%')", "BOOLEAN", "true"},
	{"job NOT LIKE '%server'", "(job !~~ '%server')", "BOOLEAN", "false"},
	{"regexp_matches(job, 'api')", "regexp_matches(job, 'api')", "BOOLEAN", "true"},
	{`regexp_extract(instance, ':(\d+)', 1)`, `regexp_extract(instance, ':(\d+)', 1)`, "VARCHAR", `"9100"`},
	{"regexp_replace(job, 'r', 'R')", "regexp_replace(job, 'r', 'R')", "VARCHAR", `"api-seRver"`},

	// Strings.
	{"job || '/' || code", "((job || '/') || code)", "VARCHAR", `"api-server/200"`},
	{"job || NULL", "(job || NULL)", "INTEGER", "null"},
	{"concat(job, NULL)", "concat(job, NULL)", "VARCHAR", `"api-server"`},
	{"upper(job)", "upper(job)", "VARCHAR", `"API-SERVER"`},
	{"length(job)", "length(job)", "BIGINT", "10"},
	{"substring(job FROM 1 FOR 3)", `main."substring"(job, 1, 3)`, "VARCHAR", `"api"`},
	{"job[1:3]", "job[1:3]", "VARCHAR", `"api"`},
	{"split_part(instance, ':', 1)", "split_part(instance, ':', 1)", "VARCHAR", `"host"`},
	{"trim(' a ')", `main."trim"(' a ')`, "VARCHAR", `"a"`},
	{"position('-' IN job)", `main."position"(job, '-')`, "BIGINT", "4"},

	// Times.
	{"extract(hour FROM time)", `main.date_part('hour', "time")`, "BIGINT", "13"},
	{"extract(epoch FROM time)", `main.date_part('epoch', "time")`, "DOUBLE", "1769866062.5"},
	{"date_part('dow', time)", `date_part('dow', "time")`, "BIGINT", "6"},
	{"epoch_ms(time)", `epoch_ms("time")`, "BIGINT", "1769866062500"},
	{"date_trunc('hour', time)", `date_trunc('hour', "time")`, "TIMESTAMPTZ", `"2026-01-31T13:00:00Z"`},
	{"date_trunc('month', time::date)", `date_trunc('month', CAST("time" AS "DATE"))`, "TIMESTAMP", `"2026-01-01T00:00:00"`},
	{"time_bucket(INTERVAL 5 MINUTE, time)", `time_bucket(to_minutes(CAST(trunc(CAST(5 AS DOUBLE)) AS BIGINT)), "time")`, "TIMESTAMPTZ", `"2026-01-31T13:25:00Z"`},
	{"time - INTERVAL 1 DAY", `("time" - to_days(CAST(trunc(CAST(1 AS DOUBLE)) AS INTEGER)))`, "TIMESTAMPTZ", `"2026-01-30T13:27:42.500Z"`},
	{"time + INTERVAL '1 month'", `("time" + CAST('1 month' AS INTERVAL))`, "TIMESTAMPTZ", `"2026-02-28T13:27:42.500Z"`},
	{"time - TIMESTAMPTZ '2026-01-01'", `("time" - CAST('2026-01-01' AS "TIMESTAMP WITH TIME ZONE"))`, "INTERVAL", `"30 days 13:27:42.500"`},
	{"time::date - DATE '2026-01-01'", `(CAST("time" AS "DATE") - CAST('2026-01-01' AS "DATE"))`, "BIGINT", "30"},
	{"time AT TIME ZONE 'Europe/Berlin'", `main.timezone('Europe/Berlin', "time")`, "TIMESTAMP", `"2026-01-31T14:27:42.500"`},
	{"strftime(time, '%Y-%m')", `strftime("time", '%Y-%m')`, "VARCHAR", `"2026-01"`},
	{"to_timestamp(1767225600)", "to_timestamp(1767225600)", "TIMESTAMPTZ", `"2026-01-01T00:00:00Z"`},

	// Lists, structs and JSON.
	{"[1, 2, 3][2]", "main.list_value(1, 2, 3)[2]", "INTEGER", "2"},
	{"string_split(job, '-')", "string_split(job, '-')", "VARCHAR[]", `["api","server"]`},
	{"list_transform([1, 2], x -> x + 1)", "list_transform(main.list_value(1, 2), (x -> (x + 1)))", "INTEGER[]", "[2,3]"},
	{"list_filter([1, 2], lambda x: x > 1)", "list_filter(main.list_value(1, 2), (lambda x: (x > 1)))", "INTEGER[]", "[2]"},
	{"{'job': job}", "main.struct_pack(job := job)", "STRUCT(job VARCHAR)", `{"job":"api-server"}`},
	{"MAP {'a': 1}['a']", `main."map"(main.list_value('a'), main.list_value(1))['a']`, "INTEGER", "1"},
	{"[(job, value)]", `main.list_value(main."row"(job, "value"))`, "STRUCT(VARCHAR, DOUBLE)[]", `[["api-server",2.5]]`},
	{"to_json(row(job, value))", `to_json(main."row"(job, "value"))`, "JSON", `"[\"api-server\",2.5]"`}, // An object with empty keys before DuckDB 2.0.
	{"to_json({'job': job})", "to_json(main.struct_pack(job := job))", "JSON", `"{\"job\":\"api-server\"}"`},
	{`'{"a": 1}'::json ->> 'a'`, `(CAST('{"a": 1}' AS "json") ->> 'a')`, "VARCHAR", `"1"`},

	// Named arguments bind by name. Before DuckDB 2.0, they bound by position.
	{"round(precision := 1, x := 2.567)", `round("precision" := 1, x := 2.567)`, "DECIMAL(4,1)", "2.6"},

	// Aggregates, windows and subqueries.
	{"count(*)", "count_star()", "BIGINT", "1"},
	{"count(DISTINCT job)", "count(DISTINCT job)", "BIGINT", "1"},
	{"count(*) FILTER (WHERE value > 3)", `count_star() FILTER (WHERE ("value" > 3))`, "BIGINT", "0"},
	{"sum(value)", `sum("value")`, "DOUBLE", "2.5"},
	{"sum(code::int)", "sum(CAST(code AS INTEGER))", "HUGEINT", "200"},
	{"avg(value)", `avg("value")`, "DOUBLE", "2.5"},
	{"quantile_cont(value, 0.9)", `quantile_cont("value", 0.9)`, "DOUBLE", "2.5"},
	{"stddev(value)", `stddev("value")`, "DOUBLE", "null"},
	{"last(value, time)", `arg_max("value", "time")`, "DOUBLE", "2.5"},
	{"string_agg(job, ',' ORDER BY job)", "string_agg(job, ',' ORDER BY job)", "VARCHAR", `"api-server"`},
	{"row_number() OVER (ORDER BY time)", `row_number() OVER (ORDER BY "time")`, "BIGINT", "1"},
	{"value - lag(value) OVER (PARTITION BY job ORDER BY time)", `("value" - lag("value") OVER (PARTITION BY job ORDER BY "time"))`, "DOUBLE", "null"},
	{"(SELECT 1 ORDER BY true)", "(SELECT 1 ORDER BY CAST('t' AS BOOLEAN))", "INTEGER", "1"},
}

func TestExpressionsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	at := time.Date(2026, 1, 31, 13, 27, 42, 500e6, time.UTC)
	r.write(point{labels.FromStrings("__name__", "m", "job", "api-server", "instance", "host:9100", "code", "200"), at.UnixMilli(), 2.5})
	h, err := httpapi.New(httpapi.Options{Engine: r.engine})
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range meanings {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/api/v1/sql?format=json&query="+url.QueryEscape("SELECT "+want.expression+" FROM m"), nil))
		var response struct {
			Columns []struct{ Name, Type string }
			Rows    [][1]json.RawMessage
		}
		if err := json.Unmarshal(w.Body.Bytes(), &response); err != nil || len(response.Columns) != 1 || len(response.Rows) != 1 {
			t.Errorf("%s: %d %s", want.expression, w.Code, w.Body)
			continue
		}
		got := want
		got.name, got.kind, got.value = response.Columns[0].Name, response.Columns[0].Type, string(response.Rows[0][0])
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestDeletePatternsKeepTheirMeaning(t *testing.T) {
	t.Parallel()
	r := newRig(t, func(r *rig, o *sql.EngineOptions) { o.Delete = r.store.Delete })
	for i, c := range []struct{ where, remaining string }{
		{"job ~ 'api'", "API api-server my-api (null)"},
		{"job ~ 'api.*'", "API my-api (null)"},
		{"job ~ 'my|api'", "API api-server my-api (null)"},
		{"job ~ '.*'", "(null)"},
		{"job !~ 'api'", "api (null)"},
		{"regexp_matches(job, 'api')", "API (null)"},
		{"NOT job ~ 'api'", "api (null)"},
		{"NOT job = 'api'", "api (null)"},
		{"NOT job <> 'api'", "API api-server my-api (null)"},
		{"job NOT IN ('api', 'API')", "API api (null)"},
		{"NOT job NOT IN ('api', 'API')", "api-server my-api (null)"},
		{"NOT job IS DISTINCT FROM 'api'", "API api-server my-api (null)"},
		{"NOT job IS NOT DISTINCT FROM 'api'", "api"},
	} {
		table := fmt.Sprint("m", i)
		for _, job := range []string{"API", "api", "api-server", "my-api", ""} {
			r.write(point{labels.FromStrings("__name__", table, "job", job), start, 1})
		}
		jobs := func(where string) string {
			return strings.Join(r.mustAsk(sql.Request{SQL: "SELECT job FROM " + table + " WHERE " + where + " ORDER BY job"}), " ")
		}
		unselected := jobs("(" + c.where + ") IS NOT TRUE")
		r.mustAsk(sql.Request{SQL: "DELETE FROM " + table + " WHERE " + c.where, Writes: true})
		if remaining := jobs("true"); remaining != c.remaining || unselected != c.remaining {
			t.Errorf("%s: DELETE leaves %q and SELECT omits %q, want %q", c.where, remaining, unselected, c.remaining)
		}
	}
}
