package transfer

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/remote/table"
	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// ParquetFile is a Parquet file as a source of the table importer.
type ParquetFile struct {
	Mapping *table.Mapping

	file       *file.Reader
	open       func(field int) (readBatch func(rows int64) error, err error)
	batchRows  int64
	header     table.Header
	partitions []string      // The values of the columns that the file's path adds.
	passes     [][]int       // The columns that each pass over the file reads.
	batch      []arrow.Array // By column; nil for those that are not being read.
	texts      [][]string    // Replaces batch for the columns that a textReader reads.

	value, stale, start, histogram int          // Columns of Herringbone's own files, or -1.
	rows                           atomic.Int64 // Read so far, in all passes.
}

// columnsPerPass bounds memory, because the reader of each column holds several pages of about 1 MiB.
const columnsPerPass = 48

// OpenParquet opens a file, verifies its checksums and maps its columns.
func OpenParquet(ctx context.Context, name string, o table.Options) (_ *ParquetFile, err error) {
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return nil, fmt.Errorf("this is a directory: specify the files in it, for example %s", filepath.Join(name, "*", "*.parquet"))
	}
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, f.Close())
		}
	}()
	defer recoverUnreadable(&err)
	p := &ParquetFile{}
	if p.file, err = openVerified(ctx, f); err != nil {
		return nil, err
	}
	var rows int64
	for g := range p.file.NumRowGroups() {
		rows += p.file.MetaData().RowGroup(g).NumRows()
	}
	if rows != p.file.NumRows() {
		return nil, fmt.Errorf("the Parquet file is corrupt: it declares %d rows, but its row groups have %d", p.file.NumRows(), rows)
	}
	p.batchRows = int64(max(2, min(table.SampleRows, table.SampleCells/max(1, p.file.MetaData().Schema.NumColumns()))))
	r, err := pqarrow.NewFileReader(p.file, pqarrow.ArrowReadProperties{BatchSize: p.batchRows}, memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	useReadableTypes(r.Manifest.Fields)
	p.open = func(field int) (func(int64) error, error) { return p.openColumn(ctx, r, field) }
	schema, err := r.Schema()
	if err != nil {
		return nil, err
	}
	p.readHeader(schema, name)
	p.batch, p.texts = make([]arrow.Array, schema.NumFields()), make([][]string, schema.NumFields())
	sample, err := p.readSample()
	if err != nil {
		return nil, err
	}
	if p.Mapping, err = table.NewMapping(&o, p.header, sample); err != nil {
		return nil, err
	}
	p.planPasses()
	return p, nil
}

// openColumn returns a function that reads the next rows of a column into p.texts or p.batch.
func (p *ParquetFile) openColumn(ctx context.Context, from *pqarrow.FileReader, n int) (func(rows int64) error, error) {
	if texts := newTextReader(from, n, p.batchRows); texts != nil && p.header.Columns[n].Type == table.String {
		return func(rows int64) (err error) {
			p.texts[n], err = texts.next(rows)
			return err
		}, nil
	}
	arrays, err := newColumnReader(ctx, from, n)
	return func(rows int64) (err error) {
		p.batch[n], err = arrays.next(rows)
		return err
	}, err
}

