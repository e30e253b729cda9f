package promql

import (
	"context"
	"time"

	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/storage"

	"herringbone/promql/engine"
)

// upstreamEngine carries query options through the handlers of Prometheus. They are built once with a fixed engine, and
// the context is the only value of ours that they pass to it. All other callers use Engine.With.
type upstreamEngine struct{ engine *engine.Engine }

type optionsKey struct{}

func withOptions(ctx context.Context, o engine.QueryOptions) context.Context {
	return context.WithValue(ctx, optionsKey{}, o)
}

func optionsOf(ctx context.Context) engine.QueryOptions {
	o, _ := ctx.Value(optionsKey{}).(engine.QueryOptions)
	return o
}

func (u upstreamEngine) NewInstantQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, qs string, ts time.Time) (prom.Query, error) {
	return u.engine.With(optionsOf(ctx)).NewInstantQuery(ctx, q, opts, qs, ts)
}

func (u upstreamEngine) NewRangeQuery(ctx context.Context, q storage.Queryable, opts prom.QueryOpts, qs string, start, end time.Time, step time.Duration) (prom.Query, error) {
	return u.engine.With(optionsOf(ctx)).NewRangeQuery(ctx, q, opts, qs, start, end, step)
}
