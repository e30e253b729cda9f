package sql

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/sql/duck"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage/series"
)

// PromQL evaluates a range query within the admission that ctx already has. It calls each for every point. h is nil unless
// the point is a native histogram. periods has the length of the period that ends at each step, the first of which is at start.
// monthly says that they follow calendar months.
type PromQL func(ctx context.Context, tenant series.Tenant, expr string, start, end time.Time, periods []time.Duration, monthly bool,
	each func(ls labels.Labels, t int64, v float64, h *histogram.FloatHistogram) error) error

// maxSteps is the limit of Prometheus' query_range endpoint.
const maxSteps = 11_000

// Rows are reserved in chunks. A row's bytes allow for the growth of the slice.
const (
	promChunk    = 4096
	promRowBytes = 100
)

// loadPromQL creates the table of each promql, promql_buckets and series call. It runs before anything else reserves memory,
// because it releases all of the query's reservation once the worker has a table.
func (q *query) loadPromQL() error {
	for _, call := range q.statement.PromQL {
		var err error
		switch call.Function {
		case syntax.PromQLSeries:
			err = q.loadSeries(call)
		case syntax.PromQLBuckets:
			err = q.loadResult(call, &bucketTable{query: q})
		default:
			err = q.loadResult(call, &pointTable{query: q})
		}
		if err != nil {
			return err
		}
		q.memory.Settle(0)
	}
	return nil
}

// loadResult creates the table of a call that evaluates an expression.
func (q *query) loadResult(call *syntax.PromQL, table promTable) (err error) {
	var sets []labels.Labels
	if !q.statement.Describe {
		if sets, err = q.evaluate(call, table); err != nil {
			return err
		}
	}
	labelMap := plan.MapColumn("labels", func(id int64, add func(k, v string)) { sets[id].Range(func(l labels.Label) { add(l.Name, l.Value) }) })
	if err := q.loadPromTable(call.Table, call.Table, table, []plan.ArrowColumn[int64]{labelMap}, len(sets)); err != nil {
		return fmt.Errorf("load the result of %s: %w", call.Function, err)
	}
	return nil
}

// evaluate adds the result of a call to table, and returns the labels of its series.
func (q *query) evaluate(call *syntax.PromQL, table promTable) (sets []labels.Labels, err error) {
	start, end, step, ok := call.Range()
	invalid := func(format string, args ...any) error {
		return q.placed(syntax.ErrorAt(call.Position, call.Function+": "+format, args...))
	}
	const limit = math.MaxInt64 / 1000 // In microseconds. The PromQL engine converts times to int64 nanoseconds.
	switch {
	case q.engine.opts.PromQL == nil:
		return nil, invalid("not available")
	case !ok || start < -limit || end > limit:
		return nil, invalid("start and end must be finite timestamps in the years 1678 to 2261, and step an interval such as '1m'")
	case end < start:
		return nil, invalid("end must not be before start")
	case step < 1000 || step > limit:
		return nil, invalid("step must be between 1 millisecond and 290 years")
	case (end-start)/step > maxSteps:
		return nil, invalid("the range has more than %d steps; use a larger step", maxSteps)
	}
	periods, monthly, err := q.periods(call)
	if d, ok := errors.AsType[*duck.Error](err); ok && d.User() {
		return nil, invalid("invalid step: %s", d.Message)
	} else if err != nil {
		return nil, fmt.Errorf("%s: compute the steps: %w", call.Function, err)
	}
	hasHistograms := false
	current, byHash := 0, map[uint64]int{} // Indexes of sets. A series returns in each run of equal periods.
	each := func(ls labels.Labels, t int64, v float64, h *histogram.FloatHistogram) error {
		if len(sets) == 0 || !labels.Equal(ls, sets[current]) {
			hash := ls.Hash()
			current = byHash[hash]
			if len(sets) == 0 || !labels.Equal(ls, sets[current]) { // After a collision, a set is only stored twice.
				current = len(sets)
				byHash[hash] = current
				sets = append(sets, ls)
			}
		}
		hasHistograms = hasHistograms || h != nil
		return table.add(int64(current), t, v, h)
	}
	err = q.engine.opts.PromQL(q.ctx, q.tenant, call.Expr, time.UnixMicro(start), time.UnixMicro(end), periods, monthly, each)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", call.Function, err)
	}
	if onlyFloats := len(sets) > 0 && !hasHistograms; onlyFloats && call.Function == syntax.PromQLBuckets {
		return nil, invalid("the expression returns no native histograms; use promql() for floats and classic histograms")
	}
	return sets, nil
}

// reservePromRow reserves the memory for one more row in a table that has so many.
func (q *query) reservePromRow(rows int) error {
	if rows%promChunk != 0 {
		return nil
	}
	return q.memory.Grow(q.ctx, promChunk*promRowBytes)
}

// loadPromTable creates a view that joins the rows with their labels, so that each label set is sent only once. The names of its two
// tables start with prefix. labelColumns take the index of a set.
func (q *query) loadPromTable(view, prefix string, table promTable, labelColumns []plan.ArrowColumn[int64], sets int) error {
	err := q.session.Load(q.ctx, prefix+"_points", table.write)
	if err != nil {
		return err
	}
	ids := make([]int64, sets)
	for i := range ids {
		ids[i] = int64(i)
	}
	err = q.session.Load(q.ctx, prefix+"_series", func(w io.Writer) error {
		return plan.WriteRows(w, append(labelColumns, plan.IntColumn("series", func(id int64) int64 { return id })), ids)
	})
	if err != nil {
		return err
	}
	return q.session.Exec(q.ctx, fmt.Sprintf(
		`CREATE VIEW %s AS SELECT time::TIMESTAMPTZ AS time, %s FROM %[3]s_points JOIN %[3]s_series USING (series)`, view, table.columns(), prefix))
}
