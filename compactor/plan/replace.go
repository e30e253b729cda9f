package plan

import (
	"fmt"
	"slices"
	"strings"

	"herringbone/storage/manifest"
)

// This file plans the only job that drops raw samples. It replaces the samples of a unit with their aggregates in one commit, so
// the aggregates are exact, and the store never needs space for both. That happens once per unit: samples that arrive later stay raw.

// replacement returns the job that replaces the samples of a closed unit, if there is one. There is none while another
// partitioning has samples in the same days, because the aggregates of either would not cover a whole series.
func (p *planner) replacement(sh *partitionFiles, u *unitFiles) (Job, bool) {
	dropping := p.dropping(sh, u.Unit)
	if len(dropping) == 0 || !p.replaceable(sh, u.Unit) {
		return Job{}, false
	}
	j := Job{
		Kind: DropSamples, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: u.level, Unit: u.Unit,
		Inputs: inputs(union(u.lower, nil), true),
	}
	var kinds []string
	for _, rules := range dropping {
		kind := rules[0].Kind()
		j.Inputs = append(j.Inputs, inputs(p.aggregates(sh, kind, u.Unit), true)...)
		j.Rules = append(j.Rules, rules...)
		kinds = append(kinds, string(kind))
	}
	j.Why = fmt.Sprintf("%s replace the raw samples", strings.Join(kinds, " and "))
	return j, !p.NoOps[j.ID()]
}

func (p *planner) replaceable(sh *partitionFiles, u Unit) bool {
	return p.closed(u) && len(p.samplesDropped(sh, u)) == 0 && !slices.ContainsFunc(p.foreign(sh, u), isOriginal)
}

// replace plans a replacement, or first the aggregates of other resolutions, which need the samples. Unless space is short, it
// waits until the files have been unchanged for Levels.Settle, so that an import can finish.
func (p *planner) replace(sh *partitionFiles, u *unitFiles, j Job) {
	others := slices.DeleteFunc(p.due(sh, u.Unit), func(r *Rule) bool { return slices.Contains(j.Rules, r) })
	if first := p.aggregate(sh, u, others); len(first.Rules) > 0 {
		first.FreesSpace = p.needsSpace(sh.tenant) && !p.DropsWait[sh.tenant] // The replacement follows.
		p.addIfFree(first)
		return
	}
	_, newest := created(u.lower)
	if !p.DropsWait[sh.tenant] && (p.needsSpace(sh.tenant) || p.aged(newest, p.Levels.Settle)) {
		p.addIfFree(j)
	}
}

// replaceFirst plans the replacements of a tenant that needs space ahead of the merges of the same files.
func (p *planner) replaceFirst(sh *partitionFiles) {
	if sh.kind != manifest.Samples || !p.needsSpace(sh.tenant) || !p.drops(sh.tenant) || p.DropsWait[sh.tenant] {
		return
	}
	for _, u := range topUnits(sh.files) {
		j, ok := p.replacement(sh, u)
		if ok && !slices.ContainsFunc(u.lower, p.unavailable) && p.fits(u.lower, nil) && !p.removeWideAggregates(sh, u.Unit) {
			p.replace(sh, u, j)
		}
	}
}

// replacedDirectly reports whether the aggregates of a rule are left to a replacement.
func (p *planner) replacedDirectly(sh *partitionFiles, u Unit, r *Rule) bool {
	return slices.Contains(slices.Concat(p.dropping(sh, u)...), r) && p.replaceable(sh, u)
}
