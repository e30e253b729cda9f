package engine

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/util/stats"

	"herringbone/internal/instrument"
	"herringbone/internal/work"
	"herringbone/promql/columnar"
	"herringbone/promql/queryable"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Engine evaluates queries by columns or by Prometheus' engine, behind a gate.
type Engine struct {
	prometheus *prom.Engine
	parser     parser.Parser
	timeout    time.Duration
	gate       *gate
	turns      turns
	compiling  chan struct{} // See compile.
	Metrics    *Metrics

	// Results keeps answers of queries that are evaluated by columns; nil: none is kept.
	Results *Results
	// Splitter spreads expensive range queries over several nodes. If it is nil, the engine neither sends nor accepts parts.
	Splitter *Splitter
	// ParsedBytes returns the memory to reserve for the expression of a part. Callers reserve that of a whole query.
	ParsedBytes func(texts ...string) int64

	Columnar bool             // Joins are narrowed, and queries are evaluated by columns where that is possible.
	options  columnar.Options // Of both evaluators. A query may have a lookback of its own.
}

var _ prom.QueryEngine = (*Engine)(nil)

// New makes an engine with opts, which leave the concurrency to gate.
func New(opts prom.EngineOpts, concurrency int, m *Metrics) *Engine {
	if reg := opts.Reg; reg != nil { // Dashboards may select by this label.
		opts.Reg = prometheus.WrapRegistererWith(prometheus.Labels{"engine": "whole"}, reg)
	}
	m.limit.Set(float64(concurrency))
	queryable.RegisterRangeFunctions()
	registerInterrupts()
	return &Engine{
		prometheus: prom.NewEngine(opts),
		parser:     opts.Parser,
		timeout:    opts.Timeout,
		gate:       newGate(concurrency),
		turns:      newTurns(),
		compiling:  make(chan struct{}, max(4*concurrency, 16)),
		Metrics:    m,

		ParsedBytes: func(...string) int64 { return 0 },

		options: columnar.Options{
			MaxSamples:    opts.MaxSamples,
			SubqueryStep:  time.Duration(opts.NoStepSubqueryIntervalFn(0)) * time.Millisecond,
			LateNames:     opts.EnableDelayedNameRemoval,
			UseStarts:     opts.UseStartTimestamps,
			TypedMetrics:  opts.EnableTypeAndUnitLabels,
			LookbackDelta: opts.LookbackDelta,
		},
	}
}

func (e *Engine) lookback(opts prom.QueryOpts) time.Duration {
	if opts != nil && opts.LookbackDelta() > 0 {
		return opts.LookbackDelta()
	}
	return e.options.LookbackDelta
}

var errOverriddenStarts = errors.New("the header X-Prometheus-Use-Start-Timestamps must agree with the feature use-start-timestamps in query.features")

// overridesStarts reports whether a request asks for another use of start timestamps than the node's. Only the Prometheus engine would
// follow it, and not the columnar engine, the results cache or the choice of aggregates.
func (e *Engine) overridesStarts(opts prom.QueryOpts) bool {
	return opts != nil && opts.UseStartTimestamps() != nil && *opts.UseStartTimestamps() != e.options.UseStarts
}

// substituted prepares a Queryable of ours for one query's substitutions; others
// have none.
func (e *Engine) substituted(q storage.Queryable) (storage.Queryable, *queryable.Substitutions) {
	if own, ok := q.(*queryable.Queryable); ok {
		return own.Substituted()
	}
	return q, nil
}

// maxCores may work on one query.
const maxCores = 4

// idleCores is how many cores the other running queries leave to one.
func idleCores(running int) int {
	return max(min(maxCores, work.Cores()+1-running), 1)
}

// Exec waits for a slot and evaluates, both within the engine's timeout.
func (q *query) Exec(ctx context.Context) *prom.Result {
	ctx, cancel := context.WithTimeout(series.WithReadScope(ctx), q.engine.timeout-q.parseTime)
	defer cancel()
	q.onCancel(cancel)

	about := q.description(ctx)
	ctx, running := limits.QueryOf(ctx).Track(ctx, about)
	res := &prom.Result{Err: limits.QueryOf(ctx).CheckRange(q.covers(about))}
	if res.Err == nil {
		var first series.Tenant // A set of tenants gets no fair share of its own.
		if len(about.Tenants) > 0 {
			first = about.Tenants[0]
		}
		res = q.admit(ctx, first)
		res.Err = limits.WrapTimeout(ctx, res.Err)
	}
	if budget.ReservationOf(ctx).Yielded() {
		running.Discard()
	} else {
		running.End(classifyLimit(res.Err))
	}
	queryable.AddPartialWarnings(ctx, &res.Warnings)
	return res
}

