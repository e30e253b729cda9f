package plan

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// downsample plans aggregates of a partition key's samples, or, if a rule says so, that
// aggregates replace them: see replace.go. It works on the largest units that the
// samples were merged to; a file that was left alone counts as its unit's.
//
// Aggregates are made from samples as long as there are samples, in the commit that merges
// them, so they are never older than what they were made of. Only what is all that is left is
// merged from aggregates.
func (p *planner) downsample(sh *partitionFiles) {
	if sh.kind != manifest.Samples || !slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.Tenant == sh.tenant }) {
		return
	}
	for _, d := range p.periods(sh) {
		rules := p.due(sh, d.Unit)
		mayReplace := len(d.raw) > 0 || slices.ContainsFunc(rules, func(r *Rule) bool { return r.DropFiner })
		if len(rules) == 0 || !p.calm(d.rawFiles()) || p.removeWideAggregates(sh, d.Unit) {
			continue
		}
		var replaces bool
		if mayReplace {
			var j Job
			if j, replaces = p.replacement(sh, d); replaces {
				p.replace(sh, d, j)
			}
		}
		if len(d.dropped) > 0 {
			p.coarsen(sh, d, rules)
		} else if j := p.aggregate(sh, d.rawFiles(), rules); !replaces && len(j.Rules) > 0 {
			p.addDownsample(sh, j)
		}
	}
}

// addDownsample plans a Downsample job, or first splits its unit if that is long and dense.
func (p *planner) addDownsample(sh *partitionFiles, j Job) {
	if raw := j.FilesRead(); p.canSplit(sh, raw) && isDense(raw, p.Levels.SparseRows) {
		p.splitFor(sh, j, raw)
		return
	}
	p.addIfFree(j)
}

// removeWideAggregates plans to remove aggregates that enclose a unit, and reports whether there are any. They remain after the
// raw file of their unit has expired or was split, and the aggregates of the smaller units would duplicate them.
func (p *planner) removeWideAggregates(sh *partitionFiles, u Unit) (found bool) {
	for _, a := range p.aggregatesIn(sh, u) {
		wide := UnitOfFile(a)
		if u.Contains(wide) || len(p.samplesDropped(sh, wide)) > 0 {
			continue
		}
		if len(alike(p.due(sh, u), a.Kind)) > 0 || p.superseded(sh, u, a.Kind) {
			found = true
			p.addIfFree(Job{
				Kind: Merge, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: a.Level, Unit: wide,
				Inputs: inputs(p.aggregates(sh, a.Kind, wide), true), Why: "outdated aggregates",
				FreesSpace: p.needsSpace(sh.tenant) && p.drops(sh.tenant), // A replacement may be waiting for it.
			})
		}
	}
	return found
}

// topUnits sorts files into units none of which lies in another, the oldest
// first. All files are in lower.
func topUnits(files []*manifest.File) []*unitFiles {
	sorted := slices.Clone(files)
	slices.SortStableFunc(sorted, func(a, b *manifest.File) int {
		return cmp.Or(cmp.Compare(a.Day, b.Day), -cmp.Compare(a.Days, b.Days))
	})
	var units []*unitFiles
	for _, f := range sorted {
		if n := len(units); n > 0 && units[n-1].Contains(UnitOfFile(f)) {
			units[n-1].lower = append(units[n-1].lower, f)
			continue
		}
		units = append(units, &unitFiles{Unit: UnitOfFile(f), level: LevelOf(UnitOfFile(f)), lower: []*manifest.File{f}})
	}
	return units
}

// due returns the rules that want aggregates of a unit by now.
func (p *planner) due(sh *partitionFiles, u Unit) (rules []*Rule) {
	for i := range p.Rules {
		r := &p.Rules[i]
		if p.concerns(r, sh) && p.isDue(r, sh, u) && !p.superseded(sh, u, r.Kind()) {
			rules = append(rules, r)
		}
	}
	return rules
}

// isDue reports whether all data of a partition in a unit is old enough for a rule. Empty days at the end of a closed unit do not count,
// or a merge would postpone a rule that is due for all its inputs.
func (p *planner) isDue(r *Rule, sh *partitionFiles, u Unit) bool {
	switch latest := p.Now - r.After; {
	case u.End() <= latest:
		return true
	case u.First() >= latest || !p.closed(u):
		return false
	default:
		return p.endOfData(sh, u) <= latest
	}
}

