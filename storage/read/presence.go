package read

import (
	"math"

	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/block"
	"herringbone/storage/series"
)

// readPresence is Read for a query to which only presence matters, see series.Query. It
// reads no file. ok is false if indexes do not prove when the series has samples.
//
// The places of the series must follow each other in time: a staleness marker of one would
// hide older samples of another.
func (f *foundSeries) readPresence(dst *series.Samples) (ok bool) {
	if first := f.hits[0].memory; first != nil {
		if _, _, ok := first.Continuous(f.set.query.Presence); !ok {
			return false // Files come first: there are none.
		}
	}
	dst.Reset()
	for i := range f.hits {
		h, before := &f.hits[i], dst.Len()
		if h.memory != nil {
			f.set.appendMemory(h, dst)
		} else if ref := h.ref(); f.set.proves(f.set.scans[h.order], h.entry, &ref) {
			f.set.appendPresence(&ref, dst)
		} else {
			return false
		}
		if before > 0 && before < dst.Len() && dst.Times[before] <= dst.Times[before-1] {
			return false
		}
	}
	return true
}

func (s *seriesSet) appendMemory(h *hit, dst *series.Samples) {
	if minT, maxT, ok := h.memory.Continuous(s.query.Presence); ok {
		first, last := s.within(minT, maxT)
		s.appendCurrent(first, last, dst)
		dst.AppendFloat(last, 0, 0)
		return
	}
	part := samplesPool.Get().(*series.Samples)
	defer samplesPool.Put(part)
	h.memory.Read(part, s.query.MinT, s.query.MaxT)
	dst.AppendRange(part, 0, part.Len())
}

// proves reports whether the index of a file tells when a series has current samples.
func (s *seriesSet) proves(f *fileScan, e block.Entry, ref *block.Ref) bool {
	if f.open.Reader == nil {
		return false // It is of aggregates.
	}
	if first, last := s.within(ref.MinT, ref.MaxT); f.maskOf(e).Meets(first, last) {
		return false
	}
	_, known := ref.Presence.EndsStale()
	return known && s.asksForEnd(ref) || ref.Presence.Continuous(s.query.Presence)
}

// asksForEnd reports whether nothing but the last row of a series in a file matters: there is
// one time to look at, which is not before it.
func (s *seriesSet) asksForEnd(ref *block.Ref) bool {
	return s.query.MaxT-s.query.MinT < s.query.Presence && s.query.MaxT >= ref.MaxT
}

// appendPresence adds samples to dst that stand for those of a series in a file, see
// proves: each is current until the next one, and the last one is a staleness marker if that
// of the series is.
func (s *seriesSet) appendPresence(ref *block.Ref, dst *series.Samples) {
	first, last := s.within(ref.MinT, ref.MaxT)
	if s.asksForEnd(ref) {
		first = last
	}
	s.appendCurrent(first, last, dst)
	if stale, _ := ref.Presence.EndsStale(); stale && last == ref.MaxT {
		dst.AppendFloat(last, staleValue, 0)
		return
	}
	dst.AppendFloat(last, 0, 0)
}

// appendCurrent adds samples of which one is current at all times from first until before last.
func (s *seriesSet) appendCurrent(first, last int64, dst *series.Samples) {
	for t := first; t < last; t += s.query.Presence {
		dst.AppendFloat(t, 0, 0)
	}
}

var staleValue = math.Float64frombits(value.StaleNaN)

// unproven returns the series of a file whose samples must be read, as far as the file
// alone tells.
func (s *seriesSet) unproven(f *fileScan) []block.Entry {
	if s.query.Presence == 0 {
		return f.found
	}
	var left []block.Entry
	for _, e := range f.found {
		if ref := e.Ref(); !s.proves(f, e, &ref) {
			left = append(left, e)
		}
	}
	return left
}
