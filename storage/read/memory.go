package read

import (
	"context"
	"errors"
	"unsafe"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/head"
	"herringbone/storage/series"
)

// This file reads memory alone: for other shards, and for SQL, which reads the files by itself. Each function
// reserves the memory of its result.

// SelectInMemory is Reader.Select without files. remote is the result of Shards.Select, or nil. The set stays valid after the view is closed.
func SelectInMemory(ctx context.Context, view *head.View, remote [][]MemorySeries, t series.Tenant, q series.Query) (series.Set, error) {
	hits, err := memoryHits(ctx, view, remote, t, q)
	if err != nil {
		return nil, err
	}
	set := &seriesSet{query: q}
	return set, set.merge(ctx, nil, hits)
}

// LargestInMemory returns the maximum size of the labels, and of the samples, of a series in an unread set from SelectInMemory.
// It reads no samples, and does not count those of other shards.
func LargestInMemory(set series.Set) (labelBytes, sampleBytes int64) {
	ahead := *set.(*seriesSet) // Iterating over a copy leaves the set at its start.
	for ahead.Next() {
		labelBytes = max(labelBytes, int64(ahead.cur.Labels().ByteSize()))
		if !ahead.query.NoSamples {
			sampleBytes = max(sampleBytes, ahead.cur.memoryBytes())
		}
	}
	return labelBytes, sampleBytes
}

func (f *foundSeries) memoryBytes() (bytes int64) {
	for i := range f.hits {
		if m, local := f.hits[i].memory.(*head.Chunks); local {
			bytes += m.ReadBytes(f.set.query.MinT, f.set.query.MaxT)
		}
	}
	return bytes
}

// ExemplarsInMemory returns the matching series in memory with all their exemplars, once per generation. It copies none of them,
// so the slices must not be changed. They stay valid after the view is closed.
func ExemplarsInMemory(ctx context.Context, view *head.View, t series.Tenant, sets ...[]*promlabels.Matcher) (found []series.ExemplarSeries, err error) {
	memory := budget.NewTally(ctx)
	err = eachExemplarsInMemory(ctx, view, t, sets, func(s series.ExemplarSeries) error {
		if err := memory.Add(2 * int64(unsafe.Sizeof(s))); err != nil { // The list has unused capacity.
			return err
		}
		found = append(found, s)
		return nil
	})
	return found, err
}

// LabelsInMemory is Reader.LabelValues without files, or Reader.LabelNames if name is "".
func LabelsInMemory(ctx context.Context, view *head.View, t series.Tenant, name string, q series.Query) ([]string, error) {
	lists, _, err := labelsInView(ctx, view, t, name, q)
	if err != nil {
		return nil, err
	}
	return upTo(mergeStrings(lists), q.Limit), nil
}

// eachInGeneration calls fn with the matching series of a generation, until it fails. It holds no lock meanwhile.
func eachInGeneration(ctx context.Context, m *head.Tenant, matchers []*promlabels.Matcher, fn func(*head.Chunks) error) error {
	var failed error
	err := m.Known().Search(ctx, matchers, func(s *head.Series) (more bool) {
		if ms := m.Series(s); ms != nil {
			failed = fn(ms)
		}
		return failed == nil
	})
	return errors.Join(err, failed)
}
