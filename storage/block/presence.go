package block

import (
	"math/bits"

	"herringbone/storage/series"
)

// Presence says when a series has samples, as far as one byte can: mostly enough to tell
// whether it has a current one at some time, without reading them. 0: nothing is known.
//
// The newest value is not in the index, although instant queries could use it: eight bytes a
// series and file would be a quarter of the files of a million series that are flushed often.
type Presence uint8

const (
	// presenceGap are the bits of a number n: consecutive rows are less than 2^(n-1) ms
	// apart. 0: nothing is known.
	presenceGap Presence = 1<<6 - 1
	// staleInside: a row before the last one is a staleness marker.
	staleInside Presence = 1 << 6
	// staleLast: the last row is one.
	staleLast Presence = 1 << 7
)

// presenceOf is that of samples in the order of time, at least one. Nothing is known where
// there are native histograms: queries count them by their size.
func presenceOf(s *series.Samples) Presence {
	if s.Histograms != nil {
		return 0
	}
	gap, last := int64(0), s.Len()-1
	for i := range last {
		gap = max(gap, s.Times[i+1]-s.Times[i])
	}
	p := presenceOfGap(gap)
	for i := range last {
		if s.IsStale(i) {
			p |= staleInside
			break
		}
	}
	if s.IsStale(last) {
		p |= staleLast
	}
	return p
}

func presenceOfGap(gap int64) Presence {
	if gap < 0 {
		return 0 // It overflowed.
	}
	return min(Presence(bits.Len64(uint64(gap)))+1, presenceGap)
}

// Then is that of a series whose rows go on, gap milliseconds after the last one, with
// others.
func (p Presence) Then(gap int64, next Presence) Presence {
	between := presenceOfGap(gap)
	if p == 0 || next == 0 || between == 0 {
		return 0
	}
	all := max(p&presenceGap, next&presenceGap, between) | next&staleLast | (p|next)&staleInside
	if p&staleLast != 0 {
		all |= staleInside
	}
	return all
}

// Continuous reports whether it is known that the series has a current sample at each time
// from its first row to its last, if samples are current for the given milliseconds. Only
// at the time of the last row itself there may be none, see EndsStale.
func (p Presence) Continuous(current int64) bool {
	n := p & presenceGap
	return n > 0 && n < presenceGap && p&staleInside == 0 && int64(1)<<(n-1)-1 <= current
}

// EndsStale reports whether the last row is a staleness marker.
func (p Presence) EndsStale() (stale, known bool) { return p&staleLast != 0, p != 0 }
