package pgwire

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"herringbone/sql/format"
)

// maxColumns is PostgreSQL's limit for the protocol.
const maxColumns = math.MaxInt16

// column is a result column as the client sees it.
type column struct {
	name string
	oid  uint32
}

// scalarOIDs are PostgreSQL's types for DuckDB's. Nested types other than lists of these are json, and the rest is text.
var scalarOIDs = map[string]uint32{
	"BOOLEAN": pgtype.BoolOID, "TINYINT": pgtype.Int2OID, "UTINYINT": pgtype.Int2OID, "SMALLINT": pgtype.Int2OID,
	"USMALLINT": pgtype.Int4OID, "INTEGER": pgtype.Int4OID, "UINTEGER": pgtype.Int8OID, "BIGINT": pgtype.Int8OID,
	"UBIGINT": pgtype.NumericOID, "HUGEINT": pgtype.NumericOID, "UHUGEINT": pgtype.NumericOID, "BIGNUM": pgtype.NumericOID, "DECIMAL": pgtype.NumericOID,
	"FLOAT": pgtype.Float4OID, "DOUBLE": pgtype.Float8OID, "VARCHAR": pgtype.TextOID, "BLOB": pgtype.ByteaOID, "UUID": pgtype.UUIDOID,
	"DATE": pgtype.DateOID, "TIME": pgtype.TimeOID, "INTERVAL": pgtype.IntervalOID, "TIMESTAMPTZ": pgtype.TimestamptzOID,
	"TIMESTAMP": pgtype.TimestampOID, "TIMESTAMP_S": pgtype.TimestampOID, "TIMESTAMP_MS": pgtype.TimestampOID, "TIMESTAMP_NS": pgtype.TimestampOID,
	"JSON": pgtype.JSONOID, "MAP": pgtype.JSONOID, "STRUCT": pgtype.JSONOID, "UNION": pgtype.JSONOID,
}

var arrayOIDs = map[uint32]uint32{
	pgtype.BoolOID: pgtype.BoolArrayOID, pgtype.Int2OID: pgtype.Int2ArrayOID, pgtype.Int4OID: pgtype.Int4ArrayOID, pgtype.Int8OID: pgtype.Int8ArrayOID,
	pgtype.NumericOID: pgtype.NumericArrayOID, pgtype.Float4OID: pgtype.Float4ArrayOID, pgtype.Float8OID: pgtype.Float8ArrayOID,
	pgtype.TextOID: pgtype.TextArrayOID, pgtype.TimestamptzOID: pgtype.TimestamptzArrayOID,
}

var typeSizes = map[uint32]int16{
	pgtype.BoolOID: 1, pgtype.Int2OID: 2, pgtype.Int4OID: 4, pgtype.Int8OID: 8, pgtype.Float4OID: 4, pgtype.Float8OID: 8, pgtype.DateOID: 4,
	pgtype.TimeOID: 8, pgtype.TimestampOID: 8, pgtype.TimestamptzOID: 8, pgtype.IntervalOID: 16, pgtype.UUIDOID: 16,
}

// typeOID returns PostgreSQL's type for the name of a DuckDB type.
func typeOID(name string) uint32 {
	if name == "UINTEGER[]" { // asyncpg looks up other array types with a query that returns this one.
		return pgtype.OIDArrayOID
	}
	if strings.HasSuffix(name, "]") {
		if oid, ok := arrayOIDs[typeOID(name[:strings.LastIndexByte(name, '[')])]; ok {
			return oid
		}
		return pgtype.JSONOID
	}
	name, _, _ = strings.Cut(name, "(")
	if oid, ok := scalarOIDs[name]; ok {
		return oid
	}
	return pgtype.TextOID
}

func fieldOID(f arrow.Field) (uint32, error) {
	name, err := format.TypeName(f)
	if err != nil {
		return 0, err
	}
	return typeOID(name), nil
}

func columnsOf(schema *arrow.Schema) ([]column, error) {
	if schema.NumFields() > maxColumns {
		return nil, errorf(limitExceeded, "a result can have at most %d columns", maxColumns)
	}
	columns := make([]column, schema.NumFields())
	for i, f := range schema.Fields() {
		oid, err := fieldOID(f)
		if err != nil {
			return nil, err
		}
		columns[i] = column{name: cString(f.Name), oid: oid}
	}
	return columns, nil
}

func rowDescription(columns []column, formats []int16) *pgproto3.RowDescription {
	d := &pgproto3.RowDescription{}
	for i, c := range columns {
		size, ok := typeSizes[c.oid]
		if !ok {
			size = -1
		}
		d.Fields = append(d.Fields, pgproto3.FieldDescription{
			Name: []byte(c.name), DataTypeOID: c.oid, DataTypeSize: size, TypeModifier: -1, Format: formatOf(formats, i),
		})
	}
	return d
}

