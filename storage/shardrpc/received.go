package shardrpc

import (
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// receivedSeries is a read.MemorySeries that decodes its samples straight from the response. It is immutable.
type receivedSeries struct {
	labels   labels.Labels
	identity series.Identity
	first    run
}

// run is a validated run of samples.
type run struct {
	columns        string // The rest of the part, starting at the run's timestamps.
	samples, flags int32
	minT, maxT     int64
	next           *run
}

func (s *receivedSeries) Labels() labels.Labels     { return s.labels }
func (s *receivedSeries) Identity() series.Identity { return s.identity }

// Continuous claims nothing, so the caller reads the timestamps.
func (s *receivedSeries) Continuous(int64) (minT, maxT int64, ok bool) { return 0, 0, false }

func (s *receivedSeries) TimeRange() (minT, maxT int64, ok bool) {
	last := &s.first
	for last.next != nil {
		last = last.next
	}
	return s.first.minT, last.maxT, true
}

func (s *receivedSeries) Holds(minT, maxT int64) bool {
	var samples series.Samples
	s.Read(&samples, minT, maxT)
	return samples.Len() > 0
}

func (s *receivedSeries) Read(dst *series.Samples, minT, maxT int64) {
	dst.Reset()
	var whole series.Samples
	for r := &s.first; r != nil && r.minT <= maxT; r = r.next {
		withinRange := r.minT >= minT && r.maxT <= maxT
		switch {
		case r.maxT < minT:
		case withinRange && r.next == nil && r == &s.first: // Nearly always, and needs no copy.
			r.decode(dst)
		default:
			r.decode(&whole)
			from, to := whole.Range(minT, maxT)
			dst.AppendRange(&whole, from, to)
		}
	}
}

// decode replaces dst with the run's samples.
func (r *run) decode(dst *series.Samples) {
	in, n := partReader{data: r.columns}, int(r.samples)
	dst.Reset()
	dst.Times = slices.Grow(dst.Times, n)[:n]
	in.column(n).decode(dst.Times)
	dst.Values = slices.Grow(dst.Values, n)[:n]
	in.column(n).decode(floatBits(dst.Values))
	if r.flags&flagStarts != 0 {
		dst.Starts = make([]int64, n)
		in.column(n).decode(dst.Starts)
	}
	if r.flags&flagHistograms != 0 {
		dst.Histograms = make([]series.EncodedHistogram, n)
		for i := range dst.Histograms {
			dst.Histograms[i] = series.EncodedHistogram(in.text())
		}
	}
}
