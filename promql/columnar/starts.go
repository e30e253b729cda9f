package columnar

import (
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/storage/series"
)

// This file applies start timestamps. They can only matter to a window in which they change, or that contains the start of its
// first sample. Prometheus' own function evaluates those windows: a few for a cumulative series, and all for deltas.

// usesStarts are the functions to which start timestamps matter.
var usesStarts = map[string]bool{"rate": true, "irate": true, "increase": true, "resets": true}

// startChanges finds those windows in one series. They must be visited in order.
type startChanges struct {
	starts     []int64 // nil if there are none.
	compared   int32   // Samples up to this one have been compared with their predecessor.
	lastChange int32
}

func (c *startChanges) matterTo(w *Windows, step int) bool {
	from, to := w.from[step], w.to[step]
	if c.starts == nil || from == to {
		return false
	}
	for c.compared < to-1 {
		c.compared++
		if c.starts[c.compared] != c.starts[c.compared-1] {
			c.lastChange = c.compared
		}
	}
	return c.lastChange > from || c.starts[from] > w.Start+int64(step)*w.Step
}

// windowCall calls one of Prometheus' functions of counters for single windows.
type windowCall struct {
	function prom.FunctionCall
	args     parser.Expressions // Without offset and @, so the time of a call is the end of its window.
	matrix   [1]prom.Series
	starts   prom.StartTimestamps
	helper   prom.EvalNodeHelper
}

func newWindowCall(name string, m *parser.MatrixSelector) *windowCall {
	plain := &parser.MatrixSelector{Range: m.Range, VectorSelector: &parser.VectorSelector{}}
	return &windowCall{function: prom.FunctionCalls[name], args: parser.Expressions{plain}}
}

// call evaluates the points of a step's window, which are all of one type. starts are those of the whole series, or nil.
func (c *windowCall) call(w *Windows, step int, points prom.Series, starts []int64) (result prom.Vector, annotated bool) {
	c.starts = prom.StartTimestamps{}
	switch {
	case starts == nil:
	case len(points.Floats) > 0:
		c.starts.Floats = starts[w.from[step]:w.to[step]]
	default:
		c.starts.Histograms = starts[w.from[step]:w.to[step]]
	}
	c.matrix[0] = points
	c.helper.StartTimestamps = &c.starts
	c.helper.Ts = w.Start + int64(step)*w.Step + w.Length
	result, warnings := c.function(nil, c.matrix[:], c.args, &c.helper)
	c.helper.Out = result[:0]
	return result, len(warnings) > 0
}

// startsReader corrects the results of a windowReader where start timestamps matter.
type startsReader struct {
	*windowReader
	general *windowCall
	points  []prom.FPoint
}

// Compute implements computer.
func (r *startsReader) Compute(metric labels.Labels, s *series.Samples, values []float64) error {
	if err := r.windowReader.Compute(metric, s, values); err != nil || s.Starts == nil {
		return err
	}
	changes := startChanges{starts: s.Starts}
	for step := range values {
		if !changes.matterTo(&r.Windows, step) {
			continue
		}
		if err := r.visit(r.to[step] - r.from[step]); err != nil {
			return err
		}
		r.points = r.points[:0]
		for i := r.from[step]; i < r.to[step]; i++ {
			r.points = append(r.points, prom.FPoint{T: s.Times[i], F: s.Values[i]})
		}
		result, annotated := r.general.call(&r.Windows, step, prom.Series{Floats: r.points}, s.Starts)
		if annotated {
			return fallback("start timestamps cause a warning")
		}
		values[step] = absentValue
		if len(result) > 0 {
			values[step] = result[0].F
		}
	}
	return nil
}

// withoutStarts leaves series with start timestamps to Prometheus' engine.
type withoutStarts struct{ computer }

func (r withoutStarts) Compute(metric labels.Labels, s *series.Samples, values []float64) error {
	if s.Starts != nil {
		return fallback("the query reads both start timestamps and downsampled data")
	}
	return r.computer.Compute(metric, s, values)
}
