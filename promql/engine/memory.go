package engine

import (
	"slices"
	"unsafe"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"

	"herringbone/promql/queryable"
)

// copies says how many matrices of a selector's series are alive at once, for the selectors
// of a statement in the order in which they are selected. The engine evaluates an
// expression whole before the one around it, and keeps both until that is done. Those
// further down are free by then.
type copies struct{ bySelector []int }

// counted prepares a Queryable of ours to reserve memory for what the engine keeps;
// others reserve none.
func (e *Engine) counted(q storage.Queryable, opts prom.QueryOpts) (storage.Queryable, *copies) {
	own, ok := q.(*queryable.Queryable)
	if !ok {
		return q, nil
	}
	c := &copies{}
	return own.For(queryable.Use{Kind: queryable.Evaluated, Copies: c.at, Lookback: e.lookback(opts).Milliseconds()}), c
}

// of looks at a statement, before it is executed.
func (c *copies) of(s parser.Statement) {
	eval, ok := s.(*parser.EvalStmt)
	if !ok || c == nil {
		return
	}
	parser.Inspect(eval.Expr, func(node parser.Node, path []parser.Node) error {
		if _, ok := node.(*parser.VectorSelector); ok {
			n := 1
			if kept(path) {
				n = 2
			}
			c.bySelector = append(c.bySelector, n)
		}
		return nil
	})
}

// at is for the n-th Select.
func (c *copies) at(n int) int {
	if n >= len(c.bySelector) {
		return 2 // Of a function that selects itself.
	}
	return c.bySelector[n]
}

// kept reports whether something around a selector makes a second matrix that is
// about as large. A function of range vectors makes its only one, and the groups of
// an aggregation without labels are few.
func kept(path []parser.Node) bool {
	below := parser.ValueTypeVector
	for i := len(path) - 1; i >= 0; i-- {
		switch n := path[i].(type) {
		case *parser.MatrixSelector:
			below = parser.ValueTypeMatrix
		case *parser.AggregateExpr:
			if !few(n) {
				return true
			}
			return false // What is around it has few series.
		case *parser.Call:
			if below != parser.ValueTypeMatrix && !slices.Contains(inPlaceFunctions, n.Func.Name) {
				return true
			}
			below = parser.ValueTypeVector
		case *parser.BinaryExpr, *parser.UnaryExpr, *parser.SubqueryExpr:
			return true
		}
	}
	return false
}

// inPlaceFunctions are those for which Prometheus' engine overwrites the matrix of their argument.
var inPlaceFunctions = []string{
	"abs", "ceil", "floor", "sgn", "exp", "sqrt", "ln", "log2", "log10", "deg", "rad",
	"sin", "cos", "tan", "asin", "acos", "atan", "sinh", "cosh", "tanh", "asinh", "acosh", "atanh",
}

func few(a *parser.AggregateExpr) bool {
	switch a.Op {
	case parser.TOPK, parser.BOTTOMK, parser.LIMITK, parser.LIMIT_RATIO, parser.COUNT_VALUES:
		return false
	}
	return len(a.Grouping) == 0 && !a.Without
}

// resultBytes is what the result of a query holds.
func resultBytes(v parser.Value) int64 {
	switch v := v.(type) {
	case prom.Matrix:
		n := int64(len(v)) * int64(unsafe.Sizeof(prom.Series{}))
		for _, s := range v {
			n += int64(len(s.Floats)) * int64(unsafe.Sizeof(prom.FPoint{}))
			n += histogramBytes(s.Histograms)
		}
		return n
	case prom.Vector:
		n := int64(len(v)) * int64(unsafe.Sizeof(prom.Sample{}))
		for _, s := range v {
			if s.H != nil {
				n += int64(s.H.Size())
			}
		}
		return n
	}
	return 0
}

func histogramBytes(points []prom.HPoint) (n int64) {
	for _, p := range points {
		n += int64(unsafe.Sizeof(p)) + int64(p.H.Size())
	}
	return n
}
