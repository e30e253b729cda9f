package read

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"slices"
	"unsafe"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/work"
	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// hitBytes is what a query reserves in its budget of memory for a hit, with what it is
// found by and merged to.
const hitBytes = 150

// hitsAtOnce is for how many hits memory is reserved at once, at most.
const hitsAtOnce = 1024

// hitList grows within the memory that its query may have.
type hitList struct {
	hits     []hit
	reserved int // For so many.
}

func (l *hitList) add(ctx context.Context, h hit) error {
	if len(l.hits) == l.reserved {
		more := min(max(l.reserved, 1), hitsAtOnce)
		if err := budget.Reserve(ctx, int64(more)*hitBytes); err != nil {
			return err
		}
		l.reserved += more
	}
	if len(l.hits) == cap(l.hits) {
		l.hits = slices.Grow(l.hits, max(len(l.hits), 1)) // append copies long lists four times as often.
	}
	l.hits = append(l.hits, h)
	return nil
}

// memoryHits returns the matching series in memory: a list for each other shard, and then one for each registry, in which the hits
// of a series are side by side and the older generation comes first.
func memoryHits(ctx context.Context, view *head.View, remote [][]MemorySeries, t series.Tenant, q series.Query) (lists [][]hit, err error) {
	for shard, found := range remote {
		if err := budget.Reserve(ctx, int64(len(found))*hitBytes); err != nil {
			return nil, fmt.Errorf("read series of another shard: %w", err)
		}
		hits := make([]hit, len(found))
		for i, s := range found {
			hits[i] = hit{memory: s, order: int32(shard)}
		}
		lists = append(lists, hits)
	}
	var registries []*head.Index
	generations := map[*head.Index][]*head.Tenant{} // By hit.order. nil: none of its samples can be asked for.
	for i, g := range view.Generations {
		m := g.Tenant(t)
		if m == nil || !m.Meets(q.MinT, q.MaxT) {
			continue
		}
		if generations[m.Known()] == nil {
			generations[m.Known()] = make([]*head.Tenant, len(remote)+len(view.Generations))
			registries = append(registries, m.Known())
		}
		generations[m.Known()][len(remote)+i] = m
	}
	for _, known := range registries {
		hits, err := registryHits(ctx, known, generations[known], q)
		if err != nil {
			return nil, err
		}
		lists = append(lists, hits)
	}
	return lists, nil
}

// registryHits returns the hits in generations of one registry.
func registryHits(ctx context.Context, known *head.Index, generations []*head.Tenant, q series.Query) ([]hit, error) {
	memory := budget.NewTally(ctx)
	defer memory.Release()
	found, err := matchingSeries(ctx, known, generations, &q, memory)
	onlyCounted := q.NoSamples && q.AnyOrder
	if err == nil && (!q.Unsorted || len(found) <= sortUpTo && !onlyCounted) {
		err = presort(ctx, known, found, q)
	}
	if err != nil {
		return nil, fmt.Errorf("match series in memory: %w", err)
	}
	if len(found) < worthCores {
		return hitsIn(ctx, generations, found, q)
	}
	parts := limits.QueryOf(ctx).Cores()
	lists, errs := make([][]hit, parts), make([]error, parts)
	work.EachPart(parts, limits.QueryOf(ctx).Share(func(n int) {
		lists[n], errs[n] = hitsIn(ctx, generations, found[len(found)*n/parts:len(found)*(n+1)/parts], q)
	}))
	return slices.Concat(lists...), errors.Join(errs...)
}

const pointerBytes = 8

// matchingSeries adds the memory of its result to a tally. If the query needs only a limited number of label sets, it stops
// when that many series have samples in the range.
func matchingSeries(ctx context.Context, known *head.Index, generations []*head.Tenant, q *series.Query, memory *budget.Tally) (found []*head.Series, err error) {
	var refused error
	limited := q.NoSamples && q.Limit > 0
	err = known.Search(ctx, q.Matchers, func(s *head.Series) (more bool) {
		if limited && !meetsInAny(generations, s, q) {
			return true
		}
		if len(found) == cap(found) {
			size := max(2*len(found), 16) // append copies long lists four times as often.
			if refused = memory.GrowTo(int64(size) * pointerBytes); refused != nil {
				return false
			}
			found = append(make([]*head.Series, 0, size), found...)
		}
		found = append(found, s)
		return !limited || len(found) < q.Limit
	})
	return found, errors.Join(err, refused)
}

