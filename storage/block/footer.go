package block

import (
	"encoding/binary"
	"fmt"
	"strconv"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"

	"herringbone/storage/series"
)

// formatVersion is the version of the file format that this package writes, unless Options.Iceberg is set.
const formatVersion = 2

// labelOfColumn and the name of a column is the key of the label, where the names differ.
const labelOfColumn = "herringbone.label."

const createdBy = "herringbone version 1.0.0 (build 1)"

// writeTail writes what follows the row groups: Parquet's page index, then the
// tail, which is the indexes of series and the footer.
func (w *fileWriter) writeTail() error {
	if err := w.writePageIndexes(); err != nil {
		return fmt.Errorf("write page index: %w", err)
	}
	w.meta.Tail = w.out.size
	w.out.beginTail()
	blob := w.index.AppendBlob(nil, w.press)
	if _, err := w.out.Write(blob); err != nil {
		return fmt.Errorf("write series index: %w", err)
	}
	if _, err := w.out.Write(w.index.AppendPresence(nil, w.press)); err != nil {
		return fmt.Errorf("write presence index: %w", err)
	}
	footer, err := w.press.Encode(w.fileMetaData(len(blob)))
	if err != nil {
		return fmt.Errorf("encode footer: %w", err)
	}
	footer = binary.LittleEndian.AppendUint32(footer, uint32(len(footer)))
	if _, err := w.out.Write(append(footer, parquetMagic...)); err != nil {
		return fmt.Errorf("write footer: %w", err)
	}
	return nil
}

// maxUnindexedGroups is the number of page groups up to which a file has no page index. In such a file the index would skip
// little, and could be a tenth of the size.
const maxUnindexedGroups = 16

func (w *fileWriter) writePageIndexes() error {
	if len(w.index.Groups) <= maxUnindexedGroups {
		return nil
	}
	for g, indexes := range w.pages {
		for i, x := range indexes {
			if x.Column == nil {
				continue
			}
			c := &w.groups[g].Columns[i]
			c.ColumnIndexOffset = w.out.size
			n, err := w.writeThrift(x.Column)
			if err != nil {
				return err
			}
			c.ColumnIndexLength = n
		}
	}
	for g, indexes := range w.pages {
		for i := range indexes {
			c := &w.groups[g].Columns[i]
			c.OffsetIndexOffset = w.out.size
			n, err := w.writeThrift(&indexes[i].Offsets)
			if err != nil {
				return err
			}
			c.OffsetIndexLength = n
		}
	}
	return nil
}

func (w *fileWriter) writeThrift(v any) (int32, error) {
	b, err := w.press.Encode(v)
	if err != nil {
		return 0, err
	}
	_, err = w.out.Write(b)
	return int32(len(b)), err
}

func (w *fileWriter) fileMetaData(indexSize int) *format.FileMetaData {
	leaves := len(w.chunks())
	m := &format.FileMetaData{
		Version:   1,
		Schema:    w.schema(),
		NumRows:   w.meta.Rows,
		RowGroups: thrift.Slice[format.RowGroup](w.groups),
		CreatedBy: createdBy,
	}
	for range leaves {
		m.ColumnOrders = append(m.ColumnOrders, format.ColumnOrder{Value: new(format.TypeDefinedOrder)})
	}
	number := func(key string, v int64) {
		m.KeyValueMetadata = append(m.KeyValueMetadata, format.KeyValue{Key: "herringbone." + key, Value: strconv.FormatInt(v, 10)})
	}
	if w.opts.Iceberg {
		number("format", IcebergFormat)
	} else {
		number("format", formatVersion)
	}
	m.KeyValueMetadata = append(m.KeyValueMetadata, format.KeyValue{Key: "herringbone.writer", Value: w.opts.Writer})
	number("level", int64(w.opts.Level))
	number("sequence", w.opts.Sequence)
	number("min_time", w.meta.MinT)
	number("max_time", w.meta.MaxT)
	number("rows", w.meta.Rows)
	number("series", w.meta.Series)
	number("index_offset", w.meta.Tail)
	number("index_length", int64(indexSize))
	if w.opts.CatalogVersion > 0 {
		number("catalog_version", w.opts.CatalogVersion)
	}
	if w.resolution > 0 {
		number("resolution", w.resolution)
	}
	for i, label := range w.labelNames {
		if name := w.labels[1+i].Path[0]; name != label {
			m.KeyValueMetadata = append(m.KeyValueMetadata, format.KeyValue{Key: labelOfColumn + name, Value: label})
		}
	}
	return m
}

// schema is the flat list of elements of the file, as Parquet writes a tree: parents first.
func (w *fileWriter) schema() []format.SchemaElement {
	top := int32(len(w.labels) + 1 + len(w.form.Leaves)) // 1 is __labels__.
	elements := []format.SchemaElement{{Name: w.form.Root, NumChildren: thrift.New(top)}}
	for _, c := range w.labels {
		elements = append(elements, c.Element())
	}
	rest := group(labelsColumn, format.Required, 1, new(format.MapType), thrift.New(deprecated.Map))
	if w.opts.Iceberg {
		rest.FieldID = labelsID
	}
	elements = append(elements,
		rest,
		group("key_value", format.Repeated, 2, nil, thrift.Null[deprecated.ConvertedType]{}),
		w.rest.Key.Element(),
		w.rest.Value.Element(),
	)
	for _, c := range w.columns.Chunks() {
		elements = append(elements, c.Element())
	}
	return elements
}

func group(name string, rep format.FieldRepetitionType, children int32, logical format.LogicalTypeValue, converted thrift.Null[deprecated.ConvertedType]) format.SchemaElement {
	return format.SchemaElement{
		Name:           name,
		RepetitionType: thrift.New(rep),
		NumChildren:    thrift.New(children),
		ConvertedType:  converted,
		LogicalType:    format.LogicalType{Value: logical},
	}
}

// Metric is what the series of one metric have between them in a file.
type Metric struct {
	Name       string
	Labels     []string // Sorted, without __name__.
	Histograms bool     // Some sample is a native histogram.
	Starts     bool     // Some sample has a start timestamp.
}

// Metrics returns the metrics of the file, in order of name. It answers from the
// index, but where metrics share pages that have histograms or start timestamps
// it reads as many samples as tell whose they are. A damaged page is a
// corruptError.
func (r *Reader) Metrics() ([]Metric, error) {
	s := r.Scan(minTime, maxTime)
	defer s.Close()
	metrics := r.index.Metrics()
	out := make([]Metric, len(metrics))
	for i, m := range metrics {
		out[i] = Metric{Name: m.Name, Labels: r.index.LabelsOf(m)}
		if err := r.findKinds(s, m, &out[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// findKinds reads series of m that are on pages with histograms or starts, until
// it is known whether m has any.
func (r *Reader) findKinds(s *Scan, m metricSpan, out *Metric) error {
	var samples series.Samples
	for i := m.First; i < m.Last; i++ {
		firstRow, rows, _, _ := r.index.Of(i)
		hist, start := r.index.KindsAt(firstRow, firstRow+rows)
		if (!hist || out.Histograms) && (!start || out.Starts) {
			continue
		}
		samples.Reset()
		if err := s.Read(r.Ref(int32(i)), &samples); err != nil {
			return err
		}
		for k := range samples.Len() {
			out.Histograms = out.Histograms || samples.HistogramAt(k) != nil
			out.Starts = out.Starts || samples.StartAt(k) != 0
		}
	}
	return nil
}
