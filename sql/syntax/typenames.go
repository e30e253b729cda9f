package syntax

import (
	"slices"
	"strings"
	"sync"
)

// This file prints the types in the names of columns. See names.go.

// typeSpellings maps a type, as DuckDB 1.5 printed it, to the spellings that 2.0 repeats from the statement.
var typeSpellings = map[string][]string{
	"BOOLEAN":                    {"boolean", "bool", "logical"},
	`"TINYINT"`:                  {"tinyint", "int1"},
	"SMALLINT":                   {"smallint", "int2", "int16", "short"},
	"INTEGER":                    {"integer", "int", "int4", "int32", "integral", "signed"},
	"BIGINT":                     {"bigint", "int8", "int64", "long", "oid"},
	`"HUGEINT"`:                  {"hugeint", "int128"},
	`"UTINYINT"`:                 {"utinyint", "uint8"},
	`"USMALLINT"`:                {"usmallint", "uint16"},
	`"UINTEGER"`:                 {"uinteger", "uint32"},
	`"UBIGINT"`:                  {"ubigint", "uint64"},
	`"UHUGEINT"`:                 {"uhugeint", "uint128"},
	`"BIGNUM"`:                   {"bignum", "varint"},
	"FLOAT":                      {"float", "float4", "real"},
	`"DOUBLE"`:                   {"double", "float8"},
	"DECIMAL":                    {"decimal", "dec", "numeric"},
	"VARCHAR":                    {"varchar", "text", "string", "bpchar", "nvarchar"},
	`"BLOB"`:                     {"blob", "bytea", "binary", "varbinary"},
	"BIT":                        {"bitstring"},
	`"UUID"`:                     {"uuid", "guid"},
	`"DATE"`:                     {"date"},
	`"TIME_NS"`:                  {"time_ns"},
	`"TIME WITH TIME ZONE"`:      {"timetz", "time with time zone"},
	"TIMESTAMP":                  {"timestamp", "datetime", "timestamp_us"},
	`"TIMESTAMP_S"`:              {"timestamp_s"},
	`"TIMESTAMP_MS"`:             {"timestamp_ms"},
	`"TIMESTAMP_NS"`:             {"timestamp_ns"},
	`"TIMESTAMP WITH TIME ZONE"`: {"timestamptz", "timestamp with time zone"},
}

var typeBySpelling = sync.OnceValue(func() map[string]string {
	types := map[string]string{}
	for name, spellings := range typeSpellings {
		for _, spelling := range spellings {
			types[spelling] = name
		}
	}
	return types
})

// printType prints a type, such as text, DECIMAL(10, 2), date[] or MAP(text, double).
func printType(parts []namePart) string {
	end := slices.IndexFunc(parts, func(p namePart) bool { return p.isGroup() || p.text == "[" })
	if end < 0 {
		end = len(parts)
	}
	base, rest := printVerbatim(parts[:end]), parts[end:]
	if name, ok := typeBySpelling()[Fold(base)]; ok {
		return name + printVerbatim(rest)
	}
	hasFields := base == "STRUCT" || base == "UNION"
	if len(rest) == 0 || !rest[0].isGroup() || !hasFields && base != "MAP" {
		return printVerbatim(parts)
	}
	var members []string
	for _, member := range splitAtCommas(rest[0].inner) {
		nameEnd := 0
		if hasFields {
			nameEnd = min(2, len(member)) // The field's name and a space.
		}
		members = append(members, printVerbatim(member[:nameEnd])+printType(member[nameEnd:]))
	}
	return base + "(" + strings.Join(members, ", ") + ")" + printVerbatim(rest[1:])
}

func printVerbatim(parts []namePart) string {
	var b strings.Builder
	for _, p := range parts {
		b.WriteString(p.text)
		if p.isGroup() {
			b.WriteString(printVerbatim(p.inner) + ")")
		}
	}
	return b.String()
}
