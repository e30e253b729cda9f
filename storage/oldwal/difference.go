package oldwal

import (
	"context"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Both comparisons in this file query the store first and list the deletes second. In the other order, the samples of a
// delete in between would be neither in the store nor covered by the list, and would look as if they were missing.

// metric is the series of a segment that have one tenant and metric name.
type metric struct {
	tenant series.Tenant
	name   string
	series []*head.Chunks
}

func (m metric) matchers() []*labels.Matcher {
	return []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, m.name)}
}

// difference is what a segment has and the store does not, apart from what was deleted.
type difference struct {
	missing series.Batch // Safe to write.
	deleted int          // Samples that a listed delete covers.
	left    unrestored
}

func seriesKey(ls labels.Labels) string { return string(series.AppendKey(nil, ls)) }

// compare compares the samples and exemplars of a metric with those in the store.
func (s *segmentRecovery) compare(ctx context.Context, m metric) (d difference, err error) {
	d, err = s.compareSamples(ctx, m)
	if err != nil {
		return d, err
	}
	d.left.exemplars, err = s.countMissingExemplars(ctx, m)
	return d, err
}

func (s *segmentRecovery) compareSamples(ctx context.Context, m metric) (d difference, err error) {
	unmatched := map[string]*head.Chunks{} // By key: the series that the store has not returned yet.
	q := series.Query{Matchers: m.matchers(), MinT: math.MaxInt64, MaxT: math.MinInt64}
	for _, chunks := range m.series {
		if minT, maxT, ok := chunks.TimeRange(); ok {
			unmatched[seriesKey(chunks.Labels())] = chunks
			q.MinT, q.MaxT = min(q.MinT, minT), max(q.MaxT, maxT)
		}
	}
	if len(unmatched) == 0 {
		return d, nil
	}
	set, err := s.Source.Select(ctx, m.tenant, q)
	if err != nil {
		return d, err
	}
	defer set.Close()
	missed, err := s.Catalog.DeletesAfter(ctx, m.tenant, s.position)
	if err != nil {
		return d, err
	}
	var stored series.Samples
	for set.Next() {
		key := seriesKey(set.At().Labels())
		chunks := unmatched[key]
		if chunks == nil {
			continue
		}
		if err := set.At().Read(&stored); err != nil {
			return d, err
		}
		d.add(key, chunks, &stored, missed.Requests)
		delete(unmatched, key)
	}
	for key, chunks := range unmatched {
		d.add(key, chunks, &series.Samples{}, missed.Requests)
	}
	if missed.Incomplete[m.tenant] && !s.approved { // Any of the gaps may be the work of an unlisted delete.
		d.left.withheld = len(d.missing.Samples) + len(d.missing.Histograms)
		d.missing = series.Batch{}
	}
	if s.approved && !s.located { // The deletes may precede the samples, of which the file may be the only copy.
		d.left.unordered = d.deleted
	}
	return d, set.Err()
}

// deletedTimes returns a function that reports whether a timestamp of a series was deleted.
func deletedTimes(requests []manifest.Tombstone, ls labels.Labels) func(at int64) bool {
	matching := slices.DeleteFunc(slices.Clone(requests), func(t manifest.Tombstone) bool { return !t.HidesSeries(ls) })
	return func(at int64) bool {
		return slices.ContainsFunc(matching, func(t manifest.Tombstone) bool { return t.MinT <= at && at <= t.MaxT })
	}
}

// add compares the samples of one series with those in the store.
func (d *difference) add(key string, chunks *head.Chunks, stored *series.Samples, requests []manifest.Tombstone) {
	isDeleted := deletedTimes(requests, chunks.Labels())
	var own series.Samples
	chunks.Read(&own, math.MinInt64, math.MaxInt64)
	entry := series.Entry{Key: []byte(key)}
	for i, at := range own.Times {
		if isDeleted(at) {
			d.deleted++
			continue
		}
		if j, found := slices.BinarySearch(stored.Times, at); found {
			if !sameValue(&own, i, stored, j) {
				d.left.conflicts++
			}
			continue
		}
		if h := own.HistogramAt(i); h != nil {
			d.missing.Histograms = append(d.missing.Histograms, *h)
			entry.Histograms++
		} else {
			d.missing.Samples = append(d.missing.Samples, series.Sample{T: at, Start: own.StartAt(i), V: own.Values[i]})
			entry.Samples++
		}
	}
	if entry.Samples+entry.Histograms > 0 {
		d.missing.Entries = append(d.missing.Entries, entry)
	}
}

// sameValue reports whether sample i of a and sample j of b have the same value.
func sameValue(a *series.Samples, i int, b *series.Samples, j int) bool {
	x, y := a.HistogramAt(i), b.HistogramAt(j)
	if x == nil || y == nil {
		return x == y && math.Float64bits(a.Values[i]) == math.Float64bits(b.Values[j])
	}
	normalized := func(h *series.Histogram) *histogram.FloatHistogram {
		if h.H != nil {
			return h.H.ToFloat(nil).Compact(0)
		}
		return h.FH.Copy().Compact(0)
	}
	return normalized(x).Equals(normalized(y))
}

// exemplarKey identifies an exemplar.
type exemplarKey struct {
	series, labels string
	t              int64
	value          uint64
}

func keyOfExemplar(ls labels.Labels, e series.Exemplar) exemplarKey {
	return exemplarKey{seriesKey(ls), seriesKey(e.Labels), e.T, math.Float64bits(e.V)}
}

// countMissingExemplars counts the exemplars of a metric that the store does not have and that were not deleted.
func (s *segmentRecovery) countMissingExemplars(ctx context.Context, m metric) (n int, err error) {
	minT, maxT := int64(math.MaxInt64), int64(math.MinInt64)
	for _, chunks := range m.series {
		for _, e := range chunks.ExemplarsIn(math.MinInt64, math.MaxInt64) {
			minT, maxT = min(minT, e.T), max(maxT, e.T)
		}
	}
	if minT > maxT {
		return 0, nil
	}
	found, err := s.Exemplars.SelectExemplars(ctx, m.tenant, minT, maxT, m.matchers())
	if err != nil {
		return 0, err
	}
	missed, err := s.Catalog.DeletesAfter(ctx, m.tenant, s.position)
	if err != nil {
		return 0, err
	}
	stored := map[exemplarKey]bool{}
	for _, of := range found {
		for _, e := range of.Exemplars {
			stored[keyOfExemplar(of.Labels, e)] = true
		}
	}
	for _, chunks := range m.series {
		isDeleted := deletedTimes(missed.Requests, chunks.Labels())
		for _, e := range chunks.ExemplarsIn(minT, maxT) {
			if !stored[keyOfExemplar(chunks.Labels(), e)] && !isDeleted(e.T) {
				n++
			}
		}
	}
	return n, nil
}
