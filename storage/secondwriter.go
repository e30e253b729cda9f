package storage

import (
	"fmt"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// This file rejects the data points of a second process that writes the same series. See head/writers.go.

// admitPoint reports whether the data point at the start of the lists may be stored, which requires that none of its series
// has a younger writer.
//
// It records an admitted point at once, so that the check also holds between the points of one batch. If the write then
// fails, the record still proves that the process was running.
func (w *appender) admitPoint(entries []series.Entry, known []*head.Series, samples []series.Sample, histograms []series.Histogram) bool {
	var start, t int64 // All series of a data point have the same.
	n := 0
	for ; n < len(entries) && entries[n].CheckedPoint == entries[0].CheckedPoint; n++ {
		if start == 0 {
			start, t = entries[n].FirstTimes(samples, histograms)
			samples, histograms = samples[entries[n].Samples:], histograms[entries[n].Histograms:]
		}
		if known[n] != nil && known[n].HasYoungerWriter(start, t) {
			return false
		}
	}
	for _, s := range known[:n] {
		if s != nil {
			w.writers.Record(s, start, t)
		}
	}
	return true
}

// rejectSecondWriter rejects an entry. The lists begin with the entry's own samples.
func (w *appender) rejectSecondWriter(s *head.Series, e *series.Entry, samples []series.Sample, histograms []series.Histogram) {
	w.written.RejectSeries(series.ReasonMultipleWriters, e.Key, e.Len(), func() string {
		return fmt.Sprintf("several processes write this series; give each its own service.instance.id: %.1000s", s.Labels)
	})
	w.written.RejectOf(s.Labels.Get(promlabels.MetricName), e.Len())
	start, t := e.FirstTimes(samples, histograms)
	w.written.SecondWriters = append(w.written.SecondWriters, series.HashPoint(e.Key, start, t))
}

// withoutSecondWriters returns the batch to write again after a conflict: without the entries that the first attempt has
// rejected, and without checks. The caller gets the result of the first attempt, and a later one could decide differently.
func withoutSecondWriters(b *series.Batch, rejected []uint64) *series.Batch {
	if !slices.ContainsFunc(b.Entries, func(e series.Entry) bool { return e.CheckedPoint != 0 }) {
		return b
	}
	rest := &series.Batch{Origin: b.Origin}
	samples, histograms, exemplars := b.Samples, b.Histograms, b.Exemplars
	for i, isRejected := range b.FindPoints(rejected) {
		e := b.Entries[i]
		if !isRejected {
			e.CheckedPoint = 0
			rest.Entries = append(rest.Entries, e)
			rest.Samples = append(rest.Samples, samples[:e.Samples]...)
			rest.Histograms = append(rest.Histograms, histograms[:e.Histograms]...)
			rest.Exemplars = append(rest.Exemplars, exemplars[:e.Exemplars]...)
		}
		samples, histograms, exemplars = samples[e.Samples:], histograms[e.Histograms:], exemplars[e.Exemplars:]
	}
	return rest
}
