package pipeline

import (
	"context"
	"slices"

	"herringbone/storage/series"
)

// divert writes the entries that the store has set aside to the series of their own processes (see storage/head/writers.go), and
// adds the outcome to stored. Afterwards, the batch and stored look as if the entries had had those series from the beginning, so
// they are counted and forwarded once. It is done here because such a series can belong to another shard.
func (p *Pipeline) divert(ctx context.Context, w *pendingWrite, stored *series.Written) error {
	if len(stored.SecondWriters) == 0 {
		return nil
	}
	err := w.renameDiverted(stored)
	if err == nil {
		err = w.checkFilter()
	}
	var diverted *series.Batch
	if err == nil {
		diverted, err = w.divertedPart(droppedExemplars(stored))
	}
	if err != nil { // The batch may not say what was stored. The client retries all of it.
		*stored = series.Written{}
		return err
	}
	if len(diverted.Entries) == 0 {
		return nil
	}
	// The rate limits have already been charged for these samples. The store applies the limits on series.
	result, err := p.opts.Store.Append(ctx, w.Tenant, diverted)
	stored.AddOutcome(diverted, &result, err)
	return err
}

// renameDiverted adds series.StartLabel to the entries that stored.SecondWriters lists, and takes back their rejection. Only they
// keep their CheckedPoint.
func (w *pendingWrite) renameDiverted(stored *series.Written) error {
	listed, isEarly := w.batch.FindPoints(stored.SecondWriters), w.batch.FindPoints(stored.EarlyPoints)
	stored.SecondWriters, stored.EarlyPoints = nil, nil
	stored.Rejected = slices.DeleteFunc(stored.Rejected, func(r series.Rejection) bool { return r.Reason == series.ReasonMultipleWriters })
	if err := w.filter(nil, nil); err != nil { // The caller's batch must not be modified.
		return err
	}
	samples, histograms := w.batch.Samples, w.batch.Histograms
	for i := range w.batch.Entries {
		e := &w.batch.Entries[i]
		ownSamples, ownHistograms := samples[:e.Samples], histograms[:e.Histograms]
		samples, histograms = samples[e.Samples:], histograms[e.Histograms:]
		if !listed[i] {
			e.CheckedPoint = 0
			continue
		}
		stored.UnrejectOf(series.MetricOfKey(e.Key), e.Len())
		start, _ := e.FirstTimes(ownSamples, ownHistograms)
		if start == 0 { // Only its exemplars are left.
			continue
		}
		value := series.FormatStartLabel(start)
		if isEarly[i] {
			value += series.EarlySuffix
		}
		label := series.AppendKeyLabel(nil, series.StartLabel, value)
		key, err := w.keys.Take(len(e.Key) + len(label))
		if err != nil {
			return err
		}
		e.Key = insertLabel(key, e.Key, series.StartLabel, label)
		// The plain series may have the beginning of the process. With a start timestamp, increase() would count that again.
		for k := range ownSamples {
			ownSamples[k].Start = 0
		}
		for k := range ownHistograms {
			ownHistograms[k].Start = 0
		}
	}
	return nil
}

// insertLabel appends key to dst, with one more encoded label. A sorted key stays sorted, which saves memory in the store.
func insertLabel(dst, key []byte, name string, label []byte) []byte {
	for len(key) > 0 {
		next, encoded, rest := series.CutLabel(key)
		if name < string(next) {
			break
		}
		dst, key = append(dst, encoded...), rest
	}
	return append(append(dst, label...), key...)
}

// divertedPart returns a copy of the entries that renameDiverted has marked, which are not checked again.
func (w *pendingWrite) divertedPart(withoutExemplars bool) (*series.Batch, error) {
	b := w.batch
	if err := w.Reserve(batchLength(b)); err != nil {
		return nil, err
	}
	part := &series.Batch{Origin: b.Origin}
	samples, histograms, exemplars := b.Samples, b.Histograms, b.Exemplars
	for _, e := range b.Entries {
		if e.CheckedPoint != 0 {
			own := series.Entry{Key: e.Key, Samples: e.Samples, Histograms: e.Histograms, Exemplars: e.Exemplars}
			if withoutExemplars {
				own.Exemplars = 0
			}
			part.Entries = append(part.Entries, own)
			part.Samples = append(part.Samples, samples[:own.Samples]...)
			part.Histograms = append(part.Histograms, histograms[:own.Histograms]...)
			part.Exemplars = append(part.Exemplars, exemplars[:own.Exemplars]...)
		}
		samples, histograms, exemplars = samples[e.Samples:], histograms[e.Histograms:], exemplars[e.Exemplars:]
	}
	return part, nil
}

// batchLength is the memory of a copy of a batch's slices, in bytes.
func batchLength(b *series.Batch) int64 {
	return EntryBytes*int64(len(b.Entries)) + SampleBytes*int64(len(b.Samples)) +
		HistogramBytes*int64(len(b.Histograms)) + ExemplarBytes*int64(len(b.Exemplars))
}
