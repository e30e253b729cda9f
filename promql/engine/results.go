package engine

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"
	"unsafe"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/promql/columnar"
	"herringbone/storage/human"
	"herringbone/storage/instrument"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// This file keeps the answers of range queries, and gives a step again only while
// nothing that it was made of can have changed.
//
// Life story of an answer: results.go tells from the expression which samples the steps
// read. Before anything is read, storage is asked for its version (series.Changes). When
// the same expression is asked again, mostly for a range a step later, storage tells at
// which times samples changed since that version; results.go turns them into the steps that
// must be evaluated again, and results.go puts these and the others together. No guess about
// how old samples may be is part of it.
//
// What cannot be put together from parts is not kept: results.go says why.

type withoutCacheKey struct{}

// WithoutCache returns a context whose queries are evaluated whole, whatever is kept of them;
// nor are their answers kept.
func WithoutCache(ctx context.Context) context.Context {
	return context.WithValue(ctx, withoutCacheKey{}, true)
}

var (
	errNothingKept  = errors.New("the results cache is disabled")
	errWithoutCache = errors.New("the request sets nocache or partial_response")
)

// keepable decides whether the answer of a range query may be kept and put together from
// parts. expr is as it was parsed.
func (q *query) keepable(ctx context.Context, expr parser.Expr) {
	err := q.engine.keeps(ctx, expr)
	if err == nil {
		q.kept = expr
	}
	q.explain.keeps(err)
}

func (e *Engine) keeps(ctx context.Context, expr parser.Expr) error {
	switch {
	case e.Results == nil:
		return errNothingKept
	case ctx.Value(withoutCacheKey{}) != nil:
		return errWithoutCache
	}
	if err := dependence(expr, e.options.LateNames); err != nil {
		return err
	}
	return checkOrder(expr)
}

// fromResults answers from what is kept, if anything can be, and evaluates the other steps by
// run.
func (q *query) fromResults(ctx context.Context, stmt *parser.EvalStmt, run func(*parser.EvalStmt) (columnar.Answer, error)) (columnar.Answer, error) {
	if q.kept == nil {
		return run(stmt)
	}
	tenant, err := q.source.Tenant(ctx)
	if err != nil {
		return columnar.Answer{}, err
	}
	asked := &keptQuery{
		Tenant: tenant, Expr: q.kept, Start: stmt.Start.UnixMilli(), End: stmt.End.UnixMilli(), Step: stmt.Interval.Milliseconds(),
		Lookback: stmt.LookbackDelta, MaxSamples: q.engine.options.MaxSamples,
	}
	var whole columnar.Answer
	answer, report, err := q.engine.Results.Answer(ctx, asked, func(first, last int64) (keptAnswer, error) {
		steps := *stmt
		steps.Start, steps.End = time.UnixMilli(first).UTC(), time.UnixMilli(last).UTC()
		part, err := run(&steps)
		whole.Peak = max(whole.Peak, part.Peak)
		matrix, _ := part.Value.(prom.Matrix)
		return keptAnswer{Matrix: matrix, Warnings: part.Warnings, Tied: part.Tied}, err
	})
	if err != nil {
		return columnar.Answer{}, err
	}
	q.explain.kept(report)
	whole.Value, whole.Warnings = answer.Matrix, answer.Warnings
	return whole, nil
}

// keeps says why the answer is not kept; nil: it can be.
func (x *Explanation) keeps(err error) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.unkept = ""; err != nil {
		x.unkept = err.Error()
	}
}

