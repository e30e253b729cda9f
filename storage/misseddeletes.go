package storage

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// A delete makes Neighbours flush first, but not those that were forgotten or had stopped cleanly. Such a node applies the
// delete itself:
//
//  1. Before each read and flush, it checks the catalog for deletes that it did not flush for (checkDeletes).
//  2. If there is one, it drops its memory, and fails reads until it has flushed (applyMissedDeletes).
//  3. The flush reads the WAL again, without the deleted samples (missedDeletes). If the catalog no longer lists all of a
//     tenant's requests, it leaves out all of that tenant's samples, and keeps a copy of the segment (keepWithheld).
//  4. The commit fails if another delete has arrived in the meantime (knownDeletes).
//
// A start begins at step 3. See also "Missed deletes" in wal/FORMAT.md.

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

// flushForDelete is flushMatching, and records that the deletes cannot be missed.
func (s *Store) flushForDelete(ctx context.Context, t series.Tenant, r series.TimeRange, requests []shardrpc.Delete) error {
	if err := s.flushMatching(ctx, t, r, requests); err != nil || !s.mayMissDeletes() {
		return err
	}
	for _, request := range requests {
		tombstone := manifest.Tombstone{ID: request.ID, Tenant: t, Matchers: request.Matchers, MinT: r.MinT, MaxT: r.MaxT}
		s.deletes.answer(tombstone.Key())
	}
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
		s.dropSummaries() // They may have the tables of an erased tenant.
		return err
	})
	if series.DiskFull(err) && len(frozen) > 0 { // The active generation follows when those have freed space.
		return nil
	}
	return err
}

// AppliedDeletes returns a catalog version up to which this node's WAL needs no delete request, or 0. The node reports it
// to the catalog, and missedDeletes relies on that report after a restart.
func (s *Store) AppliedDeletes() int64 {
	checked := s.deletes.version()
	view, err := s.View() // It fails until the generations from before that version have been flushed.
	if err != nil {
		return 0
	}
	view.Close()
	return checked
}

// hasDeletedSeries reports whether samples were left out for missed deletes. Memory still has their labels, so it must not be queried.
func (g *generation) hasDeletedSeries() bool {
	d := g.reader.Load().Deletes
	return d != nil && (len(d.Removed) > 0 || len(d.Withheld) > 0)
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

// missedDeletes returns what to leave out of a segment of this node's WAL, or nil.
func (s *Store) missedDeletes(ctx context.Context, stamps head.EarliestStamp) (*head.Deletes, error) {
	position, stamped := stamps.Position()
	if !stamped { // A replica, a node with its own catalog, or a version before 0.5.0 wrote it.
		return nil, nil
	}
	// A segment outlives the deletes that match nothing in it, and the catalog may drop those once the node has reported
	// them as applied. They must not make the list incomplete.
	applied, err := s.catalog.AppliedDeletes(ctx, s.opts.Node)
	if err != nil {
		return nil, err
	}
	position.Version = max(position.Version, applied)
	missed, err := s.catalog.DeletesAfter(ctx, "", position)
	if err != nil {
		return nil, err
	}
	if s.opts.FromBackup {
		missed.Incomplete = nil
	}
	requests := slices.DeleteFunc(missed.Requests, s.deletes.known().FlushedFor)
	return head.NewDeletes(requests, missed.Incomplete), nil
}

// keepWithheld saves the segment of a generation that is about to be flushed, if samples were withheld from it.
func (s *Store) keepWithheld(g *generation) error {
	d := g.reader.Load().Deletes
	if d == nil || len(d.Withheld) == 0 {
		return nil
	}
	if err := oldwal.Withhold(s.fs, s.log, s.opts.Dir, s.walDir(), g.seq, d.Withheld); err != nil {
		return fmt.Errorf("keep a copy of the segment, because its samples may have been deleted: %w", err)
	}
	return nil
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
