package duck

import "strings"

// This file defines how the PostgreSQL dialect converts values to text, and its string operations. postgresql.go explains
// the techniques.

// asText returns the variable v in PostgreSQL's text format. It fails for types and values whose format is not known to
// be the same.
func asText(v string) string { return textWith(v, "") }

// asTextOrReal also accepts a real, for which package pgcatalog sends a notice. PostgreSQL uses an exponent from 1e6 on.
func asTextOrReal(v string) string {
	return textWith(v, ` WHEN typeof($v) = 'FLOAT'
		THEN regexp_replace(regexp_replace(replace($v::VARCHAR, 'inf', 'Infinity'), '-?nan', 'NaN'), '\.0$', '')`)
}

// textWith is asText with further branches.
func textWith(v, more string) string {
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
	branches := strings.ReplaceAll(sameFormat+double+decimal+timestamp+interval+more, "$v", v)
	rejectRest := reject("true", "conversion to text is not supported for arrays, bytea, dates BC and intervals with mixed signs; for a real, use concat")
	return "CASE" + branches + rejectRest + "END"
}

// castToText defines x::text, and with a third argument x::varchar(n). is_numeric says that x has the type numeric in
// PostgreSQL. The cast fails if DuckDB computes such a value as a DOUBLE, because its number of decimal places is unknown.
func castToText() string {
	const value, isNumeric = "__v[1]", "__v[2]"
	rejectUnknownScale := reject(hasType(value, "DOUBLE")+" AND "+isNumeric,
		"converting a numeric without a scale to text is not supported: use round(x::numeric, 2) or cast it to float8")
	text := once("row(x, is_numeric)", "CASE"+rejectUnknownScale+"ELSE "+asTextOrReal(value)+" END")
	return "(x, is_numeric) AS " + text + ", (x, is_numeric, n) AS left(" + text + ", n)"
}

// outputText defines the text that concat uses for an argument. Unlike a cast, it writes a boolean as t or f.
func outputText() string {
	return "(x) AS " + once("x", "CASE WHEN "+hasType("__v", "BOOLEAN")+" THEN left(__v::VARCHAR, 1) ELSE "+asTextOrReal("__v")+" END")
}

// arrayToString defines array_to_string(a, separator). It converts the types whose text differs, and returns an empty string
// if all elements are NULL.
func arrayToString() string {
	element := "CASE WHEN " + hasType("__e", "BOOLEAN") + " THEN left(__e::VARCHAR, 1)" +
		" WHEN typeof(__e) IN ('DOUBLE', 'INTERVAL') THEN " + asText("__e") + " ELSE __e::VARCHAR END"
	joined := sqlCall("array_to_string", "list_transform(__v, lambda __e: "+element+")", "separator")
	// The second branch makes an untyped NULL or a string constant a list.
	list := "CASE WHEN true THEN a ELSE [] END"
	return "(a, separator) AS " + once(list, "CASE WHEN __v IS NOT NULL AND separator IS NOT NULL THEN coalesce("+joined+", '') END")
}

// concatenation defines a || b. It converts an operand to PostgreSQL's text first, unless it is a list or binary. A list
// that is NULL is skipped, whereas a string that is NULL makes the result NULL.
func concatenation() string {
	join := func(a, b string) string { return sqlCall(`system.main."||"`, a, b) }
	converted := func(x string) string {
		// Joining an operand with itself gives the type in which DuckDB would join it: VARCHAR, a list or BLOB.
		joinedType := join(x, x)
		return "CASE WHEN " + hasType(joinedType, "VARCHAR") + " THEN " + sqlCall("cast_to_type", asText(x), joinedType) +
			" ELSE " + sqlCall("cast_to_type", x, joinedType) + " END"
	}
	resultType := join(rawLeft, rawRight)
	eitherOperand := sqlCall("coalesce", sqlCall("cast_to_type", rawLeft, resultType), sqlCall("cast_to_type", rawRight, resultType))
	otherList := "CASE WHEN typeof(" + resultType + ") LIKE '%[]' THEN " + eitherOperand + " END"
	return binaryOperator(sqlCall("coalesce", join(converted(rawLeft), converted(rawRight)), otherList))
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
