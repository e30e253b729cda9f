package head

import (
	"cmp"
	"math"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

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
	if m.rare != nil && len(m.rare.overwrites) > 0 {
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
			c := a.chunk(w.at)
			for words := c.words(); len(words) > 0; words = words[:max(0, len(words)-cacheLine/8)] {
				sum += words[len(words)-1]
			}
			if w.after, w.at = w.at, c.link^w.after; c.startsBefore(minT) {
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
// minT is above maxT if it has none. Chunks.mu is held.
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
	return c.minT(), c.maxT(), c.sorted()
}

// appendTo adds a chunk's samples in minT … maxT to dst in the order of arrival.
// Chunks.mu is held.
func (m *Chunks) appendTo(dst *series.Samples, c *chunk, minT, maxT int64) {
	if c.isList() {
		m.rare.histograms[c.base].appendTo(dst, minT, maxT)
		return
	}
	from, to := 0, int(c.n)
	if c.sorted() {
		from, to = c.before(minT), c.before(min(maxT, c.maxT())+1)
	}
	if from >= to {
		return
	}
	plain := !c.hasStarts() && dst.Starts == nil && dst.Histograms == nil
	if plain && (c.sorted() || c.minT() >= minT && c.maxT() <= maxT) {
		dst.Times, dst.Values = c.appendTimes(dst.Times, from, to), c.appendValues(dst.Values, from, to)
		return
	}
	var times, starts [maxFloats]int64
	if c.hasStarts() {
		c.read(starts[:to-from], startColumn, from)
	}
	values := c.appendValues(make([]float64, 0, maxFloats), from, to)
	for i, t := range c.appendTimes(times[:0], from, to) {
		if t >= minT && t <= maxT {
			dst.AppendFloat(t, values[i], starts[i])
		}
	}
}

// Holds reports whether the series has a sample in minT … maxT.
func (m *Chunks) Holds(minT, maxT int64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for c := range m.chunks(minT) {
		from, to, _ := m.span(c)
		if to >= minT && from <= maxT && minT <= maxT && (from >= minT || m.nextTime(c, minT-1) <= maxT) {
			return true
		}
	}
	return false
}

// times appends the times of a chunk's samples. Chunks.mu is held.
func (m *Chunks) times(times []int64, c *chunk) []int64 {
	if c.isList() {
		for _, h := range m.rare.histograms[c.base].list {
			times = append(times, h.T)
		}
		return times
	}
	return c.appendTimes(times, 0, int(c.n))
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

// Continuous returns the times of the first and the last sample, if between them there is always one
// that is at most so many milliseconds old, and all are floats and no staleness markers.
func (m *Chunks) Continuous(millis int64) (minT, maxT int64, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	flags := m.flags.Load()
	gap := flags >> gapShift
	return m.oldest, m.newest, m.last != 0 && flags&(flagStale|uint32(kindHistogram)) == 0 && gap < maxGap && int64(gap) <= millis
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

// maxMoves is by how many places sortNearly moves a sample, on average: more take longer than
// to sort them in another way.
const maxMoves = 8

// sortNearly sorts samples of which some came a little late, as those of senders that write at the same
// time do. done is false if that takes too long.
func sortNearly(times []int64, values []float64) (done bool) {
	values = values[:len(times)]
	left := maxMoves * len(times)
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
