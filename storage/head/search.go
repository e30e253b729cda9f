package head

import (
	"math"
	"math/bits"
	"slices"

	"herringbone/storage/series"
)

// isNew reports whether there is no sample at t; false if that is not known at once.
// Chunks.mu is held.
func (m *Chunks) isNew(t int64) bool {
	return m.last == 0 || t > m.newest || t < m.oldest || m.rare != nil && t > m.rare.free.after && t < m.rare.free.before
}

// search returns where the sample at a time is in the chunks, nil if it is in none. Then one is added
// next.
//
// It begins with the last chunk. All before one that is not behind end before its first sample, so of
// samples that are a little late it is soon known whether they are new. For others all chunks may be
// looked through, and then it is known up to which time those that follow are new. Series.mu is held.
func (m *Chunks) search(t int64) (c *chunk, at int) {
	if m.isNew(t) || m.rare != nil && m.rare.filter.lacks(t) {
		return nil, 0
	}
	if m.rare != nil && m.rare.index.made() {
		return m.lookUp(t)
	}
	if c, at = m.near(t); c != nil {
		return c, at
	}
	a, before, looked := m.shared.arena, int64(math.MaxInt64), 0
	last := a.chunks.get(m.last)
	for after, n := uint32(0), m.last; n != 0; after, n = n, c.link^after {
		c = a.chunks.get(n)
		looked++
		from, to, _ := m.span(c)
		if from <= t && t <= to {
			if at := m.find(c, t); at >= 0 {
				if looked > 1 {
					m.ensureRare().found = chunkPlace{c.link ^ after, n}
					if m.rare.filter.words != nil { // Then hardly any search is in vain, and these must lead to an index.
						m.searched(looked)
					}
				}
				return c, at
			}
		}
		if !c.behind && (t > to || !c.isList() && t > a.begins(c)) || c.behind && c == last && t > m.rare.before {
			break
		}
		if to > t {
			before = min(before, m.after(c, t))
		}
	}
	if looked > 1 {
		r := m.ensureRare()
		r.free.after, r.free.before = t, min(before, m.after(c, t))
		if m.newest-t > littleLate {
			r.filter.missed = int32(min(int(r.filter.missed)+looked, manyMissed))
		}
	}
	m.searched(looked)
	return nil, 0
}

// near is search in the chunk where the last one ended, and beside it: what is sent again comes in an order.
// Series.mu is held.
func (m *Chunks) near(t int64) (c *chunk, at int) {
	if m.rare == nil || m.rare.found.chunk == 0 {
		return nil, 0
	}
	a, here := m.shared.arena, m.rare.found
	c = a.chunks.get(here.chunk)
	next := chunkPlace{here.chunk, c.link ^ here.before}
	var last chunkPlace
	if here.before != 0 {
		last = chunkPlace{a.chunks.get(here.before).link ^ here.chunk, here.before}
	}
	for _, p := range [...]chunkPlace{here, next, last} {
		if p.chunk == 0 {
			continue
		}
		c = a.chunks.get(p.chunk)
		if from, to, _ := m.span(c); from <= t && t <= to {
			if at = m.find(c, t); at >= 0 {
				m.rare.found = p
				return c, at
			}
		}
	}
	return nil, 0
}

// find returns where in a chunk, whose times meet t, the sample at t is; -1 if there is none. Series.mu
// is held.
func (m *Chunks) find(c *chunk, t int64) (at int) {
	if c.isList() {
		return slices.IndexFunc(m.rare.histograms[c.base].list, func(h series.Histogram) bool { return h.T == t })
	}
	offset := uint32(t - c.base)
	if c.offsets != 0 {
		return slices.Index(m.shared.arena.offsets.get(c.offsets)[:c.n], offset)
	}
	if c.step == 0 {
		return 0 // There is one sample.
	}
	step := uint32(max(c.step, -c.step))
	if at = int(offset / step); offset%step != 0 {
		return -1
	}
	if c.step < 0 {
		at = int(c.n) - 1 - at
	}
	return at
}

// after returns the earliest time of a chunk that is after t, the greatest there is if none is. Series.mu
// is held.
func (m *Chunks) after(c *chunk, t int64) int64 {
	from, to, _ := m.span(c)
	next := int64(math.MaxInt64)
	switch {
	case t < from:
		return from
	case t >= to:
		return next
	case c.isList():
		for _, h := range m.rare.histograms[c.base].list {
			if h.T > t {
				next = min(next, h.T)
			}
		}
		return next
	}
	var times [longChunk]int64
	for _, other := range m.shared.arena.appendTimes(times[:0], c) {
		if other > t {
			next = min(next, other)
		}
	}
	return next
}

