package retention

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file is the first half of a retention run. It compares the configured settings with the accepted ones, and finds the
// pending changes.

// review sets r.accepted, r.pending and r.protected. It classifies the changes that no earlier run has seen, and those that are due.
func (r *retentionRun) review(ctx context.Context) error {
	if r.hasNewChange() {
		r.flushErr = r.flush(ctx)
	}
	r.protected = r.previous.Protected.updated(r.catalog.Snapshot())
	fresh := map[series.Tenant]change{}
	for _, scope := range r.scopes() {
		next := r.configured.of(scope)
		r.accepted[scope] = withSafeParts(r.previous.of(scope), next, r.configured.Sizes[WholeStore])
		if r.accepted[scope].equal(next) {
			continue
		}
		if known, found := r.knownChange(scope); found {
			known.From = r.accepted[scope]
			r.pending[scope] = known
			continue
		}
		c := classify(r.accepted[scope], next, r.dataOf(scope), r.MaxExpireShare)
		if c.State == stateAccepted {
			r.accepted[scope] = next
			continue
		}
		c.Share = max(c.Share, r.previous.Refused[scope].Share)
		if provisional := r.state.Changes[scope]; provisional.To.equal(next) {
			c.Share, c.Since = max(c.Share, provisional.Share), provisional.Since
		}
		if c.Share > r.MaxExpireShare {
			c.State, c.Since = stateHeld, 0
		}
		fresh[scope] = c
	}
	if err := r.addPending(ctx, fresh); err != nil {
		return err
	}
	for scope, c := range r.pending {
		if c.Since != 0 {
			c.Since = r.waitStart(c.Since)
		}
		r.pending[scope] = c.scheduled(r.now, r.RetentionDelay, r.MaxExpireShare)
	}
	r.holdGrownChanges(ctx)
	return nil
}

// holdGrownChanges classifies the waiting changes again that this run would apply without a confirmation, and holds those that
// now expire too much, for example after an import.
func (r *retentionRun) holdGrownChanges(ctx context.Context) {
	var due []series.Tenant
	for scope, c := range r.pending {
		_, classifiedEarlier := r.knownChange(scope)
		isDue := r.isDue(scope, c) || r.limitIsUrgent(c)
		if classifiedEarlier && isDue && c.mayOutgrow(r.MaxExpireShare) && !r.approval.confirms(c) {
			due = append(due, scope)
		}
	}
	if len(due) == 0 {
		return
	}
	// A failed flush does not extend the wait, because it may need the space that the change frees.
	if err := r.flush(ctx); err != nil {
		r.log.Warn("flush failed before applying retention changes, so the check of how much they expire does not count unflushed samples", "err", err)
	}
	for _, scope := range due {
		waiting := r.pending[scope]
		again := classify(waiting.From, waiting.To, r.dataOf(scope), r.MaxExpireShare)
		if again.State == stateHeld {
			again.ID = waiting.ID
			r.pending[scope] = again
		}
	}
}

// limitIsUrgent reports whether the size limit of a waiting change applies early, because the disk is nearly full.
func (r *retentionRun) limitIsUrgent(c change) bool {
	return c.State == stateWaiting && c.From.Size != c.To.Size && r.manager.diskIsNearlyFull(c.To.Size)
}

// addPending makes new changes pending. Those that were confirmed in advance are not held.
func (r *retentionRun) addPending(ctx context.Context, fresh map[series.Tenant]change) error {
	if len(fresh) == 0 {
		return nil
	}
	confirmed, err := readConfirmations(ctx, r.catalog)
	if err != nil {
		return err
	}
	for scope, c := range withIDs(fresh) {
		if confirmed.cover(scope, c.To, r.now) {
			c.State = stateWaiting
		}
		r.pending[scope] = c
	}
	return nil
}

// scopes returns WholeStore, and the tenants that have files or settings of their own.
func (r *retentionRun) scopes() []series.Tenant {
	all := slices.Concat([]series.Tenant{WholeStore}, r.catalog.Snapshot().Tenants(), r.previous.scopes(), r.configured.scopes())
	slices.Sort(all)
	return slices.Compact(all)
}

// knownChange returns the change to the configured settings, if an earlier run has classified it.
func (r *retentionRun) knownChange(scope series.Tenant) (change, bool) {
	c, found := r.state.Changes[scope]
	return c, found && !c.Provisional && c.To.equal(r.configured.of(scope))
}

// hasNewChange reports whether there are settings to classify, possibly for a tenant that has no files yet.
func (r *retentionRun) hasNewChange() bool {
	if !r.configured.Default.covers(r.previous.Default) {
		return true
	}
	return slices.ContainsFunc(r.scopes(), func(scope series.Tenant) bool {
		_, seen := r.knownChange(scope)
		return !seen && !r.keepsAsMuch(scope)
	})
}

// keepsAsMuch reports whether the configured settings of a scope provably keep as much as the accepted ones.
func (r *retentionRun) keepsAsMuch(scope series.Tenant) bool {
	next := r.configured.of(scope)
	return withSafeParts(r.previous.of(scope), next, r.configured.Sizes[WholeStore]).equal(next)
}

