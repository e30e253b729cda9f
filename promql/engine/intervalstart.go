package engine

import (
	"context"
	"errors"
	"math"
	"slices"

	prom "github.com/prometheus/prometheus/promql"

	"herringbone/promql/queryable"
	"herringbone/storage/aggregate"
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

// moveToIntervalStarts moves all approximate plain selectors up to the last aggregate of any of them. Later steps stay exact.
func (p *plan) moveToIntervalStarts(ctx context.Context) error {
	until := int64(math.MinInt64)
	for i, c := range p.choices {
		if isApproximatePlainSelector(c) {
			end, err := p.endOfAggregates(ctx, *p.selectors[i], c)
			if err != nil {
				return err
			}
			until = max(until, end)
		}
	}
	for _, c := range p.choices {
		if isApproximatePlainSelector(c) {
			c.AtIntervalStart, c.HoldUntil = true, queryable.CeilTo(until, c.Combined)
		}
	}
	return nil
}

// endOfAggregates finds by bisection the first boundary of an interval from which a selector reads only raw samples.
func (p *plan) endOfAggregates(ctx context.Context, s selector, c *queryable.Choice) (int64, error) {
	low, high := queryable.FloorTo(s.minT, c.Combined), queryable.CeilTo(s.maxT, c.Combined)
	for low < high {
		middle := queryable.FloorTo(low+(high-low)/2, c.Combined)
		s.minT = middle + 1
		known, err := p.known(ctx, &s)
		if err != nil {
			return 0, err
		}
		if slices.ContainsFunc(known, func(r aggregate.Resolution) bool { return r.SamplesDropped || !c.OnlyDropped }) {
			low = middle + c.Combined
		} else {
			high = middle
		}
	}
	return low, nil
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
