package plan

import (
	"slices"

	"herringbone/storage/manifest"
)

// This file plans the backfills of units that a size limit keeps from being merged as a whole. Flushes of several days overlap the
// files of smaller units, and the order of writes then prevents the merges of those. So files that were written one after
// another are merged into tiers of the long unit, whatever their own units and levels.

// UrgentFlushes is the number of flushes of one unit at which their merge no longer waits for space. Writes stall at twice that.
const UrgentFlushes = 24

func (p *planner) mergeLeftovers(sh *partitionFiles) {
	if sh.kind.Resolution() > 0 || !p.limited(sh) {
		return
	}
	long := slices.DeleteFunc(slices.Clone(sh.files), func(f *manifest.File) bool { return f.Level > LevelFlushed || f.Days == 1 })
	for _, u := range topUnits(long) {
		files := slices.DeleteFunc(slices.Clone(sh.files), func(f *manifest.File) bool { return !u.Contains(UnitOfFile(f)) })
		if !p.oversized(sh, files) || !p.covered(sh, u.Unit, nil, nil) {
			continue
		}
		for _, group := range p.comparableRuns(files[written(files, slices.MinFunc(u.lower, compareWritten)):]) {
			p.addTiers(sh, u.Unit, group, p.maxBytes(sh), func(files []*manifest.File, maxBytes int64) bool {
				return len(p.Levels.runs(files)) >= min(maxTierFlushes, p.Levels.MaxInputs) || p.freesLabels(files, maxBytes)
			}, "backfill")
		}
	}
	flushes := map[Unit][]*manifest.File{}
	for _, f := range sh.files {
		if f.Flushed() && p.free(f) {
			flushes[UnitOfFile(f)] = append(flushes[UnitOfFile(f)], f)
		}
	}
	for u, files := range flushes {
		if len(files) >= UrgentFlushes { // Large ones stop counting as flushes once they are rewritten.
			p.addTiers(sh, u, files, p.maxBytes(sh), p.combines, "many flushes")
		}
	}
}

// comparableRuns splits files, which are in the order of writes, after each run that is more than twice as large as the rest of
// its group would be. A large run is therefore rewritten only to grow by half.
func (p *planner) comparableRuns(files []*manifest.File) (groups [][]*manifest.File) {
	var bytes int64
	for _, run := range slices.Backward(p.Levels.runs(files)) {
		if size(run) > 2*bytes {
			groups, bytes = append(groups, nil), 0
		}
		groups[len(groups)-1], bytes = append(groups[len(groups)-1], run...), bytes+size(run)
	}
	for _, group := range groups {
		slices.SortFunc(group, compareWritten)
	}
	return groups
}

// awaitsMoreLateData reports whether a unit's aggregates are too new, and miss too little, to be made again. Without a size limit,
// they wait for the merge of the late data instead.
func (p *planner) awaitsMoreLateData(sh *partitionFiles, u *unitFiles) bool {
	recent := slices.DeleteFunc(p.aggregatesIn(sh, u.Unit), func(a *manifest.File) bool { return p.aged(a.Created, p.Levels.LateAge) })
	late := slices.DeleteFunc(slices.Clone(u.lower), func(f *manifest.File) bool {
		return slices.ContainsFunc(recent, func(a *manifest.File) bool { return a.MayReplace(f) })
	})
	return len(late) > 0 && len(late) < len(u.lower) && float64(size(late)) < p.Levels.LateShare*float64(size(u.lower))
}
