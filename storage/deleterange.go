package storage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file keeps a delete from removing more than its range. A tombstone hides every aggregate that it touches, so a range must
// have all or none of the samples of an aggregate that has replaced them. compactor/droporder.go explains why that still holds
// if samples are dropped during the request.

// CheckDelete returns an error that wraps manifest.ErrDropped if Delete would reject the range for one of the selectors.
// A request with several selectors calls it first, so that it is rejected as a whole.
func (s *Store) CheckDelete(ctx context.Context, t series.Tenant, minT, maxT int64, selectors ...[]*promlabels.Matcher) error {
	if err := s.catalog.Current(ctx); err != nil {
		return err
	}
	return s.checkDeleteRange(ctx, s.catalog.Snapshot(), t, series.TimeRange{MinT: minT, MaxT: maxT}, selectors...)
}

func (s *Store) checkDeleteRange(ctx context.Context, snapshot *manifest.Snapshot, t series.Tenant, r series.TimeRange, selectors ...[]*promlabels.Matcher) error {
	// nearest returns the closest times, at most and at least at, before which no aggregate is split.
	nearest := func(at int64) (earlier, later int64, err error) {
		earlier, later = at, at
		for {
			split, found, err := s.SplitAt(ctx, snapshot, t, earlier, selectors...)
			if err != nil {
				return 0, 0, err
			}
			if !found {
				break
			}
			earlier = split.MinT
		}
		if earlier == at {
			return at, at, nil
		}
		for {
			split, found, err := s.SplitAt(ctx, snapshot, t, later, selectors...)
			if err != nil || !found {
				return earlier, later, err
			}
			later = split.MaxT + 1
		}
	}
	wider, narrower := r, r
	var err error
	if wider.MinT, narrower.MinT, err = nearest(r.MinT); err != nil {
		return err
	}
	if r.MaxT < math.MaxInt64 {
		earlier, later, err := nearest(r.MaxT + 1)
		if err != nil {
			return err
		}
		narrower.MaxT, wider.MaxT = earlier-1, later-1
	}
	if wider == r {
		return nil
	}
	advice := "The nearest wider range that works is " + describeRange(wider)
	if narrower.MinT <= narrower.MaxT {
		advice += ", and the nearest narrower one is " + describeRange(narrower)
	}
	return fmt.Errorf("the range begins or ends inside a downsampled interval, which can only be deleted as a whole because %w. %s (including both times)",
		manifest.ErrDropped, advice)
}

func describeRange(r series.TimeRange) string {
	text := func(t int64) string { return time.UnixMilli(t).UTC().Format(time.RFC3339Nano) }
	switch {
	case !series.Storable(r.MinT):
		return "up to " + text(r.MaxT)
	case !series.Storable(r.MaxT):
		return "from " + text(r.MinT)
	}
	return "from " + text(r.MinT) + " to " + text(r.MaxT)
}

// commitExact commits the edit that adds the tombstone, unless that would hide samples outside its range.
func (d *deletion) commitExact(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error) {
	t := &d.tombstone
	for {
		checked := d.catalog.Snapshot()
		if err := d.checkDeleteRange(ctx, checked, t.Tenant, series.TimeRange{MinT: t.MinT, MaxT: t.MaxT}, t.Matchers); err != nil {
			return nil, err
		}
		version := checked.Version()
		e.RangeChecked = &version
		after, err := d.catalog.Commit(ctx, e)
		if !errors.Is(err, catalog.ErrDroppedSinceCheck) {
			return after, err
		}
		if err := d.catalog.Refresh(ctx); err != nil {
			return nil, err
		}
	}
}
