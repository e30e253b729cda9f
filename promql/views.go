package promql

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/promql/parser"
)

// CheckView returns an error unless expr can define an SQL view with this step and these labels. Statements evaluate only
// the steps that they need, so no step's result may depend on the evaluated range.
func (a *API) CheckView(text string, step time.Duration, labels []string) error {
	// bindRange would also turn start() into a number, and so hide it from the checks.
	expr, err := a.parser.ParseExpr(bindCalls(text, map[parser.ItemType]int64{parser.STEP: step.Milliseconds()}))
	if err != nil {
		return err
	}
	if t := expr.Type(); t != parser.ValueTypeVector && t != parser.ValueTypeScalar {
		return fmt.Errorf("the result must be an instant vector or a scalar, not a %s", parser.DocumentedType(t))
	}
	if err := a.engine.Divisible(expr); err != nil {
		return fmt.Errorf("a row must be the same whichever time range a statement reads, but %w", err)
	}
	if err := checkViewNode(expr, step, false); err != nil {
		return err
	}
	for _, label := range grouping(expr) {
		if !slices.Contains(labels, label) {
			return fmt.Errorf("the result is grouped by %q, so add that to labels", label)
		}
	}
	return nil
}

// checkViewNode checks the tree below node. Inside a subquery, windows can have any length.
func checkViewNode(node parser.Node, step time.Duration, inSubquery bool) error {
	window, isSubquery := step, false
	switch n := node.(type) {
	case *parser.AggregateExpr:
		if n.Op == parser.TOPK || n.Op == parser.BOTTOMK {
			return errors.New("topk and bottomk break ties differently for different time ranges; use ORDER BY and LIMIT in SQL")
		}
	case *parser.Call:
		if strings.HasPrefix(n.Func.Name, "sort") {
			return fmt.Errorf("%s has no effect on a table; use ORDER BY in SQL", n.Func.Name)
		}
	case *parser.MatrixSelector:
		window = n.Range
	case *parser.SubqueryExpr:
		window, isSubquery = n.Range, true
	}
	if window != step && !inSubquery {
		return fmt.Errorf("the window [%s] differs from the step, so rows would not add up to the total; use [step()]", model.Duration(window))
	}
	for child := range parser.ChildrenIter(node) {
		if err := checkViewNode(child, step, inSubquery || isSubquery); err != nil {
			return err
		}
	}
	return nil
}

// grouping returns the labels of expr's result if it is an aggregation with by, or arithmetic on one. Other labels are known only
// when it is evaluated.
func grouping(expr parser.Expr) []string {
	switch n := expr.(type) {
	case *parser.ParenExpr:
		return grouping(n.Expr)
	case *parser.BinaryExpr:
		if n.VectorMatching == nil { // At least one side is a scalar.
			return append(grouping(n.LHS), grouping(n.RHS)...)
		}
	case *parser.AggregateExpr:
		if !n.Without {
			return n.Grouping
		}
	}
	return nil
}
