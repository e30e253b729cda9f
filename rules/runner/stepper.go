package runner

import (
	"slices"

	"github.com/prometheus/prometheus/promql"
)

// stepper turns the result of a range query into the results that instant queries at its steps would have.
type stepper struct {
	rest    promql.Matrix
	present []bool // By series, at the previous step.
	current promql.Vector
}

// newStepper does not modify m.
func newStepper(m promql.Matrix) *stepper {
	return &stepper{rest: slices.Clone(m), present: make([]bool, len(m))}
}

// next returns the samples of the step at t, which are valid until the next call. same reports whether the previous step
// had the same series.
func (s *stepper) next(t int64) (v promql.Vector, same bool) {
	v, same = s.current[:0], true
	for i := range s.rest {
		one, present := &s.rest[i], true
		switch {
		case len(one.Floats) > 0 && one.Floats[0].T == t:
			v, one.Floats = append(v, promql.Sample{Metric: one.Metric, T: t, F: one.Floats[0].F}), one.Floats[1:]
		case len(one.Histograms) > 0 && one.Histograms[0].T == t:
			v, one.Histograms = append(v, promql.Sample{Metric: one.Metric, T: t, H: one.Histograms[0].H.Copy()}), one.Histograms[1:]
		default:
			present = false
		}
		same = same && present == s.present[i]
		s.present[i] = present
	}
	s.current = v
	return v, same
}
