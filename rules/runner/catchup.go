package runner

import (
	"context"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql"
	promrules "github.com/prometheus/prometheus/rules"

	"herringbone/storage/series"
)

// The catch-up lane evaluates the slots that the live lane has skipped, or has evaluated while an input had a gap. It
// goes through a rule's slots in order, and advances Filled by one slot at a time:
//
//	  complete     |    missed     | live, inputs had a gap | live and final |  future
//	-------------Filled---------Resumed-----------------finalFrom-----------Last---------->
//
// It is done when Filled reaches finalFrom, so its work does not grow while it runs. That slot is evaluated a second time,
// because series that existed only during the gap need a staleness marker. Filled then jumps to Last, and the live lane
// advances both.
//
// The lane can also pass Last, over slots that the live lane is going to skip. A recording rule that reads its own past
// could otherwise never continue: the live lane would wait for the gap to be filled, and this lane for the live lane.

func (r *Runner) catchUpLane() *lane {
	return &lane{Capacity: r.env.BackgroundCapacity, due: r.dueCatchUp, plan: r.planCatchUp, eval: evalCatchUp, settle: r.settleCatchUp}
}

// catchUpEnd returns the last slot that the catch-up lane may evaluate for a rule.
func (r *Runner) catchUpEnd(st *ruleState, h horizon) time.Time {
	if st.live.busy {
		return st.Last
	}
	nextLive := h.next(st.Last)
	skipsToPresent := nextLive.Before(h.Oldest)
	if skipsToPresent || nextLive.After(h.arrived) {
		nextLive = h.arrived
	}
	return later(st.Last, nextLive.Add(-r.schedule.Interval))
}

// skipExpired gives up the slots of a rule that are older than MaxCatchUp. The caller holds r.state.
func (r *Runner) skipExpired(st *ruleState, h horizon) {
	expired := earlier(r.schedule.AtOrBefore(h.now.Add(-h.MaxCatchUp)), r.catchUpEnd(st, h))
	if st.catchUp.busy || !expired.After(st.Filled) {
		return
	}
	uncounted := later(st.Filled, r.missedUntil) // Each slot is counted once per group.
	if missed := expired.Sub(uncounted) / r.schedule.Interval; missed > 0 {
		r.missedUntil = expired
		r.counters.missed.add(float64(missed))
		r.warn("skipping rule evaluations that are older than rules.max_catch_up", "skipped", int64(missed))
	}
	r.reset(&st.catchUp)
	r.fill(st, expired)
}

// fill notes that the slots of a rule up to a time need no more work. The caller holds r.state.
func (r *Runner) fill(st *ruleState, until time.Time) {
	st.Filled = later(st.Filled, until)
	if !st.finalFrom.IsZero() && !st.Filled.Before(st.finalFrom) {
		r.closeGap(st)
	}
}

// closeGap notes that all slots up to Last are final.
func (r *Runner) closeGap(st *ruleState) {
	st.Filled, st.finalFrom = later(st.Filled, st.Last), time.Time{}
	r.reset(&st.catchUp)
}

func (r *Runner) dueCatchUp(st *ruleState, h horizon) bool {
	slot := r.schedule.After(st.Filled)
	return st.catchUp.idle(h.now) && !slot.After(r.catchUpEnd(st, h)) && !slot.After(h.arrived) && !r.liveIsQueued()
}

func (r *Runner) planCatchUp(st *ruleState, h horizon, inputs sources) *task {
	if !r.dueCatchUp(st, h) { // The live lane may have moved on while the inputs were read.
		return nil
	}
	slot := r.schedule.After(st.Filled)
	if st.Record != "" && !inputs.complete(slot) {
		return nil
	}
	t := &task{worker: &st.catchUp, state: st, slot: slot, previous: st.Filled, alerts: st.saved.Alerts}
	t.missed = slot.Before(st.Resumed) || slot.After(st.Last)
	t.liveSeries = st.live.written
	return t
}

// evalCatchUp does not query for an alerting rule: its series record the state that the alerts really had.
func evalCatchUp(ctx context.Context, t *task, e *evaluation) (promql.Vector, error) {
	if t.rule.recording != nil {
		return t.record(ctx, e)
	}
	if t.rule.written == nil {
		t.rule.written = seriesOf(alertSamples(t.alerts, t.previous))
	}
	return alertSamples(t.alerts, t.slot), nil
}

// alertSamples returns ALERTS and ALERTS_FOR_STATE for the alerts that were active at a slot.
func alertSamples(alerts []SavedAlert, slot time.Time) (v promql.Vector) {
	for _, a := range alerts {
		resolved := !a.ResolvedAt.IsZero() && !slot.Before(a.ResolvedAt)
		if slot.Before(a.ActiveAt) || resolved {
			continue
		}
		state, b := promrules.StateFiring, labels.NewBuilder(a.Labels)
		if a.FiredAt.IsZero() || slot.Before(a.FiredAt) {
			state = promrules.StatePending
		}
		v = append(v,
			promql.Sample{Metric: b.Set(labels.MetricName, series.ForStateMetric).Labels(), F: float64(a.ActiveAt.Unix())},
			promql.Sample{Metric: b.Set(labels.MetricName, series.AlertsMetric).Set(alertStateLabel, state.String()).Labels(), F: 1})
	}
	return v
}

// endUnknownSeries keeps a series of a missed slot from appearing in the present through the lookback. If the live lane
// does not know the series, it gets a staleness marker at the next slot, whose evaluation overwrites it if the series continues.
func (r *Runner) endUnknownSeries(b *batch, t *task) {
	if !t.missed || t.rule.recording == nil {
		return
	}
	known := t.liveSeries
	if known == nil {
		known = t.rule.written
	}
	b.markStale(seriesOf(t.samples), known, r.schedule.After(t.slot).Add(-r.schedule.Offset).UnixMilli())
}

func (r *Runner) settleCatchUp(t *task) {
	if Temporary(t.rule.err) {
		return
	}
	st := t.state
	r.fill(st, t.slot)
	// A recording rule has no state besides its series, so the live lane can continue from this slot.
	if st.Record != "" && t.slot.After(st.Last) && !st.live.busy {
		st.progress, st.live.written = progressAt(t.slot), t.written
	}
}
