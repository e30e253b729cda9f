package oldwal

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// difference is what an old WAL has and the cluster does not, leaving out what was deleted.
type difference struct {
	missing series.Batch
	unrestored
}

func seriesKey(ls labels.Labels) string { return string(series.AppendKey(nil, ls)) }

// compare compares some series of a metric with the cluster.
func (w *walRecovery) compare(ctx context.Context, t series.Tenant, name string, list []*head.Chunks) (*difference, error) {
	left, q := map[string]*head.Chunks{}, series.Query{MinT: math.MaxInt64, MaxT: math.MinInt64}
	for _, s := range list {
		if minT, maxT, ok := s.TimeRange(); ok {
			left[seriesKey(s.Labels())] = s
			q.MinT, q.MaxT = min(q.MinT, minT), max(q.MaxT, maxT)
		}
	}
	q.Matchers = []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, name)}
	var d difference
	var err error
	if d.exemplars, err = w.missingExemplars(ctx, t, q.Matchers, list); err != nil || len(left) == 0 {
		return &d, err
	}
	set, err := w.Source.Select(ctx, t, q)
	if err != nil {
		return nil, err
	}
	defer set.Close()
	deleted, err := w.deletes(ctx, t)
	if err != nil {
		return nil, err
	}
	var there series.Samples
	for set.Next() {
		key := seriesKey(set.At().Labels())
		s := left[key]
		if s == nil {
			continue
		}
		if err := set.At().Read(&there); err != nil {
			return nil, err
		}
		d.add(key, s, &there, deleted)
		delete(left, key)
	}
	for key, s := range left {
		d.add(key, s, &series.Samples{}, deleted)
	}
	dropped, err := w.Catalog.LastDroppedReceipt(ctx, t) // After the deletes, so that none is missed in between.
	if dropped.Seq > w.known.CatalogVersion {
		d.unchecked, d.missing = len(d.missing.Samples)+len(d.missing.Histograms), series.Batch{}
	}
	return &d, errors.Join(err, set.Err())
}

// deletes returns the deletes that apply to the WAL. Call it after a query, not before: otherwise the
// samples of a delete in between would look as if they were missing.
func (w *walRecovery) deletes(ctx context.Context, t series.Tenant) ([]manifest.Tombstone, error) {
	all, err := w.Catalog.Receipts(ctx, t, math.MaxInt32)
	return slices.DeleteFunc(all, w.known.covers), err
}

// deletedTimes returns a function that reports whether a timestamp of a series was deleted.
func deletedTimes(deleted []manifest.Tombstone, ls labels.Labels) func(at int64) bool {
	deleted = slices.DeleteFunc(slices.Clone(deleted), func(t manifest.Tombstone) bool { return !t.HidesSeries(ls) })
	return func(at int64) bool {
		return slices.ContainsFunc(deleted, func(t manifest.Tombstone) bool { return t.MinT <= at && at <= t.MaxT })
	}
}

// add compares the samples of a series with those that the cluster has.
func (d *difference) add(key string, s *head.Chunks, there *series.Samples, deleted []manifest.Tombstone) {
	isDeleted := deletedTimes(deleted, s.Labels())
	var own series.Samples
	s.Read(&own, math.MinInt64, math.MaxInt64)
	b, entry := &d.missing, series.Entry{Key: []byte(key)}
	for i, at := range own.Times {
		j, known := slices.BinarySearch(there.Times, at)
		switch h := own.HistogramAt(i); {
		case isDeleted(at):
		case known:
			if !sameValue(&own, i, there, j) {
				d.conflicts++
			}
		case h != nil:
			b.Histograms = append(b.Histograms, *h)
			entry.Histograms++
		default:
			b.Samples = append(b.Samples, series.Sample{T: at, Start: own.StartAt(i), V: own.Values[i]})
			entry.Samples++
		}
	}
	if entry.Samples+entry.Histograms > 0 {
		b.Entries = append(b.Entries, entry)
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

// missingExemplars counts the exemplars of some series of a metric that the cluster does not have.
func (w *walRecovery) missingExemplars(ctx context.Context, t series.Tenant, metric []*labels.Matcher, list []*head.Chunks) (n int, err error) {
	minT, maxT := int64(math.MaxInt64), int64(math.MinInt64)
	for _, s := range list {
		for _, e := range s.ExemplarsIn(math.MinInt64, math.MaxInt64) {
			minT, maxT = min(minT, e.T), max(maxT, e.T)
		}
	}
	if minT > maxT {
		return 0, nil
	}
	found, err := w.Exemplars.SelectExemplars(ctx, t, minT, maxT, metric)
	if err != nil {
		return 0, err
	}
	deleted, err := w.deletes(ctx, t)
	if err != nil {
		return 0, err
	}
	type identity struct {
		series, labels string
		t              int64
		value          uint64
	}
	identify := func(ls labels.Labels, e series.Exemplar) identity {
		return identity{seriesKey(ls), seriesKey(e.Labels), e.T, math.Float64bits(e.V)}
	}
	there := map[identity]bool{}
	for _, s := range found {
		for _, e := range s.Exemplars {
			there[identify(s.Labels, e)] = true
		}
	}
	for _, s := range list {
		isDeleted := deletedTimes(deleted, s.Labels())
		for _, e := range s.ExemplarsIn(minT, maxT) {
			if !there[identify(s.Labels(), e)] && !isDeleted(e.T) {
				n++
			}
		}
	}
	return n, nil
}
