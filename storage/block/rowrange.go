package block

import (
	"context"
	"sort"
)

// EachRefIn calls fn for the series that have any of the rows in [from, to), in file order. It reads only a few blocks of the index.
// Each Ref is cut to those rows, but keeps the times of its whole series, so it must not be scanned through a page cache.
func (f *File) EachRefIn(ctx context.Context, from, to int64, fn func(Ref) error) error {
	t, release, err := f.root(ctx)
	if err != nil {
		return err
	}
	defer release()
	metric := sort.Search(len(t.metrics), func(i int) bool { return t.metrics[i].endRow > from })
	if metric == len(t.metrics) {
		return nil
	}
	within := t.metrics[metric].series
	n := t.blockOf(within.first)
	for last := t.blockOf(within.end - 1); n < last; {
		middle := (n + last) / 2
		x, err := f.block(ctx, t, middle)
		if err != nil {
			return err
		}
		if x.rows() > from {
			last = middle
		} else {
			n = middle + 1
		}
	}
	for ; n < len(t.blocks) && from < to; n++ {
		x, err := f.block(ctx, t, n)
		if err != nil {
			return err
		}
		for i := sort.Search(x.series(), func(i int) bool { return x.endRow[i] > from }); i < x.series() && from < to; i++ {
			ref := Entry{x, int32(i)}.Ref()
			ref.FirstRow, ref.Rows = from, min(to, x.endRow[i])-from
			if err := fn(ref); err != nil {
				return err
			}
			from += ref.Rows
		}
	}
	return nil
}
