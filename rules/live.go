package rules

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql"
	promrules "github.com/prometheus/prometheus/rules"
)

// horizon says which slots of a group the tenant's senders allow to be evaluated.
type horizon struct {
	*Settings
	now     time.Time
	arrived time.Time // The latest slot whose samples have all arrived.
	present time.Time // The slot for live evaluation. Zero while the group waits for the backlog of an outage.
	recent  time.Time // Slots since this time are evaluated live and in order.
}

// heldSlots are slots that a running node has held back for a sender. Unlike those of an outage, they are not skipped.
type heldSlots struct {
	from    time.Time
	expires time.Time // Rules that have not caught up by then skip to the present after all.
}

func (r *runner) horizon() horizon {
	sc, h := r.schedule, horizon{Settings: r.settings.Load(), now: time.Now()}
	known := h.MaxWait == 0 || !r.senders.reconnecting(h.now, r.created, sc.offset)
	delay, _ := r.senders.slowest(r.group.Tenant, h.Settings, h.now)
	if sc.offset == 0 && delay <= h.QueryOffset+h.tolerance() { // The group does not want to wait for samples in transit.
		delay = 0
	}
	behind := max(delay-sc.offset, 0)
	if h.recent = h.now.Add(-h.tolerance()); known {
		h.arrived = sc.atOrBefore(h.now.Add(-behind))
	}
	r.state.Lock()
	defer r.state.Unlock()
	switch {
	case known && behind <= min(h.tolerance(), h.MaxWait):
		h.present, r.waiting = h.arrived, time.Time{}
	case known && h.now.Add(-behind).UnixMilli() >= r.senders.resumed.Load():
		if h.now.After(r.held.expires) {
			r.held.from = h.arrived
		}
		h.present, r.held.expires = sc.atOrBefore(h.now.Add(-min(behind, h.MaxWait))), h.now.Add(h.MaxWait)
	case r.waiting.IsZero():
		r.waiting, r.held = h.now, heldSlots{}
	case h.now.Sub(r.waiting) >= h.MaxWait:
		h.present = sc.atOrBefore(h.now.Add(-min(behind, h.MaxWait)))
		h.recent = h.present.Add(-h.tolerance())
	}
	if h.now.Before(r.held.expires) {
		h.recent = h.recent.Add(-min(h.now.Sub(r.held.from), h.MaxWait))
	}
	if h.present.After(h.arrived) {
		r.warn("evaluating rules although a sender has not caught up within rules.max_wait", "delay", delay.Round(time.Second))
	}
	return h
}

// runLive keeps every rule at the present. It is the only lane that changes alerts or sends notifications.
func (r *runner) runLive(ctx context.Context) {
	sc := r.schedule
	l := &lane{capacity: r.liveCapacity, due: r.dueLive, plan: r.planLive, eval: r.evalLive, settle: r.settleLive}
	for ctx.Err() == nil {
		slot := sc.atOrBefore(time.Now())
		worked := r.pass(ctx, l)
		if len(r.rules) == 0 {
			r.publish(ctx)
			r.endOrphans(ctx, time.Now())
		}
		wait := min(time.Until(sc.after(slot)), time.Minute) // The clock may change.
		r.state.Lock()
		if slices.ContainsFunc(r.rules, func(st *ruleState) bool { return st.Filled.Before(slot) }) {
			wait = min(wait, sc.interval/10, pollEvery)
			wake(r.wakeHistory)
		}
		r.state.Unlock()
		if !worked {
			select {
			case <-ctx.Done():
			case <-r.wakeLive:
			case <-time.After(wait):
			}
		}
	}
}

func (r *runner) dueLive(st *ruleState, h horizon) bool {
	if now := time.Now().Round(0); st.Last.After(now.Add(time.Minute)) { // The clock was set back.
		st.progress, st.finalFrom = progressAt(now), time.Time{}
	}
	if h.present.IsZero() {
		st.interrupted, st.blocked = true, time.Time{}
	}
	return st.live.idle(h.now) && h.present.After(st.Last)
}

