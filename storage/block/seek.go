package block

import (
	"context"
	"sort"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// SeriesAt returns the labels of the series with the given number, which must be below Summary.Series. It reads one block.
func (f *File) SeriesAt(ctx context.Context, number int32) (labels.Labels, error) {
	t, release, err := f.root(ctx)
	if err != nil {
		return labels.EmptyLabels(), err
	}
	defer release()
	x, err := f.block(ctx, t, t.blockOf(number))
	if err != nil {
		return labels.EmptyLabels(), err
	}
	return Entry{x, number - x.firstSeries}.TemporaryLabels().Copy(), nil
}

// SkipTo moves a new cursor to the first series that is not before ls, with a binary search of the blocks. Like Next, it
// returns false at the end and after an error.
func (c *Cursor) SkipTo(ls labels.Labels) bool {
	if c.root, _, c.err = c.file.root(c.ctx); c.err != nil {
		return false
	}
	after := sort.Search(len(c.root.blocks), func(n int) bool {
		var first labels.Labels
		if c.err == nil {
			first, c.err = c.file.SeriesAt(c.ctx, c.root.blocks[n].series.first)
		}
		return c.err != nil || series.Compare(first, ls) > 0
	})
	c.block = max(after-1, 0)
	for c.Next() {
		if series.Compare(c.entry.TemporaryLabels(), ls) >= 0 {
			return true
		}
	}
	return false
}

// SeriesRangesOverlap reports whether two files may share a series, judging by their first and last ones. The files that
// compaction cuts from one metric do not, although the catalog cannot tell them apart.
func SeriesRangesOverlap(ctx context.Context, a, b *File) (bool, error) {
	firstA, lastA, err := a.seriesRange(ctx)
	if err != nil {
		return false, err
	}
	firstB, lastB, err := b.seriesRange(ctx)
	return series.Compare(firstA, lastB) <= 0 && series.Compare(firstB, lastA) <= 0, err
}

func (f *File) seriesRange(ctx context.Context) (first, last labels.Labels, err error) {
	t, release, err := f.root(ctx)
	if err != nil {
		return first, last, err
	}
	release()
	if t.series == 0 {
		return first, last, nil
	}
	if first, err = f.SeriesAt(ctx, 0); err == nil {
		last, err = f.SeriesAt(ctx, int32(t.series-1))
	}
	return first, last, err
}
