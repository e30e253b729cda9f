package head

import (
	"math"
	"slices"
	"sort"
)

// search returns the chunk that holds the sample at t and the sample's position in it, or nil if there is no such sample.
// Chunks.mu is held.
func (m *Chunks) search(t int64) (c *chunk, at int) {
	if m.last == 0 || t > m.newest || t < m.oldest {
		return nil, 0
	}
	a := m.shared.arena
	if c = a.chunk(m.last); !c.startsBefore(t) { // Retries usually need only the last chunk, and so no index.
		x := m.ensureIndex()
		leaf, i := x.locate(t)
		c = a.chunk(x.leaves[leaf][i].chunk)
	}
	if at = m.find(c, t); at < 0 {
		return nil, 0
	}
	return c, at
}

// timeIndex is a sorted list of disjoint time ranges. All samples in a range are in the same chunk. A chunk has one range,
// or several if samples of other chunks lie between its own. A series gets an index when a sample arrives late.
//
// The list is stored in leaves, so that an insertion moves only a small part of it.
type timeIndex struct {
	leaves    [][]chunkRange // None is empty.
	uncounted int64          // Bytes that indexGrowth has not reported yet.
}

// chunkRange starts at the timestamp of a sample and ends where the next range starts.
type chunkRange struct {
	minT  int64
	chunk uint32
}

const (
	// rangeBytes is the memory of a chunkRange, including the average spare capacity of a leaf.
	rangeBytes = 24
	// leafRanges is the size above which a leaf is split. The limit rises with the number of leaves.
	leafRanges = 64
)

// locate returns the position of the range that contains t. It returns 0, -1 if t is before all ranges.
func (x *timeIndex) locate(t int64) (leaf, i int) {
	leaf = sort.Search(len(x.leaves)-1, func(i int) bool { return x.leaves[i+1][0].minT > t })
	ranges := x.leaves[leaf]
	return leaf, sort.Search(len(ranges), func(i int) bool { return ranges[i].minT > t }) - 1
}

// ensureIndex returns the index of a series that has samples, and builds it on first use. Chunks.mu is held.
func (m *Chunks) ensureIndex() *timeIndex {
	x := &m.ensureRare().index
	if x.leaves != nil {
		return x
	}
	var buf [maxFloats]int64
	newest := int64(math.MinInt64)
	for before, n := uint32(0), m.first; n != 0; {
		c := m.shared.arena.chunk(n)
		minT, maxT, _ := m.span(c)
		switch {
		case before == 0:
			x.leaves, x.uncounted = [][]chunkRange{{{minT, n}}}, rareBytes+rangeBytes
		case minT > newest:
			m.addToIndex(minT, n)
		default:
			for _, t := range m.times(buf[:0], c) {
				m.addToIndex(t, n)
			}
		}
		before, n, newest = n, c.link^before, max(newest, maxT)
	}
	return x
}

// addToIndex records that chunk n has a sample at t. All chunks before n are in the index. Chunks.mu is held.
func (m *Chunks) addToIndex(t int64, n uint32) {
	x := &m.rare.index
	leaf, i := x.locate(t)
	ranges := x.leaves[leaf]
	if i >= 0 && ranges[i].chunk == n {
		return
	}
	end := int64(math.MaxInt64) // Of the range that contains t.
	if i+1 < len(ranges) {
		end = ranges[i+1].minT
	} else if leaf+1 < len(x.leaves) {
		end = x.leaves[leaf+1][0].minT
	}
	next := end // The timestamp of the sample that follows t.
	if i >= 0 {
		next = min(end, m.nextTime(m.shared.arena.chunk(ranges[i].chunk), t))
	}
	switch {
	case next < end:
		x.insert(leaf, i+1, chunkRange{t, n}, chunkRange{next, ranges[i].chunk})
	case i+1 < len(ranges) && ranges[i+1].chunk == n:
		ranges[i+1].minT = t
	default:
		x.insert(leaf, i+1, chunkRange{t, n})
	}
}

func (x *timeIndex) insert(leaf, i int, added ...chunkRange) {
	ranges := slices.Insert(x.leaves[leaf], i, added...)
	x.leaves[leaf] = ranges
	x.uncounted += int64(len(added)) * rangeBytes
	if half := len(ranges) / 2; len(ranges) > max(leafRanges, len(x.leaves)/8) {
		x.leaves[leaf] = slices.Clone(ranges[:half])
		x.leaves = slices.Insert(x.leaves, leaf+1, slices.Clone(ranges[half:]))
	}
}

// indexGrowth returns the bytes that the index has grown by since the last call. Chunks.mu is held.
func (m *Chunks) indexGrowth() (grown int64) {
	if m.rare != nil {
		grown, m.rare.index.uncounted = m.rare.index.uncounted, 0
	}
	return grown
}

// find returns the position of the sample at t in a chunk, or -1 if there is none. Chunks.mu is held.
func (m *Chunks) find(c *chunk, t int64) (at int) {
	if minT, maxT, _ := m.span(c); t < minT || t > maxT {
		return -1
	}
	if c.isList() {
		return slices.IndexFunc(m.rare.histograms[c.base].list, func(h histogramSample) bool { return h.T == t })
	}
	if !c.sorted() {
		var buf [maxUnsorted]int64
		return slices.Index(m.times(buf[:0], c), t)
	}
	if at = c.before(t); c.time(at) != t {
		return -1
	}
	return at
}

// nextTime returns the chunk's earliest timestamp after t, or math.MaxInt64 if there is none. Chunks.mu is held.
func (m *Chunks) nextTime(c *chunk, t int64) int64 {
	next := int64(math.MaxInt64)
	if _, maxT, _ := m.span(c); maxT <= t {
		return next
	}
	if !c.isList() && c.sorted() {
		return c.time(c.before(t + 1))
	}
	var buf [max(maxUnsorted, maxHistograms)]int64
	for _, other := range m.times(buf[:0], c) {
		if other > t {
			next = min(next, other)
		}
	}
	return next
}
