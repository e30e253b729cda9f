package duck

import (
	"fmt"
	"regexp"
	"strings"
)

// The macros in this file implement the parts of the PostgreSQL dialect that depend on types, which only DuckDB knows.
// Most hide an operator or a function. Package pgcatalog inserts the calls of those that start with __pg_.

var postgresMacros = []macro{
	{name: "//", mention: "/", operator: true, definition: binaryOperator(divide())}, // With integer_division, / is parsed as //.
	{name: "%", operator: true, definition: remainder},
	{name: "mod", operator: true, definition: remainder},
	{name: "||", operator: true, definition: fmt.Sprintf(`(a, b) AS system.main."||"(%s, %s)`, concatenated("a"), concatenated("b"))},
	{name: "substr", operator: true, definition: substring("")},
	{name: "substring", operator: true, definition: substring(
		reject("typeof(p) = 'VARCHAR'", "substring with a pattern is not supported: use regexp_extract"))},
	{name: "__pg_cast_text", definition: "(x, is_numeric) AS " + castText + ", (x, is_numeric, n) AS left(" + castText + ", n)"},
	{name: "__pg_output_text", definition: "(x) AS " + once("x", "CASE WHEN typeof(__v) = 'BOOLEAN' THEN left(__v::VARCHAR, 1) ELSE "+asText+" END")},
	{name: "__pg_series_start", definition: "(a, b) AS replace_type(a, NULL::DATE, " + zonedDate("b") + ")"},
}

// elapsedMinus subtracts timestamps in days of 24 hours. DuckDB counts calendar days, which is the same only in UTC.
var elapsedMinus = macro{name: "-", operator: true, definition: "(a) AS subtract(a), " + binaryOperator(shortcut(
	`typeof(system.main."-"(#a, #b)) = 'INTERVAL' AND `+zonedType+" IN (typeof(__v[1]), typeof(__v[2]))",
	"subtract(make_timestamp(epoch_us(__v[1]::TIMESTAMPTZ)), make_timestamp(epoch_us(__v[2]::TIMESTAMPTZ)))", `system.main."-"(#a, #b)`))}

// reject is a branch of CASE that fails with a message. It uses a cast, because DuckDB would not treat an expression with
// error() as a constant, which a filter must be to skip data.
func reject(condition, message string) string {
	return fmt.Sprintf(" WHEN (CASE WHEN %s THEN '__pg_reject %s' END)::BOOLEAN THEN NULL ", condition, message)
}

var rejection = regexp.MustCompile(`^Could not convert string '__pg_reject ([^']*)'`)

// Rejection returns the reason if an error message comes from a check of the PostgreSQL dialect, and otherwise "".
func Rejection(message string) string {
	if m := rejection.FindStringSubmatch(message); m != nil {
		return m[1]
	}
	return ""
}

// once evaluates body with __v set to value. A macro copies an argument for each use, so that nested calls would
// otherwise grow exponentially. An untyped NULL becomes a string.
func once(value, body string) string {
	return fmt.Sprintf("list_transform([replace_type(%s, NULL, NULL::VARCHAR)], lambda __v: %s)[1]", value, body)
}

// binaryOperator defines an operator on #a and #b. A string gets the type of the other operand.
func binaryOperator(body string) string {
	operands := strings.NewReplacer("#a", "replace_type(__v[1], NULL::VARCHAR, __v[2])", "#b", "replace_type(__v[2], NULL::VARCHAR, __v[1])")
	return "(a, b) AS " + once("row(a, b)", operands.Replace(body))
}

var zeroDivisor = reject("__v[2]::DOUBLE = 0 AND __v[1] IS NOT NULL", "division by zero")

var remainder = binaryOperator("CASE " + zeroDivisor + " ELSE system.main.mod(#a, #b) END")

