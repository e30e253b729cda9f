package head

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"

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

	mu             sync.Mutex // Guards the rest, rare, and what both point to.
	Ref            uint32     // In the log and in Tenant.All. Not guarded: it does not change.
	first, last    uint32     // Chunks; 0: none.
	group          uint8      // That of Known, which is elsewhere in memory. Not guarded either.
	paced          uint8      // For how many times shortChunk floats the next chunk has room, if the pace lasts.
	oldest, newest int64      // Times of samples, if there are any.

	flags atomic.Uint32 // What the tables know of it, as a sampleKind, and the flags below. Not guarded.
}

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
	filter     timeFilter
	free       struct{ after, before int64 } // No sample is after the one time and before the other.
	before     int64                         // If the last chunk is behind: the newest time of those before it.
	latest     map[int64]layered             // By time: what is seen instead of the sample in the chunks.
	index      *chunkIndex
	found      chunkPlace // Of the chunk in which the last long search found a sample; see near.
}

// chunkPlace is a chunk and the one before it, by number.
type chunkPlace struct{ before, chunk uint32 }

// histogramList is a run of histograms with no float between. It has at most longChunk, because it is searched linearly.
type histogramList struct {
	minT, maxT int64
	sorted     bool // Times strictly increase.
	list       []series.Histogram
}

// MetricGroup is that of the series' metric.
func (m *Chunks) MetricGroup() uint64 { return 1 << m.group }

// Labels are those of the series.
func (m *Chunks) Labels() promlabels.Labels { return m.Known.Labels }

// note tells the tables, once, of a kind of sample. Series.mu is held.
func (m *Chunks) note(kind sampleKind) {
	if m.flags.Or(uint32(kind))&uint32(kind) == 0 {
		m.shared.kinds.note(m.Known.Labels.Get(promlabels.MetricName), kind)
	}
}

