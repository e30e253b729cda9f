package format

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"mime"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"herringbone/storage/series"
)

// Format is one way to write a result; its value is what format= takes.
type Format string

// The formats.
const (
	JSON    Format = "json"
	JSONL   Format = "jsonl"
	CSV     Format = "csv"
	Arrow   Format = "arrow"
	Parquet Format = "parquet"
	Pretty  Format = "pretty"
)

// formats in the order of preference when a client leaves the choice to us.
var formats = []Format{JSON, JSONL, CSV, Arrow, Parquet, Pretty}

// mediaTypes that name each format in an Accept header; the first is what we
// answer with.
var mediaTypes = map[Format][]string{
	JSON:    {"application/json"},
	JSONL:   {"application/x-ndjson", "application/jsonl"},
	CSV:     {"text/csv"},
	Arrow:   {"application/vnd.apache.arrow.stream"},
	Parquet: {"application/vnd.apache.parquet"},
	Pretty:  {"text/plain"},
}

// Formats returns all formats, the default first. The slice is the caller's.
func Formats() []Format { return slices.Clone(formats) }

// Parse returns the format called name. The error wraps series.ErrInvalid and
// names the choices.
func Parse(name string) (Format, error) {
	f := Format(strings.ToLower(name))
	if !slices.Contains(formats, f) {
		return "", series.Errorf(series.ErrInvalid, "unknown format %.40q; supported formats: %s", name, choices())
	}
	return f, nil
}

// ContentType is the value of the Content-Type header.
func (f Format) ContentType() string {
	switch f {
	case CSV:
		return "text/csv; charset=utf-8; header=present"
	case Pretty:
		return "text/plain; charset=utf-8"
	}
	if types := mediaTypes[f]; len(types) > 0 {
		return types[0]
	}
	return "application/octet-stream"
}

// Binary says that the bytes are not meant for a terminal.
func (f Format) Binary() bool { return f == Arrow || f == Parquet }

func choices() string {
	names := make([]string, len(formats))
	for i, f := range formats {
		names[i] = string(f)
	}
	return strings.Join(names, ", ")
}

// Options steer the encoders. The zero value is what the HTTP answer uses.
type Options struct {
	// Int64AsString writes integers and decimals of more than 53 bits as JSON
	// strings (JSON and JSON lines), for clients that read numbers as doubles.
	Int64AsString bool
	// Spreadsheet writes CSV for Excel and its like: with a byte order mark, and with
	// an apostrophe before text that they would compute.
	Spreadsheet bool
	// MaxWidth bounds a column of the pretty table, in characters; 0 is
	// DefaultMaxWidth, negative is no bound. Only text is cut, and then ends in
	// an ellipsis; numbers and times never are.
	MaxWidth int
	// Expanded writes the pretty table with one line a value.
	Expanded bool
}

// DefaultMaxWidth is the widest column of a pretty table, in characters.
const DefaultMaxWidth = 80

// Encoder writes one result. It is used from one goroutine.
//
// Nothing is written before the first Write or Close, so that an error found
// before has space for another answer. A result without rows is Close alone. A
// result that ended in an error must not be closed: what was written then looks
// cut off in every format (CSV and JSON lines excepted, which have no end:
// there the transport must break).
type Encoder interface {
	// Write adds the rows of a batch and hands all of its bytes on (Parquet: of
	// full row groups). It keeps nothing of the batch, which stays the caller's.
	// Errors are those of the underlying writer, or wrap series.ErrInvalid when
	// the format cannot hold a value exactly.
	Write(arrow.RecordBatch) error
	// Close writes the end. It does not close the underlying writer.
	Close() error
}

// guarded turns a panic of an encoder into an error. Batches come from a
// process that runs a stranger's SQL: arrays whose offsets point beyond their
// bytes are found only when a value is read, and must not end the node.
type guarded struct{ Encoder }

func guard(e Encoder) Encoder { return guarded{e} }

func (g guarded) Write(b arrow.RecordBatch) (err error) {
	defer recoverCorrupt(&err)
	return g.Encoder.Write(b)
}

// Close is guarded too, because Parquet reads the values of its last row group only then.
func (g guarded) Close() (err error) {
	defer recoverCorrupt(&err)
	return g.Encoder.Close()
}

