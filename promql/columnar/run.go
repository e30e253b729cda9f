package columnar

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/schema"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/promql/queryable"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// This file has what the evaluation of every node of an expression needs: the rows of a
// value, the steps, and the bounds of memory and samples.
//
// An Evaluator is asked for the rows of any node. It evaluates scalars itself (scalar.go),
// and what stands in a query several times once (repeated.go). All other nodes are evaluated
// by the Visitor that it was made with.

// Answer is the value of a query: a prom.Matrix, whose series are not sorted, or for an instant query
// the type of its expression.
type Answer struct {
	Value    parser.Value
	Warnings annotations.Annotations // Without those that Annotations adds.
	Infos    Infos
	Totals
}

// Run evaluates a query that Check has accepted.
//
// Errors: a *FallbackError if Prometheus' engine must evaluate the query; else those
// that the engine returns.
func Run(ctx context.Context, q Query) (_ Answer, err error) {
	defer func() {
		// The engine makes an error of a panic and logs it. Packages of Prometheus panic where a
		// text is too long for a label.
		if p := recover(); p != nil {
			err = fallback("panic: %v", p)
		}
	}()
	e, err := newEvaluator(ctx, &q, evaluateNode)
	if err != nil {
		return Answer{}, err
	}
	value, err := evaluateRoot(e, q.Statement.Expr)
	if err != nil {
		return Answer{}, err
	}
	if err := e.Done(); err != nil {
		return Answer{}, err
	}
	return Answer{value, *e.Warnings, Infos{e.foundNonCounters(), e.foundCorrections()}, *e.Totals}, nil
}

// evaluateRoot returns the value of the whole expression.
func evaluateRoot(e *Evaluator, expr parser.Expr) (parser.Value, error) {
	instant := e.Query.Statement.Interval == 0
	if subquery, ok := unwrapped(expr).(*parser.SubqueryExpr); ok { // It is a range query in all but name.
		g, err := subquerySteps(e, subquery)
		if err != nil || g.Steps == 0 {
			return prom.Matrix{}, err
		}
		e, expr, instant = e.At(g), subquery.Expr, false
	}
	r := &result{evaluator: e, instant: instant, distinct: distinct{}}
	if err := e.Run(expr, r.add); err != nil {
		return nil, err
	}
	if instant && expr.Type() == parser.ValueTypeScalar {
		return prom.Scalar{T: r.vector[0].T, V: r.vector[0].F}, nil
	}
	return r.value(), nil
}

// evaluateNode is the Visitor of all nodes.
func evaluateNode(e *Evaluator, node parser.Expr, out Sink) error {
	switch n := node.(type) {
	case *parser.ParenExpr:
		return e.Run(n.Expr, out)
	case *parser.StepInvariantExpr:
		return e.Once(n, out)
	case *parser.VectorSelector:
		return evalLookback(e, n, out)
	case *parser.UnaryExpr:
		return evalUnary(e, n, out)
	case *parser.AggregateExpr:
		return evalAggregation(e, n, out)
	case *parser.Call:
		return evalCall(e, n, out)
	case *parser.BinaryExpr:
		return evalBinary(e, n, out)
	}
	return fallback("unsupported expression %s", node)
}

// Evaluator evaluates nodes at the steps of a grid. It is used by one goroutine, and
// starts others itself.
type Evaluator struct {
	ctx        context.Context
	Query      *Query
	Options    *Options
	Grid       Grid
	Warnings   *annotations.Annotations
	numbers    map[*parser.VectorSelector]int  // See Source.
	valueless  map[*parser.VectorSelector]bool // See OnlyPresence.
	unlabelled map[*parser.VectorSelector]bool // See Unlabelled.
	nativeUses map[*parser.VectorSelector]nativeUse
	Running    *queries.Running
	Limits     *limits.Query             // Of its tenant.
	Totals     *Totals                   // Of the whole query.
	repeated   map[parser.Node]*repeated // nil: nobody has looked for them yet.

	calls       map[*parser.Call]int // See infoKey.
	nonCounters map[infoKey]*stepSet
	corrections map[infoKey][]correction // By step of the call.
	nested      bool                     // Grid differs from the query's grid.

	// Both stand above this file: New sets them.
	visit, evaluate Visitor
}

