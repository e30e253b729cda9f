package storage

import (
	"context"
	"slices"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file paces imports, so that their series fit in the memory that active series leave free. See head/imported.go.

// historyBefore returns the timestamp before which imported samples are history. now is in Unix seconds.
func (s *Store) historyBefore(now int64) int64 {
	return (now - int64(s.tuned().SeriesIdle.Seconds())) * 1000
}

// markHistory appends, for each entry of an import, whether all its samples are before a timestamp.
func markHistory(marks []bool, b *series.Batch, before int64) []bool {
	if b.Origin != series.OriginImport {
		return marks
	}
	samples, histograms := b.Samples, b.Histograms
	for _, e := range b.Entries {
		recent := slices.ContainsFunc(samples[:e.Samples], func(s series.Sample) bool { return s.T >= before }) ||
			slices.ContainsFunc(histograms[:e.Histograms], func(h series.Histogram) bool { return h.T >= before })
		marks, samples, histograms = append(marks, !recent), samples[e.Samples:], histograms[e.Histograms:]
	}
	return marks
}

// partSize returns how many samples of a batch to write at a time. Memory for history is checked between parts, so the
// series of an imported part must be small compared to it.
func (s *Store) partSize(b *series.Batch) int {
	if b.Origin != series.OriginImport || len(b.Entries) == 0 {
		return maxAppendSamples
	}
	const partsInSpareMemory, minSeries = 16, 100
	count := min(max(s.known.SpareBytes()/partsInSpareMemory/knownBytes, minSeries), maxAppendSamples)
	return min(int(count)*(1+(len(b.Samples)+len(b.Histograms))/len(b.Entries)), maxAppendSamples)
}

// historyDueLocked reports whether the active generation must be flushed to free the memory of history.
func (s *Store) historyDueLocked(g *generation) bool {
	return len(s.frozen) == 0 && s.importedInto.Load() == g.seq && !g.Empty() && s.known.HistoryFull()
}

// awaitHistoryMemory makes a batch with history wait until earlier history has been flushed, if that has used its share.
func (s *Store) awaitHistoryMemory(ctx context.Context, b *series.Batch) error {
	if b.Origin != series.OriginImport || !s.known.HistoryFull() || !slices.Contains(markHistory(nil, b, s.historyBefore(s.now().Unix())), true) {
		return nil
	}
	s.mu.RLock()
	if s.active != nil { // It can hold history that another replica wrote.
		s.importedInto.Store(s.active.seq)
	}
	s.mu.RUnlock()
	ctx, cancel := context.WithTimeout(ctx, s.tuned().AppendWait)
	defer cancel()
	for s.known.HistoryFull() { // It polls, because a running query can hold flushed series.
		s.wake()
		if work.Sleep(ctx, holdLook) != nil {
			return s.notFlushed()
		}
	}
	return nil
}
