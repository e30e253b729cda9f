package scan

import (
	"context"
	"math"
	"slices"

	"herringbone/sql/syntax"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// Downsampled reports whether downsampling has replaced samples that the table would otherwise show, from a time on. Call it
// after Table.Show, so that it also notices samples that were dropped during planning.
func (r *Table) Downsampled(ctx context.Context, since int64) (bool, error) {
	replaced, err := r.st.replacedByAggregates(ctx, r, since)
	if err == nil && !replaced && r.table.Resolution > 0 {
		return r.st.hasGaps(ctx, r, since)
	}
	return replaced, err
}

// replacedByAggregates reports whether a coarser resolution has replaced samples that r selects. It considers only series that the
// caller may read. Rows in r prove nothing, because a series can have both raw and dropped samples in one period.
//
// A downsampled table may still be complete. Neither the catalog nor the current rules can tell, so it gets the warning too.
func (st *Statement) replacedByAggregates(ctx context.Context, r *Table, since int64) (bool, error) {
	replaces := func(a aggregate.Resolution) bool { return a.SamplesDropped && a.Millis > r.table.Resolution }
	for _, selected := range r.selectedSamples(since) {
		found, err := st.node.opts.Store.Resolutions(ctx, st.tenant, selected)
		if err != nil {
			return false, err
		}
		if slices.ContainsFunc(found, replaces) {
			return true, nil
		}
	}
	return false, nil
}

// selectedSamples returns queries for the samples behind the rows that r selects and the caller may read.
func (r *Table) selectedSamples(since int64) (all []series.Query) {
	for _, t := range syntax.Clip(r.ref.Filter.Ranges, since, math.MaxInt64) {
		before := max(r.table.Resolution-1, 0) // The time of an aggregate is the end of its interval.
		minT := max(t.MinT, math.MinInt64+before) - before
		for _, matchers := range r.residual.Apply(r.narrow) {
			all = append(all, series.Query{Matchers: matchers, MinT: minT, MaxT: t.MaxT})
		}
	}
	return all
}
