package engine

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/promql/queryable"
	"herringbone/storage/aggregate"
)

// This file decides which estimates have no bound, and says what works instead of a query that is refused for one.
//
// The whole query fails. Leaving out the steps that need dropped samples would make sum() and absent() wrong.

// The values of selector.consumer.
const (
	bySubquery = "the subquery"
	byBackfill = "the backfill"
)

// toleratesEstimates reports whether the selector may estimate its steps from aggregates of a resolution.
//
// A window that is shorter than an interval gets about the same value throughout that interval. A graph shows this as the loss of
// detail that it is. A subquery or a backfill takes those steps for samples, and a quantile or an average of them can be anything.
// The same goes for a function that looks only at the ends of its window, whatever the range.
func (s *selector) toleratesEstimates(resolution int64) bool {
	spansInterval := s.matrix != nil && s.matrix.Range.Milliseconds() >= resolution
	return s.consumer == "" || spansInterval && !queryable.RangeFunctions[s.function].Pointwise
}

// remedy says how to change a query of which choose has refused the selector s.
func (p *plan) remedy(ctx context.Context, stmt *parser.EvalStmt, limit Limit, s *selector, known []aggregate.Resolution) string {
	remedy := queryable.QueryLater
	switch first, ok := p.firstWorkingTime(ctx, stmt, limit); {
	case ok && first.After(time.Now()): // More samples will have been dropped by then.
		remedy = "use a shorter range or offset"
	case ok:
		remedy = "start at " + first.UTC().Format(time.RFC3339Nano) + " or later"
	}
	if limit.kind == limitRaw {
		return remedy
	}
	resolution := commonMultiple(droppedResolutions(known))
	interval := queryable.MillisText(resolution)
	switch {
	case s.samples != "":
		if example := s.asSubquery(resolution); example != "" {
			remedy += fmt.Sprintf(", or use one sample per %s, as in %s", interval, example)
		}
	case s.function == "irate":
		remedy += ", or use rate with a range of at least " + interval
	case s.inexact != "":
		remedy += ", or use a range of at least " + interval
	case s.consumer == bySubquery:
		remedy += ", or make the subquery's step, and the ranges and offsets within it, multiples of " + interval
	default:
		remedy += ", or set align_evaluation_time_on_interval and make the group's interval, query_offset and ranges multiples of " + interval
	}
	return remedy
}

// asSubquery returns the selector's function call with an aligned subquery in place of its range, which aggregates answer exactly.
// It returns "" if that is no alternative.
func (s *selector) asSubquery(resolution int64) string {
	step := time.Duration(resolution) * time.Millisecond
	if s.rawCall == nil || s.matrix.Range < 2*step {
		return ""
	}
	subquery := &parser.SubqueryExpr{
		Expr:  &parser.VectorSelector{Name: s.node.Name, LabelMatchers: s.node.LabelMatchers},
		Range: s.matrix.Range, Step: step, OriginalOffset: s.node.OriginalOffset, Timestamp: s.node.Timestamp,
	}
	call := parser.Call{Func: s.rawCall.Func, Args: slices.Clone(s.rawCall.Args)}
	call.Args[slices.Index(call.Args, parser.Expr(s.matrix))] = subquery
	return call.String()
}

// firstWorkingTime returns the start from which no selector that needs raw samples reaches dropped ones. It returns false if there is
// none, or if the lookup fails: the refusal is the more useful error.
func (p *plan) firstWorkingTime(ctx context.Context, stmt *parser.EvalStmt, limit Limit) (time.Time, bool) {
	var delay int64 // Of the statement's start, in milliseconds.
	for _, s := range p.selectors {
		if !nearTime(s.minT) || !nearTime(s.maxT) {
			return time.Time{}, false
		}
		later := *s
		if !s.fixed {
			later.maxT = max(s.maxT, time.Now().UnixMilli())
		}
		known, err := p.known(ctx, &later)
		if err != nil {
			return time.Time{}, false
		}
		_, refused := choose(&later, known, limit)
		if refused == nil {
			continue
		}
		if s.fixed {
			return time.Time{}, false
		}
		end, err := p.endOfAggregates(ctx, later, &queryable.Choice{Combined: refused.DroppedBelow, OnlyDropped: true})
		if err != nil || end >= later.maxT {
			return time.Time{}, false
		}
		delay = max(delay, end+1-s.minT)
	}
	lead, _ := aggregate.BackfillOf(ctx)
	return time.UnixMilli(stmt.Start.UnixMilli() + delay).Add(lead), delay > 0
}
