package scan

import (
	"context"
	"math"
	"slices"

	"github.com/prometheus/common/model"

	"herringbone/storage/manifest"
)

// This file finds the gaps of a downsampled table in periods with dropped samples or coarser aggregates. They can last, and affect series that stay raw:
// keep_finer: false removes their rows too, and compaction writes none that would exceed a size limit or cost irreplaceable ones.

// hasGaps reports whether r selects series that the caller may read at a time for which its rows are missing or outdated.
func (st *Statement) hasGaps(ctx context.Context, r *Table, since int64) (bool, error) {
	store := st.node.opts.Store
	snapshot := store.Snapshot()
	c := newCoverage(r.kind())
	for _, kind := range snapshot.Kinds(st.tenant) {
		if kind.Resolution() > 0 {
			c.add(snapshot.Files(st.tenant, kind, math.MinInt64, math.MaxInt64))
		}
	}
	if len(c.dropped) == 0 && len(c.coarser) == 0 {
		return false, nil
	}
	for _, selected := range r.selectedSamples(since) {
		minT, maxT := int64(math.MaxInt64), int64(math.MinInt64)
		for _, kind := range snapshot.Kinds(st.tenant) {
			for _, f := range snapshot.Files(st.tenant, kind, selected.MinT, selected.MaxT, selected.Matchers...) {
				if err := ctx.Err(); err != nil {
					return false, err
				}
				if isOriginal := kind == manifest.Samples || f.SamplesDropped; isOriginal && c.misses(f) {
					minT, maxT = min(minT, f.MinT), max(maxT, f.MaxT)
				}
			}
		}
		if minT > maxT {
			continue
		}
		selected.MinT, selected.MaxT, selected.Limit = max(selected.MinT, minT), min(selected.MaxT, maxT), 1
		if names, err := store.LabelValues(ctx, st.tenant, model.MetricNameLabel, selected); err != nil || len(names) > 0 {
			return err == nil, err
		}
	}
	return false, nil
}

// coverage has the files, by partition, that tell whether the table of one kind is up to date.
type coverage struct {
	kind    manifest.Kind
	dropped map[string][]*manifest.File // Aggregates of any kind that have replaced samples.
	derived map[string][]*manifest.File // The table's other files.
	coarser map[string][]*manifest.File // The other files of coarser tables.
}

func newCoverage(kind manifest.Kind) coverage {
	return coverage{kind: kind, dropped: map[string][]*manifest.File{}, derived: map[string][]*manifest.File{}, coarser: map[string][]*manifest.File{}}
}

func (c coverage) add(aggregates []*manifest.File) {
	for _, f := range aggregates {
		switch {
		case f.SamplesDropped:
			c.dropped[f.Partition] = append(c.dropped[f.Partition], f)
		case f.Kind == c.kind:
			c.derived[f.Partition] = append(c.derived[f.Partition], f)
		case f.Kind.Resolution() > c.kind.Resolution():
			c.coarser[f.Partition] = append(c.coarser[f.Partition], f)
		}
	}
}

// misses reports whether the table may not reflect a file of raw samples, or of aggregates that have replaced them.
func (c coverage) misses(original *manifest.File) bool {
	dropped := inDaysOf(original, c.dropped)
	isCoarser := original.Kind.Resolution() > c.kind.Resolution() // replacedByAggregates checks those by series.
	if isCoarser {
		return false
	}
	derived := inDaysOf(original, c.derived)
	switch {
	case len(dropped) == 0: // keep_finer: false also removes the rows of a period in which every series stays raw.
		return len(derived) == 0 && len(inDaysOf(original, c.coarser)) > 0
	case original.Kind == c.kind: // Older derived rows may count the same samples.
		return slices.ContainsFunc(derived, func(f *manifest.File) bool { return f.Clean < original.Clean })
	case len(derived) == 0: // A replacement by the table's own kind has written all rows that its rules selected at the time.
		return slices.ContainsFunc(dropped, func(f *manifest.File) bool { return f.Kind != c.kind || original.Seq > f.Seq })
	}
	return slices.ContainsFunc(derived, func(f *manifest.File) bool { return !f.MayReplace(original) })
}

// inDaysOf returns the files of f's partition that share a day with it.
func inDaysOf(f *manifest.File, byPartition map[string][]*manifest.File) (found []*manifest.File) {
	for _, other := range byPartition[f.Partition] {
		if other.Day < f.Day+int64(f.Days) && f.Day < other.Day+int64(other.Days) {
			found = append(found, other)
		}
	}
	return found
}
