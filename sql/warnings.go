package sql

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"herringbone/storage/series"
)

// This file warns about statements whose results look plausible, but are too low because of downsampling.

// DownsamplingAdvice ends the warnings about samples that downsampling has replaced.
const DownsamplingAdvice = "; use promql(), which reads all resolutions, or narrow the time filter"

const (
	increaseWarning = "the increase column omits the growth between intervals, so its sum is too low; " +
		"use promql() with increase(), or add that growth from the first and last columns"
	droppedWarning = "downsampling has replaced raw samples of %.300s in this time range with aggregates" +
		DownsamplingAdvice
	gapsWarning = "%.300s may lack rows or be outdated in this time range, because downsampling has replaced samples or finer rows there" +
		DownsamplingAdvice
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
		replaced, err := r.Downsampled(ctx, q.oldestNeeded())
		switch {
		case err != nil:
			warnings.Lacks(uncheckedWarning) // The statement does not need those files, so it must not fail.
		case replaced && r.Resolution() > 0:
			downsampled = append(downsampled, strconv.Quote(r.Name()))
		case replaced:
			raw = append(raw, strconv.Quote(r.Name()))
		}
	}
	if len(raw) > 0 {
		warnings.Lacks(fmt.Sprintf(droppedWarning, strings.Join(raw, ", ")))
	}
	if len(downsampled) > 0 {
		warnings.Lacks(fmt.Sprintf(gapsWarning, strings.Join(downsampled, ", ")))
	}
}

// oldestNeeded returns the time at which ORDER BY time DESC reached its LIMIT, if it stopped early. Older samples cannot change
// that result.
func (q *query) oldestNeeded() int64 {
	p := q.report.progress
	newestRows := p != nil && p.statement.Top != nil && p.goal.Desc
	if !newestRows || p.done == 0 {
		return math.MinInt64
	}
	return p.cut
}
