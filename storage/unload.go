package storage

import (
	"herringbone/storage/head"
)

// While the catalog or the bucket is unavailable, nothing can be flushed. So that writes continue up to Options.MaxLogBytes, the
// oldest frozen generations are unloaded: their memory is freed, and their flush reads them back from the WAL.
//
// An unloaded generation leaves a head.Summary. A read fails if it overlaps that, and otherwise ignores the generation (view.go).
// This is exact, because the summary includes every frame that the node counts as received:
//
//   - It is made while the generation has no writers, under Store.mu, which excludes Restore.
//   - A frame that a read fetches from another replica afterwards is added to it (Restore).
//   - Fetched frames are not in this node's WAL, so reading the WAL back does not restore them. A replica therefore keeps the
//     summary until the generation is flushed. The flush itself fetches them again (Peers.Complete).
//
// Without a summary, an unloaded generation fails all reads. That is the case if a missed delete may apply to it, or if the catalog
// could not tell at startup whether it has been flushed.

// beginAnother begins a new generation during an outage, and unloads others to make room. It returns false if writes have to wait.
func (s *Store) beginAnother() bool {
	for {
		oldest, made := s.tryAnother()
		if oldest == nil {
			return made
		}
		s.unload(oldest)
	}
}

// tryAnother returns the generation to unload first, if one has to be.
func (s *Store) tryAnother() (oldest *generation, made bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.active == nil || s.writableLocked() && !s.logFullLocked():
		return nil, true // Another writer was first, or the next look tells why not.
	case s.logFullLocked() || s.failure.err == nil || s.lacksResources(s.failure.err):
		return nil, false
	case s.fitsLocked(s.active.Bytes(), s.opts.MaxFrozen):
		return nil, s.rotateLocked() == nil
	case s.failure.outage:
		loaded, _ := s.loadedLocked()
		return loaded[0], false
	}
	return nil, false
}

// unloadSurplus bounds the memory of a replica during an outage. Other replicas can end its generations before they are full,
// so it may never get to beginAnother.
func (s *Store) unloadSurplus() {
	for g := s.surplus(); g != nil; g = s.surplus() {
		s.unload(g)
	}
}

// surplus returns the next generation to unload, or nil. Frozen ones may use the memory that the active one does not need yet.
// Otherwise a short generation, such as after the loss of a replica, would displace the latest samples.
func (s *Store) surplus() *generation {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if !s.failure.outage || s.active == nil {
		return nil
	}
	loaded, bytes := s.loadedLocked()
	if len(loaded) <= s.opts.MaxFrozen || bytes+s.active.Bytes() <= s.frozenBudget()+s.generationLimit() {
		return nil
	}
	return loaded[0]
}

// frozenBudget is the memory for frozen generations, beside the active one and one that is read back from the WAL.
func (s *Store) frozenBudget() int64 {
	limit := s.generationLimit()
	return max(int64(s.opts.MaxFrozen)*limit, s.tuned().MemoryBytes-s.known.Bytes()-2*limit)
}

// fitsLocked reports whether one more frozen generation of some size can stay in memory. The given number of them always can.
func (s *Store) fitsLocked(size int64, always int) bool {
	loaded, bytes := s.loadedLocked()
	return len(loaded) < always || bytes+size <= s.frozenBudget()
}

// loadedLocked returns the frozen generations that count against frozenBudget, oldest first, and their memory. During an outage,
// the one that is being flushed does not count: it cannot be unloaded, and writes must not wait for a flush that hangs.
func (s *Store) loadedLocked() (loaded []*generation, bytes int64) {
	for _, g := range s.frozen {
		exempt := s.failure.outage && g == s.flushed
		if !g.Empty() && !exempt {
			loaded = append(loaded, g)
			bytes += g.Bytes()
		}
	}
	return loaded, bytes
}

// unload frees the memory of a frozen generation, unless its flush has begun.
func (s *Store) unload(g *generation) {
	s.unloading.Lock()
	defer s.unloading.Unlock()
	if g.logOnly.Load() { // Another writer was first.
		return
	}
	g.writers.Wait()
	if g.segment != nil {
		_ = g.repeat(g.repeats.Take())
		_ = g.segment.Close() // What it could not write, its writers were told.
	}
	if g.broken() == nil {
		g.reading.Lock()
		g.found = g.positions() // Else the log would be read for them.
		g.reading.Unlock()
	}
	held := g.Generation
	held.Tables() // The first call visits every series, which must not happen under Store.mu.
	if s.replaceWithSummary(g) {
		held.Retire(s.now())
		s.log.Warn("unloaded unflushed samples from memory; they remain in the WAL, but cannot be queried until they are flushed", "segment", g.seq)
	}
}

func (s *Store) replaceWithSummary(g *generation) (replaced bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if g == s.flushed || !s.waitsLocked(g) {
		return false
	}
	if g.summary == nil && !g.hasDeletedSeries() {
		g.summary = head.Summarize(g.Generation, g.frames())
	}
	g.hold(s.newMemory(g.seq))
	g.logOnly.Store(true)
	s.unloads.Add(1)
	return true
}

// dropSummaries makes unloaded generations fail all reads.
func (s *Store) dropSummaries() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, g := range s.frozen {
		g.summary = nil
	}
}
