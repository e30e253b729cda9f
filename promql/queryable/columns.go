package queryable

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// ColumnSource answers an evaluator that reads whole series. Like a Queryable for
// Prometheus' engine, it finds the tenant, traces, and returns an error where only
// aggregates are kept. It reserves no memory; that is up to the reader.
//
// Concurrency: it is used by one goroutine. The sets that it returns are those of a
// series.Source.
type ColumnSource struct {
	querier   *querier
	recordUse func(series.Tenant, []*labels.Matcher)
	selected  map[int]bool
}

// ColumnSource returns one for one query.
func (q *Queryable) ColumnSource() *ColumnSource {
	return &ColumnSource{querier: q.querier(0, 0), recordUse: q.recordUse, selected: map[int]bool{}}
}

// RecordUnread takes all selectors of a finished query, and adds those that Select did not get to the usage statistics.
// Otherwise a metric would look unused if its selector is always skipped or cached.
func (c *ColumnSource) RecordUnread(ctx context.Context, selectors [][]*labels.Matcher) error {
	tenants, err := TenantsOf(ctx, c.querier.fallback)
	if err != nil || c.recordUse == nil {
		return err
	}
	for n, matchers := range selectors {
		switch {
		case c.selected[n]:
		case len(tenants) == 1:
			c.recordUse(tenants[0], matchers)
		default:
			for _, s := range shares(tenants, matchers) {
				c.recordUse(s.tenant, s.matchers)
			}
		}
	}
	return nil
}

// Select returns the series of the n-th selector of a query. The caller closes the set. If the selector has a
// substitution, each series is a DownsampledSeries.
func (c *ColumnSource) Select(ctx context.Context, n int, query series.Query) (series.Set, error) {
	c.selected[n] = true
	if c.querier.trace != nil {
		ctx = series.WithTrace(ctx, c.querier.trace(n))
	}
	tenants, err := TenantsOf(ctx, c.querier.fallback)
	if err != nil {
		return nil, err
	}
	if choice := c.querier.substitutions.Of(query.Matchers); choice != nil {
		return c.selectAggregates(ctx, tenants, choice, query)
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

func (c *ColumnSource) selectAggregates(ctx context.Context, t series.TenantSet, choice *Choice, q series.Query) (series.Set, error) {
	widening := (choice.Reach() - choice.Range).Milliseconds()
	whole := choice.wholeIntervals(series.Query{Matchers: q.Matchers, MinT: q.MinT - widening, MaxT: q.MaxT})
	set, err := c.querier.source.SelectAggregates(ctx, t, choice.aggregateQuery(whole))
	if err != nil {
		return nil, SourceError(fmt.Errorf("expanding series: %w", err))
	}
	return downsampledSet{set}, nil
}

type downsampledSet struct{ aggregate.Set }

func (s downsampledSet) At() series.Series { return DownsampledSeries{s.Set.At()} }

// DownsampledSeries is a series with aggregates. Downsampled.Read reads all of it.
type DownsampledSeries struct{ aggregate.Series }

// Read implements series.Series. It returns only the raw samples.
func (s DownsampledSeries) Read(dst *series.Samples) error {
	return s.Series.Read(dst, &aggregate.Buckets{})
}

func closed(c io.Closer) error { return c.Close() }
