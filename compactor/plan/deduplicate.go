package plan

import (
	"slices"

	"herringbone/storage/manifest"
)

// This file plans the removal of duplicate samples without merging their files, which a size limit may have no space for.
//
// A sample stays in the oldest file that has its series and time, with the value that was written last. A repeated import therefore
// ends up as small as an import of only its new samples, whatever its units and partitions. Each job rewrites one file, which keeps
// its place in the order of writes.
//
// Queries judge aggregates by that order, so they would not notice a file's new values. A job therefore removes the aggregates of its
// unit, and they are made again. That is impossible where samples were dropped. There the aggregates stay, and so do the values of the
// files that they were made of.

// Overlapping reports whether two different files of a tenant, in any partitions, may share a series and time.
func Overlapping(a, b *manifest.File) bool {
	return a.ID != b.ID && MayShare(a, b) && (a.Partition == b.Partition || TemplateOf(a.Partition) != TemplateOf(b.Partition))
}

// Pinned reports whether f must keep its values, because aggregates that cannot be made again may have been made of it.
// aggregatesIn returns the aggregates of its partition that overlap a unit.
func Pinned(f *manifest.File, aggregatesIn func(Unit) []*manifest.File) bool {
	return slices.ContainsFunc(aggregatesIn(UnitOfFile(f)), func(a *manifest.File) bool {
		return !a.SamplesDropped && a.MayReplace(f) && slices.ContainsFunc(aggregatesIn(UnitOfFile(a)), func(o *manifest.File) bool { return o.SamplesDropped })
	})
}

// Duplicate says where a file is known to share samples with others.
type Duplicate struct {
	Time int64    // Of one of those samples.
	With []string // IDs.
}

// And returns both lists of files, with the time of other. It modifies neither.
func (d Duplicate) And(other Duplicate) Duplicate {
	added := slices.DeleteFunc(slices.Clone(d.With), func(id string) bool { return slices.Contains(other.With, id) })
	return Duplicate{other.Time, slices.Concat(other.With, added)}
}

// deduplicate plans the jobs for State.Duplicates. A file waits for the older ones, because it can drop a sample only when they
// have its value.
func (p *planner) deduplicate(sh *partitionFiles) {
	for _, f := range sh.files {
		d, found := p.Duplicates[f.ID]
		if !found || !p.free(f) {
			continue
		}
		j := Job{Kind: Deduplicate, Tenant: f.Tenant, Rows: f.Kind, Partition: f.Partition, Level: f.Level, Unit: UnitOfFile(f), Why: "duplicate samples"}
		p.chooseRange(&j, f, d.Time)
		if Pinned(f, func(u Unit) []*manifest.File { return p.aggregatesIn(sh, u) }) {
			j.Compared = slices.DeleteFunc(j.Compared, func(o *manifest.File) bool { return o.Kind == f.Kind && compareWritten(f, o) < 0 })
		}
		first := func(other *manifest.File) bool {
			_, due := p.Duplicates[other.ID]
			return p.taken[other.ID] || due && compareWritten(other, f) < 0
		}
		aggregates := slices.DeleteFunc(p.aggregatesIn(sh, j.Unit), func(a *manifest.File) bool { return len(p.samplesDropped(sh, UnitOfFile(a))) > 0 })
		if slices.ContainsFunc(j.Compared, first) || slices.ContainsFunc(aggregates, p.isTaken) {
			p.waiting[f.ID] = true
		} else if j.Compared = p.fittingComparison(f, j.Compared, d.With); len(j.Compared) > 0 {
			j.Inputs = inputs(append([]*manifest.File{f}, aggregates...), true)
			p.add(j)
		}
	}
}

// chooseRange sets the longest time range around at in which f overlaps no quarantined file, and the files that it does overlap.
func (p *planner) chooseRange(j *Job, f *manifest.File, at int64) {
	j.From, j.To = f.MinT, f.MaxT
	for _, sh := range slices.Concat(p.siblings[siblingKey{f.Tenant, f.Kind}], p.aggregated[f.Tenant]) {
		if sh.partition != f.Partition && sh.template == TemplateOf(f.Partition) {
			continue
		}
		for _, other := range sh.files {
			switch {
			case other == f || !MayShare(f, other) || other.Kind != f.Kind && !other.SamplesDropped:
			case !p.damaged(other):
				j.Compared = append(j.Compared, other)
			case other.MaxT < at:
				j.From = max(j.From, other.MaxT+1)
			default:
				j.To = min(j.To, other.MinT-1)
			}
		}
	}
	j.Compared = slices.DeleteFunc(j.Compared, func(o *manifest.File) bool { return at > j.To || o.MaxT < j.From || o.MinT > j.To })
}

// fittingComparison returns all overlapping files if one job can read them, and otherwise as many of the wanted ones as it can. Each
// older file brings in those written between it and f, whose samples would reappear if f dropped its own.
func (p *planner) fittingComparison(f *manifest.File, overlapping []*manifest.File, wanted []string) (chosen []*manifest.File) {
	fits := func(files []*manifest.File) bool { return p.fits(append(slices.Clip(files), f), nil) }
	if fits(overlapping) {
		return overlapping
	}
	for _, w := range slices.Backward(union(overlapping, nil)) { // The newest first, because f may need their values.
		if slices.Contains(chosen, w) || !slices.Contains(wanted, w.ID) {
			continue
		}
		more := append(slices.Clip(chosen), w)
		for i := len(chosen); i < len(more); i++ {
			for _, o := range overlapping {
				between := o.Kind == f.Kind && compareWritten(o, f) < 0 && (more[i].SamplesDropped || compareWritten(more[i], o) < 0)
				if between && Overlapping(more[i], o) && !slices.Contains(more, o) {
					more = append(more, o)
				}
			}
		}
		if !fits(more) {
			break
		}
		chosen = more
	}
	return chosen
}

// aggregatesIn returns all aggregates of a partition that overlap a unit.
func (p *planner) aggregatesIn(sh *partitionFiles, u Unit) (found []*manifest.File) {
	for _, of := range p.aggregated[sh.tenant] {
		for _, a := range of.files {
			if a.Partition == sh.partition && Overlap(UnitOfFile(a), u) {
				found = append(found, a)
			}
		}
	}
	return found
}
