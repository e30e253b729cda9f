package compactor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/compactor/plan"
	"herringbone/internal/work"
	"herringbone/storage/manifest"
)

// This file lets a drop finish if a size limit needs its space, although a sender keeps writing to its period. The limit would
// otherwise expire history that the drop is about to shrink.
//
// Writes to the period fail with 503 while its samples are flushed and dropped. That only gives the job its turn: it still takes
// every step of droporder.go, so a pause that ends early loses nothing.
//
// The pause lasts for the whole job, and not only for its commit, because the job cannot add a sample to outputs that it has written.
// Any write since it chose its inputs would make it give way again.
//
// The flush gives other partitions new raw files. Two things keep their drops from pausing and flushing in turn. A little late data
// is not worth a pause: its job stays due, so the size cutoff still waits for it. And one pause serves all partitions of the node.

const (
	// pauseTerm is how long a pause outlasts a node that has crashed.
	pauseTerm = time.Minute
	// maxPausedJobs bounds a pause, per partition. It allows for a merge of the flushed files, and for writes that began before the pause.
	maxPausedJobs = 5
	// flushWithin ends a pause whose flush hangs.
	flushWithin = 2 * time.Minute
)

// needsPause reports whether a job is a drop that a size limit cannot wait for.
func needsPause(j plan.Job) bool { return j.Kind == plan.DropSamples && j.FreesSpace && !j.MayWait }

// retryWithWritesPaused does the work of a job that has given way to writes, and the drops of other partitions in its period.
func (c *Compactor) retryWithWritesPaused(ctx context.Context, r round, j plan.Job) error {
	resume, err := c.pauseWrites(ctx, j)
	if err != nil {
		return err
	}
	defer resume()
	gaveWay, ran := true, map[string]int{}
	for {
		if gaveWay && c.opts.Flush != nil {
			flushing, cancel := context.WithTimeout(ctx, flushWithin)
			err := c.opts.Flush(flushing)
			cancel()
			if err != nil {
				return c.recordOutcome(ctx, r.tries, j, fmt.Errorf("flush before dropping raw samples: %w", err))
			}
		}
		jobs, snapshot, err := c.planned(ctx, &r)
		if err != nil {
			return err
		}
		next := slices.IndexFunc(jobs, func(o plan.Job) bool {
			hasTurnsLeft := ran[o.Partition] < maxPausedJobs
			return hasTurnsLeft && c.runsInPause(r, j, o) && r.reserveSpace(o)
		})
		if next < 0 {
			if slices.ContainsFunc(jobs, func(o plan.Job) bool { return c.runsInPause(r, j, o) }) {
				c.opts.log().Warn("resuming writes to a period whose raw samples could not be dropped during the pause; the drop will be retried",
					"tenant", j.Tenant, "days", j.Unit.String())
			}
			return nil
		}
		ran[jobs[next].Partition]++
		err = c.work(ctx, snapshot, jobs[next])
		if err != nil && !errors.Is(err, manifest.ErrConflict) {
			return c.recordOutcome(ctx, r.tries, jobs[next], err)
		}
		gaveWay = gaveWayToWrites(err)
	}
}

// runsInPause reports whether the job o belongs in the pause for the job j.
func (c *Compactor) runsInPause(r round, j, o plan.Job) bool {
	if o.Tenant != j.Tenant {
		return false
	}
	if o.Partition == j.Partition { // This includes the jobs that have to come before the drop.
		return o.Unit.Overlaps(j.Unit) && o.FreesSpace
	}
	servedByPause := j.Unit.Contains(o.Unit) && needsPause(o)
	return servedByPause && c.owns(o) && !r.tries.hasFailed(o)
}

// pauseWrites announces a pause for the period of a job, and renews it until resume is called.
func (c *Compactor) pauseWrites(ctx context.Context, j plan.Job) (resume func(), err error) {
	d := manifest.Drop{ID: ulid.Make().String(), Tenant: j.Tenant, Partition: j.Partition, MinT: j.Unit.First(), MaxT: j.Unit.End() - 1}
	announce := func() error {
		d.PausesUntil = time.Now().Add(pauseTerm).UnixMilli()
		return c.opts.Catalog.AnnounceDrop(ctx, d)
	}
	if err := announce(); err != nil {
		return nil, err
	}
	c.opts.log().Info("pausing writes to a period whose raw samples a size limit needs dropped", "tenant", j.Tenant, "days", j.Unit.String())
	renewing, stop := context.WithCancel(ctx)
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for work.Sleep(renewing, pauseTerm/3) == nil {
			_ = announce() // If the pause lapses, the job gives way.
		}
	})
	return func() {
		stop()
		renewals.Wait()
		dropOrder{c}.withdraw(ctx, d)
	}, nil
}
