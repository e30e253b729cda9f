package transfer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/file"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/tsdb/chunks"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/block/encoding"
)

// Columns that the node's own files have beside the labels, time and value; see storage/block/FORMAT.md.
const (
	moreLabelsColumn = "__labels__"
	staleColumn      = "__stale__"
	startColumn      = "__start_time__"
	histogramColumn  = "__histogram__"
)

// rowsAtOnce is how many rows are read or written at a time.
const rowsAtOnce = 32 << 10

// Parquet writes a row a sample, with the columns of the node's own files.
func (e *Export) Parquet(ctx context.Context, to io.Writer) (c Count, err error) {
	names, err := e.labelNames(ctx)
	if err != nil {
		return c, err
	}
	names = slices.DeleteFunc(names, needsMap)
	schema := parquetSchema(names)
	as := parquet.NewWriterProperties(parquet.WithCompression(compress.Codecs.Zstd), parquet.WithDictionaryFor(valueColumn, false)) // One would have a single NaN.
	w, err := pqarrow.NewFileWriter(schema, struct{ io.Writer }{to}, as, pqarrow.DefaultWriterProps())
	if err != nil {
		return c, err
	}
	rows := parquetRows{array.NewRecordBuilder(memory.DefaultAllocator, schema)}
	defer rows.Release()
	flush := func() error {
		batch := rows.NewRecordBatch()
		defer batch.Release()
		return w.WriteBuffered(batch)
	}
	set, closed, err := e.read(ctx, e.MinT, e.MaxT)
	if err != nil {
		return c, err
	}
	defer func() { err = errors.Join(err, closed()) }()
	found := storage.NewSeriesSetFromChunkSeriesSet(set)
	var it chunkenc.Iterator
	for found.Next() {
		s := found.At()
		texts, more := splitLabels(s.Labels(), names)
		c.Series++
		it = s.Iterator(it)
		for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
			if err := rows.add(texts, more, kind, it); err != nil {
				return c, err
			}
			if c.Samples++; c.Samples%rowsAtOnce == 0 {
				if err := flush(); err != nil {
					return c, err
				}
			}
		}
		if it.Err() != nil {
			return c, it.Err()
		}
	}
	if found.Err() != nil {
		return c, found.Err()
	}
	return c, errors.Join(flush(), w.Close())
}

// needsMap reports whether a column for the label would be read back under another name, or not at all.
func needsMap(name string) bool {
	return strings.HasPrefix(name, "__") && name != labels.MetricName || strings.Contains(name, "^") ||
		name == "label_"+timeColumn || name == "label_"+valueColumn
}

// splitLabels returns the value for each of the sorted columns, and the labels that have no column.
func splitLabels(ls labels.Labels, columns []string) (values []string, more []labels.Label) {
	values = make([]string, len(columns))
	ls.Range(func(l labels.Label) {
		if i, found := slices.BinarySearch(columns, l.Name); found {
			values[i] = l.Value
		} else {
			more = append(more, l)
		}
	})
	return values, more
}

// parquetSchema has a column for each label, and then those that parquetRows.add fills.
func parquetSchema(names []string) *arrow.Schema {
	fields := make([]arrow.Field, 0, len(names)+6)
	for _, name := range names {
		if name == timeColumn || name == valueColumn {
			name = "label_" + name
		}
		fields = append(fields, arrow.Field{Name: name, Type: arrow.BinaryTypes.String, Nullable: true})
	}
	instant := &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"}
	fields = append(fields, arrow.Field{Name: timeColumn, Type: instant}, arrow.Field{Name: valueColumn, Type: arrow.PrimitiveTypes.Float64, Nullable: true},
		arrow.Field{Name: staleColumn, Type: arrow.FixedWidthTypes.Boolean}, arrow.Field{Name: startColumn, Type: instant, Nullable: true}, arrow.Field{Name: histogramColumn, Type: arrow.BinaryTypes.Binary, Nullable: true})
	fields = append(fields, arrow.Field{Name: moreLabelsColumn, Type: arrow.MapOf(arrow.BinaryTypes.String, arrow.BinaryTypes.String)})
	return arrow.NewSchema(fields, nil)
}

