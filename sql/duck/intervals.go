package duck

import (
	"math"
	"slices"
	"unsafe"

	duckdb "github.com/duckdb/duckdb-go-bindings"
)

// DuckDB stores the time of an interval in microseconds, and Arrow in nanoseconds. DuckDB's conversion does not check for
// overflow, and its result does not reveal one, so this file checks the values before they are converted.

const maxIntervalMicros = math.MaxInt64 / 1000

var errLongInterval = &Error{
	Class: OutOfRange, Position: -1,
	Message: "an interval in the result has more than 292 years in hours, minutes and seconds: return epoch(interval), or cast it to text",
}

// checkIntervals returns an error if a chunk has an interval that Arrow cannot represent, at any depth.
func checkIntervals(chunk duckdb.DataChunk) error {
	rows := uint64(duckdb.DataChunkGetSize(chunk))
	for column := range duckdb.DataChunkGetColumnCount(chunk) {
		if overflows := intervalTest(duckdb.DataChunkGetVector(chunk, column)); overflows != nil && overflows.inRange(0, rows) {
			return errLongInterval
		}
	}
	return nil
}

// rowTest reports whether a row of a vector contains such an interval.
type rowTest func(row uint64) bool

func (test rowTest) inRange(first, count uint64) bool {
	for row := first; row < first+count; row++ {
		if test(row) {
			return true
		}
	}
	return false
}

// intervalTest returns nil if the vector's type has no intervals. The test skips NULL, whose data is undefined.
func intervalTest(v duckdb.Vector) rowTest {
	test := valueTest(v)
	if test == nil {
		return nil
	}
	valid := duckdb.VectorGetValidity(v)
	return func(row uint64) bool {
		return (valid == nil || duckdb.ValidityRowIsValid(valid, duckdb.IdxT(row))) && test(row)
	}
}

// valueTest is intervalTest for rows that are not NULL.
func valueTest(v duckdb.Vector) rowTest {
	typ := duckdb.VectorGetColumnType(v)
	defer duckdb.DestroyLogicalType(&typ)
	switch duckdb.GetTypeId(typ) {
	case duckdb.TypeInterval:
		data := duckdb.VectorGetData(v)
		return func(row uint64) bool {
			_, _, micros := duckdb.IntervalMembers(element[duckdb.Interval](data, row))
			return micros > maxIntervalMicros || micros < -maxIntervalMicros
		}
	case duckdb.TypeList, duckdb.TypeMap:
		if child := intervalTest(duckdb.ListVectorGetChild(v)); child != nil {
			data := duckdb.VectorGetData(v)
			return func(row uint64) bool {
				return child.inRange(duckdb.ListEntryMembers(element[duckdb.ListEntry](data, row)))
			}
		}
	case duckdb.TypeArray:
		if child := intervalTest(duckdb.ArrayVectorGetChild(v)); child != nil {
			size := uint64(duckdb.ArrayTypeArraySize(typ))
			return func(row uint64) bool { return child.inRange(row*size, size) }
		}
	case duckdb.TypeStruct, duckdb.TypeUnion: // A union is stored as a struct of its tag and its members.
		var fields []rowTest
		for i := range duckdb.StructTypeChildCount(typ) {
			if field := intervalTest(duckdb.StructVectorGetChild(v, i)); field != nil {
				fields = append(fields, field)
			}
		}
		if len(fields) > 0 {
			return func(row uint64) bool {
				return slices.ContainsFunc(fields, func(field rowTest) bool { return field(row) })
			}
		}
	}
	return nil
}

func element[T any](array unsafe.Pointer, i uint64) *T { return &unsafe.Slice((*T)(array), i+1)[i] }
