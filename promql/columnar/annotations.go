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

// This file has the annotations that ordinary panels get on every refresh, and that must therefore not prevent caching.
// The warning about sorting follows from the request. Two infos are recorded with their steps, so they can be cut and joined
// like a result. All get their positions last, because requests that share a cache entry may differ in white space.

// infoKey identifies the call and the metric that an info is about.
type infoKey struct {
	Call       int // In the order of eachCall.
	Name, Type string
}

func (k infoKey) bytes() int { return rowBytes + len(k.Name) + len(k.Type) }

// Infos are the annotations that are recorded by step. The zero value has none.
type Infos struct {
	// NonCounters has the steps at which rate or increase had a result for a metric that does not look like a counter.
	// A range ends at the step after its last, so that adjacent ranges merge.
	NonCounters map[infoKey][]series.TimeRange
	// Corrections has the steps at which histogram_quantile found non-monotonic buckets, in order.
	Corrections map[infoKey][]correction
}

// Append adds what other has for the steps from first up to, but not including, end. They must follow the steps in i.
func (i *Infos) Append(other Infos, first, end int64) {
	if i.NonCounters == nil {
		i.NonCounters = map[infoKey][]series.TimeRange{}
	}
	if i.Corrections == nil {
		i.Corrections = map[infoKey][]correction{}
	}
	for key, ranges := range other.NonCounters {
		list := i.NonCounters[key]
		for _, r := range ranges {
			if r.MinT < end && r.MaxT > first {
				list = append(list, series.TimeRange{MinT: max(r.MinT, first), MaxT: min(r.MaxT, end)})
			}
		}
		if len(list) > 0 {
			i.NonCounters[key] = series.Union(list)
		}
	}
	for key, corrections := range other.Corrections {
		for _, c := range corrections {
			if first <= c.Time && c.Time < end {
				i.Corrections[key] = append(i.Corrections[key], c)
			}
		}
	}
}

// Bytes estimates the memory of i.
func (i *Infos) Bytes() (n int64) {
	for key, ranges := range i.NonCounters {
		n += int64(key.bytes() + 16*cap(ranges))
	}
	for key, corrections := range i.Corrections {
		n += int64(key.bytes() + correctionBytes*cap(corrections))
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
		for key := range a.Infos.NonCounters {
			if key.Call == number {
				metric := labels.FromStrings(model.MetricNameLabel, key.Name, model.MetricTypeLabel, key.Type)
				all.Add(queryable.Doubt(metric, q.Options.TypedMetrics, asSelector(call, 0).Args[0].PositionRange()))
			}
		}
		for key, corrections := range a.Infos.Corrections {
			if key.Call == number {
				all.Merge(correctionInfo(call, key.Name, corrections, g))
			}
		}
		number++
	})
	return all
}

// eachCall visits all calls with their steps, in the order in which the Prometheus engine finishes them. That order
// determines which position equal annotations get.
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
	key := infoKey{Call: c.number, Name: r.Metric.Get(model.MetricNameLabel)}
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
func (e *Evaluator) foundNonCounters() map[infoKey][]series.TimeRange {
	found := map[infoKey][]series.TimeRange{}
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
