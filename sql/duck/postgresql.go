package duck

import (
	"fmt"
	"regexp"
	"strings"
)

// The macros in this file implement the parts of the PostgreSQL dialect that depend on types, which only DuckDB knows.
// Most hide an operator or a function. Package pgcatalog inserts the calls of those that start with __pg_.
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

var postgresMacros = []macro{
	{name: "//", mention: "/", operator: true, definition: division()}, // With integer_division, / is parsed as //.
	{name: "%", operator: true, definition: remainder()},
	{name: "mod", operator: true, definition: remainder()},
	{name: "||", operator: true, definition: concatenation()},
	{name: "substr", operator: true, definition: substring("")},
	{name: "substring", operator: true, definition: substring(rejectPattern)},
	{name: "__pg_cast_text", definition: castToText()},
	{name: "__pg_output_text", definition: outputText()},
	// generate_series(a, b, step) between dates returns timestamps with a time zone. A date a gets the type that b then has.
	{name: "__pg_series_start", definition: "(a, b) AS replace_type(a, NULL::DATE, " + zonedDate("b") + ")"},
}

// elapsedMinus is needed only if the session has a time zone.
var elapsedMinus = macro{name: "-", operator: true, definition: subtraction()}

// reject returns a branch of CASE that fails with a message if the condition holds. It fails by casting the message to
// BOOLEAN, and Rejection extracts it from the resulting error. With error(), DuckDB would not treat the expression as a
// constant, which a filter must be to skip data. The message must not contain a single quote.
func reject(condition, message string) string {
	return fmt.Sprintf(" WHEN (CASE WHEN %s THEN '__pg_reject %s' END)::BOOLEAN THEN NULL ", condition, message)
}

var rejection = regexp.MustCompile(`^Could not convert string '__pg_reject ([^']*)'`)

// Rejection returns the reason if an error message comes from a check of the PostgreSQL dialect, and otherwise "".
func Rejection(message string) string {
	match := rejection.FindStringSubmatch(message)
	if match == nil {
		return ""
	}
	return match[1]
}

// once evaluates body with __v set to value. SQL has no local variables, so it applies a lambda to a list of one element.
// An untyped NULL becomes a string.
func once(value, body string) string {
	typed := "replace_type(" + value + ", NULL, NULL::VARCHAR)"
	return "list_transform([" + typed + "], lambda __v: " + body + ")[1]"
}

// The operands in the body of a binaryOperator.
const (
	rawLeft  = "__v[1]"
	rawRight = "__v[2]"
	// In these two, a string has the type of the other operand, like the literal in '6' / 2 in PostgreSQL.
	leftOperand  = "replace_type(" + rawLeft + ", NULL::VARCHAR, " + rawRight + ")"
	rightOperand = "replace_type(" + rawRight + ", NULL::VARCHAR, " + rawLeft + ")"
)

// binaryOperator returns the definition of a macro that evaluates each of its two operands once.
func binaryOperator(body string) string { return "(a, b) AS " + once("row(a, b)", body) }

// sqlCall returns the call of a function.
func sqlCall(function string, arguments ...string) string {
	return function + "(" + strings.Join(arguments, ", ") + ")"
}

// hasType returns the condition that x has the named type.
func hasType(x, name string) string { return "typeof(" + x + ") = '" + name + "'" }

// rejectZeroDivisor fails where DuckDB would return NULL or infinity. NULL / 0 is NULL in PostgreSQL too.
var rejectZeroDivisor = reject(rawRight+"::DOUBLE = 0 AND "+rawLeft+" IS NOT NULL", "division by zero")

// remainder defines a % b.
func remainder() string {
	return binaryOperator("CASE " + rejectZeroDivisor + " ELSE " + sqlCall("system.main.mod", leftOperand, rightOperand) + " END")
}

