package runner

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/prometheus/prometheus/promql"
	promrules "github.com/prometheus/prometheus/rules"
)

// A query that ignores its timeout, because of a bug or a hung disk, cannot be stopped. Its rule is not evaluated again meanwhile,
// or each slot would add another. This file makes that visible, and keeps it from stopping other rules.

// maxStopTime is how long a query may take to notice its timeout.
const maxStopTime = 10 * time.Second

// watchedQuery returns a query function for a live task that marks the rule as stuck while a query outlives its timeout.
func (r *Runner) watchedQuery(t *task, query promrules.QueryFunc, timeout time.Duration) promrules.QueryFunc {
	if timeout == 0 {
		return query
	}
	return func(ctx context.Context, expr string, at time.Time) (promql.Vector, error) {
		marked := make(chan struct{})
		timer := time.AfterFunc(timeout+min(timeout, maxStopTime), func() {
			defer close(marked)
			t.turn.give() // The task does not use it until the query has returned, and marked is closed.
			r.markStuck(ctx, t, timeout)
		})
		defer func() {
			if !timer.Stop() {
				<-marked
			}
		}()
		return query(ctx, expr, at)
	}
}

// markStuck reports the evaluation as failed. Its own result replaces that, if it ever has one.
func (r *Runner) markStuck(ctx context.Context, t *task, timeout time.Duration) {
	err := fmt.Errorf("the evaluation for %s has not stopped at its timeout of %v, so the rule is not being evaluated: restart the node",
		t.slot.UTC().Format(time.RFC3339), timeout)
	r.log.Error("rule evaluation is stuck", "rule", t.state.Name(), "err", err)
	r.state.Lock()
	if st := t.state; ctx.Err() == nil {
		st.stuckAt, st.saved.Started, st.saved.Error = t.slot, t.rule.started, err.Error()
	}
	r.state.Unlock()
	r.countStuckSlots()
	r.Publish(ctx)
}

// countStuckSlots counts the slots that have passed since a stuck evaluation as missed, each once per group.
func (r *Runner) countStuckSlots() {
	r.state.Lock()
	defer r.state.Unlock()
	i := slices.IndexFunc(r.rules, func(st *ruleState) bool { return !st.stuckAt.IsZero() })
	if i < 0 {
		return
	}
	present := r.schedule.AtOrBefore(time.Now())
	if missed := present.Sub(later(r.rules[i].stuckAt, r.missedUntil)) / r.schedule.Interval; missed > 0 {
		r.missedUntil = present
		r.counters.missed.add(float64(missed))
	}
}
