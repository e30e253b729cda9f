package engine

import (
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"
)

// This file copies matchers across joins, so that each side reads only what can match. In
//
//	rate(x{namespace="a"}[5m]) * on (namespace, pod) max by (namespace, pod) (y)
//
// y becomes y{namespace="a"}. A matcher and a join both treat a missing label as empty, so this holds for every type of matcher.
//
// An operand is narrowed only if that removes exactly the series that fail the matcher, and changes no others. Narrowing a part
// of it, such as one side of "or", could create series. They would not match either, but could cause a duplicate match.

// seriesFunctions compute each output series from one input series, and keep its ordinary labels.
var seriesFunctions = strings.Fields(`
	rate irate increase delta idelta deriv predict_linear changes resets
	avg_over_time count_over_time first_over_time last_over_time mad_over_time max_over_time min_over_time
	present_over_time quantile_over_time stddev_over_time stdvar_over_time sum_over_time
	abs ceil floor round sgn exp sqrt ln log2 log10 clamp clamp_max clamp_min timestamp sort sort_desc
	histogram_avg histogram_count histogram_sum`)

// groupAggregations compute each group from its own series, and keep the grouping labels.
var groupAggregations = []parser.ItemType{
	parser.SUM, parser.AVG, parser.MIN, parser.MAX, parser.COUNT, parser.GROUP, parser.STDDEV, parser.STDVAR,
	parser.QUANTILE, parser.TOPK, parser.BOTTOMK,
}

// maxNarrowedMatchers excludes huge expressions from the rewrite, because every selector may get the matchers of all others.
const maxNarrowedMatchers = 256

// narrowJoins adds the implied matchers to a statement. Its nodes keep their positions in the user's text, and each selector
// keeps its first matcher, which identifies it in queryable.Substitutions.
func narrowJoins(s parser.Statement) (changed bool) {
	if stmt, ok := s.(*parser.EvalStmt); ok {
		for selector, matchers := range impliedMatchers(stmt.Expr) {
			selector.LabelMatchers = slices.Concat(selector.LabelMatchers, matchers)
			changed = true
		}
	}
	return changed
}

// impliedMatchers returns the matchers that can be added to the selectors of expr without changing its result.
func impliedMatchers(expr parser.Expr) map[*parser.VectorSelector][]*labels.Matcher {
	selectors := parser.ExtractSelectors(expr)
	var names []string
	for _, m := range slices.Concat(selectors...) {
		names = append(names, m.Name)
	}
	if len(selectors) < 2 || len(names) > maxNarrowedMatchers {
		return nil
	}
	slices.Sort(names)
	implied := map[*parser.VectorSelector][]*labels.Matcher{}
	for _, name := range slices.Compact(names) {
		if !isReservedLabel(name) {
			narrower{name, implied}.visit(expr)
		}
	}
	return implied
}

// isReservedLabel reports whether the engine itself may remove or rename a label, such as __name__ or original___tenant_id__.
func isReservedLabel(name string) bool { return strings.HasSuffix(name, "__") }

// origin says where one label of an expression comes from. The zero value claims nothing.
type origin struct {
	// Adding a matcher to all these selectors has the same effect as applying it to the result.
	selectors []*parser.VectorSelector
	// Every series of the result satisfies these matchers.
	matchers []*labels.Matcher
}

// narrower finds the implied matchers of one label.
type narrower struct {
	label   string
	implied map[*parser.VectorSelector][]*labels.Matcher
}

// visit narrows all joins within node, and returns the origin of the label in its result.
func (w narrower) visit(node parser.Node) (result origin) {
	switch n := node.(type) {
	case *parser.VectorSelector:
		own := slices.DeleteFunc(slices.Clone(n.LabelMatchers), func(m *labels.Matcher) bool { return m.Name != w.label })
		return origin{[]*parser.VectorSelector{n}, own}
	case *parser.BinaryExpr:
		if n.VectorMatching != nil { // Both operands are vectors.
			return w.join(n)
		}
	}
	for child := range parser.ChildrenIter(node) {
		// A node that keeps the label has only one operand with series. Scalars and strings have no origin.
		if o := w.visit(child); len(o.selectors) > 0 && w.keepsLabel(node) {
			result = o
		}
	}
	return result
}

// keepsLabel reports whether filtering the operand of node by the label is the same as filtering its result.
func (w narrower) keepsLabel(node parser.Node) bool {
	switch n := node.(type) {
	case *parser.ParenExpr, *parser.UnaryExpr, *parser.StepInvariantExpr, *parser.MatrixSelector, *parser.SubqueryExpr:
		return true
	case *parser.BinaryExpr: // With a scalar.
		return true
	case *parser.AggregateExpr:
		return slices.Contains(groupAggregations, n.Op) && slices.Contains(n.Grouping, w.label) != n.Without
	case *parser.Call:
		switch n.Func.Name {
		case "label_replace", "label_join":
			target, ok := n.Args[1].(*parser.StringLiteral)
			return ok && target.Val != w.label
		case "histogram_quantile":
			return w.label != labels.BucketLabel
		}
		return slices.Contains(seriesFunctions, n.Func.Name)
	}
	return false
}

// join is visit for an operator between two vectors.
func (w narrower) join(n *parser.BinaryExpr) origin {
	left, right, m := w.visit(n.LHS), w.visit(n.RHS), n.VectorMatching
	if m.FillValues.LHS != nil || m.FillValues.RHS != nil {
		return origin{}
	}
	if compared := slices.Contains(m.MatchingLabels, w.label) == m.On; !compared {
		return w.inherited(n, left, right)
	}
	both := slices.Concat(left.selectors, right.selectors)
	switch n.Op {
	case parser.LOR:
		if len(left.selectors) == 0 || len(right.selectors) == 0 {
			return origin{}
		}
		return origin{both, slices.DeleteFunc(left.matchers, func(m *labels.Matcher) bool { return !hasMatcher(right.matchers, m) })}
	case parser.LUNLESS:
		if len(left.selectors) == 0 {
			return origin{}
		}
		w.copyMatchers(left, right)
		return origin{both, left.matchers}
	}
	w.copyMatchers(left, right)
	w.copyMatchers(right, left)
	return origin{both, slices.Concat(left.matchers, right.matchers)}
}

// inherited returns the origin of a label that a join does not compare.
func (w narrower) inherited(n *parser.BinaryExpr, left, right origin) origin {
	switch m := n.VectorMatching; {
	case slices.Contains(m.Include, w.label):
		return origin{} // Narrowing the "one" side would hide its duplicates.
	case n.Op == parser.LAND, n.Op == parser.LUNLESS, m.Card == parser.CardManyToOne:
		return left
	case m.Card == parser.CardOneToMany:
		return right
	}
	return origin{}
}

func (w narrower) copyMatchers(from, to origin) {
	for _, s := range to.selectors {
		for _, m := range from.matchers {
			if !hasMatcher(s.LabelMatchers, m) && !hasMatcher(w.implied[s], m) {
				w.implied[s] = append(w.implied[s], m)
			}
		}
	}
}

func hasMatcher(list []*labels.Matcher, m *labels.Matcher) bool {
	return slices.ContainsFunc(list, func(o *labels.Matcher) bool { return o.Type == m.Type && o.Name == m.Name && o.Value == m.Value })
}
