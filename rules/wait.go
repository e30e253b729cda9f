package rules

import (
	"context"
	"slices"
	"time"
)

// timeline decides which slots of a group are evaluated live, and when. It is part of the checkpoint, so it does not
// matter which node or process runs the group. A slot goes through these states:
//
//	future   -> held      it is due, and a runner sees that within the tolerance
//	future   -> skipped   no runner does, which is an outage; the last slot of an outage is held instead
//	held     -> released  its samples have arrived, or it has been held for MaxWait, not counting outages
//	held     -> skipped   outages add up to more than MaxWait (also for a released slot)
//	released -> done      the live lane evaluates it, in order, and sends notifications
//	released -> skipped   for one rule, if it fails or is so slow that Oldest passes its next slot
//
// Skipped slots are left to the history lane, which never changes an alert.
type timeline struct {
	Seen    time.Time     `json:"seen"`              // Slots up to this time have left the future state.
	Oldest  time.Time     `json:"oldest"`            // A rule whose next slot is older continues at the latest released one.
	Spent   time.Duration `json:"spent,omitempty"`   // The time that rules have had to catch up since Oldest was set.
	Outages []outage      `json:"outages,omitempty"` // Ascending. Copies share the elements, so they are never changed.
}

// outage is a period in which no node ran a group.
type outage struct {
	From time.Time `json:"from,omitzero"` // Its first slot. Zero if all earlier slots are skipped too.
	To   time.Time `json:"to"`
}

func timelineAt(t time.Time) timeline { return timeline{Seen: t, Oldest: t} }

// see notes that the group is running, and returns for how long it has been since the previous call.
func (l *timeline) see(now time.Time, sc schedule, s *Settings) time.Duration {
	elapsed, missed := now.Sub(l.Seen), sc.after(l.Seen)
	if l.Seen = now; elapsed < -time.Minute { // The clock was set back.
		*l = timelineAt(now)
	}
	if now.Sub(missed) <= max(s.tolerance(), pausedAfter) {
		return max(elapsed, 0)
	}
	l.Outages = append(slices.Clip(l.Outages), outage{missed, now})
	var total time.Duration
	for _, o := range l.Outages {
		if !o.From.IsZero() {
			total += o.To.Sub(o.From)
		}
	}
	if total > s.MaxWait {
		*l = timeline{Seen: now, Oldest: sc.atOrBefore(now), Outages: []outage{{To: now}}}
	}
	return 0
}

// release returns the time up to which slots are released, given the time up to which their samples have arrived.
func (l *timeline) release(arrived time.Time, elapsed time.Duration, s *Settings) time.Time {
	until := l.Seen.Add(-s.MaxWait)
	for _, o := range slices.Backward(l.Outages) {
		if until.Before(o.To) {
			until = o.From.Add(until.Sub(o.To))
		}
	}
	if arrived.After(until) {
		until = arrived
	}
	// Many slots can be released at once. Oldest stays until a rule that needs half an interval per slot has caught up.
	l.Spent += elapsed
	if due := until.Add(-s.tolerance()).Sub(l.Oldest); due <= 2*l.Spent {
		l.Oldest, l.Spent = l.Oldest.Add(max(due, 0)), 0
	}
	for len(l.Outages) > 0 && l.Outages[0].To.Before(l.Oldest) {
		l.Outages = l.Outages[1:]
	}
	return until
}

// horizon is the timeline of a group at one moment.
type horizon struct {
	*Settings
	timeline
	schedule schedule
	now      time.Time
	arrived  time.Time // The latest slot whose samples have all arrived, or zero.
	present  time.Time // The latest released slot, or zero.
}

// skipping returns the outage that skips a slot, or nil.
func (h horizon) skipping(slot time.Time) *outage {
	for i, o := range h.Outages {
		if !slot.Before(o.From) && slot.Before(h.schedule.atOrBefore(o.To)) {
			return &h.Outages[i]
		}
	}
	return nil
}

// next returns the first slot after last that no outage skips.
func (h horizon) next(last time.Time) time.Time {
	slot := h.schedule.after(last)
	if o := h.skipping(slot); o != nil {
		return h.schedule.atOrBefore(o.To)
	}
	return slot
}

// horizon advances the timeline to the current time.
func (r *runner) horizon() horizon {
	r.state.Lock()
	defer r.state.Unlock()
	sc := r.schedule
	h := horizon{Settings: r.settings.Load(), schedule: sc, now: time.Now()}
	elapsed := r.timeline.see(h.now.Round(0), sc, h.Settings)
	if h.timeline = r.timeline; h.MaxWait > 0 && r.senders.reconnecting(h.now, r.created, sc.offset) {
		return h
	}
	delay, _ := r.senders.slowest(r.group.Tenant, h.Settings, h.now)
	if sc.offset == 0 && delay <= h.QueryOffset+h.tolerance() { // The group does not want to wait for samples in transit.
		delay = 0
	}
	arrived := h.Seen.Add(-max(delay-sc.offset, 0))
	h.arrived, h.present = sc.atOrBefore(arrived), sc.atOrBefore(r.timeline.release(arrived, elapsed, h.Settings))
	h.timeline = r.timeline
	if o := h.skipping(h.present); o != nil {
		if h.present = o.From; !o.From.IsZero() {
			h.present = sc.atOrBefore(o.From.Add(-1))
		}
	}
	if h.present.After(h.arrived) {
		r.warn("evaluating rules although a sender has not caught up within rules.max_wait", "delay", delay.Round(time.Second))
	}
	return h
}

// watchSlots sees every slot on time, even if both lanes are busy, and saves the fact that it is held.
func (r *runner) watchSlots(ctx context.Context) {
	for ctx.Err() == nil {
		h := r.horizon()
		if slot := r.schedule.atOrBefore(h.now); slot.After(h.present) && slot.After(r.created) {
			r.publish(ctx)
		}
		sleep(ctx, min(time.Until(r.schedule.after(h.now)), time.Minute)) // The clock may change.
	}
}
