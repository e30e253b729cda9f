package iceberg

import (
	"context"
	"math"

	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// windowRows is about how many samples of one series are read at a time.
const windowRows = 1 << 18

// hiddenSamples returns the rows of a sample file that SQL does not show: staleness markers, rows under tombstones, and
// rows that one of the later files overwrites. An earlier file can win only against a marker, which is hidden anyway.
// At most two files are open at a time.
func (b *builder) hiddenSamples(ctx context.Context, f *manifest.File, later []*manifest.File) (*rowSet, error) {
	own, err := b.openSamples(ctx, f)
	if err != nil {
		return nil, err
	}
	defer own.close()
	hidden := &rowSet{}
	if err := own.hideDeleted(ctx, hidden); err != nil {
		return nil, err
	}
	for _, g := range later {
		if hidden.count == f.Rows {
			break
		}
		other, err := b.openSamples(ctx, g)
		if err != nil {
			return nil, err
		}
		err = own.hideOverwritten(ctx, other, hidden)
		other.close()
		if err != nil {
			return nil, err
		}
	}
	return hidden, nil
}

// sampleFile is an open sample file.
type sampleFile struct {
	*block.Reader
	mask    manifest.Mask
	scan    *block.Scan // Of all times. It keeps the last page, which the next series usually shares.
	samples series.Samples
	release func()
}

func (b *builder) openSamples(ctx context.Context, f *manifest.File) (*sampleFile, error) {
	r, release, err := b.opts.Store.OpenFile(ctx, f)
	if err != nil {
		return nil, err
	}
	return &sampleFile{Reader: r, mask: b.maskOf(f), scan: r.Scan(math.MinInt64, math.MaxInt64), release: release}, nil
}

func (f *sampleFile) close() {
	f.scan.Close()
	f.release()
}

// read returns the samples of a series in minT … maxT, and all its other samples unless it is long. They are valid until
// the next call.
func (f *sampleFile) read(ref block.Ref, minT, maxT int64) (*series.Samples, error) {
	scan := f.scan
	if ref.Rows > windowRows {
		scan = f.Scan(minT, maxT)
		defer scan.Close()
	}
	f.samples.Reset()
	return &f.samples, scan.Read(ref, &f.samples)
}

// each calls visit with consecutive parts of a series, none empty, and the position of each part's first row.
func (f *sampleFile) each(ctx context.Context, ref block.Ref, visit func(row int64, s *series.Samples) error) error {
	row, width := ref.FirstRow, (ref.MaxT-ref.MinT)/((ref.Rows-1)/windowRows+1)+1
	for from := ref.MinT; from <= ref.MaxT; from += width {
		s, err := f.read(ref, from, from+width-1)
		if err == nil && s.Len() > 0 {
			err = visit(row, s)
		}
		if err != nil {
			return err
		}
		row += int64(s.Len())
	}
	if read := row - ref.FirstRow; read != ref.Rows {
		return series.Errorf(series.ErrCorrupt, "file %s is corrupt: a series has %d rows, but the index records %d", f.Name(), read, ref.Rows)
	}
	return ctx.Err()
}

// hideDeleted adds staleness markers and rows under tombstones. It reads a series only if the index is not enough.
func (f *sampleFile) hideDeleted(ctx context.Context, hidden *rowSet) error {
	layout, err := f.Layout(ctx)
	if err != nil || !layout.Stale && f.mask == nil {
		return err
	}
	tombstones, err := f.Resolve(ctx, f.mask)
	if err != nil {
		return err
	}
	all := f.Cursor(ctx)
	for all.Next() {
		ref := all.Entry().Ref()
		end := ref.FirstRow + ref.Rows
		mask := tombstones.Of(ref.Number)
		switch {
		case mask.Covers(ref.MinT, ref.MaxT):
			hidden.add(ref.FirstRow, end)
		case mask.Meets(ref.MinT, ref.MaxT), layout.Stale && !ref.Presence.Continuous(math.MaxInt64):
			err := f.each(ctx, ref, func(row int64, s *series.Samples) error {
				for _, t := range mask {
					from, to := s.Range(t.MinT, t.MaxT)
					hidden.add(row+int64(from), row+int64(to))
				}
				for i := range s.Len() {
					if s.IsStale(i) {
						hidden.add(row+int64(i), row+int64(i)+1)
					}
				}
				return nil
			})
			if err != nil {
				return err
			}
		default:
			if stale, _ := ref.Presence.EndsStale(); stale {
				hidden.add(end-1, end)
			}
		}
	}
	return all.Err()
}

// hideOverwritten adds the rows that lose against a visible row of a later file.
func (f *sampleFile) hideOverwritten(ctx context.Context, later *sampleFile, hidden *rowSet) error {
	if overlap, err := block.SeriesRangesOverlap(ctx, &f.File, &later.File); err != nil || !overlap {
		return err
	}
	others := newCursor(ctx, &later.File)
	all := f.Cursor(ctx)
	for all.Next() {
		ref := all.Entry().Ref()
		other, found, err := others.seek(ref)
		if err != nil {
			return err
		}
		if !found || other.MinT > ref.MaxT || other.MaxT < ref.MinT {
			continue
		}
		mask := later.mask.Of(other.Labels())
		err = f.each(ctx, ref, func(row int64, s *series.Samples) error {
			winners, err := later.read(other, s.Times[0], s.Times[s.Len()-1])
			if err != nil {
				return err
			}
			mask.Cut(winners)
			for i, j := 0, 0; i < s.Len() && j < winners.Len(); {
				if s.Times[i] > winners.Times[j] {
					j++
					continue
				}
				if s.Times[i] == winners.Times[j] && series.Replaces(s.IsStale(i), winners.IsStale(j)) {
					hidden.add(row+int64(i), row+int64(i)+1)
				}
				i++
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return all.Err()
}

// cursor finds the series of one file in the index of another.
type cursor struct {
	*block.Cursor
	started bool
}

func newCursor(ctx context.Context, f *block.File) cursor { return cursor{Cursor: f.Cursor(ctx)} }

// seek returns the series with the same labels as ref. Calls must be in the order of series.Compare.
func (c *cursor) seek(ref block.Ref) (_ block.Ref, found bool, err error) {
	for more := c.started || c.Next(); more; more = c.Next() {
		c.started = true
		if order := series.Compare(c.Entry().Labels(), ref.Labels()); order >= 0 {
			return c.Entry().Ref(), order == 0, nil
		}
	}
	c.started = false
	return block.Ref{}, false, c.Err()
}
