package duck

// This file defines PostgreSQL's functions on times and numbers. postgresql.go explains the techniques.

// dateBin defines date_bin(stride, t, origin), which rounds t down to origin plus a multiple of stride. Unlike in
// time_bucket, a day always has 24 hours.
func dateBin() string {
	// A string has the type of the other timestamp. If both are strings or dates, they are timestamps with a zone.
	like := func(x, other string) string {
		return sqlCall("replace_type", typedNull(x), "NULL::VARCHAR", typedNull(other))
	}
	typeOfBoth := sqlCall("coalesce", like("t", "origin"), like("origin", "t"))
	resultType := zonedDate(retype(typeOfBoth, "VARCHAR", "TIMESTAMPTZ"))
	arguments := sqlCall("row", "stride::INTERVAL", sqlCall("cast_to_type", "t", resultType), sqlCall("cast_to_type", "origin", resultType))

	const stride, t, origin = "__v[1]", "__v[2]", "__v[3]"
	micros := func(x string) string { return sqlCall("epoch_us", x) }
	modStride := func(x string) string { return sqlCall("system.main.mod", x, micros(stride)) }
	// mod is negative before the origin, so it is applied again after adding the stride.
	sinceStart := modStride(modStride(sqlCall("subtract", micros(t), micros(origin))) + " + " + micros(stride))
	start := sqlCall("subtract", micros(t), sinceStart)

	return "(stride, t, origin) AS " + once(arguments, "CASE"+
		reject("NOT ("+fixed(stride)+")", "date_bin does not support months or years: use date_trunc")+
		reject(micros(stride)+" <= 0", "the stride of date_bin must be greater than zero")+
		" WHEN NOT isfinite("+t+") THEN "+t+
		" WHEN "+hasType(t, "TIMESTAMP")+" THEN "+sqlCall("cast_to_type", sqlCall("make_timestamp", start), t)+
		" ELSE "+sqlCall("cast_to_type", sqlCall("make_timestamptz", start), t)+" END")
}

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
		" WHEN "+hasType(sqlCall("add", offset, width), "DOUBLE")+" THEN trunc("+overWidth(scaled)+" + 1)"+
		" ELSE "+exactQuotient+" + 1 END") + "::INTEGER"
}

// seriesStart defines the start a of generate_series(a, b, step). Between dates, PostgreSQL generates timestamps with a
// zone, so a date gets the type that b then has.
func seriesStart() string { return "(a, b) AS replace_type(a, NULL::DATE, " + zonedDate("b") + ")" }

// seriesBound defines a bound of generate_series that is a string. It gets the type of the other bound.
func seriesBound() string {
	return "(bound, other) AS " + sqlCall("cast_to_type", "bound", zonedDate("other"))
}

// interpolable defines the input of a percentile. A number becomes a DOUBLE, and other values keep their types.
func interpolable() string {
	// DECIMAL is a family of types, so the types to keep are listed instead. This has the type of x unless it is one of them.
	typeToReplace := "x"
	for _, kept := range []string{"TIMESTAMPTZ", "TIMESTAMP", "DATE", "TIME", "INTERVAL", "VARCHAR", "BOOLEAN"} {
		typeToReplace = retype(typeToReplace, kept, "DOUBLE")
	}
	return "(x) AS " + sqlCall("replace_type", "x", typeToReplace, "NULL::DOUBLE")
}

// numeric turns an integer into a DECIMAL, which keeps it out of integer division. A float stays a float.
const numeric = "(x) AS x * 1::DECIMAL(1, 0)"

// toHex defines to_hex. The digits of a negative number depend on the width of its type, which is often larger in DuckDB.
func toHex() string {
	return "(x) AS " + once("x::BIGINT", "CASE"+reject("__v < 0", "to_hex does not support negative numbers")+"ELSE lower(to_hex(__v)) END")
}

// notRow defines the operand of x IS NULL if x may be a table. PostgreSQL tests all its columns, and DuckDB none.
func notRow() string {
	return "(x) AS CASE" + reject("typeof(x) LIKE 'STRUCT(%)'", "IS NULL is not supported for a whole row: test one of its columns") + "ELSE x END"
}