// classifyLimit lets the query log recognise the limits of Prometheus' engine.
func classifyLimit(err error) error {
	_, tooMany := errors.AsType[prom.ErrTooManySamples](err)
	_, timedOut := errors.AsType[prom.ErrQueryTimeout](err)
	if tooMany || timedOut {
		return series.Errorf(series.ErrLimit, "%w", err)
	}
	return err
}

// admit evaluates the query when it has a slot.
func (q *query) admit(ctx context.Context, t series.Tenant) *prom.Result {
	begin, memory := time.Now(), budget.ReservationOf(ctx)
	slot := &slot{gate: q.engine.gateFor(ctx), tenant: t}
	defer slot.end()
	running, turn, err := q.enter(ctx, slot, memory.IsLarge())
	if err != nil {
		return &prom.Result{Err: err}
	}
	defer turn.end()
	ctx = series.WithTurn(ctx, turn)
	memory.OnWait(func() { turn.end(); slot.leave() }, slot.enter)
	defer memory.OnWait(nil, nil)
	waited := time.Since(begin)
	held, again := memory.Held(), limits.QueryOf(ctx).Checkpoint()
	res := q.evaluate(ctx, running)
	if status.DuplicateSeries(res.Err) && q.plan.mayHideGaps() {
		memory.Settle(held)
		again()
		res = q.evaluateAtIntervalStarts(ctx, running)
	}
	if status.DuplicateSeries(res.Err) {
		memory.Settle(held)
		again()
		res = q.evaluateUntyped(ctx, res)
	}
	memory.Settle(held + resultBytes(res.Value))
	return q.explain.finish(q, res, waited, time.Since(begin)-waited)
}

// evaluate evaluates the whole query by columns or, if that cannot be, by Prometheus' engine.
func (q *query) evaluate(ctx context.Context, running int) *prom.Result {
	if q.made.unusual() {
		if err := q.made.reserve(ctx, 0); err != nil { // Also if no series is read.
			return &prom.Result{Err: err}
		}
	}
	p, err := newPlan(ctx, q.options.Resolution, q.Query.Statement(), q.substitutions, q.engine.options.SubqueryStep, q.engine.options.UseStarts, q.engine.Metrics.selectors)
	if err != nil {
		return &prom.Result{Err: err}
	}
	q.plan = p
	if q.atIntervalStarts {
		if err := p.moveToIntervalStarts(ctx); err != nil {
			return &prom.Result{Err: err}
		}
	}
	q.explain.choose(p)
	by := byColumns
	res, left := q.columnar(ctx, running, p)
	if left != nil {
		p.undoRawEnds()
		restore := p.widenRanges()
		by, res = byPrometheus, execInterruptibly(ctx, q.Query)
		restore()
	}
	q.explain.evaluated(by, left)
	q.engine.Metrics.evaluated.WithLabelValues(by).Inc()
	return p.Finish(ctx, res)
}

func (q *query) enter(ctx context.Context, s *slot, large bool) (running int, turn *turn, err error) {
	timer, ctx := q.Query.Stats().Timers.GetSpanTimer(ctx, stats.ExecQueueTime)
	defer timer.Finish()
	q.engine.Metrics.waiting.Inc()
	defer q.engine.Metrics.waiting.Dec()
	if running, err = s.begin(ctx, large); err == nil {
		turn, err = q.engine.turns.begin(ctx, s.tenant)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		err = prom.ErrQueryTimeout("query queue")
	case errors.Is(err, context.Canceled):
		err = prom.ErrQueryCanceled("query queue")
	}
	return running, turn, err
}

