package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Unit is the days that files of one level have in common.
type Unit = series.Unit

// unitOf is the unit of a level that a day is in.
func unitOf(level int, d int64) Unit {
	return series.UnitOf(series.UnitSize(max(level, LevelDay)-LevelDay), d)
}

// UnitOfFile is the days of a file's partition.
func UnitOfFile(f *manifest.File) Unit { return Unit{Day: f.Day, Days: f.Days} }

// LevelOf is the lowest level that has units this long.
func LevelOf(u Unit) int {
	for level := LevelDay; level < levelCentury; level++ {
		if unitOf(level, u.Day) == u {
			return level
		}
	}
	return levelCentury
}

// unitFiles is the files of a unit: those of its own level and those below, in
// the order of writing.
type unitFiles struct {
	Unit
	level      int
	own, lower []*manifest.File
	partial    bool // A merge may take only as many of lower as fit.
	hurried    bool // See planner.hurries.
}

// flushed returns the flushed files of this very unit, of several days.
func (u *unitFiles) flushed() (files []*manifest.File) {
	for _, f := range u.lower {
		if f.Level == LevelFlushed && f.Days > 1 && UnitOfFile(f) == u.Unit {
			files = append(files, f)
		}
	}
	return files
}

// entangled reports whether one of files is a flush of this very unit that overlaps another. Only the unit's own merge can
// combine them, and until then the order of writes may block merges in the smaller units.
func (u *unitFiles) entangled(files []*manifest.File) bool {
	return u.Days > 1 && slices.ContainsFunc(files, func(f *manifest.File) bool {
		return f.Level == LevelFlushed && UnitOfFile(f) == u.Unit &&
			slices.ContainsFunc(files, func(o *manifest.File) bool { return o != f && MayShare(f, o) })
	})
}

// blocks reports whether a file of this very unit may be overwritten by one of a smaller unit. The order of writes can then
// prevent every merge except that of the whole unit.
func (u *unitFiles) blocks() bool {
	return slices.ContainsFunc(slices.Concat(u.own, u.flushed()), func(f *manifest.File) bool {
		return slices.ContainsFunc(u.lower[written(u.lower, f):], func(o *manifest.File) bool { return UnitOfFile(o) != u.Unit && MayShare(f, o) })
	})
}

// unitsOf sorts files into the units of a level, the oldest unit first.
func unitsOf(level int, files []*manifest.File) []*unitFiles {
	units := map[Unit]*unitFiles{}
	var u Unit
	for i, f := range files {
		if i == 0 || f.Day != files[i-1].Day {
			u = unitOf(level, f.Day)
		}
		if f.Level > level || !u.Contains(UnitOfFile(f)) {
			continue
		}
		if units[u] == nil {
			units[u] = &unitFiles{Unit: u, level: level}
		}
		if f.Level == level {
			units[u].own = append(units[u].own, f)
		} else {
			units[u].lower = append(units[u].lower, f)
		}
	}
	return slices.SortedFunc(maps.Values(units), func(a, b *unitFiles) int { return cmp.Compare(a.Day, b.Day) })
}

func size(files []*manifest.File) (bytes int64) {
	for _, f := range files {
		bytes += f.Size
	}
	return bytes
}

func rows(files []*manifest.File) (n int64) {
	for _, f := range files {
		n += f.Rows
	}
	return n
}

func created(files []*manifest.File) (oldest, newest int64) {
	oldest, newest = files[0].Created, files[0].Created
	for _, f := range files[1:] {
		oldest, newest = min(oldest, f.Created), max(newest, f.Created)
	}
	return oldest, newest
}

// Overlap reports whether two units have a day in common.
func Overlap(a, b Unit) bool { return a.Overlaps(b) }

