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
	if s.class.Load() != classActive {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.setClassLocked(s, classActive)
	}
}

// Admit activates a series for a write, unless that is history. A series that was history is subject to the
// same limits as a new one. Errors are those of Registry.MayAdd.
func (t *Index) Admit(s *Series, scratch *Scratch) error {
	if scratch.History || s.class.Load() == classActive {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.isHistory() && !scratch.Exempt && t.mayAdd != nil {
		if err := t.mayAdd(s.Labels, &t.active); err != nil {
			return err
		}
	}
	t.setClassLocked(s, classActive)
	return nil
}

// setClassLocked moves a series between the counts. An active series stays active. t.mu is held.
func (t *Index) setClassLocked(s *Series, class uint32) {
	if s.class.Load() != classActive && !s.Left() {
		t.countSeries(s, -1)
		s.class.Store(class)
		t.countSeries(s, 1)
	}
}

// classify updates the class of a held series, given its newest sample in a generation, in Unix seconds.
func (t *Index) classify(s *Series, newest int64) {
	if idle := t.count.idle.Load(); idle == 0 || newest >= s.silent.Load()-idle {
		t.Activate(s)
	} else if s.class.Load() == unclassified {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.setClassLocked(s, classHistory)
	}
}
