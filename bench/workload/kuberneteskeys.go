package workload

import (
	"slices"

	"herringbone/storage/series"
)

// This file builds the keys of a pod's series. The generator shares the CPU with the server, and the keys of millions of series
// would not fit in memory beside it. So it encodes each label once per pod and scrape, and copies it into the keys.

// keyPart is some constant labels, followed by one that depends on the pod.
type keyPart struct {
	constant []byte
	variable int // An index of variableLabels, or noVariable.
}

const noVariable = -1

// keyParts has the parts of each element of podSeries, and variableLabels the distinct labels that depend on the pod.
var keyParts, variableLabels = splitKeys(podSeries)

func splitKeys(templates []seriesTemplate) (keys [][]keyPart, variables [][2]string) {
	for _, s := range templates {
		var parts []keyPart
		var constant []byte
		for _, l := range s.labels {
			if !isVariable(l[1]) {
				constant = series.AppendKeyLabel(constant, l[0], l[1])
				continue
			}
			if !slices.Contains(variables, l) {
				variables = append(variables, l)
			}
			parts = append(parts, keyPart{constant, slices.Index(variables, l)})
			constant = nil
		}
		if constant != nil {
			parts = append(parts, keyPart{constant, noVariable})
		}
		keys = append(keys, parts)
	}
	return keys, variables
}

func isVariable(text string) bool { return text[0] == '$' }

// podKeys builds the keys of one pod at a time.
type podKeys struct {
	labels [][]byte // The pod's variableLabels, encoded.
}

func (k *podKeys) setPod(p *Pod) {
	if k.labels == nil {
		k.labels = make([][]byte, len(variableLabels))
	}
	for i, l := range variableLabels {
		k.labels[i] = series.AppendKeyLabel(k.labels[i][:0], l[0], p.resolve(l[1]))
	}
}

// appendKey appends the key of element i of podSeries.
func (k *podKeys) appendKey(key []byte, i int) []byte {
	for _, part := range keyParts[i] {
		key = append(key, part.constant...)
		if part.variable != noVariable {
			key = append(key, k.labels[part.variable]...)
		}
	}
	return key
}
