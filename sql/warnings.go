package sql

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"herringbone/sql/syntax"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// This file warns about statements whose results look plausible, but are too low because of downsampling.

const (
	increaseWarning = "the increase column omits the growth between intervals, so its sum is too low; " +
		"use promql() with increase(), or add that growth from the first and last columns"
	droppedWarning = "downsampling has replaced data of %.300s in this time range with coarser aggregates; " +
		"use promql(), which reads all resolutions, or narrow the time filter"
	uncheckedWarning = "downsampled data could not be read, so it is unknown whether it has replaced samples in this time range"
)

// warnAboutDownsampling adds at most one warning of each kind, because they may become HTTP headers. It runs after the statement
// has selected its files, so that it also notices samples that were dropped during planning.
func (q *query) warnAboutDownsampling() {
	st, warnings := q.statement, series.PartialOf(q.ctx)
	if st.Describe {
		return
	}
	bridgesIntervals := st.Mentions("first") && st.Mentions("last")
	if aggregated(q.relations) && st.Mentions("increase") && !bridgesIntervals {
		warnings.Lacks(increaseWarning)
	}
	var tables []string
	for _, r := range q.relations {
		if replaced, err := q.replacedByAggregates(r); err != nil {
			warnings.Lacks(uncheckedWarning) // The statement does not need those files, so it must not fail.
		} else if replaced {
			tables = append(tables, strconv.Quote(r.ref.Name))
		}
	}
	if len(tables) > 0 {
		warnings.Lacks(fmt.Sprintf(droppedWarning, strings.Join(tables, ", ")))
	}
}

// replacedByAggregates reports whether a coarser resolution has replaced samples that r selects. It considers only series that the
// caller may read. Rows in r prove nothing, because a series can have both raw and dropped samples in one period.
func (q *query) replacedByAggregates(r *relation) (bool, error) {
	replaces := func(a aggregate.Resolution) bool { return a.SamplesDropped && a.Millis > r.table.Resolution }
	for _, t := range syntax.Clip(r.ref.Filter.Ranges, q.oldestNeeded(), math.MaxInt64) {
		for _, matchers := range r.residual.Apply(r.narrow) {
			found, err := q.engine.opts.Store.Resolutions(q.ctx, q.tenant, series.Query{Matchers: matchers, MinT: t.MinT, MaxT: t.MaxT})
			if err != nil {
				return false, err
			}
			if slices.ContainsFunc(found, replaces) {
				return true, nil
			}
		}
	}
	return false, nil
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
