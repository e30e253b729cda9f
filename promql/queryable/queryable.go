package queryable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"unsafe"

	"github.com/prometheus/prometheus/model/exemplar"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/aggregate"
	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// Queryable presents a Source as Prometheus' storage. The tenant of a query is
// the one that it was admitted for.
//
// Concurrency: a Queryable may be used from any goroutine, a querier made by it
// by one.
type Queryable struct {
	source   Tenants
	fallback series.Tenant
	limit    int64
	pool     *sync.Pool                // *series.Samples
	trace    func(n int) *series.Trace // Where the n-th Select is traced; nil: it is not.

	substitutions *Substitutions // Of one query; nil: all is answered from samples.

	use Use // What a query reserves memory for.

	recordUse func(series.Tenant, []*labels.Matcher) // See WithUsage.
}

var _ storage.SampleAndChunkQueryable = (*Queryable)(nil)

// New makes a Queryable. fallback is the tenant of contexts that carry
// none; if it is "" they are answered with an error. maxSamples bounds the
// samples that one querier holds in memory at once; 0 is no bound.
func New(source series.Source, fallback series.Tenant, maxSamples int) *Queryable {
	return &Queryable{
		source:   Tenants{Of: source},
		fallback: fallback,
		limit:    int64(maxSamples),
		pool:     &sync.Pool{New: func() any { return &series.Samples{} }},
	}
}

// WithAggregates returns a Queryable whose queries may be answered from
// aggregates. Only package engine uses them. Remote-read and requests for labels are
// answered from samples alone, which are an error for times of which only aggregates
// are kept.
func (q *Queryable) WithAggregates(source aggregate.Source) *Queryable {
	own := *q
	own.source.Aggregates = source
	return &own
}

// WithUsage returns a Queryable that calls record, which may be nil, for the selectors that a query did not have to read.
func (q *Queryable) WithUsage(record func(series.Tenant, []*labels.Matcher)) *Queryable {
	own := *q
	own.recordUse = record
	return &own
}

// Traced returns a Queryable whose Selects are traced, each where trace says.
func (q *Queryable) Traced(trace func(n int) *series.Trace) *Queryable {
	own := *q
	own.trace = trace
	return &own
}

// Substituted returns a Queryable for one query and its substitutions, which are
// empty; nil if there are no aggregates.
func (q *Queryable) Substituted() (*Queryable, *Substitutions) {
	if q.source.Aggregates == nil {
		return q, nil
	}
	own := *q
	own.substitutions = &Substitutions{Source: q.source, Chosen: map[*labels.Matcher]*Choice{}, Fallback: q.fallback}
	return &own, own.substitutions
}

// For returns a Queryable whose queries reserve memory for use. The default is Kept.
func (q *Queryable) For(use Use) *Queryable {
	own := *q
	own.use = use
	return &own
}

// Tenants returns the tenants whose series a query with ctx is answered from.
func (q *Queryable) Tenants(ctx context.Context) (series.TenantSet, error) {
	return TenantsOf(ctx, q.fallback)
}

// CheckSamplesKept returns a *SamplesDroppedError if part of the query's range has only downsampled data.
// It is for callers that select from the Source themselves.
func (q *Queryable) CheckSamplesKept(ctx context.Context, t series.TenantSet, query series.Query) error {
	return q.querier(query.MinT, query.MaxT).checkSamplesKept(ctx, t, query)
}

// Querier answers for samples in minT … maxT.
func (q *Queryable) Querier(minT, maxT int64) (storage.Querier, error) {
	return q.querier(minT, maxT), nil
}

func (q *Queryable) querier(minT, maxT int64) *querier {
	return &querier{
		source: q.source, fallback: q.fallback, pool: q.pool, limit: q.limit, minT: minT, maxT: maxT,
		trace: q.trace, substitutions: q.substitutions, use: q.use,
	}
}

// Select returns a set that asks the Source when it is first advanced.
func (q *querier) Select(ctx context.Context, sorted bool, hints *storage.SelectHints, matchers ...*labels.Matcher) storage.SeriesSet {
	if q.trace != nil {
		ctx = series.WithTrace(ctx, q.trace(q.selects))
	}
	account := newAccount(ctx, q.use, q.selects, hints)
	q.selects++
	query := q.query(hints, matchers)
	if c := q.substitutions.Of(matchers); c != nil {
		return newBucketSet(ctx, q, q.substitutions, c, query, account)
	}
	query.Unsorted = !sorted && (hints == nil || hints.Step == 0) // Range queries use the order of the columnar engine.
	return &seriesSet{querier: q, ctx: ctx, query: query, sorted: sorted, account: account}
}

