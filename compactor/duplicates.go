package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage"
	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file measures the samples that are stored more than once until compaction merges their files, as after a repeated import.
// It draws rows from the files that overlap an older one, and looks for each in the older files.

const (
	// rowDraws is the number of draws if all files overlap. There are fewer in proportion, and none if hardly any do.
	rowDraws = 256
	// mergeDelay is how long a size limit waits for duplicates to be merged.
	mergeDelay = 48 * time.Hour
)

// drawnRow stands for a number of rows.
type drawnRow struct {
	file      *catalog.File
	labels    labels.Labels
	t         int64
	weight    float64
	duplicate bool // An older file has a visible sample of the same series and time.
}

func hidesRow(mask catalog.Mask, r *drawnRow) bool {
	return slices.ContainsFunc(mask, func(t *catalog.Tombstone) bool { return t.MinT <= r.t && r.t <= t.MaxT && t.HidesSeries(r.labels) })
}

// duplicateBytes estimates the space that compaction is about to free among the rows that the old periods keep.
func (s surveyor) duplicateBytes(ctx context.Context, files []*catalog.File, now time.Time) (bytes float64, err error) {
	rows, err := s.drawOverlapping(ctx, files, now.Add(-mergeDelay).UnixMilli())
	for _, r := range rows {
		if masks := s.masks(r.file); r.duplicate && !hidesRow(slices.Concat(masks[current], masks[underOld]), r) {
			bytes += r.weight * float64(r.file.Size) / float64(r.file.Rows)
		}
	}
	return bytes, err
}

func mayRepeat(f, older *catalog.File) bool {
	return older.Seq < f.Seq && older.Partition == f.Partition && older.Tenant == f.Tenant && plan.MayShare(f, older)
}

// overlapping returns the files that may repeat samples of an older one, in the order of writing. It sorts files.
func overlapping(files []*catalog.File) []*catalog.File {
	slices.SortFunc(files, func(a, b *catalog.File) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.MinT, b.MinT))
	})
	repeats := make([]bool, len(files))
	var found []*catalog.File
	for i, f := range files {
		for k := i + 1; k < len(files) && files[k].MinT <= f.MaxT && files[k].Partition == f.Partition && files[k].Tenant == f.Tenant; k++ {
			repeats[i], repeats[k] = repeats[i] || mayRepeat(f, files[k]), repeats[k] || mayRepeat(files[k], f)
		}
		if repeats[i] {
			found = append(found, f)
		}
	}
	slices.SortStableFunc(found, func(a, b *catalog.File) int { return cmp.Compare(a.Seq, b.Seq) })
	return found
}

func totalRows(files []*catalog.File) (rows int64) {
	for _, f := range files {
		rows += f.Rows
	}
	return rows
}

// drawRows returns one random row from each of n equal strata, in order.
func drawRows(rows, n int64) (drawn []int64) {
	random := rand.New(rand.NewPCG(uint64(rows), 0))
	for i := range n {
		drawn = append(drawn, (i*rows+random.Int64N(max(rows, 1)))/n)
	}
	return drawn
}

// drawOverlapping draws from the files that were created since some time. Corrupt files have no duplicates.
func (s surveyor) drawOverlapping(ctx context.Context, files []*catalog.File, since int64) (drawn []*drawnRow, err error) {
	files = slices.DeleteFunc(slices.Clone(files), func(f *catalog.File) bool { return f.Kind != catalog.Samples })
	newer := slices.DeleteFunc(overlapping(files), func(f *catalog.File) bool { return f.Created < since })
	rows := drawRows(totalRows(newer), rowDraws*totalRows(newer)/max(totalRows(files), 1))
	weight, passed := float64(totalRows(newer))/float64(len(rows)), int64(0)
	for _, f := range newer {
		n, _ := slices.BinarySearch(rows, passed+f.Rows)
		err := eachWithFile(ctx, s, f, rows[:n], func(index *storage.OpenFile, row int64) error {
			scan := newTimeScan(index)
			defer scan.close()
			return index.EachRefIn(ctx, row-passed, row-passed+1, func(ref block.Ref) error {
				return scan.each(ref, func(t, _ int64) {
					drawn = append(drawn, &drawnRow{file: f, labels: ref.Labels(), t: t, weight: weight})
				})
			})
		})
		if err != nil {
			return nil, err
		}
		rows, passed = rows[n:], passed+f.Rows
	}
	for _, f := range files {
		var wanted []*drawnRow
		for _, r := range drawn {
			if !r.duplicate && f.MinT <= r.t && r.t <= f.MaxT && mayRepeat(r.file, f) && !hidesRow(s.snapshot.Mask(f), r) {
				wanted = append(wanted, r)
			}
		}
		if err := eachWithFile(ctx, s, f, wanted, func(index *storage.OpenFile, r *drawnRow) error { return r.findIn(ctx, index) }); err != nil {
			return nil, err
		}
	}
	return drawn, nil
}

// eachWithFile opens a file unless there are no items.
func eachWithFile[T any](ctx context.Context, s surveyor, f *catalog.File, items []T, fn func(*storage.OpenFile, T) error) error {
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
		return fmt.Errorf("look for duplicate samples in %s: %w", f.Name, err)
	}
	return nil
}

func (r *drawnRow) findIn(ctx context.Context, index *storage.OpenFile) (readErr error) {
	q := series.Query{MinT: r.t, MaxT: r.t}
	r.labels.Range(func(l labels.Label) {
		q.Matchers = append(q.Matchers, labels.MustNewMatcher(labels.MatchEqual, l.Name, l.Value))
	})
	scan := index.Reader.Scan(r.t, r.t)
	defer scan.Close()
	var samples series.Samples
	err := index.Match(ctx, &q, func(e block.Entry) bool {
		same := labels.Equal(e.TemporaryLabels(), r.labels)
		if same {
			readErr = scan.Read(e.Ref(), &samples)
		}
		return !same
	})
	r.duplicate = samples.Len() > 0
	return cmp.Or(err, readErr)
}
