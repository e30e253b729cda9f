package tables

import (
	"context"
	"io"
	"math"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
)

// dataType is the name that DuckDB gives to the type of a column.
const dataType = `replace(type, 'TIMESTAMPTZ', 'TIMESTAMP WITH TIME ZONE')`

// listings define information_schema and the results of SHOW. #rows is a table like system.columns, with table_schema.
var listings = map[string]string{
	syntax.Listings + ".show_tables": `SELECT table_name AS name FROM #rows WHERE table_schema = 'main' ORDER BY 1`,
	syntax.Listings + ".show_all_tables": `SELECT 'memory' AS database, table_schema AS schema, table_name AS name,
		list(c.name ORDER BY position) AS column_names, list(` + dataType + ` ORDER BY position) AS column_types, false AS temporary
		FROM #rows c GROUP BY table_schema, table_name ORDER BY 2, 3`,
	syntax.Listings + ".tables": likeDuckDB("tables", `'memory' AS table_catalog, table_schema, table_name, 'BASE TABLE' AS table_type,
		'NO' AS is_insertable_into, 'NO' AS is_typed FROM #rows`),
	syntax.Listings + ".columns": likeDuckDB("columns", `'memory' AS table_catalog, table_schema, table_name, name AS column_name,
		position::INTEGER AS ordinal_position, 'YES' AS is_nullable, `+dataType+` AS data_type, 'NEVER' AS is_generated,
		CASE type WHEN 'DOUBLE' THEN 53 WHEN 'BIGINT' THEN 64 END AS numeric_precision,
		CASE WHEN numeric_precision > 0 THEN 2 END AS numeric_precision_radix, numeric_precision * 0 AS numeric_scale FROM #rows`),
	syntax.Listings + ".schemata": likeDuckDB("schemata", `'memory' AS catalog_name, unnest(['information_schema', 'main', 'metric', 'system']) AS schema_name`),
	syntax.Listings + ".views":    `FROM system.information_schema.views LIMIT 0`,
}

// likeDuckDB gives a query all columns of one of DuckDB's views. Those that it does not select are NULL.
func likeDuckDB(view, selected string) string {
	return "(FROM system.information_schema." + view + " LIMIT 0) UNION ALL BY NAME SELECT " + selected
}

// listing returns one of listings.
func listing(name string) Made {
	perTable := 1 // A list of tables needs one row for each.
	if name == "columns" || name == "show_all_tables" {
		perTable = math.MaxInt
	}
	return Made{Name: syntax.Listings + "." + name, write: func(ctx context.Context, ts *Schema, w io.Writer, f syntax.Filter) error {
		list, err := ts.columnRows(ctx, f, perTable)
		if err != nil {
			return err
		}
		for _, t := range systemTables {
			list = append(list, t.columnRows(System, perTable)...)
		}
		return plan.WriteRows(w, columnFields, list)
	}}
}
