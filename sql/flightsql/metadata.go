package flightsql

import (
	"context"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/flight"
	arrowsql "github.com/apache/arrow-go/v18/arrow/flight/flightsql"
	"github.com/apache/arrow-go/v18/arrow/flight/flightsql/schema_ref"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"herringbone/sql"
	"herringbone/sql/duck"
)

// There are no catalogs, one schema and one type of table.
const (
	schemaName = "main"
	tableType  = "TABLE"
)

type chunks = <-chan flight.StreamChunk

// reply returns one batch. A value is nil, a string or bytes.
func reply(schema *arrow.Schema, rows ...[]any) (*arrow.Schema, chunks, error) {
	b := array.NewRecordBuilder(memory.DefaultAllocator, schema)
	defer b.Release()
	for _, row := range rows {
		for i, column := range b.Fields() {
			switch v := row[i].(type) {
			case string:
				column.(*array.StringBuilder).Append(v)
			case []byte:
				column.(*array.BinaryBuilder).Append(v)
			default:
				column.AppendNull()
			}
		}
	}
	out := make(chan flight.StreamChunk, 1)
	out <- flight.StreamChunk{Data: b.NewRecordBatch()}
	close(out)
	return schema, out, nil
}

// eachRow runs a statement whose columns are strings. Its parameters are LIKE patterns, where nil matches everything.
func eachRow(ctx context.Context, text string, patterns []*string, f func(row []string)) error {
	var params duck.Params
	for _, p := range patterns {
		if p == nil {
			p = new("%")
		}
		params.Positional = append(params.Positional, *p)
	}
	grant := grantOf(ctx)
	a, err := grant.Engine.Run(ctx, grant.Tenant, sql.Request{SQL: text, Params: params, ReadOnly: true})
	if err != nil {
		return err
	}
	defer func() { _ = a.Close() }() // Err has returned the error.
	for a.Next() {
		for i := range int(a.Batch().NumRows()) {
			var row []string
			for _, column := range a.Batch().Columns() {
				row = append(row, strings.Clone(column.ValueStr(i)))
			}
			f(row)
		}
	}
	return a.Err()
}

func otherCatalog(name *string) bool { return name != nil && *name != "" }

func (*commands) GetFlightInfoCatalogs(_ context.Context, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return info(d, schema_ref.Catalogs, d.Cmd), nil
}

func (*commands) DoGetCatalogs(context.Context) (*arrow.Schema, chunks, error) {
	return reply(schema_ref.Catalogs)
}

func (*commands) GetFlightInfoSchemas(_ context.Context, _ arrowsql.GetDBSchemas, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return info(d, schema_ref.DBSchemas, d.Cmd), nil
}

func (*commands) DoGetDBSchemas(ctx context.Context, q arrowsql.GetDBSchemas) (*arrow.Schema, chunks, error) {
	var rows [][]any
	if !otherCatalog(q.GetCatalog()) {
		err := eachRow(ctx, `SELECT 'main' WHERE 'main' LIKE $1 ESCAPE '\'`, []*string{q.GetDBSchemaFilterPattern()},
			func([]string) { rows = append(rows, []any{nil, schemaName}) })
		if err != nil {
			return nil, nil, err
		}
	}
	return reply(schema_ref.DBSchemas, rows...)
}

func tablesSchema(q arrowsql.GetTables) *arrow.Schema {
	if q.GetIncludeSchema() {
		return schema_ref.TablesWithIncludedSchema
	}
	return schema_ref.Tables
}

func (*commands) GetFlightInfoTables(_ context.Context, q arrowsql.GetTables, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return info(d, tablesSchema(q), d.Cmd), nil
}

func (*commands) DoGetTables(ctx context.Context, q arrowsql.GetTables) (*arrow.Schema, chunks, error) {
	if types := q.GetTableTypes(); otherCatalog(q.GetCatalog()) || len(types) > 0 && !slices.Contains(types, tableType) {
		return reply(tablesSchema(q))
	}
	const text = `SELECT table_name, name, type FROM system.columns
		WHERE 'main' LIKE $1 ESCAPE '\' AND table_name LIKE $2 ESCAPE '\' ORDER BY table_name, position`
	var names []string
	fields := map[string][]arrow.Field{}
	err := eachRow(ctx, text, []*string{q.GetDBSchemaFilterPattern(), q.GetTableNameFilterPattern()}, func(row []string) {
		if fields[row[0]] == nil {
			names = append(names, row[0])
		}
		fields[row[0]] = append(fields[row[0]], field(row[1], row[2]))
	})
	if err != nil {
		return nil, nil, err
	}
	rows := make([][]any, len(names))
	for i, name := range names {
		if rows[i] = []any{nil, schemaName, name, tableType}; q.GetIncludeSchema() {
			rows[i] = append(rows[i], flight.SerializeSchema(arrow.NewSchema(fields[name], nil), memory.DefaultAllocator))
		}
	}
	return reply(tablesSchema(q), rows...)
}

func (*commands) GetFlightInfoTableTypes(_ context.Context, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return info(d, schema_ref.TableTypes, d.Cmd), nil
}

func (*commands) DoGetTableTypes(context.Context) (*arrow.Schema, chunks, error) {
	return reply(schema_ref.TableTypes, []any{tableType})
}

// Tables have no keys.

func (*commands) GetFlightInfoPrimaryKeys(_ context.Context, _ arrowsql.TableRef, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return info(d, schema_ref.PrimaryKeys, d.Cmd), nil
}

func (*commands) DoGetPrimaryKeys(context.Context, arrowsql.TableRef) (*arrow.Schema, chunks, error) {
	return reply(schema_ref.PrimaryKeys)
}

func (*commands) GetFlightInfoImportedKeys(_ context.Context, _ arrowsql.TableRef, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return info(d, schema_ref.ImportedKeys, d.Cmd), nil
}

func (*commands) DoGetImportedKeys(context.Context, arrowsql.TableRef) (*arrow.Schema, chunks, error) {
	return reply(schema_ref.ImportedKeys)
}

func (*commands) GetFlightInfoExportedKeys(_ context.Context, _ arrowsql.TableRef, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return info(d, schema_ref.ExportedKeys, d.Cmd), nil
}

func (*commands) DoGetExportedKeys(context.Context, arrowsql.TableRef) (*arrow.Schema, chunks, error) {
	return reply(schema_ref.ExportedKeys)
}

func (*commands) GetFlightInfoCrossReference(_ context.Context, _ arrowsql.CrossTableRef, d *flight.FlightDescriptor) (*flight.FlightInfo, error) {
	return info(d, schema_ref.CrossReference, d.Cmd), nil
}

func (*commands) DoGetCrossReference(context.Context, arrowsql.CrossTableRef) (*arrow.Schema, chunks, error) {
	return reply(schema_ref.CrossReference)
}
