package series

import (
	"testing"
)

// The exemplars of a native histogram can share a timestamp and labels, and a retried write repeats them all.
func TestSortExemplarsRemovesInterleavedDuplicates(t *testing.T) {
	got := SortExemplars([]Exemplar{{T: 1, V: 1}, {T: 1, V: 2}, {T: 1, V: 1}, {T: 1, V: 2}})
	if len(got) != 2 || got[0].V != 1 || got[1].V != 2 {
		t.Errorf("got %v, want the values 1 and 2 once each", got)
	}
}
