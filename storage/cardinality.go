package storage

import (
	"context"
	"slices"
	"strings"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// CountActiveSeries counts a tenant's active series on all its shards, by their values of some labels, or of all labels if names
// is empty. It reads neither files nor the labels of series, and reserves the memory of its result.
//
// It returns nil if a label index cannot stand for its shard now (see indexgaps.go), or if the series are on nodes that cannot
// report them. The caller then has to select the series.
func (s *Store) CountActiveSeries(ctx context.Context, t series.Tenant, names []string) (*series.Cardinality, error) {
	if err := s.current(ctx, t); err != nil {
		return nil, err
	}
	var shards []*series.Cardinality
	if !s.opts.ReadOnly && s.holds(t) {
		own, err := s.ownCardinality(ctx, t, names)
		if own == nil {
			return nil, err
		}
		shards = append(shards, own)
	}
	others, err := s.shards.Cardinality(ctx, t, names)
	shards = append(shards, others...)
	if err != nil || len(shards) == 0 || slices.Contains(shards, nil) {
		return nil, err
	}
	return sumCardinalities(shards), nil
}

// ownCardinality is CountActiveSeries for this node's shard.
func (s *Store) ownCardinality(ctx context.Context, t series.Tenant, names []string) (*series.Cardinality, error) {
	knowsDeletes := s.freeDeletedSeries(ctx)
	allLoaded := s.canView(t, head.NeedEverything()) == nil
	if !knowsDeletes || !allLoaded || s.mayHaveUnseenFlushes() || s.gaps.affect(t) {
		return nil, nil
	}
	known := s.known.Tenant(t)
	if known == nil {
		return &series.Cardinality{}, nil
	}
	c, err := known.Cardinality(ctx, names)
	if err != nil {
		return nil, err
	}
	return &c, nil
}

// sumCardinalities adds up shards, which have no series in common.
func sumCardinalities(shards []*series.Cardinality) *series.Cardinality {
	if len(shards) == 1 {
		return shards[0]
	}
	sum := &series.Cardinality{Labels: map[string][]series.ValueCount{}}
	for _, shard := range shards {
		sum.Series += shard.Series
		for name, counts := range shard.Labels {
			sum.Labels[name] = append(sum.Labels[name], counts...)
		}
	}
	for name, counts := range sum.Labels {
		slices.SortFunc(counts, func(a, b series.ValueCount) int { return strings.Compare(a.Value, b.Value) })
		distinct := counts[:0]
		for _, c := range counts {
			if last := len(distinct) - 1; last >= 0 && distinct[last].Value == c.Value {
				distinct[last].Series += c.Series
			} else {
				distinct = append(distinct, c)
			}
		}
		sum.Labels[name] = distinct
	}
	return sum
}
