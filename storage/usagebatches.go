package storage

import (
	"context"
	"regexp"
	"strings"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file divides a tenant's metrics into batches whose series are counted together. Counting needs memory for each series of a
// batch. On the other hand, each batch costs a round trip to the catalog and to every other shard.

const (
	seriesPerUsageBatch = 10_000
	// Every batch can read the whole index. A tenant that needs more than maxUsageBatches is counted metric by metric.
	maxUsageBatches = 10
)

// usageBatches returns matchers that together select each series once. The number of series is an estimate.
func (s *Store) usageBatches(ctx context.Context, t series.Tenant, seriesCount int64) ([]*promlabels.Matcher, error) {
	if seriesCount <= seriesPerUsageBatch {
		return []*promlabels.Matcher{promlabels.MustNewMatcher(promlabels.MatchNotEqual, promlabels.MetricName, "")}, nil
	}
	tables, err := s.Tables(ctx, t)
	if err != nil {
		return nil, err
	}
	batches := int((seriesCount + seriesPerUsageBatch - 1) / seriesPerUsageBatch)
	if batches > maxUsageBatches {
		return matcherPerMetric(tables), nil
	}
	// Metrics with similar names have similar numbers of series, so neighbours go to different batches.
	names := make([][]string, min(batches, len(tables)))
	for i, table := range tables {
		names[i%batches] = append(names[i%batches], regexp.QuoteMeta(table.Metric))
	}
	matchers := make([]*promlabels.Matcher, len(names))
	for i := range names {
		matchers[i], err = promlabels.NewMatcher(promlabels.MatchRegexp, promlabels.MetricName, strings.Join(names[i], "|"))
		if tooLarge := err != nil; tooLarge {
			return matcherPerMetric(tables), nil
		}
	}
	return matchers, nil
}

func matcherPerMetric(tables []manifest.Table) []*promlabels.Matcher {
	matchers := make([]*promlabels.Matcher, len(tables))
	for i, table := range tables {
		matchers[i] = promlabels.MustNewMatcher(promlabels.MatchEqual, promlabels.MetricName, table.Metric)
	}
	return matchers
}
