package aggregate

import "herringbone/storage/series"

// StartResets finds the counter resets of a series that aggregates would lose, because they have no start timestamps and
// detect a reset only by a falling value. The zero value is ready for use.
type StartResets struct {
	seen     bool
	first    series.Sample
	previous series.Sample

	hidden     bool // A start timestamp shows a reset, and the value did not fall.
	cumulative bool // Some sample is not known to count from zero.
}

// Add examines the next float samples of the series, in time order.
func (r *StartResets) Add(s *series.Samples) {
	for i, t := range s.Times {
		if s.IsStale(i) {
			continue
		}
		current := series.Sample{T: t, V: s.Values[i]}
		if s.Starts != nil {
			current.Start = s.Starts[i]
		}
		switch fell := current.V < r.previous.V; {
		case !r.seen:
			r.first = current
			r.cumulative = !hasStart(current)
		case !IsStartReset(r.previous, current):
			r.cumulative = true
		case !fell && r.previous.V != 0: // Idle counters are common, and a reset from 0 adds nothing.
			r.hidden = true
		}
		r.seen = true
		r.previous = current
	}
}

// NeedsSamples reports whether aggregates cannot replace the samples so far.
//
// That includes any series in which every sample counts from zero. A sparse series of deltas can have a single sample, or
// only falling values, in the period that is examined. Its hidden resets are then between this period and the adjacent ones.
func (r *StartResets) NeedsSamples() bool {
	onlyDeltas := r.seen && !r.cumulative
	return r.hidden || onlyDeltas
}

// StartsAboveZero reports whether the series started at or after since, and had already counted something by its first sample.
// A counter that started earlier was running, so its first sample here is not the first of its life.
func (r *StartResets) StartsAboveZero(since int64) bool {
	return hasStart(r.first) && r.first.Start >= since && r.first.V != 0
}

// hasStart reports whether the start of s is known. OpenTelemetry marks an unknown start with the sample's own timestamp.
func hasStart(s series.Sample) bool { return s.Start != 0 && s.Start < s.T }

// IsStartReset reports whether PromQL, with use-start-timestamps, infers a reset from the start timestamps of consecutive samples.
func IsStartReset(previous, current series.Sample) bool {
	if !hasStart(current) || current.Start == previous.Start {
		return false
	}
	if current.Start == previous.T { // A delta, or the second sample of a counter whose real start is unknown.
		return hasStart(previous)
	}
	return current.Start > previous.T
}
