package engine

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
)

// This file decides from the expression whether a result may be cached, and which samples each step reads.

var (
	errNothingKept  = errors.New("the results cache is disabled")
	errWithoutCache = errors.New("the request sets nocache or partial_response")
)

// keepable decides whether the answer of a range query may be kept and put together from
// parts. expr is as it was parsed.
func (q *query) keepable(expr parser.Expr) {
	err := q.engine.keeps(q.options, expr)
	if err == nil {
		q.kept = expr
	}
	q.explain.keeps(err)
}

func (e *Engine) keeps(o QueryOptions, expr parser.Expr) error {
	switch {
	case e.Results == nil:
		return errNothingKept
	case o.NoCache:
		return errors.Join(errWithoutCache, e.Divisible(expr))
	}
	return e.Divisible(expr)
}

// Divisible returns an error unless the result of expr can be put together from results for parts of its range.
func (e *Engine) Divisible(expr parser.Expr) error {
	return dependence(expr, e.options.LateNames)
}

// dependentError says that evaluating a part of the range may not give the same
// as cutting that part out of the whole, because of some nodes.
type dependentError struct{ nodes []parser.Node }

func (e *dependentError) Error() string {
	const maxNodes, maxLength = 10, 100
	var texts []string
	for _, node := range e.nodes[:min(len(e.nodes), maxNodes)] {
		text := node.String()
		if len(text) > maxLength {
			text = strings.ToValidUTF8(text[:maxLength], "") + "…"
		}
		texts = append(texts, text)
	}
	if len(e.nodes) > maxNodes {
		texts = append(texts, "…")
	}
	return "steps may depend on the range because of " + strings.Join(texts, ", ")
}

// dependence returns an error if a step of expr may not be evaluated without the others.
// lateNames: metric names are dropped at the end of the evaluation.
//
// Three things prevent it: values that are taken from the query's start or end, or are
// evaluated there; results that depend on the order of series, if that depends on which
// series have samples anywhere in the range; and two series with the same labels, which
// are an error in the whole range although they have no step in common. In doubt there is an
// error. Whether topk or bottomk chose between equal values shows in the evaluation.
//
// The order in which an aggregation adds its series may also depend on the range. That changes only the rounding, and is accepted.
func dependence(expr parser.Expr, lateNames bool) error {
	if nodes := dependentNodes(nil, expr, lateNames, false); len(nodes) > 0 {
		return &dependentError{nodes}
	}
	return nil
}

// dependentNodes appends those in the tree below node to found. nested: a subquery is around it.
func dependentNodes(found []parser.Node, node parser.Node, lateNames, nested bool) []parser.Node {
	// Two metrics below one function of a subquery; or one series that
	// shall lose its name at some steps and keep it at others.
	b, isBinary := node.(*parser.BinaryExpr)
	mixesNames := isBinary && b.Op == parser.LOR && (nested || lateNames)
	if mixesNames || isDependent(node) {
		found = append(found, node)
	}
	_, isSubquery := node.(*parser.SubqueryExpr)
	for child := range parser.ChildrenIter(node) {
		found = dependentNodes(found, child, lateNames, nested || isSubquery)
	}
	return found
}

func isDependent(node parser.Node) bool {
	dependent := false
	switch n := node.(type) {
	case *parser.VectorSelector:
		dependent = n.Timestamp != nil || n.StartOrEnd != 0 || n.OriginalOffsetExpr != nil ||
			n.Anchored || n.Smoothed || !oneMetric(n)
	case *parser.MatrixSelector:
		dependent = n.RangeExpr != nil
	case *parser.SubqueryExpr:
		dependent = n.Timestamp != nil || n.StartOrEnd != 0 ||
			n.OriginalOffsetExpr != nil || n.RangeExpr != nil || n.StepExpr != nil
	case *parser.BinaryExpr:
		m := n.VectorMatching
		dependent = m != nil && (m.FillValues.LHS != nil || m.FillValues.RHS != nil ||
			slices.Contains(m.MatchingLabels, labels.MetricName) || slices.Contains(m.Include, labels.MetricName))
	case *parser.Call:
		dependent = dependentFunction(n)
	case *parser.AggregateExpr:
		dependent = slices.Contains(n.Grouping, labels.MetricName) || n.Op == parser.LIMITK || n.Op == parser.LIMIT_RATIO
	case *parser.ParenExpr, *parser.UnaryExpr, *parser.NumberLiteral, *parser.StringLiteral:
	default:
		dependent = true
	}
	return dependent
}

// oneMetric reports whether dropping the metric name keeps series apart.
func oneMetric(n *parser.VectorSelector) bool {
	for _, m := range n.LabelMatchers {
		if m.Name == labels.MetricName && m.Type == labels.MatchEqual && m.Value != "" {
			return true
		}
	}
	return false
}

func dependentFunction(n *parser.Call) bool {
	switch n.Func.Name {
	case "start", "end", "range", "step": // Of the query.
		return true
	case "info": // Selects series for the whole range.
		return true
	case "label_replace", "label_join": // Several metric names prevent caching, as they do in a selector.
		target, ok := n.Args[1].(*parser.StringLiteral)
		return !ok || isReservedLabel(target.Val)
	}
	return false
}

// window is what a selector reads for a step: samples of matching series that are at least
// front and at most back milliseconds older than the step. Both can be negative.
type window struct {
	matchers    []*labels.Matcher
	back, front int64
}

// windowsOf returns one window a selector. Times that an expression names itself, such as
// those after @, are not provided for: the caller keeps no answers of such expressions.
func windowsOf(expr parser.Expr, lookback time.Duration) []window {
	var found []window
	parser.Inspect(expr, func(node parser.Node, path []parser.Node) error {
		s, ok := node.(*parser.VectorSelector)
		if !ok {
			return nil
		}
		back, front := s.OriginalOffset, s.OriginalOffset
		reach := lookback
		for _, above := range path {
			switch n := above.(type) {
			case *parser.MatrixSelector:
				reach = n.Range
			case *parser.SubqueryExpr:
				back += n.OriginalOffset + n.Range
				front += n.OriginalOffset
			}
		}
		found = append(found, window{s.LabelMatchers, (back + reach).Milliseconds(), front.Milliseconds()})
		return nil
	})
	return found
}