// readSample reads the first batch of rows.
func (p *ParquetFile) readSample() (sample []table.Row, err error) {
	var fields []int
	for n := range p.batch {
		if kind := p.header.Columns[n].Type; kind != table.Nested {
			fields = append(fields, n)
		}
	}
	for some := range slices.Chunk(fields, columnsPerPass) {
		err := p.scan(some, 1, func(i, number int) error {
			if i == len(sample) {
				sample = append(sample, table.Row{Number: number, Cells: make([]table.Cell, len(p.header.Columns))})
			}
			p.readRow(i, some, &sample[i])
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	p.rows.Store(0)
	return sample, nil
}

// planPasses divides the value columns among passes. Each pass also reads the time and the labels.
func (p *ParquetFile) planPasses() {
	var shared, values []int
	for n := range p.batch {
		switch {
		case p.Mapping.IsValue(n) && p.stale < 0 && p.histogram < 0: // Those columns replace values.
			values = append(values, n)
		case !p.Mapping.Ignores(n) || p.header.Columns[n].Type == table.Internal:
			shared = append(shared, n)
		}
	}
	for some := range slices.Chunk(values, columnsPerPass) {
		p.passes = append(p.passes, slices.Sorted(slices.Values(slices.Concat(shared, some))))
	}
	if p.passes == nil {
		p.passes = [][]int{shared}
	}
}

// Progress returns how many rows have been read, and how many there are, counting each once per pass. It may be called during Read.
func (p *ParquetFile) Progress() (read, all int64) {
	return p.rows.Load(), p.file.NumRows() * int64(len(p.passes))
}

// Close closes the file.
func (p *ParquetFile) Close() error { return p.file.Close() }

func (p *ParquetFile) readHeader(schema *arrow.Schema, path string) {
	find := func(name string) int {
		return slices.IndexFunc(schema.Fields(), func(f arrow.Field) bool { return f.Name == name })
	}
	p.value, p.stale, p.start, p.histogram = find(valueColumn), find(staleColumn), find(startColumn), find(histogramColumn)
	own := find(moreLabelsColumn) >= 0
	p.header.Verbatim = true
	for _, f := range schema.Fields() {
		c := table.Column{Heading: f.Name, Type: columnType(f.Type)}
		switch {
		case slices.Contains([]string{staleColumn, startColumn, histogramColumn, "__hist_count__", "__hist_sum__", "__stale_time__"}, f.Name):
			c.Type = table.Internal
		case f.Name == "label_"+timeColumn || f.Name == "label_"+valueColumn:
			c.Label = strings.TrimPrefix(f.Name, "label_")
		case own: // It marks capital letters if labels differ only in case.
			c.Label = strings.ReplaceAll(f.Name, "^", "")
		}
		p.header.Columns = append(p.header.Columns, c)
	}
	// Hive partitioning keeps columns in directory names. Those that repeat the time would split every series.
	for dir := range strings.SplitSeq(filepath.ToSlash(filepath.Dir(path)), "/") {
		name, text, found := strings.Cut(dir, "=")
		if !found || own || name == "" || find(name) >= 0 || slices.Contains([]string{"year", "month", "day", "hour", "date", "dt"}, strings.ToLower(name)) {
			continue
		}
		if plain, err := url.PathUnescape(text); err == nil {
			text = strings.TrimPrefix(plain, "__HIVE_DEFAULT_PARTITION__")
		}
		p.header.Columns, p.partitions = append(p.header.Columns, table.Column{Heading: name, Type: table.String}), append(p.partitions, text)
	}
}

func columnType(t arrow.DataType) table.Type {
	switch t := t.(type) {
	case *arrow.TimestampType:
		if t.TimeZone == "" {
			return table.WallClock
		}
		return table.Instant
	case *arrow.MapType:
		if !arrow.IsNested(t.KeyType().ID()) && !arrow.IsNested(t.ItemType().ID()) {
			return table.LabelMap
		}
	case arrow.ListLikeType:
		if t.Elem().ID() == arrow.NULL { // It has no data. pandas writes this for a map that is empty in every row.
			return table.Internal
		}
	}
	id := t.ID()
	readAsInteger := arrow.IsInteger(id) || id == arrow.DURATION // See useReadableTypes.
	switch {
	case readAsInteger || arrow.IsFloating(id) || arrow.IsDecimal(id):
		return table.Numeric
	case arrow.IsNested(id):
		return table.Nested
	}
	return table.String
}

// scan reads some columns, and stops early after at least limit rows. It calls each with a row's index in p.batch and its number.
func (p *ParquetFile) scan(fields []int, limit int64, each func(i, number int) error) (err error) {
	defer recoverUnreadable(&err)
	defer clear(p.batch)
	defer clear(p.texts)
	readers := make([]func(rows int64) error, len(fields))
	for i, n := range fields {
		if readers[i], err = p.open(n); err != nil {
			return err
		}
	}
	for read, all := int64(0), p.file.NumRows(); read < min(limit, all); read += p.batchRows {
		rows := min(p.batchRows, all-read)
		for i, n := range fields {
			if err := readers[i](rows); err != nil {
				return fmt.Errorf("%w: column %.100q: %w", errUnreadableParquet, p.header.Columns[n].Heading, err)
			}
		}
		for i := range int(rows) {
			if err := each(i, int(read)+i+1); err != nil {
				return err
			}
		}
		p.rows.Add(rows)
	}
	return nil
}

// Read imports the rows into a sink, and stops early after at least limit rows.
func (p *ParquetFile) Read(sink table.Sink, limit int64) error {
	importer := table.Importer{Mapping: p.Mapping, Sink: sink, RowName: "row"}
	for _, fields := range p.passes {
		row := &table.Row{Cells: make([]table.Cell, len(p.header.Columns))}
		err := p.scan(fields, limit, func(i, number int) error {
			*row = table.Row{Number: number, Cells: row.Cells, Labels: row.Labels[:0]}
			p.readRow(i, fields, row)
			return importer.Add(row)
		})
		if err != nil {
			return err
		}
	}
	return importer.Flush()
}

// readRow sets the cells of some columns, and leaves the others as they are.
func (p *ParquetFile) readRow(i int, fields []int, row *table.Row) {
	for _, n := range fields {
		var cell table.Cell
		switch a, kind := p.batch[n], p.header.Columns[n].Type; {
		case p.texts[n] != nil:
			cell.Text = p.texts[n][i]
		case kind == table.Internal || isNull(a, i):
		case kind == table.LabelMap:
			lists := a.(*array.Struct)
			names, values := lists.Field(0).(*array.List), lists.Field(1).(*array.List)
			for from, to := names.ValueOffsets(i); from < to; from++ {
				row.Labels = append(row.Labels, labels.Label{Name: text(names.ListValues(), int(from)), Value: text(values.ListValues(), int(from))})
			}
		default:
			if kind != table.String {
				cell.Number, cell.IsNumber = number(a, i)
			}
			if !cell.IsNumber || p.Mapping == nil || p.Mapping.NeedsText(n) {
				cell.Text = text(a, i)
			}
		}
		row.Cells[n] = cell
	}
	for n, text := range p.partitions {
		row.Cells[len(p.batch)+n] = table.Cell{Text: text}
	}
	p.readOwnColumns(i, row)
}

// readOwnColumns reads the start timestamp, staleness marker and histogram of a row.
func (p *ParquetFile) readOwnColumns(i int, row *table.Row) {
	has := func(column int) bool { return column >= 0 && p.batch[column] != nil && !isNull(p.batch[column], i) }
	if has(p.start) {
		start, _ := number(p.batch[p.start], i)
		row.Start = int64(start)
	}
	if has(p.histogram) {
		h, err := encoding.ParseHistogram([]byte(text(p.batch[p.histogram], i)), 0, 0)
		if hasNaNThreshold(h) { // The node would never see it, because series.EncodedHistogram reads it as 0.
			err = histogram.ErrHistogramZeroThresholdNaN
		}
		row.Histogram, row.Err = &h, err
	} else if has(p.stale) && p.value >= 0 && text(p.batch[p.stale], i) == "true" {
		row.Cells[p.value] = table.Cell{Number: math.Float64frombits(value.StaleNaN), IsNumber: true}
	}
}

func hasNaNThreshold(h series.Histogram) bool {
	return h.H != nil && math.IsNaN(h.H.ZeroThreshold) || h.FH != nil && math.IsNaN(h.FH.ZeroThreshold)
}

// isNull also covers arrays of the null type, which have no validity bitmap.
func isNull(a arrow.Array, row int) bool {
	_, null := a.(*array.Null)
	return null || a.IsNull(row)
}

func text(a arrow.Array, row int) string {
	if isNull(a, row) {
		return ""
	}
	switch a := a.(type) {
	case *array.Binary:
		return string(a.Value(row))
	case *array.LargeBinary:
		return string(a.Value(row))
	case *array.Dictionary:
		return text(a.Dictionary(), a.GetValueIndex(row))
	case *array.Timestamp: // It may become a label value, so its format must not change with Arrow's.
		if toTime, err := a.DataType().(*arrow.TimestampType).GetToTimeFunc(); err == nil {
			return toTime(a.Value(row)).Format(time.RFC3339Nano)
		}
	}
	return a.ValueStr(row)
}

// number returns a number, or a timestamp in milliseconds.
func number(a arrow.Array, row int) (float64, bool) {
	switch a := a.(type) {
	case *array.Float64:
		return a.Value(row), true
	case *array.Float32:
		return float64(a.Value(row)), true
	case *array.Int64:
		return float64(a.Value(row)), true
	case *array.Int32:
		return float64(a.Value(row)), true
	case *array.Timestamp:
		return float64(a.Value(row).ToTime(a.DataType().(*arrow.TimestampType).Unit).UnixMilli()), true
	}
	v, err := strconv.ParseFloat(a.ValueStr(row), 64)
	return v, err == nil
}
