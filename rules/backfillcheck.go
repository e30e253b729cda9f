package rules

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// This file rejects a backfill whose output PromQL would ignore. Once the raw samples of a series are dropped, an aggregate
// hides every new sample between its first and its last one.

// checkNotHidden returns an error if an aggregate would hide a sample of batch.
func (b *backfill) checkNotHidden(ctx context.Context, batch *series.Batch) error {
	if b.opts.Aggregates == nil {
		return nil
	}
	times, q := timesBySeries(batch)
	q.Matchers = b.outputMatchers()
	resolutions, err := b.opts.Aggregates.Resolutions(ctx, b.group.Tenant, q)
	if err != nil {
		return err
	}
	for _, r := range slices.Backward(resolutions) { // The coarsest first, because a delete removes the most of it.
		if !r.SamplesDropped {
			continue
		}
		first, err := b.firstHidden(ctx, q, r.Millis, times)
		if err != nil {
			return err
		}
		if first != math.MaxInt64 {
			return b.hiddenError(ctx, first, r.Millis)
		}
	}
	return nil
}

// timesBySeries returns the timestamps of a batch by series key, and their range.
func timesBySeries(batch *series.Batch) (map[string][]int64, series.Query) {
	times, all := map[string][]int64{}, series.Query{MinT: math.MaxInt64, MaxT: math.MinInt64}
	add := func(key []byte, t int64) {
		times[string(key)] = append(times[string(key)], t)
		all.MinT, all.MaxT = min(all.MinT, t), max(all.MaxT, t)
	}
	floats, histograms := batch.Samples, batch.Histograms
	for _, e := range batch.Entries {
		for _, s := range floats[:e.Samples] {
			add(e.Key, s.T)
		}
		for _, h := range histograms[:e.Histograms] {
			add(e.Key, h.T)
		}
		floats, histograms = floats[e.Samples:], histograms[e.Histograms:]
	}
	return times, all
}

// outputMatchers select the series that the rule may write.
func (b *backfill) outputMatchers() []*labels.Matcher {
	matchers := []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, b.rule.Record)}
	b.rule.labels.Range(func(l labels.Label) {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, l.Name, l.Value))
	})
	return matchers
}

// eachDropped calls visit with the aggregates of each series around the range of q, if their raw samples were dropped.
func (b *backfill) eachDropped(ctx context.Context, q series.Query, resolution int64, visit func(labels.Labels, *aggregate.Buckets)) error {
	q.MinT, q.MaxT = q.MinT-resolution, q.MaxT+resolution // Only whole intervals are returned.
	wanted := aggregate.Query{Query: q, Resolution: resolution, Coarsest: resolution, Columns: aggregate.First, OnlyDropped: true}
	set, err := b.opts.Aggregates.SelectAggregates(ctx, b.group.Tenant, wanted)
	if err != nil {
		return err
	}
	defer set.Close()
	var samples series.Samples
	var aggregates aggregate.Buckets
	for set.Next() {
		s := set.At()
		if err := s.Read(&samples, &aggregates); err != nil {
			return err
		}
		visit(s.Labels(), &aggregates)
	}
	return set.Err()
}

// firstHidden returns the earliest of the times that an aggregate would hide, or math.MaxInt64.
func (b *backfill) firstHidden(ctx context.Context, q series.Query, resolution int64, times map[string][]int64) (int64, error) {
	earliest := int64(math.MaxInt64)
	err := b.eachDropped(ctx, q, resolution, func(ls labels.Labels, a *aggregate.Buckets) {
		written := times[string(series.AppendKey(nil, ls))]
		for i := range a.Len() {
			first, last := a.Times(i)
			if from, to := series.Between(written, first, last); from < to {
				earliest = min(earliest, written[from])
			}
		}
	})
	return earliest, err
}

// hiddenError explains how to continue a backfill whose samples are hidden from the time first on.
//
// A delete removes every interval that it touches. So the advice names whole intervals, and a backfill that covers them all.
// The range ends with the last aggregate that is in the way, which leaves later raw samples alone.
func (b *backfill) hiddenError(ctx context.Context, first, resolution int64) error {
	matchers, end := b.outputMatchers(), b.end.UnixMilli()
	to := first - 1 - (first-1+resolution)%resolution + resolution // The end of its interval.
	from := to - resolution + 1
	err := b.eachDropped(ctx, series.Query{Matchers: matchers, MinT: first, MaxT: end}, resolution, func(_ labels.Labels, a *aggregate.Buckets) {
		for i := range a.Len() {
			if begins, _ := a.Times(i); begins <= end {
				to = max(to, a.Ends[i])
			}
		}
	})
	if err != nil {
		return err
	}
	text := func(t int64) string { return time.UnixMilli(t).UTC().Format(time.RFC3339Nano) }
	selector := &parser.VectorSelector{LabelMatchers: matchers}
	return httpError{fmt.Errorf("from %s on, this rule has only downsampled data, which would hide the new samples: "+
		"to keep that data, run the backfill with --end=%s; to replace it, check that the rule's inputs still exist, "+
		"delete %s from %s to %s, and run the backfill with --start=%[4]s --end=%[6]s",
		text(first), text(first-1), selector, text(from), text(to), text(max(to, end))), http.StatusConflict}
}
