package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/common/model"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/promql/queryable"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// This file decides what the selectors of a query are answered from: samples,
// or aggregates of some resolution.
//
// Life story: survey finds each selector with the times at which it is
// evaluated and the function that asks; choose takes the coarsest
// resolution that answers exactly, or the one that a limit allows; newPlan tells the substitutions.
// All of it is pure but for asking a Source which
// resolutions there are.
//
// A bucket knows the times and values of its first and last sample, their number and their
// increase. That is all that rate extrapolates from, so its answer is that of the samples where
// windows begin and end with buckets.

// choose decides for a selector, of which aggregates of the given resolutions
// (rising) may exist. Without a limit it takes the coarsest that answers exactly.
// Where aggregates are all that is kept, it takes one that can be made of them.
//
// An error means that there is no answer: the samples that one would need were
// dropped. It wraps series.ErrInvalid.
func choose(s *selector, known []aggregate.Resolution, limit Limit) (*queryable.Choice, *queryable.SamplesDroppedError) {
	c := &queryable.Choice{Reads: s.reads, Function: s.function, Lookback: s.lookback}
	if s.matrix != nil {
		c.Range = s.matrix.Range
	}
	dropped := droppedResolutions(known)
	if len(dropped) > 0 {
		c.DroppedBelow = slices.Max(dropped)
	}
	switch {
	case s.samples != "":
		c.Why = s.samples
	case limit.kind == limitRaw:
		c.Why = cmp.Or(limit.why, "raw samples were requested")
	case s.inexact != "":
		c.Why = s.inexact
	default:
		take(c, s, known, dropped, limit)
		if c.Resolution == 0 && len(dropped) == 0 && limit.kind == limitExact {
			takeInside(c, s, known)
		}
	}
	if c.Resolution < c.DroppedBelow {
		c.Resolution = commonMultiple(dropped)
		c.Approximate = s.inexact != "" || s.grid%c.Resolution != 0
		if s.samples != "" || limit.kind == limitRaw {
			return nil, &queryable.SamplesDroppedError{Expr: s.node.String(), Why: c.Why, DroppedBelow: c.DroppedBelow}
		}
		if c.Approximate && !s.toleratesEstimates(c.Resolution) {
			why := s.consumer + " needs detail within an interval"
			return nil, &queryable.SamplesDroppedError{Expr: s.node.String(), Why: why, DroppedBelow: c.DroppedBelow}
		}
		c.OnlyDropped = c.Approximate // The request did not ask for this approximation, so raw samples are used where they exist.
	}
	if c.Approximate {
		c.Reads |= aggregate.First // An aggregate may be cut anywhere after its first sample.
	}
	combine(c, s)
	return c, nil
}

// droppedResolutions returns those that have replaced raw samples, in milliseconds.
func droppedResolutions(known []aggregate.Resolution) (dropped []int64) {
	for _, r := range known {
		if r.SamplesDropped {
			dropped = append(dropped, r.Millis)
		}
	}
	return dropped
}

// combine makes buckets as long as the grid of the selector, if they fit it. What
// is evaluated once has a grid that is much longer than what it looks at.
func combine(c *queryable.Choice, s *selector) {
	c.Combined = c.Resolution
	if c.Resolution > 0 && !c.Approximate && !c.RawEnds && s.grid > 0 && s.grid <= s.maxT-s.minT+1 {
		c.Combined = s.grid
	}
}

// commonMultiple returns the least common multiple of some resolutions. Each divides a day, so the result does too.
func commonMultiple(resolutions []int64) int64 {
	multiple := int64(1)
	for _, r := range resolutions {
		multiple *= r / gcd(multiple, r)
	}
	return multiple
}

// madeOf reports whether a resolution is a multiple of all of dropped.
func madeOf(resolution int64, dropped []int64) bool {
	return !slices.ContainsFunc(dropped, func(r int64) bool { return resolution%r != 0 })
}

// take chooses without regard to what was dropped.
func take(c *queryable.Choice, s *selector, known []aggregate.Resolution, dropped []int64, limit Limit) {
	for _, r := range known {
		if r.Millis >= c.DroppedBelow && !madeOf(r.Millis, dropped) {
			continue
		}
		if why := refusal(s, r.Millis, limit); why == "" {
			c.Resolution, c.Approximate, c.Why = r.Millis, s.grid%r.Millis != 0, ""
		} else if c.Why == "" {
			c.Why = why
		}
	}
}

