package compactor

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"herringbone/compactor/plan"
	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file finds the files that repeat samples of older ones. A size limit has them deduplicated before it expires anything for them.
// It is safe to miss a file of which only a few percent are repeated: that much more data expires.

const (
	// A probe draws at least minProbeRows rows, and more if it must tell which of many older files are affected.
	minProbeRows, maxProbeRows, rowsPerOlderFile = 32, 2048, 4
	// probeSeries is the number of series from which one more row is drawn, because the labels of sparse ones can be most of a file.
	probeSeries = 16
	// The smallest overlapping files are not probed while they are at most 1/unprobedShare of all bytes.
	unprobedShare = 100
)

// repeat describes a file that has series and timestamps of older files.
type repeat struct {
	share float64 // Of its visible rows.
	// rewrite is its part of plan.State.Duplicates: the file itself, and the older ones that have overwritten values.
	rewrite map[string]int64
}

// probeCache holds the latest probe of each file. The zero value is ready.
type probeCache struct{ byID sync.Map }

type probe struct {
	against uint64  // A hash of the files that it was compared with.
	repeat  *repeat // nil if none of its samples was found.
}

// repeats returns the files that are known to repeat samples.
func (c *probeCache) repeats() map[string]*repeat {
	found := map[string]*repeat{}
	for id, p := range c.byID.Range {
		if r := p.(probe).repeat; r != nil {
			found[id.(string)] = r
		}
	}
	return found
}

// sweep forgets the files that are no longer live.
func (c *probeCache) sweep(s *catalog.Snapshot) {
	gone := maps.Collect(c.byID.Range)
	for f := range s.All() {
		delete(gone, f.ID)
	}
	for id := range gone {
		c.byID.Delete(id)
	}
}

// findRepeats sets s.repeats for a survey of files. It reads only those whose overlaps have changed since their last probe.
func (s *surveyor) findRepeats(ctx context.Context, files []*catalog.File) error {
	unprobed := totalSize(files) / unprobedShare
	g, ctx := errgroup.WithContext(ctx)
	slots := semaphore.NewWeighted(countConcurrency)
	for _, f := range slices.SortedFunc(slices.Values(files), func(a, b *catalog.File) int { return cmp.Compare(a.Size, b.Size) }) {
		with := s.overlapsOf(f)
		h, needed := fnv.New64a(), readSlots(f)
		for _, o := range slices.Concat(with.older, with.quarantined) {
			fmt.Fprint(h, o.ID, s.quarantined[o.ID])
			needed = max(needed, readSlots(o))
		}
		if p, found := s.probes.byID.Load(f.ID); found && p.(probe).against == h.Sum64() {
			continue
		}
		if s.probes.byID.Delete(f.ID); len(with.older) == 0 {
			continue
		}
		if unprobed -= f.Size; unprobed >= 0 {
			continue
		}
		if slots.Acquire(ctx, needed) != nil {
			break
		}
		g.Go(func() error {
			defer slots.Release(needed)
			return guarded("read", func() error {
				r, err := s.probe(ctx, f, with)
				if err == nil {
					s.probes.byID.Store(f.ID, probe{h.Sum64(), r})
				}
				return err
			})
		})
	}
	interrupted := ctx.Err() // Wait cancels the context.
	err := cmp.Or(g.Wait(), interrupted)
	s.repeats = s.probes.repeats()
	return err
}

// overlaps are the files that may share samples with one file, in the order of writes.
type overlaps struct {
	older, newer []*catalog.File
	quarantined  []*catalog.File // Also those that overlap only an older file.
}

// overlapsOf returns none unless f is an intact file of raw samples.
func (s *surveyor) overlapsOf(f *catalog.File) (found overlaps) {
	if f.Kind != catalog.Samples || s.quarantined[f.ID] {
		return found
	}
	for _, o := range s.snapshot.Files(f.Tenant, f.Kind, f.MinT, f.MaxT) {
		switch {
		case s.quarantined[o.ID]:
			found.quarantined = append(found.quarantined, o)
		case !plan.Overlapping(f, o):
		case o.Seq < f.Seq:
			found.older = append(found.older, o)
		case o.Seq > f.Seq:
			found.newer = append(found.newer, o)
		}
	}
	found.quarantined = slices.DeleteFunc(found.quarantined, func(q *catalog.File) bool {
		return !plan.Overlapping(f, q) && !slices.ContainsFunc(found.older, func(o *catalog.File) bool { return plan.Overlapping(o, q) })
	})
	return found
}