// Totals are what is known of a query at its end.
type Totals struct {
	// Peak is how many samples were held at once: values of rows that were kept for another
	// node, and of the answer.
	Peak int
	// Tied: topk or bottomk chose between equal values. They prefer those of series that come
	// first.
	Tied bool
	// NestedInfo is set if the Infos cannot be cut by the query's steps, because one was found in a subquery or at a fixed time.
	NestedInfo bool

	held int
}

// Visitor evaluates a node and hands its rows to out.
type Visitor func(e *Evaluator, node parser.Expr, out Sink) error

// Done is an error if the query was cancelled or its time is over.
func (e *Evaluator) Done() error { return queryError(e.ctx, "expression evaluation") }

// queryError is the error of ctx as the engine returns it.
func queryError(ctx context.Context, what string) error {
	switch err := ctx.Err(); {
	case err == nil:
		return nil
	case errors.Is(err, context.DeadlineExceeded):
		return prom.ErrQueryTimeout(what)
	default:
		return prom.ErrQueryCanceled(what)
	}
}

// Run evaluates a node and hands its rows to out.
func (e *Evaluator) Run(node parser.Expr, out Sink) error {
	if err := e.Done(); err != nil {
		return err
	}
	return e.visit(e, node, out)
}

// Find returns the series of a selector. The caller closes the set.
func (e *Evaluator) Find(n *parser.VectorSelector, q series.Query) (series.Set, error) {
	return e.Query.Source.Select(e.ctx, e.numbers[n], q)
}

// At returns an evaluator for other steps.
func (e *Evaluator) At(g Grid) *Evaluator {
	other := *e
	other.Grid, other.repeated, other.nested = g, nil, true
	return &other
}

// Grow reserves n bytes of the memory that queries share. What is not given back by Shrink
// is free when the query ends.
func (e *Evaluator) Grow(n int64) error { return budget.Reserve(e.ctx, n) }

// Shrink gives n bytes back.
func (e *Evaluator) Shrink(n int64) { budget.ReservationOf(e.ctx).Shrink(n) }

// Hold counts n more samples that are held. The error is that of a query that holds more than
// it may.
func (e *Evaluator) Hold(n int) error {
	t := e.Totals
	t.held += n
	t.Peak = max(t.Peak, t.held)
	if t.held > e.Options.MaxSamples {
		return prom.ErrTooManySamples("query execution")
	}
	return nil
}

// Aside calls f, which evaluates, and returns what it warned of. The caller adds that where
// the engine would have evaluated the expression, which is later: of equal warnings, the last
// one is shown.
func (e *Evaluator) Aside(f func() error) (annotations.Annotations, error) {
	before := e.Warnings
	e.Warnings = annotations.New()
	err := f()
	own := *e.Warnings
	e.Warnings = before
	return own, err
}

// Unnamed returns the labels of a value that is no longer the metric itself.
func (e *Evaluator) Unnamed(metric labels.Labels) labels.Labels {
	if e.Options.LateNames {
		return metric
	}
	return metric.DropReserved(schema.IsMetadataLabel)
}

// Source finds series. Errors are such as the engine returns for a query.
type Source interface {
	// Select returns the series of the n-th selector of the query, in the order of
	// parser.Inspect. The caller closes the set.
	Select(ctx context.Context, n int, q series.Query) (series.Set, error)
}

// Query is a whole query, with what its evaluation may use.
type Query struct {
	Source Source
	// Substitutions say which selectors read aggregates. It may be nil.
	Substitutions *queryable.Substitutions
	// Statement is preprocessed, and is not changed.
	Statement *parser.EvalStmt
	Options   Options
	Cores     int // That may work on it; at least 1.
	// Progress, if not nil, is called concurrently after each series that is read. It gets the samples of that series, and
	// an estimate of those in the selector's remaining series, which is 0 if the result cannot be sent to another node.
	// An error ends the evaluation.
	Progress func(samples int, remaining int64) error

	// separateWindows disables overlap.go, so that tests can compare everything else with Prometheus bit by bit.
	separateWindows bool
}

