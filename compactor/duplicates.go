package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// This file finds samples that are stored more than once, as after a repeated import. It draws rows from the files that overlap an
// older one, and looks for each in the older files.

// rowDraws is the number of draws if all files overlap. There are fewer in proportion, and none if hardly any do.
const rowDraws = 256

// drawnRow stands for a number of rows.
type drawnRow struct {
	file       *manifest.File
	labels     labels.Labels
	matchers   []*labels.Matcher // One for each label.
	t          int64
	sample     series.Samples
	weight     float64
	aggregated bool // The match is an aggregate, which may have been made of other samples.
	duplicate  bool // Another file has a visible sample or aggregate of the same series and time.
}

func hidesRow(mask manifest.Mask, r *drawnRow) bool {
	return slices.ContainsFunc(mask, func(t *manifest.Tombstone) bool { return t.MinT <= r.t && r.t <= t.MaxT && t.HidesSeries(r.labels) })
}

// allDuplicates compares raw samples with older ones in any partition, and with aggregates that have replaced their samples.
func (s surveyor) allDuplicates(ctx context.Context, files []*manifest.File) ([]*drawnRow, error) {
	type layout struct {
		kind     manifest.Kind
		template string
	}
	spans := map[series.Tenant]map[layout][2]int64{}
	for _, f := range files {
		if spans[f.Tenant] == nil {
			spans[f.Tenant] = map[layout][2]int64{}
		}
		own, span := layout{f.Kind, plan.TemplateOf(f.Partition)}, [2]int64{f.MinT, f.MaxT}
		if known, found := spans[f.Tenant][own]; found {
			span = [2]int64{min(known[0], f.MinT), max(known[1], f.MaxT)}
		}
		spans[f.Tenant][own] = span
	}
	raw := slices.DeleteFunc(slices.Clone(files), func(f *manifest.File) bool { return f.Kind != manifest.Samples })
	newer := overlapping(raw)
	for _, f := range raw {
		for other, span := range spans[f.Tenant] {
			if f.MinT <= span[1] && span[0] <= f.MaxT && other != (layout{f.Kind, plan.TemplateOf(f.Partition)}) {
				newer = append(newer, f)
			}
		}
	}
	return s.findDuplicates(ctx, newer, files)
}

func mayRepeat(f, other *manifest.File) bool {
	return other.Tenant == f.Tenant && (other.SamplesDropped || other.Seq < f.Seq && plan.MayShare(f, other))
}

// overlapping returns the files that may repeat samples of an older one in their partition. It sorts files.
func overlapping(files []*manifest.File) []*manifest.File {
	slices.SortFunc(files, func(a, b *manifest.File) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.MinT, b.MinT))
	})
	repeats := make([]bool, len(files))
	var found []*manifest.File
	for i, f := range files {
		for k := i + 1; k < len(files) && files[k].MinT <= f.MaxT && files[k].Partition == f.Partition && files[k].Tenant == f.Tenant; k++ {
			repeats[i], repeats[k] = repeats[i] || mayRepeat(f, files[k]), repeats[k] || mayRepeat(files[k], f)
		}
		if repeats[i] {
			found = append(found, f)
		}
	}
	return found
}

func totalRows(files []*manifest.File) (sum int64) {
	for _, f := range files {
		sum += f.Rows
	}
	return sum
}

// drawRows returns one random row from each of n equal strata, in order.
func drawRows(rows, n int64) (drawn []int64) {
	random := rand.New(rand.NewPCG(uint64(rows), 0))
	for i := range n {
		drawn = append(drawn, (i*rows+random.Int64N(max(rows, 1)))/n)
	}
	return drawn
}

