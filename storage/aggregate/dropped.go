package aggregate

import (
	"context"
	"errors"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// DroppedResolutions returns the resolutions that have replaced raw samples of matching series in the range of q, in rising order.
func DroppedResolutions(ctx context.Context, src Source, t series.Tenant, q series.Query) ([]int64, error) {
	all, err := src.Resolutions(ctx, t, q)
	var dropped []int64
	for _, r := range all {
		if r.SamplesDropped {
			dropped = append(dropped, r.Millis)
		}
	}
	return dropped, err
}

// DroppedQuery selects the intervals of one resolution that have replaced raw samples. It includes those that its range cuts, and
// may include their neighbours.
type DroppedQuery struct {
	series.Query
	Resolution int64
	// Wanted, if set, excludes series before they are read.
	Wanted func(labels.Labels) bool
}

// EachDropped calls visit with the intervals of each wanted series. They have the columns First and Last, and are valid until it returns.
func EachDropped(ctx context.Context, src Source, t series.Tenant, q DroppedQuery, visit func(labels.Labels, *Buckets) error) (err error) {
	whole := Query{Query: q.Query, Resolution: q.Resolution, Coarsest: q.Resolution, Columns: First | Last, OnlyDropped: true}
	whole.MinT, whole.MaxT = q.MinT-q.Resolution, q.MaxT+q.Resolution // Only whole intervals are returned.
	set, err := src.SelectAggregates(ctx, t, whole)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, set.Close()) }()
	var raw series.Samples
	var rows Buckets
	for set.Next() {
		found := set.At()
		ls := found.Labels()
		if q.Wanted != nil && !q.Wanted(ls) {
			continue
		}
		if err := found.Read(&raw, &rows); err != nil {
			return err
		}
		if err := visit(ls, &rows); err != nil {
			return err
		}
	}
	return set.Err()
}
