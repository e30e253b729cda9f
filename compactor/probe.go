package compactor

import (
	"context"
	"slices"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// This file probes one file for repeated samples. It must report only those that a plan.Deduplicate job removes.

// version is the sample that one file has for a drawn row.
type version struct {
	file   *manifest.File
	sample series.Samples // Empty for an aggregate.
	pinned bool           // See plan.Pinned.
}

func (s *surveyor) pinned(f *manifest.File) bool {
	return plan.Pinned(f, func(u plan.Unit) (found []*manifest.File) {
		for _, kind := range s.snapshot.Kinds(f.Tenant) {
			if kind.Resolution() > 0 {
				found = append(found, s.snapshot.Files(f.Tenant, kind, u.First(), u.End()-1)...)
			}
		}
		return slices.DeleteFunc(found, func(a *manifest.File) bool { return a.Partition != f.Partition })
	})
}

// lookUp appends what some files have for rows to versions.
func (s *surveyor) lookUp(ctx context.Context, files []*manifest.File, rows []*drawnRow, versions map[*drawnRow][]version) error {
	for _, f := range files {
		err := eachWithFile(ctx, *s, f, s.visibleIn(f, rows), func(index *read.OpenFile, r *drawnRow) error {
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
func (s *surveyor) probe(ctx context.Context, f *manifest.File, with overlaps, draws int64) (*repeat, error) {
	drawn, err := s.draw(ctx, f, draws)
	if err != nil {
		return nil, err
	}
	drawn = s.visibleIn(f, drawn)
	rows := slices.DeleteFunc(slices.Clone(drawn), func(r *drawnRow) bool {
		return slices.ContainsFunc(with.quarantined, func(q *manifest.File) bool { return q.MinT <= r.t && r.t <= q.MaxT })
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
	overwritten := map[*manifest.File]float64{} // Rows.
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
func (r *repeat) add(own version, older, newer []version, share float64) (overwritten *manifest.File) {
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
func (s *surveyor) draw(ctx context.Context, f *manifest.File, n int64) (drawn []*drawnRow, err error) {
	err = eachWithFile(ctx, *s, f, [][]int64{drawRows(f.Size, n)}, func(index *read.OpenFile, positions []int64) error {
		return index.Reader.SamplesAt(ctx, f.Size, positions, func(ls labels.Labels, samples *series.Samples, i int) {
			r := newDrawnRow(f, ls.Copy(), samples.Times[i])
			r.sample.AppendRange(samples, i, i+1)
			drawn = append(drawn, r)
		})
	})
	return drawn, err
}
