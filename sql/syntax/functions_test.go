package syntax

import (
	"slices"
	"strings"
	"testing"
)

// Every function of the linked DuckDB is judged, and the lists name no other.
func TestFunctionListsAreComplete(t *testing.T) {
	rows, err := newJudge().rows("SELECT DISTINCT lower(function_name), function_type, coalesce(stability, '') FROM duckdb_functions()", nil)
	if err != nil {
		t.Fatal(err)
	}
	r := all()
	known := map[string]bool{}
	for _, row := range rows {
		name, kind, stability := row[0], row[1], row[2]
		known[name] = true
		allowed := r.Scalar[name] || r.Aggregate[name] || r.Table[name]
		if allowed == (r.Reason(name) != "") {
			t.Errorf("%s function %s: allowed %v, denied %q; it must be one", kind, name, allowed, r.Reason(name))
		}
		if kind == "aggregate" && r.Scalar[name] {
			t.Errorf("aggregate %s is listed as computed of one row", name)
		}
		if (kind == "scalar" || kind == "macro") && r.Aggregate[name] && !slices.Contains(aggregateMacros, name) {
			t.Errorf("%s %s is listed as an aggregate", kind, name)
		}
		if allowed && stability != "" && stability != "CONSISTENT" && !r.Moving[name] && !dependsOnZone(name, stability) {
			t.Errorf("%s is %s but not listed as moving", name, stability)
		}
		if r.Table[name] && kind == "table_macro" {
			t.Errorf("table macro %s is allowed", name)
		}
	}
	// Macros over aggregates aggregate.
	bodies, err := newJudge().rows("SELECT lower(function_name), lower(macro_definition) FROM duckdb_functions() WHERE function_type = 'macro'", nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range bodies {
		for _, inside := range []string{"sum(", "avg(", "string_agg(", "count(", "geomean(", "weighted_avg(", "json_group_array(", "list("} {
			if strings.Contains(row[1], inside) && r.Scalar[row[0]] && !strings.Contains(row[1], "_"+inside) {
				t.Errorf("macro %s aggregates: %s", row[0], row[1])
			}
		}
		if strings.Contains(row[1], "unnest(") && r.Scalar[row[0]] && !r.Spreading[row[0]] {
			t.Errorf("macro %s spreads: %s", row[0], row[1])
		}
	}
	for _, names := range []map[string]bool{r.Scalar, r.Aggregate, r.Table, r.Moving, r.Spreading} {
		for name := range names {
			if !known[name] && !strings.HasPrefix(name, "__pg_") && !slices.Contains(strings.Fields(ownMacros), name) {
				t.Errorf("%s is listed, but DuckDB has no such function", name)
			}
		}
	}
	for name := range r.Denied {
		if !known[name] {
			t.Errorf("%s is denied, but DuckDB has no such function", name)
		}
	}
	t.Logf("%d names", len(known))
}

// dependsOnZone reports whether a function is stable only within a query because it reads the session's time zone, and not the clock.
func dependsOnZone(name, stability string) bool {
	return stability == "CONSISTENT_WITHIN_QUERY" && slices.Contains(strings.Fields(zoneFunctions), name)
}

const zoneFunctions = `+ - century date_diff date_part date_sub date_trunc datediff
	datepart datesub datetrunc day dayname dayofmonth dayofweek dayofyear decade era generate_series hour isodow
	isoyear julian last_day make_timestamptz microsecond millennium millisecond minute month monthname quarter range second
	strftime time_bucket timezone timezone_hour timezone_minute week weekday weekofyear year yearweek`

var aggregateMacros = []string{"geomean", "geometric_mean", "json_group_array", "json_group_object", "wavg", "weighted_avg"}
