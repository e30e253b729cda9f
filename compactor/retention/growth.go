package retention

import (
	"context"
	"math"
	"slices"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/series"
)

// This file keeps two jobs from expiring samples, because an upgrade alone can start them for all history. A split repeats the labels
// in each part, and Coarsen adds the aggregates that earlier releases left out. Only writing the outputs tells their size.

// MayGrow reports whether a job may commit the outputs that it has written, and logs a refusal.
func (m *Manager) MayGrow(ctx context.Context, j *plan.Job, outputBytes int64) (bool, error) {
	if err := m.opts.Catalog.Refresh(ctx); err != nil {
		return false, err
	}
	c, err := m.Constraints(ctx, m.opts.Catalog.Snapshot(), m.now())
	if err != nil {
		return false, err
	}
	if c.AllowsGrowth(*j, outputBytes) {
		return true, nil
	}
	if !j.Split {
		m.opts.Log.Warn("aggregates were not written, because they would exceed 80% of a size limit and expire samples; their table stays incomplete, unless you raise the limit before the raw samples are dropped",
			"tenant", j.Tenant, "kind", j.Rows, "days", j.Unit.String(), "size", human.Bytes(outputBytes))
		return false, nil
	}
	f := j.Inputs[0]
	m.opts.Log.Warn("a file was not split, because its parts would exceed 80% of a size limit and expire samples; downsampling waits until all of the file is due, unless you raise the limit",
		"tenant", f.Tenant, "file", f.Name, "size", human.Bytes(f.Size), "size_of_parts", human.Bytes(outputBytes))
	return false, nil
}

// AllowsGrowth reports whether a job with outputs of some size takes no limit above retainedPercent. Pending limits count
// too, because the job is not undone. Once an accepted limit is above that, its cutoff may wait for the job, so any is allowed.
// The exception is a job that coarsens raw samples. It frees nothing, and no cutoff waits for it.
func (c Constraints) AllowsGrowth(j plan.Job, outputBytes int64) bool {
	tenant, optional := j.Tenant, j.CoarsensRaw()
	if !optional && c.Limits.needsSpace(tenant) {
		return true
	}
	growth := outputBytes
	for _, in := range j.Inputs {
		if in.Remove {
			growth -= extentOf(c.snapshot, in.File).bytesAfter(math.MinInt64)
		}
	}
	for _, scope := range []series.Tenant{tenant, WholeStore} {
		for _, limit := range slices.Compact([]int64{c.accepted.Sizes[scope], c.tuned.configured.Sizes[scope]}) {
			if limit == 0 {
				continue
			}
			room := percentOf(limit, retainedPercent) - extentsOf(c.snapshot, scope).retained()
			if (room >= 0 || optional) && growth > max(room, 0) {
				return false
			}
		}
	}
	return true
}
