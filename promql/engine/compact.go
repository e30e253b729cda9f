package engine

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
)

// This file has the form in which the results cache stores a matrix.
//
// The floats of a series are a list of runs. A run covers consecutive steps, so it needs only one timestamp:
//
//	varint   its first timestamp, minus that of the previous run
//	varint   the number of steps, negated if they all have the same value
//	8 bytes  for that value, or for the value of each step
//
// Values are compared and stored as bits, which preserves -0 and every NaN. They are not compressed further, because each
// refresh of a dashboard decodes and encodes all of them.

// compactMatrix is an immutable matrix, sorted by labels.
type compactMatrix struct {
	step   int64
	series []compactSeries
	bytes  int64 // Its memory.
}

type compactSeries struct {
	metric     labels.Labels
	floats     []byte
	histograms []prom.HPoint // Results share the histograms themselves.
	dropName   bool
}

func compact(m prom.Matrix, step int64) compactMatrix {
	c := compactMatrix{step: step, series: make([]compactSeries, len(m))}
	scratch := make([]byte, 0, 4<<10)
	for i, s := range m {
		scratch = appendRuns(scratch[:0], s.Floats, step)
		one := compactSeries{metric: s.Metric, floats: bytes.Clone(scratch), histograms: slices.Concat(s.Histograms), dropName: s.DropName}
		c.series[i] = one
		c.bytes += int64(unsafe.Sizeof(one)) + int64(s.Metric.ByteSize()) + int64(cap(one.floats)) + histogramBytes(one.histograms)
	}
	return c
}

func appendRuns(b []byte, points []prom.FPoint, step int64) []byte {
	var previous int64
	for len(points) > 0 {
		n, constant := firstRun(points, step)
		length, values := n, points[:n]
		if constant {
			length, values = -n, points[:1]
		}
		b = binary.AppendVarint(b, points[0].T-previous)
		b = binary.AppendVarint(b, int64(length))
		for _, p := range values {
			b = binary.LittleEndian.AppendUint64(b, math.Float64bits(p.F))
		}
		previous, points = points[0].T, points[n:]
	}
	return b
}

// minConstantRun is the number of equal values that are worth interrupting a run for.
const minConstantRun = 4

// firstRun returns the length of the run at the start of points, and whether all its values are the same.
func firstRun(points []prom.FPoint, step int64) (n int, constant bool) {
	equalFrom := 0 // points[equalFrom:n] have the same value.
	for n = 1; n < len(points) && points[n].T == points[n-1].T+step; n++ {
		if math.Float64bits(points[n].F) == math.Float64bits(points[n-1].F) {
			continue
		}
		if n-equalFrom >= minConstantRun {
			break
		}
		equalFrom = n
	}
	if equalFrom > 0 && n-equalFrom >= minConstantRun {
		return equalFrom, false // The equal values are the next run.
	}
	return n, equalFrom == 0
}

// floatRun is a run, or a part of one.
type floatRun struct {
	first, steps int64
	values       []byte
	stride       int64 // The distance between the values of two steps: 8, or 0 in a constant run.
}

// runs yields the parts of the runs that are within a range.
func (s *compactSeries) runs(within stepRange, step int64) iter.Seq[floatRun] {
	return func(yield func(floatRun) bool) {
		var first int64
		for b := s.floats; len(b) > 0; {
			distance, i := binary.Varint(b)
			length, j := binary.Varint(b[i:])
			first += distance
			if first > within.last {
				return
			}
			r := floatRun{first: first, steps: length, values: b[i+j:], stride: 8}
			if length < 0 {
				r.steps, r.stride = -length, 0
			}
			b = r.values[(r.steps-1)*r.stride+8:]
			if r.last(step) >= within.first && !yield(r.cut(within, step)) {
				return
			}
		}
	}
}

func (r floatRun) last(step int64) int64 { return r.first + (r.steps-1)*step }