// divide rejects a HUGEINT, the type of every sum of integers. PostgreSQL truncates the quotient for a sum of integer but
// not of bigint, and DuckDB has BIGINT for many expressions that are integer there.
func divide() string {
	const quotient = "divide(replace_type(#a, NULL::INTERVAL, NULL::DOUBLE), #b)"
	sum := reject("typeof("+quotient+") = 'HUGEINT'", "the division of a sum of integers is ambiguous: cast the sum to bigint or numeric")
	return fmt.Sprintf(`CASE %s
		WHEN typeof(__v[1]) = 'INTERVAL' THEN cast_to_type(system.main."/"(__v[1]::INTERVAL, __v[2]::DOUBLE), multiply(#a, %[2]s))
		ELSE cast_to_type(%[2]s, multiply(#a, %[2]s)) END`, zeroDivisor+sum, quotient)
}

// substring counts a start below 1 as a position before the string. DuckDB counts it from the end.
func substring(check string) string {
	first := "CASE " + check + " WHEN p::BIGINT < 1 THEN 1 ELSE p::BIGINT END"
	return fmt.Sprintf(`(s, p) AS system.main.substr(s, %s), (s, p, n) AS system.main.substr(s, %[1]s,
		CASE %[2]s ELSE subtract(n::BIGINT, least(n::BIGINT, greatest(subtract(1, p::BIGINT), 0))) END)`,
		first, reject("n::BIGINT < 0", "negative substring length not allowed"))
}

// zonedDate converts a date to the type that PostgreSQL prefers for a function that takes timestamps.
func zonedDate(x string) string { return "replace_type(" + x + ", NULL::DATE, NULL::TIMESTAMPTZ)" }

// asText is __v in PostgreSQL's text format. It fails for types and values whose format is not known to be the same.
var asText = `CASE
	WHEN typeof(__v) IN ('VARCHAR', 'BOOLEAN', 'UUID', 'JSON', 'TIME', 'INTEGER', 'UINTEGER') OR suffix(typeof(__v), 'INT') OR __v IS NULL THEN __v::VARCHAR
	WHEN typeof(__v) = 'DOUBLE' THEN CASE
		WHEN isnan(__v::DOUBLE) THEN 'NaN'
		WHEN isinf(__v::DOUBLE) THEN replace(__v::VARCHAR, 'inf', 'Infinity')
		WHEN abs(__v::DOUBLE) >= 1e15 AND abs(__v::DOUBLE) < 1e16
			THEN regexp_replace(regexp_replace(__v::VARCHAR, '(\d)(\d+)\.', '\1.\2'), '\.?0*$', 'e+15')
		ELSE regexp_replace(__v::VARCHAR, '\.0$', '') END
	WHEN typeof(__v) LIKE 'DECIMAL(%)' THEN regexp_replace(__v::VARCHAR, '^(-?)\.', '\10.')
	WHEN typeof(__v) IN ('DATE', 'TIMESTAMP', ` + zonedType + `) AND NOT contains(__v::VARCHAR, 'BC') THEN __v::VARCHAR
	WHEN typeof(__v) = 'INTERVAL' AND NOT regexp_matches(__v::VARCHAR, '-\d+ [a-z]+ \d')
		THEN regexp_replace(replace(__v::VARCHAR, 'month', 'mon'), '(-1 (year|mon|day))\b', '\1s', 'g')
	` + reject("true", "conversion to text is not supported for arrays, real, bytea, dates BC and intervals with mixed signs") + "END"

// castText also fails for a numeric that is computed as a DOUBLE, because its number of decimal places is unknown.
var castText = once("row(x, is_numeric)", "CASE"+
	reject("typeof(__v[1]) = 'DOUBLE' AND __v[2]", "converting a numeric without a scale to text is not supported: use round(x::numeric, 2) or cast it to float8")+
	"ELSE "+strings.ReplaceAll(asText, "__v", "__v[1]")+" END")

// concatenated converts an operand of || to text, unless it is a list or binary. An operand's type is that of __v || __v.
func concatenated(x string) string {
	const joined = `system.main."||"(__v, __v)`
	return once(x, fmt.Sprintf("CASE WHEN typeof(%s) = 'VARCHAR' THEN cast_to_type(%s, %[1]s) ELSE cast_to_type(__v, %[1]s) END", joined, asText))
}
