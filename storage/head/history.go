package head

import (
	"math"
	"time"
)

// A series is history if it has only imported samples that were already older than the idle period when they arrived.
// History uses only spare memory, and leaves the registry as soon as no generation holds it.

// The values of Series.class. A series can go from unclassified to either of the others, and from history to active.
const (
	classActive uint32 = iota
	classHistory
	// unclassified series come from a WAL, which does not record imports. Their first flush classifies them by age.
	unclassified
)

// SetIdle sets the age from which unclassified series become history. With 0, they never do.
func (r *Registry) SetIdle(idle time.Duration) { r.count.idle.Store(int64(idle.Seconds())) }

// HistoryFull reports whether history has used its share, which is a third of the memory that active series leave free.
func (r *Registry) HistoryFull() bool {
	history := r.count.historyBytes.Load()
	return history > 0 && r.count.bytes.Load()+2*history >= r.count.maxBytes.Load()
}

// SpareBytes returns the series memory that active series leave free.
func (r *Registry) SpareBytes() int64 { return r.count.spareBytes() }

func (c *counters) spareBytes() int64 {
	return c.maxBytes.Load() - max(0, c.bytes.Load()-c.historyBytes.Load())
}

// admitsHistory keeps the last sixteenth of the memory for active series. Importing through less would flush too often.
func (c *counters) admitsHistory() bool { return c.spareBytes() > c.maxBytes.Load()/16 }

// EvictHistory removes the history that nothing holds. It scans only the tenants that have released some since the last call.
func (r *Registry) EvictHistory() {
	if r.count.historyBytes.Load() == 0 {
		return
	}
	for _, t := range r.all() {
		if t.evictable.Swap(false) {
			t.purge(math.MinInt64)
		}
	}
}

func (s *Series) isHistory() bool { return s.class.Load() == classHistory }

// Activate records that a series has live or recent samples.
func (t *Index) Activate(s *Series) {
	if s.class.Load() != classActive && s.class.Swap(classActive) == classHistory {
		t.countHistory(s, -1)
	}
}

func (t *Index) countHistory(s *Series, n int64) {
	t.history.Add(n)
	t.count.historyBytes.Add(n * indexedSeriesBytes(s))
}

// classify updates the class of a held series, given its newest sample in a generation, in Unix seconds.
func (t *Index) classify(s *Series, newest int64) {
	if idle := t.count.idle.Load(); idle == 0 || newest >= s.silent.Load()-idle {
		t.Activate(s)
	} else if s.class.CompareAndSwap(unclassified, classHistory) {
		t.countHistory(s, 1)
	}
}

// activeCounts leaves history out of All, so that an import does not use up a tenant's limit on active series.
type activeCounts struct{ counts }

func (c activeCounts) All() int { return c.Limited() - int(c.history.Load()) }
