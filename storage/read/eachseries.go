package read

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/block"
	"herringbone/storage/head"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Occurrence is a series in one file or in one part of memory. It is valid during the call that gets it.
type Occurrence struct{ hit hit }

// Identity is the same for all occurrences of a series.
func (o Occurrence) Identity() series.Identity { return o.hit.identity() }

// Metric returns the metric name. It costs more than Identity.
func (o Occurrence) Metric() string {
	if o.hit.memory != nil {
		return o.hit.memory.Labels().Get(promlabels.MetricName)
	}
	return o.hit.entry.TemporaryLabels().Get(promlabels.MetricName)
}

// EachOccurrence finds the same series as Select with NoSamples, and calls fn for each of their occurrences, one at a time and in
// no order. Select holds all of them, so its memory grows with the number of files. This holds those in memory, and then one index
// block for each file that is being searched.
func (r *Reader) EachOccurrence(ctx context.Context, t series.Tenant, q series.Query, fn func(Occurrence)) error {
	q.NoSamples, q.Unsorted = true, true
	snapshot, err := r.eachInMemory(ctx, t, q, fn)
	if err != nil {
		return fmt.Errorf("list series in memory: %w", err)
	}
	files := append(snapshot.Files(t, manifest.Samples, q.MinT, q.MaxT, q.Matchers...), samplesDroppedFiles(snapshot, t, &q)...)
	var mu sync.Mutex // Held while fn runs.
	return r.files.EachFile(ctx, files, func(ctx context.Context, i int) error {
		o, err := r.files.Acquire(ctx, files[i])
		if err != nil {
			return err
		}
		defer r.files.Release(o)
		err = o.WithMask(snapshot.Mask(files[i])).Match(ctx, &q, func(e block.Entry) bool {
			mu.Lock()
			defer mu.Unlock()
			fn(Occurrence{hit{entry: e}})
			return ctx.Err() == nil
		})
		return cmp.Or(err, ctx.Err())
	})
}

// eachInMemory is EachOccurrence for the memory of all shards. It returns the files that have all other series.
func (r *Reader) eachInMemory(ctx context.Context, t series.Tenant, q series.Query, fn func(Occurrence)) (*manifest.Snapshot, error) {
	var remote [][]MemorySeries
	view, snapshot, err := r.from.View(ctx, t, head.NeedSamples(q.MinT, q.MaxT), func() (err error) {
		remote, err = r.from.Shards.Select(ctx, t, q)
		return err
	})
	if err != nil {
		return nil, err
	}
	defer view.Close()
	lists, err := memoryHits(ctx, view, remote, t, q)
	for _, list := range lists {
		for _, h := range list {
			fn(Occurrence{h})
		}
	}
	return snapshot, err
}
