package retention

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// retentionRun is the state of one call of Manager.Run.
type retentionRun struct {
	*tunable
	manager  *Manager
	catalog  Reader
	log      *slog.Logger
	now      time.Time
	approval Approval
	leads    bool

	clock          clockRecord
	clockBefore    clockRecord // As this run found it.
	clockConfirmed bool        // By this run's approval.
	jumps          jumps
	passed         map[series.Tenant]bool // The tenants whose samples this run has expired by age.

	previous *acceptedRecord
	state    retentionState // As in the catalog.
	flushErr error

	accepted  map[series.Tenant]settings // Of all scopes.
	pending   map[series.Tenant]change
	protected protectedDays
	heldBack  map[series.Tenant]int64 // The estimated size cutoffs that wait for a long file.
}

// Run runs retention once. It reviews the configured settings, applies the changes that are due, and expires the samples that
// are older than the accepted periods and size limits allow. The error wraps plan.ErrRefused while a change is held.
//
// Early runs are those that start between the intervals. One is skipped if another run has started since the last RequestRun.
func (m *Manager) Run(ctx context.Context, now time.Time, early bool, by Approval) (skipped bool, err error) {
	m.expiring.Lock()
	defer m.expiring.Unlock()
	if early && !m.runWanted.Load() {
		return true, nil
	}
	if !early {
		m.flushErr = nil
	}
	r, err := m.startAgreedRun(ctx, now, by)
	if err != nil {
		return false, err
	}
	if err := r.checkClock(ctx); err != nil {
		return false, fmt.Errorf("apply retention: %w", err)
	}
	if err := r.review(ctx); err != nil {
		return false, fmt.Errorf("apply retention: %w", err)
	}
	return false, r.apply(ctx)
}

func (m *Manager) startRun(ctx context.Context, now time.Time, by Approval, leads bool) (*retentionRun, error) {
	if err := m.opts.Catalog.Refresh(ctx); err != nil {
		return nil, fmt.Errorf("apply retention: %w", err)
	}
	paused, err := m.opts.Catalog.BucketProperty(ctx, owner.RetentionPausedProperty)
	if err != nil {
		return nil, fmt.Errorf("apply retention: %w", err)
	}
	if paused != "" {
		if leads {
			if err := m.recordClockWhilePaused(ctx, now); err != nil {
				m.opts.Log.Warn("could not record the time in the catalog", "err", err)
			}
		}
		m.opts.Refused.Inc()
		return nil, series.Errorf(plan.ErrRefused, `retention has been paused since the catalog was rebuilt at %s. Check the retention settings of all tenants, then run "herringbone catalog resume-retention"`, paused)
	}
	if m.opts.BeforeExpire != nil {
		if err := m.opts.BeforeExpire(ctx); err != nil {
			return nil, fmt.Errorf("apply retention: %w", err)
		}
	}
	if leads {
		m.runWanted.Store(false) // Before the settings and the files are read.
	}
	r := &retentionRun{
		tunable: m.tuned(), manager: m, catalog: m.opts.Catalog, log: m.opts.Log, now: now, approval: by, leads: leads,
		accepted: map[series.Tenant]settings{}, pending: map[series.Tenant]change{}, passed: map[series.Tenant]bool{},
	}
	r.approval.all = r.RetentionConfirmed
	if r.previous, err = m.readAccepted(ctx); err == nil {
		r.state, err = m.currentState(ctx, r.previous)
	}
	if err != nil {
		return nil, fmt.Errorf("apply retention: %w", err)
	}
	return r, nil
}

// apply is the second half of a run. Its order makes it safe to stop anywhere:
//
//  1. Samples expire by age. A change that is due stays pending in the catalog until this has succeeded, so that the next run does
//     not mistake its large expiry for a clock jump.
//  2. The accepted settings are recorded, and then the tenants that have passed the guard with them.
//  3. The size limits apply to what is left.
//  4. The pending changes are recorded. Tombstones hide by now what the applied ones hid from queries.
func (r *retentionRun) apply(ctx context.Context) error {
	errs := []error{r.checkApproval()}
	if r.approval.ID == "" { // A confirmation does not depend on the flush.
		errs = append(errs, r.flushErr)
	}
	failed := false
	for _, scope := range slices.Sorted(maps.Keys(r.accepted)) {
		err := r.applyScope(ctx, scope)
		failed = failed || err != nil && !errors.Is(err, plan.ErrRefused)
		errs = append(errs, err)
	}
	if err := r.saveAccepted(ctx); err != nil {
		return errors.Join(append(errs, fmt.Errorf("record the retention settings: %w", err))...)
	}
	errs = append(errs, r.recordPasses(ctx), r.expireBySize(ctx, failed), r.reportPending())
	r.state.Changes, r.state.Hidden = r.pending, r.hidden()
	r.manager.lastState = r.state
	return errors.Join(append(errs, r.manager.saveState(ctx, r.state))...)
}