// division defines a / b, which truncates if both are integers.
func division() string {
	// divide does not accept an interval. An interval never takes this branch, and the cast only keeps the branch valid.
	quotient := sqlCall("divide", "replace_type("+leftOperand+", NULL::INTERVAL, NULL::DOUBLE)", rightOperand)
	intervalQuotient := sqlCall(`system.main."/"`, rawLeft+"::INTERVAL", rawRight+"::DOUBLE")
	// The type of this product is INTERVAL if a is an interval, and otherwise that of the quotient.
	resultType := sqlCall("multiply", leftOperand, quotient)

	// HUGEINT is the type of every sum of integers. PostgreSQL truncates the quotient for a sum of integer but not of
	// bigint, and DuckDB has BIGINT for many expressions that are integer there.
	rejectSum := reject(hasType(quotient, "HUGEINT"), "the division of a sum of integers is ambiguous: cast the sum to bigint or numeric")

	return binaryOperator("CASE " + rejectZeroDivisor + rejectSum +
		" WHEN " + hasType(rawLeft, "INTERVAL") + " THEN " + sqlCall("cast_to_type", intervalQuotient, resultType) +
		" ELSE " + sqlCall("cast_to_type", quotient, resultType) + " END")
}

// subtraction defines -a and a - b. It subtracts timestamps in days of 24 hours. DuckDB counts calendar days, which is
// the same only in UTC.
func subtraction() string {
	builtIn := sqlCall(`system.main."-"`, leftOperand, rightOperand)
	eitherIsZoned := zonedType + " IN (typeof(" + rawLeft + "), typeof(" + rawRight + "))"
	subtractsZonedTimes := hasType(builtIn, "INTERVAL") + " AND " + eitherIsZoned

	inUTC := func(x string) string { return "make_timestamp(epoch_us(" + x + "::TIMESTAMPTZ))" }
	elapsed := sqlCall("subtract", inUTC(rawLeft), inUTC(rawRight))

	const negation = "(a) AS subtract(a)" // The macro hides the unary operator too.
	return negation + ", " + binaryOperator(shortcut(subtractsZonedTimes, elapsed, builtIn))
}

// rejectPattern is for substring(s FROM p) with a regular expression as p.
var rejectPattern = reject(hasType("p", "VARCHAR"), "substring with a pattern is not supported: use regexp_extract")

// substring defines the n characters of s from position p on, where n is optional. check is a result of reject, or "".
//
// PostgreSQL counts a position below 1 as being before the string, so substr('abc', -1, 4) is 'ab'. DuckDB counts it from
// the end. The macro therefore starts at 1, and shortens the length by the positions that it has skipped.
func substring(check string) string {
	const (
		skipped   = "greatest(subtract(1, p::BIGINT), 0)"
		remaining = "subtract(n::BIGINT, least(n::BIGINT, " + skipped + "))" // Never negative.
	)
	start := "CASE " + check + " WHEN p::BIGINT < 1 THEN 1 ELSE p::BIGINT END"
	length := "CASE " + reject("n::BIGINT < 0", "negative substring length not allowed") + " ELSE " + remaining + " END"
	return "(s, p) AS " + sqlCall("system.main.substr", "s", start) +
		", (s, p, n) AS " + sqlCall("system.main.substr", "s", start, length)
}

// zonedDate converts a date to the type that PostgreSQL prefers for a function that takes timestamps.
func zonedDate(x string) string { return "replace_type(" + x + ", NULL::DATE, NULL::TIMESTAMPTZ)" }

