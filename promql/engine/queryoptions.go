package engine

import (
	"context"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/storage"
)

// QueryOptions are the choices of one request. The zero value has the defaults.
type QueryOptions struct {
	// Resolution limits the use of downsampled data.
	Resolution Limit
	// NoCache bypasses the results cache.
	NoCache bool
	// NoSplit evaluates the query on this node only.
	NoSplit bool
	// Statistics selects the Prometheus engine, which counts what the stats parameter reports.
	Statistics bool
	// Explanation, if not nil, records how the query is evaluated.
	Explanation *Explanation
}

// configured is an Engine with the options of one request.
type configured struct {
	*Engine
	request QueryOptions
}

// With returns a view of the engine whose queries use o.
func (e *Engine) With(o QueryOptions) prom.QueryEngine { return configured{e, o} }

// NewInstantQuery implements promql.QueryEngine with the default options.
func (e *Engine) NewInstantQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, qs string, ts time.Time) (prom.Query, error) {
	return e.With(QueryOptions{}).NewInstantQuery(ctx, q, opts, qs, ts)
}

// NewRangeQuery implements promql.QueryEngine with the default options.
func (e *Engine) NewRangeQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, qs string, start, end time.Time, step time.Duration) (prom.Query, error) {
	return e.With(QueryOptions{}).NewRangeQuery(ctx, q, opts, qs, start, end, step)
}
