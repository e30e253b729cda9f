package sql

import (
	"io"
	"math"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/prometheus/prometheus/model/histogram"

	"herringbone/sql/plan"
)

// promTable turns the result of a PromQL query into the rows of a table function.
type promTable interface {
	// add adds the rows for one point of the series with this index. h is nil unless the point is a native histogram.
	add(series, t int64, v float64, h *histogram.FloatHistogram) error
	// write writes the rows in Arrow format, with the index of each series instead of its labels.
	write(io.Writer) error
	// columns lists the function's columns after time.
	columns() string
}

// pointTable is the result of promql().
type pointTable struct {
	query      *query
	chunks     []pointChunk
	rows       int
	histograms bool // Without any, the columns count and sum are not sent. They would be two fifths of the table.
	nanIsNull  bool
}

// pointChunk has up to promChunk points, by column.
type pointChunk struct {
	series      []int64
	times       []arrow.Timestamp
	values      []float64 // The count of a histogram.
	sums        []float64
	isFloat     []bool
	isHistogram []bool
}

func (table *pointTable) columns() string {
	if table.histograms {
		return "value, labels, count, sum"
	}
	return "value, labels, NULL::DOUBLE AS count, NULL::DOUBLE AS sum"
}

func (table *pointTable) add(series, t int64, v float64, h *histogram.FloatHistogram) error {
	if err := table.query.reservePromRow(table.rows); err != nil {
		return err
	}
	if table.rows%promChunk == 0 {
		table.chunks = append(table.chunks, pointChunk{
			series: make([]int64, 0, promChunk), times: make([]arrow.Timestamp, 0, promChunk),
			values: make([]float64, 0, promChunk), sums: make([]float64, 0, promChunk),
			isFloat: make([]bool, 0, promChunk), isHistogram: make([]bool, 0, promChunk),
		})
	}
	table.rows++
	var sum float64
	if h != nil {
		v, sum, table.histograms = h.Count, h.Sum, true
	}
	b := &table.chunks[len(table.chunks)-1]
	b.series, b.times = append(b.series, series), append(b.times, arrow.Timestamp(t))
	b.values, b.sums = append(b.values, v), append(b.sums, sum)
	isNull := table.nanIsNull && math.IsNaN(v)
	b.isFloat, b.isHistogram = append(b.isFloat, h == nil && !isNull), append(b.isHistogram, h != nil)
	return nil
}

func (table *pointTable) write(w io.Writer) error {
	type column = plan.ArrowColumn[pointChunk]
	floats := func(name string, of func(pointChunk) (values []float64, valid []bool)) column {
		return column{Name: name, Type: arrow.PrimitiveTypes.Float64, Append: func(b array.Builder, p pointChunk) {
			b.(*array.Float64Builder).AppendValues(of(p))
		}}
	}
	columns := []column{
		{Name: "series", Type: arrow.PrimitiveTypes.Int64, Append: func(b array.Builder, p pointChunk) {
			b.(*array.Int64Builder).AppendValues(p.series, nil)
		}},
		{Name: "time", Type: arrow.FixedWidthTypes.Timestamp_ms, Append: func(b array.Builder, p pointChunk) {
			b.(*array.TimestampBuilder).AppendValues(p.times, nil)
		}},
		floats("value", func(p pointChunk) ([]float64, []bool) { return p.values, p.isFloat }),
	}
	if table.histograms {
		columns = append(columns,
			floats("count", func(p pointChunk) ([]float64, []bool) { return p.values, p.isHistogram }),
			floats("sum", func(p pointChunk) ([]float64, []bool) { return p.sums, p.isHistogram }))
	}
	return plan.WriteChunks(w, columns, table.chunks, promChunk)
}

// bucketTable is the result of promql_buckets(). It has the same buckets as a response of the Prometheus HTTP API.
type bucketTable struct {
	query *query
	rows  []promBucket
}

type promBucket struct {
	series, time        int64
	lower, upper, count float64
}

func (*bucketTable) columns() string { return "labels, lower, upper, count" }

func (table *bucketTable) add(series, t int64, _ float64, h *histogram.FloatHistogram) error {
	if h == nil {
		return nil
	}
	for it := h.AllBucketIterator(); it.Next(); {
		b := it.At()
		if b.Count == 0 { // Whether an empty bucket is stored depends on the sender.
			continue
		}
		if err := table.query.reservePromRow(len(table.rows)); err != nil {
			return err
		}
		table.rows = append(table.rows, promBucket{series: series, time: t, lower: b.Lower, upper: b.Upper, count: b.Count})
	}
	return nil
}

func (table *bucketTable) write(w io.Writer) error {
	return plan.WriteRows(w, []plan.ArrowColumn[promBucket]{
		plan.IntColumn("series", func(b promBucket) int64 { return b.series }),
		plan.MillisColumn("time", func(b promBucket) int64 { return b.time }),
		plan.FloatColumn("lower", func(b promBucket) float64 { return b.lower }),
		plan.FloatColumn("upper", func(b promBucket) float64 { return b.upper }),
		plan.FloatColumn("count", func(b promBucket) float64 { return b.count }),
	}, table.rows)
}
