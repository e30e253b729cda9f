package series

import (
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/value"
)

// Samples are samples of one series as columns of equal length. Starts and
// Histograms are nil when no sample has one. Where Histograms[i] is not empty,
// Values[i] means nothing and is 0.
type Samples struct {
	Times      []int64
	Values     []float64
	Starts     []int64 // 0 is unknown.
	Histograms []EncodedHistogram
}

// Len is the number of samples.
func (s *Samples) Len() int { return len(s.Times) }

// Reset empties s and keeps its memory.
func (s *Samples) Reset() {
	clear(s.Histograms)
	s.Times, s.Values = s.Times[:0], s.Values[:0]
	s.Starts, s.Histograms = nil, nil
}

// AppendFloat adds a float sample. start is 0 if unknown.
func (s *Samples) AppendFloat(t int64, v float64, start int64) {
	s.Times = append(s.Times, t)
	s.Values = append(s.Values, v)
	if s.Histograms != nil {
		s.Histograms = append(s.Histograms, "")
	}
	s.appendStart(start)
}

// AppendHistogram adds a native-histogram sample.
func (s *Samples) AppendHistogram(h Histogram) { s.AppendEncoded(h.T, EncodeHistogram(&h), h.Start) }

// AppendEncoded adds a native histogram that is already encoded. start is 0 if unknown.
func (s *Samples) AppendEncoded(t int64, h EncodedHistogram, start int64) {
	if s.Histograms == nil {
		s.Histograms = make([]EncodedHistogram, len(s.Times), len(s.Times)+16)
	}
	s.Times = append(s.Times, t)
	s.Values = append(s.Values, 0)
	s.Histograms = append(s.Histograms, h)
	s.appendStart(start)
}

func (s *Samples) appendStart(start int64) {
	switch {
	case s.Starts != nil:
		s.Starts = append(s.Starts, start)
	case start != 0:
		s.Starts = append(make([]int64, len(s.Times)-1, len(s.Times)+16), start)
	}
}

// AppendRange adds the samples from up to, not including, to of o.
func (s *Samples) AppendRange(o *Samples, from, to int) {
	s.Starts = appendOptional(s.Starts, s.Len(), o.Starts, from, to)
	s.Histograms = appendOptional(s.Histograms, s.Len(), o.Histograms, from, to)
	s.Times = append(s.Times, o.Times[from:to]...)
	s.Values = append(s.Values, o.Values[from:to]...)
}

// appendOptional appends src[from:to] to a column with the given number of rows. A nil column stands for zero values,
// and dst stays nil as long as it has no others.
func appendOptional[T comparable](dst []T, rows int, src []T, from, to int) []T {
	var zero T
	switch {
	case dst != nil && src != nil:
		return append(dst, src[from:to]...)
	case dst != nil:
		return append(dst, make([]T, to-from)...)
	case src != nil && slices.ContainsFunc(src[from:to], func(v T) bool { return v != zero }):
		return append(make([]T, rows, rows+to-from), src[from:to]...)
	}
	return nil
}

// IsHistogram reports whether sample i is a native histogram.
func (s *Samples) IsHistogram(i int) bool { return s.Histograms != nil && s.Histograms[i] != "" }

// HistogramAt decodes sample i into new memory. It returns nil if the sample is a float.
func (s *Samples) HistogramAt(i int) *Histogram {
	if !s.IsHistogram(i) {
		return nil
	}
	h := s.Histograms[i].Decode()
	h.T, h.Start = s.Times[i], s.StartAt(i)
	return &h
}

// HistogramBytes returns the memory of s.Histograms.
func (s *Samples) HistogramBytes() (n int64) {
	const headerBytes = 16
	for _, h := range s.Histograms {
		n += headerBytes + int64(len(h))
	}
	return n
}

// StartAt returns the start timestamp of sample i, 0 if unknown.
func (s *Samples) StartAt(i int) int64 {
	if s.Starts == nil {
		return 0
	}
	return s.Starts[i]
}

// IsStale reports whether sample i is a staleness marker.
func (s *Samples) IsStale(i int) bool {
	v := s.Values[i]
	if s.IsHistogram(i) {
		_, v = s.Histograms[i].CountAndSum()
	}
	return value.IsStaleNaN(v)
}

// Range returns the indexes [from, to) of the samples in minT … maxT.
func (s *Samples) Range(minT, maxT int64) (from, to int) { return Between(s.Times, minT, maxT) }

// Between returns the indexes [from, to) of those of sorted times that are in minT …
// maxT, both included.
func Between(times []int64, minT, maxT int64) (from, to int) {
	from, _ = slices.BinarySearch(times, minT)
	if maxT == math.MaxInt64 {
		return from, len(times)
	}
	to, _ = slices.BinarySearch(times[from:], maxT+1)
	return from, from + to
}