// chunks calls yield with the series' chunks in the order of arrival, but for the first ones if all
// their samples are before minT. Series.mu is held.
func (m *Chunks) chunks(minT int64) func(yield func(*chunk) bool) {
	return func(yield func(*chunk) bool) {
		a, before, n := m.shared.arena, uint32(0), m.first
		if m.oldest < minT {
			before, n = m.since(minT)
		}
		for n != 0 {
			c := a.chunks.get(n)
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
		c := a.chunks.get(n)
		if before = c.link ^ after; before == 0 || a.isFirst(c, minT) {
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
		c = a.chunks.get(m.last)
	}
	if c == nil || !c.fits(&s) {
		last := c
		if c = m.grow(a, s.T, m.roomFor(last, &s)); c.room > shortChunk {
			c.step = last.step // Only such floats fit.
		}
		grown = chunkBytes(c.room)
	}
	grown += a.appendFloat(c, s) + m.noteTime(s.T)
	if value.IsStaleNaN(s.V) {
		m.flags.Or(flagStale)
	}
	if s.ST != 0 || c.starts != 0 {
		grown += m.putStart(a, c, s.ST)
	}
	return grown
}

// roomFor is for how many floats the chunk after c, which may be nil, has room: for as many as came at the
// same pace as s before, so that little is wasted by short series, and long ones lie in few places.
func (m *Chunks) roomFor(c *chunk, s *record.RefSample) uint8 {
	if c == nil || !c.continues(s) {
		m.paced = 0
		return shortChunk
	}
	m.paced = min(m.paced+c.room/shortChunk, longChunk/shortChunk)
	return m.paced * shortChunk
}

// grow adds a chunk for a sample at t, with room for so many floats.
func (m *Chunks) grow(a *arena, t int64, room uint8) *chunk {
	n, c := a.newChunk(t, room)
	if m.last == 0 {
		m.first, m.oldest, m.newest = n, t, t
	} else {
		last := a.chunks.get(m.last)
		last.link, c.link = last.link^n, m.last
		if c.behind = t < m.newest; c.behind {
			m.ensureRare().before = m.newest
		}
	}
	m.last = n
	return c
}

// putStart keeps the start timestamp of the chunk's last float.
func (m *Chunks) putStart(a *arena, c *chunk, start int64) (grown int64) {
	if c.starts == 0 {
		c.starts, _ = a.newStarts()
		grown = startsBytes
	}
	a.starts.get(c.starts)[c.n-1] = start
	if start != 0 {
		m.note(kindStart)
	}
	return grown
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
	l.list = append(l.list, h)
	m.note(kindHistogram)
	if h.Start != 0 {
		m.note(kindStart)
	}
	return grown + histogramBytes(h) + m.noteTime(h.T)
}

// histogramList returns the list that the next histogram, of a time, belongs to.
func (m *Chunks) histogramList(t int64, grown *int64) *histogramList {
	a, r := m.shared.arena, m.ensureRare()
	if m.last == 0 || !a.chunks.get(m.last).isList() || len(r.histograms[len(r.histograms)-1].list) == longChunk {
		m.grow(a, t, 0).base = int64(len(r.histograms))
		r.histograms = append(r.histograms, histogramList{})
		*grown += chunkBytes(0) + 64
	}
	return &r.histograms[len(r.histograms)-1]
}

func (m *Chunks) ensureRare() *rare {
	if m.rare == nil {
		m.rare = new(rare)
	}
	return m.rare
}

// Read replaces what is in dst by the samples in minT … maxT.
func (m *Chunks) Read(dst *series.Samples, minT, maxT int64) {
	dst.Reset()
	sorted, last := true, int64(math.MinInt64)
	m.mu.Lock()
	for c := range m.chunks(minT) {
		from, to, inOrder := m.span(c)
		if to < from || to < minT || from > maxT {
			continue
		}
		sorted = sorted && inOrder && (from > last || last == math.MinInt64)
		last = max(last, to)
		m.appendTo(dst, c, minT, maxT)
	}
	if m.rare != nil && len(m.rare.latest) > 0 {
		m.rare.replaceIn(dst)
	}
	m.mu.Unlock()
	if !sorted {
		sortSamples(dst)
	}
}

// PrefetchSeries is how many series are best prefetched at once: a core waits for some ten places of memory
// together.
const PrefetchSeries = 16

const (
	// prefetchChunks is how many chunks of a series are prefetched at most: more would drive each other out.
	prefetchChunks = 128

	cacheLine = 64 // Bytes.
)

// PrefetchLabels brings the times and labels of some series into the processor's cache. They lie far from
// each other, so that a reader waits for one after the other; this waits for those of all series at once. The
// sum means nothing: without it, the compiler might leave out reads that nobody uses.
func PrefetchLabels(list []*Chunks) (sum uint64) {
	for _, m := range list {
		if m.Known.Labels.Has(promlabels.MetricName) { // The first label: no other is looked at.
			sum++
		}
	}
	return sum
}

// Prefetch is PrefetchLabels together with the chunks that Read will need of up to PrefetchSeries series.
func Prefetch(list []*Chunks, minT int64) (sum uint64) {
	sum = PrefetchLabels(list)
	var walks [PrefetchSeries]struct {
		*Chunks
		after, at uint32 // Chunks, from the last one back.
	}
	n := 0
	for _, m := range list {
		if m.mu.TryLock() { // It holds several, as others do: to wait for one could be for ever.
			walks[n].Chunks, walks[n].at = m, m.last
			n++
		}
	}
	more := true
	for i := 0; more && i < prefetchChunks; i++ {
		more = false
		for k := range walks[:n] {
			w := &walks[k]
			if w.at == 0 {
				continue
			}
			a := w.shared.arena
			c := a.chunks.get(w.at)
			for values := c.floats(); len(values) > 0; values = values[min(cacheLine/8, len(values)):] {
				sum += math.Float64bits(values[0])
			}
			if w.after, w.at = w.at, c.link^w.after; a.isFirst(c, minT) {
				w.at = 0
			}
			more = more || w.at != 0
		}
	}
	for _, w := range walks[:n] {
		w.mu.Unlock()
	}
	return sum
}

// span returns the times of a chunk's samples, and whether they strictly increase;
// minT is above maxT if it has none. Series.mu is held.
func (m *Chunks) span(c *chunk) (minT, maxT int64, sorted bool) {
	switch {
	case c.isList():
		l := &m.rare.histograms[c.base]
		if len(l.list) == 0 {
			return math.MaxInt64, math.MinInt64, true
		}
		return l.minT, l.maxT, l.sorted
	case c.n == 0:
		return math.MaxInt64, math.MinInt64, true
	}
	return c.minT(), c.maxT(), c.sorted
}

// appendTo adds a chunk's samples in minT … maxT to dst in the order of arrival.
// Chunks.mu is held.
func (m *Chunks) appendTo(dst *series.Samples, c *chunk, minT, maxT int64) {
	if c.isList() {
		for _, h := range m.rare.histograms[c.base].list {
			if h.T >= minT && h.T <= maxT {
				dst.AppendHistogram(h)
			}
		}
		return
	}
	a := m.shared.arena
	plain := c.starts == 0 && dst.Starts == nil && dst.Histograms == nil
	if plain && c.minT() >= minT && c.maxT() <= maxT {
		dst.Times = a.appendTimes(dst.Times, c)
		dst.Values = append(dst.Values, c.floats()...)
		return
	}
	var times [longChunk]int64
	values := c.floats()
	for i, t := range a.appendTimes(times[:0], c) {
		if t < minT || t > maxT {
			continue
		}
		var start int64
		if c.starts != 0 {
			start = a.starts.get(c.starts)[i]
		}
		dst.AppendFloat(t, values[i], start)
	}
}

// Holds reports whether the series has a sample in minT … maxT.
func (m *Chunks) Holds(minT, maxT int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.chunks(minT) {
		from, to, _ := m.span(c)
		if to >= minT && from <= maxT && slices.ContainsFunc(m.times(nil, c), func(t int64) bool { return t >= minT && t <= maxT }) {
			return true
		}
	}
	return false
}

// times appends the times of a chunk's samples. Series.mu is held.
func (m *Chunks) times(times []int64, c *chunk) []int64 {
	if c.isList() {
		for _, h := range m.rare.histograms[c.base].list {
			times = append(times, h.T)
		}
		return times
	}
	return m.shared.arena.appendTimes(times, c)
}

// CountDays calls fn with days and how many samples the series has of them; a day may come several times. Of two
// samples of one time that did not come one after the other, both may be counted.
func (m *Chunks) CountDays(fn func(day int64, n int)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.chunks(math.MinInt64) {
		minT, maxT, _ := m.span(c)
		switch first := series.Day(minT); {
		case minT > maxT:
		case first != series.Day(maxT):
			for _, t := range m.times(nil, c) {
				fn(series.Day(t), 1)
			}
		case c.isList():
			fn(first, len(m.rare.histograms[c.base].list))
		default:
			fn(first, int(c.n))
		}
	}
}

// Meets reports whether the range of the series' times meets minT … maxT.
func (m *Chunks) Meets(minT, maxT int64) bool {
	first, last, ok := m.TimeRange()
	return ok && first <= maxT && last >= minT
}

// TimeRange returns the times of the series' first and last sample; ok is false if
// it has none.
func (m *Chunks) TimeRange() (minT, maxT int64, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.last == 0 {
		return math.MaxInt64, math.MinInt64, false
	}
	return m.oldest, m.newest, true
}

// seriesBytes is the memory of a Series without chunks, with its places in the lists.
const seriesBytes = 96

// BytesPerSeries is the memory of one series with up to 16 samples.
const BytesPerSeries = seriesBytes + headBytes + 8*shortChunk

func histogramBytes(h series.Histogram) int64 {
	const fixed = 240
	if h.H != nil {
		return fixed + int64(8*(len(h.H.PositiveBuckets)+len(h.H.NegativeBuckets)+len(h.H.PositiveSpans)+len(h.H.NegativeSpans)+len(h.H.CustomValues)))
	}
	return fixed + int64(8*(len(h.FH.PositiveBuckets)+len(h.FH.NegativeBuckets)+len(h.FH.PositiveSpans)+len(h.FH.NegativeSpans)+len(h.FH.CustomValues)))
}

// Series of a minute's samples and those of hours both waste little: a sample takes 10 bytes in a full short
// chunk, and 8.5 in a long one.
const (
	shortChunk = 16 // Floats. Every chunk has room for a multiple of it.
	longChunk  = 64
)

// chunk is the head of a piece of one series, in the order of arrival. Its floats follow it in memory; or it
// is a list of histograms that the series keeps beside it. Floats mostly come at a
// steady pace, forwards or backwards in time, so their times are the first one and
// multiples of step; others are offsets from base that the arena keeps, of short chunks only. There is no
// pointer in it, so the collector has nothing to follow.
type chunk struct {
	base      int64  // The earliest time. Of a list: its number in the series.
	maxOffset uint32 // From there to the latest one.
	step      int32
	link      uint32 // The numbers of the series' chunks before and behind it, XORed; 0 is none.
	offsets   uint32 // Where the arena keeps the offsets, 0 while the pace is steady.
	starts    uint32 // Where the arena keeps its start timestamps, 0 while there are none.
	room      uint8  // For how many floats; 0: it is a list of histograms.
	n         uint8  // Floats.
	behind    bool   // Its first sample was not the newest of the series: see Series.at.
	sorted    bool   // Times strictly increase.
}

const (
	headBytes    = 32
	offsetsBytes = shortChunk * 4
	startsBytes  = shortChunk * 8
)

func chunkBytes(room uint8) int64 { return headBytes + 8*int64(room) }

func (c *chunk) isList() bool { return c.room == 0 }

// floats are those of the chunk.
func (c *chunk) floats() []float64 {
	if c.isList() {
		return nil // What follows is not its own, if there is anything.
	}
	return unsafe.Slice((*float64)(unsafe.Add(unsafe.Pointer(c), headBytes)), c.room)[:c.n]
}

func (c *chunk) minT() int64 { return c.base }
func (c *chunk) maxT() int64 { return c.base + int64(c.maxOffset) }

// fits reports whether a float can be appended.
func (c *chunk) fits(s *record.RefSample) bool {
	switch {
	case c.n == c.room: // Also of a list.
		return false
	case c.room > shortChunk:
		return c.keepsPace(s)
	}
	return max(s.T, c.maxT())-min(s.T, c.base) <= math.MaxUint32
}

// keepsPace reports whether a float comes as long after the last one of a chunk as that after the one before.
func (c *chunk) keepsPace(s *record.RefSample) bool {
	return c.offsets == 0 && c.starts == 0 && s.ST == 0 && c.step > 0 && s.T == c.maxT()+int64(c.step)
}

// continues reports whether all floats of a full chunk came at a steady pace, which s keeps.
func (c *chunk) continues(s *record.RefSample) bool {
	return !c.isList() && c.n == c.room && c.keepsPace(s) && int64(c.step)*longChunk <= math.MaxUint32
}

// first is the time of the first float while the pace is steady.
func (c *chunk) first() int64 {
	if c.step < 0 {
		return c.maxT()
	}
	return c.base
}

// begins is the time of a chunk's first float in the order of arrival.
func (a *arena) begins(c *chunk) int64 {
	if c.offsets == 0 {
		return c.first()
	}
	return c.base + int64(a.offsets.get(c.offsets)[0])
}

// isFirst reports whether no chunk before c has samples at minT or later. See Chunks.search.
func (a *arena) isFirst(c *chunk, minT int64) bool {
	return !c.behind && !c.isList() && a.begins(c) < minT
}

// arena hands out chunks by number, from 1. It is the memory of one generation and
// is freed with it.
type arena struct {
	mu      sync.Mutex // Guards the taking of more.
	chunks  pages[chunk]
	offsets pages[[shortChunk]uint32]
	starts  pages[[shortChunk]int64]
}

func (a *arena) newChunk(t int64, room uint8) (n uint32, c *chunk) {
	a.mu.Lock()
	n, c = a.chunks.take(uint32(chunkBytes(room) / headBytes))
	a.mu.Unlock()
	c.base, c.room = t, room
	return n, c
}

func (a *arena) newStarts() (n uint32, starts *[shortChunk]int64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.starts.take(1)
}

// appendFloat adds one that fits, but for its start timestamp, and returns the bytes of memory that
// it took.
func (a *arena) appendFloat(c *chunk, s record.RefSample) (grown int64) {
	c.sorted = c.n == 0 || c.sorted && s.T > c.maxT()
	if step := s.T - c.base; c.n == 1 && step == int64(int32(step)) {
		c.step = int32(step)
	}
	if c.offsets == 0 && s.T != c.first()+int64(c.n)*int64(c.step) {
		a.keepOffsets(c)
		grown = offsetsBytes
	}
	if s.T < c.base {
		a.begin(c, s.T)
	}
	offset := uint32(s.T - c.base)
	c.maxOffset = max(c.maxOffset, offset)
	if c.offsets != 0 {
		a.offsets.get(c.offsets)[c.n] = offset
	}
	c.n++
	c.floats()[c.n-1] = s.V
	return grown
}

// begin makes t, which is before all floats of a chunk, its earliest time.
func (a *arena) begin(c *chunk, t int64) {
	earlier := uint32(c.base - t)
	if c.offsets != 0 {
		for i := range a.offsets.get(c.offsets)[:c.n] {
			a.offsets.get(c.offsets)[i] += earlier
		}
	}
	c.base, c.maxOffset = t, c.maxOffset+earlier
}

// keepOffsets writes down the offsets of a chunk's floats.
func (a *arena) keepOffsets(c *chunk) {
	a.mu.Lock()
	n, offsets := a.offsets.take(1)
	a.mu.Unlock()
	for i := range int64(c.n) {
		offsets[i] = uint32(c.first() + i*int64(c.step) - c.base)
	}
	c.offsets = n
}

// appendTimes adds the times of a chunk's floats to dst.
func (a *arena) appendTimes(dst []int64, c *chunk) []int64 {
	from, n := len(dst), int(c.n)
	dst = slices.Grow(dst, n)[:from+n]
	times := dst[from:]
	if c.offsets == 0 {
		t, step := c.first(), int64(c.step)
		for i := range times {
			times[i] = t
			t += step
		}
		return dst
	}
	for i, o := range a.offsets.get(c.offsets)[:n] {
		times[i] = c.base + int64(o)
	}
	return dst
}

// pages keeps values that never move. get needs no lock.
type pages[T any] struct {
	list atomic.Pointer[[]*[pageLen]T]
	used uint32
}

const pageLen = 1024

// take returns the first of some values that lie side by side, at most pageLen, and its number, from 1. The next
// ones have the next numbers. Callers take turns.
func (p *pages[T]) take(count uint32) (n uint32, v *T) {
	if left := -p.used % pageLen; left < count {
		var list []*[pageLen]T
		if old := p.list.Load(); old != nil {
			list = *old
		}
		list = append(list, new([pageLen]T)) // Readers of a shorter list never see the new element.
		p.list.Store(&list)
		p.used += left
	}
	n = p.used + 1
	p.used += count
	return n, p.get(n)
}

// get does not index the page: Go would first read its beginning, to see that it is there, and wait for another
// place of memory.
func (p *pages[T]) get(n uint32) *T {
	page := (*p.list.Load())[(n-1)/pageLen]
	return (*T)(unsafe.Add(unsafe.Pointer(page), uintptr((n-1)%pageLen)*unsafe.Sizeof(page[0])))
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

// noteTime is called when a sample was put into the last chunk. It returns the bytes of memory that
// filter and index take for it, if there are any. Series.mu is held.
func (m *Chunks) noteTime(t int64) (grown int64) {
	switch {
	case t > m.newest:
		m.noteGap(t - m.newest)
		m.newest = t
	case t < m.oldest:
		m.noteGap(m.oldest - t)
		r := m.ensureRare()
		r.free.after, r.free.before = t, m.oldest
		m.oldest = t
	case m.rare != nil && t > m.rare.free.after && t < m.rare.free.before:
		m.rare.free.after = t
	}
	if m.rare == nil {
		return 0
	}
	if grown = m.filterTime(t); !m.rare.index.made() {
		return grown
	}
	x := m.rare.index
	x.chunks[t] = m.last
	grown += int64(len(x.chunks)-x.counted) * chunkIndexBytes
	x.counted = len(x.chunks)
	return grown
}

func (m *Chunks) noteGap(millis int64) {
	gap := uint32(min(millis, maxGap))
	for old := m.flags.Load(); old>>gapShift < gap; old = m.flags.Load() {
		if m.flags.CompareAndSwap(old, old&(1<<gapShift-1)|gap<<gapShift) {
			return
		}
	}
}

// Continuous returns the times of the first and the last sample, if between them there is always one
// that is at most so many milliseconds old, and all are floats and no staleness markers.
func (m *Chunks) Continuous(millis int64) (minT, maxT int64, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	flags := m.flags.Load()
	gap := flags >> gapShift
	return m.oldest, m.newest, m.last != 0 && flags&(flagStale|uint32(kindHistogram)) == 0 && gap < maxGap && int64(gap) <= millis
}

// Several nodes can keep the same generation, and each gets the samples in another order.
// So not the order of arrival decides which of two samples at one time was written
// later, but their layers: whoever writes a value where there is another one is told the
// next layer, and writes it again there. Of one layer the greater value is taken, on every
// node: the two were written at the same time.
//
// Only the sample that is seen is kept of a time, however often it is written to.

// MaxLayer is the highest layer that samples are written in. What is to replace one of it
// must be written in a later generation. Logs and other nodes may have higher ones.
const MaxLayer = math.MaxInt16

// layered is a sample with its layer.
type layered struct {
	series.Histogram // Of a float only its times are set.
	value            float64
	layer            uint16
}

// layeredBytes is the memory of one in a map.
const layeredBytes = 96

func (s *layered) isFloat() bool { return s.H == nil && s.FH == nil }

func (s *layered) isStale() bool {
	switch {
	case s.H != nil:
		return value.IsStaleNaN(s.H.Sum)
	case s.FH != nil:
		return value.IsStaleNaN(s.FH.Sum)
	}
	return value.IsStaleNaN(s.value)
}

// sameValue reports whether two samples are the same but for their layers and start timestamps.
func (s *layered) sameValue(o *layered) bool {
	switch {
	case s.isFloat() || o.isFloat():
		return s.isFloat() && o.isFloat() && math.Float64bits(s.value) == math.Float64bits(o.value)
	case s.H != nil || o.H != nil:
		return s.H != nil && o.H != nil && s.H.Equals(o.H)
	}
	return s.FH.Equals(o.FH)
}

// compare is below 0 if o is seen where both are written. It orders all samples of a time, so
// that nodes agree whatever came first. A staleness marker replaces nothing but others.
func (s *layered) compare(o *layered) int {
	if s.isStale() != o.isStale() {
		if s.isStale() {
			return -1
		}
		return 1
	}
	if s.layer != o.layer {
		return cmp.Compare(s.layer, o.layer)
	}
	switch {
	case s.sameValue(o):
		return cmp.Compare(s.Start, o.Start)
	case s.isFloat() && o.isFloat():
		return cmp.Compare(math.Float64bits(s.value), math.Float64bits(o.value))
	case s.isFloat():
		return -1
	case o.isFloat():
		return 1
	}
	return slices.Compare(s.text(), o.text())
}

// text says all that a histogram is.
func (s *layered) text() []string {
	if s.H != nil {
		return []string{s.H.ToFloat(nil).String(), s.H.String()}
	}
	return []string{s.FH.String()}
}

// MergeFloats adds samples, in any order, and returns the bytes of memory that it took. Their
// references do not matter.
// next is 0 unless one of them replaces another value, which is in the same layer or a
// higher one: then it is the layer in which the samples must be written again, by whoever
// wants them to be seen. If it is above MaxLayer, only a later generation will do.
// repeated reports whether the series already had a sample at one of the timestamps.
func (m *Chunks) MergeFloats(samples []record.RefSample, layer uint16) (grown int64, next uint16, repeated bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range samples {
		s := &samples[i]
		c, at := m.search(s.T)
		if layer == 0 && c == nil {
			grown += m.appendFloat(*s)
			continue
		}
		repeated = repeated || c != nil
		if layer == 0 && m.repeats(c, at, s) {
			continue
		}
		more, above := m.merge(layered{series.Histogram{T: s.T, Start: s.ST}, s.V, layer}, c, at)
		grown, next = grown+more, max(next, above)
	}
	return grown, next, repeated
}

// repeats reports whether a sample is the one that a chunk has at a place, and no other was ever there.
// Series.mu is held.
func (m *Chunks) repeats(c *chunk, at int, s *record.RefSample) bool {
	return !c.isList() && c.starts == 0 && s.ST == 0 && (m.rare == nil || len(m.rare.latest) == 0) && math.Float64bits(c.floats()[at]) == math.Float64bits(s.V)
}

// Above returns the layer in which all of the samples are seen instead of others, 0 if there is none:
// because one of them replaces nothing, or only a later generation will do.
func (m *Chunks) Above(samples []record.RefSample) (layer uint16) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, s := range samples {
		c, at := m.search(s.T)
		if c == nil {
			return 0
		}
		there, new := m.seen(c, at, s.T), layered{value: s.V}
		if there.layer >= MaxLayer || there.isStale() || new.isStale() || there.sameValue(&new) {
			return 0
		}
		layer = max(layer, there.layer+1)
	}
	return layer
}

// MergeHistograms is MergeFloats for native histograms.
func (m *Chunks) MergeHistograms(histograms []series.Histogram, layer uint16) (grown int64, next uint16, repeated bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, h := range histograms {
		c, at := m.search(h.T)
		repeated = repeated || c != nil
		more, above := m.merge(layered{h, 0, layer}, c, at)
		grown, next = grown+more, max(next, above)
	}
	return grown, next, repeated
}

// MergeLast adds a sample that was written after all that are there, and returns the bytes of memory
// that it took. Logs of released versions that only one node has are in this order, and have no
// layers. The value is that of a float, which has no histogram.
func (m *Chunks) MergeLast(h series.Histogram, value float64) (grown int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	s := layered{h, value, 0}
	c, at := m.search(s.T)
	if c == nil {
		return m.add(&s)
	}
	there := m.seen(c, at, s.T)
	if !series.Replaces(there.isStale(), s.isStale()) || s.Start == there.Start && s.sameValue(&there) {
		return 0
	}
	return m.replace(s)
}

// add puts a sample into the chunks, which have one of each time. Series.mu is held.
func (m *Chunks) add(s *layered) (grown int64) {
	if s.isFloat() {
		return m.appendFloat(record.RefSample{T: s.T, V: s.value, ST: s.Start})
	}
	return m.appendHistogram(s.Histogram)
}

// merge adds one sample, where search found one of its time or none. For next see MergeFloats.
// Series.mu is held.
func (m *Chunks) merge(s layered, c *chunk, at int) (grown int64, next uint16) {
	if c == nil {
		if grown = m.add(&s); s.layer > 0 {
			grown += m.replace(s)
		}
		return grown, 0
	}
	there := m.seen(c, at, s.T)
	if !s.isStale() && !there.isStale() && s.layer <= there.layer && !s.sameValue(&there) {
		next = min(there.layer, MaxLayer) + 1
	}
	if s.compare(&there) > 0 {
		grown = m.replace(s)
	}
	return grown, next
}

// replace lets a sample be seen instead of the one in the chunks. Series.mu is held.
func (m *Chunks) replace(s layered) (grown int64) {
	if s.isStale() {
		m.flags.Or(flagStale)
	}
	if !s.isFloat() {
		m.note(kindHistogram)
	}
	if s.Start != 0 {
		m.note(kindStart)
	}
	r := m.ensureRare()
	if before, again := r.latest[s.T]; again {
		grown = -before.bytes()
	} else if r.latest == nil {
		r.latest = map[int64]layered{}
	}
	r.latest[s.T] = s
	return grown + s.bytes()
}

func (s *layered) bytes() int64 {
	if s.isFloat() {
		return layeredBytes
	}
	return layeredBytes + histogramBytes(s.Histogram)
}

// isNew reports whether there is no sample at t; false if that is not known at once.
// Chunks.mu is held.
func (m *Chunks) isNew(t int64) bool {
	return m.last == 0 || t > m.newest || t < m.oldest || m.rare != nil && t > m.rare.free.after && t < m.rare.free.before
}

// seen returns the sample that is seen at a time, where one is in a chunk. Series.mu is held.
func (m *Chunks) seen(c *chunk, at int, t int64) layered {
	if m.rare != nil && len(m.rare.latest) > 0 {
		if s, found := m.rare.latest[t]; found {
			return s
		}
	}
	return m.sample(c, at, t)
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

// sample returns one of a chunk. Series.mu is held.
func (m *Chunks) sample(c *chunk, at int, t int64) layered {
	if c.isList() {
		return layered{Histogram: m.rare.histograms[c.base].list[at]}
	}
	s := layered{Histogram: series.Histogram{T: t}, value: c.floats()[at]}
	if c.starts != 0 {
		s.Start = m.shared.arena.starts.get(c.starts)[at]
	}
	return s
}

// replaceIn puts those of the latest samples into dst that others of their times are in.
func (r *rare) replaceIn(dst *series.Samples) {
	var out series.Samples
	from := 0
	for i, t := range dst.Times {
		s, ok := r.latest[t]
		if !ok {
			continue
		}
		out.AppendRange(dst, from, i)
		if from = i + 1; s.isFloat() {
			out.AppendFloat(t, s.value, s.Start)
		} else {
			out.AppendHistogram(s.Histogram)
		}
	}
	if from > 0 {
		out.AppendRange(dst, from, dst.Len())
		*dst = out
	}
}

// sortSamples puts samples that came in any order into time order.
func sortSamples(s *series.Samples) {
	if s.Starts == nil && s.Histograms == nil && sortNearly(s.Times, s.Values) {
		return
	}
	order := make([]int, s.Len())
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(s.Times[a], s.Times[b]) })
	var out series.Samples
	for from, i := 0, 1; i <= len(order); i++ {
		if i == len(order) || order[i] != order[i-1]+1 {
			out.AppendRange(s, order[from], order[i-1]+1)
			from = i
		}
	}
	*s = out
}

// mostMoves is by how many places sortNearly moves a sample, on average: more take longer than
// to sort them in another way.
const mostMoves = 8

// sortNearly sorts samples of which some came a little late, as those of senders that write at the same
// time do. done is false if that takes too long.
func sortNearly(times []int64, values []float64) (done bool) {
	values = values[:len(times)]
	left := mostMoves * len(times)
	for i := 1; i < len(times); i++ {
		t, v, at := times[i], values[i], i
		for ; at > 0 && times[at-1] > t; at-- {
			times[at], values[at] = times[at-1], values[at-1]
		}
		times[at], values[at] = t, v
		if left -= i - at; left < 0 {
			return false
		}
	}
	return true
}
