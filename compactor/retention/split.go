package retention

import (
	"context"
	"math"
	"slices"

	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file keeps the split of a long file from expiring samples. Each part repeats the labels of its series, so the parts can be
// several times as large as the file. Only writing them tells.

// MaySplit reports whether a file may be replaced by the parts that a job has written, and logs a refusal.
func (m *Manager) MaySplit(ctx context.Context, f *manifest.File, outputBytes int64) (bool, error) {
	if err := m.opts.Catalog.Refresh(ctx); err != nil {
		return false, err
	}
	c, err := m.Constraints(ctx, m.opts.Catalog.Snapshot(), m.now())
	if err != nil {
		return false, err
	}
	if c.AllowsSplit(f, outputBytes) {
		return true, nil
	}
	m.opts.Log.Warn("a file was not split, because its parts would exceed 80% of a size limit and expire samples; downsampling waits until all of the file is due, unless you raise the limit",
		"tenant", f.Tenant, "file", f.Name, "size", human.Bytes(f.Size), "size_of_parts", human.Bytes(outputBytes))
	return false, nil
}

// AllowsSplit reports whether replacing a file with parts of some size takes no limit above retainedPercent. Pending limits count
// too, because a split is not undone. Once an accepted limit is above that, its cutoff may wait for the split, so any is allowed.
func (c Constraints) AllowsSplit(f *manifest.File, outputBytes int64) bool {
	if slices.ContainsFunc(c.Limits.of(f.Tenant), func(q *quota) bool { return q.needsSpace }) {
		return true
	}
	growth := outputBytes - extentOf(c.snapshot, f).bytesAfter(math.MinInt64)
	for _, scope := range []series.Tenant{f.Tenant, WholeStore} {
		for _, limit := range slices.Compact([]int64{c.accepted.Sizes[scope], c.tuned.configured.Sizes[scope]}) {
			if limit == 0 {
				continue
			}
			room := percentOf(limit, retainedPercent) - extentsOf(c.snapshot, scope).retained()
			if room >= 0 && growth > room {
				return false
			}
		}
	}
	return true
}
