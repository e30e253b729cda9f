package runner

import (
	"context"
	"time"

	"herringbone/rules/senders"
)

// recheckEvery is how often a lane looks whether the rules and samples that it waits for are ready.
const recheckEvery = time.Second

// runBackground runs the two lanes of low priority. A group is repaired only while none of its gaps can be filled, and its
// alerting rules are checked last.
func (r *Runner) runBackground(ctx context.Context) {
	catchUp, repair := r.catchUpLane(), r.repairLane()
	for ctx.Err() == nil {
		pause := r.prepareBackground(ctx)
		if r.pass(ctx, catchUp) || r.pass(ctx, repair) {
			continue
		}
		r.check(ctx)
		select {
		case <-ctx.Done():
		case <-r.wakeBackground:
		case <-time.After(pause):
		}
	}
}

// prepareBackground updates which slots the lanes have to evaluate. It returns how long they can pause if none is ready.
func (r *Runner) prepareBackground(ctx context.Context) (pause time.Duration) {
	h := r.horizon()
	rounds := senders.RepairRounds(r.group.Tenant)
	pause = min(rounds.After(h.now).Sub(h.now), time.Minute) // The clock may change.
	changed := false
	r.state.Lock()
	for _, st := range r.rules {
		r.skipExpired(st, h)
		before := st.repair
		r.updateRepair(st, h, rounds.AtOrBefore(h.now))
		changed = changed || st.repair != before
		if st.repair.active() {
			pause = min(pause, recheckEvery)
		}
	}
	r.state.Unlock()
	if changed && r.latest.Load() != nil { // The repairs of readers on other nodes wait for this.
		r.Publish(ctx)
	}
	return pause
}

// liveIsQueued reports whether live evaluations of the tenant are waiting for their turn.
func (r *Runner) liveIsQueued() bool {
	queued, _ := r.env.LiveCapacity.slots.Waiting(r.group.Tenant)
	return queued > 0
}

// reset frees the series that a worker remembers. It has to be called when the worker's next slot does not follow its last.
func (r *Runner) reset(w *worker) {
	if !w.busy {
		w.written, w.rule.written = nil, nil
		r.account(w.rule, 0)
	}
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
