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
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A delete makes Neighbours flush first, but not those that were forgotten or had stopped cleanly. Such a node applies the delete
// itself, by reading its WAL again. See "Missed deletes" in wal/FORMAT.md.

// deleteTracker tells the deletes that this process has flushed for from those that it has missed.
type deleteTracker struct {
	mu       sync.Mutex
	checked  int64                // No delete up to this catalog version applies to memory.
	answered map[string]time.Time // By manifest.Tombstone.Key.
}

// answerLifetime bounds the memory for deletes that never commit. One that takes longer counts as missed, which only costs a flush.
const answerLifetime = time.Hour

func (d *deleteTracker) answer(key string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.answered == nil {
		d.answered = map[string]time.Time{}
	}
	maps.DeleteFunc(d.answered, func(_ string, at time.Time) bool { return time.Since(at) > answerLifetime })
	d.answered[key] = time.Now()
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

func (d *deleteTracker) known() *manifest.KnownDeletes {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &manifest.KnownDeletes{Through: d.checked, Flushed: maps.Clone(d.answered)}
}

// mayMissDeletes reports whether this is an unreplicated node that shares its catalog.
func (s *Store) mayMissDeletes() bool { return s.ownLog() && s.opts.Neighbours != nil }

// flushForDelete is flushMatching, and records that the delete with an ID cannot be missed.
func (s *Store) flushForDelete(ctx context.Context, id string, t series.Tenant, q series.Query) error {
	if err := s.flushMatching(ctx, t, q); err != nil || !s.mayMissDeletes() {
		return err
	}
	request := manifest.Tombstone{ID: id, Tenant: t, Matchers: q.Matchers, MinT: q.MinT, MaxT: q.MaxT}
	s.deletes.answer(request.Key())
	return nil
}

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
		s.mu.RLock()
		defer s.mu.RUnlock()
		return s.awaitsFlushLocked("this node is applying delete requests that it has missed")
	})
}

// applyMissedDeletes leaves all samples only in the WAL, from which their flush reads them. Store.flushing is held.
func (s *Store) applyMissedDeletes(ctx context.Context) error {
	var frozen []*generation
	err := s.checkDeletes(ctx, func() error {
		err := s.Freeze()
		s.mu.RLock()
		frozen = slices.Clone(s.frozen)
		loaded := slices.DeleteFunc(slices.Clone(frozen), func(g *generation) bool { return g.Empty() }) // An empty one may have no file.
		s.mu.RUnlock()
		for _, g := range loaded {
			s.unload(g)
		}
		return err
	})
	if series.DiskFull(err) && len(frozen) > 0 { // The active generation follows when those have freed space.
		return nil
	}
	return err
}

// AppliedDeletes returns a catalog version up to which this node's WAL needs no delete request, or 0.
func (s *Store) AppliedDeletes() int64 {
	checked := s.deletes.version()
	view, err := s.View() // It fails until the generations from before that version have been flushed.
	if err != nil {
		return 0
	}
	view.Close()
	return checked
}

// hasDeletedSeries reports whether missed deletes have removed samples. Memory still has their labels, so it must not be queried.
func (g *generation) hasDeletedSeries() bool {
	d := g.reader.Load().Deletes
	return d != nil && len(d.Removed) > 0
}

// knownDeletes returns the deletes that the flush of a generation does not undo, or nil if it cannot undo any.
func (s *Store) knownDeletes(g *generation) *manifest.KnownDeletes {
	if !s.mayMissDeletes() || g.Empty() {
		return nil
	}
	known := s.deletes.known()
	known.Through = max(known.Through, g.readAt)
	return known
}

// deletesSince returns the deletes that may apply to frames of some tenants, written at or after a time, or nil.
func (s *Store) deletesSince(ctx context.Context, written int64, tenants []*head.Tenant) (*head.Deletes, error) {
	if written == math.MaxInt64 {
		return nil, nil
	}
	list, err := s.catalog.ReceiptsSince(ctx, written)
	if err != nil {
		return nil, err
	}
	for _, m := range tenants {
		dropped, err := s.catalog.LastDroppedReceipt(ctx, m.ID)
		if err != nil {
			return nil, err
		}
		if dropped.Created >= written { // The node may well have flushed for them, so its samples must stay.
			s.log.Warn("some delete requests since this WAL segment was written are no longer listed; if this node has missed them, their samples reappear",
				"tenant", m.ID, "since", time.UnixMilli(written).UTC())
		}
	}
	return head.NewDeletes(slices.DeleteFunc(list, s.deletes.known().FlushedFor)), nil
}

// reportDeleted logs what the deletes have removed from a segment, and drops the series of erased tenants from memory.
func (s *Store) reportDeleted(segment uint64, d *head.Deletes) {
	if d == nil {
		return
	}
	for t, n := range d.Removed {
		s.log.Info("applied missed delete requests to a WAL segment", "segment", segment, "tenant", t, "samples", n)
		if known := s.known.Tenant(t); known != nil && slices.ContainsFunc(d.Of(t), (*manifest.Tombstone).Erases) {
			known.Forget()
		}
	}
}
