package duck

import "strings"

// This file defines PostgreSQL's functions on times and numbers. postgresql.go explains the techniques.

// widthBucket defines width_bucket(x, first, last, n), which divides the range from first to last into n buckets and
// returns the number of the one that holds x. That is 0 before the range, and n + 1 from last on. The range can descend.
func widthBucket() string {
	number := func(x string) string { return retype(retype(typedNull(x), "VARCHAR", "DOUBLE"), "FLOAT", "DOUBLE") }
	arguments := sqlCall("row", number("x"), number("first"), number("last"), "n::BIGINT")

	const x, first, last, n = "__v[1]", "__v[2]", "__v[3]", "__v[4]"
	offset, width := sqlCall("subtract", x, first), sqlCall("subtract", last, first)
	scaled := sqlCall("multiply", n, offset)
	overWidth := func(dividend string) string { return sqlCall("divide", dividend+"::DOUBLE", width+"::DOUBLE") }
	// Decimals are exact in PostgreSQL, but DuckDB divides them as floats. Without the remainder, the quotient is an integer.
	exactQuotient := sqlCall("round", overWidth(sqlCall("subtract", scaled, sqlCall("system.main.mod", scaled, width))))
	// Multiplying by the direction makes a descending range ascend.
	directed := func(difference string) string { return difference + "::DOUBLE * sign(" + width + ")" }

	return "(x, first, last, n) AS " + once(arguments, "CASE"+
		" WHEN "+scaled+" IS NULL OR "+last+" IS NULL THEN NULL"+
		reject(n+" <= 0", "the number of buckets must be greater than zero")+
		reject(width+" = 0 OR NOT isfinite("+width+"::DOUBLE)", "the bounds of width_bucket must be finite and different")+
		reject("isnan("+x+"::DOUBLE)", "width_bucket does not support NaN")+
		" WHEN "+directed(offset)+" < 0 THEN 0"+
		" WHEN "+directed(sqlCall("subtract", x, last))+" >= 0 THEN "+n+" + 1"+
		" WHEN "+hasType(sqlCall("add", offset, width), "DOUBLE")+" THEN least(trunc("+overWidth(scaled)+" + 1), "+n+")"+ // Rounding can reach n + 1.
		" ELSE "+exactQuotient+" + 1 END") + "::INTEGER"
}

// seriesStart defines the start a of generate_series(a, b, step). Between dates, PostgreSQL generates timestamps with a
// zone, so a date gets the type that b then has.
func seriesStart() string { return "(a, b) AS replace_type(a, NULL::DATE, " + zonedDate("b") + ")" }

// seriesBound defines a bound of generate_series that is a string. It gets the type of the other bound.
func seriesBound() string {
	return "(bound, other) AS " + sqlCall("cast_to_type", "bound", zonedDate("other"))
}

// interpolable defines the input of a percentile. An integer or decimal becomes a DOUBLE, and other values keep their types.
func interpolable() string {
	// DECIMAL is a family of types, so the types to keep are listed instead. This has the type of x unless it is one of them.
	typeToReplace := "x"
	for _, kept := range strings.Fields("TIMESTAMPTZ TIMESTAMP TIMESTAMP_S TIMESTAMP_MS TIMESTAMP_NS DATE TIME TIMETZ INTERVAL VARCHAR UUID BLOB BOOLEAN FLOAT") {
		typeToReplace = retype(typeToReplace, kept, "DOUBLE")
	}
	return "(x) AS " + sqlCall("replace_type", "x", typeToReplace, "NULL::DOUBLE")
}

// numeric turns an integer into a DECIMAL, which keeps it out of integer division. A float stays a float.
const numeric = "(x) AS x * 1::DECIMAL(1, 0)"

// exactDecimal defines the operand of a cast to numeric(precision, scale). It converts through text, because the DOUBLE 1.005
// is slightly less than the decimal 1.005.
func exactDecimal() string {
	return "(x) AS " + retype(typedNull("x"), "BOOLEAN", "INTEGER") + "::VARCHAR::DECIMAL(38, 18)"
}

// roundTime defines x::timestamp(digits).
func roundTime() string {
	const rounded = "make_timestamp(round(epoch_us(__v), subtract(digits, 6)))" // NULL for an infinite time.
	return "(x, digits) AS " + once("x::TIMESTAMP", sqlCall("coalesce", rounded, "__v"))
}

// toHex defines to_hex. The digits of a negative number depend on the width of its type, which is often larger in DuckDB.
// For the types that PostgreSQL does not accept, such as strings, it is DuckDB's function.
func toHex() string {
	const isInteger = "typeof(__v) IN ('TINYINT', 'SMALLINT', 'INTEGER', 'BIGINT')"
	return "(x) AS " + once("x", "CASE WHEN NOT "+isInteger+" THEN to_hex(__v)"+
		reject("prefix(__v::VARCHAR, '-')", "to_hex does not support negative numbers")+"ELSE lower(to_hex(__v)) END")
}

// nullRow defines the operand of x IS [NOT] NULL if x may be a table. PostgreSQL tests all its columns, and DuckDB none. So a
// row becomes NULL if all of its columns are, or for IS NOT NULL if any is. Only JSON can list the fields of any struct.
func nullRow() string {
	const (
		types   = "list_concat(json_type(to_json(x), '$.*'), json_type(to_json(x), '$[*]'))" // An unnamed row is an array.
		anyNull = "list_contains(" + types + ", 'NULL')"
		allNull = "list_has_all(['NULL'], " + types + ")"
	)
	const isRow = "(typeof(x) LIKE 'STRUCT(%)' OR typeof(x) LIKE 'TUPLE(%)')"
	return "(x, negated) AS CASE WHEN NOT " + isRow + " THEN x WHEN negated AND " + anyNull + " OR " + allNull + " THEN NULL ELSE x END"
}

// anyTrue defines the OR of a list of booleans, which is NULL if none is true and one is NULL. A NULL list is empty.
func anyTrue() string {
	return "(x) AS " + once("x", "CASE WHEN list_contains(__v, true) THEN true WHEN list_count(__v) < len(__v) THEN NULL ELSE false END")
}
