package storage

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"herringbone/storage/head"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// What other nodes ask of a store that has Peers. All of it may be called
// from any goroutine, and wraps series.ErrNotReady before Replay and after Close.

// Generation is the number of the one that takes writes.
func (s *Store) Generation() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.active == nil {
		return 0, errNotOpen
	}
	return s.active.seq, nil
}

// Seal ends a generation, and all before it: when it returns, nothing is added to them any
// more but by Restore. It returns what this node has.
func (s *Store) Seal(generation uint64) ([]series.Position, error) {
	if err := s.Follow(generation + 1); err != nil {
		return nil, err
	}
	for _, g := range s.unflushed() {
		if g.seq <= generation {
			g.writers.Wait()
		}
	}
	return s.Positions()
}

// unflushed are the generations that are not in files, as far as this node knows.
func (s *Store) unflushed() []*generation {
	s.mu.RLock()
	all := slices.Clone(s.frozen)
	if s.active != nil {
		all = append(all, s.active)
	}
	s.mu.RUnlock()
	flushed := s.catalog.Snapshot().ShardFlushed(s.opts.Shard)
	return slices.DeleteFunc(all, func(g *generation) bool { return g.seq <= flushed })
}

// find returns a generation that is not in files, nil if this node has none of the number.
func (s *Store) find(number uint64) *generation {
	all := s.unflushed()
	i := slices.IndexFunc(all, func(g *generation) bool { return g.seq == number })
	if i < 0 {
		return nil
	}
	return all[i]
}

// Positions says what this node has that is not in files, as far as Frames returns it.
func (s *Store) Positions() ([]series.Position, error) {
	if _, err := s.Generation(); err != nil {
		return nil, err
	}
	list := []series.Position{}
	for _, g := range s.unflushed() {
		if positions, ok := s.loadedPositions(g); ok {
			list = append(list, positions...)
			continue
		}
		written, err := s.loggedPositions(g)
		if err != nil {
			return nil, err
		}
		list = append(list, written...)
	}
	return list, nil
}

// loadedPositions returns the positions of a generation, unless only its WAL can tell them.
func (s *Store) loadedPositions(g *generation) (_ []series.Position, ok bool) {
	s.mu.RLock() // An unload in between would lose the positions of other replicas.
	defer s.mu.RUnlock()
	if g.broken() != nil || g.logOnly.Load() {
		return nil, false
	}
	return g.positions(), true
}

// positions says what was put into the generation's log.
func (g *generation) positions() []series.Position {
	list, own := []series.Position{}, g.peers.Origin()
	if n := g.last(); n > 0 {
		list = append(list, series.Position{Generation: g.seq, Origin: own, Number: n})
	}
	for _, p := range g.reader.Load().Positions(g.seq) {
		if p.Origin != own { // It was read back.
			list = append(list, p)
		}
	}
	return list
}

