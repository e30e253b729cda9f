package compactor

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/human"
	"herringbone/storage/series"
)

// This file is the last resort of the store's size limit. Rows that do not count free their space only when their file is rewritten.
// If a file is too large for that, the oldest files expire whole before the disk is full.

// diskFull reports whether the store has reached its limit, the disk is about to be full, and neither garbage collection nor
// compaction is going to free it. Smaller files can be rewritten in the reserved space once other programs have released it.
func (c *Compactor) diskFull(s *catalog.Snapshot, q *quota, garbage garbageFiles) bool {
	pending := totalSize(slices.Concat(slices.Collect(maps.Values(garbage))...))
	if q.limit == 0 || q.live+q.wal <= q.limit-q.margin() || pending > q.limit/100 || c.opts.MayWrite == nil || c.opts.MayWrite(0) == nil {
		return false
	}
	overwritten := map[string]plan.Duplicate{}
	for _, r := range q.repeats {
		maps.Copy(overwritten, r.rewrite)
	}
	return slices.ContainsFunc(slices.Collect(s.All()), func(f *catalog.File) bool {
		_, due := overwritten[f.ID]
		return (due || q.hidden[f] > 0) && f.Size > q.margin()*3/2
	})
}

// wholeFileCutoffs returns each tenant's cutoff at which the oldest files of some bytes are removed. It is guarded like a change.
func (c *Compactor) wholeFileCutoffs(ctx context.Context, by surveyor, tuned *tunable, bytes int64, now time.Time) (map[series.Tenant]int64, error) {
	files := slices.SortedFunc(by.snapshot.All(), func(a, b *catalog.File) int { return cmp.Compare(a.MaxT, b.MaxT) })
	last, freed := int64(math.MinInt64), int64(0)
	for _, f := range files {
		if freed < bytes && f.MaxT < now.UnixMilli() {
			last, freed = f.MaxT, freed+f.Size
		}
	}
	if freed == 0 {
		return nil, nil
	}
	cutoffs := map[series.Tenant]int64{}
	by.periods[underNew] = map[series.Tenant]catalog.Mask{}
	for _, t := range by.snapshot.Tenants() {
		cutoffs[t] = tuned.policy.CutoffIncluding(t, last)
		by.periods[underNew][t] = tombstonesOf([]plan.Horizon{{MaxT: cutoffs[t]}}, t)
	}
	l := by.countLoss(ctx, files, cutoffs)
	if l.err != nil {
		return nil, l.err
	}
	if l.share > tuned.MaxExpireShare {
		c.metrics.refused.WithLabelValues(stepExpire).Inc()
		return nil, series.Errorf(plan.ErrRefused, "the disk is almost full, but removing the oldest files would expire about %.0f%% of the data, exceeding retention.max_share (%.0f%%). Add space, or raise that setting temporarily",
			math.Ceil(100*l.share), 100*tuned.MaxExpireShare)
	}
	c.opts.log().Warn("the store has reached its size limit and the disk is almost full, so the oldest files expire whole", "size", human.Bytes(freed))
	return cutoffs, nil
}
