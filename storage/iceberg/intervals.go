package iceberg

import (
	"context"
	"io"
	"math"
	"slices"

	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// An interval includes its end, but a file's days do not. So if a series has a sample at exactly midnight, the interval
// that ends there can have one part in each of two files. SQL shows one row. A snapshot deletes both parts, and has an
// extra data file with the merged rows.

// adjacent returns the downsampled files that may have another part of an interval in f, in the order of writing.
func (c *contents) adjacent(f *manifest.File) (list []*manifest.File) {
	resolution := f.Kind.Resolution()
	for _, g := range c.catalog.Files(f.Tenant, f.Kind, f.MinT-resolution, f.MaxT+resolution) {
		if (continues(f, g) || continues(g, f)) && f.MayShareSeries(g) {
			list = append(list, g)
		}
	}
	return list
}

func midnight(f *manifest.File) int64 { return f.Day * series.DayMillis }

// continues reports whether the first interval of later may have begun in earlier.
func continues(earlier, later *manifest.File) bool {
	return later.MinT == midnight(later) && earlier.Day+int64(earlier.Days) == later.Day && earlier.MaxT > later.MinT-later.Kind.Resolution()
}

// intervalFile is an open downsampled file.
type intervalFile struct {
	*block.AggregateReader
	mask    manifest.Mask
	release func()
	cursor  cursor
	part    aggregate.Buckets // See readPart.
}

func (b *builder) openIntervals(ctx context.Context, f *manifest.File) (*intervalFile, error) {
	r, release, err := b.opts.Store.OpenAggregates(ctx, f)
	if err != nil {
		return nil, err
	}
	return &intervalFile{AggregateReader: r, mask: b.maskOf(f), release: release, cursor: newCursor(ctx, &r.File)}, nil
}

// visible reports whether SQL shows an interval. mask is that of its series.
func visible(a *aggregate.Buckets, i int, mask manifest.Mask) bool {
	return a.Counts[i] > 0 && !mask.Meets(a.FirstTimes[i], a.LastTimes[i])
}

// readPart sets f.part to the interval that ends at the given time, and reports whether the series has a visible one.
// ref may be from another file. Calls must be in the order of series.Compare.
func (f *intervalFile) readPart(ref block.Ref, end int64) (bool, error) {
	ref, found, err := f.cursor.seek(ref)
	if !found {
		return false, err
	}
	f.part.Reset()
	if err := f.Read(ref, end, end, &f.part); err != nil {
		return false, err
	}
	return f.part.Len() == 1 && visible(&f.part, 0, f.mask.Of(ref.Labels())), nil
}

// hiddenIntervals returns the rows of a downsampled file that SQL does not show as they are: intervals that have only a
// staleness marker or meet a tombstone, and parts of merged intervals. merges is true if one of those began before f.
func (b *builder) hiddenIntervals(ctx context.Context, f *manifest.File, adjacent []*manifest.File) (hidden *rowSet, merges bool, err error) {
	own, err := b.openIntervals(ctx, f)
	if err != nil {
		return nil, false, err
	}
	defer own.release()
	hidden = &rowSet{}
	if err := own.hideDeleted(ctx, hidden); err != nil {
		return nil, false, err
	}
	for _, g := range adjacent {
		other, err := b.openIntervals(ctx, g)
		if err != nil {
			return nil, false, err
		}
		first := continues(g, f)
		found, err := own.hideParts(ctx, other, max(midnight(f), midnight(g)), first, hidden)
		other.release()
		if err != nil {
			return nil, false, err
		}
		merges = merges || found && first
	}
	return hidden, merges, nil
}

func (f *intervalFile) hideDeleted(ctx context.Context, hidden *rowSet) error {
	layout, err := f.Layout(ctx)
	if err != nil || !layout.Stale && f.mask == nil {
		return err
	}
	tombstones, err := f.Resolve(ctx, f.mask)
	if err != nil {
		return err
	}
	scan := f.Scan(aggregate.First, math.MinInt64, math.MaxInt64)
	defer scan.Close()
	all := f.Cursor(ctx)
	for all.Next() {
		ref := all.Entry().Ref()
		row, mask := ref.FirstRow, tombstones.Of(ref.Number)
		if !layout.Stale && mask == nil {
			continue
		}
		err := scan.Read(ref, func(a *aggregate.Buckets) {
			for i := range a.Len() {
				if !visible(a, i, mask) {
					hidden.add(row, row+1)
				}
				row++
			}
		})
		if err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return all.Err()
}

// hideParts adds the intervals that end at the given time and have a visible part in both files. They are the first rows
// of their series in f if first is set, and otherwise the last.
func (f *intervalFile) hideParts(ctx context.Context, other *intervalFile, end int64, first bool, hidden *rowSet) (found bool, err error) {
	f.cursor = newCursor(ctx, &f.File)
	all := f.Cursor(ctx)
	for all.Next() {
		ref := all.Entry().Ref()
		both, err := f.readPart(ref, end)
		if both {
			both, err = other.readPart(ref, end)
		}
		if err != nil {
			return false, err
		}
		if both {
			row := ref.FirstRow + ref.Rows - 1
			if first {
				row = ref.FirstRow
			}
			hidden.add(row, row+1)
			found = true
		}
	}
	return found, all.Err()
}

// writeMerged writes a downsampled file with the intervals that end at the start of f and began in an adjacent file.
func (b *builder) writeMerged(ctx context.Context, w io.Writer, f *manifest.File, adjacent []*manifest.File) (rows int64, err error) {
	own, err := b.openIntervals(ctx, f)
	if err != nil {
		return 0, err
	}
	defer own.release()
	var earlier []*intervalFile
	for _, g := range adjacent {
		if continues(g, f) {
			other, err := b.openIntervals(ctx, g)
			if err != nil {
				return 0, err
			}
			defer other.release()
			earlier = append(earlier, other)
		}
	}
	layout, err := own.Layout(ctx)
	if err != nil {
		return 0, err
	}
	out, err := block.NewAggregateWriter(w, block.AggregateOptions{Resolution: f.Kind.Resolution(), Options: block.Options{
		Labels: slices.Concat(layout.Labels, layout.MapLabels), Iceberg: true, Fields: b.catalog.Fields(f.Tenant).List(), Writer: "iceberg",
	}})
	if err != nil {
		return 0, err
	}
	var merged aggregate.Buckets
	all := own.Cursor(ctx)
	for all.Next() {
		ref := all.Entry().Ref()
		if found, err := own.readPart(ref, midnight(f)); err != nil {
			return 0, err
		} else if !found {
			continue
		}
		merged.Reset()
		for _, other := range earlier {
			if found, err := other.readPart(ref, midnight(f)); err != nil {
				return 0, err
			} else if found {
				aggregate.Coarsen(&merged, &other.part, f.Kind.Resolution())
			}
		}
		if merged.Len() == 0 {
			continue
		}
		aggregate.Coarsen(&merged, &own.part, f.Kind.Resolution())
		if err := out.Append(ref.Labels(), &merged); err != nil {
			return 0, err
		}
	}
	if err := all.Err(); err != nil {
		return 0, err
	}
	meta, err := out.Close()
	return meta.Rows, err
}