// meetsInAny reports whether hitsIn returns a hit for a series.
func meetsInAny(generations []*head.Tenant, s *head.Series, q *series.Query) bool {
	return slices.ContainsFunc(generations, func(m *head.Tenant) bool {
		if m == nil {
			return false
		}
		return isHit(m.Series(s), q)
	})
}

// isHit reports whether a query finds the samples that a series has in one generation, which may be nil.
func isHit(ms *head.Chunks, q *series.Query) bool {
	return ms != nil && ms.Meets(q.MinT, q.MaxT) && (!q.Exact || ms.Holds(q.MinT, q.MaxT))
}

// presort sorts the series if the index knows their order, or if joinHits will not sort them.
func presort(ctx context.Context, known *head.Index, found []*head.Series, q series.Query) error {
	bytes := 2 * pointerBytes * int64(len(found)) // Index.Sort needs a key and a copy for each.
	if err := budget.Reserve(ctx, bytes); err != nil {
		return err
	}
	defer budget.ReservationOf(ctx).Shrink(bytes)
	if known.Sort(found) || !q.Unsorted {
		return nil
	}
	if err := budget.Reserve(ctx, bytes); err != nil { // SortSeries has larger keys.
		return err
	}
	defer budget.ReservationOf(ctx).Shrink(bytes)
	head.SortSeries(found)
	return nil
}

// worthCores is how many series in memory are looked at by several cores.
const worthCores = 10_000

// hitsIn returns where the series have samples in the query's range.
func hitsIn(ctx context.Context, generations []*head.Tenant, found []*head.Series, q series.Query) ([]hit, error) {
	expected := min(len(found), worthCores) // Most series have one.
	if err := budget.Reserve(ctx, int64(expected)*hitBytes); err != nil {
		return nil, fmt.Errorf("match series in memory: %w", err)
	}
	list := hitList{hits: make([]hit, 0, expected), reserved: expected}
	var ahead []*head.Chunks
	for n, s := range found {
		if n%head.PrefetchSeries == 0 {
			ahead = chunksOf(ahead[:0], generations, found[n:min(n+head.PrefetchSeries, len(found))])
			head.PrefetchLabels(ahead) // Meets looks at their times, and joinHits at their labels.
		}
		for i, m := range generations {
			if m == nil {
				continue
			}
			if ms := m.Series(s); isHit(ms, &q) {
				if err := list.add(ctx, hit{order: int32(i), memory: ms}); err != nil {
					return nil, fmt.Errorf("match series in memory: %w", err)
				}
			}
		}
	}
	// The list keeps its capacity, but nothing is merged for the unused part.
	budget.ReservationOf(ctx).Shrink(int64(list.reserved-len(list.hits)) * (hitBytes - int64(unsafe.Sizeof(hit{}))))
	return list.hits, nil
}

// chunksOf adds what the generations hold of some series.
func chunksOf(list []*head.Chunks, generations []*head.Tenant, found []*head.Series) []*head.Chunks {
	for _, m := range generations {
		if m == nil {
			continue
		}
		for _, s := range found {
			if ms := m.Series(s); ms != nil {
				list = append(list, ms)
			}
		}
	}
	return list
}

// sortUpTo is the number of hits that are sorted although nobody needs it: sums of
// floats then do not depend on where series lie.
const sortUpTo = 20_000

// joinHits puts lists into one, equal series side by side in the order of writing,
// and sorted by labels unless unsorted; in each list they stand side by side, and up to
// sortUpTo are in the order of series.Compare if unsorted.
func joinHits(lists [][]hit, unsorted bool) []hit {
	n := 0
	for _, list := range lists {
		n += len(list)
	}
	if unsorted && (n > sortUpTo || slices.ContainsFunc(lists, func(l []hit) bool { return len(l) == n })) {
		return groupHits(lists)
	}
	for _, list := range lists {
		// series.Compare differs where labels sort before the metric name.
		if !slices.IsSortedFunc(list, compareHits) {
			slices.SortStableFunc(list, compareHits)
		}
	}
	return mergeHits(lists)
}