// query is one query behind the gate.
type query struct {
	prom.Query    // Of Prometheus' engine, which evaluates it unless columns do.
	engine        *Engine
	options       QueryOptions
	explain       *Explanation             // nil: it is not explained.
	substitutions *queryable.Substitutions // nil: there are no aggregates.
	source        *queryable.Queryable     // nil: it is not ours.
	queryable     storage.Queryable        // What Prometheus' engine reads.
	// prepare makes the query of Prometheus' engine, of any Queryable.
	prepare   prepare
	parsed    parser.Expr // Of a range query, before preprocessing.
	kept      parser.Expr // As parsed, if its answer may be kept and put together; else nil.
	made      length      // Of the labels that functions make of one series.
	parseTime time.Duration

	plan             *plan // Of the latest evaluation.
	atIntervalStarts bool  // See evaluateAtIntervalStarts.

	mu       sync.Mutex // Guards the two.
	cancel   context.CancelFunc
	canceled bool
}

type prepare func(storage.Queryable) (prom.Query, error)

// NewInstantQuery implements promql.QueryEngine.
func (e configured) NewInstantQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, qs string, ts time.Time) (prom.Query, error) {
	return e.compile(ctx, qs, func() (*query, error) {
		return e.newQuery(q, opts, func(q storage.Queryable) (prom.Query, error) {
			return e.prometheus.NewInstantQuery(ctx, q, opts, qs, ts)
		})
	})
}

// NewRangeQuery implements promql.QueryEngine.
func (e configured) NewRangeQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, qs string, start, end time.Time, step time.Duration) (prom.Query, error) {
	if step < time.Millisecond {
		return nil, errTinyStep // The engine would divide by its zero milliseconds.
	}
	return e.compile(ctx, qs, func() (*query, error) {
		query, err := e.newQuery(q, opts, func(q storage.Queryable) (prom.Query, error) {
			return e.prometheus.NewRangeQuery(ctx, q, opts, qs, start, end, step)
		})
		if err != nil {
			return nil, err
		}
		if expr, err := e.parser.ParseExpr(qs); err == nil { // The engine has changed its own.
			query.parsed = expr
			query.keepable(expr)
		}
		return query, nil
	})
}

func (e configured) newQuery(q storage.Queryable, opts prom.QueryOpts, asWritten prepare) (*query, error) {
	if e.overridesStarts(opts) {
		return nil, errOverriddenStarts
	}
	prepare := func(q storage.Queryable) (prom.Query, error) {
		prepared, err := asWritten(q)
		if err == nil {
			e.rewrite(prepared.Statement())
		}
		return prepared, err
	}
	x := e.request.Explanation
	counted, copies := e.counted(x.watch(q), opts)
	q, substitutions := e.substituted(counted)
	source, _ := q.(*queryable.Queryable)
	whole, err := prepare(q)
	if err != nil {
		return nil, err
	}
	made := createdLabelLength(whole.Statement())
	if made.unusual() {
		whole.Close()
		q = reservingQueryable{q, made}
		if whole, err = prepare(q); err != nil {
			return nil, err
		}
	}
	if err := checkSubqueries(whole.Statement(), e.options.SubqueryStep); err != nil {
		return nil, err
	}
	copies.of(whole.Statement())
	if x != nil { // It needs its own statement, because the Prometheus engine replaces subqueries while it runs.
		explained, err := asWritten(q)
		if err != nil {
			return nil, err
		}
		defer explained.Close()
		narrowed := e.rewrite(explained.Statement())
		x.describe(explained.Statement(), narrowed)
	}
	return &query{
		Query: whole, engine: e.Engine, options: e.request, explain: x, substitutions: substitutions, source: source, queryable: q, prepare: prepare, made: made,
	}, nil
}

// rewrite narrows the joins of s, unless query.columnar is disabled: an administrator who doubts a result must be able
// to get the expression evaluated as written.
func (e *Engine) rewrite(s parser.Statement) (changed bool) {
	return e.Columnar && narrowJoins(s)
}

// description is what others are told of the query while it runs.
func (q *query) description(ctx context.Context) queries.Query {
	d := queries.Query{Tenants: limits.TenantsOf(ctx), Kind: queries.PromQL, Text: q.Query.String()}
	if stmt, ok := q.Query.Statement().(*parser.EvalStmt); ok && stmt.Interval > 0 {
		d.From, d.To, d.Step = stmt.Start.UnixMilli(), stmt.End.UnixMilli(), stmt.Interval.Milliseconds()
	}
	return d
}

