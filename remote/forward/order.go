package forward

import (
	"bytes"
	"cmp"
	"hash/maphash"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"herringbone/storage/series"
)

// Remote write requires the samples of each series in time order. Prometheus acknowledges a request in another order,
// but stores only a part of it. So each write is sorted, and a write that goes back in time starts a new request, which
// the receiver can reject.

// forwardedSeries is everything that a batch has for one series of the receiver.
type forwardedSeries struct {
	key        []byte
	samples    []series.Sample
	histograms []series.Histogram
	exemplars  []series.Exemplar
}

// inTimeOrder groups a batch by the keys that keyOf returns, and sorts each group by time. It skips entries for which
// keyOf returns nil, and does not modify b. keyOf may reuse its result.
func inTimeOrder(b *series.Batch, keyOf func(series.Entry) []byte) []forwardedSeries {
	list := make([]forwardedSeries, 0, len(b.Entries))
	index := make(map[series.Identity]int, len(b.Entries))
	rest := *b
	for _, e := range b.Entries {
		s := forwardedSeries{e.Key, slices.Clip(rest.Samples[:e.Samples]), slices.Clip(rest.Histograms[:e.Histograms]), slices.Clip(rest.Exemplars[:e.Exemplars])}
		rest.Samples, rest.Histograms, rest.Exemplars = rest.Samples[e.Samples:], rest.Histograms[e.Histograms:], rest.Exemplars[e.Exemplars:]
		key := keyOf(e)
		if key == nil {
			continue
		}
		id := series.IdentityOf(key)
		if i, known := index[id]; known {
			to := &list[i]
			to.samples, to.histograms, to.exemplars = append(to.samples, s.samples...), append(to.histograms, s.histograms...), append(to.exemplars, s.exemplars...)
			continue
		}
		if !bytes.Equal(key, s.key) {
			s.key = bytes.Clone(key)
		}
		index[id], list = len(list), append(list, s)
	}
	for i := range list {
		s := &list[i]
		s.samples = sorted(s.samples, func(a, b series.Sample) int { return cmp.Compare(a.T, b.T) })
		s.histograms = sorted(s.histograms, func(a, b series.Histogram) int { return cmp.Compare(a.T, b.T) })
		s.exemplars = sorted(s.exemplars, func(a, b series.Exemplar) int { return cmp.Compare(a.T, b.T) })
	}
	return list
}

// sorted returns list, or a sorted copy of it.
func sorted[T any](list []T, compare func(a, b T) int) []T {
	if !slices.IsSortedFunc(list, compare) {
		list = slices.Clone(list)
		slices.SortStableFunc(list, compare)
	}
	return list
}

var hashSeed = maphash.MakeSeed()

// queuedSample identifies a sample or histogram of a record.
type queuedSample struct {
	series  uint64
	t       int64
	content uint64 // Hash of the timestamp and value.
}

// appendSlots appends the series and timestamp of each sample and histogram in p.
func (p payload) appendSlots(slots []queuedSample) []queuedSample {
	for field, ts := range messageFields(p.body) {
		if field != requestSeries {
			continue
		}
		var id uint64
		for field, m := range messageFields(ts) {
			switch field {
			case seriesLabels: // They come first.
				id += maphash.Bytes(hashSeed, m)
			case seriesSamples:
				slots = append(slots, queuedSample{id, int64Field(m, sampleTime), maphash.Bytes(hashSeed, m)})
			case seriesHistograms:
				slots = append(slots, queuedSample{id, int64Field(m, histogramTime), maphash.Bytes(hashSeed, m)})
			}
		}
	}
	return slots
}

// messageFields yields the number and value of each field of a protobuf message, up to the first malformed one.
func messageFields(m []byte) iter.Seq2[protowire.Number, []byte] {
	return func(yield func(protowire.Number, []byte) bool) {
		for rest := m; len(rest) > 0; {
			field, kind, tag := protowire.ConsumeTag(rest)
			if tag < 0 {
				return
			}
			size := protowire.ConsumeFieldValue(field, kind, rest[tag:])
			if size < 0 {
				return
			}
			value := rest[tag : tag+size]
			if rest = rest[tag+size:]; kind == protowire.BytesType {
				value, _ = protowire.ConsumeBytes(value)
			}
			if !yield(field, value) {
				return
			}
		}
	}
}

func int64Field(m []byte, number protowire.Number) int64 {
	for field, value := range messageFields(m) {
		if field == number {
			v, _ := protowire.ConsumeVarint(value)
			return int64(v)
		}
	}
	return 0
}
