package plan

import (
	"math"
	"slices"

	"herringbone/storage/catalog"
)

// splitOverlaps lets a size limit rely on duplicates being merged. A unit of several days is not merged while it is open or too
// large, so its files that overlap another are split, until they reach units that are. A split keeps the order of writes, and needs
// space for only one file.
func (p *planner) splitOverlaps(sh *partitionFiles) {
	if sh.kind != catalog.Samples || p.MaxUnitBytes == nil || p.MaxUnitBytes(sh.tenant, sh.bytes) == math.MaxInt64 {
		return
	}
	for level := levelCentury; level > LevelDay; level-- {
		for _, u := range unitsOf(level, sh.files) {
			whole := union(u.own, u.flushed())
			if len(whole) == 0 || !p.settled(u.flushed()) || p.hasAggregates(sh, u.Unit) {
				continue
			}
			if all, _ := p.mergeable(sh, u, slices.Contains(p.used(sh), level)); all {
				continue
			}
			whole = slices.DeleteFunc(whole, func(f *catalog.File) bool {
				return !slices.ContainsFunc(sh.files, func(other *catalog.File) bool { return other.Seq != f.Seq && MayShare(f, other) })
			})
			for _, f := range whole { // The oldest go first, because the parts of newer ones would be merged back into them.
				if f.Seq == whole[0].Seq && p.free(f) && !p.waiting[f.ID] {
					p.addSplit(sh, f, "split to merge overlapping files")
				}
			}
		}
	}
}

// hasAggregates reports whether aggregates cover a whole unit, whose samples must then stay in it.
func (p *planner) hasAggregates(sh *partitionFiles, u Unit) bool {
	return slices.ContainsFunc(p.aggregated[sh.tenant], func(other *partitionFiles) bool {
		return other.partition == sh.partition && slices.ContainsFunc(other.files, func(f *catalog.File) bool { return UnitOfFile(f).Contains(u) })
	})
}

func (p *planner) addSplit(sh *partitionFiles, f *catalog.File, why string) {
	p.add(Job{
		Kind: Clean, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: LevelFlushed, Unit: UnitOfFile(f), Split: true,
		Inputs: inputs([]*catalog.File{f}, true), Why: why,
	})
}
