package head

import (
	"math"
	"sync"
	"sync/atomic"

	promlabels "github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/series"
)

// Chunks is what a generation holds of one series: a list of chunks.
type Chunks struct {
	Known  *Series
	shared *shared
	rare   *rare // nil if there is nothing.

	mu             sync.Mutex    // Guards the rest, rare, and what both point to.
	Ref            uint32        // In the log and in Tenant.All. Not guarded: it does not change.
	first, last    uint32        // Chunks; 0: none.
	flags          atomic.Uint32 // What the tables know of it, as a sampleKind, and the flags below. Not guarded.
	oldest, newest int64         // Times of samples, if there are any.
}

// Six bits of Chunks.flags above the sampleKind are a copy of the group in Known.traits, which saves a cache miss. A field of its own would
// make Chunks an eighth larger.
const groupShift, groupMask = 2, 1<<6 - 1

const (
	// flagAnnounced: this process has put its definition into the log, with Ref.
	flagAnnounced = 1 << (iota + 8)
	// flagStale: some sample is a staleness marker, or was.
	flagStale

	// The bits from gapShift on are a number of milliseconds: no sample comes later than so many after
	// the one before it. The greatest number says nothing.
	gapShift = 10
	maxGap   = math.MaxUint32 >> gapShift
)

// shared is what the series of one tenant have in common.
type shared struct {
	arena *arena
	kinds notedKinds
}

// rare is what few series have.
type rare struct {
	histograms []histogramList
	exemplars  []series.Exemplar
	overwrites map[int64]layered // By timestamp: samples that replace those in the chunks.
	index      timeIndex         // Empty until a sample arrives late.
}

// rareBytes is the memory of a rare.
const rareBytes = 96

// histogramList is a run of histograms with no float between. It has at most maxHistograms, because it is searched linearly.
type histogramList struct {
	minT, maxT int64
	sorted     bool // Times strictly increase.
	list       []histogramSample
	data       []byte // The encoded histograms. One array spares the garbage collector a pointer per sample.
}

type histogramSample struct {
	T, Start int64
	from, to uint32 // In histogramList.data.
}

func (l *histogramList) bytes() int64 {
	const sampleBytes = 24
	return int64(cap(l.data) + sampleBytes*cap(l.list))
}

// at decodes a sample.
func (l *histogramList) at(i int) series.Histogram {
	s := l.list[i]
	h := series.EncodedHistogram(l.data[s.from:s.to]).Decode()
	h.T, h.Start = s.T, s.Start
	return h
}

// appendTo adds the samples in minT … maxT to dst. They share one copy of their bytes.
func (l *histogramList) appendTo(dst *series.Samples, minT, maxT int64) {
	var copied series.EncodedHistogram
	var base uint32
	for _, s := range l.list {
		if s.T < minT || s.T > maxT {
			continue
		}
		if copied == "" {
			copied, base = series.EncodedHistogram(l.data[s.from:]), s.from
		}
		dst.AppendEncoded(s.T, copied[s.from-base:s.to-base], s.Start)
	}
}

// MetricGroup is that of the series' metric.
func (m *Chunks) MetricGroup() uint64 { return 1 << (m.flags.Load() >> groupShift & groupMask) }

// Labels are those of the series.
func (m *Chunks) Labels() promlabels.Labels { return m.Known.Labels }

// Identity returns the identity of the series.
func (m *Chunks) Identity() series.Identity { return m.Known.Identity() }

// note tells the tables, once, of a kind of sample. Chunks.mu is held.
func (m *Chunks) note(kind sampleKind) {
	if m.flags.Or(uint32(kind))&uint32(kind) == 0 {
		m.shared.kinds.note(m.Known.Labels.Get(promlabels.MetricName), kind)
	}
}

// chunks calls yield with the series' chunks in the order of arrival, but for the first ones if all
// their samples are before minT. Chunks.mu is held.
func (m *Chunks) chunks(minT int64) func(yield func(*chunk) bool) {
	return func(yield func(*chunk) bool) {
		a, before, n := m.shared.arena, uint32(0), m.first
		if m.oldest < minT {
			before, n = m.since(minT)
		}
		for n != 0 {
			c := a.chunk(n)
			if !yield(c) {
				return
			}
			before, n = n, c.link^before
		}
	}
}

// since returns the number of the first chunk that chunks yields, and of the one before it.
func (m *Chunks) since(minT int64) (before, n uint32) {
	a, after := m.shared.arena, uint32(0)
	for n = m.last; n != 0; after, n = n, before {
		c := a.chunk(n)
		if before = c.link ^ after; before == 0 || c.startsBefore(minT) {
			break
		}
	}
	return before, n
}

