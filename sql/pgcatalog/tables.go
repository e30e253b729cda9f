package pgcatalog

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"herringbone/sql/syntax"
)

// The IDs are PostgreSQL's: 11 is the schema pg_catalog, 2200 the schema public, 10 the first role, and 950 the collation C.

// byType is an expression of system.columns with one value for each type that a table's column can have.
func byType(timestamp, double, bigint, text, json string) string {
	return fmt.Sprintf("CASE type WHEN 'TIMESTAMPTZ' THEN %s WHEN 'DOUBLE' THEN %s WHEN 'BIGINT' THEN %s WHEN 'VARCHAR' THEN %s ELSE %s END",
		timestamp, double, bigint, text, json)
}

const (
	typeFunctions = "types.pg_proc" // See withTypeFunctions.
	// functionPrefix starts the names of a type's receive and send functions, by which some drivers recognize the type.
	functionPrefix = `CASE WHEN typelem <> 0 THEN 'array_' WHEN typcategory IN ('D', 'T') OR typname IN ('json', 'numeric', 'uuid') THEN typname || '_' ELSE typname END`
)

// tables are the definitions of the tables that have rows. They are templates for rewriter.fill.
var tables = map[string]string{
	"pg_namespace": `SELECT *, 10 AS nspowner, NULL::VARCHAR[] AS nspacl
		FROM (VALUES (11, 'pg_catalog'), (2200, 'public'), (13000, 'information_schema')) t(oid, nspname)`,
	"pg_class": `SELECT table_id AS oid, table_name AS relname, 2200 AS relnamespace, 0 AS reltype, 0 AS reloftype, 10 AS relowner, 2 AS relam,
		0 AS relfilenode, 0 AS reltablespace, 0 AS relpages, -1::FLOAT AS reltuples, 0 AS reltoastrelid, false AS relhasindex, false AS relisshared,
		'p' AS relpersistence, 'r' AS relkind, count(*)::SMALLINT AS relnatts, 0::SMALLINT AS relchecks, false AS relhasrules, false AS relhastriggers,
		false AS relhassubclass, false AS relrowsecurity, false AS relforcerowsecurity, true AS relispopulated, 'd' AS relreplident,
		false AS relispartition, NULL::VARCHAR[] AS relacl, NULL::VARCHAR[] AS reloptions, NULL::VARCHAR AS relpartbound
		FROM system.columns GROUP BY table_id, table_name`,
	"pg_attribute": `SELECT table_id AS attrelid, name AS attname, ` + byType("1184", "701", "20", "25", "114") + `::UINTEGER AS atttypid, -1 AS attstattarget,
		(` + byType("8", "8", "8", "-1", "-1") + `)::SMALLINT AS attlen, position::SMALLINT AS attnum, 0 AS attndims, -1 AS atttypmod,
		` + byType("'p'", "'p'", "'p'", "'x'", "'x'") + ` AS attstorage, '' AS attcompression, name = 'time' AS attnotnull, false AS atthasdef,
		'' AS attidentity, '' AS attgenerated, false AS attisdropped, true AS attislocal, 0 AS attinhcount, ` + byType("0", "0", "0", "#collation", "0") + ` AS attcollation,
		NULL::VARCHAR[] AS attacl, NULL::VARCHAR[] AS attoptions, NULL::VARCHAR[] AS attfdwoptions FROM system.columns`,
	"pg_type": `SELECT *, 11 AS typnamespace, 10 AS typowner, 'b' AS typtype, true AS typisdefined, ',' AS typdelim, 0 AS typrelid,
		CASE WHEN typelem = 0 THEN typname || 'in' ELSE 'array_in' END AS typinput, ` + functionPrefix + ` || 'recv' AS typreceive,
		` + functionPrefix + ` || 'send' AS typsend,
		false AS typnotnull, 0 AS typbasetype, -1 AS typtypmod, 0 AS typndims, 0 AS typcollation, NULL::VARCHAR AS typdefault,
		CASE WHEN typlen < 0 THEN 'x' ELSE 'p' END AS typstorage
		FROM (VALUES ` + typeRows() + `) t(oid, typname, __name, typlen, typcategory, typelem, typarray)`,
	typeFunctions: `SELECT DISTINCT ` + functionPrefix + ` || 'recv' AS oid, ` + functionPrefix + ` || 'recv' AS proname, 11 AS pronamespace, 'f' AS prokind
		FROM (VALUES ` + typeRows() + `) t(id, typname, __name, typlen, typcategory, typelem, typarray)`,
	"pg_database": `SELECT 5 AS oid, #database AS datname, 10 AS datdba, 6 AS encoding, 'c' AS datlocprovider, false AS datistemplate,
		true AS datallowconn, -1 AS datconnlimit, 1663 AS dattablespace, 'C' AS datcollate, 'C' AS datctype, NULL::VARCHAR AS daticulocale,
		NULL::VARCHAR[] AS datacl`,
	"pg_roles": `SELECT 10 AS oid, #user AS rolname, false AS rolsuper, true AS rolinherit, false AS rolcreaterole, false AS rolcreatedb,
		true AS rolcanlogin, false AS rolreplication, -1 AS rolconnlimit, NULL::TIMESTAMPTZ AS rolvaliduntil, false AS rolbypassrls`,
	"pg_user":       `SELECT #user AS usename, 10 AS usesysid, false AS usecreatedb, false AS usesuper`,
	"pg_am":         `SELECT 2 AS oid, 'heap' AS amname, 't' AS amtype`,
	"pg_tablespace": `SELECT 1663 AS oid, 'pg_default' AS spcname, 10 AS spcowner`,
	"pg_settings":   `FROM (VALUES #settings) t(name, setting)`,
	"pg_tables": `SELECT 'public' AS schemaname, table_name AS tablename, #user AS tableowner, NULL::VARCHAR AS tablespace,
		false AS hasindexes, false AS hasrules, false AS hastriggers, false AS rowsecurity FROM information_schema.tables WHERE table_schema = 'main'`,
	"information_schema.schemata": `SELECT #database AS catalog_name, unnest(['pg_catalog', 'public', 'information_schema']) AS schema_name, #user AS schema_owner`,
	"information_schema.tables": `SELECT #database AS table_catalog, 'public' AS table_schema, table_name, 'BASE TABLE' AS table_type,
		'NO' AS is_insertable_into, 'NO' AS is_typed FROM information_schema.tables WHERE tables.table_schema = 'main'`,
	"information_schema.columns": `SELECT #database AS table_catalog, 'public' AS table_schema, table_name, name AS column_name,
		position::INTEGER AS ordinal_position, NULL::VARCHAR AS column_default, CASE name WHEN 'time' THEN 'NO' ELSE 'YES' END AS is_nullable,
		` + byType("'timestamp with time zone'", "'double precision'", "'bigint'", "'text'", "'json'") + ` AS data_type,
		NULL::INTEGER AS character_maximum_length, NULL::INTEGER AS character_octet_length,
		` + byType("NULL", "53", "64", "NULL", "NULL") + ` AS numeric_precision, ` + byType("NULL", "2", "2", "NULL", "NULL") + ` AS numeric_precision_radix,
		` + byType("NULL", "NULL", "0", "NULL", "NULL") + ` AS numeric_scale, ` + byType("6", "NULL", "NULL", "NULL", "NULL") + ` AS datetime_precision,
		NULL::VARCHAR AS collation_name, NULL::VARCHAR AS domain_name, #database AS udt_catalog, 'pg_catalog' AS udt_schema,
		` + byType("'timestamptz'", "'float8'", "'int8'", "'text'", "'json'") + ` AS udt_name,
		'NO' AS is_identity, 'NEVER' AS is_generated, 'NO' AS is_updatable FROM system.columns`,
}