// grid returns the steps of the query. An instant query has one.
func (q *Query) grid() Grid {
	return newGrid(q.Statement.Start.UnixMilli(), q.Statement.End.UnixMilli(), max(q.Statement.Interval.Milliseconds(), 1))
}

// Options are those of the Prometheus engine whose answers are given.
type Options struct {
	MaxSamples    int           // That a query may hold at once.
	SubqueryStep  time.Duration // Of subqueries that name none.
	LateNames     bool          // Metric names are dropped at the end.
	UseStarts     bool          // Start timestamps count as samples of counters.
	TypedMetrics  bool          // Metrics have their type in a label.
	LookbackDelta time.Duration // How long a sample is current.
}

// FallbackError says why a query is left to Prometheus' engine.
type FallbackError struct{ Why string }

func (e *FallbackError) Error() string { return e.Why }

// fallback returns a *FallbackError.
func fallback(format string, args ...any) error {
	return &FallbackError{fmt.Sprintf(format, args...)}
}

// Grid is the steps of an evaluation, in milliseconds.
type Grid struct {
	Start, End int64 // The last step is at the end or less than a step before.
	Step       int64
	Steps      int
}

// newGrid returns the steps from start to end; there are none if end is before start.
func newGrid(start, end, step int64) Grid {
	g := Grid{Start: start, End: end, Step: step}
	if end >= start {
		g.Steps = int((end-start)/step) + 1
	}
	return g
}

// At is the time of the i-th step.
func (g Grid) At(i int) int64 { return g.Start + int64(i)*g.Step }

// millis is a duration in milliseconds, as samples have their times.
func millis(d time.Duration) int64 { return d.Milliseconds() }

// Row is one series of a value, with a value for each step of its span (span.go). It is
// absentValue at steps without one. At least one step has a value.
type Row struct {
	Metric labels.Labels
	// DropName: the metric's name does not belong to the result. It is still there if
	// names are dropped late.
	DropName bool
	First    int // The step of Values[0].
	Values   []float64
	// Histograms is nil in a row of floats. Otherwise it has the values, and Values only shows which are absent. See native.go.
	Histograms []*histogram.FloatHistogram
}

// Sink takes the rows of a value in the order in which Prometheus' engine has its
// series. It may change the values of a row, and must copy what it keeps: they are
// used again after the call.
type Sink func(Row) error

const (
	// rowBytes is what a row takes beside its values.
	rowBytes = 80
	// pointBytes is what a value takes with its time, as the engine holds it.
	pointBytes = 16
	// Copies of more bytes are given up if their spans consist mostly of gaps:
	// Prometheus' engine holds only the values.
	maxSparse = 32 << 20
)

// Rows are copies of rows that a node needs until it has put out its own.
type Rows struct {
	List      []Row
	evaluator *Evaluator
	bytes     int64
	samples   int

	steps, filled int64 // The total length of the rows, and how much of it has values.
}

// NewRows returns an empty list. The caller frees it.
func (e *Evaluator) NewRows() *Rows { return &Rows{evaluator: e} }

// Add is a Sink that keeps a trimmed copy of the row.
func (r *Rows) Add(one Row) error {
	one.trim()
	n := present(one.Values)
	r.samples += n
	if err := r.evaluator.Hold(n); err != nil {
		return err
	}
	if err := r.grow(len(one.Values), n, rowBytes); err != nil {
		return err
	}
	one.Values = slices.Clone(one.Values)
	r.List = append(r.List, one)
	return nil
}

// grow reserves memory for more steps, of which some are filled, and for overhead bytes.
func (r *Rows) grow(steps, filled int, overhead int64) error {
	r.steps += int64(steps)
	r.filled += int64(filled)
	if 8*r.steps > max(maxSparse, 4*pointBytes*r.filled) {
		return fallback("most series have long gaps between a few values")
	}
	bytes := 8*int64(steps) + overhead
	if err := r.evaluator.Grow(bytes); err != nil {
		return err
	}
	r.bytes += bytes
	return nil
}