// covers is the longest time that the query is about: the one for which it is evaluated, or the
// one of a range in it.
func (q *query) covers(about queries.Query) time.Duration {
	most := time.Duration(about.To-about.From) * time.Millisecond
	if stmt, ok := q.Query.Statement().(*parser.EvalStmt); ok {
		if stmt.LookbackDelta > q.engine.options.LookbackDelta { // The request has raised it.
			most = max(most, stmt.LookbackDelta)
		}
		parser.Inspect(stmt.Expr, func(n parser.Node, _ []parser.Node) error {
			switch n := n.(type) {
			case *parser.MatrixSelector:
				most = max(most, n.Range)
			case *parser.SubqueryExpr:
				most = max(most, n.Range)
			}
			return nil
		})
	}
	return most
}

func (q *query) onCancel(cancel context.CancelFunc) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.cancel = cancel
	if q.canceled {
		cancel()
	}
}

// Cancel ends a running Exec, or the next one.
func (q *query) Cancel() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.canceled = true
	if q.cancel != nil {
		q.cancel()
	}
}

// columnar evaluates the query by columns. An error, which is a *columnar.FallbackError, says why
// Prometheus' engine must evaluate it; what was reserved was given back then.
func (q *query) columnar(ctx context.Context, running int, p *plan) (*prom.Result, error) {
	if err := q.checkColumnar(); err != nil {
		return nil, err
	}
	stmt := q.Query.Statement().(*parser.EvalStmt)
	source := q.source.ColumnSource()
	c := columnar.Query{
		Source: source, Substitutions: q.substitutions, Statement: stmt, Options: q.engine.options,
		Cores: min(idleCores(running), limits.QueryOf(ctx).Cores()),
	}
	c.Options.LookbackDelta = stmt.LookbackDelta
	memory := budget.ReservationOf(ctx)
	held, again := memory.Held(), limits.QueryOf(ctx).Checkpoint()
	answer, err := q.runColumnar(ctx, c, p)
	if left, ok := errors.AsType[*columnar.FallbackError](err); ok {
		memory.Settle(held)
		again()
		return nil, left
	}
	if err == nil {
		err = source.RecordUnread(ctx, parser.ExtractSelectors(stmt.Expr))
	}
	if err != nil {
		return &prom.Result{Err: engineError(err)}, nil
	}
	q.explain.held(answer.Peak)
	q.explainRefresh(answer, p)
	return &prom.Result{Value: answer.Value, Warnings: answer.Annotations(&c)}, nil
}

var (
	errDownsampled    = errors.New("the query reads downsampled data")
	errSamplesDropped = errors.New("the query covers a time whose raw samples were dropped")
)

// runColumnar evaluates c with the help of the results cache and of other nodes. The choice of a resolution depends on the whole
// range, so other nodes cannot evaluate a part of a query that reads aggregates.
func (q *query) runColumnar(ctx context.Context, c columnar.Query, p *plan) (columnar.Answer, error) {
	run := q.runOrSplit
	if p.Substitutes() {
		q.explain.notSplit(errDownsampled)
		run = runColumns
	}
	if p.needsDropped() { // Dropping samples changes results, and is not reported to the cache as a change.
		q.explain.keeps(errSamplesDropped)
		return run(ctx, c)
	}
	return q.fromResults(ctx, c.Statement, p, func(s *parser.EvalStmt) (columnar.Answer, error) {
		part := c
		part.Statement = s
		return run(ctx, part)
	})
}

// checkColumnar returns all reasons for a fallback that do not depend on the data.
func (q *query) checkColumnar() error {
	stmt, ok := q.Query.Statement().(*parser.EvalStmt)
	if !ok || !q.engine.Columnar || q.source == nil {
		return &columnar.FallbackError{Why: "query.columnar is disabled"}
	}
	var reasons []string
	if q.options.Statistics {
		reasons = append(reasons, "query statistics were requested")
	}
	if q.made.unusual() {
		reasons = append(reasons, "the query may produce long labels")
	}
	if !plainTime(stmt.Start) || !plainTime(stmt.End) {
		reasons = append(reasons, errFarTime.Error())
	}
	if err := columnar.Check(stmt.Expr, q.engine.options); err != nil {
		reasons = append(reasons, err.Error())
	}
	if len(reasons) == 0 {
		return nil
	}
	return &columnar.FallbackError{Why: strings.Join(reasons, "; ")}
}

