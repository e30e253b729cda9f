package retention

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file turns size limits into cutoff times. It counts the bytes that the catalog lists, and never predicts what compaction
// will free. It waits for the jobs that free space instead, as long as there is room to wait.

// Percentages of a size limit. The first four are compared with the unexpired bytes of the live files.
const (
	// Above fullPercent, samples that are older than the retained ones are rejected, and expired rows are removed sooner.
	fullPercent = 75
	// Above retainedPercent, the jobs that free space are due at once. When there are none, the oldest samples expire.
	retainedPercent = 80
	// Above importPercent, including garbage, imports wait.
	importPercent = 85
	// Above forcedPercent, the oldest samples expire although such jobs are due.
	forcedPercent = 90
	// marginPercent is allowed for expired rows in live files, and again for garbage.
	marginPercent = 5
	// unitPercent is the largest unit of time that merges create.
	unitPercent = 10
)

func percentOf(bytes, percent int64) int64 { return bytes/100*percent + bytes%100*percent/100 }

// expireBySize applies the tenants' limits, and then the store's limit to what is left. After any failure to expire samples, no
// further cutoff advances, because other samples would go in their place.
func (r *retentionRun) expireBySize(ctx context.Context, failed bool) error {
	r.updateLimits()
	r.heldBack = map[series.Tenant]int64{}
	var errs []error
	for _, scope := range slices.Backward(slices.Sorted(maps.Keys(r.state.Limits))) { // WholeStore is last.
		if failed || scope == WholeStore && len(errs) > 0 {
			errs = append(errs, fmt.Errorf("the size limit of %s waits for the next run", scopeName(scope)))
		} else if err := r.applyLimit(ctx, scope); err != nil {
			errs = append(errs, fmt.Errorf("apply the size limit of %s: %w", scopeName(scope), err))
		}
	}
	for _, t := range r.catalog.Snapshot().Tenants() { // This ends the tombstones of removed limits.
		errs = append(errs, r.expireUpTo(ctx, t, noCutoff, "an earlier size limit"))
	}
	_, err := r.manager.measureQuotas(ctx, r.catalog.Snapshot(), r.acceptedSizes()) // For the status.
	return errors.Join(append(errs, err)...)
}

func (r *retentionRun) acceptedSizes() map[series.Tenant]int64 {
	sizes := map[series.Tenant]int64{}
	for scope, s := range r.accepted {
		if s.Size > 0 {
			sizes[scope] = s.Size
		}
	}
	return sizes
}

// upgradeGrace is the length of the wait of limitState.WaitUntil. Neither RetentionDelay nor Approval.EndWaits shortens it. Scripts
// use those to apply their own changes, and do not expect this loss.
const upgradeGrace = 24 * time.Hour

// updateLimits gives r.state an entry for each accepted limit.
func (r *retentionRun) updateLimits() {
	limits := map[series.Tenant]limitState{}
	for scope, bytes := range r.acceptedSizes() {
		l, known := r.state.Limits[scope]
		if !known {
			l.Cutoff = noCutoff
		}
		acceptedEarlier := !known && r.previous.Sizes[scope] > 0 && bytes >= r.previous.Sizes[scope]
		began := l.WaitUntil - upgradeGrace.Milliseconds()
		if acceptedEarlier || l.WaitUntil != 0 && r.waitStart(began) != began {
			l.WaitUntil = r.now.Add(upgradeGrace).UnixMilli()
		}
		if l.WaitUntil != 0 && r.firstCutoffIsDue(scope, l, bytes) {
			l.WaitUntil = 0
		}
		if acceptedEarlier && l.WaitUntil != 0 {
			r.log.Warn("the files of "+scopeName(scope)+" exceed 80% of its size limit; raise the limit before it applies to keep the oldest data",
				"limit", human.Bytes(bytes), "applies_at", time.UnixMilli(l.WaitUntil).UTC())
		}
		l.Bytes = bytes
		limits[scope] = l
	}
	r.state.Limits = limits
}

