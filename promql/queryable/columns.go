package queryable

import (
	"context"
	"errors"
	"fmt"
	"io"

	"herringbone/storage/series"
)

// ColumnSource answers an evaluator that reads whole series. Like a Queryable for
// Prometheus' engine, it finds the tenant, traces, and returns an error where only
// aggregates are kept. It reserves no memory; that is up to the reader.
//
// Concurrency: it is used by one goroutine. The sets that it returns are those of a
// series.Source.
type ColumnSource struct{ querier *querier }

// ColumnSource returns one for one query.
func (q *Queryable) ColumnSource() *ColumnSource { return &ColumnSource{q.querier(0, 0)} }

// Select returns the series of the n-th selector of a query. The caller closes the set.
func (c *ColumnSource) Select(ctx context.Context, n int, query series.Query) (series.Set, error) {
	if c.querier.trace != nil {
		ctx = series.WithTrace(ctx, c.querier.trace(n))
	}
	tenants, err := TenantsOf(ctx, c.querier.fallback)
	if err != nil {
		return nil, err
	}
	set, err := c.querier.source.Select(ctx, tenants, query)
	if err != nil {
		return nil, SourceError(fmt.Errorf("expanding series: %w", err))
	}
	if err := c.querier.checkSamplesKept(ctx, tenants, query); err != nil {
		return nil, errors.Join(SourceError(fmt.Errorf("expanding series: %w", err)), closed(set))
	}
	return set, nil
}

func closed(c io.Closer) error { return c.Close() }
