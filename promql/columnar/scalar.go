package columnar

import (
	"math"
	"slices"

	"github.com/prometheus/prometheus/promql/parser"
)

// Scalar evaluates a scalar at all steps. The caller may change the values.
func (e *Evaluator) Scalar(node parser.Expr) ([]float64, error) {
	switch n := node.(type) {
	case *parser.ParenExpr:
		return e.Scalar(n.Expr)
	case *parser.NumberLiteral:
		return e.number(func(int) float64 { return n.Val })
	case *parser.UnaryExpr:
		values, err := e.Scalar(n.Expr)
		if err == nil && n.Op == parser.SUB {
			err = apply(values, negate)
		}
		return values, err
	case *parser.StepInvariantExpr:
		return e.scalarOnce(n)
	case *parser.BinaryExpr:
		return e.scalars(n)
	case *parser.Call:
		switch n.Func.Name {
		case "time":
			return e.number(func(i int) float64 { return float64(e.Grid.At(i)) / 1000 })
		case "pi":
			return e.number(func(int) float64 { return math.Pi })
		case "scalar":
			return e.only(n)
		}
	}
	return nil, fallback("unsupported scalar expression %s", node)
}

func (e *Evaluator) number(f func(i int) float64) ([]float64, error) {
	values := make([]float64, e.Grid.Steps)
	for i := range values {
		values[i] = f(i)
	}
	return values, nil
}

// scalars evaluates an operator between two scalars.
func (e *Evaluator) scalars(n *parser.BinaryExpr) ([]float64, error) {
	left, err := e.Scalar(n.LHS)
	if err != nil {
		return nil, err
	}
	right, err := e.Scalar(n.RHS)
	if err != nil {
		return nil, err
	}
	op := arithmetic[n.Op]
	for i, v := range left {
		var keep bool
		if left[i], keep = op(v, right[i]); n.Op.IsComparisonOperator() {
			left[i] = truth(keep)
		}
	}
	return left, nil
}

// only evaluates scalar(): the value of the only series, or NaN.
func (e *Evaluator) only(n *parser.Call) ([]float64, error) {
	values := newRow(e.Grid.Steps)
	err := e.Run(n.Args[0], func(r Row) error {
		for k, v := range r.Values {
			switch i := r.First + k; {
			case isAbsent(v):
			case isAbsent(values[i]):
				values[i] = v
			default:
				values[i] = math.NaN()
			}
		}
		return nil
	})
	for i, v := range values {
		if isAbsent(v) {
			values[i] = math.NaN()
		}
	}
	return values, err
}

// scalarOnce is once for a scalar.
func (e *Evaluator) scalarOnce(n *parser.StepInvariantExpr) ([]float64, error) {
	value, err := e.At(newGrid(e.Grid.Start, e.Grid.Start, e.Grid.Step)).Scalar(n.Expr)
	if err != nil {
		return nil, err
	}
	return e.number(func(int) float64 { return value[0] })
}

// errLikeStale guards against a NaN that became the staleness marker by losing its sign.
var errLikeStale = fallback("a value became a staleness marker")

// apply replaces each value of a row by what f makes of it.
func apply(values []float64, f func(float64) float64) error {
	for i, v := range values {
		if !isAbsent(v) {
			if values[i] = f(v); isAbsent(values[i]) {
				return errLikeStale
			}
		}
	}
	return nil
}

// negate changes the sign.
func negate(v float64) float64 { return -v }

// OnlyPresence reports whether nothing depends on the values of a selector, only on whether
// there are any.
func (e *Evaluator) OnlyPresence(n *parser.VectorSelector) bool { return e.valueless[n] }

// Unlabelled reports whether nothing depends on the labels of a selector's series: all go
// into one group.
func (e *Evaluator) Unlabelled(n *parser.VectorSelector) bool { return e.unlabelled[n] }

// oneGroup are the aggregations that add up all series of a group.
var oneGroup = []parser.ItemType{parser.SUM, parser.AVG, parser.MIN, parser.MAX, parser.COUNT, parser.GROUP, parser.STDDEV, parser.STDVAR}

// findUnlabelled returns the selectors that an aggregation without by and without takes
// whole.
func findUnlabelled(expr parser.Expr) map[*parser.VectorSelector]bool {
	found := map[*parser.VectorSelector]bool{}
	parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
		a, ok := n.(*parser.AggregateExpr)
		if !ok || a.Without || len(a.Grouping) > 0 || !slices.Contains(oneGroup, a.Op) {
			return nil
		}
		if s, ok := unwrapped(a.Expr).(*parser.VectorSelector); ok {
			found[s] = true
		}
		return nil
	})
	return found
}

// findValueless returns the selectors whose samples are only counted or looked for.
func findValueless(expr parser.Expr) map[*parser.VectorSelector]bool {
	found := map[*parser.VectorSelector]bool{}
	parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
		var argument parser.Expr
		switch n := n.(type) {
		case *parser.AggregateExpr:
			if n.Op == parser.COUNT || n.Op == parser.GROUP {
				argument = n.Expr
			}
		case *parser.Call:
			if n.Func.Name == "absent" {
				argument = n.Args[0]
			}
		case *parser.BinaryExpr:
			if n.Op == parser.LAND || n.Op == parser.LUNLESS {
				argument = n.RHS
			}
		}
		if s, ok := unwrapped(argument).(*parser.VectorSelector); ok {
			found[s] = true
		}
		return nil
	})
	return found
}

// unwrapped is what stands in parentheses, or is evaluated once for all steps.
func unwrapped(n parser.Expr) parser.Expr {
	for {
		switch inner := n.(type) {
		case *parser.ParenExpr:
			n = inner.Expr
		case *parser.StepInvariantExpr:
			n = inner.Expr
		default:
			return n
		}
	}
}
