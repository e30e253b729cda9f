package sql

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/sql/syntax"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// This file warns about statements whose results look plausible, but are too low because of downsampling.

const (
	increaseWarning = "the increase column omits the growth between intervals, so its sum is too low; " +
		"use promql() with increase(), or add that growth from the first and last columns"
	droppedWarning = "downsampling has replaced raw samples of %.300s in this time range with aggregates; " +
		"use promql(), which reads all resolutions, or narrow the time filter"
	gapsWarning = "%.300s may lack rows or be outdated in this time range, because downsampling has replaced samples or finer rows there; " +
		"use promql(), which reads all resolutions, or narrow the time filter"
	uncheckedWarning = "downsampled data was slow or unavailable, so it is unknown whether it has replaced samples in this time range"
)

// maxDroppedCheck is the longest that a result waits for the check for dropped samples.
const maxDroppedCheck = 2 * time.Second

// warnAboutDownsampling adds at most one warning of each kind, because they may become HTTP headers. It runs after the statement
// has selected its files, so that it also notices samples that were dropped during planning.
func (q *query) warnAboutDownsampling() {
	st, warnings := q.statement, series.PartialOf(q.ctx)
	if st.Describe {
		return
	}
	if aggregated(q.relations) && st.Mentions("increase") {
		if bridgesIntervals := st.Mentions("first") && st.Mentions("last"); !bridgesIntervals {
			warnings.Lacks(increaseWarning)
		}
	}
	deadline, _ := q.ctx.Deadline() // Run always sets one. The statement needs the time that is left to send its rows.
	ctx, cancel := context.WithTimeout(q.ctx, min(maxDroppedCheck, time.Until(deadline)/10))
	defer cancel()
	var raw, downsampled []string
	for _, r := range q.relations {
		replaced, err := q.replacedByAggregates(ctx, r)
		if err == nil && !replaced && r.table.Resolution > 0 {
			replaced, err = q.hasGaps(ctx, r)
		}
		switch {
		case err != nil:
			warnings.Lacks(uncheckedWarning) // The statement does not need those files, so it must not fail.
		case replaced && r.table.Resolution > 0:
			downsampled = append(downsampled, strconv.Quote(r.ref.Name))
		case replaced:
			raw = append(raw, strconv.Quote(r.ref.Name))
		}
	}
	if len(raw) > 0 {
		warnings.Lacks(fmt.Sprintf(droppedWarning, strings.Join(raw, ", ")))
	}
	if len(downsampled) > 0 {
		warnings.Lacks(fmt.Sprintf(gapsWarning, strings.Join(downsampled, ", ")))
	}
}

// replacedByAggregates reports whether a coarser resolution has replaced samples that r selects. It considers only series that the
// caller may read. Rows in r prove nothing, because a series can have both raw and dropped samples in one period.
//
// A downsampled table may still be complete. Neither the catalog nor the current rules can tell, so it gets the warning too.
func (q *query) replacedByAggregates(ctx context.Context, r *relation) (bool, error) {
	replaces := func(a aggregate.Resolution) bool { return a.SamplesDropped && a.Millis > r.table.Resolution }
	for _, selected := range q.selectedSamples(r) {
		found, err := q.engine.opts.Store.Resolutions(ctx, q.tenant, selected)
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
func (q *query) selectedSamples(r *relation) (all []series.Query) {
	for _, t := range syntax.Clip(r.ref.Filter.Ranges, q.oldestNeeded(), math.MaxInt64) {
		before := max(r.table.Resolution-1, 0) // The time of an aggregate is the end of its interval.
		minT := max(t.MinT, math.MinInt64+before) - before
		for _, matchers := range r.residual.Apply(r.narrow) {
			all = append(all, series.Query{Matchers: matchers, MinT: minT, MaxT: t.MaxT})
		}
	}
	return all
}

// oldestNeeded returns the time at which ORDER BY time DESC reached its LIMIT, if it stopped early. Older samples cannot change
// that result.
func (q *query) oldestNeeded() int64 {
	p := q.report.progress
	newestRows := p != nil && p.statement.Top != nil && p.desc
	if !newestRows || p.done == 0 {
		return math.MinInt64
	}
	return p.steps[p.done-1].Cut
}
