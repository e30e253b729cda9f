package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/manifest"
)

// This file plans DropSamples, the only job that gives up detail. It replaces raw samples with aggregates, and finer aggregates
// with coarser ones. merge/replace.go explains why that is safe.
//
// The job works on a period. Once a rule that drops samples is due, the period is in the first of these states that applies:
//
//	State                                          What happens
//	Another partitioning has data in its days      It stays raw, because neither partition has all of a series.
//	The job is known to change nothing             Nothing, until its files or the rules change.
//	The rules are pending, or files keep arriving  It waits.
//	An earlier release left it partly raw          Only finer aggregates are replaced, until an administrator confirms.
//	A raw file is longer than a month              That file is split, if there is room and something to replace.
//	Otherwise                                      The job runs.
//
// Nothing marks a period as finished, so a second source, a resumed import and a widened rule need no special handling.

// period is a unit with all originals that a partition has in its days.
type period struct {
	Unit
	raw     []*manifest.File
	dropped []*manifest.File // Aggregates whose samples were dropped, of all resolutions.
}

func (d period) rawFiles() *unitFiles {
	return &unitFiles{Unit: d.Unit, level: LevelOf(d.Unit), lower: d.raw}
}

// canRecompute reports whether the period's originals have enough detail for all derived aggregates of a kind.
func (d period) canRecompute(kind manifest.Kind) bool {
	return !slices.ContainsFunc(d.dropped, func(from *manifest.File) bool { return kind.Resolution()%from.Kind.Resolution() != 0 })
}

// periods returns the periods of a partition of raw samples, the oldest first.
//
// Where samples were dropped, derived aggregates cannot just be removed when their unit falls apart (see removeWideAggregates).
// They hold the period together instead, so that no job repeats their rows in a smaller unit.
func (p *planner) periods(sh *partitionFiles) (all []period) {
	files := slices.Concat(sh.files, sh.dropped)
	for _, of := range p.aggregated[sh.tenant] {
		makes := func(r Rule) bool { return r.Tenant == sh.tenant && r.Kind() == of.kind }
		if of.partition == sh.partition && slices.ContainsFunc(p.Rules, makes) {
			files = append(files, slices.DeleteFunc(slices.Clone(of.files), isOriginal)...)
		}
	}
	for _, u := range topUnits(files) {
		d := period{Unit: u.Unit}
		for _, f := range union(u.lower, nil) {
			if f.SamplesDropped {
				d.dropped = append(d.dropped, f)
			} else if f.Kind == manifest.Samples {
				d.raw = append(d.raw, f)
			}
		}
		if len(d.dropped) > 0 {
			all = append(all, d)
			continue
		}
		for _, raw := range topUnits(d.raw) {
			all = append(all, period{Unit: raw.Unit, raw: union(raw.lower, nil)})
		}
	}
	return all
}

// dropJob returns the DropSamples job of a period, if a rule is due and there are files that it could replace.
func (p *planner) dropJob(sh *partitionFiles, d period) (Job, bool) {
	dropping := p.dropping(sh, d.Unit)
	if len(dropping) == 0 || !p.closed(d.Unit) {
		return Job{}, false
	}
	j := Job{
		Kind: DropSamples, Tenant: sh.tenant, Rows: sh.kind, Partition: sh.partition, Level: LevelOf(d.Unit), Unit: d.Unit,
		Inputs: inputs(slices.Concat(d.raw, d.dropped), true), Rules: slices.Concat(dropping...),
	}
	if len(d.dropped) == 0 && p.writesAllResolutions(sh) {
		j.Rules = append(j.Rules, p.missingBeside(sh, d, j)...)
	}
	for _, f := range p.aggregatesIn(sh, d.Unit) {
		switch {
		case f.SamplesDropped || !d.Contains(UnitOfFile(f)):
		case Supersede(j.Rules, f.Kind):
			j.Inputs = append(j.Inputs, Input{File: f, Remove: true})
		case len(alike(j.Rules, f.Kind)) > 0:
			j.Inputs = append(j.Inputs, Input{File: f, Remove: true})
			if !d.canRecompute(f.Kind) {
				j.Compared = append(j.Compared, f)
			}
		}
	}
	var kinds []string
	for _, rules := range dropping {
		if kind := rules[0].Kind(); !Supersede(j.Rules, kind) {
			kinds = append(kinds, string(kind))
		}
	}
	replaced := "raw samples"
	if j.HasFinerInputs() {
		replaced = "finer data"
	}
	j.Why = fmt.Sprintf("%s replace the %s", strings.Join(kinds, " and "), replaced)
	return j, len(d.raw) > 0 || j.HasFinerInputs()
}