// emptyTables lists the columns of the tables that never have rows. Only outer joins and aggregates need them.
var emptyTables = map[string]string{
	"pg_attrdef": "oid adrelid adnum adbin", "pg_collation": "oid collname collnamespace", "pg_description": "objoid classoid objsubid description",
	"pg_shdescription": "objoid classoid description", "pg_constraint": "oid conname connamespace contype conrelid contypid conindid confrelid conkey confkey",
	"pg_index": "indexrelid indrelid indisunique indisprimary indisvalid indkey", "pg_inherits": "inhrelid inhparent inhseqno",
	"pg_enum": "oid enumtypid enumsortorder enumlabel", "pg_extension": "oid extname extnamespace extversion",
	"pg_proc": "oid proname pronamespace prokind", "pg_depend": "classid objid objsubid refclassid refobjid refobjsubid deptype",
	"pg_sequence": "seqrelid", "pg_range": "rngtypid rngsubtype rngmultitypid", "pg_policy": "oid", "pg_statistic_ext": "oid", "pg_publication": "oid",
	"pg_trigger": "oid", "pg_rewrite": "oid", "pg_foreign_table": "ftrelid ftserver", "pg_foreign_server": "oid srvname",
	"pg_partitioned_table": "partrelid", "pg_auth_members": "roleid member", "pg_opclass": "oid",
	"pg_views": "schemaname viewname viewowner definition", "pg_matviews": "schemaname matviewname", "pg_indexes": "schemaname tablename indexname indexdef",
	"pg_stat_user_tables": "relid schemaname relname n_live_tup",

	"information_schema.views":                   "table_catalog table_schema table_name view_definition",
	"information_schema.routines":                "routine_catalog routine_schema routine_name routine_type",
	"information_schema.table_constraints":       "constraint_catalog constraint_schema constraint_name table_catalog table_schema table_name constraint_type",
	"information_schema.key_column_usage":        "constraint_catalog constraint_schema constraint_name table_catalog table_schema table_name column_name ordinal_position",
	"information_schema.constraint_column_usage": "constraint_catalog constraint_schema constraint_name table_catalog table_schema table_name column_name",
	"information_schema.referential_constraints": "constraint_catalog constraint_schema constraint_name unique_constraint_name",
}

