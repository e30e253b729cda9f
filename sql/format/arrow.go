package format

import (
	"io"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/apache/arrow-go/v18/parquet/schema"

	"herringbone/storage/series"
)

// recaster makes the batches of an Arrow or Parquet result.
type recaster struct {
	schema  *arrow.Schema
	casters []caster
}

func newRecaster(schema *arrow.Schema, names []string, parquet bool) recaster {
	r := recaster{casters: make([]caster, schema.NumFields())}
	fields := make([]arrow.Field, schema.NumFields())
	for i, f := range schema.Fields() {
		fields[i], r.casters[i] = recast(f, parquet)
		fields[i].Name = names[i]
	}
	r.schema = arrow.NewSchema(fields, nil)
	return r
}

// batch returns b in the schema of the result; the caller releases it.
func (r *recaster) batch(b arrow.RecordBatch) (arrow.RecordBatch, error) {
	if err := checkColumns(len(r.casters), b); err != nil {
		return nil, err
	}
	columns := make([]arrow.Array, len(r.casters))
	for i, c := range r.casters {
		columns[i] = b.Column(i)
		if c == nil {
			continue
		}
		made, err := c(b.Column(i))
		if err != nil {
			return nil, err
		}
		defer made.Release()
		columns[i] = made
	}
	return array.NewRecordBatch(r.schema, columns, b.NumRows()), nil
}

// AsIs reports whether DuckDB's rows of this schema are the Arrow format's rows
// already: no column is recast.
func AsIs(schema *arrow.Schema) bool {
	for _, f := range schema.Fields() {
		if _, c := recast(f, false); c != nil {
			return false
		}
	}
	return true
}

// arrowEncoder writes the Arrow IPC stream format. Its end-of-stream marker tells a whole
// stream from a part of one.
type arrowEncoder struct {
	recaster
	w BatchWriter
}

func newArrow(w io.Writer, schema *arrow.Schema) (Encoder, error) {
	return NewArrow(ipc.NewWriter(w, ipc.WithSchema(ArrowSchema(schema))), schema), nil
}

func arrowRecaster(schema *arrow.Schema) recaster {
	names := make([]string, schema.NumFields())
	for i, f := range schema.Fields() {
		names[i] = f.Name
	}
	return newRecaster(schema, names, false)
}

func (e *arrowEncoder) Write(b arrow.RecordBatch) error {
	out, err := e.batch(b)
	if err != nil {
		return err
	}
	defer out.Release()
	return e.w.Write(out)
}

func (e *arrowEncoder) Close() error { return e.w.Close() }

// A row group is held in memory until it is full, whichever comes first.
const (
	rowGroupRows  = 64 << 10
	rowGroupBytes = 8 << 20
)

// dictionaryBytes limits the dictionary of a column in one row group.
const dictionaryBytes = 256 << 10

type parquetEncoder struct {
	recaster
	sink  *sink
	w     *pqarrow.FileWriter
	group [][]arrow.Array // By column, copies of the batches of the row group at hand.
	rows  int64
	bytes int64

	perColumn []parquet.WriterProperty
}

// sink keeps the first error, as the Parquet writer drops some, and hides the
// Close of the writer below.
type sink struct {
	w   io.Writer
	err error
}

func (s *sink) Write(p []byte) (int, error) {
	if s.err != nil {
		return 0, s.err
	}
	n, err := s.w.Write(p)
	s.err = err
	return n, err
}

// newParquet writes nothing yet: the Parquet writer does at once, so it is made
// at the first batch or the end; a schema that it refuses is found here.
func newParquet(w io.Writer, result *arrow.Schema) (Encoder, error) {
	e := &parquetEncoder{recaster: newRecaster(result, uniqueNames(result), true), sink: &sink{w: w}}
	e.group = make([][]arrow.Array, result.NumFields())
	columns, err := pqarrow.ToParquet(e.schema, nil, pqarrow.DefaultWriterProps())
	if err != nil {
		return nil, series.Errorf(series.ErrInvalid, "encode result as Parquet: %w", err)
	}
	for i := range columns.NumColumns() {
		e.perColumn = append(e.perColumn, columnProperties(columns.Column(i))...)
	}
	return guard(e), nil
}