// applyScope applies the pending change of a scope if it is due, and expires a tenant's samples by age.
func (r *retentionRun) applyScope(ctx context.Context, scope series.Tenant) error {
	c, isPending := r.pending[scope]
	if isPending && r.isDue(scope, c) {
		if err := r.expireByAge(ctx, scope, c.To.Periods, r.guardFor(scope, c)); err != nil {
			return err
		}
		r.accepted[scope] = c.To
		delete(r.pending, scope)
		return nil
	}
	if isPending && r.limitIsUrgent(c) {
		r.log.Warn("the new size limit of "+scopeName(scope)+" applies without waiting, because the disk is nearly full", "change", c.ID)
		c.From.Size = c.To.Size
		r.accepted[scope], r.pending[scope] = c.From, c
		if c.From.equal(c.To) {
			delete(r.pending, scope)
		}
	}
	if isPending && c.pausesExpiry() {
		return nil
	}
	return r.expireByAge(ctx, scope, r.accepted[scope].Periods, r.clockGuard(scope))
}

// guardFor returns the guard for the run that applies a change. New periods have waited or been confirmed, so they may expire any
// share, unless the old ones show that the clock has jumped. After a pause, those have a backlog and show nothing.
func (r *retentionRun) guardFor(t series.Tenant, c change) plan.Guard {
	if t == WholeStore || c.From.Periods.String() == c.To.Periods.String() {
		return r.clockGuard(t)
	}
	old := c.From.Periods.policy(c.To.Rules).Expiry(r.catalog.Snapshot(), t, r.now, r.clockGuard(t))
	if old.Refused != nil && !c.pausesExpiry() {
		return r.clockGuard(t)
	}
	return noGuard
}

func (r *retentionRun) expireByAge(ctx context.Context, t series.Tenant, list periods, guard plan.Guard) error {
	if t == WholeStore {
		return nil
	}
	policy := list.policy(r.configured.of(t).Rules)
	var blocked error
	// Longer periods move their cutoffs back even while the clock waits, or compaction would remove what they now retain.
	// If this run has advanced the recorded time, samples expire up to that.
	waits := r.clockWaits() && r.clock.Time == r.clockBefore.Time && list.String() == r.previous.of(t).Periods.String()
	err := r.manager.applyExpiry(ctx, t, list.String(), func(s *manifest.Snapshot) plan.Expiry {
		if waits {
			blocked = policy.Expiry(s, t, r.now, guard).Refused
			return plan.Expiry{}
		}
		e := policy.Expiry(s, t, r.trustedTime(), guard)
		blocked = e.Refused
		return e
	})
	if err == nil && blocked != nil {
		r.manager.opts.Refused.Inc()
		return r.withAdvice(blocked)
	}
	r.passed[t] = err == nil
	return err
}

// saveAccepted records r.accepted.
func (r *retentionRun) saveAccepted(ctx context.Context) error {
	if r.RetentionTemporary {
		return nil
	}
	// The default periods apply to the tenants that are not in r.accepted. After a failed flush, those may have samples.
	next := newAllSettings(r.configured.Default)
	next.StateIsCurrent, next.Configuration = true, r.retentionKey
	next.Protected = r.protected
	if r.flushErr != nil {
		next.Default = r.previous.Default
	}
	for scope, s := range r.accepted {
		next.add(scope, s, r.previous.allSettings, r.now)
	}
	if err := r.manager.saveAccepted(ctx, r.previous, next); err != nil {
		return err
	}
	if r.approval.ID != "" { // It may have ended a protection.
		r.manager.opts.WakeCompaction()
	}
	for _, scope := range slices.Sorted(maps.Keys(r.accepted)) {
		if from, to := r.previous.of(scope), r.accepted[scope]; !from.equal(to) {
			r.log.Info("retention changed", "tenant", scope, "from", from.String(), "to", to.String())
			r.manager.opts.WakeCompaction()
		}
	}
	return nil
}

const expiryAttempts = 5

// applyExpiry plans again if it loses a race with compaction, because a size limit would otherwise expire other data instead.
func (m *Manager) applyExpiry(ctx context.Context, t series.Tenant, setting string, expiry func(*manifest.Snapshot) plan.Expiry) (err error) {
	for range expiryAttempts {
		err = m.commitExpiry(ctx, t, expiry(m.opts.Catalog.Snapshot()), setting)
		if !m.lost(err) {
			return err
		}
		if err := m.opts.Catalog.Refresh(ctx); err != nil {
			return fmt.Errorf("apply retention for tenant %s: %w", t, err)
		}
	}
	return err
}

// commitExpiry commits and logs what a setting expires.
func (m *Manager) commitExpiry(ctx context.Context, t series.Tenant, e plan.Expiry, setting string) error {
	log := m.opts.Log.With("tenant", t, "retention", setting)
	for _, edit := range e.Edits() {
		if _, err := m.opts.Catalog.Commit(ctx, edit); err != nil {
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
			m.metrics.expired(files)
			e.Remove = e.Remove[len(files):]
		}
	}
	return nil
}
