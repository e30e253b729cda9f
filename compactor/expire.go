package compactor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Expire applies retention once: tombstones for rows that are older than their
// series' rules or a size limit allow, and files that are old as a whole removed. One tenant's
// error does not hold up the periods of the others, but may postpone size limits.
func (c *Compactor) Expire(ctx context.Context, now time.Time) error {
	return c.expire(ctx, now, false)
}

// expire is Expire, but early runs, which growth starts between the intervals, do not act on failures. They do not retry a
// failed flush, whose files on other nodes would start the next run, and their read errors do not count towards a quarantine.
func (c *Compactor) expire(ctx context.Context, now time.Time, early bool) error {
	c.expiring.Lock()
	defer c.expiring.Unlock()
	if !early {
		c.flushErr = nil
	}
	if err := c.opts.Catalog.Refresh(ctx); err != nil {
		return fmt.Errorf("apply retention: %w", err)
	}
	if paused, err := c.opts.Catalog.BucketProperty(ctx, owner.RetentionPausedProperty); err != nil {
		return fmt.Errorf("apply retention: %w", err)
	} else if paused != "" {
		c.metrics.refused.WithLabelValues("expire").Inc()
		return series.Errorf(plan.ErrRefused, `retention has been paused since the catalog was rebuilt at %s. Check the retention settings of all tenants, then run "herringbone catalog resume-retention"`, paused)
	}
	if c.opts.BeforeExpire != nil {
		if err := c.opts.BeforeExpire(ctx); err != nil {
			return fmt.Errorf("apply retention: %w", err)
		}
	}
	previous, text, err := c.readApplied(ctx)
	if err != nil {
		return fmt.Errorf("apply retention: %w", err)
	}
	tuned := c.tuned()
	check := &changeCheck{maxShare: tuned.MaxExpireShare, old: previous, next: configuredSettings(tuned), limits: tuned.SizeLimits, refusals: map[series.Tenant]error{}}
	check.next.Downsampling = previous.withRules(tuned.Rules, now)
	checked := !tuned.RetentionConfirmed && tuned.MaxExpireShare < 1
	if checked && c.opts.Flush != nil && check.needsFlush() {
		if c.flushErr == nil {
			c.flushErr = c.flushForChange(ctx)
		}
		err = c.flushErr
	}
	f := forecast{c.surveyor(c.opts.Catalog.Snapshot()), tuned.Rules, c.walBytes(), now, plan.Guard{Share: tuned.MaxExpireShare, Files: c.opts.Collect.MinFiles}}
	check.old = previous.withRaised(check.next, f.snapshot.Tenants())
	if checked {
		check.run(ctx, f)
	}
	failed := c.expireByAge(ctx, f, tuned, check)
	errs, record := []error{err, failed}, check.next
	for _, scope := range slices.Sorted(maps.Keys(check.refusals)) {
		c.metrics.refused.WithLabelValues(stepExpire).Inc()
		errs = append(errs, check.refusals[scope])
	}
	if err != nil { // The change is applied to the files that passed the check, and checked again in the next run.
		record = previous
		record.Refused = map[series.Tenant]refusal{}
		maps.Copy(record.Refused, previous.Refused)
		maps.DeleteFunc(check.next.Refused, func(_ series.Tenant, r refusal) bool { return r.Share <= check.maxShare })
		maps.Copy(record.Refused, check.next.Refused)
	}
	if !tuned.RetentionTemporary {
		errs = append(errs, c.saveApplied(ctx, tuned, record, previous, text))
	}
	if failed != nil && len(check.next.Sizes) > 0 { // They would expire other data instead.
		return errors.Join(append(errs, errors.New("the size limits wait for the next run"))...)
	}
	return c.noted(stepExpire, errors.Join(append(errs, c.expireBySize(ctx, tuned, check.next, now, early))...))
}

