package plan

import (
	"fmt"
	"slices"

	"herringbone/storage/manifest"
)

// This file plans Coarsen, which keeps the derived aggregates up to date in a period where some samples were dropped. Each series
// has its own originals there: raw samples, aggregates that have replaced them, or both. The job reads them all and changes none.

// coarsen plans the job for the first resolution of some due rules whose aggregates are missing or outdated.
func (p *planner) coarsen(sh *partitionFiles, d period, rules []*Rule) {
	if !p.calm(&unitFiles{Unit: d.Unit, lower: slices.Concat(d.raw, d.dropped)}) {
		return
	}
	for _, r := range rules {
		j, ok := p.coarsenJob(sh, d, alike(rules, r.Kind()))
		if !ok || p.awaitsLateData(d, p.aggregates(sh, j.Rows, d.Unit)) {
			continue
		}
		// Long aggregates would hold the months together. But once space is short, nothing limits how much a split adds.
		prefersMonths := !slices.ContainsFunc(d.dropped, isLong) && !p.needsSpace(sh.tenant)
		if prefersMonths && p.canSplit(sh, d.raw) {
			p.splitFor(sh, j, d.raw)
		} else {
			p.addIfFree(j)
		}
		return
	}
}

// CoarsensRaw reports whether j derives aggregates from raw samples in a period where others were dropped.
func (j Job) CoarsensRaw() bool {
	readsRaw := slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.Kind == manifest.Samples })
	return j.Kind == Coarsen && readsRaw
}

// coarsenBefore returns a job that should precede a replacement, because its resolution cannot be made of the result.
func (p *planner) coarsenBefore(sh *partitionFiles, d period, replacement Job) (Job, bool) {
	rules := p.dueBeside(sh, replacement)
	for _, r := range rules {
		if slices.ContainsFunc(replacement.Rules, func(by *Rule) bool { return !r.coarser(by.Kind()) }) {
			if j, ok := p.coarsenJob(sh, d, alike(rules, r.Kind())); ok {
				return j, true
			}
		}
	}
	return Job{}, false
}

// coarsenJob returns the job for the due rules of one resolution, if it is needed and can run.
func (p *planner) coarsenJob(sh *partitionFiles, d period, rules []*Rule) (Job, bool) {
	kind := rules[0].Kind()
	old := p.aggregates(sh, kind, d.Unit)
	if !p.needsCoarsen(sh, d, old, rules) {
		return Job{}, false
	}
	j := Job{
		Kind: Coarsen, Tenant: sh.tenant, Rows: kind, Partition: sh.partition, Level: LevelOf(d.Unit), Unit: d.Unit, Rules: rules,
		Inputs: append(inputs(union(d.dropped, d.raw), false), inputs(old, true)...), Why: fmt.Sprintf("%s due, samples dropped", kind),
	}
	if !d.canRecompute(kind) {
		j.Compared = old
	}
	id := j.ID()
	return j, !p.NoOps[id] && !p.TooLarge[id] && !slices.ContainsFunc(j.Compared, p.damaged)
}

// needsCoarsen reports whether the derived aggregates of one resolution, which may be none, have to be made again.
func (p *planner) needsCoarsen(sh *partitionFiles, d period, old []*manifest.File, rules []*Rule) bool {
	kind, dropping := rules[0].Kind(), slices.Concat(p.dropping(sh, d.Unit)...)
	if len(old) == 0 && Supersede(dropping, kind) { // They would only last while drops wait.
		return false
	}
	sources := slices.DeleteFunc(slices.Clone(d.dropped), func(f *manifest.File) bool { return !rules[0].coarser(f.Kind) })
	if !dropAllMatches(alike(dropping, kind)) {
		sources = append(sources, d.raw...)
	}
	dueSince := lastDue(slices.Concat(d.raw, d.dropped), rules)
	for _, a := range old {
		// A replacement under other rules may have moved samples that a covers into rows of the same table.
		mayRepeat := slices.ContainsFunc(d.dropped, func(f *manifest.File) bool { return f.Kind == kind && f.Clean > a.Clean })
		if mayRepeat || len(sources) > 0 && a.Created < dueSince {
			return true
		}
	}
	return len(sources) > 0 && !p.fresh(old, &unitFiles{Unit: d.Unit, lower: sources}, nil)
}

// dropAllMatches reports whether the rules of a replacement exempt none of their series. Those that still stay raw, such as
// histograms, get no aggregates of that resolution.
func dropAllMatches(rules []*Rule) bool {
	return len(rules) > 0 && !slices.ContainsFunc(rules, func(r *Rule) bool { return r.KeepSamples || len(r.KeepSamplesOf) > 0 })
}

// awaitsLateData reports whether some aggregates lack only a few recent flushes. They wait as a merge would, so that recurring
// backfills do not rewrite the period each time.
func (p *planner) awaitsLateData(d period, old []*manifest.File) bool {
	if len(old) == 0 {
		return false
	}
	newer := slices.DeleteFunc(slices.Concat(d.raw, d.dropped), func(f *manifest.File) bool { return f.Seq <= old[0].Seq })
	hasWaited := func(f *manifest.File) bool { return f.Level >= LevelDay }
	return len(newer) > 0 && !slices.ContainsFunc(newer, hasWaited) && !p.late(newer, old)
}
