package storage

import (
	"fmt"
	"slices"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/series"
)

// This file sets aside the data points that would interleave two processes in one series (see head/writers.go). The write
// pipeline diverts them.

// destination is the series that gets a data point. Of those for the series of one point, the greatest applies.
type destination uint8

const (
	plainSeries destination = iota
	divertedSeries
	earlySeries
	unplaced // See errUnplaced.
)

// placePoint chooses the destination of the data point at the start of the lists.
//
// It records the point at once, so that the check also holds between the points of one batch. If the write then
// fails, the record still proves that the process was running.
func (w *appender) placePoint(entries []series.Entry, known []*head.Series, samples []series.Sample, histograms []series.Histogram) destination {
	var start, t int64 // All series of a data point have the same.
	n := 0
	for ; n < len(entries) && entries[n].CheckedPoint == entries[0].CheckedPoint; n++ {
		if start == 0 {
			start, t = entries[n].FirstTimes(samples, histograms)
			samples, histograms = samples[entries[n].Samples:], histograms[entries[n].Histograms:]
		}
	}
	if !head.NamesProcess(start, t) {
		return plainSeries
	}
	to, point := plainSeries, pointOf(&entries[0], start, t)
	for _, s := range known[:n] {
		if s != nil {
			to = max(to, w.place(s, point))
		}
	}
	for _, s := range known[:n] {
		switch {
		case s == nil:
		case to == plainSeries:
			w.writers.Record(s, start, t)
			w.past.of(s).addSample(start, t)
		case to == divertedSeries:
			w.past.of(s).addDiverted(start, t)
		}
	}
	return to
}

func pointOf(e *series.Entry, start, t int64) head.Point {
	return head.Point{Start: start, T: t, IsExact: e.CheckedPoint&series.ExactStart != 0}
}

// place applies head.Series.Fit, with what the stored samples add.
func (w *appender) place(s *head.Series, p head.Point) destination {
	if !w.past.isSkipped && !s.ConfirmedIn(w.past.epoch) {
		w.past.of(s).recordIn(s, &w.writers)
		w.writers.Confirm(s, w.past.epoch)
	}
	switch s.Fit(p) {
	case head.Interleaves:
		return divertedSeries
	case head.Early:
		return earlySeries
	case head.Backlog:
		if w.past.err != nil {
			return unplaced
		}
		return w.past.ensure(s).placeBacklog(p)
	case head.TakesOver:
		w.past.ensure(s) // The series is about to forget a stretch, in which later points of the batch may fall.
	}
	return plainSeries
}

// setAside leaves an entry for the pipeline to divert, or for a retry. The lists begin with the entry's own samples.
//
// It is reported as rejected too, because a node of 0.11.0 that has received the request passes that on to the client.
func (w *appender) setAside(to destination, s *head.Series, e *series.Entry, samples []series.Sample, histograms []series.Histogram) {
	start, t := e.FirstTimes(samples, histograms)
	hash := series.HashPoint(e.Key, start, t)
	if to == unplaced {
		w.unplaced, w.written.FailedKeys = append(w.unplaced, hash), append(w.written.FailedKeys, series.HashKey(e.Key))
		return
	}
	s.KeepActive(w.now)
	w.written.RejectSeries(series.ReasonMultipleWriters, e.Key, e.Len(), func() string {
		return fmt.Sprintf("several processes write this series; give each its own service.instance.id: %.1000s", s.Labels)
	})
	w.written.RejectOf(s.Labels.Get(promlabels.MetricName), e.Len())
	w.written.SecondWriters = append(w.written.SecondWriters, hash)
	if to == earlySeries {
		w.written.EarlyPoints = append(w.written.EarlyPoints, hash)
	}
}

// withoutSecondWriters returns the batch to write again after a conflict: without the entries that the first attempt has
// set aside, and without checks. The caller gets the result of the first attempt, and a later one could decide differently.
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
