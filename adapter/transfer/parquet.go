package transfer

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/bitutil"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"

	"herringbone/sql/format"
)

// Columns that the node's own files have beside the labels, time and value; see storage/block/FORMAT.md.
const (
	moreLabelsColumn = "__labels__"
	staleColumn      = "__stale__"
	startColumn      = "__start_time__"
	histogramColumn  = "__histogram__"
)

// A row group is held in memory until it has this many rows, or this many bytes of labels and histograms.
const rowGroupRows, rowGroupBytes = 128 << 10, 32 << 20

// Parquet writes a row a sample, with the columns of the node's own files.
func (e *Export) Parquet(ctx context.Context, to io.Writer) (c Count, err error) {
	names, err := e.labelNames(ctx)
	if err != nil {
		return c, err
	}
	rows, err := newParquetRows(to, slices.DeleteFunc(names, needsMap))
	if err != nil {
		return c, err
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
		rows.beginSeries(s.Labels())
		c.Series++
		it = s.Iterator(it)
		for kind := it.Next(); kind != chunkenc.ValNone; kind = it.Next() {
			c.Samples++
			if err := rows.add(kind, it); err != nil {
				return c, err
			}
		}
		if it.Err() != nil {
			return c, it.Err()
		}
	}
	if found.Err() != nil {
		return c, found.Err()
	}
	return c, errors.Join(rows.writeGroup(), rows.w.Close())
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

var instant = &arrow.TimestampType{Unit: arrow.Millisecond, TimeZone: "UTC"}

// parquetSchema has a column for each label, and then those of parquetRows.sampleColumns.
func parquetSchema(names []string) *arrow.Schema {
	fields := make([]arrow.Field, 0, len(names)+6)
	for _, name := range names {
		if name == timeColumn || name == valueColumn {
			name = "label_" + name
		}
		fields = append(fields, arrow.Field{Name: name, Type: arrow.BinaryTypes.String, Nullable: true})
	}
	fields = append(fields, arrow.Field{Name: timeColumn, Type: instant}, arrow.Field{Name: valueColumn, Type: arrow.PrimitiveTypes.Float64, Nullable: true},
		arrow.Field{Name: staleColumn, Type: arrow.FixedWidthTypes.Boolean}, arrow.Field{Name: startColumn, Type: instant, Nullable: true}, arrow.Field{Name: histogramColumn, Type: arrow.BinaryTypes.Binary, Nullable: true})
	fields = append(fields, arrow.Field{Name: moreLabelsColumn, Type: arrow.MapOf(arrow.BinaryTypes.String, arrow.BinaryTypes.String)})
	return arrow.NewSchema(fields, nil)
}

// parquetRows collects and writes row groups.
type parquetRows struct {
	w     *pqarrow.FileWriter
	names []string // Of the labels that have a column.

	// The current series, as splitLabels returns it, and its first row that does not have these labels yet.
	texts      []string
	more       []labels.Label
	unlabelled int

	labels     []format.Runs
	moreLabels *array.MapBuilder
	times      []arrow.Timestamp
	values     []float64
	starts     []arrow.Timestamp
	offsets    []int32 // Into histograms. It has one more element than there are rows.
	histograms []byte
	labelBytes int
}

func newParquetRows(to io.Writer, names []string) (*parquetRows, error) {
	properties := parquet.NewWriterProperties(parquet.WithCompression(compress.Codecs.Zstd),
		parquet.WithDictionaryFor(valueColumn, false), // One would have a single NaN.
		parquet.WithDictionaryFor(timeColumn, false), parquet.WithEncodingFor(timeColumn, parquet.Encodings.DeltaBinaryPacked),
		// Statistics make the writer hash every row of a label. Rows are sorted by series, so few others would exclude a row group.
		parquet.WithStats(false), parquet.WithStatsFor(labels.MetricName, true), parquet.WithStatsFor(timeColumn, true), parquet.WithStatsFor(valueColumn, true))
	w, err := pqarrow.NewFileWriter(parquetSchema(names), struct{ io.Writer }{to}, properties, pqarrow.DefaultWriterProps())
	return &parquetRows{
		w: w, names: names, labels: make([]format.Runs, len(names)), offsets: []int32{0},
		moreLabels: array.NewMapBuilder(memory.DefaultAllocator, arrow.BinaryTypes.String, arrow.BinaryTypes.String, false),
	}, err
}

func (r *parquetRows) beginSeries(ls labels.Labels) {
	r.addLabels()
	r.texts, r.more = splitLabels(ls, r.names)
	r.labelBytes += int(ls.ByteSize())
}

// add adds a row for the iterator's current sample.
func (r *parquetRows) add(kind chunkenc.ValueType, it chunkenc.Iterator) error {
	var t int64
	var v float64
	if kind == chunkenc.ValFloat {
		t, v = it.At()
	} else {
		t, r.histograms = it.AtT(), appendHistogram(r.histograms, kind, it)
	}
	r.times, r.values = append(r.times, arrow.Timestamp(t)), append(r.values, v)
	r.starts, r.offsets = append(r.starts, arrow.Timestamp(it.AtST())), append(r.offsets, int32(len(r.histograms)))
	for _, l := range r.more { // Each row repeats them.
		r.labelBytes += len(l.Name) + len(l.Value)
	}
	if len(r.times) < rowGroupRows && r.labelBytes+len(r.histograms) < rowGroupBytes {
		return nil
	}
	return r.writeGroup()
}

// addLabels gives the labels of the current series to the rows that have been added since the last call.
func (r *parquetRows) addLabels() {
	rows := len(r.times) - r.unlabelled
	if rows == 0 {
		return
	}
	r.unlabelled = len(r.times)
	for i, text := range r.texts {
		if text != "" {
			r.labels[i].Append(text, rows)
		} else {
			r.labels[i].AppendNulls(rows)
		}
	}
	for range rows {
		r.moreLabels.Append(true)
		for _, l := range r.more {
			r.moreLabels.KeyBuilder().(*array.StringBuilder).Append(l.Name)
			r.moreLabels.ItemBuilder().(*array.StringBuilder).Append(l.Value)
		}
	}
}

// writeGroup writes the collected rows, if there are any. Only one label column at a time is expanded to an element per row.
func (r *parquetRows) writeGroup() error {
	if len(r.times) == 0 {
		return nil
	}
	r.addLabels()
	r.w.NewRowGroup()
	for i := range r.labels {
		if err := r.w.WriteColumnData(r.labels[i].Array()); err != nil {
			return err
		}
	}
	for _, column := range r.sampleColumns() {
		if err := r.w.WriteColumnData(column); err != nil {
			return err
		}
	}
	clear(r.labels)
	r.times, r.values, r.starts, r.offsets = r.times[:0], r.values[:0], r.starts[:0], r.offsets[:1]
	r.histograms, r.unlabelled, r.labelBytes = r.histograms[:0], 0, 0
	return nil
}

// sampleColumns returns the columns that follow the labels.
func (r *parquetRows) sampleColumns() []arrow.Array {
	rows := len(r.times)
	bitmap := func(isSet func(row int) bool) []byte {
		bits := make([]byte, bitutil.BytesForBits(int64(rows)))
		for row := range rows {
			if isSet(row) {
				bitutil.SetBit(bits, row)
			}
		}
		return bits
	}
	column := func(kind arrow.DataType, valid []byte, data ...[]byte) arrow.Array {
		buffers, nulls := []*memory.Buffer{nil}, 0
		if valid != nil {
			buffers[0], nulls = memory.NewBufferBytes(valid), rows-bitutil.CountSetBits(valid, 0, rows)
		}
		for _, b := range data {
			buffers = append(buffers, memory.NewBufferBytes(b))
		}
		return array.MakeFromData(array.NewData(kind, rows, buffers, nil, nulls, 0))
	}
	isHistogram := func(row int) bool { return r.offsets[row+1] > r.offsets[row] } // No histogram has an empty encoding.
	return []arrow.Array{
		column(instant, nil, arrow.GetBytes(r.times)),
		column(arrow.PrimitiveTypes.Float64, bitmap(func(row int) bool { return !isHistogram(row) }), arrow.GetBytes(r.values)),
		column(arrow.FixedWidthTypes.Boolean, nil, bitmap(func(row int) bool { return value.IsStaleNaN(r.values[row]) })),
		column(instant, bitmap(func(row int) bool { return r.starts[row] != 0 }), arrow.GetBytes(r.starts)),
		column(arrow.BinaryTypes.Binary, bitmap(isHistogram), arrow.GetBytes(r.offsets), r.histograms),
		r.moreLabels.NewArray(),
	}
}