// flushTimeout keeps a failing flush from holding up the expiry that may free space for it.
const flushTimeout = 2 * time.Minute

// flush moves all samples to files, because a change is classified by the catalog. Early runs do not retry a flush that has
// failed: the files that it writes on other nodes would start the next run.
func (r *retentionRun) flush(ctx context.Context) error {
	m := r.manager
	unguarded := r.approval.all || r.MaxExpireShare >= 1 && r.RetentionDelay == 0
	if m.opts.Flush == nil || unguarded {
		return nil
	}
	if m.flushErr != nil {
		return m.flushErr
	}
	ctx, cancel := context.WithTimeout(ctx, flushTimeout)
	defer cancel()
	if err := errors.Join(m.opts.Flush(ctx), r.catalog.Refresh(ctx)); err != nil {
		m.flushErr = fmt.Errorf("flush before checking the new retention settings: %w", err)
	}
	return m.flushErr
}

func (r *retentionRun) dataOf(scope series.Tenant) storedData {
	return storedData{
		extents: extentsOf(r.catalog.Snapshot(), scope), incomplete: r.flushErr != nil,
		now: r.now, lateness: r.Lateness, sparseRows: r.SparseRows, storeLimit: r.configured.Sizes[WholeStore],
	}
}

// ErrUnknownChange means that a confirmation names no pending change.
var ErrUnknownChange = errors.New("no pending retention change has this ID")

// checkApproval ends the protection that a confirmation names, and rejects one that names nothing.
// It also keeps all changes waiting while one is held, because
// they may be parts of the same mistake. While the clock waits, only its own ID has an effect.
func (r *retentionRun) checkApproval() error {
	expectsWork := r.approval.ID != "" || r.approval.EndWaits && (len(r.pending) > 0 || r.holdsData(WholeStore))
	if r.clockWaits() && expectsWork {
		return series.Errorf(plan.ErrRefused, "nothing was applied: %s", r.clock.describe(r.now))
	}
	named := r.clockConfirmed || r.protected.confirm(r.approval.ID)
	for _, c := range r.pending {
		named = named || c.ID == r.approval.ID
		if c.State == stateHeld {
			r.approval.EndWaits = false
		}
	}
	if r.approval.ID != "" && !named {
		return fmt.Errorf("%w: %.40q", ErrUnknownChange, r.approval.ID)
	}
	return nil
}

// reportPending logs the changes that have started to wait, and returns an error for each held one. With a confirmation, the
// result is about that change alone.
func (r *retentionRun) reportPending() error {
	var errs []error
	for _, scope := range slices.Sorted(maps.Keys(r.pending)) {
		c, before := r.pending[scope], r.state.Changes[scope]
		beganToWait := c.State == stateWaiting && (before.ID != c.ID || before.State != c.State)
		switch {
		case c.State == stateHeld && r.approval.ID == "":
			r.manager.opts.Refused.Inc()
			errs = append(errs, series.Errorf(plan.ErrRefused,
				`change %s of %s (from %s to %s) would expire about %.0f%% of its data, exceeding retention.max_share (%.0f%%); the change was not applied. Undo it, or run "herringbone retention confirm %[1]s"`,
				c.ID, scopeName(scope), c.From, c.To, math.Ceil(100*c.Share), 100*r.MaxExpireShare))
		case beganToWait && c.expiredNothing():
			r.log.Info("a retention change of "+scopeName(scope)+" is waiting; nothing expires now",
				"change", c.ID, "from", c.From.String(), "to", c.To.String(), "applies_at", time.UnixMilli(c.Deadline).UTC())
		case beganToWait:
			expires := "unknown" // Selective rules and downsampling are not measured.
			if c.Bytes > 0 {
				expires = human.Bytes(c.Bytes)
			}
			r.log.Warn("a retention change of "+scopeName(scope)+" is waiting; undo it before it applies to keep the data",
				"change", c.ID, "from", c.From.String(), "to", c.To.String(), "expires_at_least", expires, "applies_at", time.UnixMilli(c.Deadline).UTC())
		}
	}
	return errors.Join(errs...)
}

// hidden returns what the waiting changes hide from queries.
func (r *retentionRun) hidden() (all []manifest.WaitingCutoff) {
	s := r.catalog.Snapshot()
	for _, scope := range slices.Sorted(maps.Keys(r.pending)) {
		c := r.pending[scope]
		if c.State != stateWaiting {
			continue
		}
		if c.From.Periods.String() != c.To.Periods.String() {
			for _, h := range c.To.Periods.policy(c.To.Rules).Horizons(scope, r.trustedTime()) {
				if h.MayHide(s, scope) {
					all = append(all, h.Waiting(scope))
				}
			}
		}
		if c.From.Size == c.To.Size {
			continue
		}
		cutoff := r.dataOf(scope).sizeCutoff(c.To.Size, retainedPercent)
		for _, t := range tenantsOf(s, scope) {
			if (plan.Horizon{MaxT: cutoff}).MayHide(s, t) {
				all = append(all, manifest.WaitingCutoff{Tenant: t, MaxT: r.policy.SizeCutoff(s, t, cutoff)})
			}
		}
	}
	return all
}