// sortGroups sorts the result of groupHits by labels. It builds only one label set per series.
func sortGroups(hits []hit) []hit {
	type group struct {
		labels promlabels.Labels
		hits   []hit
	}
	var groups []group
	for rest := hits; len(rest) > 0; {
		same := sameSeries(rest)
		groups, rest = append(groups, group{same[0].labels(), same}), rest[len(same):]
	}
	sorted := make([]hit, 0, len(hits))
	for _, g := range series.SortRuns(groups, func(a, b group) int { return promlabels.Compare(a.labels, b.labels) }) {
		sorted = append(sorted, g.hits...)
	}
	return sorted
}

// labelBytes estimates the memory of one label set for each series in the result of groupHits.
func labelBytes(hits []hit) (n int64) {
	for ; len(hits) > 0; hits = hits[len(sameSeries(hits)):] {
		if hits[0].memory == nil {
			n += hits[0].entry.LabelBytes()
		}
	}
	return n
}

// mergeHits puts lists in label order into one, equal series side by side in the
// order of writing. Neighbours come first: a hit is moved only as often as the number
// of lists can be halved.
func mergeHits(lists [][]hit) []hit {
	switch len(lists) {
	case 0:
		return nil
	case 1:
		return lists[0]
	}
	half := len(lists) / 2
	return mergeTwo(mergeHits(lists[:half]), mergeHits(lists[half:]))
}

// mergeTwo merges a, whose hits were written earlier, with b.
func mergeTwo(a, b []hit) []hit {
	if len(a) == 0 {
		return b
	}
	out := make([]hit, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].identity() == b[0].identity(): // Mostly: then no labels are looked at.
			n, m := len(sameSeries(a)), len(sameSeries(b))
			out = append(append(out, a[:n]...), b[:m]...)
			a, b = a[n:], b[m:]
		case compareHits(a[0], b[0]) < 0:
			out, a = append(out, a[0]), a[1:]
		default:
			out, b = append(out, b[0]), b[1:]
		}
	}
	return append(append(out, a...), b...)
}

// hit is one series in one place. A query over all series has millions of them.
type hit struct {
	memory MemorySeries // nil: it is in a file.
	entry  block.Entry  // If it is in a file.
	order  int32        // Of writing: what has the higher one was written later. Files first: it is their number.
	group  uint32       // Of its series, where groupHits made it: hits of one have the same. 0: none.
}

// ref tells of the rows of a hit in a file.
func (h *hit) ref() block.Ref { return h.entry.Ref() }

func (h *hit) labels() promlabels.Labels {
	if h.memory != nil {
		return h.memory.Labels()
	}
	return h.entry.Labels()
}

// latest is a time after which the hit has no sample up to maxT.
func (h *hit) latest(maxT int64) int64 {
	if h.memory != nil {
		_, last, _ := h.memory.TimeRange()
		return min(last, maxT)
	}
	return min(h.ref().MaxT, maxT)
}

// meets reports whether a hit in a file may have samples in minT … maxT.
func (h *hit) meets(minT, maxT int64) bool {
	ref := h.ref()
	return ref.MinT <= maxT && ref.MaxT >= minT
}

func (h *hit) identity() series.Identity {
	if h.memory != nil {
		return h.memory.Identity()
	}
	return h.entry.Identity()
}

// same reports whether two hits are of one series.
func (h *hit) same(o *hit) bool {
	if h.group != 0 && o.group != 0 {
		return h.group == o.group
	}
	if h.order == o.order {
		return false // A file, a generation or a response has each series once.
	}
	return h.identity() == o.identity()
}

func compareHits(a, b hit) int { return promlabels.Compare(a.labels(), b.labels()) }

// groupHits puts lists into one, equal series side by side in the order of writing,
// without an order of series. Only identities are compared: labels are not looked at. Several
// cores take part: each has the series of a part of the identities.
func groupHits(lists [][]hit) []hit {
	lists = slices.DeleteFunc(slices.Clone(lists), func(l []hit) bool { return len(l) == 0 })
	switch len(lists) {
	case 0:
		return nil
	case 1:
		return lists[0]
	}
	ids := identitiesOf(lists)
	parts := make([]grouping, groupingCores())
	work.EachPart(len(parts), func(n int) { parts[n] = groupPart(ids, n, len(parts)) })
	out := make([]hit, len(ids))
	hits, groups := 0, 0
	for n := range parts {
		hits, groups = parts[n].place(hits, groups)
	}
	work.EachPart(len(parts), func(n int) { parts[n].put(out, lists, ids, n, len(parts)) })
	return out
}

