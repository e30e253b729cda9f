package rules

import (
	"context"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	promrules "github.com/prometheus/prometheus/rules"
)

// runHistory evaluates, in order, the slots that the live lane has skipped or has evaluated without all of their input.
func (r *runner) runHistory(ctx context.Context) {
	l := &lane{capacity: r.historyCapacity, due: r.dueHistory, plan: r.planHistory, eval: evalHistory, settle: r.settleHistory}
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wakeHistory:
			if r.pass(ctx, l) {
				wake(r.wakeHistory)
			}
		}
	}
}

func (r *runner) dueHistory(st *ruleState, h horizon) bool {
	if !st.history.idle(h.now) {
		return false
	}
	sc, end := r.schedule, st.Last
	if !st.live.busy { // Add the slots that the live lane will skip.
		next := h.next(st.Last)
		if next.Before(h.Oldest) || next.After(h.arrived) {
			next = h.arrived
		}
		if next.After(sc.after(st.Last)) {
			end = next.Add(-sc.interval)
		}
	}
	expired := sc.atOrBefore(h.now.Add(-h.MaxCatchUp))
	if expired.After(end) {
		expired = end
	}
	if expired.After(st.Filled) {
		r.giveUp(st, expired)
	}
	slot := sc.after(st.Filled)
	_, queued := r.liveCapacity.slots.Waiting(r.group.Tenant)
	return queued == 0 && !slot.After(end) && !slot.After(h.arrived)
}

// giveUp leaves the slots up to a time as they are.
func (r *runner) giveUp(st *ruleState, until time.Time) {
	if st.Filled.Before(r.missedUntil) {
		st.Filled = r.missedUntil // Each slot is counted once per group.
	}
	if missed := until.Sub(st.Filled) / r.schedule.interval; missed > 0 {
		r.missedUntil = until
		r.counters.missed.add(float64(missed))
		r.warn("skipping rule evaluations that are older than rules.max_catch_up", "skipped", int64(missed))
	}
	if st.Filled, st.history.written = until, nil; !st.finalFrom.IsZero() && !until.Before(st.finalFrom) {
		r.closeGap(st)
	}
}

func (r *runner) planHistory(st *ruleState, h horizon, inputs sources) *task {
	if !r.dueHistory(st, h) { // The live lane may have moved on.
		return nil
	}
	slot := r.schedule.after(st.Filled)
	if st.Record != "" && !inputs.complete(slot) {
		return nil
	}
	return &task{
		worker: &st.history, state: st, slot: slot, previous: st.Filled, alerts: st.saved.Alerts,
		inGap: slot.After(st.Last) || slot.Before(st.Resumed), liveSeries: st.live.written,
	}
}

// endUnknownSeries marks the series that the live lane does not know as stale at the next slot, whose evaluation overwrites
// the marker if they continue. Until then, the lookback would otherwise make them appear in the present.
func (r *runner) endUnknownSeries(b *batch, t *task) {
	known := t.liveSeries
	if known == nil {
		known = t.rule.written
	}
	if t.inGap && t.rule.recording != nil {
		b.markStale(seriesOf(t.samples), known, r.schedule.after(t.slot).Add(-r.schedule.offset).UnixMilli())
	}
}

// evalHistory does not query for an alerting rule: its series record the state that the alerts really had.
func evalHistory(ctx context.Context, t *task, e *evaluation) (promql.Vector, error) {
	if t.rule.recording != nil {
		return t.record(ctx, e)
	}
	if t.rule.written == nil {
		t.rule.written = seriesOf(alertSamples(t.alerts, t.previous))
	}
	return alertSamples(t.alerts, t.slot), nil
}

// alertSamples returns ALERTS and ALERTS_FOR_STATE for the alerts that were active at a slot.
func alertSamples(alerts []savedAlert, slot time.Time) (v promql.Vector) {
	for _, a := range alerts {
		if slot.Before(a.ActiveAt) || !a.ResolvedAt.IsZero() && !slot.Before(a.ResolvedAt) {
			continue
		}
		state, b := promrules.StateFiring, labels.NewBuilder(a.Labels)
		if a.FiredAt.IsZero() || slot.Before(a.FiredAt) {
			state = promrules.StatePending
		}
		v = append(v,
			promql.Sample{Metric: b.Set(labels.MetricName, forStateMetric).Labels(), F: float64(a.ActiveAt.Unix())},
			promql.Sample{Metric: b.Set(labels.MetricName, alertsMetric).Set("alertstate", state.String()).Labels(), F: 1})
	}
	return v
}

func (r *runner) settleHistory(t *task) {
	st := t.state
	if temporary(t.rule.err) {
		return
	}
	if t.slot.After(st.Filled) {
		st.Filled = t.slot
	}
	if st.Record != "" && t.slot.After(st.Last) && !st.live.busy {
		st.progress, st.finalFrom, st.live.written = progressAt(t.slot), time.Time{}, t.written
	}
	// The first final slot is evaluated again, for the staleness markers of series that existed only during the gap.
	if !st.finalFrom.IsZero() && !st.Filled.Before(st.finalFrom) {
		r.closeGap(st)
	}
}

// closeGap notes that a rule's history is complete, and frees the state of the history lane.
func (r *runner) closeGap(st *ruleState) {
	if st.finalFrom = (time.Time{}); st.Last.After(st.Filled) {
		st.Filled = st.Last
	}
	if w := &st.history; !w.busy {
		w.written, w.rule.written = nil, nil
		r.account(w.rule, 0)
	}
}
