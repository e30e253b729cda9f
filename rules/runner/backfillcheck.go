package runner

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// This file rejects a backfill whose output PromQL would ignore. Once the raw samples of a series are dropped, an aggregate
// hides every new sample between its first and its last one.

// checkNotHidden returns an error if an aggregate would hide a sample of batch.
func (b *backfill) checkNotHidden(ctx context.Context, batch *series.Batch) error {
	if b.env.Aggregates == nil {
		return nil
	}
	times, q := timesBySeries(batch)
	q.Matchers = b.outputMatchers()
	resolutions, err := aggregate.DroppedResolutions(ctx, b.env.Aggregates, b.group.Tenant, q)
	if err != nil {
		return err
	}
	for _, resolution := range slices.Backward(resolutions) { // The coarsest first, because a delete removes the most of it.
		first, err := b.firstHidden(ctx, q, resolution, times)
		if err != nil {
			return err
		}
		if first != nil {
			return b.hiddenError(ctx, *first, resolution)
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
	b.rule.LabelSet.Range(func(l labels.Label) {
		matchers = append(matchers, labels.MustNewMatcher(labels.MatchEqual, l.Name, l.Value))
	})
	return matchers
}

// eachDropped calls visit with the aggregates of each series around the range of q, if their raw samples were dropped.
func (b *backfill) eachDropped(ctx context.Context, q series.Query, resolution int64, visit func(labels.Labels, *aggregate.Buckets)) error {
	dropped := aggregate.DroppedQuery{Query: q, Resolution: resolution}
	return aggregate.EachDropped(ctx, b.env.Aggregates, b.group.Tenant, dropped, func(ls labels.Labels, a *aggregate.Buckets) error {
		visit(ls, a)
		return nil
	})
}

// hiddenSample is a sample that an aggregate would hide.
type hiddenSample struct {
	series string
	t      int64
}

// firstHidden returns the earliest of the times that an aggregate would hide, or nil.
func (b *backfill) firstHidden(ctx context.Context, q series.Query, resolution int64, times map[string][]int64) (*hiddenSample, error) {
	var earliest *hiddenSample
	err := b.eachDropped(ctx, q, resolution, func(ls labels.Labels, a *aggregate.Buckets) {
		written := times[string(series.AppendKey(nil, ls))]
		for i := range a.Len() {
			first, last := a.Times(i)
			from, to := series.Between(written, first, last)
			if from >= to {
				continue
			}
			if earliest == nil || written[from] < earliest.t {
				earliest = &hiddenSample{series: ls.String(), t: written[from]}
			}
		}
	})
	return earliest, err
}

// hiddenError reports the range in which downsampled data blocks the backfill. A delete removes every interval that it touches,
// so the range has whole intervals. It ends with the last aggregate that is in the way.
//
// The message has neither a selector nor flags to copy. A request covers only a part of one rule's backfill, and cannot tell
// which series with the rule's name come from other rules or senders.
func (b *backfill) hiddenError(ctx context.Context, first hiddenSample, resolution int64) error {
	end := b.end.UnixMilli()
	to := first.t - 1 - (first.t-1+resolution)%resolution + resolution // The end of its interval.
	from := to - resolution + 1
	q := series.Query{Matchers: b.outputMatchers(), MinT: first.t, MaxT: end}
	err := b.eachDropped(ctx, q, resolution, func(_ labels.Labels, a *aggregate.Buckets) {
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
	return HiddenError{fmt.Errorf("from %s to %s, series such as %s have only downsampled data, which would hide the new samples. "+
		"To keep that data, backfill the times before and after this range. "+
		"To replace it, check that the rule's inputs still exist, delete the rule's series in this range, and repeat the backfill, widened to cover the range. "+
		"Other rules or senders may write the same metric, so first check what your selector matches",
		text(from), text(to), first.series)}
}
