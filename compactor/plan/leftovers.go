package plan

import (
	"slices"

	"herringbone/storage/catalog"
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
	long := slices.DeleteFunc(slices.Clone(sh.files), func(f *catalog.File) bool { return f.Level > LevelFlushed || f.Days == 1 })
	for _, u := range topUnits(long) {
		since := slices.Clone(sh.files[written(sh.files, slices.MinFunc(u.lower, compareWritten)):])
		since = slices.DeleteFunc(since, func(f *catalog.File) bool { return !u.Contains(UnitOfFile(f)) })
		p.addTiers(sh, u.Unit, since, p.maxBytes(sh), func(files []*catalog.File, maxBytes int64) bool {
			return len(p.Levels.runs(files)) >= min(maxTierFlushes, p.Levels.MaxInputs) || p.freesLabels(files, maxBytes)
		}, "backfill")
	}
	flushes := map[Unit][]*catalog.File{}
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

// awaitsMoreLateData reports whether too little has changed in a unit to make its aggregates again. Without a size limit, they
// wait for the merge of the late data instead.
func (p *planner) awaitsMoreLateData(sh *partitionFiles, u *unitFiles) bool {
	aggregates := p.aggregatesIn(sh, u.Unit)
	late := slices.DeleteFunc(slices.Clone(u.lower), func(f *catalog.File) bool {
		return slices.ContainsFunc(aggregates, func(a *catalog.File) bool { return a.MayReplace(f) })
	})
	return len(late) > 0 && len(late) < len(u.lower) && !p.late(late, u.lower)
}
