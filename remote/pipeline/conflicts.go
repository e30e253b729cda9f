package pipeline

import (
	"slices"

	"herringbone/storage/series"
)

// ImportHint names the options of an import that can cause or prevent a conflict.
const ImportHint = " (see --label-column and --label)"

// RejectConflicts finds the floats for which the batch has a later, different value with the same series and timestamp. In
// an import or in line protocol, the client expects both to be stored, so they are removed and counted in result. Repeated values stay.
// hint is ImportHint or empty.
func RejectConflicts(b *series.Batch, result *series.Written, hint string, reserve func(int64) error) error {
	const bytesPerKey = 64 // Of any of the maps.
	if err := reserve(bytesPerKey * int64(len(b.Entries))); err != nil {
		return err
	}
	ids, unordered := findUnordered(b)
	if len(unordered) == 0 {
		return nil
	}
	if err := reserve(bytesPerKey * int64(len(b.Samples))); err != nil {
		return err
	}
	winners := findWinners(b, ids, unordered)
	rest, kept := b.Samples, b.Samples[:0]
	for i := range b.Entries {
		e := &b.Entries[i]
		own := rest[:e.Samples]
		rest = rest[e.Samples:]
		for _, s := range own {
			w, found := winners[sampleSlot{ids[i], s.T}]
			if !found || !w.contradicts(s.V) {
				kept = append(kept, s)
				continue
			}
			e.Samples--
			result.RejectSeries(series.ReasonUntranslated, e.Key, 1, func() string { return describeConflict(e.Key, s.T, s.V, w.value, hint) })
		}
	}
	b.Samples, b.Entries = kept, slices.DeleteFunc(b.Entries, func(e series.Entry) bool { return e.Len() == 0 })
	return nil
}