// kept says how many steps came from where.
func (x *Explanation) kept(r keptReport) {
	if x == nil {
		return
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.results = r
}

// keptText says in one line what became of the steps. Explanation.mu is held.
func (x *Explanation) keptText() string {
	switch {
	case x.unkept != "":
		return "not cached: " + x.unkept
	case x.results == keptReport{}:
		return "not cached: evaluated by the Prometheus engine"
	}
	return fmt.Sprintf("%s from cache, %d evaluated", human.Count(x.results.Kept, "step"), x.results.Evaluated)
}

// dependentError says that evaluating a part of the range may not give the same
// as cutting that part out of the whole, because of a node.
type dependentError struct{ node parser.Node }

func (e *dependentError) Error() string {
	const maxLength = 100
	text := e.node.String()
	if len(text) > maxLength {
		text = strings.ToValidUTF8(text[:maxLength], "") + "…"
	}
	return "steps may depend on the range because of " + text
}

// dependence returns an error if a step of expr may not be evaluated without the others.
// lateNames: metric names are dropped at the end of the evaluation.
//
// Three things prevent it: values that are taken from the query's start or end, or are
// evaluated there; results that depend on the order of series, if that depends on which
// series have samples anywhere in the range; and two series with the same labels, which
// are an error in the whole range although they have no step in common. In doubt there is an
// error. Whether topk or bottomk chose between equal values shows in the evaluation.
func dependence(expr parser.Expr, lateNames bool) error {
	return inspect(expr, lateNames, false)
}

// inspect walks the tree below node. nested: a subquery is around it.
func inspect(node parser.Node, lateNames, nested bool) error {
	if err := nodeIndependent(node); err != nil {
		return err
	}
	if b, ok := node.(*parser.BinaryExpr); ok && b.Op == parser.LOR && (nested || lateNames) {
		// Two metrics below one function of a subquery; or one series that
		// shall lose its name at some steps and keep it at others.
		return &dependentError{node}
	}
	if _, ok := node.(*parser.SubqueryExpr); ok {
		nested = true
	}
	for child := range parser.ChildrenIter(node) {
		if err := inspect(child, lateNames, nested); err != nil {
			return err
		}
	}
	return nil
}

func nodeIndependent(node parser.Node) error {
	dependent := false
	switch n := node.(type) {
	case *parser.VectorSelector:
		dependent = n.Timestamp != nil || n.StartOrEnd != 0 || n.OriginalOffsetExpr != nil ||
			n.Anchored || n.Smoothed || !oneMetric(n)
	case *parser.MatrixSelector:
		dependent = n.RangeExpr != nil
	case *parser.SubqueryExpr:
		dependent = n.Timestamp != nil || n.StartOrEnd != 0 ||
			n.OriginalOffsetExpr != nil || n.RangeExpr != nil || n.StepExpr != nil
	case *parser.BinaryExpr:
		m := n.VectorMatching
		dependent = m != nil && (m.FillValues.LHS != nil || m.FillValues.RHS != nil ||
			slices.Contains(m.MatchingLabels, labels.MetricName) || slices.Contains(m.Include, labels.MetricName))
	case *parser.Call:
		dependent = dependentFunction(n.Func.Name)
	case *parser.AggregateExpr:
		dependent = slices.Contains(n.Grouping, labels.MetricName) || n.Op == parser.LIMITK || n.Op == parser.LIMIT_RATIO
	case *parser.ParenExpr, *parser.UnaryExpr, *parser.NumberLiteral, *parser.StringLiteral:
	default:
		dependent = true
	}
	if dependent {
		return &dependentError{node}
	}
	return nil
}

// oneMetric reports whether dropping the metric name keeps series apart.
func oneMetric(n *parser.VectorSelector) bool {
	for _, m := range n.LabelMatchers {
		if m.Name == labels.MetricName && m.Type == labels.MatchEqual && m.Value != "" {
			return true
		}
	}
	return false
}

func dependentFunction(name string) bool {
	switch name {
	case "start", "end", "range", "step": // Of the query.
		return true
	case "info": // Selects series for the whole range.
		return true
	case "sort", "sort_desc", "sort_by_label", "sort_by_label_desc": // Sort one step, and warn of several.
		return true
	case "label_replace", "label_join": // May make labels equal.
		return true
	}
	return false
}

// keptAnswer is what an evaluation returns, or several that were put together.
type keptAnswer struct {
	Matrix   prom.Matrix // Of floats, sorted by labels. Nobody changes it any more.
	Warnings annotations.Annotations
	// Tied: the choice between equal values fell by the order of series, which may depend on
	// the range.
	Tied bool
}

// keptReport says what became of a query.
type keptReport struct {
	Kept, Evaluated int64 // Steps.
}

// Results keeps answers of one engine, the last one of each expression, step and tenant. Its
// methods may be called from any goroutine.
type Results struct {
	changes series.Changes
	size    int64
	metrics *metrics

	mu      sync.Mutex // Guards what follows.
	entries map[string]*list.Element
	recent  *list.List // Of *entry, the last used first.
	bytes   int64
}

// entry is the answer for consecutive steps. It is replaced, not changed.
type entry struct {
	key     string
	steps   keptSpan
	version series.Version // As of which it was true at last.
	matrix  prom.Matrix
	bytes   int64
}

// entryBytes is what an entry takes beside its matrix and its key.
const entryBytes = 300

// NewResults returns a cache of at most size bytes. changes prove that answers still hold.
func NewResults(changes series.Changes, size int64, reg prometheus.Registerer) *Results {
	c := &Results{changes: changes, size: size, entries: map[string]*list.Element{}, recent: list.New()}
	c.metrics = newMetrics(reg, c)
	return c
}

// keptAnswer answers q: from what is kept as far as nothing of it can have changed, and for the
// other steps by evaluate, which it calls with their first and last one.
//
// An answer with warnings or ties is neither kept nor put together: what they are about may
// be in some steps only. What would hold more samples than a query may is evaluated as a
// whole, which then decides. Errors are those of evaluate and of series.Changes.
func (c *Results) Answer(ctx context.Context, q *keptQuery, evaluate func(first, last int64) (keptAnswer, error)) (keptAnswer, keptReport, error) {
	version, err := c.changes.VersionOf(ctx, q.Tenant) // Before anything is read.
	if err != nil {
		return keptAnswer{}, keptReport{}, fmt.Errorf("validate cached results: %w", err)
	}
	whole := keptSpan{q.Start, q.stepTo(q.End)}
	next := &entry{key: q.key(), steps: whole, version: version}
	if known := c.get(next.key); known != nil {
		a, r, err := c.complete(ctx, q, known, evaluate)
		if err != nil {
			return keptAnswer{}, r, err
		}
		if r.Kept > 0 {
			c.put(next, a)
			c.metrics.count(r)
			return a, r, nil
		}
	}
	a, err := evaluate(whole.first, whole.last)
	if err != nil {
		return keptAnswer{}, keptReport{}, err
	}
	if a.steady() {
		c.put(next, keptAnswer{Matrix: join([]prom.Matrix{a.Matrix})}) // Of the size that is counted.
	} else {
		c.drop(next.key)
	}
	r := keptReport{Evaluated: whole.steps(q.Step)}
	c.metrics.count(r)
	return a, r, nil
}

// complete puts the answer together from known and evaluations of what is missing. The
// report has no kept steps if it must be evaluated as a whole.
func (c *Results) complete(ctx context.Context, q *keptQuery, known *entry, evaluate func(first, last int64) (keptAnswer, error)) (keptAnswer, keptReport, error) {
	whole := keptSpan{q.Start, q.stepTo(q.End)}
	if known.steps.first > whole.last || known.steps.last < whole.first {
		return keptAnswer{}, keptReport{}, nil
	}
	both := keptSpan{max(known.steps.first, whole.first), min(known.steps.last, whole.last)}
	windows := windowsOf(q.Expr, q.Lookback)
	spans := missing(q, windows, both, expired(ctx, c.changes, q, windows, both, known.version))
	r := keptReport{Kept: whole.steps(q.Step)}
	for _, s := range spans {
		r.Evaluated += s.steps(q.Step)
	}
	if r.Kept -= r.Evaluated; r.Kept == 0 {
		return keptAnswer{}, keptReport{}, nil
	}
	if len(spans) == 0 && known.steps == whole {
		return keptAnswer{Matrix: known.matrix}, r, nil
	}
	var parts []prom.Matrix
	at := whole.first
	for _, s := range spans {
		if at < s.first {
			parts = append(parts, within(known.matrix, keptSpan{at, s.first - q.Step}))
		}
		part, err := evaluate(s.first, s.last)
		if err != nil {
			return keptAnswer{}, keptReport{}, err
		}
		if !part.steady() {
			return keptAnswer{}, keptReport{}, nil
		}
		parts = append(parts, part.Matrix)
		at = s.last + q.Step
	}
	if at <= whole.last {
		parts = append(parts, within(known.matrix, keptSpan{at, whole.last}))
	}
	samples := 0
	for _, m := range parts {
		samples += m.TotalSamples()
	}
	if samples > q.MaxSamples {
		return keptAnswer{}, keptReport{}, nil
	}
	if err := queries.Reserve(ctx, sizeOfAll(parts)); err != nil {
		return keptAnswer{}, keptReport{}, fmt.Errorf("assemble result: %w", err)
	}
	return keptAnswer{Matrix: join(parts)}, r, nil
}

// steady reports whether the steps of an answer are the same with any range.
func (a *keptAnswer) steady() bool { return len(a.Warnings) == 0 && !a.Tied }

func (c *Results) get(key string) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := c.entries[key]
	if found == nil {
		return nil
	}
	c.recent.MoveToFront(found)
	return found.Value.(*entry)
}

