package storage

import (
	"context"
	"math"
	"slices"
	"time"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// FlushedBefore returns a time, at most the present, before which all samples that the tenant has written are in files.
func (s *Store) FlushedBefore(ctx context.Context, t series.Tenant) (time.Time, error) {
	before := time.Now().UnixMilli()
	ctx = series.NewReadScope(ctx)
	view, err := s.unflushedView(ctx, t, head.NeedEverything(), func() (err error) {
		before, err = s.othersFlushedBefore(ctx, t, before)
		return err
	})
	if err != nil {
		return time.Time{}, err
	}
	defer view.Close()
	for _, g := range view.Generations {
		if m := g.Tenant(t); m != nil {
			oldest, _ := m.TimeRange()
			before = min(before, oldest)
		}
	}
	return time.UnixMilli(before), nil
}

// othersFlushedBefore searches, to the minute, for the time before which other shards have no samples in memory. It asks only
// for label names, so that no series are transferred.
func (s *Store) othersFlushedBefore(ctx context.Context, t series.Tenant, now int64) (int64, error) {
	const minute = 60_000
	tooLate, early := int64(-1), int64(math.MaxInt64) // In minutes before now.
	for back := int64(0); early-1 > tooLate; {
		if now-back*minute < -2*series.MaxStoredTime {
			return 0, series.Errorf(series.ErrNotReady, "another shard reports samples at every time")
		}
		names, err := s.shards.Labels(ctx, t, "", series.Query{MinT: math.MinInt64, MaxT: now - back*minute})
		if err != nil {
			return 0, err
		}
		if len(slices.Concat(names...)) > 0 {
			tooLate = back
		} else {
			early = back
		}
		if back = max(64, 2*tooLate); early != math.MaxInt64 {
			back = (tooLate + early) / 2
		}
	}
	return now - early*minute, nil
}
