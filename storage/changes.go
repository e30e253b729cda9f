package storage

import (
	"context"
	"math"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// VersionOf implements series.Changes.
func (s *Store) VersionOf(ctx context.Context, t series.Tenant) (series.Version, error) {
	now, _, err := s.ChangedSince(ctx, t, series.Version{})
	return now, err
}

// ChangedSince implements series.Changes, from what memory and the catalog note when they
// change.
func (s *Store) ChangedSince(ctx context.Context, t series.Tenant, since series.Version, reads ...series.Query) (now series.Version, changed [][]series.TimeRange, err error) {
	if err := s.current(ctx, t); err != nil {
		return series.Version{}, nil, err
	}
	// The version is taken first, so that a concurrent change is reported now or the next time.
	written := s.written.Of(t)
	now = series.Version{Writes: written.Now(), Catalog: s.catalog.Snapshot().Version()}
	windows := make([]shardrpc.Window, len(reads))
	for i, q := range reads {
		windows[i] = shardrpc.Window{Groups: metricGroups(q.Matchers), MinT: q.MinT, MaxT: q.MaxT}
	}
	now.Others, changed, err = s.shards.Changes(ctx, t, since.Others, windows)
	if err != nil {
		return series.Version{}, nil, err
	}
	// Last, so that the snapshot has the files of any shard that the tenant has just left.
	snapshot := s.catalog.Snapshot()
	for i, w := range windows {
		inMemory := written.Since(since.Writes, w.Groups, w.MinT, w.MaxT)
		committed := snapshot.ChangedSince(since.Catalog, t, w.MinT, w.MaxT)
		changed[i] = series.Union(slices.Concat(changed[i], inMemory, committed))
	}
	return now, changed, nil
}

// metricGroups are the groups of metrics that the matchers may select.
func metricGroups(matchers []*promlabels.Matcher) uint64 {
	groups := uint64(math.MaxUint64)
	for _, m := range matchers {
		if m.Name != promlabels.MetricName {
			continue
		}
		if m.Type == promlabels.MatchEqual {
			groups &= head.MetricGroup(m.Value)
		}
		if names := m.SetMatches(); m.Type == promlabels.MatchRegexp && len(names) > 0 {
			var any uint64
			for _, name := range names {
				any |= head.MetricGroup(name)
			}
			groups &= any
		}
	}
	return groups
}
