package compactor

import (
	"context"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file guards a retention run that an administrator requests from a follower: a node that does not run retention by itself.
//
// During a rollout or an undo, a follower can have other settings than the leader, whose changes the status shows. If it ended the
// waits by its own settings, it would apply a change that nobody has seen. So it runs only with the changes that the leader has listed.

const (
	// leaderWait is how long a follower waits for the leader to list a change. A script may request a run right after it has
	// changed a tenant, before the leader has noticed that.
	leaderWait = 30 * time.Second
	// leaderPoll is how often a follower checks what the leader has listed, and whether it has become the leader.
	leaderPoll = 500 * time.Millisecond
)

// startListedRun is startRun, except that a follower first waits until its changes are listed.
func (c *Compactor) startListedRun(ctx context.Context, now time.Time, by approval) (*retentionRun, error) {
	deadline := time.Now().Add(leaderWait)
	for {
		r, err := c.startRun(ctx, now, by)
		if err != nil {
			return nil, err
		}
		err = r.checkListed()
		if err == nil || time.Now().After(deadline) {
			return r, err
		}
		if err := work.Sleep(ctx, leaderPoll); err != nil {
			return nil, err
		}
	}
}

// checkListed refuses the run of a follower whose settings would start, replace or withdraw a pending change.
func (r *retentionRun) checkListed() error {
	if r.leads {
		return nil
	}
	for _, scope := range r.scopes() {
		own := r.configured.of(scope)
		listed, isPending := r.state.Changes[scope]
		sameChange := isPending && listed.To.equal(own)
		noChange := !isPending && r.keepsAsMuch(scope)
		if !sameChange && !noChange {
			return series.Errorf(plan.ErrRefused, "the node that runs retention has not listed this node's settings for %s (%s), so nothing was applied. "+
				`Give all nodes the same configuration, and retry once "herringbone retention status" shows the change`, scopeName(scope), own)
		}
	}
	return nil
}
