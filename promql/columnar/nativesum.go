package columnar

import (
	"github.com/prometheus/prometheus/model/histogram"
)

// nativeSum is the sum of a group of native histograms. It adds them in the same order as Prometheus' engine.
type nativeSum struct {
	span  span
	steps []nativeTotal

	used, reserved int64 // Bytes.
}

// nativeTotal is one step of a nativeSum.
type nativeTotal struct {
	sum, compensation *histogram.FloatHistogram
	hasReset          bool
}

const nativeTotalBytes = 24

func (s *nativeSum) add(e *Evaluator, r *Row) error {
	grown := s.span.grownTo(r.span(), e.Grid.Steps)
	s.used += nativeTotalBytes * int64(grown.len()-s.span.len())
	s.steps, s.span = widened(s.steps, s.span, grown, nativeTotal{}), grown
	for i, h := range r.Histograms {
		if h == nil {
			continue
		}
		total := &s.steps[r.First-s.span.first+i]
		before := total.bytes()
		if err := total.add(h); err != nil {
			return err
		}
		s.used += total.bytes() - before
		if s.used > s.reserved {
			more := s.used + s.used/8 - s.reserved
			if err := e.Grow(more); err != nil {
				return err
			}
			s.reserved += more
		}
	}
	return nil
}

func (t *nativeTotal) bytes() int64 {
	switch {
	case t.sum == nil:
		return 0
	case t.compensation == nil:
		return int64(t.sum.Size())
	}
	return 2 * int64(t.sum.Size())
}

func (t *nativeTotal) add(h *histogram.FloatHistogram) error {
	t.hasReset = t.hasReset || h.CounterResetHint == histogram.CounterReset
	if t.sum == nil {
		t.sum = h.Copy()
		return nil
	}
	if !t.hasReset && t.compensation != nil && addInPlace(t.sum, t.compensation, h) {
		return nil
	}
	compensation, _, boundsDiffer, err := t.sum.KahanAdd(h, t.compensation)
	if err != nil || boundsDiffer || t.hasReset {
		return errNativeAnnotation
	}
	t.compensation = compensation
	return nil
}

// finish sets the histograms of r. s is not used afterwards.
func (s *nativeSum) finish(r *Row) error {
	histograms := make([]*histogram.FloatHistogram, len(s.steps))
	for i, t := range s.steps {
		if t.compensation != nil {
			if _, _, _, err := t.sum.Add(t.compensation); err != nil {
				return errNativeAnnotation
			}
		}
		if t.sum != nil {
			histograms[i] = t.sum.Compact(0)
		}
	}
	s.steps = nil
	r.setHistograms(s.span.first, histograms, make([]float64, len(histograms)))
	return nil
}
