package columnar

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/prometheus/prometheus/promql/parser"
)

const (
	// Only expressions of at most so many nodes are looked for.
	maxRepeatedNodes = 30
	// Rows that take more are not kept: they are evaluated again.
	maxRepeatedBytes = 32 << 20
)

// repeated is an expression that stands in a query several times. It is evaluated once; its
// rows are kept until they were put out for each of its places.
type repeated struct {
	places int // That are not evaluated yet.
	rows   []Row
	bytes  int64
	kept   bool // Rows are there.
}

// findRepeated returns the expressions that stand in several places, by their nodes. Those
// within a repeated one are only counted where it is evaluated.
func findRepeated(expr parser.Expr) map[parser.Node]*repeated {
	byText := map[string]*repeated{}
	found := map[parser.Node]*repeated{}
	var walk func(n parser.Node)
	walk = func(n parser.Node) {
		if e, ok := n.(parser.Expr); ok && e.Type() == parser.ValueTypeVector && nodes(n, maxRepeatedNodes) >= 0 {
			text := Key(e)
			r := byText[text]
			if r == nil {
				r = &repeated{}
				byText[text] = r
			}
			found[n] = r
			if r.places++; r.places > 1 {
				return
			}
		}
		switch n.(type) {
		case *parser.SubqueryExpr, *parser.StepInvariantExpr, *parser.MatrixSelector: // Evaluated at other steps.
			return
		}
		for child := range parser.ChildrenIter(n) {
			walk(child)
		}
	}
	walk(expr)
	for n, r := range found {
		if r.places < 2 {
			delete(found, n)
		}
	}
	return found
}

// Key returns a text that identifies an expression. String alone does not, because it rounds durations to milliseconds.
func Key(expr parser.Expr) string {
	key := []byte(expr.String())
	parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
		switch n := n.(type) {
		case *parser.NumberLiteral:
			if n.Duration {
				key = strconv.AppendFloat(append(key, 0), n.Val, 'g', -1, 64)
			}
		// Inspect does not visit the literals of a duration expression, so its result is used.
		case *parser.VectorSelector:
			key = fmt.Appendf(key, "\x00%d", n.OriginalOffset)
		case *parser.MatrixSelector:
			key = fmt.Appendf(key, "\x00%d", n.Range)
		case *parser.SubqueryExpr:
			key = fmt.Appendf(key, "\x00%d %d %d", n.OriginalOffset, n.Range, n.Step)
		}
		return nil
	})
	return string(key)
}

// nodes returns what is left of most when the nodes of a tree are taken off; less than 0 if
// there are more.
func nodes(n parser.Node, most int) int {
	most--
	for child := range parser.ChildrenIter(n) {
		if most < 0 {
			break
		}
		most = nodes(child, most)
	}
	return most
}

// runRepeated is run for one place of an expression.
func (e *Evaluator) runRepeated(node parser.Expr, r *repeated, out Sink) error {
	r.places--
	if s, ok := unwrapped(node).(*parser.VectorSelector); ok { // Another place may need its values and labels.
		delete(e.valueless, s)
		delete(e.unlabelled, s)
	}
	switch {
	case r.kept:
		return e.replay(r, out)
	case r.places == 0 || r.bytes > maxRepeatedBytes:
		return e.evaluate(e, node, out)
	}
	infos := len(e.nonCounters) + len(e.corrections)
	warnings, err := e.Aside(func() error {
		return e.evaluate(e, node, func(one Row) error {
			if err := e.record(r, one); err != nil {
				return err
			}
			return out(one)
		})
	})
	if err != nil {
		return err
	}
	annotated := len(warnings) > 0 || len(e.nonCounters)+len(e.corrections) > infos // Annotations name the place in the text.
	r.kept = !annotated && r.bytes <= maxRepeatedBytes
	if !r.kept {
		e.forget(r)
	}
	e.Warnings.Merge(warnings)
	return nil
}

// record keeps a copy of a row, unless there are too many. They do not count as samples that
// are held: the engine, which evaluates each place, would not hold them.
func (e *Evaluator) record(r *repeated, one Row) error {
	if r.bytes > maxRepeatedBytes {
		return nil
	}
	if one.Histograms != nil { // Another place may not support them, or may need more than their totals.
		e.forget(r)
		return nil
	}
	n := int64(len(one.Values))*8 + rowBytes
	if err := e.Grow(n); err != nil {
		return err
	}
	r.bytes += n
	one.Values = slices.Clone(one.Values)
	r.rows = append(r.rows, one)
	if r.bytes > maxRepeatedBytes {
		e.Shrink(r.bytes)
		r.rows = nil
	}
	return nil
}

// forget drops what was recorded: the other places are evaluated for themselves.
func (e *Evaluator) forget(r *repeated) {
	if r.rows != nil {
		e.Shrink(r.bytes)
	}
	r.rows, r.bytes = nil, maxRepeatedBytes+1
}

// replay puts out the rows of an expression that was evaluated before.
func (e *Evaluator) replay(r *repeated, out Sink) error {
	values := make([]float64, e.Grid.Steps)
	for _, one := range r.rows {
		one.Values = append(values[:0], one.Values...)
		if err := out(one); err != nil {
			return err
		}
	}
	if r.places == 0 {
		e.Shrink(r.bytes)
		r.rows = nil
	}
	return nil
}
