package pgcatalog

import (
	"slices"
	"strings"

	"herringbone/sql/syntax"
)

// Verified lists the functions whose results TestPgwireMatchesPostgreSQL compares with PostgreSQL's. That test fails unless
// this is exactly the set of functions that its statements call.
var Verified = strings.Fields(`
	abs acos age array_agg array_append array_cat array_length array_lower array_position array_to_json array_to_string
	array_upper ascii asin atan atan2 avg bit_and bit_or bool_and bool_or cbrt ceil ceiling char_length chr concat concat_ws
	corr cos count covar_pop covar_samp cume_dist current_database current_schema current_setting date_bin date_part
	date_trunc degrees dense_rank exp first_value floor format generate_series greatest isfinite json_agg json_build_object
	lag last_value lead least left length ln log log10 lower lpad ltrim make_date make_timestamp max md5 min mod now
	nth_value ntile nullif percent_rank percentile_cont percentile_disc pg_backend_pid pg_is_in_recovery pi position pow
	power radians rank regexp_replace regr_avgx regr_avgy regr_count regr_intercept regr_r2 regr_slope regr_sxx regr_sxy
	regr_syy repeat replace right round row_number row_to_json rpad rtrim set_config sign sin split_part sqrt starts_with
	statement_timestamp stddev stddev_pop stddev_samp string_agg string_to_array strpos substr substring sum tan timezone
	to_char to_date to_hex to_json to_timestamp translate trim trunc unnest upper var_pop var_samp variance version width_bucket`)

// Calls returns the sorted names of the functions that a statement calls. It returns none for a query on the catalog.
func Calls(text string) []string {
	list, ok := parse(text)
	if !ok || findSources(list).introspects() {
		return nil
	}
	names := list.appendCalls(nil)
	slices.Sort(names)
	return slices.Compact(names)
}

// Unverified returns those of a statement's Calls that are not Verified.
func Unverified(text string) []string {
	return slices.DeleteFunc(Calls(text), func(name string) bool { return slices.Contains(Verified, name) })
}

func (l items) appendCalls(names []string) []string {
	for i, it := range l {
		if l.isCall(i) && isFunction(it.name) {
			names = append(names, it.name)
		}
		names = it.inner.appendCalls(names)
	}
	return names
}

// renamedFunctions are the functions that the engine knows only by another name.
var renamedFunctions = strings.Fields("json_agg json_build_object percentile_cont percentile_disc statement_timestamp to_char to_date width_bucket")

// isFunction tells a function from a keyword that precedes brackets, such as IN or ROW.
func isFunction(name string) bool {
	return name != "row" && (syntax.IsFunction(name) || functions[name] != "" || slices.Contains(renamedFunctions, name))
}
