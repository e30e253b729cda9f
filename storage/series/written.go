package series

import (
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/prometheus/prometheus/model/labels"
)

// Rejection counts the samples, histograms and exemplars that were set aside
// for one reason, with the first of them as an example.
type Rejection struct {
	Reason  Reason
	Count   int
	Example string // For people: names the series and the cause.
	Metric  string `json:",omitempty"` // Of the example, if it is known.
}

// Reason says why a sample was set aside; it is a metric's label value.
type Reason string

// The reasons.
const (
	ReasonLabels    Reason = "invalid_labels"
	ReasonFuture    Reason = "too_far_in_future"
	ReasonTooOld    Reason = "older_than_retention"
	ReasonTime      Reason = "invalid_time" // Not to be stored, whatever the retention.
	ReasonHistogram Reason = "invalid_histogram"
	ReasonExemplar  Reason = "invalid_exemplar"
	ReasonEmpty     Reason = "no_samples"
	ReasonLimit     Reason = "limit" // The series is new, and its tenant may have no more.
	// ReasonExemplarLimit: there were more exemplars than their tenant may write in that time.
	ReasonExemplarLimit Reason = "exemplar_limit"
	// ReasonUntranslated: what came by another protocol has no form as a series, or is malformed.
	ReasonUntranslated Reason = "untranslated"
	ReasonText         Reason = "text" // A text where others have numbers.
	// ReasonAborted: the sample is valid, but its request asked for all or nothing and had an invalid one.
	ReasonAborted Reason = "request_aborted"
	// ReasonNotAllowed: the series does not match the label selectors of its token or request.
	ReasonNotAllowed Reason = "series_not_allowed"
	// ReasonMultipleWriters only passes from the store to the write pipeline, which diverts the samples. See Entry.CheckedPoint.
	ReasonMultipleWriters Reason = "multiple_writers"
	// ReasonDownsampled: the sample lies inside an aggregate whose raw samples were dropped.
	ReasonDownsampled Reason = "already_downsampled"
)

// Reasons are those that a client can get.
var Reasons = []Reason{
	ReasonLabels, ReasonFuture, ReasonTooOld, ReasonTime, ReasonHistogram, ReasonExemplar, ReasonEmpty, ReasonLimit, ReasonExemplarLimit,
	ReasonUntranslated, ReasonText, ReasonAborted, ReasonNotAllowed, ReasonDownsampled,
}

// Tolerated reports whether a rejection loses no sample. It is counted, but does not make the write a partial one.
func (r Reason) Tolerated() bool {
	return r == ReasonExemplar || r == ReasonExemplarLimit || r == ReasonText || r == ReasonEmpty
}

// Counts are numbers of float samples, histograms and exemplars.
type Counts struct{ Samples, Histograms, Exemplars int }

// AddEntry counts all that belongs to an entry.
func (c *Counts) AddEntry(e *Entry) {
	c.add(Counts{int(e.Samples), int(e.Histograms), int(e.Exemplars)})
}

func (c *Counts) add(o Counts) {
	c.Samples, c.Histograms, c.Exemplars = c.Samples+o.Samples, c.Histograms+o.Histograms, c.Exemplars+o.Exemplars
}

// Written is the result of a write. In the write pipeline's result, every sample, histogram and exemplar is counted
// exactly once: as stored, overwritten, deduplicated, dropped, skipped or rejected.
type Written struct {
	// What was stored.
	Samples    int
	Histograms int
	Exemplars  int

	Overwritten  Counts `json:"-"` // Replaced by a sample of the same batch with the same series and timestamp.
	Deduplicated Counts `json:"-"` // Sent by an HA replica that is not elected.
	Dropped      Counts `json:"-"` // Dropped by relabelling, or imported samples of RuleResultMetric.
	Skipped      Counts `json:"-"` // Imported into a period that the series already covers.

	// Replaced is the number of stored values that an import changed. They are a part of Samples and Histograms.
	Replaced int `json:"-"`
	// ReplacedUnknown says why Replaced may be too low, or is empty.
	ReplacedUnknown string `json:"-"`

	Rejected []Rejection
	// RejectedOf breaks the rejected count down by metric, for up to maxRejectedMetrics metrics.
	RejectedOf map[string]int `json:",omitempty"`

	// The store uses these fields to tell the pipeline which parts of the batch were stored.

	// RejectedKeys has the HashKey of each entry that was rejected as a whole.
	RejectedKeys []uint64 `json:",omitempty"`
	// SecondWriters has the HashPoint of each entry that was rejected with ReasonMultipleWriters. Its key is not enough, because
	// the batch can have the same series from the accepted process too.
	SecondWriters []uint64 `json:",omitempty"`
	// EarlyPoints lists the SecondWriters that precede what their process may write to the plain series.
	EarlyPoints []uint64 `json:",omitempty"`
	// FailedKeys has the HashKey of each entry that is not known to be stored. It is set only along with an error.
	FailedKeys []uint64 `json:",omitempty"`
	// Repeated is set if the batch may have two samples with the same series and timestamp. Both are counted as stored.
	Repeated bool `json:",omitempty"`
	// MetadataDeclined is set if the batch's metadata is not known to be stored.
	MetadataDeclined bool `json:",omitempty"`
}