// plainTime reports whether t is so near that the engine's arithmetic on
// nanoseconds holds.
func plainTime(t time.Time) bool {
	const years = 200 * 365 * 24 * 60 * 60
	s := t.Unix()
	return -years < s && s < years
}

// engineError gives an error the type that Prometheus' engine would return.
func engineError(err error) error {
	var timeout prom.ErrQueryTimeout
	var canceled prom.ErrQueryCanceled
	if errors.As(err, &timeout) || errors.As(err, &canceled) {
		return err
	}
	return queryable.SourceError(err)
}

// Metrics count queries; those of one engine.
type Metrics struct {
	waiting   prometheus.Gauge
	limit     prometheus.Gauge
	selectors *prometheus.CounterVec
	evaluated *prometheus.CounterVec

	split, undone, partsServed prometheus.Counter
	parts                      *prometheus.CounterVec
}

// The outcomes of a part that was sent to a peer.
const (
	partRemote = "remote"
	partFailed = "failed"
)

// The evaluators, as values of a metric's label and in explanations.
const (
	byColumns    = "columnar"
	byPrometheus = "prometheus"
)

// NewMetrics registers with reg, or nowhere if it is nil.
func NewMetrics(reg prometheus.Registerer) *Metrics {
	f := instrument.New(reg, "herringbone_promql_")
	parts := f.CounterVec("parts_sent_total", "Total number of query parts sent to other nodes, by outcome: remote (the other node's result was used) or failed (refused, lost or too slow, and evaluated locally).", "outcome")
	parts.WithLabelValues(partRemote)
	parts.WithLabelValues(partFailed)
	return &Metrics{
		split:       f.Counter("queries_split_total", "Total number of range queries that were split by time across nodes."),
		undone:      f.Counter("queries_split_undone_total", "Total number of split queries that had to be evaluated again as a whole, for example because of warnings or limits."),
		partsServed: f.Counter("parts_served_total", "Total number of query parts that this node accepted from other nodes."),
		parts:       parts,

		waiting:   f.Gauge("queries_waiting", "Number of PromQL queries waiting for a slot."),
		limit:     f.Gauge("queries_concurrent_max", "Maximum number of concurrent PromQL queries."),
		selectors: f.CounterVec("selectors_total", "Total number of selectors evaluated, by data source: raw samples, or exact or approximate downsampled data. Counted only when downsampled data can be queried.", "from"),
		evaluated: f.CounterVec("queries_evaluated_total", "Total number of PromQL queries, by evaluator: columnar or prometheus (the upstream engine).", "evaluator"),
	}
}

// maxSubquerySteps bounds the steps of one subquery. The engine allocates 16 bytes for each
// before it looks at any sample: x[1y:1ms] would end the process, even if there is no such
// metric. A year in steps of ten seconds fits.
const maxSubquerySteps = 5_000_000

var errTinyStep = errors.New("step must be at least 1ms")

// checkSubqueries refuses a statement with more steps than that in a subquery
// whose step is otherwise step.
func checkSubqueries(s parser.Statement, step time.Duration) error {
	stmt, ok := s.(*parser.EvalStmt)
	if !ok {
		return nil
	}
	return checkSubqueriesBelow(stmt.Expr, stmt.End.Sub(stmt.Start), step)
}

// checkSubqueriesBelow checks the tree below node, which is evaluated for a
// range as long as length.
func checkSubqueriesBelow(node parser.Node, length, step time.Duration) error {
	if n, ok := node.(*parser.SubqueryExpr); ok {
		if n.Timestamp != nil {
			length = 0 // Evaluated once.
		}
		length += n.Range
		own := step
		if n.Step != 0 {
			own = n.Step
		}
		if own < time.Millisecond {
			return fmt.Errorf("subquery: %w", errTinyStep)
		}
		// The sum of two lengths may be more than a Duration can hold.
		if steps := length / own; length < 0 || steps > maxSubquerySteps {
			return fmt.Errorf("subquery has more than %d steps; try a longer step or a shorter range", maxSubquerySteps)
		}
	}
	for child := range parser.ChildrenIter(node) {
		if err := checkSubqueriesBelow(child, length, step); err != nil {
			return err
		}
	}
	return nil
}