// timeFilter is a Bloom filter of the times of a series' samples. Only series have one that get samples between older
// ones, as from the second Prometheus of a pair when it catches up: each would else be searched for in all later chunks.
type timeFilter struct {
	words  []uint64 // None, or a power of two. A time sets bits in one.
	count  int32    // Of times in them.
	missed int32    // Chunks that were searched in vain before it was made.
}

const (
	// timesOfWord is how many times a word has at most, on average: then about one in 200 new ones is searched for.
	timesOfWord = 4
	// Samples that are at most littleLate milliseconds late are not worth the memory. A filter is made when
	// searches for others have looked through manyMissed chunks.
	littleLate, manyMissed = 4 * 60_000, 16
)

func (f *timeFilter) place(t int64) (word *uint64, mask uint64) {
	const golden = 0x9E3779B97F4A7C15
	h := uint64(t) * golden
	h = (h ^ h>>32) * golden
	return &f.words[(h>>16)&uint64(len(f.words)-1)], 1<<(h>>58) | 1<<(h>>52&63) | 1<<(h>>46&63) | 1<<(h>>40&63)
}

func (f *timeFilter) add(t int64) {
	word, mask := f.place(t)
	*word |= mask
	f.count++
}

// lacks reports whether there is surely no sample at t.
func (f *timeFilter) lacks(t int64) bool {
	if f.words == nil {
		return false
	}
	word, mask := f.place(t)
	return *word&mask != mask
}

// filterTime puts the time of the last sample into the filter, if the series needs one, and returns the bytes of memory
// that it took. Chunks.mu is held.
func (m *Chunks) filterTime(t int64) (grown int64) {
	f := &m.rare.filter
	switch {
	case f.missed < manyMissed:
		return 0
	case int(f.count) < timesOfWord*len(f.words):
		f.add(t)
		return 0
	}
	samples, before := 0, len(f.words)
	m.eachTime(func(int64) { samples++ })
	f.words, f.count = make([]uint64, 1<<bits.Len(uint(samples*3/2/timesOfWord))), 0
	m.eachTime(f.add)
	return 8 * int64(len(f.words)-before)
}

// eachTime calls fn with the times of all samples. Chunks.mu is held.
func (m *Chunks) eachTime(fn func(t int64)) {
	var room [longChunk]int64
	for c := range m.chunks(math.MinInt64) {
		for _, t := range m.times(room[:0], c) {
			fn(t)
		}
	}
}

// index finds samples of a series by their times. Only series with very many samples in no order have
// one: it takes more memory than they do.
type chunkIndex struct {
	searched int              // Chunks that were looked through, by long searches.
	chunks   map[int64]uint32 // By time; nil: it is not made yet.
	counted  int              // Of chunks, as memory.
}

const (
	// indexBytes is the memory of one time.
	chunkIndexBytes = 24
	// longSearch is of how many chunks a search is that counts, manySearches after how many the index is
	// made, which takes about as long.
	longSearch, manySearches = 64, 64
)

func (x *chunkIndex) made() bool { return x != nil && x.chunks != nil }

// searched is called after a search through some chunks. Series.mu is held.
func (m *Chunks) searched(looked int) {
	if looked < longSearch {
		return
	}
	r := m.ensureRare()
	if r.index == nil {
		r.index = &chunkIndex{}
	}
	if r.index.searched += looked; r.index.searched < manySearches*looked {
		return
	}
	r.index.chunks = make(map[int64]uint32, looked*shortChunk)
	for before, n := uint32(0), m.first; n != 0; {
		c := m.shared.arena.chunks.get(n)
		for _, t := range m.times(nil, c) {
			r.index.chunks[t] = n
		}
		before, n = n, c.link^before
	}
}

// lookUp is search by the index. Series.mu is held.
func (m *Chunks) lookUp(t int64) (c *chunk, at int) {
	n, found := m.rare.index.chunks[t]
	if !found {
		return nil, 0
	}
	c = m.shared.arena.chunks.get(n)
	return c, m.find(c, t)
}