// appendFloat adds a sample to the chunks and returns the bytes of memory that it took.
// Chunks.mu is held.
func (m *Chunks) appendFloat(s record.RefSample) (grown int64) {
	a := m.shared.arena
	var c *chunk
	if m.last != 0 {
		c = a.chunk(m.last)
	}
	if c == nil || !c.add(&s) {
		c = m.grow(a, s.T, unitsAfter(c, &s))
		c.add(&s)
		grown = c.bytes()
	}
	m.recordTime(s.T)
	if value.IsStaleNaN(s.V) {
		m.flags.Or(flagStale)
	}
	if s.ST != 0 {
		m.note(kindStart)
	}
	return grown
}

// unitsAfter returns the size of the chunk that follows c, which may be nil, and starts with s. Each chunk is sized for more
// floats than the previous one, so that short series waste little memory and long series have few chunks.
func unitsAfter(c *chunk, s *record.RefSample) uint8 {
	if c == nil || c.isList() || value.IsStaleNaN(s.V) {
		return minUnits
	}
	const growth = 24
	floats := min(int(c.n)+growth, maxFloats)
	if !c.sorted() {
		floats = maxUnsorted
	}
	return uint8(min(max(c.unitsFor(floats), minUnits), maxUnits))
}

// grow adds a chunk for a sample at t.
func (m *Chunks) grow(a *arena, t int64, units uint8) *chunk {
	n, c := a.newChunk(t, units)
	if m.last == 0 {
		m.first, m.oldest, m.newest = n, t, t
	} else {
		last := a.chunk(m.last)
		last.link, c.link = last.link^n, m.last
		if t < m.newest {
			c.flags |= chunkLate
		}
	}
	m.last = n
	return c
}

// appendHistogram is appendFloat for a native histogram.
func (m *Chunks) appendHistogram(h series.Histogram) (grown int64) {
	l := m.histogramList(h.T, &grown)
	if len(l.list) == 0 {
		l.minT, l.maxT, l.sorted = h.T, h.T, true
	} else {
		l.sorted = l.sorted && h.T > l.maxT
		l.minT, l.maxT = min(l.minT, h.T), max(l.maxT, h.T)
	}
	before, from := l.bytes(), len(l.data)
	l.data = h.AppendEncoded(l.data)
	l.list = append(l.list, histogramSample{h.T, h.Start, uint32(from), uint32(len(l.data))})
	m.note(kindHistogram)
	if h.Start != 0 {
		m.note(kindStart)
	}
	m.recordTime(h.T)
	return grown + l.bytes() - before
}

// histogramList returns the list that the next histogram, of a time, belongs to.
func (m *Chunks) histogramList(t int64, grown *int64) *histogramList {
	a, r := m.shared.arena, m.ensureRare()
	if m.last == 0 || !a.chunk(m.last).isList() || len(r.histograms[len(r.histograms)-1].list) == maxHistograms {
		m.grow(a, t, listUnits).base = int64(len(r.histograms))
		r.histograms = append(r.histograms, histogramList{})
		*grown += listUnits*unitBytes + 96
	}
	return &r.histograms[len(r.histograms)-1]
}

func (m *Chunks) ensureRare() *rare {
	if m.rare == nil {
		m.rare = new(rare)
	}
	return m.rare
}

// recordTime is called when a sample has been added to the last chunk. Chunks.mu is held.
func (m *Chunks) recordTime(t int64) {
	switch {
	case t > m.newest:
		m.recordGap(t - m.newest)
		m.newest = t
	case t < m.oldest:
		m.recordGap(m.oldest - t)
		m.oldest = t
	}
	if m.rare != nil && m.rare.index.leaves != nil {
		m.addToIndex(t, m.last)
	}
}

func (m *Chunks) recordGap(millis int64) {
	gap := uint32(min(millis, maxGap))
	for old := m.flags.Load(); old>>gapShift < gap; old = m.flags.Load() {
		if m.flags.CompareAndSwap(old, old&(1<<gapShift-1)|gap<<gapShift) {
			return
		}
	}
}

// seriesBytes is the memory of a Chunks without chunks, with its places in the lists.
const seriesBytes = 96

// BytesPerSeries is the memory of one series with its first chunk.
const BytesPerSeries = seriesBytes + minUnits*unitBytes

func histogramBytes(h series.Histogram) int64 {
	const fixed = 240
	if h.H != nil {
		return fixed + int64(8*(len(h.H.PositiveBuckets)+len(h.H.NegativeBuckets)+len(h.H.PositiveSpans)+len(h.H.NegativeSpans)+len(h.H.CustomValues)))
	}
	return fixed + int64(8*(len(h.FH.PositiveBuckets)+len(h.FH.NegativeBuckets)+len(h.FH.PositiveSpans)+len(h.FH.NegativeSpans)+len(h.FH.CustomValues)))
}