type parquetRows struct{ *array.RecordBuilder }

// add adds a row for the sample at which it stands, with the value of each label.
func (r parquetRows) add(texts []string, more []labels.Label, kind chunkenc.ValueType, it chunkenc.Iterator) error {
	n := len(texts)
	for i, text := range texts {
		if b := r.Field(i).(*array.StringBuilder); text != "" {
			b.Append(text)
		} else {
			b.AppendNull()
		}
	}
	m := r.Field(n + 5).(*array.MapBuilder)
	m.Append(true)
	for _, l := range more {
		m.KeyBuilder().(*array.StringBuilder).Append(l.Name)
		m.ItemBuilder().(*array.StringBuilder).Append(l.Value)
	}
	r.Field(n).(*array.TimestampBuilder).Append(arrow.Timestamp(it.AtT()))
	stale := false
	if kind == chunkenc.ValFloat {
		_, v := it.At()
		stale = value.IsStaleNaN(v)
		r.Field(n + 1).(*array.Float64Builder).Append(v)
		r.Field(n + 4).AppendNull()
	} else {
		h, err := appendHistogram(nil, kind, it)
		if err != nil {
			return err
		}
		r.Field(n + 1).AppendNull()
		r.Field(n + 4).(*array.BinaryBuilder).Append(h)
	}
	r.Field(n + 2).(*array.BooleanBuilder).Append(stale)
	if start := it.AtST(); start != 0 {
		r.Field(n + 3).(*array.TimestampBuilder).Append(arrow.Timestamp(start))
	} else {
		r.Field(n + 3).AppendNull()
	}
	return nil
}

// ParquetFile reads the rows of a Parquet file as series.
//
// Columns mean what they are called: time, value, __name__, and those of the node's own files. Of others, texts are
// labels; numbers are metrics, or labels where there is a column value.
type ParquetFile struct {
	file    *file.Reader
	batches pqarrow.RecordReader
	row     int
	metric  string

	time, value, stale, start, histogram, name, more int // Columns; -1 is none.
	labels, metrics                                  []int
	names                                            []string // Of all columns, as they are meant.

	pending []storage.Series
	err     error
}

// OpenParquet opens a file. called has other names for columns: ts → time. metric is the name of what is in the column
// value, where no column has it.
func OpenParquet(ctx context.Context, name string, called map[string]string, metric string) (_ *ParquetFile, err error) {
	p := &ParquetFile{metric: metric}
	if p.file, err = file.OpenParquetFile(name, false); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, p.file.Close())
		}
	}()
	r, err := pqarrow.NewFileReader(p.file, pqarrow.ArrowReadProperties{BatchSize: rowsAtOnce}, memory.DefaultAllocator)
	if err != nil {
		return nil, err
	}
	schema, err := r.Schema()
	if err != nil {
		return nil, err
	}
	if err := p.columns(schema, called); err != nil {
		return nil, err
	}
	p.batches, err = r.GetRecordReader(ctx, nil, nil)
	return p, err
}