// mergeUnits plans the merges into days and larger units. The largest unit goes
// first: what it takes need not be written for the smaller ones before. With more
// files than one job may have it cannot, and work goes up from the smaller ones.
//
// Flushed files of several days, which old samples are written to, are merged at
// least in the unit that they are of, whether the tenant's files are merged to
// such units otherwise or not. Above a month, long.go restricts that.
//
// With partial, it plans only for units that have no job yet and more files than fit, where smaller units cannot finish the work.
func (p *planner) mergeUnits(sh *partitionFiles, partial bool) {
	aggregates := sh.kind.Resolution() > 0
	files := slices.DeleteFunc(p.mergeCandidates(sh), func(f *manifest.File) bool {
		return aggregates && !f.SamplesDropped
	})
	used := p.used(sh)
	highest := levelCentury
	if aggregates {
		highest = LevelMonth // See long.go.
	}
	for level := highest; level >= LevelDay; level-- {
		isUsed := slices.Contains(used, level)
		for _, u := range unitsOf(level, files) {
			if slices.ContainsFunc(u.lower, p.isTaken) || slices.ContainsFunc(u.own, p.isTaken) {
				continue
			}
			separate := level > LevelMonth && sh.kind == manifest.Samples && !p.mayMergeLong(sh, u, isUsed)
			if separate && !p.separateLong(sh, u) || len(files) < 2 {
				continue
			}
			all, ok := p.mergeable(sh, u, isUsed && !separate)
			all = all && !separate
			if u.partial = partial; !ok || partial && !p.stuck(u) || aggregates && len(u.lower)+len(u.own) > 1 && p.staysApart(sh, u) {
				continue
			}
			u.lower = slices.DeleteFunc(u.lower, p.damaged)
			if p.mergeUnit(sh, u) {
				files = slices.DeleteFunc(files, func(f *manifest.File) bool {
					return all && u.Contains(UnitOfFile(f)) || UnitOfFile(f) == u.Unit
				})
			}
		}
	}
}

// stuck reports whether only partial merges can compact a unit.
func (p *planner) stuck(u *unitFiles) bool {
	return len(u.own)+len(u.flushed()) > 0 && !p.fits(u.lower, u.own) &&
		!slices.ContainsFunc(slices.Concat(u.lower, u.own), func(f *manifest.File) bool { return p.waiting[f.ID] })
}

// maxUnitBytes is the size above which days are not merged into a larger unit, unless nothing else can make progress. The job
// runs for long, and needs as much free space.
const maxUnitBytes = 64 << 30

// mergeable reports whether a unit may be merged now, and leaves in lower only what
// may be. all: that is whatever is in the unit, so smaller units have nothing to do.
func (p *planner) mergeable(sh *partitionFiles, u *unitFiles, isUsed bool) (all, ok bool) {
	closed, flushed := p.closed(u.Unit), u.flushed()
	files := slices.Concat(u.own, u.lower)
	// Files of this very unit can lose their duplicates only in its own merge, so that is allowed at any size. It may never find
	// the space, so the rewrites that free some go first.
	deduplicates := func() bool {
		return sh.kind.Resolution() == 0 && mayRepeat(slices.Concat(u.own, flushed), files) && !slices.ContainsFunc(files, p.dirty)
	}
	overShare := p.oversized(sh, files) && !deduplicates()
	huge := overShare || u.level > LevelDay && size(u.lower) > maxUnitBytes && !u.blocks()
	switch {
	case closed && !huge && (isUsed || len(u.own)+len(flushed) > 0), !closed && !overShare && isUsed && p.sparse(sh, u):
		return true, true
	case len(flushed) >= p.Levels.Level0Files && !p.oversized(sh, slices.Concat(u.own, flushed)):
		u.lower = flushed
		return false, true
	}
	return false, false
}

// icebergUnitRatio is how much shorter the units of an Iceberg tenant with retention are. Every expired row of a live file costs
// Iceberg readers a position delete.
const icebergUnitRatio = 8

// used returns the levels that a partition's files are merged to.
func (p *planner) used(sh *partitionFiles) []int {
	if sh.kind == manifest.Exemplars {
		return []int{LevelDay}
	}
	keep := p.keep(sh.tenant)
	if p.Iceberg[sh.tenant] {
		keep /= icebergUnitRatio
	}
	levels := p.Levels.used(keep)
	mayDrop := p.drops(sh.tenant) || p.DropsWait[sh.tenant] // A waiting rule may be missing from p.Rules.
	if sh.kind == manifest.Samples && mayDrop {
		// Samples that will be dropped are dropped by units, which should not be old
		// before they are complete.
		levels = slices.DeleteFunc(levels, func(level int) bool { return level > LevelMonth })
	}
	return levels
}

// sparse reports whether a unit that is not over has so few rows that they may be
// merged now and again later. If so, it leaves what is of open days to smaller
// units. Where aggregates are made it has none: they are of units that are over.
func (p *planner) sparse(sh *partitionFiles, u *unitFiles) bool {
	if p.Levels.SparseRows == 0 || sh.kind != manifest.Samples || slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.Tenant == sh.tenant }) {
		return false
	}
	over := slices.DeleteFunc(slices.Clone(u.lower), func(f *manifest.File) bool { return !p.closed(UnitOfFile(f)) })
	if rows(over)+rows(u.own) > p.Levels.SparseRows || len(u.own) == 0 && len(over) < p.Levels.SparseFiles {
		return false
	}
	u.lower = over
	return true
}

