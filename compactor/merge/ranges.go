package merge

import (
	"fmt"
	"runtime/debug"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"

	"herringbone/storage/series"
)

// This file splits a job into ranges of series that are merged concurrently. A flush spans all ranges, so their outputs replace
// the inputs in one commit.

// probesPerRange is the number of series that are sampled from each input, per range, to find ranges of similar size.
const probesPerRange = 2

// probe samples the series of an open source, starting with the first.
func (w *task) probe(s *source) error {
	n := int64(1)
	if w.job.Ranges > 1 {
		n = int64(probesPerRange * w.job.Ranges)
	}
	n = min(n, s.Series)
	for i := range n {
		ls, err := s.index.SeriesAt(w.ctx, int32(i*s.Series/n))
		if err != nil {
			return damaged(s.File, err)
		}
		s.probes = append(s.probes, ls)
	}
	s.first = s.probes[0]
	return nil
}

// boundaries returns up to n-1 series, in order, that divide the rows of sources evenly.
func boundaries(sources []*source, n int) (found []labels.Labels) {
	type probe struct {
		labels labels.Labels
		rows   int64
	}
	var probes []probe
	var total, before int64
	for _, s := range sources {
		for _, ls := range s.probes {
			rows := s.Rows / int64(len(s.probes))
			probes, total = append(probes, probe{ls, rows}), total+rows
		}
	}
	slices.SortFunc(probes, func(a, b probe) int { return series.Compare(a.labels, b.labels) })
	for _, p := range probes {
		if before*int64(n) >= total*int64(len(found)+1) {
			found = append(found, p.labels)
		}
		before += p.rows
	}
	return slices.CompactFunc(found, labels.Equal)
}

// mergeRanges calls mergeRange for each range of the job, for as many at once as the executor has slots and memory to spare.
func (w *task) mergeRanges(sources []*source) error {
	bounds := boundaries(sources, w.job.Ranges)
	if w.splits = len(bounds); w.splits == 0 {
		return w.mergeRange(sources)
	}
	w.closeSources()
	need, extra := w.x.estimate(w.job), 0
	for extra < len(bounds) && w.x.memory.TryAcquire(need) {
		extra++
	}
	defer w.x.memory.Release(int64(extra) * need)
	w.releaseSlot() // Only the commit follows the ranges.
	g, ctx := errgroup.WithContext(w.ctx)
	g.SetLimit(1 + extra)
	edges := slices.Concat([]labels.Labels{labels.EmptyLabels()}, bounds, []labels.Labels{labels.EmptyLabels()})
	tasks := make([]*task, len(bounds)+1)
	for i := range tasks {
		g.Go(func() (err error) {
			defer func() {
				if p := recover(); p != nil {
					err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
				}
			}()
			release, err := w.x.takeSlot(ctx)
			if err != nil {
				return err
			}
			defer release()
			t := newWork(ctx, w.x, w.snapshot, w.job)
			t.from, t.to = edges[i], edges[i+1]
			for _, s := range sources {
				own := *s
				t.sources = append(t.sources, &own)
			}
			tasks[i] = t
			defer t.closeSources()
			return t.mergeRange(t.sources)
		})
	}
	err := g.Wait()
	for _, t := range tasks { // Also after an error, so that their outputs are deleted.
		if t == nil {
			continue
		}
		w.made, w.writing = append(w.made, t.made...), append(w.writing, t.writing...)
		w.rows.add(&t.rows)
		w.buckets.add(&t.buckets)
		w.paused = max(w.paused, t.pace.Paused())
	}
	return err
}

func (t *ledger) add(o *ledger) {
	t.in += o.in
	t.out += o.out
	t.duplicates += o.duplicates
	t.hidden += o.hidden
	t.dropped += o.dropped
	t.aggregated += o.aggregated
	if t.purged == nil {
		t.purged = map[purge]int64{}
	}
	for p, rows := range o.purged {
		t.purged[p] += rows
	}
}