// Cut removes the samples in minT … maxT, both included, from s and returns how
// many that were. It works in place, keeps the columns aligned, and drops a
// column of which no sample is left that needs it. Samples are in time order.
func Cut(s *Samples, minT, maxT int64) int {
	from, to := s.Range(minT, maxT)
	if from == to {
		return 0
	}
	s.Times = slices.Delete(s.Times, from, to)
	s.Values = slices.Delete(s.Values, from, to)
	if s.Starts != nil {
		s.Starts = slices.Delete(s.Starts, from, to)
		if !slices.ContainsFunc(s.Starts, func(start int64) bool { return start != 0 }) {
			s.Starts = nil
		}
	}
	if s.Histograms != nil {
		s.Histograms = slices.Delete(s.Histograms, from, to)
		if !slices.ContainsFunc(s.Histograms, func(h EncodedHistogram) bool { return h != "" }) {
			s.Histograms = nil
		}
	}
	return to - from
}

// Replaces is the rule for duplicates, two samples of one series at one time:
// the later written one wins, except that a staleness marker never replaces a
// real value (and any real value replaces a marker).
//
// Laws: of several samples, written in a given order, the winner is the last
// real value, or the last marker if there is no real value, however the
// comparison is grouped. The SQL view states the same rule as text.
func Replaces(earlierStale, laterStale bool) bool {
	return earlierStale || !laterStale
}

// Merge replaces what is in dst by the union of parts, which are each in time
// order without duplicates and come oldest written first. It applies Replaces.
// Parts that do not overlap are copied whole. dst must not share memory with a
// part.
func Merge(dst *Samples, parts ...*Samples) {
	dst.Reset()
	appendMerged(dst, nonEmpty(parts))
}

// MergeInto is Merge with the samples of dst as the oldest written part. It does not move those that precede all other parts.
func MergeInto(dst *Samples, parts ...*Samples) {
	parts = nonEmpty(parts)
	earliest := int64(math.MaxInt64)
	for _, p := range parts {
		earliest = min(earliest, p.Times[0])
	}
	if from, to := dst.Range(earliest, math.MaxInt64); from < to {
		overlap := &Samples{}
		overlap.AppendRange(dst, from, to)
		Cut(dst, earliest, math.MaxInt64)
		parts = slices.Insert(parts, 0, overlap)
	}
	appendMerged(dst, parts)
}

// appendMerged appends the union of parts, which come from nonEmpty.
func appendMerged(dst *Samples, parts []*Samples) {
	for len(parts) > 1 {
		first, limit, alone := lead(parts)
		p := parts[first]
		if !alone {
			parts = mergeStep(dst, parts)
			continue
		}
		_, to := p.Range(p.Times[0], limit-1)
		dst.AppendRange(p, 0, to)
		parts = advance(parts, first, to)
	}
	if len(parts) == 1 {
		dst.AppendRange(parts[0], 0, parts[0].Len())
	}
}

func nonEmpty(parts []*Samples) []*Samples {
	live := make([]*Samples, 0, len(parts))
	for _, p := range parts {
		if p.Len() > 0 {
			view := *p // advance moves the view, not the caller's columns.
			live = append(live, &view)
		}
	}
	return live
}

// lead finds the part that starts first and the earliest start of the others.
// alone: the leading part has samples before that.
func lead(parts []*Samples) (first int, limit int64, alone bool) {
	for i := range parts {
		if parts[i].Times[0] < parts[first].Times[0] {
			first = i
		}
	}
	limit = int64(1<<63 - 1)
	for i := range parts {
		if i != first {
			limit = min(limit, parts[i].Times[0])
		}
	}
	return first, limit, parts[first].Times[0] < limit
}

// mergeStep appends the winner of the samples at the earliest time.
func mergeStep(dst *Samples, parts []*Samples) []*Samples {
	first, _, _ := lead(parts)
	t := parts[first].Times[0]
	winner := -1
	for i := range parts {
		if parts[i].Times[0] != t {
			continue
		}
		if winner < 0 || Replaces(parts[winner].IsStale(0), parts[i].IsStale(0)) {
			winner = i
		}
	}
	dst.AppendRange(parts[winner], 0, 1)
	for i := len(parts) - 1; i >= 0; i-- {
		if parts[i].Times[0] == t {
			parts = advance(parts, i, 1)
		}
	}
	return parts
}

// advance drops the first n samples of part i, and the part when it is empty.
func advance(parts []*Samples, i, n int) []*Samples {
	p := parts[i]
	if n == p.Len() {
		return append(parts[:i], parts[i+1:]...)
	}
	p.Times, p.Values = p.Times[n:], p.Values[n:]
	if p.Starts != nil {
		p.Starts = p.Starts[n:]
	}
	if p.Histograms != nil {
		p.Histograms = p.Histograms[n:]
	}
	return parts
}
