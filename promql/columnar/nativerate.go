package columnar

import (
	"github.com/prometheus/prometheus/model/histogram"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/promql/queryable"
	"herringbone/storage/series"
)

// This file computes rate and increase of native histograms. Each sample in a window is decoded once, and compared with the one
// before it, because a bucket can fall while the count rises. In most windows the counter has only grown, and the result is
// (last − first) × factor. Prometheus' own function gets all other windows.

// histogramDecoder decodes consecutive samples of a series, and compares each with the previous one.
type histogramDecoder struct {
	decoded [2]series.HistogramDecoder // Used in turn.
	count   int                        // Of decoded samples, since the last restart.
	encoded series.EncodedHistogram    // The latest sample.
	isReset bool
	totals  histogram.FloatHistogram
}

func (d *histogramDecoder) restart() { d.count = 0 }

func (d *histogramDecoder) latest() *histogram.FloatHistogram {
	return &d.decoded[d.count%2].FloatHistogram
}

// next decodes a sample, and reports whether it continues a counter with the same bucket boundaries. Like the iterator that
// Prometheus' engine reads, it trusts no stored hint except that of a gauge.
func (d *histogramDecoder) next(encoded series.EncodedHistogram) (continues bool) {
	previous := d.latest()
	if d.isIdleCounter(encoded) {
		previous.CounterResetHint, d.isReset = histogram.NotCounterReset, false
		return true
	}
	d.encoded = encoded
	d.count++
	d.decoded[d.count%2].Decode(encoded)
	h := d.latest()
	d.isReset = false
	if h.CounterResetHint == histogram.GaugeType {
		return false
	}
	h.CounterResetHint = histogram.UnknownCounterReset
	if d.count == 1 {
		return false
	}
	d.isReset = queryable.IsReset(previous, h)
	if d.isReset {
		return false
	}
	h.CounterResetHint = histogram.NotCounterReset
	return previous.CounterResetHint != histogram.GaugeType && sameBoundaries(previous, h)
}

// isIdleCounter reports whether a sample repeats the latest one, so that it need not be decoded. Boundaries that are NaN never
// equal themselves.
func (d *histogramDecoder) isIdleCounter(encoded series.EncodedHistogram) bool {
	if d.count == 0 || encoded != d.encoded {
		return false
	}
	h := d.latest()
	return h.CounterResetHint != histogram.GaugeType && sameBoundaries(h, h)
}

// current returns the latest sample, which is valid until the next call. Without buckets, only its hint can show a reset.
func (d *histogramDecoder) current(totalsOnly bool) *histogram.FloatHistogram {
	h := d.latest()
	if !totalsOnly {
		return h
	}
	t := &d.totals
	t.CounterResetHint, t.Schema, t.Count, t.Sum = h.CounterResetHint, h.Schema, h.Count, h.Sum
	if d.isReset {
		t.CounterResetHint = histogram.CounterReset
	}
	return t
}

// nativeRate holds the samples of one window at a time.
//
// The counts of a sample matter only at the ends of a window, and on both sides of a change. Of any other sample, Prometheus reads
// just the schema and the hint, which are those of its successor. It therefore shares the histogram of that successor, and a window
// of 30 days holds about as many decoded histograms as it has restarts.
type nativeRate struct {
	*worker
	windows       *windowReader
	extrapolation extrapolation
	general       *windowCall

	points     []prom.HPoint // The samples before end.
	end        int
	lastChange int // The last decoded sample that does not continue the one before it.
	nextWindow int // See beginsWindow.
}

func newNativeRate(w *worker, windows *windowReader, name string, m *parser.MatrixSelector) nativeComputer {
	var r *nativeRate
	return func(s *series.Samples, out []*histogram.FloatHistogram) error {
		if r == nil { // Most queries never find a histogram.
			r = &nativeRate{worker: w, windows: windows, extrapolation: extrapolation{seconds: 1}, general: newWindowCall(name, m)}
			if name == "rate" {
				r.extrapolation.seconds = m.Range.Seconds()
			}
		}
		return r.computeSeries(s, out)
	}
}

