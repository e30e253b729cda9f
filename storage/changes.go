package storage

import (
	"context"
	"math"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// VersionOf implements series.Changes. It asks the catalog what every read asks it.
func (s *Store) VersionOf(ctx context.Context, t series.Tenant) (series.Version, error) {
	if err := s.current(ctx, t); err != nil {
		return series.Version{}, err
	}
	v := series.Version{Writes: s.written.Of(t).Now(), Catalog: s.catalog.Snapshot().Version()}
	if !s.AsksOthers(t) {
		return v, nil
	}
	var err error
	v.Others, err = s.opts.Others.VersionOf(ctx, t)
	return v, err
}

// ChangedSince implements series.Changes, from what memory and the catalog note when they
// change.
func (s *Store) ChangedSince(ctx context.Context, t series.Tenant, v series.Version, q series.Query) []series.TimeRange {
	groups := metricGroups(q.Matchers)
	changed := s.written.Of(t).Since(v.Writes, groups, q.MinT, q.MaxT)
	var committed []series.TimeRange
	if s.AsksOthers(t) {
		committed = s.opts.Others.ChangedSince(ctx, t, v.Others, groups, q.MinT, q.MaxT)
	}
	// Last, so that the snapshot has the files of any shard that the tenant has just left.
	committed = append(committed, s.catalog.Snapshot().ChangedSince(v.Catalog, t, q.MinT, q.MaxT)...)
	if len(committed) == 0 {
		return changed
	}
	return series.Union(append(changed, committed...))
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
