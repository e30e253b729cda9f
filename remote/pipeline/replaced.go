package pipeline

import (
	"fmt"
	"maps"
	"math"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/human"
	"herringbone/storage/series"
)

// maxTrackedValues bounds a Replacements to about 200 KiB. At least half as many values are tracked, so a conflict in 1% of
// a file's samples goes unnoticed with a probability of about 1e-9.
const maxTrackedValues = 4096

// Replacements detects values that a later batch of the same file replaces, which RejectConflicts cannot see. It tracks
// a subset of the (series, timestamp) pairs. The subset is selected by hash, so it does not depend on the order of the file.
type Replacements struct {
	values  map[uint64]float64 // By the hash of the pair.
	mask    uint64             // A pair is tracked if these bits of its hash are zero.
	found   int
	example string
}

// Observe checks the floats of a batch, after RejectConflicts, against those of earlier batches.
func (r *Replacements) Observe(b *series.Batch) {
	if r.values == nil {
		r.values = map[uint64]float64{}
	}
	rest := b.Samples
	for _, e := range b.Entries {
		id := xxhash.Sum64(e.Key)
		for _, s := range rest[:e.Samples] {
			if hash := hashPair(id, s.T); hash&r.mask == 0 && !value.IsStaleNaN(s.V) { // Staleness markers never conflict.
				r.track(hash, e.Key, s)
			}
		}
		rest = rest[e.Samples:]
	}
}

// hashPair mixes a timestamp into the hash of a series, as SplitMix64 does.
func hashPair(id uint64, t int64) uint64 {
	h := id + uint64(t)*0x9e3779b97f4a7c15
	h = (h ^ h>>30) * 0xbf58476d1ce4e5b9
	h = (h ^ h>>27) * 0x94d049bb133111eb
	return h ^ h>>31
}

func (r *Replacements) track(hash uint64, key []byte, s series.Sample) {
	if old, known := r.values[hash]; known && math.Float64bits(old) != math.Float64bits(s.V) {
		if r.found++; r.found == 1 {
			r.example = describeConflict(key, s.T, old, s.V, importCause)
		}
	}
	if r.values[hash] = s.V; len(r.values) > maxTrackedValues {
		r.mask = r.mask<<1 | 1
		maps.DeleteFunc(r.values, func(hash uint64, _ float64) bool { return hash&r.mask != 0 })
	}
}

// Report describes the replaced values, or returns "" if none were found. They have already been counted as written.
func (r *Replacements) Report() string {
	if r.found == 0 {
		return ""
	}
	return fmt.Sprintf("a spot check found %s replaced later in the file, and there may be many more (for example %s)", human.Count(r.found, "value"), OneLine(r.example))
}

func describeConflict(key []byte, t int64, earlier, later float64, cause string) string {
	return fmt.Sprintf("two values for one timestamp, %v and %v at %s; the last is stored. %s: %s",
		earlier, later, time.UnixMilli(t).UTC().Format(time.RFC3339Nano), cause, Describe(key))
}
