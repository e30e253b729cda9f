package read

import (
	"context"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// This file reads memory alone: for other shards, and for SQL, which reads the files by itself.

// SelectInMemory is Reader.Select without files. remote is the result of Shards.Select, or nil. The set stays valid after the view is closed.
func SelectInMemory(ctx context.Context, view *head.View, remote [][]MemorySeries, t series.Tenant, q series.Query) (series.Set, error) {
	hits, err := memoryHits(ctx, view, remote, t, q)
	if err != nil {
		return nil, err
	}
	set := &seriesSet{query: q}
	return set, set.merge(ctx, nil, hits)
}

// ExemplarsInMemory returns the matching series in memory with all their exemplars, once per generation. It copies none of them,
// so the slices must not be changed. They stay valid after the view is closed.
func ExemplarsInMemory(ctx context.Context, view *head.View, t series.Tenant, sets ...[]*promlabels.Matcher) (found []series.ExemplarSeries, err error) {
	err = eachExemplarsInMemory(ctx, view, t, sets, func(s series.ExemplarSeries) error {
		found = append(found, s)
		return nil
	})
	return found, err
}

// LabelsInMemory is Reader.LabelValues without files, or Reader.LabelNames if name is "".
func LabelsInMemory(ctx context.Context, view *head.View, t series.Tenant, name string, q series.Query) ([]string, error) {
	ask := labelValuesLookup(ctx, name)
	if name == "" {
		ask = labelNamesLookup(ctx)
	}
	lists, err := askAll(ask.ofView(ctx, view, t, q))
	if err != nil {
		return nil, err
	}
	return upTo(mergeStrings(lists), q.Limit), nil
}