func (p *ParquetFile) columns(schema *arrow.Schema, called map[string]string) error {
	for _, f := range schema.Fields() {
		name := f.Name
		if other, found := called[name]; found {
			name = other
		}
		p.names = append(p.names, name)
	}
	for column := range called {
		if !schema.HasField(column) {
			return fmt.Errorf("column %q not found; available columns: %s", column, strings.Join(p.names, ", "))
		}
	}
	find := func(name string) int { return slices.Index(p.names, name) }
	p.time, p.value, p.stale, p.start, p.histogram, p.name, p.more = find(timeColumn), find(valueColumn), find(staleColumn), find(startColumn), find(histogramColumn), find(labels.MetricName), find(moreLabelsColumn)
	if p.time < 0 {
		return fmt.Errorf("no time column: rename one with --column, e.g. --column=ts=time; available columns: %s", strings.Join(p.names, ", "))
	}
	for i, f := range schema.Fields() {
		if slices.Contains([]int{p.time, p.value, p.start, p.histogram, p.name, p.more}, i) || strings.HasPrefix(p.names[i], "__") {
			continue
		}
		switch t := f.Type.ID(); {
		case p.value < 0 && (arrow.IsInteger(t) || arrow.IsFloating(t) || arrow.IsDecimal(t)):
			p.metrics = append(p.metrics, i)
		case t == arrow.LIST || t == arrow.MAP || t == arrow.STRUCT:
		default:
			p.labels = append(p.labels, i)
			if name := strings.TrimPrefix(p.names[i], "label_"); name == timeColumn || name == valueColumn {
				p.names[i] = name
			}
			if p.more >= 0 { // A file of a node, which marks capital letters where others differ by them alone.
				p.names[i] = strings.ReplaceAll(p.names[i], "^", "")
			}
		}
	}
	switch {
	case p.value < 0 && len(p.metrics) == 0:
		return errors.New("no numeric column to import as values")
	case p.value >= 0 && p.name < 0 && p.metric == "":
		return errors.New("no metric name: set --metric, or rename a column to __name__, e.g. --column=measurement=__name__")
	}
	return nil
}

// Rows is how many there are.
func (p *ParquetFile) Rows() int64 { return p.file.NumRows() }

// Next implements storage.SeriesSet. Rows of one series that follow each other come together.
func (p *ParquetFile) Next() bool {
	if len(p.pending) > 0 {
		p.pending = p.pending[1:]
	}
	for len(p.pending) == 0 && p.err == nil {
		if !p.batches.Next() {
			if err := p.batches.Err(); err != nil && !errors.Is(err, io.EOF) {
				p.err = err
			}
			return false
		}
		p.pending, p.err = p.series(p.batches.RecordBatch())
	}
	return p.err == nil
}

// At implements storage.SeriesSet.
func (p *ParquetFile) At() storage.Series { return p.pending[0] }

// Err implements storage.SeriesSet.
func (p *ParquetFile) Err() error { return p.err }

// Warnings implements storage.SeriesSet.
func (p *ParquetFile) Warnings() annotations.Annotations { return nil }

// Close closes the file.
func (p *ParquetFile) Close() error {
	p.batches.Release()
	return p.file.Close()
}

// series makes series of a batch.
func (p *ParquetFile) series(batch arrow.RecordBatch) (all []storage.Series, err error) {
	wanted := p.metrics
	if p.value >= 0 {
		wanted = []int{p.value}
	}
	for _, column := range wanted {
		var before []string
		var ls labels.Labels
		var list []chunks.Sample
		add := func() {
			if len(list) > 0 {
				all = append(all, storage.NewListSeries(ls, list))
			}
			list = nil
		}
		for row := range int(batch.NumRows()) {
			s, there, err := p.sample(batch, column, row)
			if err != nil {
				return nil, fmt.Errorf("row %d: %w", p.row+row+1, err)
			}
			if !there {
				continue
			}
			if texts := p.texts(batch, column, row); !slices.Equal(texts, before) || before == nil {
				add()
				before, ls = texts, labels.FromStrings(texts...)
			}
			list = append(list, s)
		}
		add()
	}
	p.row += int(batch.NumRows())
	return all, nil
}

// texts are the names and values of a row's labels.
func (p *ParquetFile) texts(batch arrow.RecordBatch, column, row int) []string {
	metric := p.metric
	if column != p.value {
		metric = p.names[column]
	} else if p.name >= 0 {
		metric = text(batch.Column(p.name), row)
	}
	all := append(make([]string, 0, 2*len(p.labels)+2), labels.MetricName, metric)
	for _, i := range p.labels {
		if v := text(batch.Column(i), row); v != "" {
			all = append(all, p.names[i], v)
		}
	}
	if p.more >= 0 {
		if m, ok := batch.Column(p.more).(*array.Map); ok {
			from, to := m.ValueOffsets(row)
			for i := from; i < to; i++ {
				all = append(all, text(m.Keys(), int(i)), text(m.Items(), int(i)))
			}
		}
	}
	return all
}

