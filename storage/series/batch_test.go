package series

import (
	"slices"
	"testing"
)

// Parts have all of a batch in its order, and each entry whole.
func TestParts(t *testing.T) {
	b := &Batch{}
	for i := range 50 {
		e := Entry{Key: []byte{byte(i)}, Samples: int32(i % 4), Histograms: int32(i % 3), Exemplars: int32(i % 2)}
		b.Entries = append(b.Entries, e)
		b.Samples = append(b.Samples, make([]Sample, e.Samples)...)
		b.Histograms = append(b.Histograms, make([]Histogram, e.Histograms)...)
		b.Exemplars = append(b.Exemplars, make([]Exemplar, e.Exemplars)...)
	}
	for i := range b.Samples {
		b.Samples[i].T = int64(i)
	}
	for _, size := range []int{1, 7, 1000} {
		var all Batch
		for part := range b.Parts(size) {
			if n := len(part.Entries) + len(part.Samples) + len(part.Histograms); n >= size+6 {
				t.Errorf("a part of %d for a size of %d", n, size)
			}
			var samples, histograms, exemplars int
			for _, e := range part.Entries {
				samples, histograms, exemplars = samples+int(e.Samples), histograms+int(e.Histograms), exemplars+int(e.Exemplars)
			}
			if samples != len(part.Samples) || histograms != len(part.Histograms) || exemplars != len(part.Exemplars) {
				t.Errorf("size %d: an entry is cut", size)
			}
			all.Entries, all.Samples = append(all.Entries, part.Entries...), append(all.Samples, part.Samples...)
			all.Histograms, all.Exemplars = append(all.Histograms, part.Histograms...), append(all.Exemplars, part.Exemplars...)
		}
		same := func(a, b Entry) bool { return a.Key[0] == b.Key[0] }
		if !slices.EqualFunc(all.Entries, b.Entries, same) || !slices.Equal(all.Samples, b.Samples) || len(all.Histograms) != len(b.Histograms) || len(all.Exemplars) != len(b.Exemplars) {
			t.Errorf("size %d: something is missing", size)
		}
	}
}

func TestBatchPartsBoundKeyBytes(t *testing.T) {
	const size, keyBytes = 1000, 16_000
	b := &Batch{Samples: make([]Sample, 100)}
	for range b.Samples {
		b.Entries = append(b.Entries, Entry{Key: make([]byte, keyBytes), Samples: 1})
	}
	samples := 0
	for part := range b.Parts(size) {
		if samples += len(part.Samples); len(part.Entries)*keyBytes > size*partKeyBytes+keyBytes {
			t.Errorf("a part has %d keys of %d bytes", len(part.Entries), keyBytes)
		}
	}
	if samples != len(b.Samples) {
		t.Errorf("the parts have %d samples", samples)
	}
}