// put keeps an answer in the place of the one that was there. What is used least leaves.
func (c *Results) put(e *entry, a keptAnswer) {
	e.matrix = a.Matrix
	e.bytes = sizeOf(a.Matrix) + int64(len(e.key)) + entryBytes
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.entries[e.key]; old != nil {
		c.remove(old)
	}
	if e.bytes > c.size/4 {
		return // One panel is not worth all others.
	}
	c.entries[e.key] = c.recent.PushFront(e)
	c.bytes += e.bytes
	for c.bytes > c.size {
		c.remove(c.recent.Back())
	}
}

// drop forgets an answer that would only be tried in vain.
func (c *Results) drop(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if old := c.entries[key]; old != nil {
		c.remove(old)
	}
}

// remove is called with Cache.mu held.
func (c *Results) remove(at *list.Element) {
	e := c.recent.Remove(at).(*entry)
	delete(c.entries, e.key)
	c.bytes -= e.bytes
}

// use returns how many answers there are, and their bytes.
func (c *Results) use() (entries int, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.entries), c.bytes
}

type metrics struct {
	kept, evaluated prometheus.Counter
}

// newMetrics registers with reg, or nowhere if it is nil.
func newMetrics(reg prometheus.Registerer, c *Results) *metrics {
	f := instrument.New(reg, "herringbone_promql_results_")
	f.GaugeFunc("kept", "Number of range query results in the results cache.", func() float64 { n, _ := c.use(); return float64(n) })
	f.GaugeFunc("kept_bytes", "Memory used by the results cache.", func() float64 { _, n := c.use(); return float64(n) })
	f.GaugeFunc("kept_bytes_max", "Memory limit of the results cache.", func() float64 { return float64(c.size) })
	steps := f.CounterVec("steps_total", "Total number of steps in cacheable range queries, by source: kept (served from the results cache) or evaluated.", "from")
	return &metrics{kept: steps.WithLabelValues("kept"), evaluated: steps.WithLabelValues("evaluated")}
}

