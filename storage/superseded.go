package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"herringbone/internal/fsys"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// A segment is superseded once the catalog's WAL position has passed it. It is then never replayed. It is removed if its
// writes are in files, and otherwise set aside for recovery. See "Segment identity" in wal/FORMAT.md.

// SetAside receives a value after the store has moved segments to oldwal.UnflushedDir.
func (s *Store) SetAside() <-chan struct{} { return s.setAside }

// announceSetAside is called after a series of segments, because recovery must begin with the newest.
func (s *Store) announceSetAside() {
	if s.moved.Swap(false) {
		select {
		case s.setAside <- struct{}{}:
		default:
		}
	}
}

// frames returns the number of the last frame in a generation's memory, by origin.
func (g *generation) frames() map[uint64]uint64 {
	last := g.reader.Load().Frames()
	if n := g.last(); n > 0 {
		last[g.peers.Origin()] = n
	}
	return last
}

// dropSuperseded forgets a generation that this process has not flushed, or not knowingly.
func (s *Store) dropSuperseded(ctx context.Context, g *generation) error {
	g.writers.Wait()
	if err := s.catalog.StoreMetadata(ctx); err != nil { // It goes with the segment.
		return err
	}
	var frames map[uint64]uint64
	if g.segment != nil && g.broken() == nil && !g.logOnly.Load() {
		frames = g.frames()
	}
	if s.ownLog() {
		if err := s.skipTo(ctx, s.segmentBefore(g)); err != nil {
			return err
		}
	}
	if err := s.keepUnflushed(ctx, g.seq, frames); err != nil {
		return err
	}
	s.forget(g)
	return nil
}

// skipTo moves the position of a private WAL over unused numbers, which checkPosition would take for missing segments.
// The catalog's snapshot is current afterwards.
func (s *Store) skipTo(ctx context.Context, position uint64) error {
	done, err := s.catalog.WALPosition(ctx, s.logName())
	if err != nil {
		return fmt.Errorf("read WAL position: %w", err)
	}
	if done >= position {
		return s.catalog.Refresh(ctx)
	}
	_, err = s.catalog.Commit(ctx, s.flushEdit(done+1, position, nil))
	return err
}

// flushEdit returns the commit of a segment, without its files.
func (s *Store) flushEdit(segment, position uint64, frames map[uint64]uint64) manifest.Edit {
	return manifest.Edit{
		Token: fmt.Sprintf("flush/%s/%d", s.logName(), segment),
		WAL:   &manifest.WALPosition{Node: s.logName(), Segment: position},
		Flush: &manifest.Flush{Segment: segment, Frames: frames},
	}
}

// keepUnflushed sets a superseded segment aside unless its writes are in files. If frames is nil, it reads the segment.
func (s *Store) keepUnflushed(ctx context.Context, segment uint64, frames map[uint64]uint64) error {
	flushes, err := s.catalog.Flushes(ctx, s.logName())
	if err != nil {
		return err
	}
	if !s.ownLog() && missedFrames(flushes, segment, frames) {
		s.gaps.open(AllTenants, s.now())
	}
	// Without a record, the position of a private WAL proves nothing: after rebuilds with different kinds of catalog, it
	// can be that of another WAL with the same name.
	if !flushes.Identifies(segment) && !s.ownLog() {
		return nil
	}
	if frames == nil {
		frames = map[uint64]uint64{}
		report, err := wal.Verify(s.fs, s.walDir(), segment, true, func(frame []byte) error {
			h, _ := head.ParseFrame(frame)
			frames[h.Origin] = max(frames[h.Origin], h.Number)
			return nil
		})
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // A generation that was fetched from other replicas has no file.
			return err
		}
		if len(report.Damaged) > 0 { // Recovery reports the corrupt records and saves a copy.
			return s.moveAside(segment)
		}
	}
	own := s.opts.Peers.Origin() // Its other frames were rejected, or written again to a later segment.
	frames[own] = min(frames[own], s.opts.Peers.Acknowledged(segment))
	for origin, n := range frames {
		if n > 0 && !flushes.Has(series.Position{Generation: segment, Origin: origin, Number: n}) {
			return s.moveAside(segment)
		}
	}
	return nil
}

func (s *Store) moveAside(segment uint64) error {
	from, to := s.walDir(), filepath.Join(s.opts.Dir, oldwal.UnflushedDir, filepath.Base(s.walDir()))
	err := fsys.MkdirAll(s.fs, to)
	if err == nil {
		err = s.fs.Rename(filepath.Join(from, wal.Name(segment)), filepath.Join(to, wal.Name(segment)))
	}
	if err == nil || errors.Is(err, fs.ErrNotExist) { // An earlier attempt has moved it.
		err = s.fs.SyncDir(to)
	}
	if err != nil {
		return fmt.Errorf("set aside WAL segment %d: %w", segment, series.Classify(err))
	}
	s.log.Info("set aside a WAL segment with writes that were not flushed", "segment", segment, "dir", to)
	s.moved.Store(true)
	return nil
}
