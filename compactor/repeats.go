package compactor

import (
	"cmp"
	"context"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"sync"

	"github.com/prometheus/prometheus/model/labels"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"herringbone/compactor/plan"
	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file estimates how much of each file repeats samples of older ones, by looking up rows that are drawn by their size. Those
// bytes do not count towards a size limit, which has the files deduplicated instead.

const (
	// The probes of a survey would draw allProbeRows if every file overlapped another, for a standard error of at most 1.6% of all bytes.
	// One probe draws at least minProbeRows, and more if it must tell which of many older files are affected.
	minProbeRows, allProbeRows, rowsPerOlderFile = 32, 1024, 4
	// The smallest overlapping files are not probed while they are at most 1/unprobedShare of all bytes and rows.
	unprobedShare = 100
)

// repeat describes a file that has series and timestamps of older files, or of aggregates that make PromQL ignore its samples.
type repeat struct {
	// same is the share of its visible bytes whose values an older file has. changed is what else deduplication may free in any
	// file, relative to the size of this one.
	same, changed float64
	// rewrite is its part of plan.State.Duplicates: the file itself, and the older ones that have overwritten values.
	rewrite map[string]plan.Duplicate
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

func (c *probeCache) repeated(f *catalog.File) bool {
	p, found := c.byID.Load(f.ID)
	return found && p.(probe).repeat != nil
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
	all := totalSize(files)
	unprobed, unprobedRows := all/unprobedShare, totalRows(files)/unprobedShare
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
		if f.Size <= unprobed && f.Rows <= unprobedRows {
			unprobed, unprobedRows = unprobed-f.Size, unprobedRows-f.Rows
			continue
		}
		if slots.Acquire(ctx, needed) != nil {
			break
		}
		g.Go(func() error {
			defer slots.Release(needed)
			return guarded("read", func() error {
				r, err := s.probe(ctx, f, with, max(allProbeRows*f.Size/all, min(rowsPerOlderFile*int64(len(with.older)), allProbeRows), minProbeRows))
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
	older, newer []*catalog.File // The older ones include aggregates that have replaced their samples.
	quarantined  []*catalog.File // Also those that overlap only an older file.
}

// overlapsOf returns none unless f is an intact file of raw samples.
func (s *surveyor) overlapsOf(f *catalog.File) (found overlaps) {
	if f.Kind != catalog.Samples || s.quarantined[f.ID] {
		return found
	}
	for _, kind := range s.snapshot.Kinds(f.Tenant) {
		for _, o := range s.snapshot.Files(f.Tenant, kind, f.MinT, f.MaxT) {
			switch {
			case kind != f.Kind && !o.SamplesDropped:
			case s.quarantined[o.ID]:
				found.quarantined = append(found.quarantined, o)
			case !plan.Overlapping(f, o):
			case o.Seq < f.Seq:
				found.older = append(found.older, o)
			case o.Seq > f.Seq && kind == f.Kind:
				found.newer = append(found.newer, o)
			}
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
	sample series.Samples // Empty for an aggregate.
	pinned bool           // See plan.Pins.
}

func (s *surveyor) pinned(f *catalog.File) bool {
	u := plan.UnitOfFile(f)
	return slices.ContainsFunc(s.snapshot.Kinds(f.Tenant), func(kind catalog.Kind) bool {
		return kind.Resolution() > 0 && slices.ContainsFunc(s.snapshot.Files(f.Tenant, kind, u.First(), u.End()-1), func(a *catalog.File) bool { return plan.Pins(a, f) })
	})
}

// lookUp appends what some files have for rows to versions.
func (s *surveyor) lookUp(ctx context.Context, files []*catalog.File, rows []*drawnRow, versions map[*drawnRow][]version) error {
	for _, f := range files {
		err := eachWithFile(ctx, *s, f, s.visibleIn(f, rows), func(index *storage.OpenFile, r *drawnRow) error {
			sample, found, err := s.findIn(ctx, index, r)
			if found && (sample.Len() > 0 || r.sample.HistogramAt(0) == nil) {
				versions[r] = append(versions[r], version{f, sample, s.pinned(f)})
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
func (s *surveyor) probe(ctx context.Context, f *catalog.File, with overlaps, draws int64) (*repeat, error) {
	drawn, err := s.draw(ctx, f, draws)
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
	rows = slices.DeleteFunc(rows, func(r *drawnRow) bool { return older[r] == nil })
	if err := s.lookUp(ctx, with.newer, rows, newer); err != nil {
		return nil, err
	}
	found := &repeat{rewrite: map[string]plan.Duplicate{}}
	overwritten := map[*catalog.File]float64{} // Rows.
	for _, r := range rows {
		if o := found.add(version{f, r.sample, s.pinned(f)}, older[r], newer[r], 1/float64(len(drawn))); o != nil {
			overwritten[o] += float64(f.Rows) / float64(len(drawn))
		}
	}
	if len(found.rewrite) == 0 {
		return nil, nil
	}
	var oldBytes float64 // The new values may be much smaller.
	for o, n := range overwritten {
		oldBytes += min(n/float64(o.Rows), 1) * float64(o.Size)
	}
	found.changed = max(found.changed, oldBytes/float64(f.Size))
	return found, nil
}

// add records a drawn row that older files have too, and that stands for a share of its file. It returns the file whose value
// the row overwrites, if any.
func (r *repeat) add(own version, older, newer []version, share float64) (overwritten *catalog.File) {
	compare := func(v, with version) {
		r.rewrite[v.file.ID] = r.rewrite[v.file.ID].And(plan.Duplicate{Time: own.sample.Times[0], With: []string{with.file.ID}})
	}
	raw := slices.DeleteFunc(slices.Clone(older), func(v version) bool { return v.sample.Len() == 0 })
	if len(raw) == 0 {
		compare(own, older[0])
		r.changed += share
		return nil
	}
	all := slices.Concat(raw, []version{own}, newer)
	winner := all[0]
	for _, v := range all[1:] {
		if series.Replaces(winner.sample.IsStale(0), v.sample.IsStale(0)) {
			winner = v
		}
	}
	outdated := slices.DeleteFunc(all[:len(raw)+1], func(v version) bool { return v.sample.Same(0, &winner.sample, 0) })
	if slices.ContainsFunc(outdated, func(v version) bool { return v.pinned }) { // Only a merge can remove them.
		return nil
	}
	for _, v := range outdated {
		compare(v, winner)
	}
	previous := raw[len(raw)-1]
	if compare(own, previous); previous.sample.Same(0, &own.sample, 0) {
		r.same += share
		return nil
	}
	r.changed += share
	return previous.file
}

// draw returns random rows of a file, each with a probability in proportion to its size.
func (s *surveyor) draw(ctx context.Context, f *catalog.File, n int64) (drawn []*drawnRow, err error) {
	err = eachWithFile(ctx, *s, f, [][]int64{drawRows(f.Size, n)}, func(index *storage.OpenFile, positions []int64) error {
		return index.Reader.SamplesAt(ctx, f.Size, positions, func(ls labels.Labels, samples *series.Samples, i int) {
			r := newDrawnRow(f, ls.Copy(), samples.Times[i])
			r.sample.AppendRange(samples, i, i+1)
			drawn = append(drawn, r)
		})
	})
	return drawn, err
}

// repeated returns the shares of a file as in repeat. Aggregates have those of their samples, but are not sure to shrink.
func (s surveyor) repeated(f *catalog.File) (same, changed float64) {
	if r := s.repeats[f.ID]; r != nil {
		return min(r.same, 1), r.changed
	}
	if len(s.repeats) == 0 || f.Kind.Resolution() == 0 || f.SamplesDropped {
		return 0, 0
	}
	var bytes float64
	for _, raw := range s.snapshot.Files(f.Tenant, catalog.Samples, f.MinT, f.MaxT) {
		if f.MayReplace(raw) {
			a, b := s.repeated(raw)
			bytes, changed = bytes+float64(raw.Size), changed+min(a+b, 1)*float64(raw.Size)
		}
	}
	return 0, changed / max(bytes, 1)
}