func (m *metrics) count(r keptReport) {
	m.kept.Add(float64(r.Kept))
	m.evaluated.Add(float64(r.Evaluated))
}

// within returns what a matrix has in a span. It shares the points.
func within(m prom.Matrix, s keptSpan) prom.Matrix {
	out := make(prom.Matrix, 0, len(m))
	for _, one := range m {
		points := one.Floats
		from := sort.Search(len(points), func(i int) bool { return points[i].T >= s.first })
		to := from + sort.Search(len(points)-from, func(i int) bool { return points[from+i].T > s.last })
		if from < to {
			one.Floats = points[from:to:to]
			out = append(out, one)
		}
	}
	return out
}

// sizeOf is about the bytes that a matrix holds, with the labels of its series.
func sizeOf(m prom.Matrix) int64 {
	n := int64(len(m)) * int64(unsafe.Sizeof(prom.Series{}))
	for _, s := range m {
		n += int64(len(s.Floats))*int64(unsafe.Sizeof(prom.FPoint{})) + int64(s.Metric.ByteSize())
	}
	return n
}

// join returns the union of matrices of consecutive ranges, each sorted by labels and
// without duplicates. A series that is in several is one series. Points are copied into an
// array for all. It changes the slice.
func join(parts []prom.Matrix) prom.Matrix {
	series, points := 0, 0
	for _, m := range parts {
		series = max(series, len(m))
		for _, s := range m {
			points += len(s.Floats)
		}
	}
	arena := make([]prom.FPoint, 0, points)
	out := make(prom.Matrix, 0, series)
	for {
		first := -1
		for i, m := range parts {
			if len(m) > 0 && (first < 0 || labels.Compare(m[0].Metric, parts[first][0].Metric) < 0) {
				first = i
			}
		}
		if first < 0 {
			return out
		}
		var s prom.Series
		s, arena = popSeries(parts, first, arena)
		out = append(out, s)
	}
}