// mergeUnit plans the merge of a closed unit. It returns true if that is in the
// plan or will be, so that smaller units have nothing to do with the files.
func (p *planner) mergeUnit(sh *partitionFiles, u *unitFiles) bool {
	if len(u.lower) == 0 {
		return p.mergeOwn(sh, u)
	}
	_, rules := p.carried(sh, u.Unit) // Aggregates are made of all that is in a unit.
	touch := func(lower []*manifest.File) []*manifest.File {
		if all := union(lower, u.own); p.fits(lower, u.own) && (len(rules) > 0 || p.halves(all)) {
			return u.own
		}
		return overlapping(u.own, hull(lower))
	}
	many := len(u.flushed()) >= p.Levels.Level0Files // A backfill goes on and on.
	worth := func(lower, own []*manifest.File) bool {
		return p.fits(lower, own) && (len(own) > 0 || p.halves(lower) || u.entangled(lower)) &&
			!slices.ContainsFunc(own, p.damaged) && p.covered(sh, u.Unit, lower, own)
	}
	lower, own := p.arrange(sh, u.lower, touch, worth)
	due := lower
	if u.partial {
		lower, own = p.arrangePart(sh, u.lower, touch, worth)
		due = u.lower
	}
	switch {
	case len(lower) == 0:
		return false
	case p.hurries(sh, u):
	case len(u.own) == 0 && !p.settled(lower) && !many:
		return false // Until then the smaller units go on.
	case len(own) > 0 && (!p.settled(lower) && !many || !p.late(due, own)):
		p.wait(u.lower)
		return true
	}
	optional := u.level > LevelDay && !many // Flushes that pile up would stall writes.
	if optional && !p.claimRoom(sh, slices.Concat(lower, own)) {
		return false
	}
	why := fmt.Sprintf("closed %s", levelName(u.level))
	if len(own) > 0 {
		why = fmt.Sprintf("late data for %s", levelName(u.level))
	}
	p.addMerge(sh, u.level, u.Unit, union(lower, own), why)
	p.queue(due)
	return true
}

// mergeOwn makes fewer files of a unit that has far too many: deletes and late
// data have left small ones.
func (p *planner) mergeOwn(sh *partitionFiles, u *unitFiles) bool {
	n := int64(len(u.own))
	if n < 2 || !p.fits(u.own, nil) || n < 4*p.outputs(u.own) ||
		slices.ContainsFunc(u.own, p.damaged) || len(p.between(sh, u.own)) > 0 {
		return false
	}
	if u.level > LevelDay && !p.claimRoom(sh, u.own) {
		return false
	}
	p.addMerge(sh, u.level, u.Unit, u.own, "small files")
	return true
}

// claimRoom reports whether an optional rewrite of some files fits beside the disk's reserve and the plan's other optional
// rewrites. If it does not, the files stay available to all other jobs. A size limit has its own admission instead.
func (p *planner) claimRoom(sh *partitionFiles, files []*manifest.File) bool {
	if p.SpareDiskBytes == nil || p.limited(sh) {
		return true
	}
	if p.claimed+size(files) > *p.SpareDiskBytes {
		return false
	}
	p.claimed += size(files)
	return true
}

func (p *planner) addMerge(sh *partitionFiles, level int, u Unit, files []*manifest.File, why string) {
	j := Job{
		Kind: Merge, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition,
		Level: level, Unit: u, Inputs: inputs(files, true), Why: why,
	}
	if p.whole(sh, u, files) {
		old, rules := p.carried(sh, u)
		j.Rules = rules
		j.Inputs = append(j.Inputs, inputs(old, true)...)
	}
	p.add(j)
}

func (p *planner) wait(files []*manifest.File) {
	for _, f := range files {
		p.waiting[f.ID] = true
	}
}

// overlapping returns the files that may share series with a range of names.
// Merged with what has only such names, they give files that are disjoint from
// the others, because all of these are cut from one order of series.
func overlapping(files []*manifest.File, n names) []*manifest.File {
	var found []*manifest.File
	for _, f := range files {
		if namesOf(f).overlap(n) {
			found = append(found, f)
		}
	}
	return found
}

// late reports whether files that came after their unit was merged are worth
// that what they touch is written again.
func (p *planner) late(lower, own []*manifest.File) bool {
	oldest, _ := created(lower)
	return float64(size(lower)) >= p.Levels.LateShare*float64(size(own)) || p.aged(oldest, p.Levels.LateAge)
}