// query narrows the querier's range to the hinted one. Hints of remote-read
// clients may be empty, which is not a range.
func (q *querier) query(hints *storage.SelectHints, matchers []*labels.Matcher) series.Query {
	query := series.Query{Matchers: matchers, MinT: q.minT, MaxT: q.maxT}
	if hints == nil {
		return query
	}
	if hints.Start <= hints.End && (hints.Start != 0 || hints.End != 0) {
		query.MinT, query.MaxT = max(query.MinT, hints.Start), min(query.MaxT, hints.End)
	}
	query.Limit = hints.Limit
	query.NoSamples = hints.Func == "series" // How web/api/v1 says that labels are enough.
	query.Exact = query.NoSamples            // Such a list is also the preview of a delete.
	return query
}

func (q *querier) LabelValues(ctx context.Context, name string, hints *storage.LabelHints, matchers ...*labels.Matcher) ([]string, annotations.Annotations, error) {
	return q.strings(ctx, hints, matchers, func(t series.TenantSet, query series.Query) ([]string, error) {
		return q.source.LabelValues(ctx, t, name, query)
	})
}

func (q *querier) LabelNames(ctx context.Context, hints *storage.LabelHints, matchers ...*labels.Matcher) ([]string, annotations.Annotations, error) {
	return q.strings(ctx, hints, matchers, func(t series.TenantSet, query series.Query) ([]string, error) {
		return q.source.LabelNames(ctx, t, query)
	})
}

func (q *querier) strings(ctx context.Context, hints *storage.LabelHints, matchers []*labels.Matcher, ask func(series.TenantSet, series.Query) ([]string, error)) ([]string, annotations.Annotations, error) {
	tenants, err := TenantsOf(ctx, q.fallback)
	if err != nil {
		return nil, nil, err
	}
	query := series.Query{Matchers: matchers, MinT: q.minT, MaxT: q.maxT, NoSamples: true}
	if hints != nil {
		query.Limit = hints.Limit
	}
	found, err := ask(tenants, query)
	if err != nil {
		return nil, nil, SourceError(err)
	}
	if query.Limit > 0 && len(found) > query.Limit {
		found = found[:query.Limit]
	}
	if err := budget.Reserve(ctx, stringsBytes(found)); err != nil {
		return nil, nil, SourceError(err)
	}
	return found, partialWarnings(ctx), nil
}

var errNoTenant = errors.New("query has no tenant")

// TenantsOf returns the tenants that ctx was admitted for, or else fallback. Neither is an
// error: answering for some tenant by accident would show it another's data.
func TenantsOf(ctx context.Context, fallback series.Tenant) (series.TenantSet, error) {
	if tenants := limits.TenantsOf(ctx); len(tenants) > 0 {
		return tenants, nil
	}
	if fallback == "" {
		return nil, errNoTenant
	}
	return series.TenantSet{fallback}, nil
}

// StorageError is a fault of the server, not of the query: web/api/v1 reports it
// as "internal". It keeps the cause, which prom.ErrStorage hides.
type StorageError struct{ error }

func (e StorageError) Unwrap() error { return e.error }

// As makes e a prom.ErrStorage for those who ask for one.
func (e StorageError) As(target any) bool {
	if t, ok := target.(*prom.ErrStorage); ok {
		*t = prom.ErrStorage{Err: e.error}
		return true
	}
	return false
}

// unavailableError is an error that a retry may cure. It is a
// tsdb.ErrNotReady, which web/api/v1 reports as "unavailable".
type unavailableError struct{ error }

func (e unavailableError) Unwrap() error        { return e.error }
func (e unavailableError) Is(target error) bool { return target == tsdb.ErrNotReady }

