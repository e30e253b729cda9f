package promql

import (
	"cmp"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	apiv1 "github.com/prometheus/prometheus/web/api/v1"

	"herringbone/storage/series"
)

// This file turns the counts of all label values into the short lists that the cardinality endpoints return.

func countPairs(c *series.Cardinality) (n int) {
	for _, counts := range c.Labels {
		n += len(counts)
	}
	return n
}

// sumSeries returns how many series have a label.
func sumSeries(counts []series.ValueCount) (n uint64) {
	for _, count := range counts {
		n += count.Series
	}
	return n
}

// mostSeries returns the values with the most series.
func mostSeries(counts []series.ValueCount, limit int) []apiv1.TSDBStat {
	r := newRanking(limit)
	for _, count := range counts {
		r.add(count.Series, count.Value)
	}
	return r.most()
}

func prometheusStatus(c *series.Cardinality, minT, maxT int64, limit int) *apiv1.TSDBStatus {
	values, bytes, pairs := newRanking(limit), newRanking(limit), newRanking(limit)
	for name, counts := range c.Labels {
		size := uint64(0)
		for _, count := range counts {
			pairs.add(count.Series, name, "=", count.Value)
			size += uint64(len(count.Value)) * count.Series
		}
		values.add(uint64(len(counts)), name)
		bytes.add(size, name)
	}
	return &apiv1.TSDBStatus{
		HeadStats:                   apiv1.HeadStats{NumSeries: c.Series, NumLabelPairs: countPairs(c), MinTime: minT, MaxTime: maxT},
		SeriesCountByMetricName:     mostSeries(c.Labels[labels.MetricName], limit),
		LabelValueCountByLabelName:  values.most(),
		MemoryInBytesByLabelName:    bytes.most(),
		SeriesCountByLabelValuePair: pairs.most(),
	}
}

// ranking keeps the greatest of the numbers that it is given. Among equal ones, it keeps the names that sort first.
type ranking struct {
	limit int
	kept  []apiv1.TSDBStat
	least apiv1.TSDBStat // What ranks below it is not among them.
	name  []byte         // Scratch of add.
}

func newRanking(limit int) *ranking { return &ranking{limit: limit, kept: []apiv1.TSDBStat{}} }

// add gives it a positive number, and the parts of its name.
func (r *ranking) add(n uint64, name ...string) {
	if n < r.least.Value {
		return
	}
	r.name = r.name[:0]
	for _, part := range name {
		r.name = append(r.name, part...)
	}
	if n == r.least.Value && string(r.name) > r.least.Name {
		return
	}
	r.kept = append(r.kept, apiv1.TSDBStat{Name: string(r.name), Value: n})
	if len(r.kept) == 2*r.limit {
		r.least = r.most()[r.limit-1]
	}
}

// most returns the limit greatest, greatest first.
func (r *ranking) most() []apiv1.TSDBStat {
	slices.SortFunc(r.kept, func(a, b apiv1.TSDBStat) int {
		return cmp.Or(cmp.Compare(b.Value, a.Value), cmp.Compare(a.Name, b.Name))
	})
	r.kept = r.kept[:min(r.limit, len(r.kept))]
	return r.kept
}
