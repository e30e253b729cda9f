package storage

import (
	"context"

	"herringbone/storage/manifest"
)

// A series stops being active when its recent samples are deleted. The node that serves the request frees its own series
// before it responds. The other nodes find the request in the catalog, so replicas, other shards and nodes that were
// unreachable need no message. A series that was written again in between is freed too. That loses no sample, and its
// next write counts it as a new series.

// freedDeletes is how far freeDeletedSeries has read the delete requests.
type freedDeletes struct {
	lock    flushLock // Held throughout freeDeletedSeries, so that a request is applied once.
	version int64     // Of the catalog.
}

// freeDeletedSeries applies new delete requests to the active series, and reports whether it has applied all that the catalog's
// snapshot knows. Otherwise the next call tries again.
func (s *Store) freeDeletedSeries(ctx context.Context) (done bool) {
	if s.freed.lock.take(ctx) != nil { // Its holder may be waiting for the database.
		return false
	}
	defer s.freed.lock.end()
	snapshot := s.catalog.Snapshot()
	if snapshot.TombstonesVersion() <= s.freed.version {
		return true
	}
	if err := s.freeSeriesDeletedBetween(ctx, s.freed.version, snapshot.Version()); err != nil {
		s.log.Debug("cannot free deleted series yet", "err", err)
		return false
	}
	s.freed.version = snapshot.Version()
	return true
}

func (s *Store) freeSeriesDeletedBetween(ctx context.Context, after, through int64) error {
	// The snapshot would not do: it lacks the requests that compaction has already completed. The series of a request that
	// is older than the idle period have left anyway.
	idle := s.tuned().SeriesIdle.Milliseconds()
	found, err := s.catalog.DeletesAfter(ctx, "", manifest.DeletePosition{Version: after, Time: s.now().UnixMilli() - idle, Exact: true})
	if err != nil {
		return err
	}
	for _, request := range found.Requests {
		s.gaps.open(request.Tenant, s.now())
		known := s.known.Tenant(request.Tenant)
		coversRecentSamples := request.MinT <= request.Created-idle && request.MaxT >= request.Created
		if known == nil || !coversRecentSamples || request.Seq > through {
			continue
		}
		if err := known.Deactivate(ctx, request.Matchers); err != nil {
			return err
		}
		s.wake() // Run evicts the series.
	}
	return nil
}