func text(a arrow.Array, row int) string {
	if a.IsNull(row) {
		return ""
	}
	switch a := a.(type) {
	case *array.String:
		return a.Value(row)
	case *array.Binary:
		return string(a.Value(row))
	case *array.Dictionary:
		return text(a.Dictionary(), a.GetValueIndex(row))
	}
	return a.ValueStr(row)
}

func (p *ParquetFile) sample(batch arrow.RecordBatch, column, row int) (s parquetSample, there bool, err error) {
	if s.t, err = instant(batch.Column(p.time), row); err != nil {
		return s, false, fmt.Errorf("time column: %w", err)
	}
	if p.start >= 0 && !batch.Column(p.start).IsNull(row) {
		if s.start, err = instant(batch.Column(p.start), row); err != nil {
			return s, false, err
		}
	}
	if p.histogram >= 0 && !batch.Column(p.histogram).IsNull(row) {
		if a, ok := batch.Column(p.histogram).(*array.Binary); ok {
			h, err := encoding.ParseHistogram(a.Value(row), s.t, s.start)
			s.h, s.fh = h.H, h.FH
			return s, true, err
		}
	}
	if p.stale >= 0 && text(batch.Column(p.stale), row) == "true" {
		s.v = math.Float64frombits(value.StaleNaN)
		return s, true, nil
	}
	s.v, there, err = number(batch.Column(column), row)
	return s, there, err
}

// instant is a time in milliseconds. Numbers without a unit tell it by their size.
func instant(a arrow.Array, row int) (int64, error) {
	switch a := a.(type) {
	case *array.Timestamp:
		if !a.IsNull(row) {
			return a.Value(row).ToTime(a.DataType().(*arrow.TimestampType).Unit).UnixMilli(), nil
		}
	case *array.Date32:
		if !a.IsNull(row) {
			return a.Value(row).ToTime().UnixMilli(), nil
		}
	default:
		if n, there, err := number(a, row); err == nil && there && math.Abs(n) < 1e19 { // Not NaN, infinite or beyond nanoseconds.
			for n *= 1000; math.Abs(n) >= 1e14; {
				n /= 1000
			}
			return int64(math.Round(n)), nil
		}
	}
	return 0, fmt.Errorf("invalid timestamp %.40q", a.ValueStr(row))
}

func number(a arrow.Array, row int) (v float64, there bool, err error) {
	if a.IsNull(row) {
		return 0, false, nil
	}
	switch a := a.(type) {
	case *array.Float64:
		return a.Value(row), true, nil
	case *array.Float32:
		return float64(a.Value(row)), true, nil
	case *array.Int64:
		return float64(a.Value(row)), true, nil
	case *array.Int32:
		return float64(a.Value(row)), true, nil
	}
	if _, err := fmt.Sscanf(a.ValueStr(row), "%g", &v); err != nil {
		return 0, false, fmt.Errorf("invalid number %.40q", a.ValueStr(row))
	}
	return v, true, nil
}

// parquetSample is a chunks.Sample.
type parquetSample struct {
	t, start int64
	v        float64
	h        *histogram.Histogram
	fh       *histogram.FloatHistogram
}

func (s parquetSample) T() int64                      { return s.t }
func (s parquetSample) ST() int64                     { return s.start }
func (s parquetSample) F() float64                    { return s.v }
func (s parquetSample) H() *histogram.Histogram       { return s.h }
func (s parquetSample) FH() *histogram.FloatHistogram { return s.fh }
func (s parquetSample) Copy() chunks.Sample           { return s }

func (s parquetSample) Type() chunkenc.ValueType {
	switch {
	case s.h != nil:
		return chunkenc.ValHistogram
	case s.fh != nil:
		return chunkenc.ValFloatHistogram
	}
	return chunkenc.ValFloat
}
