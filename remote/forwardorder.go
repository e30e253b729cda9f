package remote

import (
	"cmp"
	"slices"

	"herringbone/storage/series"
)

// inTimeOrder returns b, or a copy in which each series has its samples in time order, as remote write requires.
// Prometheus acknowledges a request in another order, but stores only a part of it.
func inTimeOrder(b *series.Batch) *series.Batch {
	if timesAscend(b) {
		return b
	}
	// Each series gets one entry. ofSamples and the others have the index of that entry for each element of b.
	out := &series.Batch{Metadata: b.Metadata, Origin: b.Origin}
	index := map[series.Identity]int{}
	var ofSamples, ofHistograms, ofExemplars []int
	for _, e := range b.Entries {
		id := series.IdentityOf(e.Key)
		i, known := index[id]
		if !known {
			i = len(out.Entries)
			index[id], out.Entries = i, append(out.Entries, series.Entry{Key: e.Key})
		}
		to := &out.Entries[i]
		to.Samples, to.Histograms, to.Exemplars = to.Samples+e.Samples, to.Histograms+e.Histograms, to.Exemplars+e.Exemplars
		ofSamples = append(ofSamples, slices.Repeat([]int{i}, int(e.Samples))...)
		ofHistograms = append(ofHistograms, slices.Repeat([]int{i}, int(e.Histograms))...)
		ofExemplars = append(ofExemplars, slices.Repeat([]int{i}, int(e.Exemplars))...)
	}
	out.Samples = sortedBySeries(b.Samples, ofSamples, func(s series.Sample) int64 { return s.T })
	out.Histograms = sortedBySeries(b.Histograms, ofHistograms, func(h series.Histogram) int64 { return h.T })
	out.Exemplars = sortedBySeries(b.Exemplars, ofExemplars, func(x series.Exemplar) int64 { return x.T })
	return out
}

// timesAscend reports whether the samples and histograms of each series are in time order.
func timesAscend(b *series.Batch) bool {
	newest := make(map[series.Identity]int64, len(b.Entries))
	samples, histograms := b.Samples, b.Histograms
	for _, e := range b.Entries {
		id := series.IdentityOf(e.Key)
		last, known := newest[id]
		for _, s := range samples[:e.Samples] {
			if known && s.T < last {
				return false
			}
			last, known = s.T, true
		}
		for _, h := range histograms[:e.Histograms] {
			if known && h.T < last {
				return false
			}
			last, known = h.T, true
		}
		if samples, histograms = samples[e.Samples:], histograms[e.Histograms:]; known {
			newest[id] = last
		}
	}
	return true
}

// sortedBySeries returns a copy of list that is sorted by entry and time.
func sortedBySeries[T any](list []T, entry []int, timeOf func(T) int64) []T {
	order := sequence(nil, len(entry))
	slices.SortFunc(order, func(a, b int32) int {
		return cmp.Or(cmp.Compare(entry[a], entry[b]), cmp.Compare(timeOf(list[a]), timeOf(list[b])), cmp.Compare(a, b))
	})
	sorted := make([]T, len(order))
	for i, from := range order {
		sorted[i] = list[from]
	}
	return sorted
}