// popSeries removes the first series of parts[first] from all parts and returns it. No part
// before first has it.
func popSeries(parts []prom.Matrix, first int, arena []prom.FPoint) (prom.Series, []prom.FPoint) {
	s := parts[first][0]
	from := len(arena)
	arena = append(arena, s.Floats...)
	parts[first] = parts[first][1:]
	for i := first + 1; i < len(parts); i++ {
		if len(parts[i]) == 0 || !labels.Equal(parts[i][0].Metric, s.Metric) {
			continue
		}
		arena = append(arena, parts[i][0].Floats...)
		s.Histograms = slices.Concat(s.Histograms, parts[i][0].Histograms)
		parts[i] = parts[i][1:]
	}
	if s.Floats = nil; len(arena) > from {
		s.Floats = arena[from:len(arena):len(arena)]
	}
	return s, arena
}

// sizeOfAll is what Join makes of matrices at most.
func sizeOfAll(parts []prom.Matrix) (n int64) {
	for _, m := range parts {
		n += sizeOf(m)
	}
	return n
}

// orderError says that an aggregation adds or compares series in an order that depends on
// which of them have samples anywhere in the query's range: with another range, the last
// bits of a sum or the choice between equal values may differ.
type orderError struct{ node parser.Node }

func (e *orderError) Error() string {
	const most = 100
	text := e.node.String()
	if len(text) > most {
		text = strings.ToValidUTF8(text[:most], "") + "…"
	}
	return fmt.Sprintf("the order of series may depend on the range in %s", text)
}

// checkOrder returns an *orderError if there is such an aggregation.
func checkOrder(expr parser.Expr) error {
	var err error
	parser.Inspect(expr, func(node parser.Node, _ []parser.Node) error {
		if a, ok := node.(*parser.AggregateExpr); ok && err == nil && ordered(a.Op) && !steady(a.Expr) {
			err = &orderError{a}
		}
		return nil
	})
	return err
}

// ordered reports whether the order of the values matters to an aggregation. To min and
// max, it is that of zeros with different signs. topk and bottomk say themselves when it
// does, see Answer.Tied.
func ordered(op parser.ItemType) bool {
	switch op {
	case parser.COUNT, parser.GROUP, parser.TOPK, parser.BOTTOMK:
		return false
	}
	return true
}

// steady reports whether of any two series of expr the same one comes first, whatever the
// range is. Those of a selector are sorted by labels. Groups come in the order of their
// first series, and so do results of matches that several series may have in turn.
func steady(expr parser.Expr) bool {
	switch n := expr.(type) {
	case *parser.VectorSelector, *parser.MatrixSelector:
		return true
	case *parser.ParenExpr:
		return steady(n.Expr)
	case *parser.UnaryExpr:
		return steady(n.Expr)
	case *parser.SubqueryExpr:
		return steady(n.Expr)
	case *parser.AggregateExpr:
		switch n.Op {
		case parser.TOPK, parser.BOTTOMK, parser.LIMITK, parser.LIMIT_RATIO, parser.COUNT_VALUES:
			return false // For one time, and so for the last step alone, series come in the order of values.
		}
		return len(n.Grouping) == 0 && !n.Without // One group.
	case *parser.Call:
		return steadyCall(n)
	case *parser.BinaryExpr:
		return steadyBinary(n)
	}
	return false
}

func steadyCall(n *parser.Call) bool {
	if n.Func.Name == "histogram_quantile" {
		return false
	}
	for _, arg := range n.Args {
		if t := arg.Type(); (t == parser.ValueTypeVector || t == parser.ValueTypeMatrix) && !steady(arg) {
			return false
		}
	}
	return true
}

func steadyBinary(n *parser.BinaryExpr) bool {
	left, right := n.LHS.Type() == parser.ValueTypeVector, n.RHS.Type() == parser.ValueTypeVector
	switch {
	case !left:
		return steady(n.RHS)
	case !right:
		return steady(n.LHS)
	case n.Op == parser.LAND || n.Op == parser.LUNLESS:
		return steady(n.LHS)
	}
	m := n.VectorMatching
	return n.Op != parser.LOR && m.Card == parser.CardOneToOne && !m.On && len(m.MatchingLabels) == 0 && steady(n.LHS)
}

