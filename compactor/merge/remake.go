package merge

import (
	"cmp"
	"math"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file makes aggregates of single series again in a unit where some samples were dropped. Each series has its own originals
// there: raw samples, or the aggregates that replaced them.

// openOriginals opens Job.Compared, in the order of writing.
func (w *task) openOriginals() ([]*source, error) {
	originals := make([]plan.Input, len(w.job.Compared))
	for i, f := range w.job.Compared {
		originals[i].File = f
	}
	return w.openInputs(originals)
}

// splitParts separates the parts of a series that are in the given sources from the others.
func splitParts(parts []part, sources []*source) (in, others []part) {
	for _, p := range parts {
		if slices.Contains(sources, p.source) {
			in = append(in, p)
		} else {
			others = append(others, p)
		}
	}
	return in, others
}

// getsGap reports whether a delete cuts aggregates that PromQL may use instead of their originals. They would still seem complete.
func getsGap(p part) bool {
	return !p.SamplesDropped && p.mask.Deletes().Meets(p.ref.MinT, p.ref.MaxT)
}

// remaker makes the aggregates of one series after another.
type remaker struct {
	w       *task
	merger  *merger
	down    downsampler // Its buckets are the result.
	scratch aggregate.Buckets
	inUnit  series.Samples
}

// series returns the aggregates of a series, which are valid until the next call. They are made of its own parts, unless those
// would get a gap, and the originals have something to replace them with.
func (r *remaker) series(own, originals []part) (*aggregate.Buckets, error) {
	result := &r.down.buckets
	if slices.ContainsFunc(own, getsGap) && slices.ContainsFunc(originals, func(p part) bool { return !r.cannotUse(p) }) {
		if _, err := r.update(own, originals); err != nil || result.Len() > 0 {
			r.w.buckets.skip(own)
			r.w.buckets.in += int64(result.Len())
			return result, err
		}
	}
	return result, r.combine(own, originals)
}

// combine makes the result of aggregates. If those have replaced their samples, queries may use it instead of any of the series'
// originals. So it includes raw samples too, and is empty if it would span originals that it cannot include.
func (r *remaker) combine(aggregates, originals []part) error {
	result, w := &r.down.buckets, r.w
	if len(aggregates) == 0 || !aggregates[0].SamplesDropped {
		return w.combine(result, &r.scratch, aggregates, r.down.resolution)
	}
	others := slices.DeleteFunc(slices.Clone(originals), func(p part) bool { return p.Kind == aggregates[0].Kind })
	isRaw := func(p part) bool { return p.Kind == manifest.Samples }
	if len(others) == 0 {
		return w.combine(result, &r.scratch, aggregates, r.down.resolution)
	}
	var fine aggregate.Buckets
	if err := w.combine(&fine, &r.scratch, aggregates, aggregates[0].Kind.Resolution()); err != nil {
		return err
	}
	samples := slices.DeleteFunc(slices.Clone(others), func(p part) bool { return !isRaw(p) })
	histograms, err := r.merger.fold(result, &fine, samples, w.job.Unit.First(), w.job.Unit.End()-1, r.down.resolution)
	if histograms {
		result.Reset()
		aggregate.Coarsen(result, &fine, r.down.resolution)
	} else {
		others = slices.DeleteFunc(others, isRaw)
	}
	if n := result.Len(); n > 0 {
		first, _ := result.Times(0)
		_, last := result.Times(n - 1)
		if slices.ContainsFunc(others, func(p part) bool { return p.ref.MinT <= last && p.ref.MaxT >= first }) {
			result.Reset()
		}
	}
	w.buckets.duplicates += int64(fine.Len())
	w.buckets.in += int64(result.Len())
	return err
}

// remake uses the coarsest kind of the originals, which must all be usable. Any others are late samples, or from the time of another rule.
func (r *remaker) remake(all []part) error {
	kind := slices.MaxFunc(all, func(a, b part) int { return cmp.Compare(a.Kind.Resolution(), b.Kind.Resolution()) }).Kind
	originals := slices.DeleteFunc(slices.Clone(all), func(p part) bool { return p.Kind != kind })
	r.down.begin(true)
	if kind != manifest.Samples {
		return r.combine(originals, all)
	}
	if histogram, err := r.merger.startsWithHistogram(originals); err != nil || histogram {
		return err
	}
	err := r.merger.stream(originals, func(s *series.Samples) error {
		r.w.rows.aggregated += int64(s.Len())
		from, to := s.Range(r.w.job.Unit.First(), r.w.job.Unit.End()-1) // They may have been merged into a longer unit.
		r.inUnit.Reset()
		r.inUnit.AppendRange(s, from, to)
		downsamplers{&r.down}.add(&r.inUnit)
		return nil
	})
	r.w.buckets.in += int64(r.down.buckets.Len())
	return err
}

// fold sets dst to the aggregates of old, which may be finer, and of the float samples in a time range, as PromQL combines
// them. It reports whether there are histograms too.
func (m *merger) fold(dst, old *aggregate.Buckets, samples []part, minT, maxT, resolution int64) (histograms bool, err error) {
	dst.Reset()
	next := 0 // In old.
	pass := func(t int64) {
		from := next
		for ; next < old.Len(); next++ {
			if _, last := old.Times(next); last >= t {
				break
			}
		}
		rows := old.Slice(from, next)
		aggregate.Coarsen(dst, &rows, resolution)
	}
	err = m.stream(slices.Clone(samples), func(s *series.Samples) error {
		m.w.rows.aggregated += int64(s.Len())
		if hasHistogram(s) {
			s, histograms = floatsOf(s), true
		}
		for from, end := s.Range(minT, maxT); from < end; {
			pass(s.Times[from])
			inside, after := end, end
			if next < old.Len() {
				inside, after = s.Range(old.Times(next))
			}
			if inside = min(inside, end); from < inside {
				before := view(s, from, inside)
				aggregate.Append(dst, &before, resolution)
			}
			from = after
		}
		return nil
	})
	pass(math.MaxInt64)
	return histograms, err
}

func floatsOf(s *series.Samples) *series.Samples {
	var floats series.Samples
	for i, t := range s.Times {
		if !s.IsHistogram(i) {
			floats.AppendFloat(t, s.Values[i], 0)
		}
	}
	return &floats
}
