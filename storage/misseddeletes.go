package storage

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// A delete makes Neighbours flush first, but not those that were forgotten or had stopped cleanly. Such a node applies the delete
// itself, by reading its WAL again. See "Missed deletes" in wal/FORMAT.md.

// deleteTracker tells the deletes that this process has flushed for from those that it has missed.
type deleteTracker struct {
	mu       sync.Mutex
	checked  int64                // No delete up to this catalog version applies to memory.
	answered map[string]time.Time // By the ID of the delete.
}

// answerLifetime bounds the memory for deletes that never commit. One that takes longer counts as missed, which only costs a flush.
const answerLifetime = time.Hour

func (d *deleteTracker) answer(id string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.answered == nil {
		d.answered = map[string]time.Time{}
	}
	maps.DeleteFunc(d.answered, func(_ string, at time.Time) bool { return time.Since(at) > answerLifetime })
	d.answered[id] = time.Now()
}

func (d *deleteTracker) version() int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checked
}

func (d *deleteTracker) advance(version int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.checked = max(d.checked, version)
}

func (d *deleteTracker) known() *catalog.KnownDeletes {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &catalog.KnownDeletes{Through: d.checked, Later: maps.Clone(d.answered)}
}

// mayMissDeletes reports whether this is an unreplicated node that shares its catalog.
func (s *Store) mayMissDeletes() bool { return s.ownLog() && s.opts.Neighbours != nil }

// stamp returns the stamp of a new frame, or nil if it needs none.
func (s *Store) stamp() *head.Stamp {
	if !s.mayMissDeletes() {
		return nil
	}
	return &head.Stamp{Time: s.now().UnixMilli(), Version: s.catalog.Snapshot().Version()}
}

// checkDeletes calls missed if memory may have samples of a delete in the catalog's snapshot. missed must remove them or fail.
func (s *Store) checkDeletes(ctx context.Context, missed func() error) error {
	snapshot := s.catalog.Snapshot()
	if !s.mayMissDeletes() || snapshot.TombstonesVersion() <= s.deletes.version() {
		return nil
	}
	if !s.allFlushed() {
		err := s.catalog.CheckDeletes(ctx, s.deletes.known())
		if errors.Is(err, catalog.ErrUnknownDelete) {
			err = missed()
		}
		if err != nil {
			return err
		}
	}
	s.deletes.advance(snapshot.Version())
	return nil
}

// rejectMissedDeletes fails a read until Run has called applyMissedDeletes.
func (s *Store) rejectMissedDeletes(ctx context.Context) error {
	return s.checkDeletes(ctx, func() error {
		s.wake()
		return series.Errorf(series.ErrNotReady, "this node is applying delete requests that it has missed")
	})
}

// applyMissedDeletes leaves all samples only in the WAL, from which their flush reads them. Store.flushing is held.
func (s *Store) applyMissedDeletes(ctx context.Context) error {
	return s.checkDeletes(ctx, func() error {
		if err := s.Freeze(); err != nil {
			return err
		}
		s.mu.RLock()
		frozen := slices.Clone(s.frozen)
		s.mu.RUnlock()
		for _, g := range frozen {
			s.unload(g)
		}
		return nil
	})
}

// deletesSince returns the deletes that may apply to frames written at or after a time, or nil.
func (s *Store) deletesSince(ctx context.Context, written int64, tenants []*head.Tenant) (*head.Deletes, error) {
	if written == math.MaxInt64 || !s.ownLog() || !s.catalog.Shared() {
		return nil, nil
	}
	list, err := s.catalog.ReceiptsSince(ctx, written)
	if err != nil || s.opts.Neighbours == nil {
		return head.NewDeletes(list), err
	}
	forgotten, err := s.opts.Neighbours.Forgotten(ctx)
	if err != nil {
		return nil, err
	}
	for _, m := range tenants {
		if forgotten.UnixMilli() < written {
			break
		}
		dropped, err := s.catalog.LastDroppedReceipt(ctx, m.ID)
		if err != nil {
			return nil, err
		}
		if dropped.Created >= forgotten.UnixMilli() {
			return nil, series.Errorf(series.ErrInvalid, "tenant %s has made more delete requests since this node was forgotten than the catalog lists, "+
				"so the WAL would undo some: stop the node and move %s out of the data directory", m.ID, s.walDir())
		}
	}
	known := s.deletes.known()
	return head.NewDeletes(slices.DeleteFunc(list, func(t catalog.Tombstone) bool { return !known.Later[t.ID].IsZero() })), nil
}

// reportDeleted logs what the deletes have removed from a segment, and drops the series of erased tenants from memory.
func (s *Store) reportDeleted(segment uint64, written int64, d *head.Deletes) {
	if d == nil {
		return
	}
	for t, n := range d.Removed {
		s.log.Info("applied missed delete requests to a WAL segment", "segment", segment, "tenant", t, "samples", n)
		if known := s.known.Tenant(t); known != nil && d.Erased(t, written) {
			known.Forget()
		}
	}
}