func (r *runner) planLive(st *ruleState, h horizon, inputs sources) *task {
	next := r.schedule.after(st.Last)
	if next.After(h.present) {
		return nil
	}
	slot, slack := next, min(2*inputs.delay(), h.MaxWait)
	if next.Before(h.recent) || !inputs.usable(next) {
		// A slow input never has the present slot, so its readers follow it at its own pace.
		for slot = h.present; !inputs.usable(slot) && slot.After(next) && h.present.Sub(slot)+r.schedule.interval <= slack; {
			slot = slot.Add(-r.schedule.interval)
		}
	}
	if st.blocked.IsZero() {
		st.blocked = h.now
	}
	if waited := h.now.Sub(st.blocked); inputs.usable(slot) {
		st.blocked = time.Time{}
	} else if err := inputs.failure(slot); err != nil && waited >= h.tolerance() {
		st.blocked = h.now.Add(-h.tolerance()) // The input needs time to catch up once it works again.
		return &task{worker: &st.live, state: st, slot: h.present, inputErr: err}
	} else if waited < max(h.MaxWait, h.tolerance()) {
		st.interrupted = st.interrupted || waited > h.tolerance()+slack
		return nil
	} else {
		slot = h.present
		r.warn("evaluating a rule although the rules that it reads have not caught up within rules.max_wait", "rule", st.name())
	}
	t := &task{worker: &st.live, state: st, slot: slot, previous: st.Last}
	if t.final = st.Alert != "" || !slot.After(h.arrived) && inputs.complete(slot); st.interrupted {
		t.unobserved = slot.Sub(next)
	}
	return t
}

func (r *runner) evalLive(ctx context.Context, t *task, e *evaluation) (promql.Vector, error) {
	r.endOrphans(ctx, t.slot)
	if t.inputErr != nil {
		return nil, t.inputErr
	}
	rule := t.rule
	if rule.recording != nil {
		return t.record(ctx, e)
	}
	e.unobserved = t.unobserved
	samples, err := rule.eval(ctx, e)
	if err != nil {
		return nil, err
	}
	validFor := e.validFor(r.schedule)
	if late := time.Since(t.slot); late > validFor/4 {
		validFor += late
	}
	due := rule.delayResolution(rule.due(t.slot, e.ResendDelay, validFor), e)
	saved := rule.save()
	r.state.Lock() // A renewal must not overtake the notification that resolves an alert.
	defer r.state.Unlock()
	if ctx.Err() == nil {
		t.state.saved.Alerts, t.state.renewAt = saved.Alerts, time.Now().Add(r.schedule.interval+e.ResendDelay/2)
		r.notify(e.Settings, rule.ruleDefinition, due)
	}
	return samples, nil
}

// delayResolution withholds the resolution of an alert that fired late, for as long as it was late. Held slots run without
// a pause, so the Alertmanager would otherwise see the alert resolve before it has notified anyone.
func (r *rule) delayResolution(due []*promrules.Alert, e *evaluation) []*promrules.Alert {
	now := time.Now()
	maps.DeleteFunc(r.firedLate, func(_ uint64, until time.Time) bool { return until.Before(now) })
	return slices.DeleteFunc(due, func(a *promrules.Alert) bool {
		if late := now.Sub(e.slot); late > e.tolerance() && a.FiredAt.Equal(e.slot) {
			r.firedLate[a.Labels.Hash()] = now.Add(min(late, e.MaxWait))
		}
		return !a.ResolvedAt.IsZero() && !r.firedLate[a.Labels.Hash()].IsZero() // It is due again after the resend delay.
	})
}

func (r *runner) settleLive(t *task) {
	st, saved, failed := t.state, t.rule.save(), temporary(t.rule.err)
	if len(saved.Warnings) > 0 && len(st.saved.Warnings) == 0 {
		r.warn("rule evaluation has warnings", "rule", st.name(), "warning", saved.Warnings[0])
	}
	saved.Broken = !t.evaluated && (!failed || st.saved.Broken) // Only a successful evaluation revives its alerts.
	if st.saved, st.Failing = saved, failed; t.slot.After(st.attempted) {
		st.attempted = t.slot
	}
	// Alerting continues while writes fail. The history lane writes the missing series.
	if st.interrupted = failed && (st.Record != "" || !t.evaluated); st.interrupted {
		return
	}
	if t.slot.After(r.schedule.after(st.Last)) {
		st.Resumed, st.finalFrom = t.slot, time.Time{}
	}
	st.Last, st.Delay, t.retryAt = t.slot, time.Since(t.slot), time.Time{}
	switch {
	case failed:
		st.Resumed, st.finalFrom = r.schedule.after(t.slot), time.Time{}
	case !t.final:
		st.finalFrom = time.Time{}
	case !st.Filled.Before(t.previous) && t.slot.Equal(r.schedule.after(t.previous)):
		r.closeGap(st)
	case st.finalFrom.IsZero():
		st.finalFrom = t.slot
	}
}
