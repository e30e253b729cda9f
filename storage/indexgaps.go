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
//   - After a node that it has replaced returns, it lacks the series which that node flushes.
//   - After a delete, it can have series whose samples are gone, and whose labels must not be shown any more.
//
// A gap closes by itself. Once SeriesIdle has passed, each of those series has either been written again or become idle, and the
// next purge removes the idle ones.

// indexGaps remembers the open gaps, by when they were noticed. Noticing one late only keeps it open for longer.
type indexGaps struct {
	mu     sync.Mutex
	opened map[series.Tenant]time.Time // AllTenants has the gaps that affect every tenant.
	layout *manifest.Layout            // nil before the first call of observe.

	// Only the gaps that affect every tenant leave series out. sharedGaps counts them, and restored has its value from
	// before a tenant's active series were last restored from files.
	sharedGaps uint64
	restored   map[series.Tenant]uint64

	// A wait for a neighbour opens its gap again and again. renewals counts the times that were only that.
	renewals        uint64
	awaitsNeighbour bool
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
	if t == AllTenants {
		g.sharedGaps++
	}
}

// epoch changes whenever this node may have missed samples of any tenant. It is never 0.
func (g *indexGaps) epoch() uint64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sharedGaps - g.renewals + 1
}

// beginRestore returns the function to call once all active series of a tenant have been restored from files.
func (g *indexGaps) beginRestore(t series.Tenant) (done func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	covered := g.sharedGaps
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.restored == nil {
			g.restored = map[series.Tenant]uint64{}
		}
		g.restored[t] = covered
	}
}

func (g *indexGaps) omitSeriesOf(t series.Tenant) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, shared := g.opened[AllTenants]
	return shared && g.restored[t] != g.sharedGaps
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

// observeIndexGaps opens a gap on its first call, which Open makes, whenever the shard layout has changed, and while
// Neighbours have unflushed samples.
func (s *Store) observeIndexGaps() {
	g := &s.gaps
	g.mu.Lock()
	defer g.mu.Unlock()
	snapshot := s.catalog.Snapshot()
	layout := snapshot.Layout()
	changed := g.layout == nil || !g.layout.Equal(&layout.Assignment)
	mayHaveFiles := snapshot.Len() > 0 || !s.catalog.Known() || s.catalog.Provisional() // Otherwise all series are in memory.
	awaitsNeighbour := s.opts.Neighbours != nil && len(s.opts.Neighbours.Unflushed()) > 0
	switch {
	case changed && mayHaveFiles, awaitsNeighbour != g.awaitsNeighbour:
		g.openLocked(AllTenants, s.now())
	case awaitsNeighbour:
		g.openLocked(AllTenants, s.now())
		g.renewals++
	}
	g.awaitsNeighbour = awaitsNeighbour
	g.layout = layout
}

// mayHaveUnseenFlushes reports whether files can have series that this replica has never seen, although no gap is open. It has to be
// called before looking at the gaps, which open before a superseded generation is dropped.
func (s *Store) mayHaveUnseenFlushes() bool {
	s.observeIndexGaps()
	return !s.ownLog() && s.holdsSuperseded()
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
