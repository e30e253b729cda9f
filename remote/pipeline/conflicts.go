package pipeline

import (
	"slices"

	"herringbone/storage/series"
)

// The likely causes of a conflict.
const (
	importCause    = "A label may be missing or replaced (see --label-column and --label), or times may differ by less than 1 ms"
	truncatedCause = "Their times differ by less than 1 ms"
)

// RejectConflicts finds the floats for which the batch has a later, different value with the same series and timestamp. In
// an import or in line protocol, the client expects both to be stored, so they are removed and counted in result. Repeated values stay.
//
// fractions is nil for an import. Line protocol passes what truncation has removed from the timestamp of each float. One that a
// later float repeats with the same fraction is overwritten on purpose, and stays too.
func RejectConflicts(b *series.Batch, fractions []int32, result *series.Written, reserve func(int64) error) error {
	const bytesPerKey = 64 // Of any of the maps.
	if err := reserve(bytesPerKey * int64(len(b.Entries))); err != nil {
		return err
	}
	ids, unordered := findUnordered(b)
	if len(unordered) == 0 {
		return nil
	}
	if err := reserve(bytesPerKey * int64(len(b.Samples)+len(fractions))); err != nil {
		return err
	}
	winners := findWinners(b, ids, unordered)
	cause, overwritten := importCause, map[int]bool(nil)
	if fractions != nil {
		cause, overwritten = truncatedCause, findExactRepeats(b, ids, fractions)
	}
	next, kept := 0, b.Samples[:0]
	for i := range b.Entries {
		e := &b.Entries[i]
		for end := next + int(e.Samples); next < end; next++ {
			s := b.Samples[next]
			w, found := winners[sampleSlot{ids[i], s.T}]
			if !found || !w.contradicts(s.V) || overwritten[next] {
				kept = append(kept, s)
				continue
			}
			e.Samples--
			result.RejectSeries(series.ReasonUntranslated, e.Key, 1, func() string { return describeConflict(e.Key, s.T, s.V, w.value, cause) })
		}
	}
	b.Samples, b.Entries = kept, slices.DeleteFunc(b.Entries, func(e series.Entry) bool { return e.Len() == 0 })
	return nil
}

// findExactRepeats returns the indexes of the floats that a later one repeats with the same series, timestamp and fraction.
func findExactRepeats(b *series.Batch, ids []uint64, fractions []int32) map[int]bool {
	type exactSlot struct {
		sampleSlot
		fraction int32
	}
	repeated, latest := map[int]bool{}, map[exactSlot]int{}
	next := 0
	for i, e := range b.Entries {
		for end := next + int(e.Samples); next < end; next++ {
			slot := exactSlot{sampleSlot{ids[i], b.Samples[next].T}, fractions[next]}
			if earlier, found := latest[slot]; found {
				repeated[earlier] = true
			}
			latest[slot] = next
		}
	}
	return repeated
}
