package compactor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/read"
	"herringbone/storage/series"
)

// This file keeps a size limit from expiring data for the space that downsampling is about to free. It estimates that space by
// drawing samples, so the estimate is 0 wherever the rules drop nothing, whichever node runs the job. However long the job takes to run,
// files count in full only as far as a local disk has no space for them and the job's output.

// awaiting describes the raw samples of one scope that are due to be replaced.
type awaiting struct {
	shares map[*manifest.File]float64 // What the replacement frees of each file. It is 1 until the file has been read.
	output int64                      // Of the largest job.
}

func (c *Compactor) findAwaiting(ctx context.Context, by surveyor, scope series.Tenant, files []*manifest.File, state plan.State) awaiting {
	state.Files = slices.Values(files)
	jobs, all := plan.Replacements(state), totalSize(files)
	a, rules := awaiting{shares: map[*manifest.File]float64{}}, map[*manifest.File][]*plan.Rule{}
	var checks []fileCheck
	for _, j := range jobs {
		for _, f := range j.FilesRead() {
			key := fmt.Sprint(f.ID, j.Rules)
			for _, t := range by.selectiveMask(f, underOld) {
				key += fmt.Sprint(t.Matchers, t.Except, max(t.MinT, f.MinT), min(t.MaxT, f.MaxT))
			}
			rules[f], checks = j.Rules, append(checks, fileCheck{f, key})
		}
	}
	if c.replaced[scope] == nil {
		c.replaced[scope] = new(fileFacts[float64])
	}
	known, err := c.replaced[scope].update(ctx, checks, maxStrata, func(f *manifest.File) (float64, error) {
		e, err := by.estimateFreed(ctx, f, underOld, rules[f], max(allProbeRows*f.Size/all, minProbeRows), plan.SamplesPerAggregate)
		return max(e.shareOr(1), 0), err
	})
	if err != nil {
		c.opts.log().Warn("could not estimate the size of a file after downsampling, will retry", "err", err)
	}
	for _, j := range jobs {
		var freed, output float64
		for _, f := range j.FilesRead() {
			share, found := known[f.ID]
			if !found {
				share = 1
			}
			a.shares[f], freed, output = share, freed+share*float64(f.Size), output+(1-share)*float64(f.Size)
		}
		if freed > 0 {
			a.output = max(a.output, int64(output))
		}
	}
	return a
}

// cutoffAfterDownsampling returns the cutoff of a quota. If it keeps more than the budget on a local disk, it also returns how much
// free space backfills must leave, so that they stop before the disk forces more to expire.
func (c *Compactor) cutoffAfterDownsampling(ctx context.Context, scope series.Tenant, q *quota, storeLimit int64, a awaiting, doubt float64, now time.Time) (cutoff, keepFree int64, err error) {
	cutoff = q.without(a.shares).cutoff(underOld, q.budget, doubt, now)
	excess := func() int64 { return int64(retained(q.extents, underOld, cutoff)+doubt) - q.budget }
	if c.opts.DiskSpace == nil || len(a.shares) == 0 || excess() <= 0 {
		return cutoff, 0, nil
	}
	room, disk, err := c.roomForFiles(ctx, scope)
	if err != nil {
		return cutoff, 0, err
	}
	reserved := reserve(disk, storeLimit)
	if !c.reserveApplies(storeLimit) { // No other tenant will lose data for the reserve, and a small one cannot free it.
		reserved = min(reserved, q.live)
	}
	needed := reserved + a.output
	if forced := q.cutoff(underOld, max(room-needed, q.budget), doubt, now); forced > cutoff {
		cutoff = forced
		c.opts.log().Warn("samples expire before they are downsampled, because the disk is too full", "limit_of", scopeName(scope), "needed_free", human.Bytes(needed))
	}
	if excess() > 0 {
		keepFree = needed + min(excess(), reserved)
	}
	return cutoff, keepFree, nil
}

// selectiveMask returns the tombstones that hide only some series of a file in a state.
func (s surveyor) selectiveMask(f *manifest.File, state int) manifest.Mask {
	masks := s.masks(f)
	if state == underNew { // A longer period brings expired rows back.
		masks[current] = masks[current].Deletes()
	}
	return slices.DeleteFunc(slices.Concat(masks[current], masks[state]), func(t *manifest.Tombstone) bool { return !selective(t) })
}

// freedEstimate counts the drawn samples that are visible, and how many of them downsampling frees.
type freedEstimate struct{ visible, freed float64 }

// shareOr returns the freed share of the visible samples, or a default if none could be drawn.
func (e freedEstimate) shareOr(unknown float64) float64 {
	if e.visible == 0 {
		return unknown
	}
	return e.freed / e.visible
}

// estimateFreed estimates what some rules free of a raw file, if an aggregate takes the space of perAggregate samples.
func (s surveyor) estimateFreed(ctx context.Context, f *manifest.File, state int, rules []*plan.Rule, draws int64, perAggregate float64) (e freedEstimate, err error) {
	mask := s.selectiveMask(f, state)
	err = eachWithFile(ctx, s, f, [][]int64{drawRows(f.Size, draws)}, func(index *read.OpenFile, positions []int64) error {
		return index.Reader.SamplesAt(ctx, f.Size, positions, func(ls labels.Labels, samples *series.Samples, i int) {
			last, made := samples.Len()-1, map[int64]bool{}
			if t := samples.Times[i]; mask.Of(ls).Covers(t, t) {
				return
			}
			if e.visible++; last == 0 || samples.HistogramAt(i) != nil {
				return
			}
			if plan.KeptInstead(rules, ls) > 0 {
				e.freed++
			}
			interval := float64(samples.Times[last]-samples.Times[0]) / float64(last)
			for _, r := range rules {
				if !made[r.Resolution] && r.Matchers.Matches(ls) {
					made[r.Resolution] = true
					e.freed -= perAggregate * min(interval/float64(r.Resolution), 1)
				}
			}
		})
	})
	return e, err
}

// without returns the survey of files that have lost some shares of their bytes.
func (v *survey) without(shares map[*manifest.File]float64) *survey {
	rest := *v
	rest.extents, rest.live = slices.Clone(v.extents), v.live+addedBytes(shares)
	for i := range rest.extents {
		rest.extents[i].perMilli *= 1 - shares[rest.extents[i].file]
	}
	return &rest
}

// addedBytes returns the bytes that the negative shares add.
func addedBytes(shares map[*manifest.File]float64) (bytes int64) {
	for f, share := range shares {
		bytes -= int64(min(share, 0) * float64(f.Size))
	}
	return bytes
}