// SourceError gives an error of a Source the type from which web/api/v1 tells
// whose fault it is. The text stays as it was.
func SourceError(err error) error {
	wait, endedWait := errors.AsType[*status.WaitTimeoutError](err)
	switch {
	case err == nil:
		return nil
	case status.Outage(err):
		return unavailableError{err}
	case endedWait:
		return prom.ErrQueryTimeout("reading series, while waiting for " + wait.For)
	case errors.Is(err, context.DeadlineExceeded):
		return prom.ErrQueryTimeout("reading series")
	case errors.Is(err, context.Canceled):
		return prom.ErrQueryCanceled("reading series")
	case errors.Is(err, series.ErrOverload):
		return unavailableError{err}
	case errors.Is(err, series.ErrInvalid), errors.Is(err, series.ErrLimit), isEngineError(err):
		return err
	default:
		return StorageError{err}
	}
}

func isEngineError(err error) bool {
	_, ok := errors.AsType[prom.ErrTooManySamples](err)
	return ok
}

// StatusKey is the context key of an *atomic.Int32. It gets the HTTP status of an error of reading
// series for which web/api/v1 answers 500 to a remote-read: the caller's mistake, or one that a
// retry may cure.
type StatusKey struct{}

// QueryLater is the remedy of a SamplesDroppedError if the time from which raw samples exist is unknown.
const QueryLater = "query a more recent time range"

// SamplesDroppedError says that a selector needs samples that were dropped.
type SamplesDroppedError struct {
	Expr, Why    string
	DroppedBelow int64
	// Remedy says what works instead. It is optional.
	Remedy string
}

func (e *SamplesDroppedError) Error() string {
	return fmt.Sprintf("%s: %s, but part of the time range only has data downsampled to %s; %s",
		e.Expr, e.Why, MillisText(e.DroppedBelow), cmp.Or(e.Remedy, QueryLater))
}

func (e *SamplesDroppedError) Unwrap() error { return aggregate.ErrSamplesDropped }

// partialWarnings say why samples may be missing in an answer, if somebody wants it anyway.
func partialWarnings(ctx context.Context) (w annotations.Annotations) {
	AddPartialWarnings(ctx, &w)
	return w
}

// AddPartialWarnings adds what series.Partial has noted of a query.
func AddPartialWarnings(ctx context.Context, to *annotations.Annotations) {
	for _, lack := range series.PartialOf(ctx).Warnings() {
		to.Add(fmt.Errorf("%w: the result may be incomplete: %s", annotations.PromQLWarning, lack))
	}
}

// ExemplarQueryable presents an ExemplarSource, or none, as Prometheus' storage.
type ExemplarQueryable struct{ source series.ExemplarSource }

// NewExemplars makes an ExemplarQueryable of a source, which may be nil.
func NewExemplars(source series.ExemplarSource) ExemplarQueryable { return ExemplarQueryable{source} }

// ExemplarQuerier implements storage.ExemplarQueryable.
func (q ExemplarQueryable) ExemplarQuerier(ctx context.Context) (storage.ExemplarQuerier, error) {
	return exemplarQuerier{ctx: ctx, source: q.source}, nil
}

type exemplarQuerier struct {
	ctx    context.Context
	source series.ExemplarSource
}

// Select returns a list that is empty, never nil: Grafana takes a null for a
// server that knows no exemplars.
func (q exemplarQuerier) Select(minT, maxT int64, sets ...[]*labels.Matcher) ([]exemplar.QueryResult, error) {
	results := []exemplar.QueryResult{}
	if q.source == nil {
		return results, nil
	}
	tenants, err := TenantsOf(q.ctx, "")
	if err != nil {
		return nil, err
	}
	found, err := Tenants{Exemplars: q.source}.SelectExemplars(q.ctx, tenants, minT, maxT, sets...)
	if err != nil {
		return nil, SourceError(err)
	}
	var count int
	for _, s := range found {
		count += len(s.Exemplars)
	}
	// The response itself is streamed.
	if err := budget.Reserve(q.ctx, int64(count)*int64(unsafe.Sizeof(exemplar.Exemplar{}))); err != nil {
		return nil, SourceError(err)
	}
	for _, s := range found {
		r := exemplar.QueryResult{SeriesLabels: s.Labels, Exemplars: make([]exemplar.Exemplar, 0, len(s.Exemplars))}
		for _, x := range s.Exemplars {
			r.Exemplars = append(r.Exemplars, exemplar.Exemplar{Labels: x.Labels, Value: x.V, Ts: x.T, HasTs: true})
		}
		results = append(results, r)
	}
	return results, nil
}