// minInsideIntervals is how many intervals a window must be long for aggregates to be worth reading in addition to its raw ends.
const minInsideIntervals = 4

// takeInside chooses aggregates for the inside of a single, unaligned window. With several windows, the inside of one would be
// the end of another.
func takeInside(c *queryable.Choice, s *selector, known []aggregate.Resolution) {
	if singleWindow := s.matrix != nil && s.detail == 0; !singleWindow {
		return
	}
	for _, r := range known {
		if c.Range.Milliseconds() >= minInsideIntervals*r.Millis {
			c.Resolution, c.RawEnds, c.Why = r.Millis, true, ""
		}
	}
}

// refusal says why a resolution is not to be taken; "": it is.
func refusal(s *selector, resolution int64, limit Limit) string {
	allowsEstimates := limit.kind == limitForced || limit.kind == limitStep && resolution <= s.detail
	switch {
	case limit.kind == limitForced && resolution > limit.millis:
		return queryable.MillisText(resolution) + " is coarser than max_source_resolution"
	case allowsEstimates && s.toleratesEstimates(resolution):
		return ""
	case s.grid%resolution != 0:
		return fmt.Sprintf("times and ranges are not aligned to %s, only to %s", queryable.MillisText(resolution), queryable.MillisText(s.grid))
	}
	return ""
}

// errReplaced says that samples were dropped after it was chosen what to read.
var errReplaced = series.Errorf(status.ErrDataChanged, "raw samples were replaced by downsampled data while the query ran; try again")

// warning is the annotation of an approximate answer.
func warning(c *queryable.Choice, s *selector) error {
	if c.AtIntervalStart {
		return fmt.Errorf("%w: %w: %s is evaluated at the start of each %s interval, because series overlap within an interval of downsampled data",
			annotations.PromQLWarning, aggregate.ErrApproximate, s.node.String(), queryable.MillisText(c.Resolution))
	}
	if s.inexact != "" {
		return fmt.Errorf("%w: %w: %s uses data downsampled to %s, although %s",
			annotations.PromQLWarning, aggregate.ErrApproximate, s.node.String(), queryable.MillisText(c.Resolution), s.inexact)
	}
	cure := "align start, step, ranges and offsets to " + queryable.MillisText(c.Resolution)
	if c.DroppedBelow < c.Resolution && !c.OnlyDropped {
		cure += ", or set max_source_resolution=exact"
	}
	return fmt.Errorf("%w: %w: %s uses data downsampled to %s, whose intervals do not align with the query windows; %s",
		annotations.PromQLWarning, aggregate.ErrApproximate, s.node.String(), queryable.MillisText(c.Resolution), cure)
}

// Limit is the parameter max_source_resolution.
type Limit struct {
	kind   limitKind
	millis int64
	why    string // Why only raw samples are allowed, if that is not the request's choice.
}

type limitKind uint8

const (
	limitExact  limitKind = iota // The coarsest that is exact.
	limitRaw                     // Samples only.
	limitForced                  // The coarsest up to millis, exact or not.
	limitAuto                    // As forced, with a fifth of the step.
	limitStep                    // The coarsest that is exact, or not longer than the selector's step and range.
)

var errBadResolution = errors.New(`max_source_resolution must be a duration, "exact", "step", "raw" or "auto"`)

// ParseLimit reads the parameter; "" is exact.
func ParseLimit(text string) (Limit, error) {
	switch text {
	case "", "exact":
		return Limit{}, nil
	case "step":
		return Limit{kind: limitStep}, nil
	case "raw", "0":
		return Limit{kind: limitRaw}, nil
	case "auto":
		return Limit{kind: limitAuto}, nil
	}
	d, err := model.ParseDuration(text)
	if err != nil {
		return Limit{}, errBadResolution
	}
	if d == 0 {
		return Limit{kind: limitRaw}, nil
	}
	return Limit{kind: limitForced, millis: time.Duration(d).Milliseconds()}, nil
}

// of is the limit for a query with that step; 0 is an instant query, for which
// auto and step mean exact.
func (l Limit) of(step time.Duration) Limit {
	const points = 5 // A step, as Thanos has it.
	switch {
	case step == 0 && (l.kind == limitAuto || l.kind == limitStep):
		return Limit{}
	case l.kind == limitAuto:
		return Limit{kind: limitForced, millis: step.Milliseconds() / points}
	}
	return l
}

