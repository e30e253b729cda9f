package retention

import (
	"context"
	"fmt"
	"slices"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file decides for which tenants the guard is on. The guard refuses a run that would expire more than max_share of a tenant's data.
// That is also what ordinary ageing does to a tenant that wrote in bursts, so the guard applies only while the clock is in doubt.
//
//	State   Expiry by age   Event                                                    Next state
//	off     runs            a jump                                                   on
//	                        the record is missing, or version 0.9.0 has written it   on
//	                        an offline command moves the recorded time               on
//	on      is checked      the leader's run passes the guard                        off
//	                        a run is refused                                         held
//	held    is refused      the leader's run passes, as after a corrected clock      off
//	                        the hold, or the wait of clock.go, is confirmed          off, for all tenants
//
// "Held" is not stored: it is "on" with too much to expire. A jump is a step from the recorded time of more than jumpFor.
//
// A jump cannot be missed. Until the recorded time moves, every node sees the step for itself, and the write that moves the time also
// lists the tenants. They leave the list only after their expiry has been committed, so a crash or a failed write leaves the guard on.
// Version 0.9.0 ignores the list and drops it when it moves the time, which turns the guard on for all tenants.

// guardRecord lists the tenants whose guard is on.
type guardRecord struct {
	Tenants []series.Tenant `json:"tenants,omitempty"` // Sorted.
	Since   int64           `json:"since,omitempty"`   // The time after the last jump, in milliseconds.
}

func (g *guardRecord) lists(t series.Tenant) bool {
	_, found := slices.BinarySearch(g.Tenants, t)
	return found
}

// id names the holds for a confirmation. They share it, because it confirms the clock. Each jump changes it, so that
// it never confirms a clock that nobody has seen.
func (g *guardRecord) id() string { return shortHash(fmt.Sprint("clock hold ", g.Since)) }

// without returns the record after some tenants have passed the guard.
func (g *guardRecord) without(passed map[series.Tenant]bool) *guardRecord {
	left := slices.DeleteFunc(slices.Clone(g.Tenants), func(t series.Tenant) bool { return passed[t] })
	if len(left) == 0 {
		return &guardRecord{}
	}
	return &guardRecord{Tenants: left, Since: g.Since}
}

// jumps has the largest step of the clock that is not a jump, for each tenant that has files.
type jumps map[series.Tenant]time.Duration

func (t *tunable) jumpsOf(s *manifest.Snapshot, accepted *allSettings) jumps {
	all := jumps{}
	for _, tenant := range s.Tenants() {
		all[tenant] = t.jumpFor(accepted.of(tenant).Periods)
	}
	return all
}

// minJump keeps the pause between runs from counting as a jump. At one run, the recorded time can be half a jump old, but no more
// than an hour. The next run comes an interval after that one has ended.
func (t *tunable) minJump() time.Duration {
	return t.Interval + 2*min(t.Interval, recordClockEvery)
}

// jumpFor returns a day, or max_share of the shortest period if that is less, but at least minJump.
func (t *tunable) jumpFor(list periods) time.Duration {
	step := float64(maxClockLead)
	for _, p := range list {
		if p.Keep > 0 {
			step = min(step, t.MaxExpireShare*float64(p.Keep))
		}
	}
	return max(time.Duration(step), t.minJump())
}

// recordEvery returns how old the recorded time may get. Under a very short period, an hour would look like a jump.
func (all jumps) recordEvery() time.Duration {
	every := recordClockEvery
	for _, step := range all {
		every = min(every, step/2)
	}
	return every
}

// guards reports whether a tenant's guard is on, on a node whose clock shows now.
func (c clockRecord) guards(t series.Tenant, now time.Time, all jumps) bool {
	step, hadFiles := all[t]
	hasJumped := c.isAhead(now) || hadFiles && now.Sub(time.UnixMilli(c.Time)) > step
	return c.Guard == nil || c.Guard.lists(t) || hasJumped
}

// isJump reports whether the step to now is a jump for any tenant.
func (c clockRecord) isJump(now time.Time, all jumps) bool {
	shortest := c.maxLead()
	for _, step := range all {
		shortest = min(shortest, step)
	}
	return now.Sub(time.UnixMilli(c.Time)) > shortest
}

// movedTo returns the record with a new time, and with the guard on for the tenants for which that is a jump.
func (c clockRecord) movedTo(now time.Time, all jumps) clockRecord {
	guard := &guardRecord{}
	for t := range all {
		if c.guards(t, now, all) {
			guard.Tenants, guard.Since = append(guard.Tenants, t), now.UnixMilli()
		}
	}
	slices.Sort(guard.Tenants)
	if guard.Since != 0 && c.mayHold() && !c.isJump(now, all) {
		guard.Since = c.Guard.Since // The ID stays valid.
	}
	from, to := c.setBack(now)
	return clockRecord{Time: now.UnixMilli(), SetBackFrom: from, SetBackTo: to, Pause: c.Pause, Guard: guard}
}

// mayHold reports whether the record lists any tenant.
func (c clockRecord) mayHold() bool { return c.Guard != nil && len(c.Guard.Tenants) > 0 }

// noGuard lets a run expire any share.
var noGuard = plan.Guard{Share: 1}

func (t *tunable) guard() plan.Guard { return plan.Guard{Share: t.MaxExpireShare, Files: t.MinFiles} }

// clockGuard returns the guard for a tenant's unchanged periods.
func (r *retentionRun) clockGuard(t series.Tenant) plan.Guard {
	if r.clock.guards(t, r.now, r.jumps) {
		return r.guard()
	}
	return noGuard
}

// recordPasses turns the guard off for the tenants that have passed it. A follower's clock and a temporary run's settings are not
// those that expire the data afterwards, so their passes prove nothing.
func (r *retentionRun) recordPasses(ctx context.Context) error {
	if !r.leads || r.RetentionTemporary || r.clockWaits() || !r.clock.mayHold() {
		return nil
	}
	_, err := r.manager.updateClock(ctx, r.now, func(c clockRecord) clockRecord {
		if c.equal(r.clock) { // Otherwise another node may have recorded a later jump.
			c.Guard = c.Guard.without(r.passed)
		}
		return c
	})
	return err
}

// withAdvice adds to the guard's refusal how to end the hold.
func (r *retentionRun) withAdvice(refusal error) error {
	advice := `see "herringbone retention status" on the node that runs retention`
	if id := r.clock.confirmationID(r.now, r.jumps); id != "" {
		advice = `run "herringbone retention confirm ` + id + `"`
	}
	return fmt.Errorf("%w. Check the clock. If it is right, %s", refusal, advice)
}

// holdRecords shows the holds as pending changes, which the clients of earlier releases can display and confirm. During the wait,
// they are the holds that would follow it, because its confirmation ends them too.
func (m *Manager) holdRecords(s *manifest.Snapshot, state retentionState, clock clockRecord, now time.Time) (all []ChangeRecord) {
	var (
		tenants  []series.Tenant
		id, from string
	)
	switch {
	case clock.isAhead(now):
		tenants, id, from = slices.Sorted(slices.Values(s.Tenants())), clock.id(now), "clock at "+formatMillis(clock.Time)
	case clock.mayHold():
		tenants, id, from = clock.Guard.Tenants, clock.Guard.id(), "expiry held since "+formatMillis(clock.Guard.Since)
	}
	if clock.isBehind(now) {
		id = clock.id(now) // See confirmationID.
	}
	inForce, guard := m.inForce(), m.tuned().guard()
	for _, t := range tenants {
		e := inForce.of(t).expiry(s, t, now, guard)
		if e.Refused == nil || state.Changes[t].pausesExpiry() {
			continue
		}
		r := changeRecordOf(t, change{ID: id, State: stateHeld, Bytes: e.Bytes, Share: e.Share})
		r.ExpiryHeld, r.From = true, from
		r.To = fmt.Sprintf("retention %s by the clock at %s", inForce.of(t).Periods.asConfigured(), formatMillis(now.UnixMilli()))
		all = append(all, r)
	}
	return all
}
