package merge

import (
	"slices"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/catalog"
)

// This file makes aggregates of single series again in a unit where some samples were dropped. Each series has its own originals
// there: raw samples, or the aggregates that replaced them. They are in Job.Compared.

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

// remaker makes the aggregates of a series from raw samples or other aggregates.
type remaker struct {
	w       *task
	merger  *merger
	down    downsampler
	scratch aggregate.Buckets
}

func (w *task) newRemaker(to *outputs) *remaker {
	anySeries := []*plan.Rule{{}}
	return &remaker{w: w, merger: newMerger(w), down: downsampler{w: w, resolution: to.kind.Resolution(), rules: anySeries, to: to}}
}

// write adds one series to the outputs. Parts of several kinds may overlap, so such a series is left out, and PromQL reads them instead.
func (r *remaker) write(parts []part) error {
	kind := parts[0].Kind
	switch {
	case slices.ContainsFunc(parts, func(p part) bool { return p.Kind != kind }):
		return nil
	case kind == catalog.Samples:
		return r.w.mergeSeries(r.merger, parts, nil, downsamplers{&r.down})
	}
	if err := r.w.combine(&r.down.buckets, &r.scratch, parts, r.down.resolution); err != nil {
		return err
	}
	if err := r.down.to.begin(); err != nil {
		return err
	}
	return r.down.to.addBuckets(parts[0].ref.Labels(), &r.down.buckets)
}
