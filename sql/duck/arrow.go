package duck

/*
#include <stdint.h>
#include <stdlib.h>

// DuckDB's C interface, as far as the bindings hide it behind a build tag. All
// handles are pointers.
extern void *duckdb_to_arrow_schema(void *options, void **types, const char **names, uint64_t n, void *out);
extern void *duckdb_data_chunk_to_arrow(void *options, void *chunk, void *out);
extern int duckdb_arrow_scan(void *connection, const char *table, void *stream);

// The Arrow C structures by size: schema 9 words, array 10 words, stream 5 words.
enum { words = 10 };
static void *new_words(void) { return calloc(words, 8); }
static void put_pointer(void **list, uint64_t i, void *p) { list[i] = p; }
static void put_name(char **list, uint64_t i, char *p) { list[i] = p; }

// The start of struct ArrowSchema.
typedef struct schema { const char *format, *name, *metadata; int64_t flags, n_children; struct schema **children; } schema;
static schema *child(schema *s, uint64_t i) { return s->children[i]; }
static void clear_name(schema *s) { s->name = ""; } // DuckDB frees its names by another reference.
*/
import "C"

import (
	"fmt"
	"unsafe"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/cdata"
	duckdb "github.com/duckdb/duckdb-go-bindings"
)

// columnList is the columns of a result or of a prepared statement.
type columnList struct {
	count   duckdb.IdxT
	name    func(duckdb.IdxT) string
	newType func(duckdb.IdxT) duckdb.LogicalType // The caller destroys it.
}

func resultColumns(res *duckdb.Result) columnList {
	return columnList{
		count:   duckdb.ColumnCount(res),
		name:    func(i duckdb.IdxT) string { return duckdb.ColumnName(res, i) },
		newType: func(i duckdb.IdxT) duckdb.LogicalType { return duckdb.ColumnLogicalType(res, i) },
	}
}

func preparedColumns(st duckdb.PreparedStatement) columnList {
	return columnList{
		count:   duckdb.PreparedStatementColumnCount(st),
		name:    func(i duckdb.IdxT) string { return duckdb.PreparedStatementColumnName(st, i) },
		newType: func(i duckdb.IdxT) duckdb.LogicalType { return duckdb.PreparedStatementColumnLogicalType(st, i) },
	}
}

// arrowSchema returns the Arrow schema of columns.
func arrowSchema(options duckdb.ArrowOptions, columns columnList) (*arrow.Schema, error) {
	n := int(columns.count)
	types := (*unsafe.Pointer)(C.calloc(C.size_t(max(n, 1)), 8))
	defer C.free(unsafe.Pointer(types))
	names := (**C.char)(C.calloc(C.size_t(max(n, 1)), 8))
	defer C.free(unsafe.Pointer(names))
	for i := range n {
		typ := columns.newType(duckdb.IdxT(i))
		defer duckdb.DestroyLogicalType(&typ)
		name := C.CString(columns.name(duckdb.IdxT(i)))
		defer C.free(unsafe.Pointer(name))
		C.put_pointer(types, C.uint64_t(i), typ.Ptr)
		C.put_name(names, C.uint64_t(i), name)
	}
	out := C.new_words()
	defer C.free(out)
	ed := C.duckdb_to_arrow_schema(options.Ptr, types, names, C.uint64_t(n), out)
	if err := dataError(duckdb.ErrorData{Ptr: ed}); err != nil {
		return nil, err
	}
	for i := range duckdb.IdxT(n) {
		unnameRowFields(C.child((*C.schema)(out), C.uint64_t(i)), columns.newType(i))
	}
	return cdata.ImportCArrowSchema((*cdata.CArrowSchema)(out)) // Releases it.
}

// unnameRowFields removes the names element1, element2 and so on, which DuckDB's export invents for the fields of row(…).
// Such a value is an array in JSON and CSV, and only its empty names tell it from a struct. It destroys typ.
func unnameRowFields(s *C.schema, typ duckdb.LogicalType) {
	defer duckdb.DestroyLogicalType(&typ)
	switch duckdb.GetTypeId(typ) {
	case duckdb.TypeList:
		unnameRowFields(C.child(s, 0), duckdb.ListTypeChildType(typ))
	case duckdb.TypeArray:
		unnameRowFields(C.child(s, 0), duckdb.ArrayTypeChildType(typ))
	case duckdb.TypeMap:
		entry := C.child(s, 0)
		unnameRowFields(C.child(entry, 0), duckdb.MapTypeKeyType(typ))
		unnameRowFields(C.child(entry, 1), duckdb.MapTypeValueType(typ))
	case duckdb.TypeUnion:
		for i := range duckdb.UnionTypeMemberCount(typ) {
			unnameRowFields(C.child(s, C.uint64_t(i)), duckdb.UnionTypeMemberType(typ, i))
		}
	case duckdb.TypeStruct:
		for i := range duckdb.StructTypeChildCount(typ) {
			field := C.child(s, C.uint64_t(i))
			if duckdb.StructTypeChildName(typ, i) == "" {
				C.clear_name(field)
			}
			unnameRowFields(field, duckdb.StructTypeChildType(typ, i))
		}
	}
}

// arrowBatch converts a chunk. The caller releases the batch.
func arrowBatch(options duckdb.ArrowOptions, schema *arrow.Schema, chunk duckdb.DataChunk) (arrow.RecordBatch, error) {
	if err := checkIntervals(chunk); err != nil {
		return nil, err
	}
	out := C.new_words()
	defer C.free(out)
	ed := C.duckdb_data_chunk_to_arrow(options.Ptr, chunk.Ptr, out)
	if err := dataError(duckdb.ErrorData{Ptr: ed}); err != nil {
		return nil, err
	}
	return cdata.ImportCRecordBatchWithSchema((*cdata.CArrowArray)(out), schema)
}

// scanArrow makes a view that reads rows, once. The returned function lets go of
// rows; the view must not be used after it.
func scanArrow(conn duckdb.Connection, view string, rows array.RecordReader) (release func(), err error) {
	stream := C.new_words()
	cdata.ExportRecordReader(rows, (*cdata.CArrowArrayStream)(stream))
	release = func() {
		cdata.ReleaseCArrowArrayStream((*cdata.CArrowArrayStream)(stream))
		C.free(stream)
	}
	name := C.CString(view)
	defer C.free(unsafe.Pointer(name))
	if C.duckdb_arrow_scan(conn.Ptr, name, stream) != 0 {
		release()
		return nil, fmt.Errorf("scan Arrow rows as %s: DuckDB rejected the schema", view)
	}
	return release, nil
}
