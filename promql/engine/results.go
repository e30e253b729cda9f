package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/internal/instrument"
	"herringbone/internal/lru"
	"herringbone/promql/columnar"
	"herringbone/promql/queryable"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// This file keeps the answers of range queries, and gives a step again only while
// nothing that it was made of can have changed.
//
// Life story of an answer: windowsOf tells from the expression which samples the steps
// read. Before anything is read, storage is asked for its version (series.Changes). When
// the same expression is asked again, mostly for a range a step later, storage tells at
// which times samples changed since that version; expired turns them into the steps that
// must be evaluated again, and Results.complete puts these and the others together. No guess about
// how old samples may be is part of it.
//
// What cannot be put together from parts is not kept: cacheable.go says why.

// fromResults answers from what is kept, if anything can be, and evaluates the other steps by
// run.
func (q *query) fromResults(ctx context.Context, stmt *parser.EvalStmt, p *plan, run func(*parser.EvalStmt) (columnar.Answer, error)) (columnar.Answer, error) {
	if q.kept == nil {
		return run(stmt)
	}
	tenants, err := q.source.Tenants(ctx)
	if err != nil {
		return columnar.Answer{}, err
	}
	asked := &cacheQuery{
		Tenants: tenants, Filter: limits.FilterOf(ctx), Expr: q.kept, Start: stmt.Start.UnixMilli(), End: stmt.End.UnixMilli(), Step: stmt.Interval.Milliseconds(),
		Lookback: stmt.LookbackDelta, MaxSamples: q.engine.options.MaxSamples,
	}
	p.describe(asked)
	var whole columnar.Answer
	answer, report, err := q.engine.Results.Answer(ctx, asked, func(first, last int64) (cacheResult, error) {
		steps := *stmt
		steps.Start, steps.End = time.UnixMilli(first).UTC(), time.UnixMilli(last).UTC()
		part, err := run(&steps)
		whole.Peak = max(whole.Peak, part.Peak)
		result := newCacheResult(part)
		result.Downsampled = p.usedAggregates()
		return result, err
	})
	if err != nil {
		return columnar.Answer{}, err
	}
	q.explain.kept(report)
	if answer.Downsampled && report.Kept > 0 {
		p.assumeAggregates()
	}
	whole.Value, whole.Warnings, whole.Infos = answer.Matrix, answer.Warnings, answer.Infos
	whole.NestedInfo, whole.Tied = answer.NestedInfo, answer.Tied
	return whole, nil
}

// cacheResult is what an evaluation returns, or several that were put together.
type cacheResult struct {
	Matrix     prom.Matrix // Sorted by labels. Nobody changes it any more.
	Warnings   annotations.Annotations
	Infos      columnar.Infos
	NestedInfo bool // See columnar.Totals.
	// Tied: the choice between equal values fell by the order of series, which may depend on
	// the range.
	Tied bool
	// Downsampled is set if any step may have been computed from aggregates.
	Downsampled bool
}

func newCacheResult(a columnar.Answer) cacheResult {
	matrix, _ := a.Value.(prom.Matrix)
	return cacheResult{Matrix: matrix, Warnings: a.Warnings, Infos: a.Infos, NestedInfo: a.NestedInfo, Tied: a.Tied}
}

// cacheReport says what became of a query.
type cacheReport struct {
	Kept, Evaluated int64 // Steps.
	NotStored       error // Why the result was not added to the cache.
}

// Results keeps answers of one engine, the last one of each expression, step, tenant and filter. Its
// methods may be called from any goroutine.
type Results struct {
	changes queryable.Tenants
	size    int64
	metrics *metrics

	mu      sync.Mutex // Guards what follows.
	entries lru.Cache[string, *entry]
}

// entry is the answer for consecutive steps. Apart from used, it is replaced, not changed.
type entry struct {
	key     string
	steps   stepRange
	version series.Version // As of which it was true at last.
	matrix  compactMatrix

	infos       columnar.Infos
	downsampled bool // See cacheResult.

	used time.Time // Guarded by Results.mu.
}

// entryBytes is what an entry takes beside its matrix and its key.
const entryBytes = 300

