package columnar

import (
	"slices"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/storage/series"
)

// This file decides where rows may have native histograms, and reads such rows. They occur only in this shape:
//
//	H = selector | rate(selector[d]) | increase(selector[d]) | sum by/without (H)
//
// H is either the whole query or the argument of a function in histogram.go, which returns floats. A selector anywhere else
// falls back when it finds a histogram, so no other node ever gets one. A series or group that mixes floats and histograms
// falls back too, as does anything to which Prometheus would add an annotation.

var (
	errNativeShape      = fallback("the data contains native histograms, and the query applies more than rate, increase and sum to them")
	errCumulativeResult = fallback("the query returns cumulative native histograms")
	errMixedTypes       = fallback("the data mixes floats and native histograms")
	errNativeAnnotation = fallback("native histograms cause a warning or info")
)

// nativeUse says what becomes of the histograms of a selector.
type nativeUse struct {
	supported bool
	summed    bool // A sum compacts the histograms, so rate need not.
	returned  bool // The query's result has histograms.
	// totalsOnly means that only counts and sums are used. Buckets are then decoded only to detect resets.
	totalsOnly bool
}

// comparesResets reports whether a single sample also needs the previous one. Prometheus warns if it adds the totals
// of a counter that was just reset to those of another.
func (u nativeUse) comparesResets() bool { return u.totalsOnly && u.summed }

// nativeUseOf classifies a selector. path has its ancestors, starting at the root.
func nativeUseOf(n *parser.VectorSelector, path []parser.Node) nativeUse {
	use := nativeUse{supported: true, totalsOnly: n.SkipHistogramBuckets}
	for _, node := range slices.Backward(path) {
		switch node := node.(type) {
		case *parser.ParenExpr, *parser.MatrixSelector:
		case *parser.AggregateExpr:
			if node.Op != parser.SUM {
				return nativeUse{}
			}
			use.summed = true
		case *parser.Call:
			switch node.Func.Name {
			case "rate", "increase":
			case "histogram_quantile", "histogram_fraction", "histogram_count", "histogram_sum", "histogram_avg":
				return use
			default:
				return nativeUse{}
			}
		default:
			return nativeUse{}
		}
	}
	use.returned = true
	return use
}

func findNativeUses(expr parser.Expr) map[*parser.VectorSelector]nativeUse {
	uses := map[*parser.VectorSelector]nativeUse{}
	parser.Inspect(expr, func(node parser.Node, path []parser.Node) error {
		if n, ok := node.(*parser.VectorSelector); ok {
			uses[n] = nativeUseOf(n, path)
		}
		return nil
	})
	return uses
}

// nativeComputer fills out with histograms from the worker's pool, for the steps on which its computer is focused.
// Every sample is either a histogram, or a staleness marker whose value is absent.
type nativeComputer func(s *series.Samples, out []*histogram.FloatHistogram) error

// computeNativeRow is computeRow for the loaded series if it has histograms.
func (w *worker) computeNativeRow(r *Row, buffer []float64) error {
	s := &w.samples
	if w.choice != nil && w.downsampled.Aggregates.Len() > 0 {
		return errMixedTypes
	}
	for i := range s.Len() {
		if s.IsStale(i) {
			s.Values[i] = absentValue
		} else if !s.IsHistogram(i) {
			return errMixedTypes
		}
	}
	steps := w.computer.Focus(s)
	histograms := make([]*histogram.FloatHistogram, steps.len())
	if len(histograms) > 0 {
		if err := w.nativeComputer(s, histograms); err != nil {
			return err
		}
	}
	r.setHistograms(steps.first, histograms, buffer)
	return nil
}

// setHistograms makes r a trimmed row of histograms that begin at step first. buffer becomes its values.
func (r *Row) setHistograms(first int, histograms []*histogram.FloatHistogram, buffer []float64) {
	r.First, r.Values = first, buffer[:len(histograms)]
	for i, h := range histograms {
		r.Values[i] = 0
		if h == nil {
			r.Values[i] = absentValue
		}
	}
	r.trim()
	r.Histograms = histograms[r.First-first:][:len(r.Values)]
}

// nativeComputer decodes only the samples that are current at some step.
func (l *currentReader) nativeComputer(w *worker) nativeComputer {
	return func(s *series.Samples, out []*histogram.FloatHistogram) (err error) {
		if !l.placed.fits(s.Times) {
			l.place(s.Times)
		}
		for step, at := range l.at {
			i := int(at) - 1
			if i < 0 || isAbsent(s.Values[i]) {
				continue
			}
			if err := w.Done(); err != nil {
				return err
			}
			w.decoder.restart()
			if w.use.comparesResets() {
				if before := previousSample(s, i); before >= 0 {
					w.decoder.next(s.Histograms[before])
				}
			}
			w.decoder.next(s.Histograms[i])
			// Prometheus says of a returned counter whether it was reset, which depends on samples before the range.
			if w.use.returned && w.decoder.latest().CounterResetHint != histogram.GaugeType {
				return errCumulativeResult
			}
			out[step], err = w.pool.copyOf(w.decoder.current(w.use.totalsOnly))
			if err != nil {
				return err
			}
		}
		return nil
	}
}

// previousSample returns the last sample before i that is not a staleness marker, or -1.
func previousSample(s *series.Samples, i int) int {
	i--
	for i >= 0 && isAbsent(s.Values[i]) {
		i--
	}
	return i
}

// histogramPool recycles the decoded histograms of a worker, and reserves their memory.
type histogramPool struct {
	evaluator *Evaluator
	free      []*histogram.FloatHistogram
	// Any of them may be reused for the largest histogram, so each counts with that size.
	allocated, largest, reserved int64
}

// copyOf returns a copy of h, which the caller passes to recycle.
func (p *histogramPool) copyOf(h *histogram.FloatHistogram) (*histogram.FloatHistogram, error) {
	to := p.take()
	return to, p.overwrite(to, h)
}

func (p *histogramPool) take() *histogram.FloatHistogram {
	if len(p.free) == 0 {
		p.allocated++
		return &histogram.FloatHistogram{}
	}
	last := len(p.free) - 1
	h := p.free[last]
	p.free = p.free[:last]
	return h
}

// overwrite copies from into a histogram of the pool.
func (p *histogramPool) overwrite(to, from *histogram.FloatHistogram) error {
	p.largest = max(p.largest, int64(from.Size()))
	if needed := p.allocated * p.largest; needed > p.reserved {
		more := needed + needed/8 - p.reserved
		if err := p.evaluator.Grow(more); err != nil {
			return err
		}
		p.reserved += more
	}
	from.CopyTo(to)
	return nil
}

func (p *histogramPool) recycle(h *histogram.FloatHistogram) {
	if h != nil {
		p.free = append(p.free, h)
	}
}

func (p *histogramPool) bytesInUse() int64 { return (p.allocated - int64(len(p.free))) * p.largest }
