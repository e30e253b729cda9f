package head

import (
	"maps"
	"slices"
	"sync"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// order is the known series in the order of files. It is made by the flush that
// needs it; the next one sorts only what is new.
//
// It has IDs and not pointers. In this order, each pointer would cost every garbage collection several cache misses.
type order struct {
	mu     sync.Mutex // Guards what follows.
	list   []uint64   // IDs, by series.Compare.
	sorted uint64     // Series with smaller IDs are in list, unless they have left.
}

func compareSeries(a, b *Series) int { return series.Compare(a.Labels, b.Labels) }

// Ordered returns the IDs of the series that were known when it was called, by series.Compare;
// of those that are made while it runs none or some. The slice is not to be changed.
func (t *Index) Ordered() []uint64 {
	o := &t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	t.mu.Lock()
	next := t.nextID
	t.mu.Unlock()
	if o.sorted == next {
		return o.list
	}
	added := make([]*Series, 0, min(next-o.sorted, uint64(t.Len())))
	for id, s := range t.byID.From(o.sorted) {
		if id >= next {
			break
		}
		added = append(added, s)
	}
	SortSeries(added)
	o.list, o.sorted = mergeOrdered(t.seriesOf(o.list), added), next
	return o.list
}

// seriesOf returns the series that are still in the registry.
func (t *Index) seriesOf(ids []uint64) []*Series {
	list := make([]*Series, 0, len(ids))
	for _, id := range ids {
		if s := t.byID.Get(id); s != nil {
			list = append(list, s)
		}
	}
	return list
}

// SortSeries sorts by series.Compare. Nearly all of its time goes to cache misses, so it first groups the series by metric,
// and then compares labels without reading the Series.
func SortSeries(list []*Series) {
	byMetric := map[string][]*Series{}
	for _, s := range list {
		name := s.Labels.Get(promlabels.MetricName)
		byMetric[name] = append(byMetric[name], s)
	}
	type key struct {
		labels promlabels.Labels
		series *Series
	}
	var keys []key
	for _, name := range slices.Sorted(maps.Keys(byMetric)) {
		keys = slices.Grow(keys[:0], len(byMetric[name]))
		for _, s := range byMetric[name] {
			keys = append(keys, key{s.Labels, s})
		}
		slices.SortFunc(keys, func(a, b key) int { return promlabels.Compare(a.labels, b.labels) })
		for i, k := range keys {
			list[i] = k.series
		}
		list = list[len(keys):]
	}
}

// mergeOrdered merges two sorted lists, ranks the series that have not left, and returns their IDs. It compares few of the old
// series if few are added.
func mergeOrdered(old, added []*Series) []uint64 {
	ids := make([]uint64, 0, len(old)+len(added))
	rank := func(list ...*Series) {
		for _, s := range list {
			if !s.Left() {
				ids = append(ids, s.ID)
				s.rank.Store(uint32(len(ids)))
			}
		}
	}
	for _, s := range added {
		end := 1
		for end < len(old) && compareSeries(old[end-1], s) < 0 {
			end *= 2
		}
		n, _ := slices.BinarySearchFunc(old[:min(end, len(old))], s, compareSeries)
		rank(old[:n]...)
		rank(s)
		old = old[n:]
	}
	rank(old...)
	return ids
}

// maxOrderRatio is how many times as many series there can be as those that are to be sorted, for it to be
// worth while to bring the order of all up to date.
const maxOrderRatio = 4

// Sort puts series into the order of Ordered, if that is known of them: it sorts numbers and not labels. If not,
// it leaves them as they are: some have come since.
func (t *Index) Sort(list []*Series) (sorted bool) {
	if t.Len() <= maxOrderRatio*len(list) {
		t.Ordered()
	}
	keys := make([]uint64, len(list))
	for i, s := range list {
		rank := s.rank.Load()
		if rank == 0 {
			return false
		}
		keys[i] = uint64(rank)<<32 | uint64(i)
	}
	slices.Sort(keys)
	before := slices.Clone(list)
	for i, key := range keys {
		list[i] = before[uint32(key)]
	}
	return true
}

// forgetOrder takes the series that have left out of the order.
func (t *Index) forgetOrder() {
	o := &t.order
	o.mu.Lock()
	defer o.mu.Unlock()
	o.list = mergeOrdered(t.seriesOf(o.list), nil)
}
