package head

import (
	"context"
	"math"

	promlabels "github.com/prometheus/prometheus/model/labels"
)

// A series is history if it has only imported samples that were already older than the idle period when they arrived,
// or if its recent samples were deleted.
// History uses only spare memory, and leaves the registry as soon as no generation holds it.
// A replayed or replicated series starts as history, and its samples activate it as they did on the writer: see RecordWriter.History.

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

func (s *Series) isHistory() bool { return s.traits.Load()&traitHistory != 0 }

// Activate records that a series has live or recent samples.
func (t *Index) Activate(s *Series) {
	if s.isHistory() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.activateLocked(s)
	}
}

// Deactivate makes the matching series history, because their recent samples were deleted. They stop counting towards
// the limits of live series at once, even if a query still holds them. A later write activates them again.
func (t *Index) Deactivate(ctx context.Context, matchers []*promlabels.Matcher) error {
	found := false
	err := t.Match(ctx, matchers, func(s *Series) bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !s.isHistory() && !s.Left() && !s.isExempt() { // Exempt series count towards no limit.
			t.countSeries(s, -1)
			s.traits.Or(traitHistory)
			t.countSeries(s, 1)
			found = true
		}
		return true
	})
	if found {
		t.evictable.Store(true)
	}
	return err
}

// Admit activates a series for a write, unless that is history. A series that was history is subject to the
// same limits as a new one. Errors are those of Registry.MayAdd.
func (t *Index) Admit(s *Series, scratch *Scratch) error {
	if scratch.History || !s.isHistory() {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.isHistory() && !scratch.Exempt && t.mayAdd != nil {
		if err := t.mayAdd(s.Labels, scratch.Origin, &t.active); err != nil {
			return err
		}
	}
	t.activateLocked(s)
	return nil
}

// activateLocked moves a series between the counts. t.mu is held.
func (t *Index) activateLocked(s *Series) {
	if s.isHistory() && !s.Left() {
		t.countSeries(s, -1)
		s.traits.And(^uint32(traitHistory))
		t.countSeries(s, 1)
	}
}
