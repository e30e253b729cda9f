package duck

import (
	"context"

	duckdb "github.com/duckdb/duckdb-go-bindings"
)

// paramTypes maps the types that DuckDB infers to the widest type of their family. INTEGER is not widened, because
// functions such as round and lpad do not accept BIGINT.
var paramTypes = map[duckdb.Type]string{
	duckdb.TypeBoolean: "BOOLEAN", duckdb.TypeBlob: "BLOB",
	duckdb.TypeTinyInt: "INTEGER", duckdb.TypeSmallInt: "INTEGER", duckdb.TypeInteger: "INTEGER", duckdb.TypeBigInt: "BIGINT", duckdb.TypeHugeInt: "BIGINT",
	duckdb.TypeUTinyInt: "BIGINT", duckdb.TypeUSmallInt: "BIGINT", duckdb.TypeUInteger: "BIGINT", duckdb.TypeUBigInt: "BIGINT",
	duckdb.TypeFloat: "DOUBLE", duckdb.TypeDouble: "DOUBLE", duckdb.TypeDecimal: "DECIMAL",
	duckdb.TypeTimestampTZ: "TIMESTAMPTZ", duckdb.TypeTimestamp: "TIMESTAMP", duckdb.TypeDate: "DATE", duckdb.TypeTime: "TIME",
	duckdb.TypeInterval: "INTERVAL", duckdb.TypeUUID: "UUID",
}

// ParamTypes prepares a statement without running it, and returns the types of its parameters by name. A type is one of
// the values of paramTypes, VARCHAR if DuckDB infers another type or none, or a list of these such as BIGINT[].
func (i *Instance) ParamTypes(ctx context.Context, sql string) (map[string]string, error) {
	defer i.watch(ctx)()
	if err := i.dropMacros(func(m macro) bool { return m.operator }); err != nil {
		return nil, err
	}
	if err := i.addMacros(sql, false); err != nil {
		return nil, err
	}
	types, err := i.inferredTypes(sql)
	if err != nil && i.settings.PostgreSQL { // Only the macro can divide an interval.
		if err = i.addMacros(sql, true); err == nil {
			types, err = i.inferredTypes(sql)
		}
	}
	return types, err
}

func (i *Instance) inferredTypes(sql string) (map[string]string, error) {
	st, err := i.prepareUnbound(sql)
	if err != nil {
		return nil, err
	}
	defer duckdb.DestroyPrepare(&st)
	types := map[string]string{}
	for n := duckdb.IdxT(1); n <= duckdb.NParams(st); n++ {
		id, suffix := duckdb.ParamType(st, n), ""
		if id == duckdb.TypeList {
			list := duckdb.ParamLogicalType(st, n)
			element := duckdb.ListTypeChildType(list)
			id, suffix = duckdb.GetTypeId(element), "[]"
			duckdb.DestroyLogicalType(&element)
			duckdb.DestroyLogicalType(&list)
		}
		name, ok := paramTypes[id]
		if !ok {
			name = "VARCHAR"
		}
		types[duckdb.ParameterName(st, n)] = name + suffix
	}
	return types, nil
}
