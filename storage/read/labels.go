package read

import (
	"context"
	"fmt"
	"slices"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/work"
	"herringbone/storage/block"
	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// LabelNames implements series.Source from indexes alone.
func (r *Reader) LabelNames(ctx context.Context, t series.Tenant, q series.Query) ([]string, error) {
	lists, err := r.eachIndex(ctx, t, q, "")
	if err != nil {
		return nil, fmt.Errorf("label names: %w", err)
	}
	return upTo(mergeStrings(lists), q.Limit), nil
}

// LabelValues implements series.Source from indexes alone.
func (r *Reader) LabelValues(ctx context.Context, t series.Tenant, name string, q series.Query) ([]string, error) {
	lists, err := r.eachIndex(ctx, t, q, name)
	if err != nil {
		return nil, fmt.Errorf("values of label %q: %w", name, err)
	}
	return upTo(mergeStrings(lists), q.Limit), nil
}

// eachIndex asks every generation that has samples in the range, then every file
// that may have matching series, and returns their answers, each sorted. name is the label whose values
// are needed, or "" for label names.
func (r *Reader) eachIndex(ctx context.Context, t series.Tenant, q series.Query, name string) ([][]string, error) {
	var theirs [][]string
	view, snapshot, err := r.from.View(ctx, t, head.NeedSamples(q.MinT, q.MaxT), func() (err error) {
		theirs, err = r.from.Shards.Labels(ctx, t, name, q)
		return err
	})
	if err != nil {
		return nil, err
	}
	defer view.Close()
	inMemory, release, err := labelsInView(ctx, view, t, name, q)
	defer release() // The caller reserves what it keeps.
	if err != nil {
		return nil, err
	}
	unflushed := mergeStrings(slices.Concat(inMemory, theirs))
	if q.Limit > 0 && len(unflushed) >= q.Limit {
		return [][]string{unflushed}, nil
	}
	inFiles, err := r.labelsInFiles(ctx, snapshot, t, name, q)
	if err != nil {
		return nil, err
	}
	return [][]string{unflushed, inFiles}, nil
}

// labelsInFiles returns the sorted values of a label, or the label names if name is "". With a limit, it stops at the newest
// files that have enough.
func (r *Reader) labelsInFiles(ctx context.Context, snapshot *manifest.Snapshot, t series.Tenant, name string, q series.Query) ([]string, error) {
	files := append(samplesDroppedFiles(snapshot, t, &q), snapshot.Files(t, manifest.Samples, q.MinT, q.MaxT, q.Matchers...)...)
	// This order also leaves the files that the start of the range cuts for last, when few of their strings are new.
	slices.Reverse(files)
	firstRound := len(files)
	if q.Limit > 0 {
		firstRound = firstLimitedRound
	}
	var result block.StringSet
	enough := func(int) bool { return result.Len() >= q.Limit }
	err := r.files.eachFileUntil(ctx, files, firstRound, enough, func(ctx context.Context, i int) error {
		return r.labelsInFile(ctx, snapshot, files[i], name, q, &result)
	})
	return result.Sorted(), err
}

func (r *Reader) labelsInFile(ctx context.Context, snapshot *manifest.Snapshot, f *manifest.File, name string, q series.Query, result *block.StringSet) error {
	o, err := r.files.Acquire(ctx, f)
	if err != nil {
		return err
	}
	defer r.files.Release(o)
	// The root of the index lists a file's metric and label names. Most files have no new ones, whatever their tombstones hide.
	// Files are searched concurrently, so timing decides which ones are read beyond their root. It does not affect the result.
	listsNames := name == "" || name == promlabels.MetricName
	if listsNames {
		hasNew, err := o.HasNewNames(ctx, name != "", result)
		if err != nil || !hasNew {
			return err
		}
	}
	mask := snapshot.Mask(f)
	// For a part of the file's time, each name would take a series block.
	if listsNames && len(q.Matchers) == 0 && nearRange(f.MinT, f.MaxT, &q) && !cutsFile(mask, f) {
		q.MinT, q.MaxT = f.MinT, f.MaxT
	}
	if name == "" {
		return o.WithMask(mask).LabelNames(ctx, &q, result)
	}
	return o.WithMask(mask).LabelValues(ctx, name, &q, result)
}

// rangeSlack is how far a file or a memory generation may reach beyond the range of a lookup without matchers, and still be
// searched as a whole.
const rangeSlack = int64(24 * time.Hour / time.Millisecond)

// nearRange reports whether minT … maxT is within rangeSlack of the query's range.
func nearRange(minT, maxT int64, q *series.Query) bool {
	return minT+rangeSlack >= q.MinT && maxT-rangeSlack <= q.MaxT
}

// cutsFile reports whether a tombstone covers only a part of the file's time. What it hides then depends on the query's range.
func cutsFile(mask manifest.Mask, f *manifest.File) bool {
	return slices.ContainsFunc(mask, func(t *manifest.Tombstone) bool { return t.MinT > f.MinT || t.MaxT < f.MaxT })
}

// labelsInView returns the result of each generation that has samples in the range. All cores take part. release returns their
// memory, and is valid after an error too.
func labelsInView(ctx context.Context, view *head.View, t series.Tenant, name string, q series.Query) (lists [][]string, release func(), err error) {
	var generations []*head.Tenant
	var memory []*budget.Tally
	for _, g := range view.Generations {
		if m := g.Tenant(t); m != nil && m.Meets(q.MinT, q.MaxT) {
			generations = append(generations, m)
			memory = append(memory, budget.NewTally(ctx))
		}
	}
	lists = make([][]string, len(generations))
	err = work.EachOf(len(generations), func(i int) (err error) {
		lists[i], err = labelsInGeneration(ctx, generations[i], name, &q, memory[i])
		return err
	})
	release = func() {
		for _, m := range memory {
			m.Release()
		}
	}
	return lists, release, err
}

// listedStringBytes is the memory for a string in a generation's list, and in the merged one. Its text belongs to a series.
const listedStringBytes = 32

// labelsInGeneration returns the sorted values of a label, or the label names if name is "".
func labelsInGeneration(ctx context.Context, m *head.Tenant, name string, q *series.Query, memory *budget.Tally) ([]string, error) {
	minT, maxT := m.TimeRange()
	if len(q.Matchers) > 0 || !nearRange(minT, maxT, q) {
		if name == "" {
			return m.MatchingNames(ctx, q, memory)
		}
		return m.MatchingValues(ctx, name, q, memory)
	}
	count := m.Known().CountLabels(name)
	if q.Limit > 0 && name != "" {
		count = min(count, q.Limit)
	}
	if err := memory.Add(int64(count) * listedStringBytes); err != nil {
		return nil, err
	}
	if name == "" {
		return m.LabelNames(ctx)
	}
	values, err := m.LabelValues(ctx, name, q.Limit)
	if q.Limit > 0 && len(values) > q.Limit {
		values = values[:q.Limit]
	}
	return values, err
}

// upTo returns the first limit strings, or all if limit is 0.
func upTo(list []string, limit int) []string {
	if limit > 0 && len(list) > limit {
		list = list[:limit]
	}
	return slices.Clone(list)
}

// mergeStrings returns the sorted union of sorted lists, which it leaves as they are.
func mergeStrings(lists [][]string) []string {
	switch len(lists) {
	case 0:
		return nil
	case 1:
		return lists[0]
	}
	return series.MergeStrings(mergeStrings(lists[:len(lists)/2]), mergeStrings(lists[len(lists)/2:]))
}
