package rules

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql"
	promrules "github.com/prometheus/prometheus/rules"
)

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
	next, step := h.next(st.Last), r.schedule.interval
	if next.After(h.present) {
		return nil
	}
	slot, slack := next, min(2*inputs.delay(), h.MaxWait)
	if next.Before(h.Oldest) {
		// A slow input never has the present slot, so its readers follow it at its own pace.
		for slot = h.present; !inputs.usable(slot) && slot.After(next) && h.present.Sub(slot)+step <= slack && h.skipping(slot.Add(-step)) == nil; {
			slot = slot.Add(-step)
		}
	} else {
		for !inputs.usable(slot) && slot.Before(h.present) && h.skipping(slot.Add(step)) == nil { // An input may have skipped it.
			slot = slot.Add(step)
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
	t.final = st.Alert != "" || !slot.After(h.arrived) && inputs.complete(slot)
	if st.interrupted || slices.ContainsFunc(h.Outages, func(o outage) bool { return o.To.After(st.Last) && o.From.Before(slot) }) {
		t.unobserved = slot.Sub(r.schedule.after(st.Last))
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
		t.state.saved.Alerts, t.state.renewAt = saved.Alerts, r.nextRenewal(e.Settings, saved.Alerts)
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