// version is the sample that one file has for a drawn row.
type version struct {
	file   *catalog.File
	sample series.Samples
}

// lookUp appends what some files have for rows to versions.
func (s *surveyor) lookUp(ctx context.Context, files []*catalog.File, rows []*drawnRow, versions map[*drawnRow][]version) error {
	for _, f := range files {
		err := eachWithFile(ctx, *s, f, s.visibleIn(f, rows), func(index *storage.OpenFile, r *drawnRow) error {
			found, err := r.findIn(ctx, index)
			if err == nil && found.Len() > 0 {
				versions[r] = append(versions[r], version{f, found})
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// probe looks for random rows of f in older files. It leaves out the times of quarantined files, which are not deduplicated.
func (s *surveyor) probe(ctx context.Context, f *catalog.File, with overlaps) (*repeat, error) {
	drawn, err := s.draw(ctx, f, min(max(rowsPerOlderFile*int64(len(with.older)), minProbeRows), maxProbeRows))
	if err != nil {
		return nil, err
	}
	drawn = s.visibleIn(f, drawn)
	rows := slices.DeleteFunc(slices.Clone(drawn), func(r *drawnRow) bool {
		return slices.ContainsFunc(with.quarantined, func(q *catalog.File) bool { return q.MinT <= r.t && r.t <= q.MaxT })
	})
	older, newer := map[*drawnRow][]version{}, map[*drawnRow][]version{}
	if err := s.lookUp(ctx, with.older, rows, older); err != nil || len(older) == 0 {
		return nil, err
	}
	rows = slices.DeleteFunc(rows, func(r *drawnRow) bool { return !r.duplicate })
	if err := s.lookUp(ctx, with.newer, rows, newer); err != nil {
		return nil, err
	}
	rewrite := map[string]int64{}
	for _, r := range rows {
		var written []*series.Samples
		for _, v := range slices.Concat(older[r], []version{{f, r.sample}}, newer[r]) {
			written = append(written, &v.sample)
		}
		var winner series.Samples
		series.Merge(&winner, written...)
		for _, v := range older[r] {
			if rewrite[f.ID] = r.t; !v.sample.Same(0, &winner, 0) {
				rewrite[v.file.ID] = r.t
			}
		}
	}
	var all, repeated float64
	for _, r := range drawn {
		if all += r.weight; r.duplicate {
			repeated += r.weight
		}
	}
	return &repeat{repeated / max(all, 1), rewrite}, nil
}

// draw returns random rows of a file with a weight of 1, and the rows of random series with a weight of 0.
func (s *surveyor) draw(ctx context.Context, f *catalog.File, rows int64) (drawn []*drawnRow, err error) {
	err = eachWithFile(ctx, *s, f, drawRows(f.Rows, min(rows, f.Rows)), func(index *storage.OpenFile, row int64) error {
		return readRow(ctx, index, row, func(r *drawnRow) { r.weight, drawn = 1, append(drawn, r) })
	})
	if err != nil {
		return nil, err
	}
	err = eachWithFile(ctx, *s, f, drawRows(f.Series, min(probeSeries, f.Series)), func(index *storage.OpenFile, number int64) error {
		ls, err := index.SeriesAt(ctx, int32(number))
		if err != nil {
			return err
		}
		ref, err := findSeries(ctx, index, ls)
		if err != nil || ref.Rows == 0 {
			return err
		}
		return readRow(ctx, index, ref.FirstRow+int64(ls.Hash()%uint64(ref.Rows)), func(r *drawnRow) { drawn = append(drawn, r) })
	})
	return drawn, err
}
