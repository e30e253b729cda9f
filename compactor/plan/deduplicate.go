package plan

import (
	"slices"

	"herringbone/storage/catalog"
)

// This file plans the removal of duplicate samples without merging their files, which a size limit may have no space for.
//
// A sample stays in the oldest file that has its series and time, with the value that was written last. A repeated import therefore
// ends up as small as an import of only its new samples, whatever its units and partitions. Each job rewrites one file, which keeps
// its place in the order of writes.

// Overlapping reports whether two different files of a tenant and kind, in any partitions, may share a series and time.
func Overlapping(a, b *catalog.File) bool {
	return a.ID != b.ID && MayShare(a, b) && (a.Partition == b.Partition || TemplateOf(a.Partition) != TemplateOf(b.Partition))
}

// deduplicate plans the jobs for State.Duplicates. A file waits for the older ones, because it can drop a sample only when they
// have its value.
func (p *planner) deduplicate(sh *partitionFiles) {
	for _, f := range sh.files {
		at, found := p.Duplicates[f.ID]
		if !found || !p.free(f) {
			continue
		}
		j := Job{Kind: Deduplicate, Tenant: f.Tenant, Rows: f.Kind, Partition: f.Partition, Level: f.Level, Unit: UnitOfFile(f), Why: "duplicate samples"}
		first := func(other *catalog.File) bool {
			_, due := p.Duplicates[other.ID]
			return p.taken[other.ID] || due && compareWritten(other, f) < 0
		}
		if outdated := p.outdatedBy(f); p.chooseRange(&j, f, at) && !slices.ContainsFunc(slices.Concat(j.Compared, outdated), first) {
			j.Inputs = inputs(append([]*catalog.File{f}, outdated...), true)
			p.add(j)
		}
	}
}

// chooseRange finds a time range around at whose files are intact and fit in one job. It reports whether there is one.
func (p *planner) chooseRange(j *Job, f *catalog.File, at int64) bool {
	j.From, j.To = f.MinT, f.MaxT
	for _, sh := range p.siblings[siblingKey{f.Tenant, f.Kind}] {
		if sh.partition != f.Partition && sh.template == TemplateOf(f.Partition) {
			continue
		}
		for _, other := range sh.files {
			switch {
			case other == f || !MayShare(f, other):
			case !p.damaged(other):
				j.Compared = append(j.Compared, other)
			case other.MaxT < at:
				j.From = max(j.From, other.MaxT+1)
			default:
				j.To = min(j.To, other.MinT-1)
			}
		}
	}
	for j.From <= at && at <= j.To {
		j.Compared = slices.DeleteFunc(j.Compared, func(o *catalog.File) bool { return o.MaxT < j.From || o.MinT > j.To })
		if p.fits(append(slices.Clip(j.Compared), f), nil) {
			return true
		}
		switch middle := j.From + (j.To-j.From)/2; {
		case j.From == j.To:
			return false
		case at <= middle:
			j.To = middle
		default:
			j.From = middle + 1
		}
	}
	return false
}

// outdatedBy returns the aggregates that queries ignore because of f. Without f they would seem current, so they are made again.
func (p *planner) outdatedBy(f *catalog.File) (found []*catalog.File) {
	for _, sh := range p.aggregated[f.Tenant] {
		if sh.partition != f.Partition && sh.template == TemplateOf(f.Partition) {
			continue
		}
		for _, a := range sh.files {
			if !a.SamplesDropped && !a.MayReplace(f) && Overlap(UnitOfFile(a), UnitOfFile(f)) {
				found = append(found, a)
			}
		}
	}
	return found
}
