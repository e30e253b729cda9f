package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/human"
	"herringbone/storage/series"
)

// Expire applies retention once: tombstones for rows that are older than their
// series' rules or a size limit allow, and files that are old as a whole removed. What it does
// for one tenant is not held up by another's error.
func (c *Compactor) Expire(ctx context.Context, now time.Time) error {
	c.expiring.Lock()
	defer c.expiring.Unlock()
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
	recordErr := c.flushForChange(ctx, tuned, previous)
	changes := changeGuard{tuned.MaxExpireShare, previous.Refused, map[string]float64{}}
	applied, ageErr := c.expireByAge(ctx, tuned, previous, changes, now)
	applied.Sizes, err = c.acceptSizes(ctx, c.opts.Catalog.Snapshot(), tuned, previous.Sizes, changes, now)
	record := applied
	if recordErr != nil { // The change is applied to the files that passed the check, and checked again in the next run.
		record = previous
	}
	record.Refused = changes.refused
	if !tuned.RetentionTemporary {
		recordErr = errors.Join(recordErr, c.saveApplied(ctx, record, text))
	}
	return c.noted(stepExpire, errors.Join(ageErr, err, recordErr, c.expireBySize(ctx, tuned.policy, applied.Sizes, now)))
}

// flushTimeout keeps a failing flush from holding up the expiry that may free space for it.
const flushTimeout = 2 * time.Minute

// flushForChange flushes if the settings have changed, because the check of a change sees only files.
func (c *Compactor) flushForChange(ctx context.Context, tuned *tunable, previous appliedRetention) error {
	next, equal := configuredPeriods(tuned), func(a, b periods) bool { return reflect.DeepEqual(a, b) }
	same := equal(previous.Default, next.Default) && maps.EqualFunc(previous.Tenants, next.Tenants, equal) && maps.Equal(previous.Sizes, tuned.SizeLimits)
	if same || c.opts.Flush == nil || tuned.MaxExpireShare >= 1 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if err := errors.Join(c.opts.Flush(ctx), c.opts.Catalog.Refresh(ctx)); err != nil {
		return fmt.Errorf("flush before checking the new retention settings: %w", err)
	}
	return nil
}

// expireByAge applies the retention periods, and returns those that it accepted. No cutoff advances for a tenant whose change
// is refused: the change may also extend a period.
func (c *Compactor) expireByAge(ctx context.Context, tuned *tunable, previous appliedRetention, changes changeGuard, now time.Time) (appliedRetention, error) {
	s, applied := c.opts.Catalog.Snapshot(), configuredPeriods(tuned)
	guard := plan.Guard{Share: tuned.MaxExpireShare, Files: c.opts.Collect.MinFiles, Matched: func(f *catalog.File, rules []plan.Selector, except ...plan.Selector) float64 {
		share, err := matchedShare(ctx, c.opts.Bucket, f, rules, except)
		if err != nil {
			c.opts.log().Warn("could not check how much of a file the retention rules match, assuming all of it", "file", f.Name, "err", err)
			return 1
		}
		return share
	}}
	var errs []error
	for _, t := range s.Tenants() {
		from, to := previous.of(t), applied.of(t)
		changed := !reflect.DeepEqual(from, to)
		if guard.Refused = nil; changed && !tuned.RetentionConfirmed {
			guard.Refused = c.checkChange(ctx, s, t, from, tuned, changes, now)
		}
		e := tuned.policy.Expiry(s, t, now, guard)
		if e.Refused != nil {
			c.metrics.refused.WithLabelValues(stepExpire).Inc()
			if changed {
				applied.Tenants[t] = from
			}
		} else if changed {
			c.opts.log().Info("retention changed", "tenant", t, "from", from.String(), "to", to.String())
		}
		errs = append(errs, e.Refused, c.commitExpiry(ctx, t, e, to.String()))
	}
	return applied, errors.Join(errs...)
}

// checkChange returns an error unless a tenant's periods may be replaced by the configured ones.
func (c *Compactor) checkChange(ctx context.Context, s *catalog.Snapshot, t series.Tenant, from periods, tuned *tunable, changes changeGuard, now time.Time) error {
	if tuned.MaxExpireShare >= 1 {
		return nil
	}
	var share float64
	old, err := from.replaceIn(tuned.Options)
	if err == nil {
		share, err = ExpiredByChange(ctx, c.opts.Bucket, s, t, old, tuned.Options, now)
	}
	return changes.check(fmt.Sprintf("changing retention from %s to %s", from, periodsOf(tuned.policy, t)), t, share, err)
}

// changeGuard refuses changes in one retention run. It remembers the fraction that each would have expired, so that a change
// does not pass merely because new data has arrived since.
type changeGuard struct {
	maxShare          float64
	previous, refused map[string]float64
}

// check refuses a change that expires too much, or whose share could not be estimated.
func (g changeGuard) check(change string, scope series.Tenant, share float64, estimateErr error) error {
	key := string(scope) + ": " + change
	if estimateErr != nil {
		g.refused[key] = g.previous[key]
		return series.Errorf(plan.ErrRefused, "could not check the new retention settings of %s (set retention.max_share to 1 to skip the check): %w", scopeName(scope), estimateErr)
	}
	if share = max(share, g.previous[key]); share <= g.maxShare {
		return nil
	}
	g.refused[key] = cmp.Or(g.previous[key], share)
	return series.Errorf(plan.ErrRefused, "%s would expire about %.0f%% of the data of %s, exceeding retention.max_share (%.0f%%); the change was not applied. If it is intended, raise retention.max_share temporarily",
		change, 100*share, scopeName(scope), 100*g.maxShare)
}

// commitExpiry commits and logs what a setting expires. A lost race is left to the next run.
func (c *Compactor) commitExpiry(ctx context.Context, t series.Tenant, e plan.Expiry, setting string) error {
	log := c.opts.log().With("tenant", t, "retention", setting)
	for _, edit := range e.Edits() {
		if _, err := c.opts.Catalog.Commit(ctx, edit); c.lost(err) {
			return nil
		} else if err != nil {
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
