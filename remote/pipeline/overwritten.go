package pipeline

import (
	"fmt"
	"hash/maphash"
	"math"
	"math/bits"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/series"
)

// removeOverwritten finds the samples that another sample of the same batch replaces, moves them from the stored to the
// overwritten count, and removes them. It only runs if the store has seen a timestamp twice, usually because of a retry.
func (w *pendingWrite) removeOverwritten() error {
	const bytesPerKey = 64 // Of either map.
	b := w.batch
	if err := w.Reserve(bytesPerKey * int64(len(b.Entries))); err != nil {
		return err
	}
	ids, unordered := findUnordered(b)
	if len(unordered) == 0 {
		return nil
	}
	n := 0
	for i, id := range ids {
		if unordered[id] {
			n += int(b.Entries[i].Samples + b.Entries[i].Histograms)
		}
	}
	if err := w.Reserve(bytesPerKey * int64(n)); err != nil {
		return err
	}
	winners := findWinners(b, ids, unordered)
	if len(winners) == n {
		return nil
	}
	entry, samples, histograms := -1, b.Samples, slices.Clone(b.Histograms) // filter resets b, and overwrites what it has passed.
	conflicts := func(by winner, it item) bool {
		if it.kind == kindSample {
			return by.contradicts(samples[it.index].V) || by.kind == kindHistogram && !value.IsStaleNaN(samples[it.index].V)
		}
		h := asFloatHistogram(histograms[it.index])
		return !value.IsStaleNaN(h.Sum) && (by.kind != kindHistogram || !h.Equals(asFloatHistogram(histograms[by.index])))
	}
	rejectsConflicts, cause := w.RejectConflicts, "Several scopes or senders may have the same series (see otlp.promote_scope_metadata and service.instance.id)"
	if w.Batch.Origin == series.OriginImport {
		rejectsConflicts, cause = true, "Relabelling (receive_relabel_configs) or --label may have merged series"
	}
	return w.filter(func(*series.Entry) fate { entry++; return kept }, func(e *series.Entry, it item) fate {
		winner, found := winners[sampleSlot{ids[entry], it.t}]
		switch {
		case !found || it.kind == kindExemplar || winner.kind == it.kind && int(winner.index) == it.index:
			return kept
		case rejectsConflicts && conflicts(winner, it):
			if it.kind == kindSample {
				w.result.Samples--
			} else {
				w.result.Histograms--
			}
			return w.reject(e, series.ReasonUntranslated, 1, func() string {
				return fmt.Sprintf("two values for one timestamp at %s; the last is stored. %s: %s",
					time.UnixMilli(it.t).UTC().Format(time.RFC3339Nano), cause, Describe(e.Key))
			})
		case it.kind == kindSample:
			w.result.Samples--
			w.result.Overwritten.Samples++
		default:
			w.result.Histograms--
			w.result.Overwritten.Histograms++
		}
		return dropped
	})
}

func asFloatHistogram(h series.Histogram) *histogram.FloatHistogram {
	if h.H != nil {
		return h.H.ToFloat(nil)
	}
	return h.FH
}

// findUnordered identifies the series of each entry, and returns those whose timestamps do not strictly increase
// throughout the batch. Only they can have duplicates.
func findUnordered(b *series.Batch) (ids []uint64, unordered map[uint64]bool) {
	ids, unordered = make([]uint64, len(b.Entries)), map[uint64]bool{}
	newest := make(map[uint64]int64, len(b.Entries))
	samples, histograms := b.Samples, b.Histograms
	for i, e := range b.Entries {
		id := series.HashLabels(e.Key, hashLabel)
		last, seen := newest[id]
		if !seen {
			last = math.MinInt64
		}
		ordered := true
		for _, s := range samples[:e.Samples] {
			ordered, last = ordered && s.T > last, s.T
		}
		for _, h := range histograms[:e.Histograms] {
			ordered, last = ordered && h.T > last, h.T
		}
		if ids[i], newest[id] = id, last; !ordered {
			unordered[id] = true
		}
		samples, histograms = samples[e.Samples:], histograms[e.Histograms:]
	}
	return ids, unordered
}

var nameSeed, valueSeed = maphash.MakeSeed(), maphash.MakeSeed()

// hashLabel mixes name and value, so that series with exchanged values get different sums.
func hashLabel(name, value []byte) uint64 {
	hi, lo := bits.Mul64(maphash.Bytes(nameSeed, name), maphash.Bytes(valueSeed, value))
	return hi ^ lo
}

// sampleSlot is a series and a timestamp.
type sampleSlot struct {
	series uint64
	t      int64
}

// winner is the sample that a query sees in a slot.
type winner struct {
	index int32
	kind  itemKind
	rank  uint8 // Higher ranks replace lower ones; among equals the later sample wins.
	value float64
}

// contradicts reports whether the winner replaces a float with a different one.
func (w winner) contradicts(v float64) bool {
	return w.kind == kindSample && !value.IsStaleNaN(v) && math.Float64bits(v) != math.Float64bits(w.value)
}

// findWinners applies the store's order: a value replaces a staleness marker, a float histogram replaces an integer
// histogram, and a histogram replaces a float.
func findWinners(b *series.Batch, ids []uint64, unordered map[uint64]bool) map[sampleSlot]winner {
	winners := map[sampleSlot]winner{}
	offer := func(slot sampleSlot, w winner) {
		if value.IsStaleNaN(w.value) {
			w.rank = 0
		}
		if w.rank >= winners[slot].rank {
			winners[slot] = w
		}
	}
	var s, h int32
	for i, e := range b.Entries {
		if id := ids[i]; unordered[id] {
			for k := s; k < s+e.Samples; k++ {
				offer(sampleSlot{id, b.Samples[k].T}, winner{k, kindSample, 1, b.Samples[k].V})
			}
			for k := h; k < h+e.Histograms; k++ {
				if x := &b.Histograms[k]; x.H != nil {
					offer(sampleSlot{id, x.T}, winner{k, kindHistogram, 2, x.H.Sum})
				} else {
					offer(sampleSlot{id, x.T}, winner{k, kindHistogram, 3, x.FH.Sum})
				}
			}
		}
		s, h = s+e.Samples, h+e.Histograms
	}
	return winners
}
