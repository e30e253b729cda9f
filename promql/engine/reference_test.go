package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"

	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
)

// narrowing is an engine that evaluates the rewritten expression.
type narrowing struct{ prom.QueryEngine }

func narrowQuery(q prom.Query, err error) (prom.Query, error) {
	if err == nil {
		narrowJoins(q.Statement())
	}
	return q, err
}

func (n narrowing) NewInstantQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, text string, at time.Time) (prom.Query, error) {
	return narrowQuery(n.QueryEngine.NewInstantQuery(ctx, q, opts, text, at))
}

func (n narrowing) NewRangeQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, text string, start, end time.Time, step time.Duration) (prom.Query, error) {
	return narrowQuery(n.QueryEngine.NewRangeQuery(ctx, q, opts, text, start, end, step))
}

// reference decides whether a result is right, by running only the Prometheus engine. A join may lose errors and annotations in
// two ways, and it reproduces both: the rewrite, and skipping the right side of an empty left side.
type reference struct {
	t          *testing.T
	prometheus prom.QueryEngine
	evaluate   func(prom.QueryEngine, asked) *prom.Result
	near       func(x, y float64) bool
}

func evaluateOn(t *testing.T, source *queryable.Queryable) func(prom.QueryEngine, asked) *prom.Result {
	return func(e prom.QueryEngine, a asked) *prom.Result { return a.query(t, t.Context(), e, source) }
}

// difference returns "" if got is a correct result for a.
func (r reference) difference(a asked, got *prom.Result) string {
	asWritten := r.evaluate(r.prometheus, a)
	if diff := r.strictDifference(a, asWritten, got); diff == "" || got.Err != nil {
		return diff
	}
	if diff := r.valueDifference(asWritten, got); asWritten.Err == nil && diff != "" {
		return diff
	}
	rewritten := r.evaluate(narrowing{r.prometheus}, a)
	diff := r.strictDifference(a, rewritten, got)
	if diff == "" {
		return ""
	}
	// The cache and other nodes can cut the range anywhere, so the result lies between the whole range and separate steps.
	stepwise, skipped := r.evaluateStepwise(a)
	if rewritten.Err == nil && !skipped {
		return diff
	}
	for key, annotation := range stepwise.Warnings {
		// The choice of a resolution, and thus its warning, differs for a single step.
		if got.Warnings[key] == nil && !errors.Is(annotation, aggregate.ErrApproximate) {
			return "missing annotation: " + key
		}
	}
	if rewritten.Err != nil {
		return r.valueDifference(stepwise, got)
	}
	maps.DeleteFunc(rewritten.Warnings, func(key string, annotation error) bool { // Only skipped operands have these.
		return got.Warnings[key] == nil && !errors.Is(annotation, aggregate.ErrApproximate)
	})
	return querytest.Difference(rewritten, got, r.near)
}

// strictDifference also compares the positions and details of annotations.
func (r reference) strictDifference(a asked, want, got *prom.Result) string {
	if diff := querytest.Difference(want, got, r.near); diff != "" || want.Err != nil {
		return diff
	}
	want.Warnings.AsStrings(a.expr, 0, 0) // Adds the positions.
	got.Warnings.AsStrings(a.expr, 0, 0)
	if fmt.Sprint(got.Warnings) != fmt.Sprint(want.Warnings) {
		return fmt.Sprintf("-%v\n+%v", want.Warnings, got.Warnings)
	}
	return ""
}

func (r reference) valueDifference(want, got *prom.Result) string {
	return querytest.Difference(&prom.Result{Value: want.Value, Err: want.Err}, &prom.Result{Value: got.Value}, r.near)
}

// evaluateStepwise evaluates the rewritten expression for each step separately, without the operands that this step can skip.
func (r reference) evaluateStepwise(a asked) (all *prom.Result, skipped bool) {
	all = &prom.Result{}
	var steps []prom.Matrix
	fixed := strings.NewReplacer("@ start()", fmt.Sprintf("@ %.3f", float64(a.start.UnixMilli())/1000))
	for at := a.start; a.step == 0 || !at.After(a.end); at = at.Add(a.step) {
		expr, err := querytest.Options().Parser.ParseExpr(fixed.Replace(a.expr))
		if err != nil {
			r.t.Fatal(err)
		}
		narrowJoins(&parser.EvalStmt{Expr: expr})
		evaluate := func(text string) *prom.Result {
			return r.evaluate(r.prometheus, asked{expr: text, start: at, end: at, step: a.step})
		}
		if skipOperands(expr, evaluate) {
			skipped = true
		}
		res := evaluate(expr.String())
		if res.Err != nil || a.step == 0 {
			return res, skipped
		}
		all.Warnings.Merge(res.Warnings)
		steps = append(steps, res.Value.(prom.Matrix))
	}
	all.Value = join(steps)
	return all, skipped
}

// skipOperands empties the right side of each join whose left side is empty. evaluate runs an expression at the steps of node.
func skipOperands(node parser.Node, evaluate func(string) *prom.Result) (skipped bool) {
	if n, ok := node.(*parser.SubqueryExpr); ok {
		window := n.String()[len(n.Expr.String()):]
		return skipOperands(n.Expr, func(text string) *prom.Result { return evaluate("last_over_time((" + text + ")" + window + ")") })
	}
	for child := range parser.ChildrenIter(node) {
		if skipOperands(child, evaluate) {
			skipped = true
		}
	}
	if n, ok := node.(*parser.BinaryExpr); ok && n.VectorMatching != nil && n.Op != parser.LOR {
		fills := n.VectorMatching.FillValues.LHS != nil
		if left, err := evaluate(n.LHS.String()).Matrix(); err == nil && len(left) == 0 && !fills {
			n.RHS = &parser.VectorSelector{Name: "missing"}
			skipped = true
		}
	}
	return skipped
}
