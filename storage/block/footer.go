package block

import (
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go/deprecated"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	"github.com/parquet-go/parquet-go/format"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// LatestFormat is the highest file format version that this package reads. A file has the version of its series index.
const LatestFormat = splitIcebergIndexVersion

// labelOfColumn and the name of a column is the key of the label, where the names differ.
const labelOfColumn = "herringbone.label."

const createdBy = "herringbone version 1.0.0 (build 1)"

// writeTail writes what follows the row groups: Parquet's page index, the parts of a split series index, and the tail.
func (w *fileWriter) writeTail() error {
	if err := w.writePageIndexes(); err != nil {
		return fmt.Errorf("write page index: %w", err)
	}
	var index []byte
	split := w.index.splits(w.opts.BlockSeries)
	if split {
		var err error
		if index, err = w.index.writeSplit(w.out, w.press, w.opts.BlockSeries); err != nil {
			return fmt.Errorf("write series index: %w", err)
		}
	} else {
		index = w.index.AppendBlob(nil, w.press)
	}
	w.meta.Tail = w.out.size
	footer, err := w.press.Encode(w.fileMetaData(index[magicLen], len(index)))
	if err != nil {
		return fmt.Errorf("encode footer: %w", err)
	}
	footer = append(binary.LittleEndian.AppendUint32(footer, uint32(len(footer))), parquetMagic...)
	if split {
		index = binary.LittleEndian.AppendUint32(index, crc32.Checksum(footer, encoding.Castagnoli))
	} else {
		index = w.index.AppendPresence(index, w.press)
	}
	w.out.beginTail()
	if _, err := w.out.Write(append(index, footer...)); err != nil {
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

func (w *fileWriter) fileMetaData(version byte, indexSize int) *format.FileMetaData {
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
	number("format", int64(version))
	m.KeyValueMetadata = append(m.KeyValueMetadata, format.KeyValue{Key: "herringbone.writer", Value: w.opts.Writer})
	number("level", int64(w.opts.Level))
	number("sequence", w.opts.Sequence)
	number("min_time", w.meta.MinT)
	number("max_time", w.meta.MaxT)
	number("rows", w.meta.Rows)
	number("series", w.meta.Series)
	number("index_offset", w.meta.Tail)
	number("index_length", int64(indexSize))
	if w.opts.Flushed || w.opts.CatalogVersion > 0 {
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
func (f *File) Metrics(ctx context.Context) ([]Metric, error) {
	s := (&Reader{*f}).Scan(minTime, maxTime)
	defer s.Close()
	var out []Metric
	var samples series.Samples
	var previous Entry
	c := f.Cursor(ctx)
	for c.Next() {
		e := c.Entry()
		x, i := e.index, int(e.at)
		name := x.symbols[x.values[int(x.firstVal[i])+x.nameAt(x.shape[i])]]
		if len(out) == 0 || out[len(out)-1].Name != name {
			out, previous = append(out, Metric{Name: strings.Clone(name)}), Entry{}
		}
		m := &out[len(out)-1]
		if previous.index != x || x.shape[previous.at] != x.shape[i] {
			x.eachName([]int32{e.at}, m.addLabel)
		}
		previous = e
		if err := m.findKinds(s, e.Ref(), &samples); err != nil {
			return nil, err
		}
	}
	return out, c.Err()
}

func (m *Metric) addLabel(name string) {
	if at, found := slices.BinarySearch(m.Labels, name); !found && name != labels.MetricName {
		m.Labels = slices.Insert(m.Labels, at, strings.Clone(name))
	}
}

// findKinds reads a series if its pages have histograms or start timestamps, and m is not known to have them yet.
func (m *Metric) findKinds(s *Scan, ref Ref, samples *series.Samples) error {
	histograms, starts := ref.index().KindsAt(ref.FirstRow, ref.FirstRow+ref.Rows)
	if (!histograms || m.Histograms) && (!starts || m.Starts) {
		return nil
	}
	samples.Reset()
	if err := s.Read(ref, samples); err != nil {
		return err
	}
	for k := range samples.Len() {
		m.Histograms = m.Histograms || samples.IsHistogram(k)
		m.Starts = m.Starts || samples.StartAt(k) != 0
	}
	return nil
}