func recoverCorrupt(err *error) {
	if p := recover(); p != nil {
		*err = series.Errorf(series.ErrCorrupt, "corrupt result batch: %v", p)
	}
}

// checkColumns says whether a batch has as many columns as its schema said.
func checkColumns(want int, b arrow.RecordBatch) error {
	if int(b.NumCols()) != want {
		return series.Errorf(series.ErrCorrupt, "corrupt result batch: column count is %d, expected %d", b.NumCols(), want)
	}
	return nil
}

// uniqueNames returns the column names, repeated ones with _1, _2 … behind.
func uniqueNames(schema *arrow.Schema) []string {
	given := make(map[string]bool, schema.NumFields())
	for _, f := range schema.Fields() {
		given[f.Name] = true
	}
	used := make(map[string]bool, schema.NumFields())
	names := make([]string, schema.NumFields())
	for i, f := range schema.Fields() {
		name := f.Name
		for n := 1; used[name] || (name != f.Name && given[name]); n++ {
			name = fmt.Sprintf("%s_%d", f.Name, n)
		}
		used[name] = true
		names[i] = name
	}
	return names
}

// New returns the encoder for batches of this schema. The error wraps
// series.ErrInvalid and names the column when a column's type is unknown.
func New(f Format, w io.Writer, schema *arrow.Schema, o Options) (Encoder, error) {
	for _, field := range schema.Fields() {
		if _, err := TypeName(field); err != nil {
			return nil, err
		}
	}
	switch f {
	case JSON:
		return newJSON(w, schema, o), nil
	case JSONL:
		return newJSONL(w, schema, o), nil
	case CSV:
		return newCSV(w, schema, o), nil
	case Arrow:
		return newArrow(w, schema)
	case Parquet:
		return newParquet(w, schema)
	case Pretty:
		return newPretty(w, schema, o), nil
	}
	_, err := Parse(string(f))
	return nil, err
}

// Negotiate chooses the format of an answer: param, the request's format
// parameter, wins over accept, its Accept header (several headers joined by
// commas). Neither, or anything accepted, is JSON. Errors wrap
// series.ErrInvalid and name the choices.
func Negotiate(param, accept string) (Format, error) {
	if param != "" {
		return Parse(param)
	}
	ranges := parseAccept(accept)
	if len(ranges) == 0 {
		return JSON, nil
	}
	best, bestQ, bestAt := Format(""), 0.0, 0
	for _, f := range formats {
		q, at := quality(f, ranges)
		if q > bestQ || (q == bestQ && q > 0 && at < bestAt) {
			best, bestQ, bestAt = f, q, at
		}
	}
	if best == "" {
		return "", series.Errorf(series.ErrInvalid, "no supported format matches the Accept header %.100q; supported formats: %s", accept, choices())
	}
	return best, nil
}

// mediaRange is one element of an Accept header.
type mediaRange struct {
	kind string // "text/csv", "text/*" or "*/*"
	q    float64
}

// parseAccept leaves out what it cannot read: a client with a sloppy header
// still gets an answer.
func parseAccept(accept string) []mediaRange {
	var out []mediaRange
	for part := range strings.SplitSeq(accept, ",") {
		kind, params, err := mime.ParseMediaType(part)
		if err != nil || !strings.Contains(kind, "/") {
			continue
		}
		r := mediaRange{kind: kind, q: 1}
		if text, ok := params["q"]; ok {
			r.q, err = strconv.ParseFloat(text, 64)
			if err != nil || !(r.q >= 0 && r.q <= 1) {
				continue
			}
		}
		out = append(out, r)
	}
	return out
}

// quality of f is that of the most specific range that covers it; at is where
// that range stands. A range for everything stands last, so that it never
// breaks a tie against a format that is named.
func quality(f Format, ranges []mediaRange) (q float64, at int) {
	specific := -1
	for i, r := range ranges {
		for _, kind := range mediaTypes[f] {
			s := covers(r.kind, kind)
			if s <= specific {
				continue
			}
			specific, q, at = s, r.q, i
			if s < 2 {
				at += len(ranges)
			}
		}
	}
	return q, at
}