// writesAllResolutions reports whether the first replacement of a period also writes the due resolutions that replace nothing.
// It does under a size limit. In a commit of their own, they would count beside all raw samples, and the limit could expire
// history that fits a moment later.
func (p *planner) writesAllResolutions(sh *partitionFiles) bool {
	return p.limited(sh) && !p.DropsWait[sh.tenant]
}

// missingBeside returns the rules of dueBeside whose aggregates are missing or outdated, as copies that replace nothing.
func (p *planner) missingBeside(sh *partitionFiles, d period, j Job) (missing []*Rule) {
	rules := p.dueBeside(sh, j)
	for _, r := range rules {
		if !p.fresh(p.aggregates(sh, r.Kind(), d.Unit), d.rawFiles(), alike(rules, r.Kind())) {
			derived := *r
			derived.KeepSamples = true
			missing = append(missing, &derived)
		}
	}
	return missing
}

// replacement returns the DropSamples job of a period, unless it is ruled out or known to change nothing.
func (p *planner) replacement(sh *partitionFiles, d period) (Job, bool) {
	j, ok := p.dropJob(sh, d)
	if !ok || p.repartitioned(sh, d.Unit) || p.NoOps[j.ID()] {
		return Job{}, false
	}
	if !p.awaitsConfirmation(sh, d) {
		return j, true
	}
	if !p.Effective[j.ID()] { // Nobody should be asked to confirm a job that changes nothing.
		j.DryRun = true
		return j, true
	}
	j.KeepRaw = true
	return j, j.HasFinerInputs() && !p.NoOps[j.ID()]
}

func (p *planner) repartitioned(sh *partitionFiles, u Unit) bool {
	return slices.ContainsFunc(p.foreign(sh, u), isOriginal)
}

func (p *planner) awaitsConfirmation(sh *partitionFiles, d period) bool {
	return p.Protected != nil && len(d.dropped) > 0 && slices.ContainsFunc(d.raw, p.Protected)
}

// replace plans a replacement, or what has to come first. It does not wait if space is short.
func (p *planner) replace(sh *partitionFiles, d period, j Job) {
	if slices.ContainsFunc(slices.Concat(j.FilesRead(), j.Compared), p.unavailable) {
		return
	}
	mayDrop, urgent := !p.DropsWait[sh.tenant], p.needsSpace(sh.tenant)
	switch {
	case j.DryRun:
		p.addIfFree(j)
		return
	case mayDrop && p.canSplit(sh, d.raw):
		j.FreesSpace = urgent
		p.splitFor(sh, j, d.raw)
		return
	case len(d.dropped) == 0: // Other resolutions are made of the raw samples while those are complete.
		if first := p.aggregate(sh, d.rawFiles(), p.dueBeside(sh, j)); len(first.Rules) > 0 {
			first.FreesSpace = urgent && mayDrop // The replacement follows.
			p.addDownsample(sh, first)
			return
		}
	}
	if !mayDrop || !urgent && !p.worthReplacing(d, j) {
		return
	}
	// The job keeps merges from its files, so it cannot wait once flushes pile up.
	flushes := slices.DeleteFunc(slices.Clone(d.raw), func(f *manifest.File) bool { return !f.Flushed() })
	j.MayWait = p.addsLittle(d, j) && len(flushes) < UrgentFlushes
	// Aggregates that need the raw samples come first, but only if there is room for them. A replacement that waited for room
	// would leave the size limit to expire older samples instead.
	if len(d.dropped) > 0 && !urgent {
		if first, ok := p.coarsenBefore(sh, d, j); ok {
			j = first
		}
	}
	p.addIfFree(j)
}

// dueBeside returns the due rules of the resolutions that a replacement does not write.
func (p *planner) dueBeside(sh *partitionFiles, j Job) []*Rule {
	return slices.DeleteFunc(p.due(sh, j.Unit), func(r *Rule) bool { return len(alike(j.Rules, r.Kind())) > 0 })
}

// worthReplacing reports whether the raw files have been unchanged for Levels.Settle. Like a merge, it also lets a small amount
// of late data wait, so that recurring backfills do not rewrite the period each time.
func (p *planner) worthReplacing(d period, j Job) bool {
	if slices.ContainsFunc(d.raw, func(f *manifest.File) bool { return !p.aged(f.Created, p.Levels.Settle) }) {
		return false
	}
	return !p.addsLittle(d, j)
}