// errFarTime: the arithmetic of times would overflow.
var errFarTime = errors.New("the time range is too far from the present")

// selector is one selector of a statement and what its use asks of aggregates.
type selector struct {
	node     *parser.VectorSelector
	matrix   *parser.MatrixSelector // nil for an instant vector selector.
	function string                 // The range function that matrix is an argument of, if any.
	lookback int64                  // Of an instant vector selector, in milliseconds.
	// grid is the greatest number of milliseconds that divides every time at
	// which the selector is evaluated, less its offset, and its range. Whole
	// buckets answer it exactly if their resolution divides grid; 0: any does.
	grid int64
	// detail is the shorter of the selector's range and the step at which it is evaluated, in milliseconds.
	// It is 0 in an instant query, outside subqueries.
	detail int64
	reads  aggregate.Columns // Of the aggregates that answer it.
	// samples says why it needs samples whatever the grid; "": it does not.
	samples string
	// inexact says why aggregates give only an approximate result whatever the grid. It is empty if they can be exact.
	inexact string
	// consumer is bySubquery or byBackfill if one of them takes the selector's steps for samples. See toleratesEstimates.
	consumer string
	rawCall  *parser.Call // Set if the selector needs samples only because of this call.
	fixed    bool         // It reads the same times whenever the query is evaluated, because of an @ modifier.
	// minT … maxT are the samples that the engine will ask for.
	minT, maxT int64
}

// query is what the selector asks of a source.
func (s *selector) query() series.Query {
	return series.Query{Matchers: s.node.LabelMatchers, MinT: s.minT, MaxT: s.maxT}
}

// scope is what a node knows of those above it.
type scope struct {
	step       int64  // Of the innermost subquery, or of the query.
	times      int64  // Divides every evaluation time; see selector.grid.
	minT, maxT int64  // The first and the last evaluation time.
	info       bool   // Below info(), which reads as it likes.
	consumer   string // See selector.consumer.
	fixed      bool   // Below a subquery with an @ modifier.
	// shift divides the time by which subqueries above move their steps. If a subquery
	// begins at the same time as the expression around it, the engine does not correct
	// selectors with a fixed time for that.
	shift int64
}

// surveyor finds the selectors of a statement.
type surveyor struct {
	lookback     time.Duration
	subqueryStep time.Duration // Of subqueries that name none.
	starts       bool          // Start timestamps count as samples of counters.
	found        []*selector
}

// survey returns the selectors of stmt, which is preprocessed but not evaluated
// yet, in the order of parser.Inspect.
func survey(stmt *parser.EvalStmt, subqueryStep time.Duration, starts bool) []*selector {
	start, end, step := stmt.Start.UnixMilli(), stmt.End.UnixMilli(), stmt.Interval.Milliseconds()
	s := scope{step: step, times: start, minT: start, maxT: end}
	if step > 0 && start+step <= end {
		s.times = gcd(start, step)
	}
	v := &surveyor{lookback: stmt.LookbackDelta, subqueryStep: subqueryStep, starts: starts}
	v.node(stmt.Expr, nil, s)
	return v.found
}

func (v *surveyor) node(n, parent parser.Node, s scope) {
	switch n := n.(type) {
	case *parser.VectorSelector:
		v.instant(n, parent, s)
		return
	case *parser.MatrixSelector:
		v.matrix(n, parent, s)
		return
	case *parser.SubqueryExpr:
		s = v.subquery(n, s)
	case *parser.Call:
		s.info = s.info || n.Func.Name == "info"
	}
	for child := range parser.ChildrenIter(n) {
		v.node(child, n, s)
	}
}

// subquery is the scope below n: its steps are multiples of its step, wherever
// n is evaluated.
func (v *surveyor) subquery(n *parser.SubqueryExpr, s scope) scope {
	offset := n.OriginalOffset.Milliseconds()
	s.shift = gcd(s.shift, offset)
	if n.Timestamp != nil {
		s.minT, s.maxT = *n.Timestamp, *n.Timestamp
		s.fixed = true
		s.shift = gcd(s.shift, gcd(s.times, *n.Timestamp))
	}
	step := n.Step
	if step == 0 {
		step = v.subqueryStep
	}
	s.minT -= offset + n.Range.Milliseconds()
	s.maxT -= offset
	s.step, s.times = step.Milliseconds(), step.Milliseconds()
	s.consumer = bySubquery
	return s
}

