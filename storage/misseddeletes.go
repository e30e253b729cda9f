package storage

import (
	"context"
	"errors"
	"maps"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// A delete makes Neighbours flush first, but not those that were forgotten or had stopped cleanly. Such a node applies the delete
// itself, by reading its WAL again. See "Missed deletes" in wal/FORMAT.md.

// deleteTracker tells the deletes that this process has flushed for from those that it has missed.
type deleteTracker struct {
	mu       sync.Mutex
	checked  int64                // No delete up to this catalog version applies to memory.
	answered map[string]time.Time // By the ID of the delete.
	bytes    int                  // Of the requests since one last flushed everything.
}

// answerLifetime bounds the memory for deletes that never commit. One that takes longer counts as missed, which only costs a flush.
const answerLifetime = time.Hour

// maxAnsweredBytes of requests make a node flush everything. That is well before the catalog drops them, after which a replay would
// take them for missed ones.
const maxAnsweredBytes = 256 << 10

// flushDue counts a request, and reports whether it reaches maxAnsweredBytes.
func (d *deleteTracker) flushDue(bytes int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.bytes += bytes; d.bytes < maxAnsweredBytes {
		return false
	}
	d.bytes = 0
	return true
}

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

// flushForDelete is flushMatching, and records that the delete with an ID cannot be missed.
func (s *Store) flushForDelete(ctx context.Context, id string, t series.Tenant, q series.Query) error {
	if err := s.flushMatching(ctx, t, q); err != nil || !s.mayMissDeletes() {
		return err
	}
	if s.deletes.flushDue(requestBytes(&catalog.Tombstone{Matchers: q.Matchers})) {
		if err := s.Flush(ctx); err != nil {
			return err
		}
	}
	s.deletes.answer(id)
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

// deletesSince returns the deletes that may apply to frames written at or after a time, or nil. For requests that the catalog has
// dropped, it adds one without an ID that covers all of the tenant's samples.
func (s *Store) deletesSince(ctx context.Context, written int64, tenants []*head.Tenant) (*head.Deletes, error) {
	if written == math.MaxInt64 {
		return nil, nil
	}
	list, err := s.catalog.ReceiptsSince(ctx, written)
	if err != nil {
		return nil, err
	}
	known := s.deletes.known()
	list = slices.DeleteFunc(list, func(t catalog.Tombstone) bool { return !known.Later[t.ID].IsZero() })
	for _, m := range tenants {
		dropped, err := s.catalog.LastDroppedReceipt(ctx, m.ID)
		if err != nil {
			return nil, err
		}
		if dropped.Created >= written {
			list = append(list, catalog.Tombstone{Tenant: m.ID, MinT: math.MinInt64, MaxT: math.MaxInt64, Seq: dropped.Seq, Created: dropped.Created})
		}
	}
	return head.NewDeletes(list), nil
}

// settleDeleted follows the reading of a segment. It drops the series of erased tenants from memory, and saves a copy of the
// segment if samples were left out only because their delete requests are unknown.
func (s *Store) settleDeleted(segment uint64, d *head.Deletes) error {
	if d == nil {
		return nil
	}
	var unknown []series.Tenant
	for t, n := range d.Removed {
		s.log.Info("applied missed delete requests to a WAL segment", "segment", segment, "tenant", t, "samples", n)
		if known := s.known.Tenant(t); known != nil && slices.ContainsFunc(d.Of(t), (*catalog.Tombstone).Erases) {
			known.Forget()
		}
		if slices.ContainsFunc(d.Of(t), func(by *catalog.Tombstone) bool { return by.ID == "" }) {
			unknown = append(unknown, t)
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	name := filepath.Join(s.opts.Dir, UnflushedDir, filepath.Base(s.walDir()), wal.Name(segment)+KeptSuffix)
	if err := wal.Copy(s.fs, s.walDir(), segment, name); err != nil {
		return series.Classify(err)
	}
	s.log.Warn("left out samples that are older than the list of delete requests; the WAL segment was kept", "tenants", unknown, "saved_to", name)
	return nil
}
