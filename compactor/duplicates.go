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
	"herringbone/storage"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file finds samples that are stored more than once, as after a repeated import. It draws rows from the files that overlap an
// older one, and looks for each in the older files. Compaction removes duplicates only among the raw files of one partition.

// rowDraws is the number of draws if all files overlap. There are fewer in proportion, and none if hardly any do.
const rowDraws = 256

// drawnRow stands for a number of rows or bytes.
type drawnRow struct {
	file       *catalog.File
	labels     labels.Labels
	matchers   []*labels.Matcher // One for each label.
	t          int64
	weight     float64
	aggregated bool // The match is an aggregate, which may have been made of other samples.
	duplicate  bool // Another file has a visible sample or aggregate of the same series and time.
}

func hidesRow(mask catalog.Mask, r *drawnRow) bool {
	return slices.ContainsFunc(mask, func(t *catalog.Tombstone) bool { return t.MinT <= r.t && r.t <= t.MaxT && t.HidesSeries(r.labels) })
}

// unmergedBytes returns the most that merging the commits that repeat samples may free: their whole size. A copy can be much
// larger than its original, because each of its files repeats the labels.
func (s surveyor) unmergedBytes(ctx context.Context, files []*catalog.File) (float64, error) {
	files = slices.DeleteFunc(slices.Clone(files), func(f *catalog.File) bool { return f.Kind != catalog.Samples })
	newer := overlapping(files)
	rows, err := s.findDuplicates(ctx, newer, files, mergesWith, func(f *catalog.File) int64 { return f.Size })
	commits, estimate := map[int64]bool{}, 0.0 // The estimate covers commits that are too small to be drawn.
	for _, r := range rows {
		if r.duplicate && !hidesRow(s.maskChange(r.file).before, r) {
			commits[r.file.Seq], estimate = true, estimate+r.weight
		}
	}
	newer = slices.DeleteFunc(newer, func(f *catalog.File) bool { return !commits[f.Seq] })
	return max(estimate, float64(totalSize(newer))), err
}

// allDuplicates also compares raw samples with other partition templates, and with aggregates that have replaced their samples.
func (s surveyor) allDuplicates(ctx context.Context, files []*catalog.File) ([]*drawnRow, error) {
	type layout struct {
		kind     catalog.Kind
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
	raw := slices.DeleteFunc(slices.Clone(files), func(f *catalog.File) bool { return f.Kind != catalog.Samples })
	newer := overlapping(raw)
	for _, f := range raw {
		for other, span := range spans[f.Tenant] {
			if f.MinT <= span[1] && span[0] <= f.MaxT && other != (layout{f.Kind, plan.TemplateOf(f.Partition)}) {
				newer = append(newer, f)
			}
		}
	}
	return s.findDuplicates(ctx, newer, files, mayRepeat, func(f *catalog.File) int64 { return f.Rows })
}

func mayRepeat(f, other *catalog.File) bool {
	return other.Tenant == f.Tenant && (other.SamplesDropped || other.Seq < f.Seq && plan.MayShare(f, other))
}

func mergesWith(f, older *catalog.File) bool {
	return older.Partition == f.Partition && mayRepeat(f, older)
}

// overlapping returns the files that may repeat samples of an older one in their partition. It sorts files.
func overlapping(files []*catalog.File) []*catalog.File {
	slices.SortFunc(files, func(a, b *catalog.File) int {
		return cmp.Or(cmp.Compare(a.Tenant, b.Tenant), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.MinT, b.MinT))
	})
	repeats := make([]bool, len(files))
	var found []*catalog.File
	for i, f := range files {
		for k := i + 1; k < len(files) && files[k].MinT <= f.MaxT && files[k].Partition == f.Partition && files[k].Tenant == f.Tenant; k++ {
			repeats[i], repeats[k] = repeats[i] || mergesWith(f, files[k]), repeats[k] || mergesWith(files[k], f)
		}
		if repeats[i] {
			found = append(found, f)
		}
	}
	return found
}

func total(files []*catalog.File, measure func(*catalog.File) int64) (sum int64) {
	for _, f := range files {
		sum += measure(f)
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

// findDuplicates draws rows from newer in proportion to some measure, and looks for them in those files that they may repeat.
// Corrupt files have no duplicates.
func (s surveyor) findDuplicates(ctx context.Context, newer, files []*catalog.File, repeats func(f, other *catalog.File) bool, measure func(*catalog.File) int64) (drawn []*drawnRow, err error) {
	newer = slices.Compact(slices.SortedFunc(slices.Values(newer), func(a, b *catalog.File) int {
		return cmp.Or(cmp.Compare(a.Seq, b.Seq), cmp.Compare(a.MinT, b.MinT), cmp.Compare(a.ID, b.ID))
	}))
	sum := total(newer, measure)
	points := drawRows(sum, rowDraws*sum/max(total(files, measure), 1))
	weight, passed := float64(sum)/float64(len(points)), int64(0)
	for _, f := range newer {
		n, _ := slices.BinarySearch(points, passed+measure(f))
		err := eachWithFile(ctx, s, f, points[:n], func(index *storage.OpenFile, point int64) error {
			row := int64(float64(point-passed) / float64(measure(f)) * float64(f.Rows))
			scan := newTimeScan(index)
			defer scan.close()
			return index.EachRefIn(ctx, row, row+1, func(ref block.Ref) error {
				r := &drawnRow{file: f, labels: ref.Labels(), weight: weight}
				r.labels.Range(func(l labels.Label) {
					r.matchers = append(r.matchers, labels.MustNewMatcher(labels.MatchEqual, l.Name, l.Value))
				})
				return scan.each(ref, func(t, _ int64) { r.t, drawn = t, append(drawn, r) })
			})
		})
		if err != nil {
			return nil, err
		}
		points, passed = points[n:], passed+measure(f)
	}
	for _, f := range files {
		var wanted []*drawnRow
		for _, r := range drawn {
			if !r.duplicate && f.MinT <= r.t && r.t <= f.MaxT && repeats(r.file, f) && series.KeyMayMatch(f.Partition, r.matchers) && !hidesRow(s.snapshot.Mask(f), r) {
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

func (r *drawnRow) findIn(ctx context.Context, index *storage.OpenFile) error {
	var ref block.Ref
	err := index.Match(ctx, &series.Query{Matchers: r.matchers, MinT: r.t, MaxT: r.t}, func(e block.Entry) bool {
		if labels.Equal(e.TemporaryLabels(), r.labels) {
			ref = e.Ref()
		}
		return ref.Rows == 0
	})
	if err != nil || ref.Rows == 0 {
		return err
	}
	if index.Aggregates != nil {
		scan := index.Aggregates.Scan(0, r.t, r.t+index.Entry.Kind.Resolution()-1)
		defer scan.Close()
		return scan.Read(ref, func(a *aggregate.Buckets) {
			if a.Len() > 0 {
				r.duplicate, r.aggregated = true, true
			}
		})
	}
	scan := index.Reader.Scan(r.t, r.t)
	defer scan.Close()
	var samples series.Samples
	err = scan.Read(ref, &samples)
	r.duplicate = samples.Len() > 0
	return err
}