// HashKey returns a hash of an entry's key that is the same on all nodes.
func HashKey(key []byte) uint64 { return xxhash.Sum64(key) }

// Acknowledged counts everything that was not rejected: the client has no reason to send it again.
func (w *Written) Acknowledged() Counts {
	c := Counts{w.Samples, w.Histograms, w.Exemplars}
	c.add(w.Overwritten)
	c.add(w.Deduplicated)
	c.add(w.Dropped)
	c.add(w.Skipped)
	return c
}

// StoredAny reports whether a sample, histogram or exemplar was stored.
func (w *Written) StoredAny() bool { return w.Samples+w.Histograms+w.Exemplars > 0 }

// OnlyDeduplicated reports whether all that was acknowledged came from a standby HA replica.
func (w *Written) OnlyDeduplicated() bool {
	return w.Deduplicated != Counts{} && w.Deduplicated == w.Acknowledged()
}

// Partial reports whether any sample was rejected.
func (w *Written) Partial() bool {
	return slices.ContainsFunc(w.Rejected, func(r Rejection) bool { return !r.Reason.Tolerated() })
}

// RejectedOf outlives the request in usage records, so both the number and the length of its names are bounded.
const maxRejectedMetrics, maxRejectedNameLength = 1000, 1024

// RejectOf says of which metric n samples are that Reject was told of.
func (w *Written) RejectOf(metric string, n int) {
	if _, known := w.RejectedOf[metric]; !known && (len(w.RejectedOf) >= maxRejectedMetrics || len(metric) > maxRejectedNameLength) {
		return
	}
	if w.RejectedOf == nil {
		w.RejectedOf = map[string]int{}
	}
	w.RejectedOf[metric] += n
}

// UnrejectOf takes back a call of RejectOf.
func (w *Written) UnrejectOf(metric string, n int) {
	if w.RejectedOf[metric] > n {
		w.RejectedOf[metric] -= n
	} else {
		delete(w.RejectedOf, metric)
	}
}

// Reject adds n set-aside samples. Only the first example of a reason is kept,
// so example is called at most once a reason.
func (w *Written) Reject(r Reason, n int, example func() string) { w.RejectMetric(r, "", n, example) }

// RejectMetric is Reject for samples whose metric is known.
func (w *Written) RejectMetric(r Reason, metric string, n int, example func() string) {
	if !w.addToRejection(r, n) {
		metric = strings.Clone(metric[:min(len(metric), maxRejectedNameLength)])
		w.Rejected = append(w.Rejected, Rejection{Reason: r, Count: n, Example: example(), Metric: metric})
	}
}

// RejectSeries is Reject for samples of the series with the given key, which may be malformed.
func (w *Written) RejectSeries(r Reason, key []byte, n int, example func() string) {
	if !w.addToRejection(r, n) {
		w.RejectMetric(r, MetricOfKey(key), n, example)
	}
}

// MetricOfKey returns the metric name in a key for a diagnostic, or "". A very long name is truncated.
func MetricOfKey(key []byte) string {
	name, _, _ := FindLabel(key, labels.MetricName)
	return string(name[:min(len(name), maxRejectedNameLength)])
}

// addToRejection counts n more samples for a reason. It returns false if the reason is new.
func (w *Written) addToRejection(r Reason, n int) bool {
	for i := range w.Rejected {
		if w.Rejected[i].Reason == r {
			w.Rejected[i].Count += n
			return true
		}
	}
	return false
}

// Add adds what became of another part of a write.
func (w *Written) Add(part *Written) {
	w.Samples, w.Histograms, w.Exemplars = w.Samples+part.Samples, w.Histograms+part.Histograms, w.Exemplars+part.Exemplars
	w.Overwritten.add(part.Overwritten)
	w.Deduplicated.add(part.Deduplicated)
	w.Dropped.add(part.Dropped)
	w.Skipped.add(part.Skipped)
	w.Replaced += part.Replaced
	if part.ReplacedUnknown != "" {
		w.ReplacedUnknown = part.ReplacedUnknown
	}
	w.RejectedKeys, w.Repeated = append(w.RejectedKeys, part.RejectedKeys...), w.Repeated || part.Repeated
	w.FailedKeys = append(w.FailedKeys, part.FailedKeys...)
	w.SecondWriters, w.EarlyPoints = append(w.SecondWriters, part.SecondWriters...), append(w.EarlyPoints, part.EarlyPoints...)
	w.MetadataDeclined = w.MetadataDeclined || part.MetadataDeclined
	for _, r := range part.Rejected {
		w.RejectMetric(r.Reason, r.Metric, r.Count, func() string { return r.Example })
	}
	for metric, n := range part.RejectedOf {
		w.RejectOf(metric, n)
	}
}

// AddOutcome adds what Sink.Append returned for one part of a batch.
func (w *Written) AddOutcome(part *Batch, result *Written, err error) {
	if err == nil || result.StoredAny() {
		w.Add(result)
		return
	}
	w.MetadataDeclined = w.MetadataDeclined || len(part.Metadata) > 0
	for i := range part.Entries {
		w.FailedKeys = append(w.FailedKeys, HashKey(part.Entries[i].Key))
	}
}
