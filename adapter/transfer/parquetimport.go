package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/remote/table"
	"herringbone/storage/block/encoding"
)

// ParquetFile is a Parquet file as a source of the table importer.
type ParquetFile struct {
	Mapping *table.Mapping

	file       *file.Reader
	batches    pqarrow.RecordReader
	batch      arrow.RecordBatch
	header     table.Header
	partitions []string // The values of the columns that the file's path adds.

	value, stale, start, histogram int          // Columns of Herringbone's own files, or -1.
	rows                           atomic.Int64 // Before batch.
}

// OpenParquet opens a file and maps its columns.
func OpenParquet(ctx context.Context, name string, o table.Options) (_ *ParquetFile, err error) {
	properties := parquet.NewReaderProperties(memory.DefaultAllocator)
	properties.BufferedStreamEnabled = true // Otherwise a whole row group is read at once.
	p := &ParquetFile{}
	if p.file, err = file.OpenParquetFile(name, false, file.WithReadProps(properties)); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.Close())
		}
	}()
	rows := max(2, min(table.SampleRows, table.SampleCells/max(1, p.file.MetaData().Schema.NumColumns())))
	r, err := pqarrow.NewFileReader(p.file, pqarrow.ArrowReadProperties{BatchSize: int64(rows)}, memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	if p.batches, err = r.GetRecordReader(ctx, nil, nil); err != nil {
		return nil, err
	}
	p.readHeader(p.batches.Schema(), name)
	if err := p.nextBatch(); err != nil {
		return nil, err
	}
	var sample []table.Row
	if p.batch != nil {
		sample = make([]table.Row, p.batch.NumRows())
	}
	for i := range sample {
		p.readRow(i, &sample[i])
	}
	p.Mapping, err = table.NewMapping(&o, p.header, sample)
	return p, err
}

// Progress returns how many rows have been read, and how many there are. It may be called during Read.
func (p *ParquetFile) Progress() (read, all int64) { return p.rows.Load(), p.file.NumRows() }

// Close closes the file.
func (p *ParquetFile) Close() error {
	if p.batches != nil {
		p.batches.Release()
	}
	return p.file.Close()
}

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
		if !arrow.IsNested(t.ItemType().ID()) {
			return table.LabelMap
		}
	}
	switch id := t.ID(); {
	case arrow.IsInteger(id) || arrow.IsFloating(id) || arrow.IsDecimal(id):
		return table.Numeric
	case arrow.IsNested(id):
		return table.Nested
	}
	return table.String
}

// nextBatch leaves p.batch nil at the end of the file.
func (p *ParquetFile) nextBatch() error {
	if p.batch != nil {
		p.rows.Add(p.batch.NumRows())
	}
	if p.batch = nil; p.batches.Next() {
		p.batch = p.batches.RecordBatch()
	} else if err := p.batches.Err(); err != nil && !errors.Is(err, io.EOF) {
		return err
	} else if read, all := p.Progress(); read != all {
		return fmt.Errorf("only %d of %d rows could be read", read, all)
	}
	return nil
}

// Read imports the rows into a sink, and stops early after at least limit rows.
func (p *ParquetFile) Read(sink table.Sink, limit int64) error {
	importer, row := table.Importer{Mapping: p.Mapping, Sink: sink, RowName: "row"}, new(table.Row)
	for p.batch != nil && p.rows.Load() < limit {
		for i := range int(p.batch.NumRows()) {
			p.readRow(i, row)
			if err := importer.Add(row); err != nil {
				return err
			}
		}
		if err := p.nextBatch(); err != nil {
			return errors.Join(importer.Flush(), err)
		}
	}
	return importer.Flush()
}

func (p *ParquetFile) readRow(i int, row *table.Row) {
	*row = table.Row{Number: int(p.rows.Load()) + i + 1, Cells: row.Cells[:0], Labels: row.Labels[:0]}
	for n, a := range p.batch.Columns() {
		var cell table.Cell
		switch kind := p.header.Columns[n].Type; {
		case kind == table.Internal || kind == table.Nested || a.IsNull(i) || p.Mapping != nil && p.Mapping.Ignores(n):
		case kind == table.LabelMap:
			m := a.(*array.Map)
			for from, to := m.ValueOffsets(i); from < to; from++ {
				row.Labels = append(row.Labels, labels.Label{Name: text(m.Keys(), int(from)), Value: text(m.Items(), int(from))})
			}
		default:
			if kind != table.String {
				cell.Number, cell.IsNumber = number(a, i)
			}
			if !cell.IsNumber || p.Mapping == nil || p.Mapping.NeedsText(n) {
				cell.Text = text(a, i)
			}
		}
		row.Cells = append(row.Cells, cell)
	}
	for _, text := range p.partitions {
		row.Cells = append(row.Cells, table.Cell{Text: text})
	}
	p.readOwnColumns(i, row)
}

// readOwnColumns reads the start timestamp, staleness marker and histogram of a row.
func (p *ParquetFile) readOwnColumns(i int, row *table.Row) {
	has := func(column int) bool { return column >= 0 && !p.batch.Column(column).IsNull(i) }
	if has(p.start) {
		start, _ := number(p.batch.Column(p.start), i)
		row.Start = int64(start)
	}
	if has(p.histogram) {
		h, err := encoding.ParseHistogram([]byte(text(p.batch.Column(p.histogram), i)), 0, 0)
		row.Histogram, row.Err = &h, err
	} else if has(p.stale) && p.value >= 0 && text(p.batch.Column(p.stale), i) == "true" {
		row.Cells[p.value] = table.Cell{Number: math.Float64frombits(value.StaleNaN), IsNumber: true}
	}
}

func text(a arrow.Array, row int) string {
	if a.IsNull(row) {
		return ""
	}
	switch a := a.(type) {
	case *array.Binary:
		return string(a.Value(row))
	case *array.LargeBinary:
		return string(a.Value(row))
	case *array.Dictionary:
		return text(a.Dictionary(), a.GetValueIndex(row))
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