// cut returns the part of r in a range that overlaps it.
func (r floatRun) cut(within stepRange, step int64) floatRun {
	if r.first < within.first {
		skipped := (within.first - r.first) / step
		r.first, r.steps, r.values = within.first, r.steps-skipped, r.values[skipped*r.stride:]
	}
	if r.last(step) > within.last {
		r.steps = stepRange{r.first, within.last}.steps(step)
	}
	return r
}

func (r floatRun) appendTo(points []prom.FPoint, step int64) []prom.FPoint {
	for i := range r.steps {
		bits := binary.LittleEndian.Uint64(r.values[i*r.stride:])
		points = append(points, prom.FPoint{T: r.first + i*step, F: math.Float64frombits(bits)})
	}
	return points
}

// expansion is a result that is about to be assembled from cached and newly evaluated steps. Its size is known before it is allocated.
type expansion struct {
	cached compactMatrix
	reused []stepRange // The steps to take from cached, in order.
	fresh  prom.Matrix // All other steps, sorted by labels.

	floats  int64
	samples int   // As the limit of a query counts them.
	bytes   int64 // An upper bound.
}

func newExpansion(cached compactMatrix, reused []stepRange, fresh prom.Matrix) expansion {
	e := expansion{cached: cached, reused: reused, fresh: fresh, samples: fresh.TotalSamples(), bytes: sizeOf(fresh)}
	for i := range cached.series {
		s := &cached.series[i]
		e.bytes += int64(unsafe.Sizeof(prom.Series{})) + int64(s.metric.ByteSize())
		for _, steps := range reused {
			for r := range s.runs(steps, cached.step) {
				e.floats += r.steps
			}
			histograms := pointsWithin(s.histograms, steps, histogramTime)
			e.samples += prom.Matrix{{Histograms: histograms}}.TotalSamples()
			e.bytes += histogramBytes(histograms)
		}
	}
	e.samples += int(e.floats)
	e.bytes += e.floats * int64(unsafe.Sizeof(prom.FPoint{}))
	for _, s := range fresh {
		e.floats += int64(len(s.Floats))
	}
	return e
}

// matrix assembles the result. Cached points are decoded straight into their final position.
func (e *expansion) matrix() prom.Matrix {
	cached, fresh := e.cached.series, e.fresh
	out := make(prom.Matrix, 0, max(len(cached), len(fresh)))
	arena := make([]prom.FPoint, e.floats)
	for i := range cached {
		for len(fresh) > 0 && labels.Compare(fresh[0].Metric, cached[i].metric) < 0 {
			out, fresh = append(out, fresh[0]), fresh[1:]
		}
		var evaluated prom.Series
		if len(fresh) > 0 && labels.Equal(fresh[0].Metric, cached[i].metric) {
			evaluated, fresh = fresh[0], fresh[1:]
		}
		s := e.interleave(&cached[i], evaluated, arena[:0])
		arena = arena[len(s.Floats):]
		if len(s.Floats)+len(s.Histograms) > 0 {
			out = append(out, s)
		}
	}
	return append(out, fresh...)
}

// interleave returns the reused and the fresh points of one series in time order. It appends the floats to the given empty slice.
func (e *expansion) interleave(cached *compactSeries, fresh prom.Series, floats []prom.FPoint) prom.Series {
	s := prom.Series{Metric: cached.metric, DropName: cached.dropName}
	addFresh := func(steps stepRange) {
		floats = append(floats, pointsWithin(fresh.Floats, steps, floatTime)...)
		s.Histograms = append(s.Histograms, pointsWithin(fresh.Histograms, steps, histogramTime)...)
	}
	next := int64(math.MinInt64)
	for _, steps := range e.reused {
		addFresh(stepRange{next, steps.first - 1})
		for r := range cached.runs(steps, e.cached.step) {
			floats = r.appendTo(floats, e.cached.step)
		}
		s.Histograms = append(s.Histograms, pointsWithin(cached.histograms, steps, histogramTime)...)
		next = steps.last + 1
	}
	addFresh(stepRange{next, math.MaxInt64})
	if len(floats) > 0 {
		s.Floats = slices.Clip(floats)
	}
	return s
}

func floatTime(p prom.FPoint) int64     { return p.T }
func histogramTime(p prom.HPoint) int64 { return p.T }
