package read

import (
	"cmp"
	"context"
	"errors"
	"math"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// CountHidden counts the samples or aggregates of one file that t hides and mask does not. The index is enough for a series that lies
// entirely within t's range. Otherwise its rows are read.
func (f *FileCache) CountHidden(ctx context.Context, file *manifest.File, t *manifest.Tombstone, mask manifest.Mask) (int64, error) {
	o, err := f.Acquire(ctx, file)
	if err != nil {
		return 0, err
	}
	defer f.Release(o)
	selected, err := o.Resolve(ctx, manifest.Mask{t})
	if err != nil || selected.Empty() {
		return 0, err
	}
	c := rowCounter{file: o, tombstone: t}
	c.earlier, err = o.Resolve(ctx, mask)
	if err != nil {
		return 0, err
	}
	var countErr error
	err = o.WithMask(mask).Match(ctx, &series.Query{Matchers: t.Matchers, MinT: t.MinT, MaxT: t.MaxT}, func(e block.Entry) bool {
		if selected.Of(e.Number()) != nil {
			countErr = c.add(ctx, e.Ref())
		}
		return countErr == nil && ctx.Err() == nil
	})
	if err := cmp.Or(err, countErr, ctx.Err()); err != nil {
		return 0, err
	}
	err = c.readPending(ctx)
	return c.rows, err
}

// rowCounter counts the rows that a tombstone hides in one file.
type rowCounter struct {
	file      *OpenFile
	tombstone *manifest.Tombstone
	earlier   block.Tombstones
	rows      int64

	// The series whose rows have to be read, and their pages.
	pending []block.Ref
	pages   block.PagePlan
}

// maxPending bounds rowCounter.pending, and so the series blocks that it holds.
const maxPending = 256

func (c *rowCounter) add(ctx context.Context, r block.Ref) error {
	t := c.tombstone
	if c.earlier.Of(r.Number) == nil && r.MinT >= t.MinT && r.MaxT <= t.MaxT {
		c.rows += r.Rows
		return nil
	}
	c.pending = append(c.pending, r)
	if c.file.Aggregates != nil {
		c.pages.AddAggregates(c.file.Aggregates, r, aggregate.First, math.MinInt64, math.MaxInt64)
	} else {
		c.pages.AddSamples(c.file.Reader, r, t.MinT, t.MaxT)
	}
	if len(c.pending) < maxPending && c.pages.Bytes() < block.LookupFetchBytes {
		return nil
	}
	return c.readPending(ctx)
}

func (c *rowCounter) readPending(ctx context.Context) error {
	pending, pages := c.pending, c.pages
	c.pending, c.pages = nil, block.PagePlan{}
	if err := pages.Fetch(ctx, nil); err != nil {
		return err
	}
	if c.file.Aggregates != nil {
		return c.countBuckets(pending)
	}
	return c.countSamples(pending)
}

func (c *rowCounter) countSamples(refs []block.Ref) error {
	scan := c.file.Reader.Scan(c.tombstone.MinT, c.tombstone.MaxT)
	defer scan.Close()
	var samples series.Samples
	for _, r := range refs {
		samples.Reset()
		if err := scan.Read(r, &samples); err != nil {
			return err
		}
		c.earlier.Of(r.Number).Cut(&samples)
		c.rows += int64(samples.Len())
	}
	return nil
}

func (c *rowCounter) countBuckets(refs []block.Ref) error {
	scan := c.file.Aggregates.Scan(aggregate.First, math.MinInt64, math.MaxInt64)
	defer scan.Close()
	for _, r := range refs {
		earlier := c.earlier.Of(r.Number)
		err := scan.Read(r, func(buckets *aggregate.Buckets) {
			for i := range buckets.Len() {
				from, to := buckets.Times(i)
				if from <= c.tombstone.MaxT && to >= c.tombstone.MinT && !earlier.Meets(from, to) {
					c.rows++
				}
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// errFound ends a scan early.
var errFound = errors.New("found")

// HidesExemplars reports whether t hides an exemplar of a file that mask does not.
func (f *FileCache) HidesExemplars(ctx context.Context, file *manifest.File, t *manifest.Tombstone, mask manifest.Mask) (bool, error) {
	q := block.ExemplarQuery{MinT: t.MinT, MaxT: t.MaxT, Selectors: [][]*labels.Matcher{t.Matchers}, TimesOnly: true}
	err := f.scanExemplars(ctx, file, q, mask, func(s series.ExemplarSeries) error {
		if t.HidesSeries(s.Labels) {
			return errFound
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	return false, err
}
