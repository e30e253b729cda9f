package compactor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/bucket/owner"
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
	check := &changeCheck{tuned.MaxExpireShare, previous, configuredPeriods(tuned), map[series.Tenant]error{}}
	check.next.Sizes, check.next.Refused = map[series.Tenant]int64{}, map[string]float64{}
	maps.Copy(check.next.Sizes, tuned.SizeLimits)
	maps.DeleteFunc(check.next.Sizes, func(_ series.Tenant, limit int64) bool { return limit == 0 })
	checked := !tuned.RetentionConfirmed && tuned.MaxExpireShare < 1
	if checked && c.opts.Flush != nil && check.isNew() {
		err = c.flushForChange(ctx)
	}
	f := forecast{c.surveyor(c.opts.Catalog.Snapshot()), tuned.Rules, c.walBytes(), now, plan.Guard{Share: tuned.MaxExpireShare, Files: c.opts.Collect.MinFiles}}
	if checked {
		check.run(ctx, f)
	}
	errs, record := []error{err, c.expireByAge(ctx, f, tuned, check)}, check.next
	for _, scope := range slices.Sorted(maps.Keys(check.refusals)) {
		c.metrics.refused.WithLabelValues(stepExpire).Inc()
		errs = append(errs, check.refusals[scope])
	}
	if err != nil { // The change is applied to the files that passed the check, and checked again in the next run.
		record = previous
		record.Refused = check.next.Refused
		maps.DeleteFunc(record.Refused, func(_ string, share float64) bool { return share <= check.maxShare })
	}
	if !tuned.RetentionTemporary {
		errs = append(errs, c.saveApplied(ctx, record, text))
	}
	return c.noted(stepExpire, errors.Join(append(errs, c.expireBySize(ctx, tuned.policy, check.next.Sizes, now))...))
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

// expireByAge applies the retention periods. It skips a tenant whose new periods are refused, because they may also extend an old one.
func (c *Compactor) expireByAge(ctx context.Context, f forecast, tuned *tunable, check *changeCheck) error {
	var errs []error
	for _, t := range f.snapshot.Tenants() {
		from, to := check.old.of(t), periodsOf(tuned.policy, t)
		changed := !reflect.DeepEqual(from, to)
		if changed && check.refusals[t] != nil {
			continue
		}
		e := f.expiry(ctx, tuned.policy, t, f.guard)
		if e.Refused != nil && changed && !tuned.RetentionConfirmed && !f.blocked(ctx, from, t) {
			unguarded := f.guard // The cause is not the clock but the change, which has passed its check.
			unguarded.Share = 1
			e = f.expiry(ctx, tuned.policy, t, unguarded)
		}
		if e.Refused != nil && !changed { // A new size limit has had its own check.
			check.refusals[t] = errors.Join(check.refusals[t], e.Refused)
		} else if e.Refused != nil {
			check.refuse(t, 0, e.Refused)
		} else if changed {
			c.opts.log().Info("retention changed", "tenant", t, "from", from.String(), "to", to.String())
		}
		errs = append(errs, c.commitExpiry(ctx, t, e, to.String()))
	}
	return errors.Join(errs...)
}

// changeCheck takes the changes that lose too much out of the next settings. It records the certain loss of each, so that a
// refused change costs no further flush or survey, and does not pass merely because new data has arrived.
type changeCheck struct {
	maxShare  float64
	old, next appliedRetention
	refusals  map[series.Tenant]error
}

// change describes what needs a check in the settings of a tenant or of WholeStore, or returns "".
func (c *changeCheck) change(scope series.Tenant) string {
	var parts []string
	if from, to := c.old.of(scope), c.next.of(scope); scope != WholeStore && !reflect.DeepEqual(from, to) {
		parts = append(parts, fmt.Sprintf("changing retention from %s to %s", from, to))
	}
	if lowered(c.old.Sizes[scope], c.next.Sizes[scope]) {
		parts = append(parts, "a size limit of "+human.Bytes(c.next.Sizes[scope]))
	}
	return strings.Join(parts, " with ")
}