// expired returns the steps of known, which were evaluated as of version v, that may be
// different by now.
func expired(ctx context.Context, changes series.Changes, q *keptQuery, windows []window, known keptSpan, v series.Version) []series.TimeRange {
	var old []series.TimeRange
	for _, w := range windows {
		read := series.Query{Matchers: w.matchers, MinT: known.first - w.back, MaxT: known.last - w.front}
		for _, c := range changes.ChangedSince(ctx, q.Tenant, v, read) {
			old = append(old, series.TimeRange{MinT: c.MinT + w.front, MaxT: c.MaxT + w.back})
		}
	}
	return series.Union(old)
}

// missing returns the spans of the query that are to be evaluated: those that are not in
// known, and those that are in old. Where few steps are between two, they are one: reading
// their windows twice would cost more.
func missing(q *keptQuery, windows []window, known keptSpan, old []series.TimeRange) []keptSpan {
	widest := int64(0)
	for _, w := range windows {
		widest = max(widest, w.back-w.front)
	}
	var spans []keptSpan
	add := func(from, to int64) { // Times of no steps, perhaps.
		s := keptSpan{q.stepFrom(from), q.stepTo(to)}
		if s.first > s.last {
			return
		}
		if n := len(spans); n > 0 && s.first-spans[n-1].last <= widest+q.Step {
			spans[n-1].last = max(spans[n-1].last, s.last)
			return
		}
		spans = append(spans, s)
	}
	add(q.Start, known.first-1)
	for _, r := range old {
		add(max(r.MinT, known.first), min(r.MaxT, known.last))
	}
	add(known.last+1, q.End)
	if len(spans) > mostSpans {
		return []keptSpan{{spans[0].first, spans[len(spans)-1].last}}
	}
	return spans
}

// mostSpans are evaluated one by one; more than that are evaluated with what is between
// them.
const mostSpans = 4

// keptQuery is a range query whose steps do not depend on each other. Times are in
// milliseconds.
type keptQuery struct {
	Tenant     series.Tenant
	Expr       parser.Expr // As it was parsed.
	Start, End int64       // The last step is at End or less than a step before.
	Step       int64
	Lookback   time.Duration
	MaxSamples int // That it may hold at once.
}

// key is equal for queries that may share steps.
func (q *keptQuery) key() string {
	return fmt.Sprintf("%s\x00%d %d %d\x00%s", q.Tenant, q.Step, (q.Start%q.Step+q.Step)%q.Step, q.Lookback, q.Expr)
}

// span is consecutive steps, both included: their times in milliseconds.
type keptSpan struct{ first, last int64 }

// steps is how many steps a span has.
func (s keptSpan) steps(step int64) int64 { return (s.last-s.first)/step + 1 }

// stepFrom returns the query's first step that is not before t, stepTo its last one that
// is not after it.
func (q *keptQuery) stepFrom(t int64) int64 {
	if t <= q.Start {
		return q.Start
	}
	return q.Start + (t-q.Start+q.Step-1)/q.Step*q.Step
}

func (q *keptQuery) stepTo(t int64) int64 {
	if t < q.Start {
		return q.Start - q.Step
	}
	return q.Start + (min(t, q.End)-q.Start)/q.Step*q.Step
}

// window is what a selector reads for a step: samples of matching series that are at least
// front and at most back milliseconds older than the step. Both can be negative.
type window struct {
	matchers    []*labels.Matcher
	back, front int64
}

// windowsOf returns one window a selector. Times that an expression names itself, such as
// those after @, are not provided for: the caller keeps no answers of such expressions.
func windowsOf(expr parser.Expr, lookback time.Duration) []window {
	var found []window
	parser.Inspect(expr, func(node parser.Node, path []parser.Node) error {
		s, ok := node.(*parser.VectorSelector)
		if !ok {
			return nil
		}
		back, front := s.OriginalOffset, s.OriginalOffset
		reach := lookback
		for _, above := range path {
			switch n := above.(type) {
			case *parser.MatrixSelector:
				reach = n.Range
			case *parser.SubqueryExpr:
				back += n.OriginalOffset + n.Range
				front += n.OriginalOffset
			}
		}
		found = append(found, window{s.LabelMatchers, (back + reach).Milliseconds(), front.Milliseconds()})
		return nil
	})
	return found
}
