package sql

import (
	"context"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// PromQL evaluates a range query within the admission that ctx already has. It calls each for every point, series by
// series. h is nil unless the point is a native histogram.
type PromQL func(ctx context.Context, tenant series.Tenant, expr string, start, end time.Time, step time.Duration,
	each func(ls labels.Labels, t int64, v float64, h *histogram.FloatHistogram) error) error

// maxSteps is the limit of Prometheus' query_range endpoint.
const maxSteps = 11_000

// promPoint is one row of promql(), with the index of its series.
type promPoint struct {
	series, time int64
	value, sum   float64 // value is the count of a histogram.
	histogram    bool
}

// Points are reserved in chunks. A point's bytes allow for the growth of the slice.
const (
	promChunk      = 4096
	promPointBytes = 100
)

// loadPromQL creates the table of each promql call. It runs before anything else reserves memory, because the PromQL
// engine releases all of the query's reservation except for its result.
func (q *query) loadPromQL() error {
	for _, call := range q.statement.PromQL {
		var sets []labels.Labels
		var points []promPoint
		if !q.statement.Describe {
			var err error
			if sets, points, err = q.evaluate(call); err != nil {
				return err
			}
		}
		if err := q.loadPoints(call.Table, sets, points); err != nil {
			return fmt.Errorf("load the result of promql: %w", err)
		}
		q.memory.Settle(0)
	}
	return nil
}

func (q *query) evaluate(call *syntax.PromQL) (sets []labels.Labels, points []promPoint, err error) {
	start, end, step, ok := call.Range()
	invalid := func(format string, args ...any) error {
		return q.placed(syntax.ErrorAt(call.Position, "promql: "+format, args...))
	}
	const limit = math.MaxInt64 / 1000 // In microseconds. The PromQL engine converts times to int64 nanoseconds.
	switch {
	case q.engine.opts.PromQL == nil:
		return nil, nil, invalid("not available")
	case !ok || start < -limit || end > limit:
		return nil, nil, invalid("start and end must be finite timestamps in the years 1678 to 2261, and step an interval such as '1m'")
	case end < start:
		return nil, nil, invalid("end must not be before start")
	case step < 1000 || step > limit:
		return nil, nil, invalid("step must be between 1 millisecond and 290 years")
	case (end-start)/step > maxSteps:
		return nil, nil, invalid("the range has more than %d steps; use a larger step", maxSteps)
	}
	each := func(ls labels.Labels, t int64, v float64, h *histogram.FloatHistogram) error {
		if len(sets) == 0 || !labels.Equal(ls, sets[len(sets)-1]) {
			sets = append(sets, ls)
		}
		if len(points)%promChunk == 0 {
			if err := q.memory.Grow(q.ctx, promChunk*promPointBytes); err != nil {
				return err
			}
		}
		p := promPoint{series: int64(len(sets) - 1), time: t, value: v}
		if h != nil {
			p.value, p.sum, p.histogram = h.Count, h.Sum, true
		}
		points = append(points, p)
		return nil
	}
	err = q.engine.opts.PromQL(q.ctx, q.tenant, call.Expr, time.UnixMicro(start), time.UnixMicro(end), time.Duration(step)*time.Microsecond, each)
	if err != nil {
		return nil, nil, fmt.Errorf("promql: %w", err)
	}
	return sets, points, nil
}

// loadPoints creates a view that joins the points with their labels, so that each label set is sent only once.
func (q *query) loadPoints(view string, sets []labels.Labels, points []promPoint) error {
	float := func(name string, histogram bool, of func(promPoint) float64) plan.ArrowColumn[promPoint] {
		return plan.ArrowColumn[promPoint]{Name: name, Type: arrow.PrimitiveTypes.Float64, Append: func(b array.Builder, p promPoint) {
			if p.histogram == histogram {
				b.(*array.Float64Builder).Append(of(p))
			} else {
				b.AppendNull()
			}
		}}
	}
	err := q.session.Load(q.ctx, view+"_points", func(w io.Writer) error {
		return plan.WriteRows(w, []plan.ArrowColumn[promPoint]{
			plan.IntColumn("series", func(p promPoint) int64 { return p.series }),
			plan.MillisColumn("time", func(p promPoint) int64 { return p.time }),
			float("value", false, func(p promPoint) float64 { return p.value }),
			float("count", true, func(p promPoint) float64 { return p.value }),
			float("sum", true, func(p promPoint) float64 { return p.sum }),
		}, points)
	})
	if err != nil {
		return err
	}
	ids := make([]int64, len(sets))
	for i := range ids {
		ids[i] = int64(i)
	}
	err = q.session.Load(q.ctx, view+"_series", func(w io.Writer) error {
		return plan.WriteRows(w, []plan.ArrowColumn[int64]{
			plan.IntColumn("series", func(id int64) int64 { return id }),
			plan.MapColumn("labels", func(id int64, add func(k, v string)) { sets[id].Range(func(l labels.Label) { add(l.Name, l.Value) }) }),
		}, ids)
	})
	if err != nil {
		return err
	}
	return q.session.Exec(q.ctx, fmt.Sprintf(
		`CREATE VIEW %[1]s AS SELECT time::TIMESTAMPTZ AS time, value, labels, count, sum FROM %[1]s_points JOIN %[1]s_series USING (series)`, view))
}
