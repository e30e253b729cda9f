package plan

import (
	"cmp"
	"slices"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file decides about long files, which span a year, decade or century. They keep sparse data from needing thousands of tiny
// files. For dense data they save nothing, and make every rewrite, rule and size estimate twelve times as coarse.
//
// So merges make a long file only of sparse raw samples. A flush or an earlier release may have written others. Those are split when a
// rule, a cutoff or a rewrite needs it. Each reason for a split also rules out the merge that would undo it.
//
// A split changes no query result. Its parts keep the file's place in the order of writes, and are of level 0, so they may overlap
// other files of their units.
//
// A size limit expires samples as soon as no job is due that frees space. So while a tenant needs space, a lack of room on the disk
// may choose between two jobs, but never removes one from the plan.
//
// Every part repeats the labels of its series, so a split can take a store over its size limit. It is then not committed (see
// State.Unsplittable), and rules and rewrites work on the whole file.
//
// Aggregates whose samples were dropped cannot be split: an interval includes its end, so one row can have samples of two months.
// So even sparse samples are split before they are dropped, because a dense source may follow. An existing long file stays whole.

const longestMonth = 31

func isLong(f *manifest.File) bool { return f.Days > longestMonth }

func isDense(files []*manifest.File, sparseRows int64) bool {
	return rows(files) > cmp.Or(sparseRows, DefaultLevels().SparseRows)
}

// DenseLongFiles returns the IDs of the long files that have more than sparseRows rows, together with the other files of their
// partition, kind and unit. If sparseRows is 0, the default applies.
func DenseLongFiles(files []*manifest.File, sparseRows int64) map[string]bool {
	type key struct {
		partitionKey
		Unit
	}
	groups := map[key][]*manifest.File{}
	for _, f := range files {
		if isLong(f) && f.Kind != manifest.Exemplars {
			k := key{partitionKey{f.Tenant, f.Kind, f.Partition}, UnitOfFile(f)}
			groups[k] = append(groups[k], f)
		}
	}
	var dense []*manifest.File
	for _, group := range groups {
		if isDense(group, sparseRows) {
			dense = append(dense, group...)
		}
	}
	return idsOf(dense)
}

// mayMergeLong reports whether all files in a long unit may become one.
func (p *planner) mayMergeLong(sh *partitionFiles, u *unitFiles, isUsed bool) bool {
	isStillWritten := func(f *manifest.File) bool { return !isLong(f) && !p.closed(UnitOfFile(f)) } // No merge takes these.
	files := slices.DeleteFunc(slices.Concat(u.own, u.lower), isStillWritten)
	return isUsed && !isDense(files, p.Levels.SparseRows) && !p.delaysRule(sh, u.Unit, files)
}

// separateLong handles a long unit that may not become one file. It splits the unit's long files if they may share samples with
// shorter ones, or are dense flushes. Otherwise it leaves only them in u, and reports whether they may be merged with each other.
func (p *planner) separateLong(sh *partitionFiles, u *unitFiles) (mayMerge bool) {
	flushes := u.flushed()
	long := slices.Concat(u.own, flushes)
	if len(long) == 0 {
		return false
	}
	shorter := slices.DeleteFunc(slices.Clone(u.lower), func(f *manifest.File) bool { return UnitOfFile(f) == u.Unit })
	dense, many := isDense(long, p.Levels.SparseRows), len(flushes) >= p.Levels.Level0Files
	mayMerge = !dense
	for _, f := range long {
		sharing := slices.DeleteFunc(slices.Clone(shorter), func(o *manifest.File) bool { return !MayShare(f, o) })
		isFlush := f.Level == LevelFlushed
		mustSplit := len(sharing) > 0 || dense && isFlush
		if !mustSplit || !p.free(f) || p.Unsplittable[f.ID] {
			continue
		}
		mayMerge = false
		file := []*manifest.File{f}
		j := splitJob(f, "split into shorter periods")
		j.FreesSpace = p.needsSpace(sh.tenant) && mayRepeat(file, slices.Concat(long, sharing)) // Merges of the parts follow.
		switch {
		case j.FreesSpace, many:
			p.add(j)
		case isFlush && p.settled(file):
			p.add(j)
		case !isFlush && p.settled(sharing) && p.late(sharing, file):
			if p.claimRoom(sh, file) {
				p.add(j)
			}
		}
	}
	u.lower = flushes
	return mayMerge
}

// delaysRule reports whether a rule is due for the first month of some files, but would have to wait for the rest of a long unit.
func (p *planner) delaysRule(sh *partitionFiles, u Unit, files []*manifest.File) bool {
	if len(files) == 0 {
		return false
	}
	minT, _ := times(files)
	mustWait := func(r *Rule) bool { return !p.closed(u) || !p.isDue(r, sh, u) }
	return slices.ContainsFunc(p.due(sh, unitOf(LevelMonth, series.Day(minT))), mustWait)
}

// splitLongFiles splits the long files that hold up a rule, and the dense ones that a cutoff has reached.
func (p *planner) splitLongFiles(sh *partitionFiles) {
	if sh.kind != manifest.Samples {
		return
	}
	for _, f := range sh.files {
		waitsForRoom := !p.needsSpace(sh.tenant) && !p.splitFits(sh, f, 0)
		maySplit := isLong(f) && p.free(f) && !p.Unsplittable[f.ID]
		if !maySplit || waitsForRoom {
			continue
		}
		u := UnitOfFile(f)
		enclosed := slices.DeleteFunc(slices.Clone(sh.files), func(o *manifest.File) bool { return !u.Contains(UnitOfFile(o)) })
		blocksDrops := len(p.dropping(sh, u)) > 0 && p.repartitioned(sh, u) // Only the months with both partitionings need to stay raw.
		switch {
		case blocksDrops || p.delaysRule(sh, u, enclosed):
			p.add(splitJob(f, whySplitForRule))
		case sh.denseLong[f.ID] && p.partlyExpired(f):
			p.add(splitJob(f, WhyRetention))
		}
	}
}

// partlyExpired reports whether the cutoff of a size limit or of the default period has reached a file.
func (p *planner) partlyExpired(f *manifest.File) bool {
	return p.Mask != nil && slices.ContainsFunc(p.Mask(f), func(t *manifest.Tombstone) bool {
		return t.Cause == manifest.Expired && Selector(t.Matchers).MatchesAll()
	})
}

// canSplit reports whether some files include long ones, and there is room to split them once garbage has been collected.
// Otherwise a rule works on the whole unit, so that it can still shrink a store whose disk or size limit is nearly full.
func (p *planner) canSplit(sh *partitionFiles, files []*manifest.File) bool {
	freed := p.GarbageBytes
	if p.needsSpace(sh.tenant) { // Without a job, the size limit would expire samples during the wait.
		freed = 0
	}
	lacksRoom := func(f *manifest.File) bool { return p.Unsplittable[f.ID] || !p.splitFits(sh, f, freed) }
	return slices.ContainsFunc(files, isLong) && !slices.ContainsFunc(files, lacksRoom)
}

// splitFits reports whether a file is sparse, or a copy fits beside the disk's reserve after some bytes have been freed.
func (p *planner) splitFits(sh *partitionFiles, f *manifest.File, freed int64) bool {
	return !sh.denseLong[f.ID] || p.SpareDiskBytes == nil || f.Size-freed <= *p.SpareDiskBytes
}

// splitFor splits the long ones of some files instead of running a job on them. A dry run comes first, so that a rule does not
// rewrite years in which it matches nothing.
func (p *planner) splitFor(sh *partitionFiles, j Job, files []*manifest.File) {
	if !p.Effective[j.ID()] {
		j.DryRun = true
		p.addIfFree(j)
		return
	}
	for _, f := range files {
		if isLong(f) && p.splitFits(sh, f, 0) {
			split := splitJob(f, whySplitForRule)
			split.FreesSpace = j.FreesSpace
			p.addIfFree(split)
		}
	}
}

const whySplitForRule = "split for downsampling"

func splitJob(f *manifest.File, why string) Job {
	return Job{
		Kind: Clean, Tenant: f.Tenant, Rows: f.Kind, Partition: f.Partition, Level: LevelFlushed, Unit: UnitOfFile(f), Split: true,
		Inputs: inputs([]*manifest.File{f}, true), Why: why,
	}
}

// SplitUnit returns the unit of the output that a Split job writes a timestamp to.
func (j *Job) SplitUnit(t int64) Unit { return unitOf(LevelOf(j.Unit)-1, series.Day(t)) }
