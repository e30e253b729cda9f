package plan

import (
	"fmt"
	"slices"
	"strings"

	"herringbone/storage/manifest"
)

// This file plans downsampling under a size limit, which has no space for raw samples and their aggregates at once. One job
// replaces the samples of a unit with aggregates. It takes precedence over merges, which may have to wait for space.
//
// A limit pauses imports for that job, so more samples may follow in the same days. Raw files that are newer than the aggregates
// which replaced the others are late, and another job extends the aggregates with them. Until then those are not merged, which would
// make them seem newer.

// SamplesPerAggregate is a low estimate of how many raw samples take the space of one aggregate.
const SamplesPerAggregate = 4

// Replacements returns the jobs that are due to replace raw samples under a size limit, including those that must still wait.
func Replacements(in State) []Job { return newPlanner(in).unitJobs((*planner).replacement) }

// Outcomes returns, for each unit of raw samples, a job that stands for all that the due rules can make of it. It removes the
// aggregates that exist, because they may have been made by other rules, and are made again after any change to the unit.
func Outcomes(in State) []Job {
	return newPlanner(in).unitJobs(func(p *planner, sh *partitionFiles, u *unitFiles) (Job, bool) {
		j, drops := p.replacement(sh, u)
		if !drops {
			j = Job{Kind: Downsample, Partition: sh.partition, Inputs: inputs(u.lower, false)}
		}
		dropped := p.samplesDropped(sh, u.Unit)
		j.addAggregates(slices.DeleteFunc(p.due(sh, u.Unit), func(r *Rule) bool { // Only coarser ones can follow dropped samples.
			return len(dropped) > 0 && !slices.ContainsFunc(dropped, func(f *manifest.File) bool { return r.coarser(f.Kind) })
		}))
		for _, r := range j.Rules {
			j.Inputs = append(j.Inputs, inputs(p.aggregates(sh, r.Kind(), u.Unit), true)...)
		}
		return j, len(j.Rules) > 0
	})
}

func (p *planner) unitJobs(job func(*planner, *partitionFiles, *unitFiles) (Job, bool)) (jobs []Job) {
	for _, sh := range p.partitions {
		if sh.kind != manifest.Samples || !slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.Tenant == sh.tenant }) {
			continue
		}
		for _, u := range topUnits(sh.files) {
			if j, ok := job(p, sh, u); ok {
				jobs = append(jobs, j)
			}
		}
	}
	return jobs
}

// addAggregates makes the job write the aggregates of more rules, without dropping samples for them.
func (j *Job) addAggregates(rules []*Rule) {
	for _, r := range rules {
		if !slices.Contains(j.Rules, r) {
			keeping := *r
			keeping.KeepSamples, j.Rules = true, append(j.Rules, &keeping)
		}
	}
}

// replacement returns the job that replaces the samples of a unit, if there is one.
func (p *planner) replacement(sh *partitionFiles, u *unitFiles) (Job, bool) {
	dropping := p.dropping(sh, u.Unit)
	if len(dropping) == 0 || !p.closed(u.Unit) || slices.ContainsFunc(u.lower, p.damaged) {
		return Job{}, false
	}
	j, ok := p.dropJob(sh, u, dropping)
	foreign := slices.DeleteFunc(p.foreign(sh, u.Unit), func(f *manifest.File) bool { return !namesOf(f).overlap(hull(u.lower)) })
	if len(p.samplesDropped(sh, u.Unit)) == 0 && !slices.ContainsFunc(foreign, isOriginal) {
		return j, ok
	}
	j.Inputs = append(inputs(union(u.lower, nil), true), inputs(slices.Concat(p.aggregatesIn(sh, u.Unit), foreign), false)...)
	j.addAggregates(p.due(sh, u.Unit))
	if slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.SamplesDropped && in.Day < u.Day }) {
		before := Unit{Day: u.Day - 1, Days: 1}
		j.Compared = slices.DeleteFunc(slices.Concat(sh.files, p.foreign(sh, before)), func(f *manifest.File) bool {
			return f.Kind != manifest.Samples || !Overlap(UnitOfFile(f), before) || slices.Contains(foreign, f)
		})
	}
	return j, ok && len(p.lateFiles(sh, u)) > 0 && !slices.ContainsFunc(append(j.files(), j.Compared...), p.damaged) && !p.NoOps[j.ID()]
}

// lateFiles returns the raw files of a unit that are newer than all aggregates which have replaced samples in it. Beside another
// partitioning, an older one may have had to wait, so it returns all.
func (p *planner) lateFiles(sh *partitionFiles, u *unitFiles) []*manifest.File {
	if slices.ContainsFunc(p.foreign(sh, u.Unit), isOriginal) {
		return u.lower
	}
	var newest int64
	for _, a := range p.samplesDropped(sh, u.Unit) {
		newest = max(newest, a.Seq)
	}
	return slices.DeleteFunc(slices.Clone(u.lower), func(f *manifest.File) bool { return f.Seq <= newest })
}

