package runner

import (
	"context"
	"time"

	"herringbone/internal/work"
	"herringbone/rules/spec"
)

// timeline decides which slots of a group are evaluated live, and when. It is saved with the group's state, so it does
// not matter which node or process runs the group. A slot goes through these states:
//
//	future   -> released  it is due, and the tenant is not waiting for a sender that is behind it (see package senders)
//	future   -> held      it is due during such a wait
//	held     -> released  its samples have arrived, or the wait has ended
//	released -> done      the live lane evaluates it, in order; silently during a wait, or if a later slot was held
//	released -> skipped   for one rule, if it fails or is so slow that Oldest passes its next slot
//	any      -> skipped   no runner sees a slot within the tolerance, which is a stall; only its last slot remains
//
// Skipped slots are left to the catch-up lane, which never changes an alert.
//
// A stall is not the same as an outage. An outage (see package senders) concerns the samples: no node has accepted them, so
// senders have a backlog, and rules wait. A stall concerns one group: no node has run it, so its slots are too old to
// alert on. A brief outage causes no stall, and a slow takeover is a stall without an outage.
type timeline struct {
	Seen    time.Time     `json:"seen"`             // Slots up to this time have left the future state.
	Resumed time.Time     `json:"resumed,omitzero"` // The last slot of the latest stall.
	Held    time.Time     `json:"held,omitzero"`    // The latest slot that was held.
	Oldest  time.Time     `json:"oldest"`           // A rule whose next slot is older continues at the latest released one.
	Spent   time.Duration `json:"spent,omitempty"`  // The time that rules have had to catch up since Oldest was set.
}

func timelineAt(t time.Time) timeline { return timeline{Seen: t, Oldest: t} }

// see notes that the group is running, and returns for how long it has been since the previous call.
func (l *timeline) see(now time.Time, sc spec.Schedule, s *spec.Settings) time.Duration {
	elapsed, unseen := now.Sub(l.Seen), sc.After(l.Seen)
	switch {
	case elapsed < -time.Minute: // The clock was set back.
		*l = timelineAt(now)
		return 0
	case now.Sub(unseen) > s.MinStall():
		last := sc.AtOrBefore(now)
		*l = timeline{Seen: now, Resumed: last, Oldest: last}
		return 0
	}
	l.Seen = now
	return max(elapsed, 0)
}

// release notes that the slots up to a time are released. That can be many at once, so Oldest stays until a rule that
// needs half an interval per slot has caught up.
func (l *timeline) release(until time.Time, elapsed time.Duration, s *spec.Settings) {
	l.Spent += elapsed
	if due := until.Add(-s.Tolerance()).Sub(l.Oldest); due <= 2*l.Spent {
		l.Oldest, l.Spent = l.Oldest.Add(max(due, 0)), 0
	}
}

// horizon is the timeline of a group at one moment.
type horizon struct {
	*spec.Settings
	timeline
	schedule spec.Schedule
	now      time.Time
	arrived  time.Time // The latest slot that does not have to wait for samples, or zero.
	present  time.Time // The same, but zero if a stall has skipped that slot.
	waiting  bool      // The tenant is waiting for a sender, even if no slot of this group is held.
}

// next returns the first slot after last that no stall skips.
func (h horizon) next(last time.Time) time.Time {
	return h.schedule.After(later(last, h.Resumed.Add(-1)))
}

// horizon advances the timeline to the current time.
func (r *Runner) horizon() horizon {
	r.state.Lock()
	defer r.state.Unlock()
	sc, l := r.schedule, &r.timeline
	h := horizon{Settings: r.host.Settings(), schedule: sc, now: time.Now()}
	elapsed := l.see(h.now.Round(0), sc, h.Settings)
	reconnecting := h.MaxWait > 0 && r.env.Senders.Reconnecting(h.now, r.created, sc.Offset, h.Settings)
	delay, _ := r.env.Senders.Slowest(r.group.Tenant, h.Settings, h.now)
	h.waiting = reconnecting || delay > 0
	if !reconnecting {
		if sc.Offset == 0 && delay <= h.QueryOffset+h.Tolerance() { // The group does not want to wait for samples in transit.
			delay = 0
		}
		until := l.Seen.Add(-max(delay-sc.Offset, 0))
		l.release(until, elapsed, h.Settings)
		h.arrived = sc.AtOrBefore(until)
	}
	if !h.arrived.Before(l.Resumed) {
		h.present = h.arrived
	}
	if due := sc.AtOrBefore(l.Seen); due.After(h.present) {
		l.Held = due
	}
	h.timeline = *l
	return h
}

// watchSlots sees every slot on time, even if all lanes are busy, and saves the fact that it is held.
func (r *Runner) watchSlots(ctx context.Context) {
	for ctx.Err() == nil {
		r.countStuckSlots()
		h := r.horizon()
		if slot := r.schedule.AtOrBefore(h.now); slot.After(h.present) && slot.After(r.created) {
			r.Publish(ctx)
		}
		_ = work.Sleep(ctx, min(time.Until(r.schedule.After(h.now)), time.Minute)) // The clock may change.
	}
}