// addsLittle reports whether a replacement would rewrite a period only for a small amount of recent late data.
func (p *planner) addsLittle(d period, j Job) bool {
	if len(d.dropped) == 0 || j.HasFinerInputs() {
		return false
	}
	var rewrittenAt int64 // A catalog version.
	for _, f := range d.dropped {
		rewrittenAt = max(rewrittenAt, f.Clean)
	}
	late := slices.DeleteFunc(slices.Clone(d.raw), func(f *manifest.File) bool { return f.Seq <= rewrittenAt })
	return len(late) > 0 && !p.late(late, j.FilesRead())
}

// replaceFirst plans the replacements of a tenant that needs space ahead of the merges of the same files.
func (p *planner) replaceFirst(sh *partitionFiles) {
	if sh.kind != manifest.Samples || !p.needsSpace(sh.tenant) || !p.drops(sh.tenant) || p.DropsWait[sh.tenant] {
		return
	}
	for _, d := range p.periods(sh) {
		// Most raw samples beside aggregates may have to be copied, and there may never be space for that. The job must not keep
		// them from the rewrites of single files, which free some.
		if len(d.dropped) > 0 && p.oversized(sh, d.raw) && slices.ContainsFunc(d.raw, p.dirty) {
			continue
		}
		j, ok := p.replacement(sh, d)
		if !ok || slices.ContainsFunc(d.raw, p.unavailable) {
			continue
		}
		if p.fits(d.raw, nil) && !p.removeWideAggregates(sh, d.Unit) {
			p.replace(sh, d, j)
		}
	}
}

// replacedDirectly reports whether the aggregates of a due rule are left to a replacement.
func (p *planner) replacedDirectly(sh *partitionFiles, u Unit, r *Rule) bool {
	dropping := slices.Concat(p.dropping(sh, u)...)
	isWritten := len(alike(dropping, r.Kind())) > 0 || len(dropping) > 0 && p.writesAllResolutions(sh)
	return isWritten && p.closed(u) && !p.repartitioned(sh, u)
}

// superseded reports whether a replacement would remove a unit's aggregates of some kind, so that none should be made.
func (p *planner) superseded(sh *partitionFiles, u Unit, kind manifest.Kind) bool {
	return !p.DropsWait[sh.tenant] && Supersede(slices.Concat(p.dropping(sh, u)...), kind) && !p.repartitioned(sh, u)
}

// Supersede reports whether one of some rules replaces aggregates of a kind with its own.
func Supersede(rules []*Rule, kind manifest.Kind) bool {
	return kind.Resolution() > 0 && slices.ContainsFunc(rules, func(r *Rule) bool { return r.supersedes(kind) })
}

func (r *Rule) supersedes(kind manifest.Kind) bool {
	return r.DropFiner && !r.KeepSamples && r.coarser(kind)
}

// FinalResolution returns the resolution to which rules with DropFiner raise a series' aggregates. A series that is exempt from
// such a rule keeps the resolution that it has.
func FinalResolution(rules []*Rule, ls labels.Labels, resolution int64) int64 {
	final := resolution
	for _, r := range rules {
		if !r.DropFiner || !r.supersedes(manifest.Aggregates(resolution)) {
			continue
		}
		final = max(final, KeptInstead(alike(rules, r.Kind()), ls))
	}
	return final
}

// HasFinerInputs reports whether the job's rules supersede any of its inputs.
func (j *Job) HasFinerInputs() bool {
	return slices.ContainsFunc(j.Inputs, func(in Input) bool { return Supersede(j.Rules, in.Kind) })
}

// ReplaceableBytes returns the size of the job's raw and superseded inputs.
func (j *Job) ReplaceableBytes() (bytes int64) {
	for _, in := range j.Inputs {
		if in.Kind == manifest.Samples || Supersede(j.Rules, in.Kind) {
			bytes += in.Size
		}
	}
	return bytes
}

// RawUnits returns the disjoint units that contain the job's raw inputs. Samples that stay raw stay in these units, so a replacement
// makes no raw file longer than merges would.
func (j *Job) RawUnits() (units []Unit) {
	raw := slices.DeleteFunc(j.FilesRead(), func(f *manifest.File) bool { return f.Kind != manifest.Samples })
	for _, u := range topUnits(raw) {
		units = append(units, u.Unit)
	}
	return units
}