// groupingCores is bounded, because each core reads the identities of all hits to find its own.
func groupingCores() int { return min(work.Cores(), 8) }

// partOf is the number of the part that has the series, of so many.
func partOf(id series.Identity, parts int) int { return int(id.Second % uint64(parts)) }

// identitiesOf returns those of all hits, one list after the other.
func identitiesOf(lists [][]hit) []series.Identity {
	n := 0
	for _, list := range lists {
		n += len(list)
	}
	ids := make([]series.Identity, n)
	parts := groupingCores()
	work.EachPart(parts, func(n int) {
		first := 0
		for _, list := range lists {
			for i := len(list) * n / parts; i < len(list)*(n+1)/parts; i++ {
				ids[first+i] = list[i].identity()
			}
			first += len(list)
		}
	})
	return ids
}

// grouping finds the hits of each series.
type grouping struct {
	slots []slot            // A power of two; at most half of them are used.
	ids   []series.Identity // By group.
	at    []uint32          // By group: the number of its hits, then where the next one is to be put.
	in    []uint32          // By hit of this part: its group.
	first uint32            // What the first group is called in hits.
}

// slot is one of an open hash table. It has a part of the identity, so that others are mostly
// passed without a look at them.
type slot struct {
	tag   uint32
	group uint32 // From 1; 0: the slot is free.
}

func tagOf(id series.Identity) uint32 { return uint32(id.First >> 32) }

// firstSlots is the size of a table before it grows: for a quarter of all hits, which
// many series are in four places. It is at least 2, because find needs a free slot.
func firstSlots(hits int) int { return 1 << bits.Len(uint(max(hits/2, 1))) }

func groupPart(ids []series.Identity, part, parts int) grouping {
	g := grouping{slots: make([]slot, firstSlots(len(ids)/parts)), in: make([]uint32, 0, len(ids)/parts*9/8)}
	n := uint32(0)
	for _, id := range ids {
		if partOf(id, parts) != part {
			continue
		}
		// Files have their series in one order: behind one that was there before comes
		// mostly the one that came behind it then.
		if n++; int(n) >= len(g.ids) || g.ids[n] != id {
			n = g.groupOf(id)
		}
		g.at[n]++
		g.in = append(g.in, n)
	}
	return g
}

func (g *grouping) groupOf(id series.Identity) uint32 {
	s := g.find(id)
	if s.group == 0 {
		if 2*len(g.at) >= len(g.slots) {
			g.grow()
			s = g.find(id)
		}
		g.at, g.ids = append(g.at, 0), append(g.ids, id)
		*s = slot{tagOf(id), uint32(len(g.at))}
	}
	return s.group - 1
}

// find returns the slot of id or, if there is none, where it belongs.
func (g *grouping) find(id series.Identity) *slot {
	for i := id.First; ; i++ {
		s := &g.slots[i&uint64(len(g.slots)-1)]
		if s.group == 0 || s.tag == tagOf(id) && g.ids[s.group-1] == id {
			return s
		}
	}
}

func (g *grouping) grow() {
	g.slots = make([]slot, 4*len(g.slots))
	for i, id := range g.ids {
		*g.find(id) = slot{tagOf(id), uint32(i + 1)}
	}
}

// place turns the numbers of hits into places, after so many hits and groups of other
// parts, and adds its own to them.
func (g *grouping) place(hits, groups int) (int, int) {
	g.first = uint32(groups + 1)
	for i, n := range g.at {
		g.at[i] = uint32(hits)
		hits += int(n)
	}
	return hits, groups + len(g.at)
}

// put copies the hits of the part to their places, in the order in which they came.
func (g *grouping) put(out []hit, lists [][]hit, ids []series.Identity, part, parts int) {
	in := g.in
	for _, list := range lists {
		for i := range list {
			if partOf(ids[i], parts) == part {
				to := &out[g.at[in[0]]]
				*to = list[i]
				to.group = g.first + in[0]
				g.at[in[0]]++
				in = in[1:]
			}
		}
		ids = ids[len(list):]
	}
}
