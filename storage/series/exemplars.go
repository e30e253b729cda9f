package series

import (
	"cmp"
	"math"
	"slices"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"
)

// SizeBytes returns the memory of e and its labels.
func (e Exemplar) SizeBytes() int64 { return int64(unsafe.Sizeof(e)) + int64(e.Labels.ByteSize()) }

// Equal reports whether e and o have the same time, value and labels. Exemplars have no other identity.
func (e Exemplar) Equal(o Exemplar) bool {
	return e.T == o.T && math.Float64bits(e.V) == math.Float64bits(o.V) && labels.Equal(e.Labels, o.Labels)
}

// SortExemplars sorts a list by time, labels and value, and removes duplicates. It changes the list.
func SortExemplars(list []Exemplar) []Exemplar {
	slices.SortFunc(list, func(a, b Exemplar) int {
		if a.T != b.T {
			return cmp.Compare(a.T, b.T)
		}
		return cmp.Or(labels.Compare(a.Labels, b.Labels), cmp.Compare(math.Float64bits(a.V), math.Float64bits(b.V)))
	})
	return slices.CompactFunc(list, Exemplar.Equal)
}
