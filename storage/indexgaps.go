package storage

import (
	"maps"
	"sync"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// The label index in memory has the active series: those that were written within SeriesIdle, or are not flushed yet. Some
// events open a gap between the two:
//
//   - After a start, the index lacks the series that were flushed before.
//   - After a change of the shard layout, a series can be in the index of its old shard, its new one, or both.
//   - After a replica was cut off, it lacks the series of the writes that the others flushed in the meantime.
//   - After a delete, it can have series whose samples are gone, and whose labels must not be shown any more.
//
// A gap closes by itself. Once SeriesIdle has passed, each of those series has either been written again or become idle, and the
// next purge removes the idle ones.

// indexGaps remembers the open gaps, by when they were noticed. Noticing one late only keeps it open for longer.
type indexGaps struct {
	mu     sync.Mutex
	opened map[series.Tenant]time.Time // AllTenants has the gaps that affect every tenant.
	layout *manifest.Layout            // nil before the first call of observe.
}

func (g *indexGaps) open(t series.Tenant, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.openLocked(t, now)
}

func (g *indexGaps) openLocked(t series.Tenant, now time.Time) {
	if g.opened == nil {
		g.opened = map[series.Tenant]time.Time{}
	}
	g.opened[t] = now
}

func (g *indexGaps) affect(t series.Tenant) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, own := g.opened[t]
	_, shared := g.opened[AllTenants]
	return own || shared
}

// closeAfterPurge is called after the series that were last written before cutoff have been removed. It allows purgeEvery for the
// flush that precedes a delete, because a series can count as written until this node has released its samples.
func (g *indexGaps) closeAfterPurge(cutoff time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.opened, func(_ series.Tenant, at time.Time) bool { return at.Add(purgeEvery).Before(cutoff) })
}

// observeIndexGaps opens a gap on its first call, which Open makes, and whenever the shard layout has changed.
func (s *Store) observeIndexGaps() {
	g := &s.gaps
	g.mu.Lock()
	defer g.mu.Unlock()
	snapshot := s.catalog.Snapshot()
	layout := snapshot.Layout()
	changed := g.layout == nil || !g.layout.Equal(&layout.Assignment)
	mayHaveFiles := snapshot.Len() > 0 || !s.catalog.Known() || s.catalog.Provisional() // Otherwise all series are in memory.
	if changed && mayHaveFiles {
		g.openLocked(AllTenants, s.now())
	}
	g.layout = layout
}

// indexHasGap reports whether the label index may differ from a tenant's active series.
func (s *Store) indexHasGap(t series.Tenant) bool {
	s.observeIndexGaps()
	mayBeBehind := !s.ownLog() && s.holdsSuperseded() // Before the gaps, which open before such a generation is dropped.
	return mayBeBehind || s.gaps.affect(t)
}

// missedFrames reports whether the flush of a segment may have had writes that this node has not seen. held has the number of the
// last frame in its memory, by origin.
func missedFrames(flushes *catalog.Flushes, segment uint64, held map[uint64]uint64) bool {
	flush, known := flushes.Of(segment)
	for origin, last := range flush.Frames {
		if last > held[origin] {
			return true
		}
	}
	return !known
}

// holdsSuperseded reports whether a generation in memory has been flushed, so that dropSuperseded may yet find a gap.
func (s *Store) holdsSuperseded() bool {
	flushed := s.Flushed()
	s.mu.RLock()
	defer s.mu.RUnlock()
	if len(s.frozen) > 0 {
		return s.frozen[0].seq <= flushed
	}
	return s.active != nil && s.active.seq <= flushed
}