func (v *surveyor) instant(n *parser.VectorSelector, parent parser.Node, s scope) {
	found := v.selector(n, s, v.lookback)
	found.reads, found.lookback = aggregate.Last, v.lookback.Milliseconds()
	if call, ok := parent.(*parser.Call); ok && call.Func.Name == "start_timestamp" {
		found.samples = "start_timestamp requires raw samples"
	}
}

func (v *surveyor) matrix(n *parser.MatrixSelector, parent parser.Node, s scope) {
	found := v.selector(n.VectorSelector.(*parser.VectorSelector), s, n.Range)
	found.grid, found.detail = gcd(found.grid, n.Range.Milliseconds()), min(found.detail, n.Range.Milliseconds())
	found.matrix = n
	call, ok := parent.(*parser.Call)
	if ok {
		found.function = call.Func.Name
	}
	f, known := queryable.RangeFunctions[found.function]
	found.reads = f.Reads
	switch {
	case found.samples != "":
	case found.function == "":
		found.samples = "the query returns raw samples"
	case !known:
		found.samples, found.rawCall = found.function+" requires raw samples", call
	case f.NeverExact:
		found.inexact = found.function + " requires raw samples"
	case v.starts && (found.function == "rate" || found.function == "increase"):
		found.inexact = "start timestamps require raw samples"
	}
	if n.Range <= 0 {
		found.samples = "the range is empty"
	}
}

// selector adds n, which looks back from its evaluation times.
func (v *surveyor) selector(n *parser.VectorSelector, s scope, back time.Duration) *selector {
	if n.Timestamp != nil {
		s.times, s.minT, s.maxT = gcd(*n.Timestamp, s.shift), *n.Timestamp, *n.Timestamp
	}
	offset := n.OriginalOffset.Milliseconds()
	found := &selector{
		node:   n,
		grid:   gcd(s.times, offset),
		detail: s.step,
		minT:   s.minT - offset - back.Milliseconds() + 1,
		maxT:   s.maxT - offset,

		consumer: s.consumer,
		fixed:    s.fixed || n.Timestamp != nil,
	}
	switch {
	case s.info:
		found.samples = "info requires raw samples"
	case n.Anchored || n.Smoothed:
		found.samples = "the range is anchored or smoothed"
	case !nearTime(found.minT) || !nearTime(found.maxT):
		found.samples = errFarTime.Error()
	}
	v.found = append(v.found, found)
	return found
}

// nearTime reports whether t can be rounded without a thought of overflows.
func nearTime(t int64) bool { return -1<<60 < t && t < 1<<60 }

// gcd is the greatest common divisor, not negative; of 0 and x it is x.
func gcd(a, b int64) int64 {
	for b != 0 {
		a, b = b, a%b
	}
	return max(a, -a)
}

// plan is what the selectors of one query are answered from. The
// methods of nil do nothing: all is answered from samples.
type plan struct {
	substitutions *queryable.Substitutions
	tenants       series.TenantSet
	selectors     []*selector
	choices       []*queryable.Choice // One a selector.
	counted       *prometheus.CounterVec
}

// newPlan chooses what the selectors of a statement are answered from, and
// records that in m. m, which may be nil, are the query's substitutions;
// subqueryStep is that of subqueries that name none; starts says that start
// timestamps count as samples of counters. counted counts selectors by what
// answers them. It must be called once, right before the query runs: it looks at which
// samples are kept.
func newPlan(ctx context.Context, resolution Limit, s parser.Statement, m *queryable.Substitutions, subqueryStep time.Duration, starts bool, counted *prometheus.CounterVec) (*plan, error) {
	stmt, ok := s.(*parser.EvalStmt)
	if !ok || m == nil {
		return nil, nil
	}
	tenants, err := queryable.TenantsOf(ctx, m.Fallback)
	if err != nil {
		return nil, err
	}
	limit := resolution.of(stmt.Interval)
	p := &plan{substitutions: m, tenants: tenants, counted: counted}
	p.selectors = survey(stmt, subqueryStep, starts)
	if _, ok := aggregate.BackfillOf(ctx); ok {
		for _, s := range p.selectors {
			s.consumer = cmp.Or(s.consumer, byBackfill)
		}
	}
	for _, s := range p.selectors {
		known, err := p.known(ctx, s)
		if err != nil {
			return nil, err
		}
		c, refused := choose(s, known, limit)
		if refused != nil {
			refused.Remedy = p.remedy(ctx, stmt, limit, s, known)
			return nil, refused
		}
		c.UseStarts = starts
		p.choices = append(p.choices, c)
		if c.Resolution > 0 && len(s.node.LabelMatchers) > 0 {
			m.Chosen[s.node.LabelMatchers[0]] = c
		}
	}
	return p, nil
}