// encoder appends the values of one column of a batch.
type encoder struct {
	value func(dst []byte, row int) []byte
	null  func(row int) bool
}

// field appends a value with its length, as a DataRow message has it.
func (e encoder) field(dst []byte, row int) []byte {
	at := len(dst)
	if dst = append(dst, 0xff, 0xff, 0xff, 0xff); !e.null(row) {
		dst = e.value(dst, row)
		binary.BigEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	}
	return dst
}

// batch is the position in the current Arrow batch.
type batch struct {
	columns    int
	fields     []func(dst []byte, row int) []byte // Each appends one or more columns.
	next, rows int
	err        error // A value could not be converted.
}

// appendRow appends the next row as a DataRow message.
func (b *batch) appendRow(dst []byte) []byte {
	start := len(dst)
	dst = binary.BigEndian.AppendUint16(append(dst, 'D', 0, 0, 0, 0), uint16(b.columns))
	for _, field := range b.fields {
		dst = field(dst, b.next)
	}
	binary.BigEndian.PutUint32(dst[start+1:], uint32(len(dst)-start-1))
	b.next++
	return dst
}

func (r *result) newBatch() (*batch, error) {
	record := r.answer.Batch()
	b := &batch{columns: len(r.columns), rows: int(record.NumRows())}
	for i, col := range r.columns {
		e, err := textEncoder(r.answer.Schema.Field(i), record.Column(i), r.zone)
		if err != nil {
			return nil, err
		}
		if slices.Contains(numericOIDs, col.oid) {
			e = withoutExponent(e, record.Column(i))
		}
		if formatOf(r.formats, i) == pgproto3.BinaryFormat {
			e.value = b.binaryEncoder(r.types, col, record.Column(i), e.value)
		}
		b.fields = append(b.fields, e.field)
	}
	b.fields = format.ReuseRuns(record.Columns()[:b.columns], b.fields)
	return b, nil
}

// textEncoder encodes in PostgreSQL's text format, which for many types is the text of the CSV format.
func textEncoder(f arrow.Field, arr arrow.Array, zone *time.Location) (encoder, error) {
	oid, err := fieldOID(f)
	if err != nil {
		return encoder{}, err
	}
	csv, null, err := format.Text(f, arr)
	e := encoder{csv, null}
	if err != nil || oid == pgtype.JSONOID || oid == pgtype.TextOID {
		return e, err
	}
	switch a := arr.(type) {
	case *array.Float64:
		e.value = func(dst []byte, i int) []byte { return appendFloat(dst, a.Value(i), csv, i) }
	case *array.Float32:
		e.value = func(dst []byte, i int) []byte { return appendFloat(dst, float64(a.Value(i)), csv, i) }
	case *array.Timestamp:
		e.value = timestampEncoder(a, zone)
	case *array.Date32:
		e.value = func(dst []byte, i int) []byte {
			if v := a.Value(i); v != math.MaxInt32 && v != -math.MaxInt32 {
				return appendEra(appendDate(dst, v.ToTime()), v.ToTime())
			}
			return csv(dst, i)
		}
	case *array.Binary:
		if oid == pgtype.ByteaOID {
			e.value = func(dst []byte, i int) []byte { return hex.AppendEncode(append(dst, `\x`...), a.Value(i)) }
		}
	case *array.MonthDayNanoInterval:
		e.value = func(dst []byte, i int) []byte {
			return append(dst, bytes.Replace(csv(nil, i), []byte("month"), []byte("mon"), 1)...)
		}
	case array.ListLike:
		element, err := textEncoder(a.DataType().(arrow.ListLikeType).ElemField(), a.ListValues(), zone)
		e.value = arrayEncoder(a, element, oid == pgtype.TextArrayOID || oid == pgtype.TimestamptzArrayOID)
		return e, err
	}
	if oid == pgtype.BoolOID {
		e.value = func(dst []byte, i int) []byte { return csv(dst, i)[:len(dst)+1] } // t or f.
	}
	return e, nil
}

func appendFloat(dst []byte, v float64, finite func([]byte, int) []byte, row int) []byte {
	switch {
	case math.IsInf(v, 1):
		return append(dst, "Infinity"...)
	case math.IsInf(v, -1):
		return append(dst, "-Infinity"...)
	}
	return finite(dst, row)
}

func timestampEncoder(a *array.Timestamp, zone *time.Location) func([]byte, int) []byte {
	t := a.DataType().(*arrow.TimestampType)
	return func(dst []byte, i int) []byte {
		switch a.Value(i) {
		case math.MaxInt64:
			return append(dst, "infinity"...)
		case -math.MaxInt64:
			return append(dst, "-infinity"...)
		}
		at := a.Value(i).ToTime(t.Unit)
		if t.TimeZone == "" {
			return appendEra(appendClock(appendDate(dst, at), at), at)
		}
		at = at.In(zone)
		return appendEra(appendOffset(appendClock(appendDate(dst, at), at), at), at)
	}
}

