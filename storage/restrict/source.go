package restrict

import (
	"cmp"
	"context"
	"math"
	"regexp"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// Source behaves like a store that holds only the series that a filter allows. It adds the filter's matchers to each read,
// so the indexes do the work.
type Source struct {
	// Filter returns the filter of the query that a context belongs to.
	Filter     func(context.Context) Filter
	Series     series.Source
	Aggregates aggregate.Source
	Exemplars  series.ExemplarSource
	Metadatas  series.MetadataSource
}

// Select implements series.Source.
func (s *Source) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	return s.Filter(ctx).Select(q, func(q series.Query) (series.Set, error) { return s.Series.Select(ctx, t, q) })
}

// Select returns the allowed series among those that read would return for q.
func (f Filter) Select(q series.Query, read func(series.Query) (series.Set, error)) (series.Set, error) {
	return selectAll(f, q, func(q series.Query) (set[series.Series], error) { return read(q) })
}

// SelectAggregates implements aggregate.Source.
func (s *Source) SelectAggregates(ctx context.Context, t series.Tenant, q aggregate.Query) (aggregate.Set, error) {
	return selectAll(s.Filter(ctx), q.Query, func(narrowed series.Query) (set[aggregate.Series], error) {
		q.Query = narrowed
		return s.Aggregates.SelectAggregates(ctx, t, q)
	})
}

// Resolutions implements aggregate.Source.
func (s *Source) Resolutions(ctx context.Context, t series.Tenant, q series.Query) (all []aggregate.Resolution, _ error) {
	for _, q.Matchers = range s.Filter(ctx).Apply(q.Matchers) {
		found, err := s.Aggregates.Resolutions(ctx, t, q)
		if err != nil {
			return nil, s.Filter(ctx).Redact(err)
		}
		all = MergeResolutions(all, found)
	}
	return all, nil
}

// MergeResolutions adds the resolutions of other series to all, and returns them sorted.
func MergeResolutions(all, more []aggregate.Resolution) []aggregate.Resolution {
	for _, r := range more {
		if i := slices.IndexFunc(all, func(known aggregate.Resolution) bool { return known.Millis == r.Millis }); i >= 0 {
			all[i].SamplesDropped = all[i].SamplesDropped || r.SamplesDropped
		} else {
			all = append(all, r)
		}
	}
	slices.SortFunc(all, func(a, b aggregate.Resolution) int { return cmp.Compare(a.Millis, b.Millis) })
	return all
}

// LabelNames implements series.Source.
func (s *Source) LabelNames(ctx context.Context, t series.Tenant, q series.Query) ([]string, error) {
	return lookUpAll(s.Filter(ctx), q, func(q series.Query) ([]string, error) { return s.Series.LabelNames(ctx, t, q) })
}

// LabelValues implements series.Source.
func (s *Source) LabelValues(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error) {
	return lookUpAll(s.Filter(ctx), q, func(q series.Query) ([]string, error) { return s.Series.LabelValues(ctx, t, name, q) })
}

func lookUpAll(f Filter, q series.Query, lookUp func(series.Query) ([]string, error)) (all []string, _ error) {
	for _, q.Matchers = range f.Apply(q.Matchers) {
		found, err := lookUp(q)
		if err != nil || len(f.lookups) <= 1 {
			return found, f.Redact(err)
		}
		all = append(all, found...)
		slices.Sort(all)
		all = slices.Compact(all)
	}
	if q.Limit > 0 && len(all) > q.Limit {
		all = all[:q.Limit]
	}
	return all, nil
}

// SelectExemplars implements series.ExemplarSource.
func (s *Source) SelectExemplars(ctx context.Context, t series.Tenant, minT, maxT int64, sets ...[]*labels.Matcher) ([]series.ExemplarSeries, error) {
	f := s.Filter(ctx)
	if len(sets) == 0 && f.Restricts() {
		return nil, nil
	}
	found, err := s.Exemplars.SelectExemplars(ctx, t, minT, maxT, f.Apply(sets...)...)
	return found, f.Redact(err)
}

// familySuffixes lists, by metric type, what the names of a family's series may add to the family's name.
var familySuffixes = map[string][]string{
	"counter":        {"_total"},
	"info":           {"_info"},
	"summary":        {"_sum", "_count"},
	"histogram":      {"_bucket", "_sum", "_count"},
	"gaugehistogram": {"_bucket", "_gsum", "_gcount"},
}

// Metadata implements series.MetadataSource. Metadata has no labels, so it is visible if a series of its family is.
func (s *Source) Metadata(ctx context.Context, t series.Tenant, metric string, limit int) ([]series.Metadata, error) {
	if !s.Filter(ctx).Restricts() {
		return s.Metadatas.Metadata(ctx, t, metric, limit)
	}
	all, err := s.Metadatas.Metadata(ctx, t, metric, 0) // Hidden metrics must not use up the limit.
	if err != nil || len(all) == 0 {
		return all, err
	}
	q := series.Query{NoSamples: true}
	if metric != "" {
		m, err := labels.NewMatcher(labels.MatchRegexp, labels.MetricName, regexp.QuoteMeta(metric)+"(|_total|_info|_bucket|_g?sum|_g?count)")
		if err != nil {
			return nil, series.Errorf(series.ErrInvalid, "invalid metric name: %w", err)
		}
		q.Matchers = append(q.Matchers, m)
	}
	var names []string
	hidden := func(m series.Metadata) bool {
		visible := func(suffix string) bool {
			_, found := slices.BinarySearch(names, m.Metric+suffix)
			return found
		}
		return !visible("") && !slices.ContainsFunc(familySuffixes[m.Type], visible)
	}
	for _, r := range RecentFirst() {
		q.MinT, q.MaxT = r.MinT, r.MaxT
		found, err := s.LabelValues(ctx, t, labels.MetricName, q)
		if err != nil {
			return nil, err
		}
		names = append(names, found...)
		if slices.Sort(names); !slices.ContainsFunc(all, hidden) {
			break
		}
	}
	return slices.DeleteFunc(slices.Clone(all), hidden), nil
}

// RecentFirst divides all time into recent data and the history before it, for searches that can stop once they have found
// certain names. It cuts at the start of a day, where files end.
func RecentFirst() []series.TimeRange {
	cut := series.Day(time.Now().Add(-time.Hour).UnixMilli()) * series.DayMillis
	return []series.TimeRange{{MinT: cut, MaxT: math.MaxInt64}, {MinT: math.MinInt64, MaxT: cut - 1}}
}
