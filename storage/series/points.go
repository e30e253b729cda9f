package series

import (
	"encoding/binary"
	"slices"
	"time"
)

// This file has what the store and the write pipeline share about entries with a CheckedPoint.

// ExactStart is set in the CheckedPoint of a sender that never varies the start timestamp of a series.
const ExactStart uint32 = 1 << 31

// FirstTimes returns the start and the timestamp of the entry's first sample or histogram, or zeros if it has none. The lists
// begin with the entry's own.
func (e *Entry) FirstTimes(samples []Sample, histograms []Histogram) (start, t int64) {
	switch {
	case e.Samples > 0:
		return samples[0].Start, samples[0].T
	case e.Histograms > 0:
		return histograms[0].Start, histograms[0].T
	}
	return 0, 0
}

// HashPoint returns a hash of an entry's key and its FirstTimes that is the same on all nodes.
func HashPoint(key []byte, start, t int64) uint64 {
	var fields [24]byte
	binary.LittleEndian.PutUint64(fields[0:], HashKey(key))
	binary.LittleEndian.PutUint64(fields[8:], uint64(start))
	binary.LittleEndian.PutUint64(fields[16:], uint64(t))
	return HashKey(fields[:])
}

// FindPoints reports for each entry whether it has a CheckedPoint and its HashPoint is in a list. It sorts the list.
func (b *Batch) FindPoints(hashes []uint64) []bool {
	slices.Sort(hashes)
	listed := make([]bool, len(b.Entries))
	samples, histograms := b.Samples, b.Histograms
	for i := range b.Entries {
		e := &b.Entries[i]
		if e.CheckedPoint != 0 {
			start, t := e.FirstTimes(samples, histograms)
			_, listed[i] = slices.BinarySearch(hashes, HashPoint(e.Key, start, t))
		}
		samples, histograms = samples[e.Samples:], histograms[e.Histograms:]
	}
	return listed
}

// StartLabel marks the series to which the points of one process are diverted. Its value is stored data.
const StartLabel = "otel_start"

// EarlySuffix ends the value of StartLabel for Written.EarlyPoints. ParseStartLabel does not accept such a value.
const EarlySuffix = "-early"

const startLabelLayout = "2006-01-02T15:04:05.000Z"

// FormatStartLabel returns the value of StartLabel for a start timestamp.
func FormatStartLabel(start int64) string {
	return time.UnixMilli(start).UTC().Format(startLabelLayout)
}

// ParseStartLabel is the inverse of FormatStartLabel.
func ParseStartLabel(value string) (start int64, ok bool) {
	if value == "" {
		return 0, false
	}
	t, err := time.Parse(startLabelLayout, value)
	return t.UnixMilli(), err == nil
}
