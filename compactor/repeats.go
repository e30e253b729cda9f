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
	"herringbone/storage/manifest"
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

func (c *probeCache) repeated(f *manifest.File) bool {
	p, found := c.byID.Load(f.ID)
	return found && p.(probe).repeat != nil
}

// sweep forgets the files that are no longer live.
func (c *probeCache) sweep(s *manifest.Snapshot) {
	gone := maps.Collect(c.byID.Range)
	for f := range s.All() {
		delete(gone, f.ID)
	}
	for id := range gone {
		c.byID.Delete(id)
	}
}

// findRepeats sets s.repeats for a survey of files. It reads only those whose overlaps have changed since their last probe.
func (s *surveyor) findRepeats(ctx context.Context, files []*manifest.File) error {
	all := totalSize(files)
	unprobed, unprobedRows := all/unprobedShare, totalRows(files)/unprobedShare
	g, ctx := errgroup.WithContext(ctx)
	slots := semaphore.NewWeighted(countConcurrency)
	for _, f := range slices.SortedFunc(slices.Values(files), func(a, b *manifest.File) int { return cmp.Compare(a.Size, b.Size) }) {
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
	older, newer []*manifest.File // The older ones include aggregates that have replaced their samples.
	quarantined  []*manifest.File // Also those that overlap only an older file.
}

// overlapsOf returns none unless f is an intact file of raw samples.
func (s *surveyor) overlapsOf(f *manifest.File) (found overlaps) {
	if f.Kind != manifest.Samples || s.quarantined[f.ID] {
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
	found.quarantined = slices.DeleteFunc(found.quarantined, func(q *manifest.File) bool {
		return !plan.Overlapping(f, q) && !slices.ContainsFunc(found.older, func(o *manifest.File) bool { return plan.Overlapping(o, q) })
	})
	return found
}

// repeated returns the shares of a file as in repeat. Aggregates have those of their samples, but are not sure to shrink.
func (s surveyor) repeated(f *manifest.File) (same, changed float64) {
	if r := s.repeats[f.ID]; r != nil {
		return min(r.same, 1), r.changed
	}
	if len(s.repeats) == 0 || f.Kind.Resolution() == 0 || f.SamplesDropped {
		return 0, 0
	}
	var bytes float64
	for _, raw := range s.snapshot.Files(f.Tenant, manifest.Samples, f.MinT, f.MaxT) {
		if f.MayReplace(raw) {
			a, b := s.repeated(raw)
			bytes, changed = bytes+float64(raw.Size), changed+min(a+b, 1)*float64(raw.Size)
		}
	}
	return 0, changed / max(bytes, 1)
}