// NewResults returns a cache of at most size bytes. changes prove that answers still hold.
func NewResults(changes series.Changes, size int64, reg prometheus.Registerer) *Results {
	c := &Results{changes: queryable.Tenants{Changes: changes}, size: size}
	c.metrics = newMetrics(reg, c)
	return c
}

// Answer answers q: from what is kept as far as nothing of it can have changed, and for the
// other steps by evaluate, which it calls with their first and last one.
//
// An answer with warnings or ties is neither kept nor put together: what they are about may
// be in some steps only. What would hold more samples than a query may is evaluated as a
// whole, which then decides. Errors are those of evaluate and of series.Changes.
func (c *Results) Answer(ctx context.Context, q *cacheQuery, evaluate func(first, last int64) (cacheResult, error)) (cacheResult, cacheReport, error) {
	key, whole := q.key(), stepRange{q.Start, q.stepTo(q.End)}
	known := c.get(key)
	version, spans, err := c.validate(ctx, q, known) // Before anything is read.
	if err != nil {
		return cacheResult{}, cacheReport{}, fmt.Errorf("validate cached results: %w", err)
	}
	next := &entry{key: key, steps: whole, version: version}
	if known != nil {
		a, r, err := c.complete(ctx, q, known, spans, evaluate)
		if err != nil {
			return cacheResult{}, r, err
		}
		if r.Kept > 0 {
			if r.Evaluated == 0 && known.steps == whole { // Only the version is new.
				next.matrix, next.infos, next.downsampled = known.matrix, known.infos, known.downsampled
				c.insert(next)
			} else {
				r.NotStored = c.put(next, a, q.Step)
			}
			c.metrics.count(r)
			return a, r, nil
		}
	}
	a, err := evaluate(whole.first, whole.last)
	if err != nil {
		return cacheResult{}, cacheReport{}, err
	}
	r := cacheReport{Evaluated: whole.steps(q.Step), NotStored: a.checkSteady()}
	if r.NotStored == nil {
		r.NotStored = c.put(next, a, q.Step)
	} else {
		c.drop(next.key)
	}
	c.metrics.count(r)
	return a, r, nil
}

// validate returns the current version of storage, and the steps that known lacks or may have wrong. known may be nil.
func (c *Results) validate(ctx context.Context, q *cacheQuery, known *entry) (series.Version, []stepRange, error) {
	whole := stepRange{q.Start, q.stepTo(q.End)}
	if known == nil || known.steps.first > whole.last || known.steps.last < whole.first {
		version, err := c.changes.VersionOf(ctx, q.Tenants)
		return version, []stepRange{whole}, err
	}
	both := stepRange{max(known.steps.first, whole.first), min(known.steps.last, whole.last)}
	windows := windowsOf(q.Expr, q.Lookback)
	reads := make([]series.Query, len(windows))
	for i := range windows {
		w := &windows[i]
		w.back += q.Margin
		w.front -= q.Margin
		reads[i] = series.Query{Matchers: w.matchers, MinT: both.first - w.back, MaxT: both.last - w.front}
	}
	version, changed, err := c.changes.ChangedSince(ctx, q.Tenants, known.version, reads...)
	if err != nil {
		return series.Version{}, nil, err
	}
	return version, missing(q, windows, both, expired(windows, changed)), nil
}

