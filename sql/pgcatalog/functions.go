package pgcatalog

import "strings"

// Version is what version() returns. Clients parse the beginning.
const Version = "PostgreSQL 15.0 (Herringbone), 64-bit"

// keywords are the reserved words that quote_ident quotes.
const keywords = `string_split('all analyse analyze and any array as asc asymmetric both case cast check collate column constraint create default ` +
	`deferrable desc describe distinct do else end except false fetch for foreign from group having in initially intersect into lambda lateral ` +
	`leading limit not null offset on only or order pivot placing primary qualify references returning select show some summarize symmetric ` +
	`table then time to trailing true union unique unpivot user using variadic when where window with', ' ')`

// sessionWords are the functions that need no parentheses.
var sessionWords = []string{"current_user", "session_user", "current_role", "current_catalog", "current_schema"}

// unknownStatistics return NULL, so that clients can list tables with their sizes. Queries on data cannot call them.
var unknownStatistics = strings.Fields("pg_table_size pg_relation_size pg_total_relation_size pg_indexes_size pg_database_size pg_stat_get_numscans")

// The lookups rename their columns, so that these cannot hide a column that an argument refers to.
const (
	classes    = ` FROM (SELECT oid, relname FROM pg_class) __t(__id, __key) WHERE `
	types      = ` FROM (SELECT oid, typname, __name FROM pg_type) __t(__id, __key, __formatted) WHERE `
	namespaces = ` FROM (SELECT oid, nspname FROM pg_namespace) __t(__id, __key) WHERE `

	tableID = `SELECT __id` + classes + `__id::VARCHAR = #1::VARCHAR OR __key = trim(regexp_replace(#1::VARCHAR, '^"?public"?\.', ''), '"')`
	typeID  = `SELECT __id` + types + `#1::VARCHAR IN (__id::VARCHAR, __key, __formatted)`
	nameOf  = `SELECT __formatted` + types + `__id = #1`
)

// objectCasts look up an object by name if the operand is a string, and by ID otherwise. An unknown object is NULL.
var objectCasts = map[string]struct{ id, name string }{
	"regclass":     {tableID, `SELECT __key` + classes + `__id = #1`},
	"regtype":      {typeID, nameOf},
	"regnamespace": {`SELECT __id` + namespaces + `__key = #1`, `SELECT __key` + namespaces + `__id = #1`},
	"regproc":      {`#1`, `#1`},
}

var typeNames = map[string]string{"oid": "BIGINT", "name": "VARCHAR", "char": "VARCHAR", "jsonb": "JSON"}

// functions are templates for rewriter.expand.
var functions = func() map[string]string {
	m := map[string]string{
		"version": "'" + Version + "'", "pg_backend_pid": "#pid", "pg_is_in_recovery": "false", "pg_encoding_to_char": "'UTF8'",
		"current_database": "#database", "current_catalog": "#database", "current_schema": "'public'",
		"current_schemas": "CASE WHEN #1 THEN ['pg_catalog', 'public'] ELSE ['public'] END",
		"current_setting": "SELECT __value FROM pg_settings __t(__key, __value) WHERE lower(__key) = lower(#1)",
		"format_type":     nameOf, "to_regtype": typeID, "to_regclass": tableID,
		"quote_ident": `CASE WHEN regexp_full_match(#1, '[a-z_][a-z0-9_]*') AND NOT list_contains(` + keywords + `, #1) THEN #1 ` +
			`ELSE '"' || replace(#1, '"', '""') || '"' END`,
		"parse_ident": `list_transform(regexp_extract_all(#1, '"(?:[^"]|"")*"|[^."]+'), lambda __p: ` +
			`CASE WHEN __p[1] = '"' THEN replace(__p[2:-2], '""', '"') ELSE lower(__p) END)`,
		"array_lower": "CASE WHEN len(#1) > 0 THEN 1 END", "array_upper": "nullif(len(#1), 0)",
		"set_config": "#1", "pg_advisory_unlock_all": "''", // No advisory lock can be taken.
		"pg_my_temp_schema": "0", "pg_is_other_temp_schema": "false",
	}
	for template, names := range map[string]string{
		"#user": "current_user session_user current_role pg_get_userbyid",
		"true":  "pg_table_is_visible pg_type_is_visible pg_function_is_visible pg_collation_is_visible pg_has_role",
		"NULL::VARCHAR": `obj_description col_description shobj_description pg_get_expr pg_get_constraintdef pg_get_indexdef pg_get_viewdef
			pg_get_serial_sequence pg_get_partkeydef pg_tablespace_location`,
		"NULL::BIGINT": strings.Join(unknownStatistics, " "),
		"regexp_matches(coalesce(#3, #2), '(?i)select|usage|connect')": `has_table_privilege has_any_column_privilege has_schema_privilege
			has_database_privilege`,
	} {
		for name := range strings.FieldsSeq(names) {
			m[name] = template
		}
	}
	return m
}()
