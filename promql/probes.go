package promql

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/promql/engine"
	"herringbone/storage/aggregate"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// This file evaluates the parts of an expression separately. The evaluation of the whole cannot say which parts are empty,
// because the engine narrows or skips one side of a join by the other.

// part is a node of an expression, without the parentheses around it.
type part struct {
	expr   parser.Expr
	parent parser.Expr
	within []*parser.SubqueryExpr // From the outermost.
}

func withoutParentheses(expr parser.Expr) parser.Expr {
	if p, ok := expr.(*parser.ParenExpr); ok {
		return withoutParentheses(p.Expr)
	}
	return expr
}

func (p part) operands() (list []part) {
	within := p.within
	switch e := p.expr.(type) {
	case *parser.MatrixSelector:
		return nil // Its child is the same selector without the range.
	case *parser.SubqueryExpr:
		within = append(slices.Clip(within), e)
	}
	for child := range parser.ChildrenIter(p.expr) {
		list = append(list, part{withoutParentheses(child.(parser.Expr)), p.expr, within})
	}
	return list
}

func (p part) hasSeries() bool {
	return p.expr.Type() == parser.ValueTypeVector || p.expr.Type() == parser.ValueTypeMatrix
}

// isExtendedRange reports whether p is an anchored or smoothed range, which only some functions accept.
func (p part) isExtendedRange() bool {
	m, ok := p.expr.(*parser.MatrixSelector)
	return ok && p.parent != nil && (m.VectorSelector.(*parser.VectorSelector).Anchored || m.VectorSelector.(*parser.VectorSelector).Smoothed)
}

// isDataLabels reports whether p is the second argument of info(), which only looks like a selector.
func (p part) isDataLabels() bool {
	call, ok := p.parent.(*parser.Call)
	return ok && call.Func.Name == "info" && p.expr != withoutParentheses(call.Args[0])
}

// vector returns an instant vector with the series of p.
func (p part) vector() string {
	switch {
	case p.isExtendedRange():
		return p.parent.String()
	case p.expr.Type() == parser.ValueTypeMatrix:
		return "last_over_time(" + p.expr.String() + ")"
	}
	return p.expr.String()
}

// onSteps returns a query that evaluates probe wherever the whole expression evaluates p. It repeats the subqueries around p,
// so the engine does all arithmetic on time. The function overTime combines the steps of each.
func (p part) onSteps(overTime, probe string) string {
	for _, subquery := range slices.Backward(p.within) {
		probe = overTime + "((" + probe + ")" + subquery.ShortString() + ")"
	}
	return probe
}

// maxProbes bounds the queries and lookups of one request.
const maxProbes = 100

var errTooManyProbes = fmt.Errorf("the expression needs more than %d queries", maxProbes)

// prober runs probes on the steps of one query, within one attempt of its admission.
type prober struct {
	api        *API
	ctx        context.Context
	resolution engine.Limit
	steps
	probes      int
	approximate bool // Downsampled data has given a query an approximate result.
	counts      map[parser.Expr]counted
}

// steps are the times of a query. A step of 0 means an instant query at start.
type steps struct {
	start, end time.Time
	step       time.Duration
}

func (a *API) newProber(ctx context.Context, s steps) *prober {
	return &prober{api: a, ctx: ctx, resolution: optionsOf(ctx).Resolution, steps: s, counts: map[parser.Expr]counted{}}
}

// probe runs one query or lookup, and releases its memory. An incomplete result is an error, because it proves nothing.
// The samples of all probes count toward one limit.
func (p *prober) probe(read func(context.Context) error) error {
	if p.probes == maxProbes {
		return errTooManyProbes
	}
	p.probes++
	memory := budget.ReservationOf(p.ctx)
	defer memory.Settle(memory.Held())
	defer limits.QueryOf(p.ctx).SeriesCheckpoint()()
	ctx := series.WithLack(p.ctx)
	if err := read(ctx); err != nil {
		return limits.WrapTimeout(ctx, err)
	}
	if lack := series.PartialOf(ctx).Lack(); len(lack) > 0 {
		return fmt.Errorf("the result may be incomplete: %s", strings.Join(lack, "; "))
	}
	return nil
}

// query calls visit with each series of a query's result. It returns the times of the samples that the query selects.
func (p *prober) query(text string, visit func(labels.Labels, []prom.FPoint)) (read series.TimeRange, err error) {
	err = p.probe(func(ctx context.Context) error {
		q, err := p.prepare(ctx, text)
		if err != nil {
			return err
		}
		defer q.Close()
		read.MinT, read.MaxT = prom.FindMinMaxTime(q.Statement().(*parser.EvalStmt))
		res := q.Exec(ctx)
		if res.Err != nil {
			return res.Err
		}
		for _, warning := range res.Warnings {
			p.approximate = p.approximate || errors.Is(warning, aggregate.ErrApproximate)
		}
		switch v := res.Value.(type) {
		case prom.Vector:
			for _, s := range v {
				visit(s.Metric, []prom.FPoint{{T: s.T, F: s.F}})
			}
		case prom.Matrix:
			for _, s := range v {
				visit(s.Metric, s.Floats)
			}
		}
		return nil
	})
	return read, err
}

func (p *prober) prepare(ctx context.Context, text string) (prom.Query, error) {
	if err := reserveParsed(ctx, rangeParses*p.api.parser.parsedBytes(text)); err != nil {
		return nil, err
	}
	uncached := p.api.engine.With(engine.QueryOptions{Resolution: p.resolution, NoCache: true})
	if p.step == 0 {
		return uncached.NewInstantQuery(ctx, p.api.queryable, nil, text, p.start)
	}
	return uncached.NewRangeQuery(ctx, p.api.queryable, nil, text, p.start, p.end, p.step)
}

// counted is the largest number of series at any step.
type counted struct {
	series int
	read   series.TimeRange
	err    error
}

// countAt counts the series of a vector on the steps of a part.
func (p *prober) countAt(at part, vector string) (c counted) {
	c.read, c.err = p.query(at.onSteps("max_over_time", "count("+vector+")"), func(_ labels.Labels, points []prom.FPoint) {
		for _, point := range points {
			c.series = max(c.series, int(point.F))
		}
	})
	return c
}

// count counts the series of a part, once.
func (p *prober) count(at part) counted {
	c, found := p.counts[at.expr]
	if !found {
		c = p.countAt(at, at.vector())
		p.counts[at.expr] = c
	}
	return c
}