// endOfData returns the end of the last day in a unit for which a partition has data.
func (p *planner) endOfData(sh *partitionFiles, u Unit) int64 {
	files := p.originals(sh, u)
	if len(files) == 0 {
		return u.End()
	}
	_, maxT := times(files)
	return min(u.End(), unitOf(LevelDay, series.Day(maxT)).End())
}

func (p *planner) concerns(r *Rule, sh *partitionFiles) bool {
	return r.Tenant == sh.tenant && series.KeyMayMatch(sh.partition, r.Matchers)
}

// calm reports whether the unit's samples can all be read and nothing else is
// going to happen to them.
func (p *planner) calm(u *unitFiles) bool {
	for _, f := range u.lower {
		if !p.free(f) || p.waiting[f.ID] {
			return false
		}
	}
	return p.closed(u.Unit) && p.settled(u.lower)
}

// aggregate is the job that makes what is missing of a unit's aggregates; it has
// no rules if nothing is missing.
func (p *planner) aggregate(sh *partitionFiles, u *unitFiles, rules []*Rule) Job {
	j := Job{
		Kind: Downsample, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: u.level, Unit: u.Unit,
		Inputs: inputs(union(u.lower, nil), false),
	}
	done := map[manifest.Kind]bool{}
	for _, r := range rules {
		if done[r.Kind()] {
			continue
		}
		done[r.Kind()] = true
		same := alike(rules, r.Kind())
		if old := p.aggregates(sh, r.Kind(), u.Unit); !p.fresh(old, u, same) {
			part := j
			part.Rows, part.Rules, part.Why = r.Kind(), same, fmt.Sprintf("%s due", r.Kind())
			part.Inputs = append(slices.Clone(j.Inputs), inputs(old, true)...)
			if !p.NoOps[part.ID()] {
				return part
			}
		}
	}
	return j
}

func alike(rules []*Rule, kind manifest.Kind) (same []*Rule) {
	for _, r := range rules {
		if r.Kind() == kind {
			same = append(same, r)
		}
	}
	return same
}

// aggregatesIn returns all aggregates of a partition that overlap a unit.
func (p *planner) aggregatesIn(sh *partitionFiles, u Unit) (found []*manifest.File) {
	for _, of := range p.aggregated[sh.tenant] {
		if of.partition != sh.partition {
			continue
		}
		for _, a := range of.files {
			if Overlap(UnitOfFile(a), u) {
				found = append(found, a)
			}
		}
	}
	return found
}

// aggregates returns those of a kind and partition key inside of a unit's days
// that can be made again, damaged ones too: they are replaced, not read.
func (p *planner) aggregates(sh *partitionFiles, kind manifest.Kind, u Unit) []*manifest.File {
	return p.within(sh, kind, u, false)
}

func (p *planner) within(sh *partitionFiles, kind manifest.Kind, u Unit, samplesDropped bool) (found []*manifest.File) {
	of := p.byKey[partitionKey{sh.tenant, kind, sh.partition}]
	if of == nil {
		return nil
	}
	for _, f := range of.files {
		if f.SamplesDropped == samplesDropped && u.Contains(UnitOfFile(f)) {
			found = append(found, f)
		}
	}
	return found
}

// fresh reports whether aggregates are of the whole unit, may answer instead of its files,
// were made when all rules were due, are sound, and without what was deleted.
func (p *planner) fresh(aggregates []*manifest.File, u *unitFiles, rules []*Rule) bool {
	due := lastDue(u.lower, rules)
	for _, a := range aggregates {
		if UnitOfFile(a) != u.Unit || a.Created < due || p.damaged(a) || p.deleted(a) {
			return false
		}
		if slices.ContainsFunc(u.lower, func(f *manifest.File) bool { return !a.MayReplace(f) }) {
			return false
		}
	}
	return len(aggregates) > 0
}

// lastDue is when the last of several rules of one resolution came due: what was
// made before lacks its series. Of rules that are due together nothing is made
// before.
func lastDue(files []*manifest.File, rules []*Rule) int64 {
	if len(rules) == 0 {
		return 0
	}
	first, last := rules[0].After, rules[0].After
	for _, r := range rules {
		first, last = min(first, r.After), max(last, r.After)
	}
	if first == last {
		return 0
	}
	_, maxT := times(files)
	return unitOf(LevelDay, series.Day(maxT)).End() + last
}

