package head

import (
	"cmp"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/storage/series"
)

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
		if layer == 0 && m.isDuplicate(c, at, s) {
			continue
		}
		more, above := m.merge(layered{series.Histogram{T: s.T, Start: s.ST}, s.V, layer}, c, at)
		grown, next = grown+more, max(next, above)
	}
	return grown + m.indexGrowth(), next, repeated
}

// isDuplicate reports whether a sample is the one that a chunk has at a place, and no other was ever there.
// Chunks.mu is held.
func (m *Chunks) isDuplicate(c *chunk, at int, s *record.RefSample) bool {
	return !c.isList() && c.start(at) == s.ST && (m.rare == nil || len(m.rare.overwrites) == 0) && math.Float64bits(c.value(at)) == math.Float64bits(s.V)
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
		there, new := m.visible(c, at, s.T), layered{value: s.V}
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
	return grown + m.indexGrowth(), next, repeated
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
		return m.add(&s) + m.indexGrowth()
	}
	there := m.visible(c, at, s.T)
	if !series.Replaces(there.isStale(), s.isStale()) || s.Start == there.Start && s.sameValue(&there) {
		return m.indexGrowth()
	}
	return m.replace(s) + m.indexGrowth()
}

// add puts a sample into the chunks, which have one of each time. Chunks.mu is held.
func (m *Chunks) add(s *layered) (grown int64) {
	if s.isFloat() {
		return m.appendFloat(record.RefSample{T: s.T, V: s.value, ST: s.Start})
	}
	return m.appendHistogram(s.Histogram)
}

// merge adds one sample, where search found one of its time or none. For next see MergeFloats.
// Chunks.mu is held.
func (m *Chunks) merge(s layered, c *chunk, at int) (grown int64, next uint16) {
	if c == nil {
		if grown = m.add(&s); s.layer > 0 {
			grown += m.replace(s)
		}
		return grown, 0
	}
	there := m.visible(c, at, s.T)
	if !s.isStale() && !there.isStale() && s.layer <= there.layer && !s.sameValue(&there) {
		next = min(there.layer, MaxLayer) + 1
	}
	if s.compare(&there) > 0 {
		grown = m.replace(s)
	}
	return grown, next
}

// replace lets a sample be seen instead of the one in the chunks. Chunks.mu is held.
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
	if before, again := r.overwrites[s.T]; again {
		grown = -before.bytes()
	} else if r.overwrites == nil {
		r.overwrites = map[int64]layered{}
	}
	r.overwrites[s.T] = s
	return grown + s.bytes()
}

func (s *layered) bytes() int64 {
	if s.isFloat() {
		return layeredBytes
	}
	return layeredBytes + histogramBytes(s.Histogram)
}

// visible returns the sample that is seen at a time, where one is in a chunk. Chunks.mu is held.
func (m *Chunks) visible(c *chunk, at int, t int64) layered {
	if m.rare != nil && len(m.rare.overwrites) > 0 {
		if s, found := m.rare.overwrites[t]; found {
			return s
		}
	}
	return m.sample(c, at, t)
}

// sample returns one of a chunk. Chunks.mu is held.
func (m *Chunks) sample(c *chunk, at int, t int64) layered {
	if c.isList() {
		return layered{Histogram: m.rare.histograms[c.base].at(at)}
	}
	return layered{Histogram: series.Histogram{T: t, Start: c.start(at)}, value: c.value(at)}
}

// replaceIn applies the overwrites to the samples in dst.
func (r *rare) replaceIn(dst *series.Samples) {
	var out series.Samples
	from := 0
	for i, t := range dst.Times {
		s, ok := r.overwrites[t]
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
