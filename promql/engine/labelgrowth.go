package engine

import (
	"context"
	"maps"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"

	"herringbone/promql/queryable"
	"herringbone/storage/budget"
)

// This file estimates how long the labels that functions create can become, and reserves memory for them.

// length bounds the length of a label: so many bytes, and so many times the longest label of
// a series that was read. Nested calls of label_replace and label_join multiply it.
type length struct{ bytes, times float64 }

func (l length) plus(o length) length {
	return length{min(l.bytes+o.bytes, maxEstimate), min(l.times+o.times, maxEstimate)}
}

func (l length) by(times float64) length {
	return length{min(l.bytes*times, maxEstimate), min(l.times*times, maxEstimate)}
}

func (l length) or(o length) length {
	return length{max(l.bytes, o.bytes), max(l.times, o.times)}
}

// maxEstimate is more than there is memory, so that products stay numbers.
const maxEstimate = 1 << 50

// Labels of a query that are no longer than that are within the estimates for series.
const (
	usualBytes = 1 << 10
	usualTimes = 20
)

func (l length) unusual() bool { return l.bytes > usualBytes || l.times > usualTimes }

// reserve reserves memory for the labels that are made of one series, before they are made.
func (l length) reserve(ctx context.Context, longest int) error {
	const copies = 3 // The text, the labels that it gets into, those before.
	return queryable.SourceError(budget.Reserve(ctx, int64(min(copies*(l.bytes+l.times*float64(longest)), maxEstimate))))
}

// createdLabelLength returns the length of all labels together that functions make of one series.
func createdLabelLength(s parser.Statement) (sum length) {
	if stmt, ok := s.(*parser.EvalStmt); ok {
		labelLengths(stmt.Expr, &sum)
	}
	return sum
}

// labelLengths returns the lengths of the labels that functions made in the series of a node.
// Others are as they were read.
func labelLengths(node parser.Node, sum *length) map[string]length {
	of := map[string]length{}
	for child := range parser.ChildrenIter(node) {
		for name, l := range labelLengths(child, sum) {
			of[name] = l.or(of[name])
		}
	}
	call, ok := node.(*parser.Call)
	if !ok {
		return of
	}
	made := map[string]length{}
	get := func(source parser.Expr) length {
		if l, ok := of[literal(source)]; ok {
			return l.or(length{times: 1}) // Not all series have the one that was made.
		}
		return length{times: 1}
	}
	switch call.Func.Name {
	case "label_replace":
		replacement := literal(call.Args[2])
		source := get(call.Args[3]).by(float64(strings.Count(replacement, "$")))
		made[literal(call.Args[1])] = source.plus(length{bytes: float64(len(replacement))})
	case "label_join":
		var all length
		for _, source := range call.Args[3:] {
			all = all.plus(get(source)).plus(length{bytes: float64(len(literal(call.Args[2])))})
		}
		made[literal(call.Args[1])] = all
	case "absent", "absent_over_time": // They take labels from the text of the selector.
		parser.Inspect(call, func(n parser.Node, _ []parser.Node) error {
			if s, ok := n.(*parser.VectorSelector); ok {
				for _, m := range s.LabelMatchers {
					made[m.Name] = length{bytes: float64(len(m.Value))}
				}
			}
			return nil
		})
	}
	for _, l := range made {
		*sum = sum.plus(l)
	}
	maps.Copy(of, made)
	return of
}

func literal(e parser.Expr) string {
	if s, ok := e.(*parser.StringLiteral); ok {
		return s.Val
	}
	return ""
}

// reservingQueryable is a Queryable for a query that makes unusually long labels of the series found.
type reservingQueryable struct {
	storage.Queryable
	made length
}

// Querier implements storage.Queryable.
func (g reservingQueryable) Querier(minT, maxT int64) (storage.Querier, error) {
	q, err := g.Queryable.Querier(minT, maxT)
	return reservingQuerier{q, g.made}, err
}

type reservingQuerier struct {
	storage.Querier
	made length
}

func (q reservingQuerier) Select(ctx context.Context, sorted bool, hints *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
	return &reservingSet{SeriesSet: q.Querier.Select(ctx, sorted, hints, matchers...), ctx: ctx, made: q.made}
}

// reservingSet reserves memory for what is made of its series.
type reservingSet struct {
	storage.SeriesSet
	ctx  context.Context
	made length
	err  error
}

func (s *reservingSet) Next() bool {
	if s.err != nil || !s.SeriesSet.Next() {
		return false
	}
	longest := 0
	s.At().Labels().Range(func(l labels.Label) { longest = max(longest, len(l.Value)) })
	s.err = s.made.reserve(s.ctx, longest)
	return s.err == nil
}

// Unwrap lets range functions find the aggregates of the set.
func (s *reservingSet) Unwrap() storage.SeriesSet { return s.SeriesSet }

func (s *reservingSet) Err() error {
	if s.err != nil {
		return s.err
	}
	return s.SeriesSet.Err()
}