// complete puts the answer together from known and evaluations of the missing spans. The
// report has no kept steps if it must be evaluated as a whole.
func (c *Results) complete(ctx context.Context, q *cacheQuery, known *entry, spans []stepRange, evaluate func(first, last int64) (cacheResult, error)) (cacheResult, cacheReport, error) {
	whole := stepRange{q.Start, q.stepTo(q.End)}
	r := cacheReport{Kept: whole.steps(q.Step)}
	for _, s := range spans {
		r.Evaluated += s.steps(q.Step)
	}
	if r.Kept -= r.Evaluated; r.Kept == 0 {
		return cacheResult{}, cacheReport{}, nil
	}
	var reused []stepRange
	var parts []prom.Matrix
	var infos columnar.Infos
	reuse := func(s stepRange) {
		reused = append(reused, s)
		infos.Append(known.infos, s.first, s.last+q.Step)
	}
	at, downsampled := whole.first, known.downsampled
	for _, s := range spans {
		if at < s.first {
			reuse(stepRange{at, s.first - q.Step})
		}
		part, err := evaluate(s.first, s.last)
		if err != nil {
			return cacheResult{}, cacheReport{}, err
		}
		if !part.steady() {
			return cacheResult{}, cacheReport{}, nil
		}
		parts = append(parts, part.Matrix)
		infos.Append(part.Infos, s.first, s.last+q.Step)
		at, downsampled = s.last+q.Step, downsampled || part.Downsampled
	}
	if at <= whole.last {
		reuse(stepRange{at, whole.last})
	}
	fresh, err := joinReserved(ctx, parts)
	if err != nil {
		return cacheResult{}, cacheReport{}, fmt.Errorf("assemble result: %w", err)
	}
	result := newExpansion(known.matrix, reused, fresh)
	if result.samples > q.MaxSamples {
		return cacheResult{}, cacheReport{}, nil
	}
	if err := budget.Reserve(ctx, result.bytes); err != nil {
		return cacheResult{}, cacheReport{}, fmt.Errorf("assemble result: %w", err)
	}
	return cacheResult{Matrix: result.matrix(), Infos: infos, Downsampled: downsampled}, r, nil
}

// joinReserved replaces parts with their union. The query has reserved the parts, and needs as much again only while they are copied.
func joinReserved(ctx context.Context, parts []prom.Matrix) (prom.Matrix, error) {
	if len(parts) == 1 {
		return parts[0], nil
	}
	memory, bytes := budget.ReservationOf(ctx), sizeOfAll(parts)
	if err := memory.Grow(ctx, bytes); err != nil {
		return nil, err
	}
	defer memory.Shrink(bytes)
	return join(parts), nil
}

// steady reports whether the steps of an answer are the same with any range.
func (a *cacheResult) steady() bool { return a.checkSteady() == nil }

// Reasons for not caching a result, as explain shows them.
var (
	errAnnotated  = errors.New("the result has warnings or infos")
	errNestedInfo = errors.New("a subquery uses a metric that might not be a counter, or has non-monotonic buckets")
	errTied       = errors.New("topk or bottomk chose between equal values")
	errTooLarge   = errors.New("the result exceeds a quarter of query.results_memory")
)

// checkSteady returns all reasons why a is not steady.
func (a *cacheResult) checkSteady() error {
	var reasons []error
	if len(a.Warnings) > 0 {
		reasons = append(reasons, errAnnotated)
	}
	if a.NestedInfo {
		reasons = append(reasons, errNestedInfo)
	}
	if a.Tied {
		reasons = append(reasons, errTied)
	}
	return errors.Join(reasons...)
}

func (c *Results) get(key string) *entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries.Get(key)
	if e != nil {
		e.used = time.Now()
	}
	return e
}

// put completes e with a result, and caches it unless it is too large. The previous entry is removed in either case.
func (c *Results) put(e *entry, a cacheResult, step int64) error {
	e.infos, e.downsampled = a.Infos, a.Downsampled
	if !c.fits(sizeOf(a.Matrix) + e.overhead()) {
		c.drop(e.key)
		return errTooLarge
	}
	e.matrix = compact(a.Matrix, step)
	c.insert(e)
	return nil
}

// overhead is the memory of an entry without its matrix.
func (e *entry) overhead() int64 { return e.infos.Bytes() + int64(len(e.key)) + entryBytes }

// fits reports whether a result of some expanded size may be cached. One panel must not evict all others. The compact size
// would not do: a partial hit needs up to twice the expanded size, which could exceed the memory of a query that works without it.
func (c *Results) fits(bytes int64) bool { return bytes <= c.size/4 }

func (c *Results) insert(e *entry) {
	bytes := e.matrix.bytes + e.overhead()
	c.mu.Lock()
	defer c.mu.Unlock()
	e.used = time.Now()
	c.entries.Put(e.key, e, bytes)
	c.entries.Evict(c.size)
}

// DropIdle removes the results that were last used before cutoff.
func (c *Results) DropIdle(cutoff time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for e := range c.entries.OldestFirst() {
		if !e.used.Before(cutoff) {
			return
		}
		c.entries.Remove(e.key)
	}
	c.entries = lru.Cache[string, *entry]{} // An emptied map keeps its memory.
}

