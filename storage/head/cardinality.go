package head

import (
	"context"

	"herringbone/storage/budget"
	"herringbone/storage/series"
)

// valueCountBytes is the memory of a series.ValueCount, in its list and in the sum of several. Its text belongs to a series.
const valueCountBytes = 48

// Cardinality counts the series by their values of some labels, or of all labels if names is empty. It reads only the lengths
// of postings, and reserves the memory of its result. Series that come or go meanwhile may be in some of the counts.
func (t *Index) Cardinality(ctx context.Context, names []string) (series.Cardinality, error) {
	t.indexAll()
	if len(names) == 0 {
		names = t.postings.labelNames()
	}
	c := series.Cardinality{Series: uint64(t.Len()), Labels: map[string][]series.ValueCount{}}
	for _, name := range names {
		expected := len(t.postings.order(name).values)
		if err := budget.Reserve(ctx, int64(expected)*valueCountBytes); err != nil {
			return series.Cardinality{}, err
		}
		counts := make([]series.ValueCount, 0, expected)
		for list := range t.postings.values(name) {
			counts = append(counts, series.ValueCount{Value: list.value, Series: uint64(list.refs.len())})
		}
		if len(counts) > 0 {
			c.Labels[name] = counts
		}
		if ctx.Err() != nil {
			return series.Cardinality{}, ctx.Err()
		}
	}
	return c, nil
}