func (r *nativeRate) computeSeries(s *series.Samples, out []*histogram.FloatHistogram) (err error) {
	w := r.windows
	w.load(s)
	reaches := r.extrapolation.of(&w.Windows)
	var starts startChanges
	if r.Options.UseStarts {
		starts.starts = s.Starts
	}
	r.end, r.nextWindow = 0, 0
	for step := range out {
		from, to := int(w.from[step]), int(w.to[step])
		startsMatter := starts.matterTo(&w.Windows, step)
		if to-from < 2 && !startsMatter {
			continue
		}
		if err := r.moveTo(s, starts.starts, from, to); err != nil {
			return err
		}
		if r.lastChange > from || startsMatter {
			out[step], err = r.callPrometheus(step, starts.starts)
		} else {
			out[step], err = r.difference(&reaches[step])
		}
		if err != nil {
			return err
		}
	}
	r.dropPoints(len(r.points))
	return nil
}

// moveTo makes r.points the samples from up to, but not including, to. It skips the samples between two windows.
func (r *nativeRate) moveTo(s *series.Samples, starts []int64, from, to int) error {
	r.dropPoints(len(r.points) - max(r.end-from, 0))
	if len(r.points) == 0 {
		r.end, r.lastChange = from, from
		r.decoder.restart()
		keepsHint := to-from == 1 // The rate of a single sample, which needs a start timestamp, is a copy of that sample.
		if keepsHint && from > 0 && r.use.comparesResets() {
			r.decoder.next(s.Histograms[from-1])
		}
	}
	for ; r.end < to; r.end++ {
		hasNewStart := starts != nil && r.end > 0 && starts[r.end] != starts[r.end-1]
		if !r.decoder.next(s.Histograms[r.end]) || hasNewStart {
			r.lastChange = r.end
		}
		var h *histogram.FloatHistogram
		if previous := r.end - 1; r.lastChange >= previous || r.beginsWindow(previous) {
			h = r.pool.take()
		} else {
			h = r.points[len(r.points)-1].H
		}
		if err := r.pool.overwrite(h, r.decoder.current(r.use.totalsOnly)); err != nil {
			return err
		}
		r.points = append(r.points, prom.HPoint{T: s.Times[r.end], H: h})
	}
	return r.windows.visit(int32(to - from + len(s.Histograms[from])))
}

// beginsWindow reports whether a sample is the first of any window. Samples must be passed in order.
func (r *nativeRate) beginsWindow(sample int) bool {
	from := r.windows.from
	for r.nextWindow < len(from)-1 && int(from[r.nextWindow]) < sample {
		r.nextWindow++
	}
	return int(from[r.nextWindow]) == sample
}

func (r *nativeRate) dropPoints(n int) {
	for i, p := range r.points[:n] {
		if isShared := i+1 < len(r.points) && r.points[i+1].H == p.H; !isShared {
			r.pool.recycle(p.H)
		}
	}
	r.points = r.points[n:]
}

// difference does what Prometheus' function does if there is no reset, in the same order.
func (r *nativeRate) difference(reach *reach) (*histogram.FloatHistogram, error) {
	first, last := r.points[0].H, r.points[len(r.points)-1].H
	h, err := r.pool.copyOf(last)
	if err != nil {
		return nil, err
	}
	if err := subtract(h, first); err != nil {
		return nil, errNativeAnnotation
	}
	h.CounterResetHint = histogram.GaugeType
	if !r.use.summed {
		h.Compact(0)
	}
	factor := reach.factor
	if h.Count > 0 && first.Count >= 0 {
		factor = r.extrapolation.notBelowZero(reach, first.Count, h.Count)
	}
	return h.Mul(factor), nil
}

func (r *nativeRate) callPrometheus(step int, starts []int64) (h *histogram.FloatHistogram, err error) {
	result, annotated := r.general.call(&r.windows.Windows, step, prom.Series{Histograms: r.points}, starts)
	switch {
	case annotated:
		err = errNativeAnnotation
	case len(result) > 0:
		h, err = r.pool.copyOf(result[0].H)
	}
	return h, err
}
