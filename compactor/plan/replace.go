package plan

import (
	"fmt"
	"slices"
	"strings"

	"herringbone/storage/catalog"
)

// This file plans downsampling under a size limit, which has no space for raw samples and their aggregates at once. One job
// replaces the samples of a unit with aggregates. It takes precedence over merges, which may have to wait for space.

// SamplesPerAggregate is a low estimate of how many raw samples take the space of one aggregate.
const SamplesPerAggregate = 4

// Replacements returns the jobs that are due to replace raw samples under a size limit, including those that must still wait.
func Replacements(in State) (jobs []Job) {
	p := newPlanner(in)
	for _, sh := range p.partitions {
		if sh.kind != catalog.Samples || !p.drops(sh.tenant) {
			continue
		}
		for _, u := range topUnits(sh.files) {
			if j, ok := p.replacement(sh, u); ok {
				jobs = append(jobs, j)
			}
		}
	}
	return jobs
}

// replacement returns the job that replaces the samples of a unit, if there is one.
func (p *planner) replacement(sh *partitionFiles, u *unitFiles) (Job, bool) {
	dropping := p.dropping(sh, u.Unit)
	if len(dropping) == 0 || !p.closed(u.Unit) || slices.ContainsFunc(u.lower, p.damaged) || len(p.samplesDropped(sh, u.Unit)) > 0 {
		return Job{}, false
	}
	return p.dropJob(sh, u, dropping)
}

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
	return j, len(kinds) > 0 && !p.foreign(sh, u.Unit) && !p.NoOps[j.ID()]
}

// replaceFirst plans the replacements that need no merge to make their inputs fit in a job. Rewrites of single files go before
// them, because a replacement may lack the space that they free.
func (p *planner) replaceFirst(sh *partitionFiles) {
	if sh.kind != catalog.Samples || !p.limited(sh) || !p.drops(sh.tenant) {
		return
	}
	for _, u := range topUnits(sh.files) {
		if j, ok := p.replacement(sh, u); ok && p.calm(u) && p.fits(u.lower, nil) && !slices.ContainsFunc(u.lower, p.dirty) {
			p.replace(sh, u, j)
		}
	}
}

// replace plans a replacement, or first the aggregates of other resolutions, which need the samples. It waits until the files and
// the rules have been unchanged for Levels.Settle, so that an import can finish and a mistaken rule can be undone.
func (p *planner) replace(sh *partitionFiles, u *unitFiles, j Job) {
	since, found := p.RulesSince[sh.tenant]
	if !found {
		since = p.Now
	}
	if _, newest := created(u.lower); !p.aged(max(newest, since), p.Levels.Settle) {
		return
	}
	others := slices.DeleteFunc(p.due(sh, u.Unit), func(r *Rule) bool { return slices.Contains(j.Rules, r) })
	j.Direct = true
	if first := p.aggregate(sh, u, others); len(first.Rules) > 0 {
		j = first
	}
	p.addIfFree(j)
}

// replacedDirectly reports whether the aggregates of a rule are left to a replacement.
func (p *planner) replacedDirectly(sh *partitionFiles, u Unit, r *Rule) bool {
	return p.limited(sh) && slices.Contains(slices.Concat(p.dropping(sh, u)...), r)
}