// firstCutoffIsDue reports whether the wait of limitState.WaitUntil ends. bytes is the limit that is accepted now.
func (r *retentionRun) firstCutoffIsDue(scope series.Tenant, l limitState, bytes int64) bool {
	waitIsOver := r.now.UnixMilli() >= l.WaitUntil && r.mayEndWait(scope)
	approved := r.approval.all || bytes < l.Bytes // A lower limit has had its own wait.
	fits := r.dataOf(scope).extents.retained() <= percentOf(bytes, retainedPercent)
	return waitIsOver || approved || fits || r.manager.diskIsNearlyFull(bytes)
}

// applyLimit advances the cutoff of a limit, and expires the samples up to it.
//
// The history stays contiguous, because a recorded cutoff both rejects older writes and expires those that were already on their
// way. It is recorded before anything expires, and forgotten once the scope has room for older samples again.
func (r *retentionRun) applyLimit(ctx context.Context, scope series.Tenant) error {
	l, data := r.state.Limits[scope], r.dataOf(scope)
	if data.extents.retained() <= percentOf(l.Bytes, fullPercent) {
		r.state.Limits[scope] = limitState{Bytes: l.Bytes, Cutoff: noCutoff, WaitUntil: l.WaitUntil}
		return nil
	}
	if l.WaitUntil != 0 {
		return nil
	}
	cutoff, err := r.nextCutoff(ctx, scope, l, data)
	if err != nil {
		return err
	}
	if cutoff > l.Cutoff && cutoff >= data.extents.oldest() {
		l.Cutoff, l.MovedAt = cutoff, r.now.UnixMilli()
		r.state.Limits[scope] = l
		if err := r.manager.saveState(ctx, r.state); err != nil {
			return err
		}
	}
	var errs []error
	for _, t := range tenantsOf(r.catalog.Snapshot(), scope) {
		errs = append(errs, r.expireUpTo(ctx, t, l.Cutoff, human.Bytes(l.Bytes)+" for "+scopeName(scope)))
	}
	return errors.Join(errs...)
}

// nextCutoff returns the time up to which a limit may expire samples now.
func (r *retentionRun) nextCutoff(ctx context.Context, scope series.Tenant, l limitState, data storedData) (int64, error) {
	counted := data.withoutExcess(r.heldBack)
	estimate := counted.sizeCutoff(l.Bytes, retainedPercent)
	if estimate <= l.Cutoff {
		return l.Cutoff, nil
	}
	due, err := r.spaceIsDue(ctx, scope)
	if err != nil {
		return 0, err
	}
	if due {
		estimate = counted.sizeCutoff(l.Bytes, forcedPercent)
	}
	cutoff, waitsFor := data.cautiousCutoff(estimate)
	if waitsFor != nil {
		r.heldBack[scope] = estimate
		r.log.Warn("the size limit of "+scopeName(scope)+" waits for compaction to rewrite a file; if this persists, check that the file is not quarantined and the disk has room for a copy",
			"file", waitsFor.Name, "size", human.Bytes(waitsFor.Size))
	}
	if due || waitsFor != nil {
		r.manager.opts.WakeCompaction()
	}
	return cutoff, nil
}

func (r *retentionRun) expireUpTo(ctx context.Context, t series.Tenant, cutoff int64, setting string) error {
	return r.manager.applyExpiry(ctx, t, setting, func(s *manifest.Snapshot) plan.Expiry { return r.policy.SizeExpiry(s, t, cutoff, r.now) })
}

// spaceIsDue reports whether a job is due that frees space in a scope, on any node, or a pending change or the clock holds one up.
// It reads no object.
func (r *retentionRun) spaceIsDue(ctx context.Context, scope series.Tenant) (bool, error) {
	for t, c := range r.pending {
		if (scope == WholeStore || scope == t) && (c.pausesExpiry() || c.pausesDrops()) {
			return true, nil
		}
	}
	if r.holdsData(scope) {
		return true, nil
	}
	s := r.catalog.Snapshot()
	constraints, err := r.manager.Constraints(ctx, s, r.now)
	if err != nil {
		return false, err
	}
	constraints.measure = nil // Measuring frees nothing, and cautiousCutoff waits for it.
	return r.manager.opts.FreesSpace(ctx, s, tenantsOf(s, scope), constraints, r.now)
}