// covers says how exactly a range names kind: 2 by name, 1 by its main type, 0
// as anything, -1 not at all.
func covers(r, kind string) int {
	main, _, _ := strings.Cut(kind, "/")
	switch r {
	case kind:
		return 2
	case main + "/*":
		return 1
	case "*/*":
		return 0
	}
	return -1
}

// caster makes another array of an array; the caller releases it.
type caster func(arrow.Array) (arrow.Array, error)

// recast returns the field that stands for f in an Arrow or Parquet result and
// what makes its arrays, nil if they stay as they are: DuckDB's own types become
// ones that every reader knows, and for Parquet also those that it does not have.
func recast(f arrow.Field, parquet bool) (arrow.Field, caster) {
	t, ext := unwrap(f)
	out := arrow.Field{Name: f.Name, Nullable: true}
	switch ext {
	case extNone, extOther, extJSON:
	case extBool:
		out.Type = arrow.FixedWidthTypes.Boolean
		return out, castBool
	case extHugeint, extUhugeint:
		out.Type = &arrow.Decimal128Type{Precision: 38}
		return out, castHugeint(f.Name, ext)
	case extUUID:
		out.Type = extensions.NewUUIDType()
		return out, castUUID
	default:
		out.Type = arrow.BinaryTypes.String
		return out, castText(f)
	}
	if parquet && onlyAsText(t) {
		out.Type = arrow.BinaryTypes.String
		return out, castText(f)
	}
	if ts, ok := t.(*arrow.TimestampType); ok && parquet && ts.Unit == arrow.Second {
		out.Type = &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: ts.TimeZone}
		return out, castSeconds(f.Name, out.Type)
	}
	if made, c := recastNested(t, parquet); c != nil {
		out.Type, out.Nullable = made, f.Nullable
		return out, c
	}
	return f, nil
}

// onlyAsText: what Parquet has no type for, and text views and dictionaries,
// which the Parquet writer does not take at every depth and encodes anew anyway.
func onlyAsText(t arrow.DataType) bool {
	switch t.ID() {
	case arrow.INTERVAL_MONTHS, arrow.INTERVAL_DAY_TIME, arrow.INTERVAL_MONTH_DAY_NANO,
		arrow.SPARSE_UNION, arrow.DENSE_UNION, arrow.STRING_VIEW, arrow.DICTIONARY:
		return true
	}
	return false
}

// recastNested recasts the members of a nested type; nil if none of them
// changes.
func recastNested(t arrow.DataType, parquet bool) (arrow.DataType, caster) {
	nested, ok := t.(arrow.NestedType)
	if !ok {
		return t, nil
	}
	fields, casters, changed := nested.Fields(), make([]caster, nested.NumFields()), false
	made := make([]arrow.Field, len(fields))
	for i, f := range fields {
		made[i], casters[i] = recast(f, parquet)
		changed = changed || casters[i] != nil
		if parquet && f.Name == "" && t.ID() == arrow.STRUCT {
			made[i].Name, changed = "f"+strconv.Itoa(i+1), true
		}
	}
	if !changed {
		return t, nil
	}
	out := rebuild(t, made)
	if out == nil {
		return t, nil
	}
	return out, castMembers(out, casters)
}

// rebuild returns the type like t with other members; nil for a type whose
// members DuckDB never hands out.
func rebuild(t arrow.DataType, fields []arrow.Field) arrow.DataType {
	switch t := t.(type) {
	case *arrow.MapType:
		entry := fields[0].Type.(*arrow.StructType).Fields()
		entry[0].Nullable = false
		return arrow.MapOfFields(entry[0], entry[1])
	case *arrow.ListType:
		return arrow.ListOfField(fields[0])
	case *arrow.LargeListType:
		return arrow.LargeListOfField(fields[0])
	case *arrow.FixedSizeListType:
		return arrow.FixedSizeListOfField(t.Len(), fields[0])
	case *arrow.StructType:
		return arrow.StructOf(fields...)
	case *arrow.SparseUnionType:
		return arrow.SparseUnionOf(fields, t.TypeCodes())
	case *arrow.DenseUnionType:
		return arrow.DenseUnionOf(fields, t.TypeCodes())
	}
	return nil
}

