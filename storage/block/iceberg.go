package block

import (
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// IcebergFormat is the format version of Iceberg-compatible files whose index is not split.
const IcebergFormat = 3

// Field IDs of the columns that sample and aggregate files share. They are stored in files and must never change.
const (
	nameID   = 1
	labelsID = 2
	// LabelsKeyID and LabelsValueID are the field IDs of the key and the value of the __labels__ map.
	LabelsKeyID   = 3
	LabelsValueID = 4
)

// FixedColumn is a column that every Iceberg-compatible file of one kind has.
type FixedColumn struct {
	ID       int32
	Name     string
	Type     string // The name of an Iceberg type. "map" is a map of required strings to required strings.
	Required bool
}

// SampleColumns returns the fixed columns of sample files.
func SampleColumns() []FixedColumn { return samples.fixedColumns() }

// AggregateColumns returns the fixed columns of aggregate files.
func AggregateColumns() []FixedColumn { return Aggregates.fixedColumns() }

func (f *form) fixedColumns() []FixedColumn {
	list := []FixedColumn{{nameID, labels.MetricName, "string", true}, {labelsID, labelsColumn, "map", true}}
	for i, l := range f.Leaves {
		list = append(list, FixedColumn{f.IDs[i], l.Path[0], l.IcebergType(), !l.Optional})
	}
	return list
}

// labelFields returns the label columns of a file. Their IDs are 0 unless the file is Iceberg-compatible.
func labelFields(f *form, o Options) (fields []series.Field) {
	if !o.Iceberg {
		chosen, names := columnNames(f, o)
		for i, label := range chosen {
			fields = append(fields, series.Field{Label: label, Column: names[i]})
		}
		return fields
	}
	used := make(map[string]bool, len(o.Labels))
	for _, label := range o.Labels {
		used[label] = true
	}
	for _, field := range o.Fields {
		if used[field.Label] {
			fields = append(fields, field)
		}
	}
	return fields
}

// useIceberg gives every column its field ID. fields are the label columns.
func (w *fileWriter) useIceberg(fields []series.Field) {
	ids := []int32{nameID}
	for _, f := range fields {
		ids = append(ids, f.ID)
	}
	ids = append(append(ids, LabelsKeyID, LabelsValueID), w.form.IDs...)
	for i, c := range w.chunks() {
		c.Leaf = c.ForIceberg(ids[i])
	}
	w.index.micros = true
}

// decodeTimes decodes a page of timestamps into milliseconds.
func (g *Group) decodeTimes(dst []int64, body []byte) error {
	err := encoding.DecodeDelta(dst, body)
	if g.micros {
		encoding.ToMillis(dst)
	}
	return err
}