// asText returns the variable v in PostgreSQL's text format. It fails for types and values whose format is not known to
// be the same.
func asText(v string) string {
	// Each branch starts from DuckDB's text, and corrects it.
	const (
		// suffix matches the other integer types, from TINYINT to UHUGEINT.
		sameFormat = `
			WHEN typeof($v) IN ('VARCHAR', 'BOOLEAN', 'UUID', 'JSON', 'TIME', 'INTEGER', 'UINTEGER')
				OR suffix(typeof($v), 'INT') OR $v IS NULL THEN $v::VARCHAR`
		// PostgreSQL uses an exponent from 1e15 on, and DuckDB from 1e16. In between, the decimal point is moved behind
		// the first digit, and trailing zeros are replaced with the exponent. Otherwise, only 1.0 becomes 1.
		double = `
			WHEN typeof($v) = 'DOUBLE' THEN CASE
				WHEN isnan($v::DOUBLE) THEN 'NaN'
				WHEN isinf($v::DOUBLE) THEN replace($v::VARCHAR, 'inf', 'Infinity')
				WHEN abs($v::DOUBLE) >= 1e15 AND abs($v::DOUBLE) < 1e16
					THEN regexp_replace(regexp_replace($v::VARCHAR, '(\d)(\d+)\.', '\1.\2'), '\.?0*$', 'e+15')
				ELSE regexp_replace($v::VARCHAR, '\.0$', '') END`
		// .5 becomes 0.5. The replacement is group 1, which is the sign, followed by "0.".
		decimal = `
			WHEN typeof($v) LIKE 'DECIMAL(%)' THEN regexp_replace($v::VARCHAR, '^(-?)\.', '\10.')`
		// The formats differ only before the year 1.
		timestamp = `
			WHEN typeof($v) IN ('DATE', 'TIMESTAMP', ` + zonedType + `) AND NOT contains($v::VARCHAR, 'BC') THEN $v::VARCHAR`
		// PostgreSQL writes "mon" for "month", and the plural after -1. It also writes + before a positive field that
		// follows a negative one, and such intervals are left out.
		interval = `
			WHEN typeof($v) = 'INTERVAL' AND NOT regexp_matches($v::VARCHAR, '-\d+ [a-z]+ \d')
				THEN regexp_replace(replace($v::VARCHAR, 'month', 'mon'), '(-1 (year|mon|day))\b', '\1s', 'g')`
	)
	branches := strings.ReplaceAll(sameFormat+double+decimal+timestamp+interval, "$v", v)
	rejectRest := reject("true", "conversion to text is not supported for arrays, real, bytea, dates BC and intervals with mixed signs")
	return "CASE" + branches + rejectRest + "END"
}

// castToText defines x::text, and with a third argument x::varchar(n). is_numeric says that x has the type numeric in
// PostgreSQL. The cast fails if DuckDB computes such a value as a DOUBLE, because its number of decimal places is unknown.
func castToText() string {
	const value, isNumeric = "__v[1]", "__v[2]"
	rejectUnknownScale := reject(hasType(value, "DOUBLE")+" AND "+isNumeric,
		"converting a numeric without a scale to text is not supported: use round(x::numeric, 2) or cast it to float8")
	text := once("row(x, is_numeric)", "CASE"+rejectUnknownScale+"ELSE "+asText(value)+" END")
	return "(x, is_numeric) AS " + text + ", (x, is_numeric, n) AS left(" + text + ", n)"
}

// outputText defines the text that concat uses for an argument. Unlike a cast, it writes a boolean as t or f.
func outputText() string {
	return "(x) AS " + once("x", "CASE WHEN "+hasType("__v", "BOOLEAN")+" THEN left(__v::VARCHAR, 1) ELSE "+asText("__v")+" END")
}

// concatenation defines a || b. It converts an operand to PostgreSQL's text first, unless it is a list or binary.
func concatenation() string {
	const builtIn = `system.main."||"`
	// Joining an operand with itself gives the type in which DuckDB would join it: VARCHAR, a list or BLOB.
	joinedType := sqlCall(builtIn, "__v", "__v")
	converted := "CASE WHEN " + hasType(joinedType, "VARCHAR") + " THEN " + sqlCall("cast_to_type", asText("__v"), joinedType) +
		" ELSE " + sqlCall("cast_to_type", "__v", joinedType) + " END"
	return "(a, b) AS " + sqlCall(builtIn, once("a", converted), once("b", converted))
}
