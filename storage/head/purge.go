package head

import (
	"math"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"
	promstorage "github.com/prometheus/prometheus/storage"
)

// Purge takes out the series that nothing holds and that are history or were silent since before
// now less silence, and returns how many. Writers are not held up: a series leaves
// under the lock of its shard, and the label index is changed a few lists at a time.
//
// A caller who found a series earlier can go on reading its labels.
func (r *Registry) Purge(now time.Time, silence time.Duration) (removed int) {
	for _, t := range r.all() {
		removed += t.purge(now.Add(-silence).Unix())
	}
	return removed
}

// Forget removes all series of a deleted tenant. Those that a generation still holds are removed by a later Purge.
func (t *Index) Forget() {
	t.mu.Lock()
	t.forgotten.Store(t.nextID)
	t.mu.Unlock()
	t.purge(math.MinInt64)
}

func (t *Index) purge(before int64) (removed int) {
	deleted, affected := t.leaveSilent(before)
	if len(deleted) > 0 {
		t.count.bytes.Add(-int64(t.postings.remove(deleted, affected)) * valueBytes)
		t.forgetOrder()
	}
	return len(deleted)
}

// leaveSilent takes silent series out of everything but the label index, and returns
// what is to be taken out of that: queries need not wait for it.
func (t *Index) leaveSilent(before int64) (deleted map[promstorage.SeriesRef]struct{}, affected map[promlabels.Label]struct{}) {
	t.purging.Lock()
	defer t.purging.Unlock()
	t.mu.Lock()
	end := t.nextID
	t.mu.Unlock()
	t.indexAll() // Only indexed series may leave. A newer one could be indexed after it has left, and stay there.
	deleted, affected = map[promstorage.SeriesRef]struct{}{}, map[promlabels.Label]struct{}{}
	t.byID.All(func(id uint64, s *Series) bool {
		if id >= end {
			return false
		}
		if s.leave(before) || (s.isHistory() || s.ID < t.forgotten.Load()) && s.leave(math.MaxInt64) {
			t.remove(s)
			deleted[posting(s.ID)] = struct{}{}
			s.Labels.Range(func(l promlabels.Label) { affected[l] = struct{}{} })
		}
		return true
	})
	return deleted, affected
}

// remove takes a series that has left out of everything but the label index.
func (t *Index) remove(s *Series) {
	t.unlist(s.own.id, s)
	for _, id := range t.others.take(s) {
		t.unlist(id, s)
		t.count.bytes.Add(-aliasBytes)
	}
	s.own.follower.Store(nil) // It may be the last that holds on to one that has left as well.
	t.mu.Lock()
	shrunk := t.byID.Remove(s.ID)
	t.countSeries(s, -1)
	t.live.Add(-1)
	if s.isExempt() {
		t.exempt.Add(-1)
	}
	t.mu.Unlock()
	t.count.series.Add(-1)
	t.count.removed.Add(1)
	t.count.bytes.Add(-shrunk - indexedSeriesBytes(s))
}

// unlist takes an alias out of its shard, unless it is another series' by now.
func (t *Index) unlist(id identity, of *Series) {
	s := t.shard(id)
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.aliases.find(id); a != nil && a.series == of {
		s.aliases.remove(id)
		a.follower.Store(nil) // Else those that are forgotten could hold on to one another.
	}
}