func (c *changeCheck) key(scope series.Tenant) string { return string(scope) + ": " + c.change(scope) }

// isNew reports whether there is a change that no earlier run has refused, also for tenants without files.
func (c *changeCheck) isNew() bool {
	scopes := slices.Concat(slices.Collect(maps.Keys(c.old.Tenants)), slices.Collect(maps.Keys(c.next.Tenants)), slices.Collect(maps.Keys(c.next.Sizes)))
	return !reflect.DeepEqual(c.old.Default, c.next.Default) || slices.ContainsFunc(scopes, func(scope series.Tenant) bool {
		_, refused := c.old.Refused[c.key(scope)]
		return !refused && c.change(scope) != ""
	})
}

// run checks each tenant's settings as a whole. It then checks a lower limit for the store together with those that passed.
func (c *changeCheck) run(ctx context.Context, f forecast) {
	settled := func(scope series.Tenant) bool {
		known, of := c.old.Refused[c.key(scope)], scopeName(scope)
		if scope == WholeStore {
			of += " or of one of its tenants"
		}
		return c.change(scope) == "" || !c.allows(scope, of+" when it was first checked", loss{known, known, nil})
	}
	tenants, first := slices.DeleteFunc(f.snapshot.Tenants(), settled), c.next
	if c.change(WholeStore) != "" {
		first.Sizes = maps.Clone(first.Sizes)
		first.Sizes[WholeStore] = c.old.Sizes[WholeStore]
	}
	losses, losing := f.losses(ctx, c.old, first, tenants), []series.Tenant{WholeStore}
	for _, t := range tenants {
		if c.allows(t, scopeName(t), losses[t]) && losses[t].atMost > 0 {
			losing = append(losing, t)
		}
	}
	if !settled(WholeStore) {
		losses = f.losses(ctx, c.old, c.next, losing)
		worst := slices.MaxFunc(losing, func(a, b series.Tenant) int { return cmp.Compare(losses[a].atMost, losses[b].atMost) })
		c.allows(WholeStore, scopeName(worst), losses[worst])
	}
}

// allows refuses the change of a scope unless a loss, possibly in one of its tenants, is small enough.
func (c *changeCheck) allows(scope series.Tenant, of string, l loss) bool {
	if l.err != nil {
		c.refuse(scope, 0, series.Errorf(plan.ErrRefused, "could not check the new retention settings of %s (set retention.max_share to 1 to skip the check): %w", scopeName(scope), l.err))
	} else if l.atMost > c.maxShare {
		amount := "would expire about"
		if l.atLeast <= c.maxShare {
			amount = "cannot be checked exactly while files are unreadable or await a rewrite, and may expire"
		}
		c.refuse(scope, l.atLeast, series.Errorf(plan.ErrRefused, "%s %s %.0f%% of the data of %s, exceeding retention.max_share (%.0f%%); the change was not applied. If it is intended, raise retention.max_share temporarily",
			c.change(scope), amount, 100*l.atMost, of, 100*c.maxShare))
	}
	return c.refusals[scope] == nil
}

// refuse puts back the old periods of a scope, and its old limit if that was higher.
func (c *changeCheck) refuse(scope series.Tenant, share float64, err error) {
	if c.refusals[scope] = errors.Join(c.refusals[scope], err); c.change(scope) == "" {
		return
	}
	c.next.Refused[c.key(scope)] = share
	if scope != WholeStore {
		c.next.Tenants[scope] = c.old.of(scope)
	}
	if limit := c.old.Sizes[scope]; limit == 0 {
		delete(c.next.Sizes, scope)
	} else if lowered(limit, c.next.Sizes[scope]) {
		c.next.Sizes[scope] = limit
	}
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