// merge copies the values of other into row i, which is the same series at other steps.
func (r *Rows) merge(i int, other Row) error {
	other.trim()
	row := &r.List[i]
	grown := row.span().grownTo(other.span(), r.evaluator.Grid.Steps)
	if err := r.grow(grown.len()-len(row.Values), present(other.Values), 0); err != nil {
		return err
	}
	row.Values = widened(row.Values, row.span(), grown, absentValue)
	row.First = grown.first
	for k, v := range other.Values {
		switch at := other.First + k - row.First; {
		case isAbsent(v):
		case isAbsent(row.Values[at]):
			row.Values[at] = v
		default:
			return fallback("series have identical labels")
		}
	}
	return nil
}

// Release ends the count of the samples: their node begins to put out its own. The engine, too,
// counts either those or these, so a query that is refused here would be refused there.
func (r *Rows) Release() {
	r.evaluator.Totals.held -= r.samples
	r.samples = 0
}

// Free says that the rows are not needed any more.
func (r *Rows) Free() {
	r.Release()
	r.evaluator.Shrink(r.bytes)
	r.List, r.bytes = nil, 0
}

// distinct finds series with equal labels. They are left to Prometheus' engine, which makes
// one series of them, or an error.
type distinct map[uint64]struct{}

// Add returns a FallbackError if there was a series with these labels.
func (d distinct) Add(metric labels.Labels) error {
	before := len(d)
	d[metric.Hash()] = struct{}{}
	if len(d) == before {
		return fallback("series have identical labels")
	}
	return nil
}

// newEvaluator returns the evaluator of a whole query. It calls evaluate for each node whose value is
// a vector, but only once for those that are repeated.
func newEvaluator(ctx context.Context, q *Query, evaluate Visitor) (*Evaluator, error) {
	if err := queryError(ctx, "query execution"); err != nil {
		return nil, err
	}
	expr := q.Statement.Expr
	return &Evaluator{
		ctx: ctx, Query: q, Options: &q.Options, Grid: q.grid(),
		Warnings: annotations.New(), Running: queries.Of(ctx), Limits: limits.QueryOf(ctx), Totals: &Totals{},
		numbers: numberSelectors(expr), valueless: findValueless(expr), unlabelled: findUnlabelled(expr),
		calls: numberCalls(q), nonCounters: map[infoKey]*stepSet{}, corrections: map[infoKey][]correction{},
		nativeUses: findNativeUses(expr), visit: visitNode, evaluate: evaluate,
	}, nil
}

func numberSelectors(expr parser.Expr) map[*parser.VectorSelector]int {
	numbers := map[*parser.VectorSelector]int{}
	parser.Inspect(expr, func(n parser.Node, _ []parser.Node) error {
		if s, ok := n.(*parser.VectorSelector); ok {
			numbers[s] = len(numbers)
		}
		return nil
	})
	return numbers
}

// visitNode evaluates a node, once if it is repeated.
func visitNode(e *Evaluator, node parser.Expr, out Sink) error {
	if e.repeated == nil && len(e.numbers) > 1 { // It is the whole of what is evaluated at these steps.
		e.repeated = findRepeated(node)
	}
	if node.Type() == parser.ValueTypeScalar {
		values, err := e.Scalar(node)
		if err != nil {
			return err
		}
		return out(Row{Values: values})
	}
	if r := e.repeated[node]; r != nil {
		return e.runRepeated(node, r, out)
	}
	return e.evaluate(e, node, out)
}

// Once evaluates an expression at one step that has the same value at all.
func (e *Evaluator) Once(n *parser.StepInvariantExpr, out Sink) error {
	values := make([]float64, e.Grid.Steps)
	return e.At(newGrid(e.Grid.Start, e.Grid.Start, e.Grid.Step)).Run(n.Expr, func(r Row) error {
		for i := range values {
			values[i] = r.Values[0]
		}
		return out(Row{Metric: r.Metric, DropName: r.DropName, Values: values})
	})
}
