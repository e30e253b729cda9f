package queryable

import (
	"slices"
	"sort"
	"sync"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/util/annotations"
)

// This file makes the range functions of the Prometheus engine understand aggregates.
//
// The engine calls a function only for windows that contain a point, but a window can lie between the first and the last
// sample of an aggregate. So the engine evaluates the selector with the range Choice.Reach, and each call is cut back to the
// range that the query asked for.

// RegisterRangeFunctions wraps the range functions of the Prometheus engine, whose table is shared by the whole process.
// It must be called before an engine is created.
var RegisterRangeFunctions = sync.OnceFunc(func() {
	for name, stock := range prom.FunctionCalls {
		f := parser.Functions[name]
		if stock == nil || f == nil || !slices.Contains(f.ArgTypes, parser.ValueTypeMatrix) {
			continue
		}
		at := slices.Index(f.ArgTypes, parser.ValueTypeMatrix)
		prom.FunctionCalls[name] = func(scalars []prom.Vector, m prom.Matrix, args parser.Expressions, enh *prom.EvalNodeHelper) (prom.Vector, annotations.Annotations) {
			if set := bucketSetOf(args[at]); set != nil {
				return set.call.evaluate(stock, scalars, m[0], args, at, enh)
			}
			return stock(scalars, m, args, enh)
		}
	}
})

// bucketSetOf returns the set that a range vector is read from, or nil if it is not read from aggregates.
func bucketSetOf(arg parser.Expr) *bucketSet {
	m, ok := arg.(*parser.MatrixSelector)
	if !ok {
		return nil
	}
	set := m.VectorSelector.(*parser.VectorSelector).UnexpandedSeriesSet
	if wrapper, ok := set.(interface{ Unwrap() storage.SeriesSet }); ok {
		set = wrapper.Unwrap()
	}
	found, _ := set.(*bucketSet)
	return found
}

// rangeCall is the state of one call in a query. The engine evaluates all steps of a series before it reads the next one.
type rangeCall struct {
	choice   *Choice
	function RangeFunction
	window   Window
	placed   bool // The window has been moved for the current series.

	args   parser.Expressions // With the range that the query asked for.
	matrix [1]prom.Series
	starts prom.StartTimestamps
}

// begin starts the next series.
func (c *rangeCall) begin(d *Downsampled) {
	c.window.Reset(d, c.choice)
	c.placed = false
}

// evaluate computes one step. args[at] is the range vector, and wide has its points within Choice.Reach.
func (c *rangeCall) evaluate(stock prom.FunctionCall, scalars []prom.Vector, wide prom.Series, args parser.Expressions, at int, enh *prom.EvalNodeHelper) (prom.Vector, annotations.Annotations) {
	arg := args[at].(*parser.MatrixSelector)
	selector := arg.VectorSelector.(*parser.VectorSelector)
	end := enh.Ts - selector.Offset.Milliseconds()
	if c.placed && selector.Timestamp != nil { // With @, the engine reuses the window of the first step.
		end = c.window.end
	}
	c.placed = true
	start := end - c.choice.Range.Milliseconds()
	touches := c.window.MoveTo(start, end)
	if touches && c.function.Evaluate == nil {
		start = c.window.WidenedStart(c.choice)
	}
	floats := sort.Search(len(wide.Floats), func(i int) bool { return wide.Floats[i].T > start })
	histograms := sort.Search(len(wide.Histograms), func(i int) bool { return wide.Histograms[i].T > start })
	s := &c.matrix[0]
	*s = wide
	s.Floats, s.Histograms = wide.Floats[floats:], wide.Histograms[histograms:]

	fromAggregates := touches && c.function.Evaluate != nil
	switch {
	case fromAggregates && len(s.Histograms) == 0:
		if v, ok := c.function.Evaluate(&c.window); ok {
			return append(enh.Out, prom.Sample{F: v}), nil
		}
		return enh.Out, nil
	case fromAggregates && c.choice.Function == "count_over_time":
		n, _ := c.window.count()
		return append(enh.Out, prom.Sample{F: n + float64(len(s.Histograms))}), nil
	case len(s.Floats)+len(s.Histograms) == 0:
		return enh.Out, nil
	}
	// Given both floats and histograms, the other functions of aggregates either return only a warning, or take the minimum
	// or maximum of the points, which have those values.
	if c.args == nil {
		asked := *arg
		asked.Range = c.choice.Range
		c.args = slices.Clone(args)
		c.args[at] = &asked
	}
	if all := enh.StartTimestamps; all != nil {
		c.starts = prom.StartTimestamps{Floats: all.Floats[min(floats, len(all.Floats)):], Histograms: all.Histograms[min(histograms, len(all.Histograms)):]}
		enh.StartTimestamps = &c.starts
		defer func() { enh.StartTimestamps = all }()
	}
	return stock(scalars, c.matrix[:], c.args, enh)
}
