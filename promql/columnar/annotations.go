package columnar

import (
	"maps"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/promql/queryable"
	"herringbone/storage/series"
)

// This file has the two annotations that ordinary panels get on every refresh, and that must therefore not prevent caching.
// The warning about sorting follows from the request. The "might not be a counter" info is recorded with its steps, so it can be
// cut and joined like a result. Both get their positions last, because requests that share a cache entry may differ in white space.

// NonCounter is a metric that is used as a counter, but does not look like one.
type NonCounter struct {
	Call       int // The call of rate or increase, in the order of eachCall.
	Name, Type string
}

// NonCounters has the steps at which each such call had a result. A range ends at the step after its last, so that adjacent
// ranges merge.
type NonCounters map[NonCounter][]series.TimeRange

// Add adds what other has for the steps from first up to, but not including, end.
func (c NonCounters) Add(other NonCounters, first, end int64) {
	for key, ranges := range other {
		list := c[key]
		for _, r := range ranges {
			if r.MinT < end && r.MaxT > first {
				list = append(list, series.TimeRange{MinT: max(r.MinT, first), MaxT: min(r.MaxT, end)})
			}
		}
		if len(list) > 0 {
			c[key] = series.Union(list)
		}
	}
}

// Bytes estimates the memory of c.
func (c NonCounters) Bytes() (n int64) {
	for key, ranges := range c {
		n += int64(rowBytes + len(key.Name) + len(key.Type) + 16*cap(ranges))
	}
	return n
}

// Annotations returns all warnings and infos of a, which is the result for the whole of q.
func (a *Answer) Annotations(q *Query) annotations.Annotations {
	all, number := maps.Clone(a.Warnings), 0
	eachCall(q.Statement.Expr, q.grid(), &q.Options, func(call *parser.Call, g Grid) {
		if strings.HasPrefix(call.Func.Name, "sort") && g.Start < g.End {
			all.Add(annotations.NewSortInRangeQueryWarning(call.PositionRange()))
		}
		for key := range a.NonCounters {
			if key.Call == number {
				metric := labels.FromStrings(model.MetricNameLabel, key.Name, model.MetricTypeLabel, key.Type)
				all.Add(queryable.Doubt(metric, q.Options.TypedMetrics, asSelector(call, 0).Args[0].PositionRange()))
			}
		}
		number++
	})
	return all
}

// eachCall visits all calls with their steps, in the order in which the Prometheus engine finishes them. Of equal annotations,
// the last one determines the position.
func eachCall(node parser.Node, g Grid, o *Options, visit func(*parser.Call, Grid)) {
	var first parser.Node
	switch n := node.(type) {
	case *parser.SubqueryExpr:
		g = subqueryGrid(g, n, o)
	case *parser.StepInvariantExpr:
		g = newGrid(g.Start, min(g.Start, g.End), g.Step)
	case *parser.AggregateExpr:
		first = n.Param
	case *parser.Call:
		if at, ok := rangeArgument(n); ok {
			first = n.Args[at]
		}
		defer visit(n, g)
	}
	if first != nil {
		eachCall(first, g, o, visit)
	}
	for child := range parser.ChildrenIter(node) {
		if child != first {
			eachCall(child, g, o, visit)
		}
	}
}

func numberCalls(q *Query) map[*parser.Call]int {
	numbers := map[*parser.Call]int{}
	eachCall(q.Statement.Expr, q.grid(), &q.Options, func(call *parser.Call, _ Grid) { numbers[call] = len(numbers) })
	return numbers
}

// noteNonCounter records the steps of a row of rate or increase, if its metric does not look like a counter.
func (c *calledRows) noteNonCounter(r *Row) error {
	key := NonCounter{Call: c.number, Name: r.Metric.Get(model.MetricNameLabel)}
	if c.Options.TypedMetrics {
		key.Type = r.Metric.Get(model.MetricTypeLabel)
	}
	steps := c.nonCounters[key]
	if steps == nil {
		if queryable.Doubt(r.Metric, c.Options.TypedMetrics, c.call.PositionRange()) == nil {
			return nil
		}
		if err := c.Grow(rowBytes + int64(c.Grid.Steps)); err != nil {
			return err
		}
		key.Name, key.Type = strings.Clone(key.Name), strings.Clone(key.Type) // The cache must not retain all the labels.
		steps = &stepSet{}
		c.nonCounters[key] = steps
	}
	if c.nested {
		c.Totals.NestedInfo = true
	} else {
		steps.add(r, c.Grid)
	}
	return nil
}

// foundNonCounters converts the recorded steps to times.
func (e *Evaluator) foundNonCounters() NonCounters {
	found := NonCounters{}
	for key, steps := range e.nonCounters {
		var ranges []series.TimeRange
		for i := steps.span.first; i < steps.span.end; i++ {
			if !steps.has(i) {
				continue
			}
			if !steps.has(i - 1) {
				ranges = append(ranges, series.TimeRange{MinT: e.Grid.At(i)})
			}
			ranges[len(ranges)-1].MaxT = e.Grid.At(i + 1)
		}
		found[key] = ranges
	}
	return found
}
