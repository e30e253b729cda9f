package transfer

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"
	"github.com/apache/arrow-go/v18/parquet"
	"github.com/apache/arrow-go/v18/parquet/compress"
	"github.com/apache/arrow-go/v18/parquet/pqarrow"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
)

// Columns that the node's own files have beside the labels, time and value; see storage/block/FORMAT.md.
const (
	moreLabelsColumn = "__labels__"
	staleColumn      = "__stale__"
	startColumn      = "__start_time__"
	histogramColumn  = "__histogram__"
)

// rowsPerBatch is the number of rows written at a time.
const rowsPerBatch = 32 << 10

// Parquet writes a row a sample, with the columns of the node's own files.
func (e *Export) Parquet(ctx context.Context, to io.Writer) (c Count, err error) {
	names, err := e.labelNames(ctx)
	if err != nil {
		return c, err
	}
	names = slices.DeleteFunc(names, needsMap)
	schema := parquetSchema(names)
	as := parquet.NewWriterProperties(parquet.WithCompression(compress.Codecs.Zstd), parquet.WithMaxRowGroupLength(1<<20),
		parquet.WithDictionaryFor(valueColumn, false)) // One would have a single NaN.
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
			rows.add(texts, more, kind, it)
			if c.Samples++; c.Samples%rowsPerBatch == 0 {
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
func (r parquetRows) add(texts []string, more []labels.Label, kind chunkenc.ValueType, it chunkenc.Iterator) {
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
		r.Field(n + 1).AppendNull()
		r.Field(n + 4).(*array.BinaryBuilder).Append(appendHistogram(nil, kind, it))
	}
	r.Field(n + 2).(*array.BooleanBuilder).Append(stale)
	if start := it.AtST(); start != 0 {
		r.Field(n + 3).(*array.TimestampBuilder).Append(arrow.Timestamp(start))
	} else {
		r.Field(n + 3).AppendNull()
	}
}
