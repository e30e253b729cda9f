package duck

// This file defines the conversion to JSON. postgresql.go explains the techniques.
//
// DuckDB writes times and floats differently from PostgreSQL, at any depth of a value, and a macro cannot recurse. So the
// conversion has three steps:
//
//  1. Each such value is wrapped in a UNION, which DuckDB writes as an object: {"__pg_double":NaN}.
//  2. Regular expressions correct the values in these objects: {"__pg_double":"NaN"}.
//  3. The objects are replaced with their values: "NaN".
//
// The expressions cannot match inside a JSON string, because every quote there has a backslash before it.

// jsonTags are the types that step 1 wraps, with the keys of their objects.
var jsonTags = []struct{ typ, key string }{
	{"TIMESTAMPTZ", "__pg_time"}, {"TIMESTAMP", "__pg_time"}, {"INTERVAL", "__pg_interval"}, {"DOUBLE", "__pg_double"},
	{"FLOAT", "__pg_real"},
}

// jsonCorrections are steps 2 and 3, in order.
var jsonCorrections = []struct{ pattern, replacement string }{
	{`(\{"__pg_time":"[^"]* [^"]*[+-]\d\d)"`, `\1:00"`}, // The offset +02 becomes +02:00.
	{`(\{"__pg_time":"[^" ]*) `, `\1T`},                 // A T separates the date from the time.
	{`(\{"__pg_interval":"[^"]*mon)th`, `\1`},           // 2 months becomes 2 mons.
	{`(\{"__pg_real":")-?nan`, `\1NaN`},
	{`(\{"__pg_real":"-?)inf`, `\1Infinity`},
	{`\{"__pg_real":"([^"]*)"`, `{"__pg_double":\1`}, // The text of a real becomes a number.
	{`(\{"__pg_double":)(NaN|-?Infinity)`, `\1"\2"`}, // JSON has no such numbers.
	{`(\{"__pg_double":-?\d+)\.0\}`, `\1}`},          // 1.0 becomes 1.
	{`\{"__pg_(?:time|interval|double|real)":([^}]*)\}`, `\1`},
}

// toJSON defines to_json(x).
func toJSON() string {
	tagged := "__v"
	for _, tag := range jsonTags {
		tagged = retype(tagged, tag.typ, "UNION("+tag.key+" "+tag.typ+")")
	}
	tagged = retype(tagged, "UNION(__pg_real FLOAT)", "UNION(__pg_real VARCHAR)") // As a number, 0.1 would be 0.10000000149011612.
	text := sqlCall("to_json", tagged) + "::VARCHAR"
	for _, c := range jsonCorrections {
		text = sqlCall("regexp_replace", text, Quote(c.pattern), Quote(c.replacement), "'g'")
	}
	const unsupportedType = `regexp_matches(typeof(__v), '\bBLOB\b|\bTUPLE\(')` // A row without column names is a TUPLE.
	return "(x) AS " + once("x", "CASE WHEN __v IS NULL THEN NULL"+
		reject(unsupportedType, "conversion to JSON is not supported for bytea and rows without column names")+
		"ELSE "+text+" END") + "::JSON"
}