func (p *planner) isExtended(f *manifest.File) bool { return p.extended[f.ID] }

// dropJob returns the job that drops a unit's samples by the rules of some resolutions, and whether it can achieve anything.
func (p *planner) dropJob(sh *partitionFiles, u *unitFiles, dropping [][]*Rule) (Job, bool) {
	j := Job{
		Kind: DropSamples, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: u.level, Unit: u.Unit,
		Inputs: inputs(union(u.lower, nil), true),
	}
	var kinds []string
	for _, rules := range dropping {
		kind := rules[0].Kind()
		j.Inputs, j.Rules = append(j.Inputs, inputs(p.aggregates(sh, kind, u.Unit), true)...), append(j.Rules, rules...)
		kinds = append(kinds, string(kind))
	}
	j.Why = fmt.Sprintf("%s replace the raw samples", strings.Join(kinds, " and "))
	return j, len(kinds) > 0 && !p.NoOps[j.ID()]
}

// replaceFirst plans the replacements that need no merge to make their inputs fit in a job. In a unit larger than a merge may be,
// rewrites of single files go before them, because a replacement may lack the space that they free.
func (p *planner) replaceFirst(sh *partitionFiles) {
	if sh.kind != manifest.Samples || !p.limited(sh) || !p.drops(sh.tenant) {
		return
	}
	units, jobs := topUnits(sh.files), map[*unitFiles]Job{}
	for _, u := range units {
		j, ok := p.replacement(sh, u)
		if ok {
			jobs[u] = j
		}
		if ok && j.Extends() {
			sh.lateBytes += size(p.lateFiles(sh, u))
			for _, in := range j.Inputs {
				p.extended[in.ID] = p.extended[in.ID] || in.Partition == j.Partition
			}
		}
	}
	for _, u := range units {
		rewriteFirst := size(u.lower) > p.maxBytes(sh) && slices.ContainsFunc(u.lower, p.dirty)
		if j, ok := jobs[u]; ok && p.calm(u) && p.fits(u.lower, nil) && !rewriteFirst && !p.removeWideAggregates(sh, u.Unit) {
			p.replace(sh, u, j)
		}
	}
}

// replace plans a replacement, or first the aggregates of other resolutions, which need the samples. It waits until the files and
// the rules have been unchanged for Levels.Settle, so that an import can finish and a mistaken rule can be undone.
func (p *planner) replace(sh *partitionFiles, u *unitFiles, j Job) {
	if _, newest := created(u.lower); !p.aged(max(newest, p.RulesSince[sh.tenant]), p.Levels.Settle) {
		return
	}
	others := slices.DeleteFunc(p.due(sh, u.Unit), func(r *Rule) bool { // A job that Extends leaves out the series that stay raw.
		return slices.Contains(j.Rules, r) && (!j.Extends() || !r.KeepSamples)
	})
	switch first := p.aggregate(sh, u, others); {
	case len(first.Rules) > 0 && (!j.Extends() || !p.partlyDropped(sh, u.Unit)):
		p.addIfFree(first)
	case j.Extends():
		p.extend(sh, u, j)
	default:
		j.Direct = true
		p.addIfFree(j)
	}
}

// extend plans a job that Extends. It waits while the whole partition has few late samples, as a merge does. Each sample must
// lie in the unit of any file that may have its interval, so raw files that span an already downsampled unit are split first.
func (p *planner) extend(sh *partitionFiles, u *unitFiles, j Job) {
	oldest, _ := created(p.lateFiles(sh, u))
	switch {
	case float64(sh.lateBytes) < p.Levels.LateShare*float64(size(p.aggregatesIn(sh, u.Unit))) && !p.aged(oldest, p.Levels.LateAge):
	case !enclosesDropped(u.Unit, j.files()):
		p.addIfFree(j)
	default:
		for _, f := range u.lower {
			if UnitOfFile(f) == u.Unit && p.free(f) {
				p.split(f)
			}
		}
	}
}

// partlyDropped reports whether aggregates have replaced any samples that a unit's raw files may repeat.
func (p *planner) partlyDropped(sh *partitionFiles, u Unit) bool {
	return len(p.samplesDropped(sh, u)) > 0 || p.limited(sh) && slices.ContainsFunc(p.foreign(sh, u), func(f *manifest.File) bool { return f.SamplesDropped })
}

// replacedDirectly reports whether the aggregates of a rule are left to a replacement.
func (p *planner) replacedDirectly(sh *partitionFiles, u Unit, r *Rule) bool {
	return p.limited(sh) && slices.Contains(slices.Concat(p.dropping(sh, u)...), r)
}
