package queries

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// notCounted tells the reader of a usage report how a metric without reads may still be in use.
var notCounted = []string{
	`Selectors without = or =~ on the metric name, such as {job="api"}, and the patterns .* and .+`,
	"SQL on the exemplars table, and on the samples table without a simple condition on the metric name, such as =, IN or one LIKE",
	"Reads on other nodes, unless the request has the days parameter, as the web UI does",
	"The info metrics of an info() call whose first argument is empty",
	"Queries that were blocked, or rejected before they ran",
	"The Explore view, searches for metric names, the cardinality API, and selectors with " + ignoreUsageLabel,
	"Queries and rules that run elsewhere: in Prometheus, on forwarded samples, or on Iceberg tables and Parquet files",
}

// past reports the reads on all nodes, and the cost, of the metrics in local during the last days. local has this node's own
// counts. since is the start of the period in which reads were recorded, and pruned is true if some of them are missing.
func (h *HTTP) past(ctx context.Context, t series.Tenant, local []Usage, days int) (list []Usage, since int64, pruned bool, err error) {
	now := time.Now()
	today := series.Day(now.UnixMilli())
	first := today - int64(days) + 1
	since = now.Unix()
	list, byName := make([]Usage, len(local)), make(map[string]*Usage, len(local))
	for i := range local {
		list[i].Metric = local[i].Metric
		byName[list[i].Metric] = &list[i]
	}
	patterns := map[string]Usage{} // Most recur every day, and are matched only once.
	err = h.Past(ctx, t, first, func(d *usage.Day) error {
		if d.ObservedFrom != 0 {
			since = min(since, d.ObservedFrom)
		}
		pruned = pruned || d.MissesReads()
		for name, f := range d.Metric {
			u := byName[name]
			if u == nil {
				continue
			}
			u.addReads(f[usage.MetricReads], dayStart(d.Day))
			u.Samples += f[usage.Samples]
			u.Bytes += f[usage.DayBytes]
			if d.Day >= today-1 {
				u.Series = max(u.Series, f[usage.ActiveSeries])
			}
		}
		for text, n := range d.Patterns {
			p := patterns[text]
			p.addReads(n, dayStart(d.Day))
			patterns[text] = p
		}
		return nil
	})
	if err == nil {
		err = addPatternReads(ctx, list, patterns)
	}
	for i, own := range local {
		if notSavedYet := list[i].Reads == 0 && own.Last >= dayStart(first); notSavedYet {
			list[i].addReads(own.Reads, own.Last)
		}
	}
	sortUsage(list)
	return list, since, pruned, err
}

// dayStart returns the start of a day in Unix seconds.
func dayStart(day int64) int64 { return day * series.DayMillis / 1000 }

func (u *Usage) addReads(n, at int64) {
	if n > 0 {
		u.Reads += n
		u.Last = max(u.Last, at)
	}
}

func addPatternReads(ctx context.Context, list []Usage, patterns map[string]Usage) error {
	for text, p := range patterns {
		m, err := labels.NewMatcher(labels.MatchRegexp, labels.MetricName, text)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		for i := range list {
			if m.Matches(list[i].Metric) {
				list[i].addReads(p.Reads, p.Last)
			}
		}
	}
	return nil
}

// sortByCost sorts by series first, because they determine memory usage. Samples decide until series have been counted.
func sortByCost(list []Usage) {
	slices.SortStableFunc(list, func(a, b Usage) int {
		return cmp.Or(cmp.Compare(b.Series, a.Series), cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(b.Samples, a.Samples))
	})
}
