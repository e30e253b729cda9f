package retention

import (
	"math"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file decides whose work by age is held because the clock may be wrong. That work is expiry by age, the dropping of raw samples
// and finer aggregates, and the end of a wait. It is held for all tenants while the clock is ahead (see clock.go), and afterwards for
// each tenant whose expiry the guard blocks (see clockguard.go). Every node works that out for itself, so no job depends on an earlier
// retention run.
//
// Drops are not held while a size limit needs space. The limit would expire whole days instead, which loses more than a wrong clock does.

// expiry returns what the periods of a tenant would expire now.
func (s settings) expiry(snapshot *manifest.Snapshot, t series.Tenant, now time.Time, guard plan.Guard) plan.Expiry {
	return s.Periods.policy(s.Rules).Expiry(snapshot, t, now, guard)
}

// reachesData reports whether a file of a tenant is old enough for a period, or for a rule that would drop its rows.
func (s settings) reachesData(snapshot *manifest.Snapshot, t series.Tenant, now time.Time) bool {
	for _, r := range s.Rules {
		for _, kind := range snapshot.Kinds(t) {
			drops := kind == manifest.Samples && !r.KeepSamples || plan.Supersede([]*plan.Rule{&r}, kind)
			if drops && len(snapshot.Files(t, kind, math.MinInt64, now.UnixMilli()-r.After, r.Matchers...)) > 0 {
				return true
			}
		}
	}
	return slices.ContainsFunc(s.Periods.policy(s.Rules).Horizons(t, now), func(h plan.Horizon) bool { return h.MayHide(snapshot, t) })
}

func (r *retentionRun) clockWaits() bool { return r.clock.isAhead(r.now) }

// trustedTime is the recorded time while the clock is ahead.
func (r *retentionRun) trustedTime() time.Time { return r.clock.trustedTime(r.now) }

// holdsData reports whether a scope has data that would expire or be dropped if the clock were trusted.
func (r *retentionRun) holdsData(scope series.Tenant) bool {
	s := r.catalog.Snapshot()
	return slices.ContainsFunc(tenantsOf(s, scope), func(t series.Tenant) bool {
		if r.clockWaits() {
			return r.accepted[t].reachesData(s, t, r.now)
		}
		isPaused := r.pending[t].pausesExpiry() // Its backlog says nothing about the clock.
		return !isPaused && r.accepted[t].expiry(s, t, r.now, r.clockGuard(t)).Refused != nil
	})
}

// mayEndWait reports whether a deadline of a scope counts.
func (r *retentionRun) mayEndWait(scope series.Tenant) bool {
	return !r.clockWaits() && !r.holdsData(scope)
}

// isDue reports whether this run applies a pending change.
func (r *retentionRun) isDue(scope series.Tenant, c change) bool {
	if r.approval.confirms(c) {
		return !r.clockWaits()
	}
	return c.applies(r.now, r.approval) && r.mayEndWait(scope)
}

// rewound returns the start of a wait, or now if it began on a clock that has since been corrected. A smaller step back changes
// nothing, because undoing that step would end the wait without being noticed as a jump.
func (c clockRecord) rewound(since int64, now time.Time) int64 {
	if time.UnixMilli(since).Sub(now) > c.maxLead() {
		return now.UnixMilli()
	}
	return since
}

// waitStart returns the start of a wait, or now if the clock has jumped since. A jump ahead may be the correction of a clock that
// was behind, so the time that it skips does not count.
//
// Only the leader moves a start back, because it also moves the record back. A follower that is behind would end the wait unnoticed.
func (r *retentionRun) waitStart(since int64) int64 {
	if r.clockBefore.isAhead(r.now) && !r.clockBefore.isAhead(time.UnixMilli(since)) {
		return r.now.UnixMilli()
	}
	if !r.leads {
		return since
	}
	return r.clock.rewound(since, r.now)
}

// clockHoldsWork reports whether this node's clock is ahead, and there is work that waits because of that.
func (m *Manager) clockHoldsWork(s *manifest.Snapshot, state retentionState, now time.Time) bool {
	if !m.clock.load().isAhead(now) {
		return false
	}
	for _, c := range state.Changes {
		if c.State == stateWaiting {
			return true
		}
	}
	for _, l := range state.Limits {
		if l.WaitUntil != 0 {
			return true
		}
	}
	inForce := m.inForce()
	return slices.ContainsFunc(s.Tenants(), func(t series.Tenant) bool { return inForce.of(t).reachesData(s, t, now) })
}

// changeRecord shows the wait as a pending change of the store, which the clients of earlier releases can display and confirm.
func (c clockRecord) changeRecord(now time.Time) ChangeRecord {
	wait := change{ID: c.id(now), State: stateHeld}
	if deadline, found := c.deadline(now); found {
		wait.State, wait.Deadline = stateWaiting, deadline.UnixMilli()
	}
	r := changeRecordOf(WholeStore, wait)
	r.Clock, r.ClockBehind = true, !c.isAhead(now)
	r.From, r.To = "clock at "+formatMillis(c.comparedTime(now).UnixMilli()), "clock at "+formatMillis(now.UnixMilli())
	return r
}
