package compactor

import (
	"context"
	"time"

	"herringbone/compactor/retention"
)

// RetentionOptions returns the options that concern retention. They are complete for retention.NewAdmission and
// retention.CheckChange.
func (o Options) RetentionOptions() retention.Options {
	r := retention.Options{
		Retention: o.Retention, DefaultKeep: o.DefaultKeep, TenantKeep: o.TenantKeep, SizeLimits: o.SizeLimits, Rules: o.Rules,
		RetentionDelay: o.RetentionDelay, MaxExpireShare: o.MaxExpireShare, MinFiles: o.Collect.MinFiles, Lateness: o.Levels.Lateness,
		RetentionConfirmed: o.RetentionConfirmed, RetentionTemporary: o.RetentionTemporary, SparseRows: o.Levels.SparseRows,
		Interval: o.RetentionInterval,

		Catalog: o.Catalog, Log: o.log(), Registerer: o.Registerer, Now: o.Now,
		BeforeExpire: o.BeforeExpire, AfterAccepting: o.AfterAccepting, Flush: o.Flush, WALBytes: o.WALBytes, DiskSpace: o.DiskSpace,
		Grace: o.Collect.Grace, IcebergHold: o.Collect.IcebergHold,
	}
	if o.Previous != nil {
		previous := o.Previous.RetentionOptions()
		r.Previous = &previous
	}
	return r
}

func (c *Compactor) newRetention() *retention.Manager {
	o := c.opts.RetentionOptions()
	o.Leads, o.FreesSpace, o.WakeCompaction = c.leads, c.freesSpace, c.Poke
	o.Refused, o.LostRaces = c.metrics.refused.WithLabelValues(stepExpire), c.metrics.lostRaces
	return retention.New(o)
}

// Retention returns the manager whose runs this compactor schedules. Change its settings only with Compactor.Tune.
func (c *Compactor) Retention() *retention.Manager { return c.retention }

// Expire runs retention once; see retention.Manager.Run.
func (c *Compactor) Expire(ctx context.Context, now time.Time) error {
	return c.expire(ctx, now, false, retention.Approval{})
}

func (c *Compactor) expire(ctx context.Context, now time.Time, early bool, by retention.Approval) error {
	skipped, err := c.retention.Run(ctx, now, early, by)
	if skipped {
		return nil
	}
	return c.noted(stepExpire, err)
}