// carried returns the rules that a merge of samples into a unit applies on the
// way, and the aggregates that it replaces: those that are due, and those of
// which there are aggregates, which would seem older than the merged samples.
func (p *planner) carried(sh *partitionFiles, u Unit) (old []*manifest.File, rules []*Rule) {
	if sh.kind != manifest.Samples || len(p.samplesDropped(sh, u)) > 0 {
		return nil, nil
	}
	replaced := map[manifest.Kind]bool{}
	for i := range p.Rules {
		r := &p.Rules[i]
		if !p.concerns(r, sh) {
			continue
		}
		files := p.aggregates(sh, r.Kind(), u)
		wanted := p.isDue(r, sh, u) && !p.replacedDirectly(sh, u, r) && !p.superseded(sh, u, r.Kind())
		if !wanted && len(files) == 0 {
			continue
		}
		isWide := func(a *manifest.File) bool { return a.Kind == r.Kind() && !u.Contains(UnitOfFile(a)) } // See removeWideAggregates.
		if slices.ContainsFunc(files, p.isTaken) || slices.ContainsFunc(p.aggregatesIn(sh, u), isWide) {
			continue
		}
		rules = append(rules, r)
		if !replaced[r.Kind()] {
			replaced[r.Kind()] = true
			old = append(old, files...)
		}
	}
	return old, rules
}

// whole reports whether files are all of the partition that have days of a unit. Of
// less no aggregates are made: they would seem to tell of all.
func (p *planner) whole(sh *partitionFiles, u Unit, files []*manifest.File) bool {
	var n int
	for _, f := range sh.files {
		if Overlap(UnitOfFile(f), u) {
			n++
		}
	}
	return n == len(files)
}

// dropping returns the due rules of each resolution that may drop samples of a unit.
func (p *planner) dropping(sh *partitionFiles, u Unit) (found [][]*Rule) {
	var all []*Rule
	for i := range p.Rules {
		if r := &p.Rules[i]; p.concerns(r, sh) {
			all = append(all, r)
		}
	}
	done := map[manifest.Kind]bool{}
	for _, r := range all {
		if r.KeepSamples || done[r.Kind()] || !p.isDue(r, sh, u) {
			continue
		}
		done[r.Kind()] = true
		if due := p.dueWithExemptions(sh, u, alike(all, r.Kind())); len(due) > 0 {
			found = append(found, due)
		}
	}
	return found
}

// dueWithExemptions returns copies of the due ones among the rules of one resolution, or none if no series can be dropped.
// A series waits for every rule that matches it, so the copies exempt the series of the rules that are not due.
func (p *planner) dueWithExemptions(sh *partitionFiles, u Unit, rules []*Rule) (due []*Rule) {
	var exempt []Selector
	for _, r := range rules {
		switch isDue := p.isDue(r, sh, u); {
		case r.Matchers.MatchesAll() && (r.KeepSamples || !isDue):
			return nil
		case isDue:
			own := *r
			due = append(due, &own)
		case p.WaitsForAllRules[sh.tenant]:
			return nil
		default:
			exempt = append(exempt, r.Matchers)
		}
	}
	for _, r := range due {
		r.KeepSamplesOf = slices.Concat(r.KeepSamplesOf, exempt)
	}
	return due
}

// foreign returns the samples and aggregates that other templates of partition keys have in a unit's days. A series may be in
// both, and the aggregates of either are not all of it.
func (p *planner) foreign(sh *partitionFiles, u Unit) (found []*manifest.File) {
	if !p.mixed[sh.tenant] {
		return nil
	}
	for _, other := range slices.Concat(p.siblings[siblingKey{sh.tenant, manifest.Samples}], p.aggregated[sh.tenant]) {
		if other.template == sh.template {
			continue
		}
		for _, f := range other.files {
			if Overlap(UnitOfFile(f), u) {
				found = append(found, f)
			}
		}
	}
	return found
}

func isOriginal(f *manifest.File) bool { return f.Kind == manifest.Samples || f.SamplesDropped }

// drops reports whether a rule of the tenant lets samples go.
func (p *planner) drops(t series.Tenant) bool {
	return slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.Tenant == t && !r.KeepSamples })
}

// coarser reports whether the rule's aggregates can be computed from aggregates of the given kind.
func (r *Rule) coarser(kind manifest.Kind) bool {
	return r.Resolution > kind.Resolution() && r.Resolution%kind.Resolution() == 0
}

