package rules

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"time"

	"github.com/prometheus/prometheus/model/labels"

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
	q.Matchers = []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, b.rule.Record)}
	resolutions, err := b.opts.Aggregates.Resolutions(ctx, b.group.Tenant, q)
	if err != nil {
		return err
	}
	for _, r := range resolutions {
		if !r.SamplesDropped {
			continue
		}
		wanted := aggregate.Query{Query: q, Resolution: r.Millis, Coarsest: r.Millis, Columns: aggregate.First, OnlyDropped: true}
		wanted.MinT, wanted.MaxT = q.MinT-r.Millis, q.MaxT+r.Millis // Only whole intervals are returned.
		if err := b.checkAggregates(ctx, wanted, times); err != nil {
			return err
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

// checkAggregates is checkNotHidden for the aggregates that q selects.
func (b *backfill) checkAggregates(ctx context.Context, q aggregate.Query, times map[string][]int64) error {
	set, err := b.opts.Aggregates.SelectAggregates(ctx, b.group.Tenant, q)
	if err != nil {
		return err
	}
	defer set.Close()
	var samples series.Samples
	var aggregates aggregate.Buckets
	for set.Next() {
		s := set.At()
		written := times[string(series.AppendKey(nil, s.Labels()))]
		if written == nil {
			continue
		}
		if err := s.Read(&samples, &aggregates); err != nil {
			return err
		}
		for i := range aggregates.Len() {
			first, last := aggregates.Times(i)
			if from, to := series.Between(written, first, last); from < to {
				return hiddenError(s.Labels(), written[from], b.end)
			}
		}
	}
	return set.Err()
}

func hiddenError(ls labels.Labels, from int64, to time.Time) error {
	return httpError{fmt.Errorf("%.300s has only downsampled data at this time, which would hide the new samples: "+
		"delete the series of this rule from %s to %s, and run the backfill again",
		ls.String(), time.UnixMilli(from).UTC().Format(time.RFC3339), to.UTC().Format(time.RFC3339)), http.StatusConflict}
}