// Choices are what the selectors are answered from, in the order of
// parser.Inspect.
func (p *plan) Choices() []*queryable.Choice { return p.choices }

// Substitutes reports whether any selector is answered from aggregates.
func (p *plan) Substitutes() bool {
	return p != nil && slices.ContainsFunc(p.choices, func(c *queryable.Choice) bool { return c.Resolution > 0 })
}

// needsDropped reports whether any selector covers a time whose raw samples were dropped.
func (p *plan) needsDropped() bool {
	return p != nil && slices.ContainsFunc(p.choices, func(c *queryable.Choice) bool { return c.DroppedBelow > 0 })
}

// describe adds to a query of the results cache what its selectors read.
func (p *plan) describe(q *cacheQuery) {
	if !p.Substitutes() {
		return
	}
	for _, c := range p.choices {
		q.Sources += c.From() + ";"
		if c.Approximate {
			q.Margin = max(q.Margin, 2*c.Combined) // See queryable.Window.WidenedStart.
		}
	}
}

// usedAggregates reports whether the evaluation has read any aggregate so far.
func (p *plan) usedAggregates() bool {
	return p != nil && slices.ContainsFunc(p.choices, func(c *queryable.Choice) bool { return c.Used.Load() })
}

// assumeAggregates makes Finish warn about every approximate selector. It is for steps that were evaluated earlier.
func (p *plan) assumeAggregates() {
	for _, c := range p.choices {
		c.Used.Store(true)
	}
}

func (p *plan) known(ctx context.Context, s *selector) ([]aggregate.Resolution, error) {
	known, err := p.substitutions.Source.Resolutions(ctx, p.tenants, s.query())
	return known, queryable.SourceError(err)
}

// Finish adds warnings to the answer. It returns an error if samples that the query may
// have needed were dropped while it ran.
func (p *plan) Finish(ctx context.Context, res *prom.Result) *prom.Result {
	if p == nil || res.Err != nil {
		return res
	}
	for i, c := range p.choices {
		s := p.selectors[i]
		known, err := p.known(ctx, s)
		if err != nil {
			return &prom.Result{Err: err, Warnings: res.Warnings}
		}
		for _, r := range known {
			if r.SamplesDropped && !c.CanRead(r.Millis) {
				return &prom.Result{Err: queryable.SourceError(errReplaced), Warnings: res.Warnings}
			}
		}
		p.counted.WithLabelValues(c.Kind()).Inc()
		if c.Approximate && (c.Used.Load() || c.DroppedBelow > 0 || c.AtIntervalStart) {
			res.Warnings.Add(warning(c, s))
		}
	}
	return res
}

// undoRawEnds makes unaligned windows read only raw samples, for the Prometheus engine. It often gets native histograms,
// which have no aggregates, and which it would read twice.
func (p *plan) undoRawEnds() {
	if p == nil {
		return
	}
	for i, c := range p.choices {
		if c.RawEnds {
			c.Resolution, c.Combined, c.RawEnds, c.Why = 0, 0, false, "the Prometheus engine needs aligned windows"
			delete(p.substitutions.Chosen, p.selectors[i].node.LabelMatchers[0])
		}
	}
}

// widenRanges prepares the statement for the Prometheus engine, and returns a function that undoes it. See
// queryable.RegisterRangeFunctions.
func (p *plan) widenRanges() (restore func()) {
	set := func(rangeOf func(*queryable.Choice) time.Duration) {
		for i, s := range p.selectors {
			if s.matrix != nil {
				s.matrix.Range = rangeOf(p.choices[i])
			}
		}
	}
	if !p.Substitutes() {
		return func() {}
	}
	set((*queryable.Choice).Reach)
	return func() { set(func(c *queryable.Choice) time.Duration { return c.Range }) }
}
