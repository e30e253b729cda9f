package compactor

import (
	"context"
	"math"

	"herringbone/compactor/plan"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file reads the labels that the planner needs to estimate the output of a merge under a size limit.

const (
	// sampledSeries is about how many series of a file are compared with those of other files.
	sampledSeries = 256
	// Labels are ignored if they take less than one in minLabelShare bytes of a file.
	minLabelShare = 8
)

// planWithLabels makes a plan, reads the labels that it requested, and plans again if any are new. It sets state.Labels.
func (c *Compactor) planWithLabels(ctx context.Context, state *plan.State) []plan.Job {
	known := c.labels.known()
	var checks []fileCheck
	requested := map[string]bool{}
	state.Labels = func(f *manifest.File) plan.Labels {
		if !requested[f.ID] && hasIndex(f) && (c.opts.Owns == nil || c.opts.Owns(f.Tenant, f.Partition)) {
			requested[f.ID], checks = true, append(checks, fileCheck{f, f.ID})
		}
		return known[f.ID]
	}
	jobs := c.plan(*state)
	now, err := c.labels.update(ctx, checks, checksPerPlan, func(f *manifest.File) (plan.Labels, error) { return c.readLabels(ctx, f) })
	if err != nil {
		c.opts.log().Warn("could not read the labels of a file, will retry", "err", err)
	}
	for id := range now {
		if _, found := known[id]; !found {
			known = now
			return c.plan(*state)
		}
	}
	return jobs
}

func (c *Compactor) readLabels(ctx context.Context, f *manifest.File) (plan.Labels, error) {
	index, closeIndex, err := openIndex(ctx, c.opts.Bucket, f)
	if err != nil {
		return plan.Labels{}, err
	}
	defer closeIndex()
	summary, err := index.Summary(ctx)
	l := plan.Labels{Bytes: f.Size, Lengths: map[uint64]int{}, MaxHash: math.MaxUint64 / uint64(1+f.Series/sampledSeries)}
	for _, m := range summary.Metrics {
		l.Bytes -= m.Bytes
	}
	if err != nil || l.Bytes < f.Size/minLabelShare {
		return plan.Labels{}, err
	}
	err = index.Match(ctx, &series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64}, func(e block.Entry) bool {
		ls := e.TemporaryLabels()
		if hash := ls.Hash(); hash <= l.MaxHash {
			l.Lengths[hash] = int(ls.ByteSize())
		}
		return true
	})
	return l, err
}