// castMembers keeps the array's own buffers and casts its children whole.
func castMembers(out arrow.DataType, casters []caster) caster {
	return func(arr arrow.Array) (arrow.Array, error) {
		from := arr.Data()
		children := make([]arrow.ArrayData, len(casters))
		for i, child := range from.Children() {
			a := array.MakeFromData(child)
			defer a.Release()
			if casters[i] != nil {
				c, err := casters[i](a)
				if err != nil {
					return nil, err
				}
				defer c.Release()
				a = c
			}
			children[i] = a.Data()
		}
		made := array.NewData(out, from.Len(), from.Buffers(), children, from.NullN(), from.Offset())
		defer made.Release()
		return array.MakeFromData(made), nil
	}
}

func castBool(arr arrow.Array) (arrow.Array, error) {
	a := stored(arr).(*array.Int8)
	b := array.NewBooleanBuilder(memory.DefaultAllocator)
	defer b.Release()
	b.Reserve(a.Len())
	for i, v := range a.Values() {
		if a.IsNull(i) {
			b.UnsafeAppendBoolToBitmap(false)
			continue
		}
		b.UnsafeAppend(v != 0)
	}
	return b.NewArray(), nil
}

// castHugeint: 38 digits are what Arrow's decimal holds, and what DuckDB's own
// export says. The few larger values are an error rather than another number.
func castHugeint(name string, ext extension) caster {
	return func(arr arrow.Array) (arrow.Array, error) {
		a := stored(arr).(*array.FixedSizeBinary)
		b := array.NewDecimal128Builder(memory.DefaultAllocator, &arrow.Decimal128Type{Precision: 38})
		defer b.Release()
		b.Reserve(a.Len())
		for i := range a.Len() {
			if a.IsNull(i) {
				b.AppendNull()
				continue
			}
			hi, lo := binary.LittleEndian.Uint64(a.Value(i)[8:]), binary.LittleEndian.Uint64(a.Value(i))
			v := decimal128.New(int64(hi), lo)
			if !v.FitsInPrecision(38) || (ext == extUhugeint && v.Sign() < 0) {
				text := appendInt128(nil, hi, lo, ext == extHugeint, 0)
				return nil, series.Errorf(series.ErrInvalid, "column %q: %s %s has more than 38 digits; cast it to VARCHAR", name, ext.Name(), text)
			}
			b.Append(v)
		}
		return b.NewArray(), nil
	}
}

func castUUID(arr arrow.Array) (arrow.Array, error) {
	return array.NewExtensionArrayWithStorage(extensions.NewUUIDType(), stored(arr)), nil
}

func castText(f arrow.Field) caster {
	return func(arr arrow.Array) (arrow.Array, error) {
		p, _, err := newPrinter(f, arr, false)
		if err != nil {
			return nil, err
		}
		b := array.NewStringBuilder(memory.DefaultAllocator)
		defer b.Release()
		b.Reserve(arr.Len())
		var buf []byte
		for i := range arr.Len() {
			if isNull(arr, i) {
				b.AppendNull()
				continue
			}
			buf = p(buf[:0], i)
			b.BinaryBuilder.Append(buf)
		}
		return b.NewArray(), nil
	}
}

// castSeconds: Parquet's coarsest unit is the millisecond.
func castSeconds(name string, out arrow.DataType) caster {
	return func(arr arrow.Array) (arrow.Array, error) {
		a := arr.(*array.Timestamp)
		b := array.NewTimestampBuilder(memory.DefaultAllocator, out.(*arrow.TimestampType))
		defer b.Release()
		b.Reserve(a.Len())
		for i, v := range a.Values() {
			switch {
			case a.IsNull(i):
				b.AppendNull()
			case v > math.MaxInt64/1000 || v < math.MinInt64/1000:
				text := appendTimestamp(nil, int64(v), 1, false)
				return nil, series.Errorf(series.ErrInvalid, "column %q: %s cannot be represented in Parquet milliseconds; cast it to VARCHAR", name, text)
			default:
				b.Append(v * 1000)
			}
		}
		return b.NewArray(), nil
	}
}