// flushTimeout keeps a failing flush from holding up the expiry that may free space for it.
const flushTimeout = 2 * time.Minute

// flushForChange flushes, because the check of a change sees only files.
func (c *Compactor) flushForChange(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if err := errors.Join(c.opts.Flush(ctx), c.opts.Catalog.Refresh(ctx)); err != nil {
		return fmt.Errorf("flush before checking the new retention settings: %w", err)
	}
	return nil
}

// expireByAge applies the retention periods that have passed the check.
func (c *Compactor) expireByAge(ctx context.Context, f forecast, tuned *tunable, check *changeCheck) error {
	var errs []error
	for _, t := range f.snapshot.Tenants() {
		from, to, policies := check.old.of(t), check.next.of(t), check.next.policies(t, f.downsampling)
		changed := check.refusals[t] == nil && (!reflect.DeepEqual(from, to) || len(check.old.Refused[t].Longer) > 0)
		var blocked error
		err := c.applyExpiry(ctx, f.snapshot, t, to.String(), func(s *manifest.Snapshot) plan.Expiry {
			f.snapshot = s
			e := f.expiry(ctx, policies, t, f.guard)
			if e.Refused != nil && changed && !tuned.RetentionConfirmed && !f.blocked(ctx, check.old, t) {
				unguarded := f.guard // The cause is not the clock but the change, which has passed its check.
				unguarded.Share = 1
				e = f.expiry(ctx, policies, t, unguarded)
			}
			if blocked = e.Refused; blocked != nil && changed {
				return plan.Expiry{}
			}
			return e
		})
		if errs = append(errs, err); blocked != nil {
			check.refusals[t] = errors.Join(check.refusals[t], blocked)
		}
		if changed && (blocked != nil || err != nil) {
			check.postpone(t, 0)
			check.waitFor(t)
		} else if !reflect.DeepEqual(from, to) && !tuned.RetentionTemporary {
			c.opts.log().Info("retention changed", "tenant", t, "from", from.String(), "to", to.String())
		}
	}
	return errors.Join(errs...)
}

const expiryAttempts = 5

// applyExpiry plans again if it loses a race with compaction, because a size limit would otherwise expire other data instead.
func (c *Compactor) applyExpiry(ctx context.Context, s *manifest.Snapshot, t series.Tenant, setting string, expiry func(*manifest.Snapshot) plan.Expiry) (err error) {
	for range expiryAttempts {
		if err = c.commitExpiry(ctx, t, expiry(s), setting); !c.lost(err) {
			return err
		}
		if err := c.opts.Catalog.Refresh(ctx); err != nil {
			return fmt.Errorf("apply retention for tenant %s: %w", t, err)
		}
		s = c.opts.Catalog.Snapshot()
	}
	return err
}

// commitExpiry commits and logs what a setting expires.
func (c *Compactor) commitExpiry(ctx context.Context, t series.Tenant, e plan.Expiry, setting string) error {
	log := c.opts.log().With("tenant", t, "retention", setting)
	for _, edit := range e.Edits() {
		if _, err := c.opts.Catalog.Commit(ctx, edit); err != nil {
			return fmt.Errorf("apply retention for tenant %s: %w", t, err)
		}
		for _, ts := range edit.Tombstones {
			log.Info("samples expired", "rule", ts.Rule, "up_to", time.UnixMilli(ts.MaxT).UTC())
		}
		if files := e.Remove[:len(edit.Remove)]; len(files) > 0 {
			minT, maxT := files[0].MinT, files[0].MaxT
			for _, f := range files {
				minT, maxT = min(minT, f.MinT), max(maxT, f.MaxT)
			}
			log.Info("files expired", "files", len(files), "size", human.Bytes(totalSize(files)), "from", time.UnixMilli(minT).UTC(), "up_to", time.UnixMilli(maxT).UTC())
			c.metrics.expired(files)
			e.Remove = e.Remove[len(files):]
		}
	}
	return nil
}