// loggedPositions says what is in the log of a generation that is only there, or that has ended with an error:
// not all that was numbered. Nothing is added to it any more, so it is read once.
func (s *Store) loggedPositions(g *generation) ([]series.Position, error) {
	g.reading.Lock()
	defer g.reading.Unlock()
	if g.found != nil {
		return g.found, nil
	}
	last := map[uint64]uint64{}
	err := s.eachFrame(g.seq, func(h head.FrameHeader, _ []byte) error {
		if h.Number == last[h.Origin]+1 {
			last[h.Origin] = h.Number
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	g.found = []series.Position{}
	for origin, n := range last {
		if origin != 0 {
			g.found = append(g.found, series.Position{Generation: g.seq, Origin: origin, Number: n})
		}
	}
	return g.found, nil
}

// reached is the number of the last frame of a process that this node has, with all before it. The frames in a summary
// count, which is enough for reads. A flush reads the generation back first, and then only those in memory count.
func (s *Store) reached(g *generation, origin uint64) (number uint64) {
	s.mu.RLock()
	unloaded, summary := g.logOnly.Load(), g.summary
	s.mu.RUnlock()
	if unloaded && summary != nil {
		return summary.Covered(origin)
	}
	if unloaded {
		written, _ := s.loggedPositions(g) // If it cannot be read, nothing of it is here.
		for _, p := range written {
			if p.Origin == origin {
				number = p.Number
			}
		}
		return number
	}
	if origin == g.peers.Origin() {
		return g.last()
	}
	return g.reader.Load().Origin(origin).Number()
}

// Missing returns those of the positions that this node has not reached, each as far as it
// has. What is in files is not missing.
func (s *Store) Missing(list []series.Position) []series.Position {
	flushed := s.catalog.Snapshot().ShardFlushed(s.opts.Shard)
	var missing []series.Position
	for _, p := range list {
		if p.Generation <= flushed {
			continue
		}
		at := series.Position{Generation: p.Generation, Origin: p.Origin}
		if g := s.find(p.Generation); g != nil {
			at.Number = s.reached(g, p.Origin)
		}
		if at.Number < p.Number && !slices.Contains(missing, at) {
			missing = append(missing, at)
		}
	}
	return missing
}

// Flushed is the last generation that is in files with all before it.
func (s *Store) Flushed() uint64 { return s.catalog.Snapshot().ShardFlushed(s.opts.Shard) }

// Refresh looks what others have flushed.
func (s *Store) Refresh(ctx context.Context) error { return s.catalog.Current(ctx) }

// Arrived returns a channel that is closed when frames of others have come since the call.
func (s *Store) Arrived() <-chan struct{} {
	s.arrival.mu.Lock()
	defer s.arrival.mu.Unlock()
	if s.arrival.next == nil {
		s.arrival.next = make(chan struct{})
	}
	return s.arrival.next
}

func (s *Store) announceArrival() {
	s.arrival.mu.Lock()
	defer s.arrival.mu.Unlock()
	if s.arrival.next != nil {
		close(s.arrival.next)
		s.arrival.next = nil
	}
}

// Place takes frames that another process wrote, in its order. When it returns, they are on
// disk and seen by queries. Frames that were taken before are not taken twice.
//
// Errors: head.ErrGap, as series.ErrInvalid, if a frame before them did not come.
func (s *Store) Place(ctx context.Context, generation uint64, frames [][]byte) (series.Placed, error) {
	g, err := s.beginIn(ctx, generation)
	if err != nil {
		return series.Placed{}, err
	}
	if g == nil {
		now, err := s.Generation()
		return series.Placed{Generation: now}, err
	}
	defer g.writers.Done()
	placed := series.Placed{Generation: generation}
	for _, f := range frames {
		h, next, err := s.placeFrame(g, f, func() error {
			_, err := g.segment.Enqueue(f)
			return err
		})
		if err != nil {
			return series.Placed{}, err
		}
		placed.Number = h.Number
		if next > 0 {
			placed.Rewrites = append(placed.Rewrites, series.Rewrite{Number: h.Number, Layer: next})
		}
	}
	s.announceArrival()
	if err := g.segment.Sync(g.segment.Size()); err != nil { // Also what came twice and was not synced yet.
		return series.Placed{}, series.Classify(err)
	}
	s.grown(g)
	return placed, nil
}

func (s *Store) placeFrame(g *generation, frame []byte, log func() error) (h head.FrameHeader, next uint16, err error) {
	h, payload := head.ParseFrame(frame)
	if h.Origin == 0 || h.Origin == g.peers.Origin() {
		return h, 0, series.Errorf(series.ErrInvalid, "invalid origin %d in WAL frame", h.Origin)
	}
	p, err := g.reader.Load().Origin(h.Origin).Place(h, payload, s.written.Add, log)
	if errors.Is(err, head.ErrGap) {
		err = series.Errorf(series.ErrInvalid, "%w", err)
	}
	if err != nil {
		return h, 0, fmt.Errorf("append replicated WAL record: %w", series.Classify(err))
	}
	return h, p.Next, nil
}

// beginIn is begin for a generation with a number; nil if that takes no writes any more.
func (s *Store) beginIn(ctx context.Context, generation uint64) (*generation, error) {
	for {
		g, err := s.begin(ctx)
		if err != nil || g.seq == generation {
			return g, err
		}
		g.writers.Done()
		if g.seq > generation {
			return nil, nil
		}
		if err := s.Follow(generation); err != nil {
			return nil, err
		}
	}
}

// Restore is Place for a generation that has ended. Other nodes have the frame in their
// logs, so this one does not write it to its own. What is in files already is left out. The error wraps
// series.ErrNotReady if there is no memory for the generation, or if it has not ended here.
func (s *Store) Restore(generation uint64, frame []byte) error {
	if generation <= s.Flushed() {
		return nil
	}
	s.unloadSurplus()
	g := s.find(generation)
	if g == nil {
		var err error
		if g, err = s.adopt(generation); err != nil {
			return err
		}
	}
	s.mu.RLock() // It is not unloaded meanwhile.
	defer s.mu.RUnlock()
	switch {
	case g.logOnly.Load() && g.summary == nil:
		return s.notReadBackLocked()
	case g == s.active: // What is added to its log after a frame that is not there would help nobody.
		return series.Errorf(series.ErrNotReady, "WAL segment %d is still accepting writes on this node", generation)
	}
	defer s.announceArrival()
	if g.summary != nil {
		if err := g.summary.Add(frame, s.written.Add); err != nil || g.logOnly.Load() {
			return err
		}
	}
	_, _, err := s.placeFrame(g, frame, nil)
	return err
}

// adopt makes a generation that began and ended while this node was away. The one that is to be flushed
// next always fits. So does any during an outage, when Restore unloads the oldest.
func (s *Store) adopt(number uint64) (*generation, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active == nil || s.active.seq <= number {
		return nil, series.Errorf(series.ErrNotReady, "WAL segment %d is still open on this node", number)
	}
	at, found := s.searchFrozenLocked(number)
	if found {
		return s.frozen[at], nil
	}
	flushedNext := s.flushed != nil && number < s.flushed.seq
	if !flushedNext && !s.failure.outage && !s.fitsLocked(0, s.opts.MaxFrozen+1) {
		return nil, series.Errorf(series.ErrNotReady, "not enough memory for WAL segment %d until earlier segments are flushed", number)
	}
	g := s.newGeneration(number, nil)
	g.adopted = true
	s.waitLocked(g)
	return g, nil
}

// Frames calls fn with what the log of this node has of a generation behind the positions,
// of their origins only. A frame is the caller's until fn returns. If the generation is
// in files there may be none.
func (s *Store) Frames(generation uint64, behind []series.Position, fn func(frame []byte) error) error {
	g := s.find(generation)
	if g == nil {
		return nil
	}
	if g.segment != nil {
		if err := g.segment.Sync(g.segment.Size()); err != nil && g.broken() == nil { // Else what was written before can be read.
			return err
		}
	}
	last := map[uint64]uint64{}
	for _, p := range behind {
		last[p.Origin] = p.Number
	}
	return s.eachFrame(generation, func(h head.FrameHeader, frame []byte) error {
		if n, wanted := last[h.Origin]; !wanted || h.Number != n+1 { // Definitions come twice.
			return nil
		}
		last[h.Origin] = h.Number
		return fn(frame)
	})
}

// eachFrame calls fn with what is in the log of a generation, which may be flushed meanwhile.
func (s *Store) eachFrame(generation uint64, fn func(h head.FrameHeader, frame []byte) error) error {
	_, err := wal.Verify(s.fs, s.walDir(), generation, true, func(frame []byte) error {
		h, _ := head.ParseFrame(frame)
		return fn(h, frame)
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