// findDuplicates draws rows from newer, and looks for them in those files that they may repeat. Corrupt files have no duplicates.
func (s surveyor) findDuplicates(ctx context.Context, newer, files []*manifest.File) (drawn []*drawnRow, err error) {
	newer = slices.Compact(slices.SortedFunc(slices.Values(newer), func(a, b *manifest.File) int {
		return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.MinT, b.MinT), cmp.Compare(a.ID, b.ID))
	}))
	sum := totalRows(newer)
	points := drawRows(sum, rowDraws*sum/max(totalRows(files), 1))
	weight, passed := float64(sum)/float64(len(points)), int64(0)
	for _, f := range newer {
		n, _ := slices.BinarySearch(points, passed+f.Rows)
		err := eachWithFile(ctx, s, f, points[:n], func(index *read.OpenFile, point int64) error {
			scan := newTimeScan(index)
			defer scan.close()
			return index.EachRefIn(ctx, point-passed, point-passed+1, func(ref block.Ref) error {
				return scan.each(ref, func(t, _ int64) {
					r := newDrawnRow(f, ref.Labels(), t)
					r.weight, drawn = weight, append(drawn, r)
				})
			})
		})
		if err != nil {
			return nil, err
		}
		points, passed = points[n:], passed+f.Rows
	}
	for _, f := range files {
		wanted := slices.DeleteFunc(s.visibleIn(f, drawn), func(r *drawnRow) bool { return r.duplicate || !mayRepeat(r.file, f) })
		err := eachWithFile(ctx, s, f, wanted, func(index *read.OpenFile, r *drawnRow) error {
			_, _, err := s.findIn(ctx, index, r)
			return err
		})
		if err != nil {
			return nil, err
		}
	}
	return drawn, nil
}

func newDrawnRow(f *manifest.File, ls labels.Labels, t int64) *drawnRow {
	r := &drawnRow{file: f, labels: ls, t: t}
	ls.Range(func(l labels.Label) {
		r.matchers = append(r.matchers, labels.MustNewMatcher(labels.MatchEqual, l.Name, l.Value))
	})
	return r
}

// visibleIn returns the rows that a file may have, and that its tombstones would not hide.
func (s surveyor) visibleIn(f *manifest.File, rows []*drawnRow) (found []*drawnRow) {
	for _, r := range rows {
		if f.MinT <= r.t && r.t <= f.MaxT && series.KeyMayMatch(f.Partition, r.matchers) && !hidesRow(s.snapshot.Mask(f), r) {
			found = append(found, r)
		}
	}
	return found
}

// fileError is a failure to read a file.
type fileError struct {
	file *manifest.File
	err  error
}

func (e fileError) Error() string {
	return fmt.Sprintf("look for duplicate samples in %s: %v", e.file.Name, e.err)
}

func (e fileError) Unwrap() error { return e.err }

// eachWithFile opens a file unless there are no items.
func eachWithFile[T any](ctx context.Context, s surveyor, f *manifest.File, items []T, fn func(*read.OpenFile, T) error) error {
	if len(items) == 0 {
		return nil
	}
	index, closeIndex, err := openIndex(ctx, s.bucket, f)
	if err == nil {
		defer closeIndex()
	}
	for ; err == nil && len(items) > 0; items = items[1:] {
		err = fn(index, items[0])
	}
	if err != nil && !errors.Is(err, series.ErrCorrupt) {
		return fileError{f, err}
	}
	return nil
}

// findIn reports whether a file has a raw sample, which it returns, or a visible aggregate for the series and time of a row. If so, it
// marks the row.
func (s surveyor) findIn(ctx context.Context, index *read.OpenFile, r *drawnRow) (sample series.Samples, found bool, err error) {
	var ref block.Ref
	err = index.Match(ctx, &series.Query{Matchers: r.matchers, MinT: r.t, MaxT: r.t}, func(e block.Entry) bool {
		if labels.Equal(e.TemporaryLabels(), r.labels) {
			ref = e.Ref()
		}
		return ref.Rows == 0
	})
	switch {
	case err != nil || ref.Rows == 0:
	case index.Aggregates != nil:
		var a aggregate.Buckets
		if err = index.Aggregates.Read(ref, r.t, r.t+index.Entry.Kind.Resolution()-1, &a); err == nil && a.Len() > 0 {
			first, last := a.Times(0)
			found = first <= r.t && r.t <= last && !s.snapshot.Mask(index.Entry).Of(r.labels).Meets(first, last)
		}
		r.aggregated = r.aggregated || found
	default:
		scan := index.Reader.Scan(r.t, r.t)
		defer scan.Close()
		err = scan.Read(ref, &sample)
		found = err == nil && sample.Len() > 0
	}
	r.duplicate = r.duplicate || found
	return sample, found, err
}
