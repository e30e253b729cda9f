package engine

import (
	"context"
	"errors"
	"slices"

	prom "github.com/prometheus/prometheus/promql"

	"herringbone/promql/queryable"
)

// This file evaluates a query a second time if downsampling may have caused its duplicate match.
//
// An aggregate does not record gaps. If version 1 of a series gives way to version 2 and returns within one interval, both seem
// to exist at once. At the boundary of an interval, aggregates are exact, so series appear together there only if they really did.
// That is not the default, because it hides series that live for less than an interval.

var errAtIntervalStarts = errors.New("the query was evaluated again after a duplicate match in downsampled data")

func isApproximatePlainSelector(c *queryable.Choice) bool { return c.Approximate && c.Range == 0 }

// mayHideGaps reports whether a plain selector was evaluated within the intervals of aggregates.
func (p *plan) mayHideGaps() bool {
	return p != nil && slices.ContainsFunc(p.choices, func(c *queryable.Choice) bool { return isApproximatePlainSelector(c) && c.Used.Load() })
}

func (p *plan) moveToIntervalStarts() {
	for _, c := range p.choices {
		c.AtIntervalStart = isApproximatePlainSelector(c)
	}
}

// evaluateAtIntervalStarts bypasses the cache, because another range of the same query may not need the second evaluation.
func (q *query) evaluateAtIntervalStarts(ctx context.Context, running int) *prom.Result {
	fresh, err := q.prepare(q.queryable) // The Prometheus engine has modified the first statement.
	if err != nil {
		return &prom.Result{Err: err}
	}
	q.Close()
	q.Query, q.kept, q.atIntervalStarts = fresh, nil, true
	q.explain.keeps(errAtIntervalStarts)
	return q.evaluate(ctx, running)
}
