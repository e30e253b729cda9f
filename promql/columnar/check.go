package columnar

import (
	"slices"
	"strings"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/promql/parser"
)

// Check returns a FallbackError with all reasons if an expression cannot be evaluated here, whatever the
// samples are. The expression must be preprocessed, like those that Prometheus' engine
// evaluates.
func Check(expr parser.Expr, o Options) error {
	var reasons []string
	report := func(why string) {
		if !slices.Contains(reasons, why) {
			reasons = append(reasons, why)
		}
	}
	if _, ok := unwrapped(expr).(*parser.MatrixSelector); ok {
		report("the query returns raw samples")
	}
	if len(parser.ExtractSelectors(expr)) == 0 {
		report("the query has no selector")
	}
	check(&o, expr, false, report)
	if len(reasons) > 0 {
		return &FallbackError{strings.Join(reasons, "; ")}
	}
	return nil
}

// check reports what is unsupported in the tree below node. once: it is evaluated at one step.
func check(o *Options, node parser.Node, once bool, report func(why string)) {
	var err error
	switch n := node.(type) {
	case *parser.VectorSelector:
		err = checkSelector(n)
	case *parser.Call:
		err = checkCall(n, once)
	case *parser.AggregateExpr:
		err = checkAggregation(n)
	case *parser.SubqueryExpr:
		err = checkSubquery(n)
	case *parser.BinaryExpr:
		err = checkBinary(o, n)
	case *parser.StepInvariantExpr:
		once = true
	case *parser.MatrixSelector, *parser.UnaryExpr, *parser.ParenExpr, *parser.NumberLiteral, *parser.StringLiteral:
	default:
		err = fallback("unsupported expression %s", n)
	}
	if err != nil {
		report(err.Error())
	}
	for child := range parser.ChildrenIter(node) {
		check(o, child, once, report)
	}
}

func checkAggregation(n *parser.AggregateExpr) error {
	_, constant := n.Param.(*parser.NumberLiteral)
	switch {
	case !slices.Contains(aggregations, n.Op):
		return fallback("%s", n.Op)
	case n.Op == parser.COUNT_VALUES && isInvalidLabelName(n.Param):
		return fallback("count_values has an invalid label name")
	case n.Op == parser.LIMIT_RATIO && !constant:
		return fallback("%s has a non-numeric parameter", n.Op)
	case n.Param != nil && hasFixedTime(n.Param):
		return fallback("a parameter uses the @ modifier") // The engine forgets that it is fixed.
	}
	return nil
}

// hasFixedTime reports whether anything in an expression has a time of its own.
func hasFixedTime(expr parser.Expr) bool {
	return has(expr, func(n parser.Node) bool {
		switch n := n.(type) {
		case *parser.VectorSelector:
			return n.Timestamp != nil
		case *parser.SubqueryExpr:
			return n.Timestamp != nil
		}
		return false
	})
}

// has reports whether f is true for any node of a tree.
func has(n parser.Node, f func(parser.Node) bool) bool {
	if f(n) {
		return true
	}
	for child := range parser.ChildrenIter(n) {
		if has(child, f) {
			return true
		}
	}
	return false
}

func checkSelector(n *parser.VectorSelector) error {
	if n.Anchored || n.Smoothed {
		return fallback("the selector is anchored or smoothed")
	}
	return nil
}

// checkBinary is check for the node of an operator alone.
func checkBinary(o *Options, n *parser.BinaryExpr) error {
	vectors := n.LHS.Type() == parser.ValueTypeVector && n.RHS.Type() == parser.ValueTypeVector
	switch {
	case vectors && n.Op.IsSetOperator():
		if n.Op == parser.LOR && o.LateNames {
			return fallback("the or operator is used with delayed name removal")
		}
		return nil
	case arithmetic[n.Op] == nil:
		return fallback("unsupported operator %s", n.Op)
	case n.VectorMatching != nil && (n.VectorMatching.FillValues.LHS != nil || n.VectorMatching.FillValues.RHS != nil):
		return fallback("the query uses fill modifiers")
	}
	return nil
}

// checkSubquery is check for the node of a subquery alone.
func checkSubquery(n *parser.SubqueryExpr) error {
	if hasFixedTime(n.Expr) {
		return fallback("a subquery uses the @ modifier")
	}
	return nil
}

// checkCall is check for the node of a call alone.
func checkCall(n *parser.Call, once bool) error {
	name := n.Func.Name
	at, isRange := rangeArgument(n)
	switch {
	case isRange:
		if windowFunctions[name] == nil && !called[name] {
			break
		}
		if isParenthesized(n.Args[at]) {
			return fallback("an argument of %s is in parentheses", name)
		}
		m := asSelector(n, at).Args[at].(*parser.MatrixSelector)
		if m.VectorSelector.(*parser.VectorSelector).Timestamp != nil && !once {
			return fallback("%s is applied to a fixed window at multiple steps", name)
		}
		return nil
	case name == "timestamp" && offsetFromFixed(n.Args[0]):
		return fallback("timestamp is applied to a selector with both @ and offset") // The engine forgets the offset.
	case n.Type() == parser.ValueTypeScalar:
		if name == "scalar" || name == "time" || name == "pi" {
			return nil
		}
	case name == "label_replace", name == "label_join":
		return checkLabelFunction(n)
	case hasCall(n):
		return nil
	}
	return fallback("unsupported function %s", name)
}

// checkLabelFunction finds mistakes in the text, which must be reported even if the call is in a skipped operand.
func checkLabelFunction(n *parser.Call) error {
	if slices.ContainsFunc(n.Args[1:], isParenthesized) {
		return fallback("an argument of %s is in parentheses", n.Func.Name)
	}
	joins := n.Func.Name == "label_join"
	if isInvalidLabelName(n.Args[1]) || joins && slices.ContainsFunc(n.Args[3:], isInvalidLabelName) {
		return fallback("%s has an invalid label name", n.Func.Name)
	}
	if joins {
		return nil
	}
	_, err := replacePattern(n)
	return err
}

func isInvalidLabelName(e parser.Expr) bool {
	return isParenthesized(e) || !model.UTF8Validation.IsValidLabelName(text(e))
}

// isParenthesized can be true of an argument only within the parameter of an aggregation, which Prometheus does not preprocess.
func isParenthesized(e parser.Expr) bool {
	_, ok := e.(*parser.ParenExpr)
	return ok
}

func offsetFromFixed(n parser.Expr) bool {
	s, ok := n.(*parser.VectorSelector)
	return ok && s.Timestamp != nil && s.OriginalOffset != 0
}