// CannotUse reports whether the job's aggregates cannot be made of an original.
func (j *Job) CannotUse(original *manifest.File) bool {
	output := manifest.File{Kind: j.Rows, Partition: j.Partition, Day: j.Unit.Day, Days: j.Unit.Days, Seq: math.MaxInt64}
	return !output.MayReplace(original)
}

// originals returns the files that overlap a unit and that aggregates are made of: raw samples, and aggregates whose samples were dropped.
func (p *planner) originals(sh *partitionFiles, u Unit) []*manifest.File {
	found := p.samplesDropped(sh, u)
	if raw := p.byKey[partitionKey{sh.tenant, manifest.Samples, sh.partition}]; raw != nil {
		found = append(found, raw.files...)
	}
	return slices.DeleteFunc(found, func(f *manifest.File) bool { return !Overlap(UnitOfFile(f), u) })
}

// samplesDropped returns the aggregates of a partition key whose samples were dropped
// and that have days in common with a unit.
func (p *planner) samplesDropped(sh *partitionFiles, u Unit) (found []*manifest.File) {
	for _, of := range p.aggregated[sh.tenant] {
		if of.partition != sh.partition {
			continue
		}
		for _, f := range of.files {
			if f.SamplesDropped && Overlap(UnitOfFile(f), u) {
				found = append(found, f)
			}
		}
	}
	return found
}

// staysApart reports whether a unit's aggregates must not be merged. A merge joins the parts of an interval that two files have,
// and queries ignore whatever lies between them: late samples, or the data of another partitioning.
func (p *planner) staysApart(sh *partitionFiles, u *unitFiles) bool {
	if p.repartitioned(sh, u.Unit) {
		return true
	}
	return slices.ContainsFunc(p.originals(sh, u.Unit), func(raw *manifest.File) bool {
		droppedEarlier := func(a *manifest.File) bool { return a.Seq < raw.Seq }
		return raw.Kind == manifest.Samples && slices.ContainsFunc(p.samplesDropped(sh, UnitOfFile(raw)), droppedEarlier)
	})
}

// covered reports whether files may be merged into a unit although samples of some of
// its days were dropped.
//
// Queries answer from such aggregates for all days of their unit, so aggregates are
// merged only if they have all days of the unit that there are samples of; see also
// beside. A merge leaves out the days whose samples were dropped: replacing
// them would have to wait for the whole unit, and rewrite its aggregates.
func (p *planner) covered(sh *partitionFiles, u Unit, lower, own []*manifest.File) bool {
	if sh.kind.Resolution() == 0 {
		return !enclosesDropped(u, p.samplesDropped(sh, u))
	}
	days := map[int64]bool{}
	for _, f := range slices.Concat(lower, own) {
		for d := range int64(f.Days) {
			days[f.Day+d] = true
		}
	}
	if !p.beside(sh, u, days) {
		return false
	}
	samples := p.byKey[partitionKey{sh.tenant, manifest.Samples, sh.partition}]
	if samples == nil {
		return true
	}
	for _, f := range samples.files {
		for d := max(series.Day(f.MinT), u.Day); d <= min(series.Day(f.MaxT), u.Day+int64(u.Days)-1); d++ {
			if !days[d] {
				return false
			}
		}
	}
	return true
}

// enclosesDropped reports whether one of some overlapping files has replaced the samples of only a part of a unit.
func enclosesDropped(u Unit, files []*manifest.File) bool {
	return slices.ContainsFunc(files, func(f *manifest.File) bool { return f.SamplesDropped && !UnitOfFile(f).Contains(u) })
}

// beside reports whether a unit of aggregates without samples, which has these days,
// leaves those of other resolutions usable: queries take the coarsest, for all days
// of its unit, and then none that it overlaps. So all days of the finer must be days
// of the coarser.
func (p *planner) beside(sh *partitionFiles, u Unit, days map[int64]bool) bool {
	others := map[manifest.Kind]map[int64]bool{}
	for _, f := range p.samplesDropped(sh, u) {
		if f.Kind == sh.kind {
			continue
		}
		if others[f.Kind] == nil {
			others[f.Kind] = map[int64]bool{}
		}
		for d := max(f.Day, u.Day); d < min(f.Day+int64(f.Days), u.Day+int64(u.Days)); d++ {
			others[f.Kind][d] = true
		}
	}
	for kind, theirs := range others {
		coarse, fine := days, theirs
		if kind.Resolution() > sh.kind.Resolution() {
			coarse, fine = theirs, days
		}
		for d := range fine {
			if !coarse[d] {
				return false
			}
		}
	}
	return true
}
