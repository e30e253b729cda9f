package head

import (
	"sync/atomic"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// Series is one known series. Its labels, ID and identity never change.
type Series struct {
	Labels promlabels.Labels
	ID     uint64 // In its tenant; greater than those of series that came before.

	own Alias // That of the key which series.AppendKey makes of the labels.

	// The fields below are packed, so that a Series fits in the allocator's size class of 80 bytes.

	traits atomic.Uint32 // The group of its metric (see MetricGroup), and the flags below.
	rank   atomic.Uint32 // Its place in Index.Ordered, from 1; 0: it has none yet.

	// holders is how many generations hold samples of the series, or left.
	holders atomic.Int32
	silent  atomic.Uint32 // When its last sample came, as far as released holders know; Unix seconds.

	writer atomic.Pointer[stretch] // See writers.go.
}

// The flags of Series.traits.
const (
	traitExempt  = 1 << (iota + 8) // See Index.Exempt. It changes under Index.mu.
	traitHistory                   // See imported.go.
)

func (s *Series) isExempt() bool { return s.traits.Load()&traitExempt != 0 }

// MetricGroup puts metrics into 64 groups and returns the one of a name as a bit.
func MetricGroup(name string) uint64 { return 1 << metricGroup(name) }

func metricGroup(name string) uint8 { return uint8(series.Bucket(name, 64)) }

// left is the value of holders once the series has left the registry.
const left = -1

// Identity is that of the series, see series.Identity.
func (s *Series) Identity() identity { return s.own.id }

// Hold counts one more holder. It is false if the series has left the registry:
// then its labels must be resolved again.
func (s *Series) Hold() bool {
	for {
		n := s.holders.Load()
		if n == left {
			return false
		}
		if s.holders.CompareAndSwap(n, n+1) {
			return true
		}
	}
}

// Release counts one holder less. heard is when the holder last had a sample of the
// series, in Unix seconds.
func (s *Series) Release(heard int64) {
	s.silent.Store(uint32(max(heard, int64(s.silent.Load()))))
	s.holders.Add(-1)
}

// Left reports whether the series has left the registry.
func (s *Series) Left() bool { return s.holders.Load() == left }

// leave makes a series that nothing holds leave, if it was silent at least since
// before.
func (s *Series) leave(before int64) bool {
	return int64(s.silent.Load()) <= before && s.holders.CompareAndSwap(0, left)
}

// Alias is one key of a series: its labels in the order that a sender wrote them.
type Alias struct {
	id     identity
	series *Series

	// follower is the alias that came after this one in an earlier batch. Senders
	// repeat their order, so it is nearly always the right guess, and the map need not
	// be asked.
	follower atomic.Pointer[Alias]
}

// Series returns the series that the alias is of.
func (a *Alias) Series() *Series { return a.series }

// identity is what tells two keys apart.
type identity = series.Identity

// canonical returns the key of labels in their own order, written to scratch.
func canonical(scratch []byte, ls promlabels.Labels) []byte {
	return series.AppendKey(scratch[:0], ls)
}
