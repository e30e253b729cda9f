package sql

import (
	"io"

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
	query *query
	rows  []promPoint
}

type promPoint struct {
	series, time int64
	value, sum   float64 // value is the count of a histogram.
	histogram    bool
}

func (*pointTable) columns() string { return "value, labels, count, sum" }

func (table *pointTable) add(series, t int64, v float64, h *histogram.FloatHistogram) error {
	if err := table.query.reservePromRow(len(table.rows)); err != nil {
		return err
	}
	p := promPoint{series: series, time: t, value: v}
	if h != nil {
		p.value, p.sum, p.histogram = h.Count, h.Sum, true
	}
	table.rows = append(table.rows, p)
	return nil
}

func (table *pointTable) write(w io.Writer) error {
	float := func(name string, histogram bool, of func(promPoint) float64) plan.ArrowColumn[promPoint] {
		return plan.ArrowColumn[promPoint]{Name: name, Type: arrow.PrimitiveTypes.Float64, Append: func(b array.Builder, p promPoint) {
			if p.histogram == histogram {
				b.(*array.Float64Builder).Append(of(p))
			} else {
				b.AppendNull()
			}
		}}
	}
	return plan.WriteRows(w, []plan.ArrowColumn[promPoint]{
		plan.IntColumn("series", func(p promPoint) int64 { return p.series }),
		plan.MillisColumn("time", func(p promPoint) int64 { return p.time }),
		float("value", false, func(p promPoint) float64 { return p.value }),
		float("count", true, func(p promPoint) float64 { return p.value }),
		float("sum", true, func(p promPoint) float64 { return p.sum }),
	}, table.rows)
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
