package series

import (
	"bytes"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
)

// Identified names one series without its labels.
type Identified struct {
	Identity Identity
	Metric   []byte
}

// Identifier finds the identity of a series from a key whose labels may be in any order. Unlike ParseKey, it neither checks nor
// copies them. The zero value is ready to use.
type Identifier struct {
	labels []keyLabel
	sorted []byte
}

type keyLabel struct{ name, value []byte }

// Identify returns the series of a key, with which the result shares memory. It is meaningless for a key that ParseKey rejects.
func (x *Identifier) Identify(key []byte) (found Identified) {
	x.labels = x.labels[:0]
	for len(key) > 0 {
		name, value, rest, err := nextLabel(key)
		if err != nil {
			break
		}
		key = rest
		if len(value) == 0 {
			continue
		}
		if string(name) == labels.MetricName {
			found.Metric = value
		}
		x.labels = append(x.labels, keyLabel{name, value})
	}
	slices.SortFunc(x.labels, func(a, b keyLabel) int { return bytes.Compare(a.name, b.name) })
	x.sorted = x.sorted[:0]
	for _, l := range x.labels {
		x.sorted = AppendKeyLabel(x.sorted, l.name, l.value)
	}
	found.Identity = IdentityOf(x.sorted)
	return found
}
