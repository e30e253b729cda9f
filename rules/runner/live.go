package runner

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql"
	promrules "github.com/prometheus/prometheus/rules"

	"herringbone/rules/spec"
	"herringbone/storage/limits"
)

// onSchedule is how late an evaluation can be and still send its slot as the start of an alert, as Prometheus does.
const onSchedule = 10 * time.Second

// runLive keeps every rule at the present. It is the only lane that changes alerts or sends notifications.
func (r *Runner) runLive(ctx context.Context) {
	sc := r.schedule
	l := &lane{Capacity: r.env.LiveCapacity, due: r.dueLive, plan: r.planLive, eval: r.evalLive, settle: r.settleLive}
	for ctx.Err() == nil {
		slot := sc.AtOrBefore(time.Now())
		worked := r.pass(ctx, l)
		if len(r.rules) == 0 {
			r.Publish(ctx)
			r.endOrphans(ctx, time.Now())
		}
		r.sendWithheld(ctx)
		r.sendEnded(ctx)
		wait := min(time.Until(sc.After(slot)), time.Minute) // The clock may change.
		r.state.Lock()
		if slices.ContainsFunc(r.rules, func(st *ruleState) bool { return st.Filled.Before(slot) || st.withheld }) {
			wait = min(wait, sc.Interval/10, recheckEvery)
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

func (r *Runner) dueLive(st *ruleState, h horizon) bool {
	if now := time.Now().Round(0); st.Last.After(now.Add(time.Minute)) { // The clock was set back.
		st.progress = progressAt(now)
	}
	if h.present.IsZero() {
		st.interrupted, st.blocked = true, time.Time{}
	}
	return st.live.idle(h.now) && h.present.After(st.Last)
}

func (r *Runner) planLive(st *ruleState, h horizon, inputs sources) *task {
	next := h.next(st.Last)
	if next.After(h.present) {
		return nil
	}
	slot := h.chooseSlot(next, inputs)
	if inputs.usable(slot) {
		st.blocked = time.Time{}
		return h.liveTask(st, slot, inputs)
	}
	return r.planWithoutInputs(st, h, inputs, slot)
}

// chooseSlot returns the slot for a rule that could continue at next. Its inputs may not be usable yet.
func (h horizon) chooseSlot(next time.Time, inputs sources) time.Time {
	step := h.schedule.Interval
	if keepsUp := !next.Before(h.Oldest); keepsUp {
		slot := next
		for !inputs.usable(slot) && slot.Before(h.present) { // An input may have skipped it.
			slot = slot.Add(step)
		}
		return slot
	}
	// The rule skips to the present. A slow input never has that slot, so its readers follow it at its own pace.
	slot, limit := h.present, later(next, h.present.Add(-h.slack(inputs)))
	for !inputs.usable(slot) && !slot.Add(-step).Before(limit) {
		slot = slot.Add(-step)
	}
	return slot
}

// slack is how far behind the present a rule can be merely because its inputs are slow.
func (h horizon) slack(inputs sources) time.Duration { return min(2*inputs.delay(), h.MaxWait) }

// planWithoutInputs decides whether a rule whose inputs lack a slot fails, keeps waiting, or is evaluated anyway.
func (r *Runner) planWithoutInputs(st *ruleState, h horizon, inputs sources, slot time.Time) *task {
	if st.blocked.IsZero() {
		st.blocked = h.now
	}
	waited, err := h.now.Sub(st.blocked), inputs.failure(slot)
	switch {
	case err != nil && waited >= h.Tolerance():
		st.blocked = h.now.Add(-h.Tolerance()) // The input needs time to catch up once it works again.
		return &task{worker: &st.live, state: st, slot: h.present, inputErr: err}
	case waited < max(h.MaxWait, h.Tolerance()):
		st.interrupted = st.interrupted || waited > h.Tolerance()+h.slack(inputs)
		return nil
	}
	r.warn("evaluating a rule although the rules that it reads have not caught up within rules.max_wait", "rule", st.Name())
	return h.liveTask(st, h.present, inputs)
}

func (h horizon) liveTask(st *ruleState, slot time.Time, inputs sources) *task {
	t := &task{worker: &st.live, state: st, slot: slot, previous: st.Last}
	t.final = st.Alert != "" || inputs.complete(slot)
	t.held = !slot.After(h.Held)
	t.silent = h.silent(st, slot)
	if st.interrupted || st.Last.Before(h.Resumed) {
		t.unobserved = slot.Sub(h.schedule.After(st.Last))
	}
	return t
}

// silent reports whether the alerts of a slot are withheld. How far a group gets during a wait depends on its interval and
// its offset, so an alert could overtake the one that inhibits it. The end of the wait is the same for all of the tenant's
// groups. Each rule then evaluates its remaining held slots, and sends only the last state.
func (h horizon) silent(st *ruleState, slot time.Time) bool {
	// If waits keep following each other, a rule would otherwise never send anything.
	starved := h.now.Sub(st.notified) > 2*h.MaxWait+h.schedule.Interval
	return (h.waiting || slot.Before(h.Held)) && !starved
}

func (r *Runner) evalLive(ctx context.Context, t *task, e *evaluation) (promql.Vector, error) {
	ctx = limits.WithLiveRule(ctx) // The task's turn bounds its queries.
	e.query = r.watchedQuery(t, e.query, e.QueryTimeout)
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

// updateAlerts replaces the alerts of a rule with the result of a task, and sends those that are due. While they are
// withheld, renewals preserve what the Alertmanager has. The caller holds r.state.
func (r *Runner) updateAlerts(t *task, alerts []SavedAlert, s *spec.Settings) {
	st, now := t.state, time.Now().Round(0)
	copyNotices(alerts, st.saved.Alerts)
	if ended := endedUnsent(alerts, st.saved.Alerts); len(ended) > 0 {
		r.log.Warn("alerts fired and ended while the rules were behind, and were not sent", "rule", st.Name(), "alerts", len(ended),
			"example", shortText(ended[0].Labels.String()), "fired_at", formatSlot(ended[0].FiredAt), "ended_at", formatSlot(t.slot))
	}
	st.saved.Alerts = alerts
	switch {
	case t.silent:
		st.withheld = true
		withhold(alerts)
	case !t.held && now.Sub(t.slot) <= onSchedule:
		r.sendAlerts(st, t.slot, t.slot, s)
	default:
		r.sendAlerts(st, t.slot, now, s)
	}
}

// sendWithheld sends the alerts of the rules that have no slot left to evaluate when a wait ends. Their next slot can be
// far off, and they may inhibit alerts that other groups are sending now.
func (r *Runner) sendWithheld(ctx context.Context) {
	h, sent := r.horizon(), false
	r.state.Lock()
	for _, st := range r.rules {
		st.withheld = st.withheld && !st.saved.Broken
		if st.withheld && !h.waiting && !st.Last.Before(h.present) && ctx.Err() == nil {
			st.saved.Alerts = slices.Clone(st.saved.Alerts) // The published state shares them.
			r.sendAlerts(st, st.Last, h.now.Round(0), h.Settings)
			sent = true
			if st.saved.Withheld > 0 { // The alerts of that slot have now been sent, so its record is replaced.
				r.env.Recorder.add(r.group, r.schedule, st.recordKey, st.Last, st.saved.Withheld-withheldMark)
				st.saved.Withheld = 0
			}
		}
	}
	r.state.Unlock()
	if sent {
		r.Publish(ctx)
	}
}

// sendAlerts sends the alerts that are due after a slot. New ones start at the given time. The caller holds r.state.
func (r *Runner) sendAlerts(st *ruleState, slot, start time.Time, s *spec.Settings) {
	st.withheld, st.notified = false, time.Now().Round(0)
	st.renewAt = st.notified.Add(r.schedule.Interval + s.ResendDelay/2) // Once the next evaluation is overdue.
	due, ended := dueAlerts(st.saved.Alerts, slot, start, s.ResendDelay, s.ValidFor(r.schedule))
	// An alert that fires again must not overtake its earlier resolution.
	r.notify(s, st.RuleDefinition, append(st.ended, due...))
	st.ended = ended
}

// sendEnded saves the state of the group, and then sends the resolutions that have waited for that. The next owner renews
// every alert that fires in the saved state, so in the opposite order, a crash could revive a resolved alert and page again.
// If the runner stops in between, the next owner's first evaluation sends the resolution, or the alert expires if it is
// pending again.
//
// Alerting must not depend on the database, so the resolutions are sent even if the state cannot be saved.
func (r *Runner) sendEnded(ctx context.Context) {
	waiting := map[*ruleState][]*promrules.Alert{}
	r.state.Lock()
	for _, st := range r.rules {
		if len(st.ended) > 0 {
			waiting[st] = st.ended
		}
	}
	r.state.Unlock()
	if len(waiting) == 0 {
		return
	}

	r.Publish(ctx)
	r.host.Save(ctx)

	r.state.Lock()
	defer r.state.Unlock()
	for _, st := range r.rules {
		sentMeanwhile := !slices.Equal(st.ended, waiting[st]) // By a later evaluation.
		if !sentMeanwhile && ctx.Err() == nil {
			r.notify(r.host.Settings(), st.RuleDefinition, st.ended)
			st.ended = nil
		}
	}
}

func (r *Runner) settleLive(t *task) {
	st, saved, failed := t.state, t.rule.save(), Temporary(t.rule.err)
	value := float64(t.outcome())
	if t.silent && t.rule.err == nil && slices.ContainsFunc(st.saved.Alerts, SavedAlert.firesOrIsKnown) {
		value += withheldMark
		saved.Withheld = value
	}
	r.env.Recorder.add(r.group, r.schedule, st.recordKey, t.slot, value)
	if len(saved.Warnings) > 0 && len(st.saved.Warnings) == 0 {
		r.warn("rule evaluation has warnings", "rule", st.Name(), "warning", saved.Warnings[0])
	}
	saved.Broken = !t.evaluated && (!failed || st.saved.Broken) // Only a successful evaluation revives its alerts.
	// A failing input may merely time out. If it lacks data, it counts as stalled itself.
	if queryFailed := !t.evaluated && t.inputErr == nil; queryFailed && lacksData(t.rule.err) {
		saved.StalledAt = cmp.Or(st.saved.StalledAt, t.slot)
	}
	copyNotices(saved.Alerts, st.saved.Alerts)
	st.stuckAt = time.Time{}
	if st.saved, st.Failing = saved, failed; t.slot.After(st.attempted) {
		st.attempted = t.slot
	}
	if st.Alert != "" {
		r.updateFindings(t)
	}
	// Alerting continues while writes fail. The catch-up lane writes the missing series.
	if st.interrupted = failed && (st.Record != "" || !t.evaluated); st.interrupted {
		return
	}
	r.advance(t, failed)
	st.Delay, t.retryAt = time.Since(t.slot), time.Time{}
}

// advance moves the progress of a rule to a slot that has been evaluated live. See the diagram in catchup.go.
func (r *Runner) advance(t *task, writeFailed bool) {
	st, sc := t.state, r.schedule
	if skipped := t.slot.After(sc.After(st.Last)); skipped {
		st.Resumed, st.finalFrom = t.slot, time.Time{}
	}
	st.Last = t.slot
	noGap := t.slot.Equal(sc.After(t.previous)) && !st.Filled.Before(t.previous)
	switch {
	case writeFailed:
		st.Resumed, st.finalFrom = sc.After(t.slot), time.Time{}
	case !t.final:
		st.finalFrom = time.Time{}
	case noGap:
		r.closeGap(st)
	case st.finalFrom.IsZero():
		st.finalFrom = t.slot
	}
}
