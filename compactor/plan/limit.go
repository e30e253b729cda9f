package plan

import (
	"math"
	"slices"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file has what a size limit changes in a plan. Merges do not create units above State.MaxUnitBytes, so that data can expire
// in small steps. Files that may repeat each other are merged at any size, because that is how duplicates are removed. While a
// tenant needs space, the jobs that free some do not wait.

// UrgentFlushes is the number of flushes of one unit at which their merge no longer waits for space. Writes stall at twice that.
const UrgentFlushes = 24

// minCutBytes keeps the outputs of a job from being mostly footers.
const minCutBytes = 256 << 10

// maxBytes applies State.MaxUnitBytes.
func (p *planner) maxBytes(sh *partitionFiles) int64 {
	if p.MaxUnitBytes == nil {
		return math.MaxInt64
	}
	return p.MaxUnitBytes(sh.tenant, sh.bytes)
}

func (p *planner) limited(sh *partitionFiles) bool { return p.maxBytes(sh) < math.MaxInt64 }

func (p *planner) oversized(sh *partitionFiles, files []*manifest.File) bool {
	return size(files) > p.maxBytes(sh)
}

func (p *planner) needsSpace(t series.Tenant) bool { return p.NeedsSpace != nil && p.NeedsSpace(t) }

// runsWithin returns how many of the first runs fit in maxBytes, and at least one.
func runsWithin(runs [][]*manifest.File, maxBytes int64) int {
	var bytes int64
	for i, run := range runs {
		bytes += size(run)
		if i > 0 && bytes > maxBytes {
			return i
		}
	}
	return len(runs)
}

// mayRepeat reports whether a file of some and another of others may have the same series, and one has the middle of the other's
// time range. Consecutive flushes, which overlap only at their ends, do not.
func mayRepeat(some, others []*manifest.File) bool {
	hasMiddleOf := func(a, b *manifest.File) bool {
		middle := b.MinT/2 + b.MaxT/2 + b.MinT&b.MaxT&1
		return a.MinT <= middle && middle <= a.MaxT
	}
	for _, a := range some {
		for _, b := range others {
			if a != b && MayShare(a, b) && (hasMiddleOf(a, b) || hasMiddleOf(b, a)) {
				return true
			}
		}
	}
	return false
}

// hurries reports whether the merges of a closed unit are due at once, because they may free space that is needed.
func (p *planner) hurries(sh *partitionFiles, u *unitFiles) bool {
	return sh.kind.Resolution() == 0 && p.needsSpace(sh.tenant) && p.closed(u.Unit) && mayRepeat(u.lower, slices.Concat(u.lower, u.own))
}

// mergeBackfills merges the flushes of a unit of several days with each other when they pile up, which would stall writes. That
// happens if the whole unit is too large for the limit, or for the disk.
func (p *planner) mergeBackfills(sh *partitionFiles) {
	if !p.limited(sh) {
		return
	}
	flushes := slices.DeleteFunc(slices.Clone(sh.files), func(f *manifest.File) bool { return !f.Flushed() || !p.free(f) })
	byUnit := map[Unit][]*manifest.File{}
	for _, f := range flushes {
		byUnit[UnitOfFile(f)] = append(byUnit[UnitOfFile(f)], f)
	}
	for u, files := range byUnit {
		if u.Days > 1 && len(files) >= maxTierFlushes {
			p.addTiers(sh, u, files, p.maxBytes(sh), "many flushes")
		}
	}
}

// applyLimit sets the fields of a job that depend on a size limit.
func (p *planner) applyLimit(j *Job) {
	most := p.maxBytes(p.byKey[partitionKey{j.Tenant, j.Inputs[0].Kind, j.Partition}])
	if most == math.MaxInt64 {
		return
	}
	read := j.FilesRead()
	downsamples := j.Kind == Downsample || j.Kind == DropSamples
	j.Shrinks = downsamples || j.Why == WhyRetention
	if downsamples || j.Kind == Merge && size(read) > most { // The outputs can then be rewritten one at a time.
		j.MaxFileBytes = max(most, minCutBytes)
	}
	if p.needsSpace(j.Tenant) {
		deletes := slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.Remove && p.deleted(in.File) })
		expires := slices.ContainsFunc(j.Inputs, func(in Input) bool { return in.Remove && (p.Displacing[in.ID] || p.Measure[in.ID]) })
		deduplicates := j.Kind == Merge && p.closed(j.Unit) && mayRepeat(read, read)
		replaces := j.Kind == DropSamples || j.Split && p.drops(j.Tenant) // Any split may be what a replacement waits for.
		j.FreesSpace = j.FreesSpace || replaces || deletes || expires || deduplicates
	}
}