// drop forgets an answer that would only be tried in vain.
func (c *Results) drop(key string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries.Remove(key)
}

// use returns how many answers there are, and their bytes.
func (c *Results) use() (entries int, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.entries.Len(), c.entries.Bytes()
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

func (m *metrics) count(r cacheReport) {
	m.kept.Add(float64(r.Kept))
	m.evaluated.Add(float64(r.Evaluated))
}

func pointsWithin[P any](points []P, s stepRange, timeOf func(P) int64) []P {
	from := sort.Search(len(points), func(i int) bool { return timeOf(points[i]) >= s.first })
	to := from + sort.Search(len(points)-from, func(i int) bool { return timeOf(points[from+i]) > s.last })
	return points[from:to:to]
}

// sizeOf is about the bytes that a matrix holds, with the labels of its series.
func sizeOf(m prom.Matrix) int64 {
	n := resultBytes(m)
	for _, s := range m {
		n += int64(s.Metric.ByteSize())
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
	s.Histograms = slices.Concat(s.Histograms) // The old array would retain the histograms of other steps.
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

// sizeOfAll is what join makes of matrices at most.
func sizeOfAll(parts []prom.Matrix) (n int64) {
	for _, m := range parts {
		n += sizeOf(m)
	}
	return n
}

// expired returns the times of the steps that read changed samples. changed has a list for each window.
func expired(windows []window, changed [][]series.TimeRange) []series.TimeRange {
	var old []series.TimeRange
	for i, w := range windows {
		for _, c := range changed[i] {
			old = append(old, series.TimeRange{MinT: c.MinT + w.front, MaxT: c.MaxT + w.back})
		}
	}
	return series.Union(old)
}

// missing returns the spans of the query that are to be evaluated: those that are not in
// known, and those that are in old. Where few steps are between two, they are one: reading
// their windows twice would cost more.
func missing(q *cacheQuery, windows []window, known stepRange, old []series.TimeRange) []stepRange {
	widest := int64(0)
	for _, w := range windows {
		widest = max(widest, w.back-w.front)
	}
	var spans []stepRange
	add := func(from, to int64) { // Times of no steps, perhaps.
		s := stepRange{q.stepFrom(from), q.stepTo(to)}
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
		return []stepRange{{spans[0].first, spans[len(spans)-1].last}}
	}
	return spans
}

// mostSpans are evaluated one by one; more than that are evaluated with what is between
// them.
const mostSpans = 4

// cacheQuery is a range query whose steps do not depend on each other. Times are in
// milliseconds.
type cacheQuery struct {
	Tenants    series.TenantSet
	Filter     restrict.Filter
	Expr       parser.Expr // As it was parsed.
	Start, End int64       // The last step is at End or less than a step before.
	Step       int64
	Lookback   time.Duration
	MaxSamples int // That it may hold at once.

	// Sources says which resolution each selector reads. It is empty if all read raw samples.
	Sources string
	// Margin is how far beyond its windows a step may depend on samples, because it reads whole intervals.
	Margin int64
}

// key is equal for queries that may share steps.
func (q *cacheQuery) key() string {
	return fmt.Sprintf("%s%s\x00%d %d %d %s\x00%s", q.Tenants, q.Filter, q.Step, (q.Start%q.Step+q.Step)%q.Step, q.Lookback, q.Sources, columnar.Key(q.Expr))
}

// stepRange is consecutive steps, both included: their times in milliseconds.
type stepRange struct{ first, last int64 }

// steps is how many steps a span has.
func (s stepRange) steps(step int64) int64 { return (s.last-s.first)/step + 1 }

// stepFrom returns the query's first step that is not before t, stepTo its last one that
// is not after it.
func (q *cacheQuery) stepFrom(t int64) int64 {
	if t <= q.Start {
		return q.Start
	}
	return q.Start + (t-q.Start+q.Step-1)/q.Step*q.Step
}

func (q *cacheQuery) stepTo(t int64) int64 {
	if t < q.Start {
		return q.Start - q.Step
	}
	return q.Start + (min(t, q.End)-q.Start)/q.Step*q.Step
}