// columnProperties: the writer's dictionaries hold one NaN for all, so floats go
// without; integers and times, mostly rising, are smaller as differences. Bytes
// have no statistics, for which the writer would hash every cell of a dictionary array.
func columnProperties(c *schema.Column) []parquet.WriterProperty {
	switch c.PhysicalType() {
	case parquet.Types.Double, parquet.Types.Float:
		return []parquet.WriterProperty{parquet.WithDictionaryPath(c.ColumnPath(), false)}
	case parquet.Types.Int32, parquet.Types.Int64:
		return []parquet.WriterProperty{
			parquet.WithDictionaryPath(c.ColumnPath(), false),
			parquet.WithEncodingPath(c.ColumnPath(), parquet.Encodings.DeltaBinaryPacked),
		}
	case parquet.Types.ByteArray, parquet.Types.FixedLenByteArray:
		return []parquet.WriterProperty{parquet.WithStatsPath(c.ColumnPath(), false)}
	}
	return nil
}

func (e *parquetEncoder) begin() error {
	if e.w != nil {
		return nil
	}
	options := append([]parquet.WriterProperty{
		parquet.WithCompression(compress.Codecs.Zstd),
		parquet.WithCompressionLevel(1), // Windows of 4 MiB rather than 8: memory a result.
		parquet.WithDictionaryPageSizeLimit(dictionaryBytes),
		parquet.WithCreatedBy("herringbone"),
	}, e.perColumn...)
	var err error
	e.w, err = pqarrow.NewFileWriter(e.schema, e.sink, parquet.NewWriterProperties(options...),
		pqarrow.NewArrowWriterProperties(pqarrow.WithStoreSchema()))
	return err
}

func (e *parquetEncoder) Write(b arrow.RecordBatch) error {
	if err := e.begin(); err != nil {
		return err
	}
	out, err := e.batch(b)
	if err != nil {
		return err
	}
	defer out.Release()
	if out.NumRows() == 0 {
		return nil
	}
	if e.rows+out.NumRows() > rowGroupRows || e.bytes >= rowGroupBytes {
		if err := e.writeGroup(); err != nil {
			return err
		}
	}
	for i, column := range out.Columns() {
		copied, err := array.Concatenate([]arrow.Array{column}, memory.DefaultAllocator)
		if err != nil {
			return err
		}
		e.group[i] = append(e.group[i], copied)
	}
	e.rows += out.NumRows()
	e.bytes += batchBytes(out)
	return e.sink.err
}

// writeGroup writes the collected rows, if there are any. They are in Go memory, and need not be released.
func (e *parquetEncoder) writeGroup() error {
	if e.rows == 0 {
		return nil
	}
	e.w.NewRowGroup()
	for i, parts := range e.group {
		if parts[0].DataType().ID() == arrow.STRING {
			if dictionary, ok := dictionaryOf(parts, dictionaryBytes); ok {
				parts = []arrow.Array{dictionary}
			}
		}
		if err := e.w.WriteColumnChunked(arrow.NewChunked(parts[0].DataType(), parts), 0, e.rows); err != nil {
			return err
		}
		e.group[i] = nil
	}
	e.rows, e.bytes = 0, 0
	return nil
}

func (e *parquetEncoder) Close() error {
	if err := e.begin(); err != nil {
		return err
	}
	if err := e.writeGroup(); err != nil {
		return err
	}
	if err := e.w.Close(); err != nil {
		return err
	}
	return e.sink.err
}

// batchBytes is the memory of a batch's values.
func batchBytes(b arrow.RecordBatch) int64 {
	var n int64
	for _, c := range b.Columns() {
		n += arrayBytes(c.Data())
	}
	return n
}

func arrayBytes(d arrow.ArrayData) int64 {
	var n int64
	for _, b := range d.Buffers() {
		if b != nil {
			n += int64(b.Len())
		}
	}
	for _, c := range d.Children() {
		n += arrayBytes(c)
	}
	return n
}
