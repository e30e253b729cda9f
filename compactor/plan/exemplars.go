package plan

import (
	"slices"

	"herringbone/storage/manifest"
)

// This file has what is particular to exemplars. They do not overwrite each other, and queries remove duplicates, so a merge only
// has to get rid of flushes and small files. It cuts its output by size, and the full files are never merged again, so an exemplar
// is rewritten a bounded number of times at any rate.
//
// Files of one level above 0 must not overlap, which fsck and salvage rely on. What is written beside a full file may overlap
// it, and therefore stays at level 0, like a tier.
//
// Merging ends, because a job leaves at most one file that is not full.

// exemplarFileRatio is how much smaller files of exemplars are than Levels.MaxFileBytes. They have no series index, so a query
// relies on their ranges of times and metric names. Version 0.10.0 parses a file whole, and can do that with the default of
// 8 MiB in about 100 MiB of memory.
const exemplarFileRatio = 64

// exemplarFileBytes returns the size at which outputs are cut.
func (p *planner) exemplarFileBytes(sh *partitionFiles) int64 {
	return max(1, min(p.Levels.MaxFileBytes/exemplarFileRatio, max(p.maxBytes(sh), minCutBytes)))
}

// mergeCandidates returns a new list of the files that may be inputs of a merge.
func (p *planner) mergeCandidates(sh *partitionFiles) []*manifest.File {
	files := slices.Clone(sh.files)
	if sh.kind != manifest.Exemplars {
		return files
	}
	return slices.DeleteFunc(files, p.isFullExemplarFile(sh))
}

func (p *planner) isFullExemplarFile(sh *partitionFiles) func(*manifest.File) bool {
	fullBytes := p.exemplarFileBytes(sh) / 2 // So that a file stays full after a purge.
	return func(f *manifest.File) bool { return !f.Flushed() && f.Size >= fullBytes }
}

// shapeExemplarOutputs sets the size and the level of a job's outputs.
func (p *planner) shapeExemplarOutputs(j *Job) {
	sh := p.byKey[partitionKey{j.Tenant, j.Rows, j.Partition}]
	j.MaxFileBytes = p.exemplarFileBytes(sh)
	isFull := p.isFullExemplarFile(sh)
	besideFull := slices.ContainsFunc(sh.files, func(f *manifest.File) bool { return UnitOfFile(f) == j.Unit && isFull(f) })
	if j.Kind == Merge && besideFull {
		j.Level = LevelFlushed
	}
}

// exemplarInputMemory returns the memory that an open input needs: a page of each column, the dictionaries of one row group, and
// the footer.
func exemplarInputMemory(f *manifest.File) int64 {
	const (
		pagesMemory    = 3 << 20
		rowMemory      = 512 // In a file that is smaller than those pages.
		maxGroupSeries = 100_000
		seriesMemory   = 128
		footerMemory   = 1 // Per row.
	)
	pages := min(pagesMemory, smallInputMemory+smallInputGrowth*f.Size+f.Rows*rowMemory)
	return pages + min(f.Series, maxGroupSeries)*seriesMemory + f.Rows*footerMemory
}