// The following functions append the parts of a timestamp. Time.AppendFormat would parse its layout for every value.

func appendDate(dst []byte, t time.Time) []byte {
	year, month, day := t.Date()
	if year <= 0 {
		year = 1 - year
	}
	if year >= 10_000 {
		dst = strconv.AppendInt(dst, int64(year/10_000), 10)
	}
	dst = appendTwoDigits(appendTwoDigits(dst, year/100%100), year%100)
	return appendTwoDigits(append(appendTwoDigits(append(dst, '-'), int(month)), '-'), day)
}

func appendClock(dst []byte, t time.Time) []byte {
	hour, minute, second := t.Clock()
	dst = appendTwoDigits(append(dst, ' '), hour)
	dst = appendTwoDigits(append(dst, ':'), minute)
	dst = appendTwoDigits(append(dst, ':'), second)
	micros := t.Nanosecond() / 1000
	if micros == 0 {
		return dst
	}
	dst = appendTwoDigits(appendTwoDigits(appendTwoDigits(append(dst, '.'), micros/10_000), micros/100%100), micros%100)
	return bytes.TrimRight(dst, "0")
}

func appendOffset(dst []byte, t time.Time) []byte {
	_, offset := t.Zone()
	sign := byte('+')
	if offset < 0 {
		sign, offset = '-', -offset
	}
	dst = appendTwoDigits(append(dst, sign), offset/3600)
	if offset%3600 != 0 {
		dst = appendTwoDigits(append(dst, ':'), offset/60%60)
	}
	if offset%60 != 0 {
		dst = appendTwoDigits(append(dst, ':'), offset%60)
	}
	return dst
}

func appendEra(dst []byte, t time.Time) []byte {
	if t.Year() <= 0 {
		return append(dst, " BC"...)
	}
	return dst
}

func appendTwoDigits(dst []byte, n int) []byte { return append(dst, byte('0'+n/10), byte('0'+n%10)) }

func arrayEncoder(a array.ListLike, element encoder, quote bool) func([]byte, int) []byte {
	return func(dst []byte, i int) []byte {
		dst = append(dst, '{')
		from, to := a.ValueOffsets(i)
		for k := int(from); k < int(to); k++ {
			if k > int(from) {
				dst = append(dst, ',')
			}
			switch {
			case element.null(k):
				dst = append(dst, "NULL"...)
			case quote:
				dst = appendQuoted(dst, element.value(nil, k))
			default:
				dst = element.value(dst, k)
			}
		}
		return append(dst, '}')
	}
}

func appendQuoted(dst, value []byte) []byte {
	dst = append(dst, '"')
	for _, c := range value {
		if c == '"' || c == '\\' {
			dst = append(dst, '\\')
		}
		dst = append(dst, c)
	}
	return append(dst, '"')
}

// epoch2000 is PostgreSQL's epoch in Unix microseconds.
const epoch2000 = 946_684_800_000_000

// binaryEncoder encodes the types of samples directly, and converts the others from their text. That also covers a
// column whose type depends on a parameter's value and differs from the type that the client was told.
func (b *batch) binaryEncoder(m *pgtype.Map, col column, arr arrow.Array, text func([]byte, int) []byte) func([]byte, int) []byte {
	if col.oid == pgtype.TextOID || col.oid == pgtype.JSONOID {
		return text
	}
	switch a := arr.(type) {
	case *array.Float64:
		if col.oid == pgtype.Float8OID {
			return func(dst []byte, i int) []byte {
				return binary.BigEndian.AppendUint64(dst, math.Float64bits(a.Value(i)))
			}
		}
	case *array.Int64:
		if col.oid == pgtype.Int8OID {
			return func(dst []byte, i int) []byte { return binary.BigEndian.AppendUint64(dst, uint64(a.Value(i))) }
		}
	case *array.Timestamp:
		if (col.oid == pgtype.TimestamptzOID || col.oid == pgtype.TimestampOID) && a.DataType().(*arrow.TimestampType).Unit == arrow.Microsecond {
			return func(dst []byte, i int) []byte {
				v := int64(a.Value(i))
				if v != math.MaxInt64 {
					v = max(v, math.MinInt64+epoch2000) - epoch2000 // Negative infinity becomes math.MinInt64.
				}
				return binary.BigEndian.AppendUint64(dst, uint64(v))
			}
		}
	}
	scratch := []byte{}
	return func(dst []byte, i int) []byte {
		scratch = text(scratch[:0], i)
		out, err := convert(m, col.oid, pgproto3.TextFormat, scratch, dst)
		if err != nil || out == nil {
			b.err = errorf(dataException, "column %q: cannot send %.100q in binary format; cast the column to text", col.name, scratch)
			return dst
		}
		return out
	}
}
