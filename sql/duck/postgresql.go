package duck

import (
	"fmt"
	"regexp"
	"strings"
)

// Macros implement the parts of PostgreSQL's SQL that depend on types, which only DuckDB knows. This file lists them and
// has their building blocks. The definitions are in pgoperators.go, pgtext.go, pgfunctions.go and pgjson.go, and
// TestPgwireMatchesPostgreSQL compares their results with PostgreSQL's.
//
// Four properties of DuckDB shape the SQL below:
//
//   - A macro hides the built-in of the same name, also in the bodies of macros. Those therefore call the built-in by its
//     full name, such as system.main."-", or by an alias that is not hidden, such as subtract, multiply and divide.
//   - An argument is copied for each use, so nested calls would grow exponentially. once binds it to the variable __v.
//   - A condition on typeof is resolved when the query is planned, but the branches that it rules out must still be valid
//     for the argument's type, and all branches must have a common type. That is the reason for most casts.
//   - replace_type(x, a, b) casts x to the type of b if it has the type of a, and cast_to_type(x, a) casts x to the type
//     of a. Only the types of a and b matter, not their values.

// postgresMacros hide operators and functions in the PostgreSQL dialect.
var postgresMacros = []macro{
	{name: "//", mention: "/", operator: true, definition: division()}, // With integer_division, / is parsed as //.
	{name: "%", operator: true, definition: remainder()},
	{name: "mod", operator: true, definition: remainder()},
	{name: "||", operator: true, definition: concatenation()},
	{name: "@>", operator: true, definition: containment("a", "b")},
	{name: "<@", operator: true, definition: containment("b", "a")},
	{name: "substr", operator: true, definition: substring("")},
	{name: "substring", operator: true, definition: substring(rejectPattern)},
}

// insertedMacros exist in both dialects. Package pgcatalog inserts their calls.
var insertedMacros = []macro{
	{name: "__pg_cast_text", definition: castToText()},
	{name: "__pg_output_text", definition: outputText()},
	{name: "__pg_json", definition: toJSON()},
	{name: "__pg_width_bucket", definition: widthBucket()},
	{name: "__pg_series_start", definition: seriesStart()},
	{name: "__pg_series_bound", definition: seriesBound()},
	{name: "__pg_interpolable", definition: interpolable()},
	{name: "__pg_numeric", definition: numeric},
	{name: "__pg_to_hex", definition: toHex()},
	{name: "__pg_null_row", definition: nullRow()},
	{name: "__pg_any", definition: anyTrue()},
	{name: "__pg_exact_decimal", definition: exactDecimal()},
	{name: "__pg_round_time", definition: roundTime()},
	{name: "__pg_real_to_double", definition: "(x) AS " + retype("x", "FLOAT", "DOUBLE")},
	{name: "__pg_array_to_string", definition: arrayToString()},
}

// elapsedMinus is needed only if the session has a time zone.
var elapsedMinus = macro{name: "-", operator: true, definition: subtraction()}

// reject returns a branch of CASE that fails with a message if the condition holds. It fails by casting the message to
// BOOLEAN, and newError extracts it from the resulting error. With error(), DuckDB would not treat the expression as a
// constant, which a filter must be to skip data. The message must not contain a single quote.
func reject(condition, message string) string {
	return fmt.Sprintf(" WHEN (CASE WHEN %s THEN '__pg_reject %s' END)::BOOLEAN THEN NULL ", condition, message)
}

var rejection = regexp.MustCompile(`^Could not convert string '__pg_reject ([^']*)'`)

// once evaluates body with __v set to value. SQL has no local variables, so it applies a lambda to a list of one element.
// An untyped NULL becomes a string.
func once(value, body string) string {
	return "list_transform([" + typedNull(value) + "], lambda __v: " + body + ")[1]"
}

// typedNull turns an untyped NULL into a string, which the macros then convert to the type that they need.
func typedNull(x string) string { return "replace_type(" + x + ", NULL, NULL::VARCHAR)" }

// sqlCall returns the call of a function.
func sqlCall(function string, arguments ...string) string {
	return function + "(" + strings.Join(arguments, ", ") + ")"
}

// hasType returns the condition that x has the named type.
func hasType(x, name string) string { return "typeof(" + x + ") = '" + name + "'" }

// retype converts x to the type named to if it has the type named from. That also applies inside lists and structs.
func retype(x, from, to string) string { return sqlCall("replace_type", x, "NULL::"+from, "NULL::"+to) }

// zonedDate converts a date to the type that PostgreSQL prefers for a function that takes timestamps.
func zonedDate(x string) string { return retype(x, "DATE", "TIMESTAMPTZ") }
