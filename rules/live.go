package rules

import (
	"context"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql"
)

// onSchedule is how late an evaluation can be and still send its slot as the start of an alert, as Prometheus does.
const onSchedule = 10 * time.Second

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
			wake(r.wakeBackground)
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
		st.progress = progressAt(now)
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
		for slot = h.present; !inputs.usable(slot) && slot.After(next) && h.present.Sub(slot)+step <= slack; {
			slot = slot.Add(-step)
		}
	} else {
		for !inputs.usable(slot) && slot.Before(h.present) { // An input may have skipped it.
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
	t.final = st.Alert != "" || inputs.complete(slot)
	if st.interrupted || st.Last.Before(h.Resumed) {
		t.unobserved = slot.Sub(r.schedule.after(st.Last))
	}
	// If waits keep following each other, a rule with a slow input may never reach the last held slot.
	starved := h.now.Sub(st.notified) > 2*h.MaxWait+step
	t.held = !slot.After(h.Held)
	t.silent = slot.Before(h.Held) && !starved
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
	alerts := rule.save().Alerts
	r.state.Lock() // A renewal must not overtake the notification that resolves an alert.
	defer r.state.Unlock()
	if ctx.Err() == nil {
		r.updateAlerts(t, alerts, e.Settings)
	}
	return samples, nil
}

// updateAlerts replaces the alerts of a rule with the result of a task, and sends those that are due. Groups go through
// their held slots at different speeds, so the states in between are not sent: an alert could overtake the one that
// inhibits it. Renewals meanwhile preserve what the Alertmanager has. The caller holds r.state.
func (r *runner) updateAlerts(t *task, alerts []savedAlert, s *Settings) {
	st := t.state
	copyNotices(alerts, st.saved.Alerts)
	st.saved.Alerts = alerts
	if t.silent {
		withhold(alerts)
		return
	}
	now := time.Now().Round(0)
	st.notified = now
	st.renewAt = now.Add(r.schedule.interval + s.ResendDelay/2) // Once the next evaluation is overdue.
	if !t.held && now.Sub(t.slot) <= onSchedule {
		now = t.slot
	}
	r.notify(s, st.ruleDefinition, dueAlerts(alerts, t.slot, now, s.ResendDelay, s.validFor(r.schedule)))
}

func (r *runner) settleLive(t *task) {
	st, saved, failed := t.state, t.rule.save(), temporary(t.rule.err)
	if len(saved.Warnings) > 0 && len(st.saved.Warnings) == 0 {
		r.warn("rule evaluation has warnings", "rule", st.name(), "warning", saved.Warnings[0])
	}
	saved.Broken = !t.evaluated && (!failed || st.saved.Broken) // Only a successful evaluation revives its alerts.
	copyNotices(saved.Alerts, st.saved.Alerts)
	if st.saved, st.Failing = saved, failed; t.slot.After(st.attempted) {
		st.attempted = t.slot
	}
	// Alerting continues while writes fail. The catch-up lane writes the missing series.
	if st.interrupted = failed && (st.Record != "" || !t.evaluated); st.interrupted {
		return
	}
	consecutive := t.slot.Equal(r.schedule.after(t.previous))
	switch {
	case failed:
		st.Resumed = r.schedule.after(t.slot)
	case t.slot.After(r.schedule.after(st.Last)):
		st.Resumed = t.slot
	case t.final && consecutive && !st.Filled.Before(t.previous):
		st.Filled = later(st.Filled, t.slot)
		r.reset(&st.catchUp)
	}
	st.Last, st.Delay, t.retryAt = t.slot, time.Since(t.slot), time.Time{}
}