func isTable(name string) bool { return tables[name] != "" || emptyTables[name] != "" }

func (r *rewriter) definition(table string) string {
	collation := "0"
	if r.session.FDW { // It relies on our order of text. Other clients would add the collation to their models and statements.
		collation = "950"
		if table == "pg_collation" {
			return "SELECT " + collation + " AS oid, 'C' AS collname, 11 AS collnamespace"
		}
	}
	if columns := strings.Fields(emptyTables[table]); len(columns) > 0 {
		return "SELECT NULL AS " + strings.Join(columns, ", NULL AS ") + " WHERE false"
	}
	var settings []string
	for _, name := range slices.Sorted(maps.Keys(r.session.Settings)) {
		settings = append(settings, "("+syntax.QuoteText(name)+", "+syntax.QuoteText(r.session.Settings[name])+")")
	}
	return r.fill(tables[table], "#settings", strings.Join(settings, ", "), "#collation", collation)
}

// typeRows returns the types that results and parameters can have, each with its array type.
func typeRows() string {
	var rows []string
	for _, t := range []struct {
		oid, array, size          int
		name, formatted, category string
	}{
		{16, 1000, 1, "bool", "boolean", "B"}, {17, 1001, -1, "bytea", "bytea", "U"}, {19, 1003, 64, "name", "name", "S"},
		{20, 1016, 8, "int8", "bigint", "N"}, {21, 1005, 2, "int2", "smallint", "N"}, {23, 1007, 4, "int4", "integer", "N"},
		{25, 1009, -1, "text", "text", "S"}, {26, 1028, 4, "oid", "oid", "N"}, {114, 199, -1, "json", "json", "U"},
		{700, 1021, 4, "float4", "real", "N"}, {701, 1022, 8, "float8", "double precision", "N"},
		{1043, 1015, -1, "varchar", "character varying", "S"}, {1082, 1182, 4, "date", "date", "D"},
		{1083, 1183, 8, "time", "time without time zone", "D"}, {1114, 1115, 8, "timestamp", "timestamp without time zone", "D"},
		{1184, 1185, 8, "timestamptz", "timestamp with time zone", "D"}, {1186, 1187, 16, "interval", "interval", "T"},
		{1700, 1231, -1, "numeric", "numeric", "N"}, {2950, 2951, 16, "uuid", "uuid", "U"},
	} {
		rows = append(rows,
			fmt.Sprintf("(%d, '%s', '%s', %d, '%s', 0, %d)", t.oid, t.name, t.formatted, t.size, t.category, t.array),
			fmt.Sprintf("(%d, '_%s', '%s[]', -1, 'A', %d, 0)", t.array, t.name, t.formatted, t.oid))
	}
	return strings.Join(rows, ", ")
}
