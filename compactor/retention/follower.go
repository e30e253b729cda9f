package retention

import (
	"context"
	"time"

	"herringbone/compactor/plan"
	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file guards a retention run that an administrator requests from a follower: a node that does not run retention by itself.
//
// During a rollout or an undo, a follower can have another configuration than the leader, whose changes the status shows. A run with
// that configuration could apply a change that nobody has seen, end a wait, or revert a confirmed change. So every run records the
// key of its configuration, and a follower runs only if it has the recorded one. It then does exactly what the leader would do.

const (
	// leaderWait is how long a follower waits for the leader to record its configuration. A script may request a run right after it
	// has changed a tenant, before the leader has noticed that.
	leaderWait = 30 * time.Second
	// leaderPoll is how often a follower checks that record.
	leaderPoll = 500 * time.Millisecond
)

var errOtherConfiguration = series.Errorf(plan.ErrRefused, "nothing was applied, because the node that runs retention has another version, "+
	"or other retention or downsampling settings, than this node; retry when all nodes have the same")

// startAgreedRun is startRun, except that a follower first waits until the leader has run with the same configuration. Becoming
// the leader meanwhile does not count, because the request was made before anybody could see this node's changes.
func (m *Manager) startAgreedRun(ctx context.Context, now time.Time, by Approval) (*retentionRun, error) {
	leads, deadline := m.opts.Leads(), time.Now().Add(leaderWait)
	for {
		r, err := m.startRun(ctx, now, by, leads)
		if err != nil {
			return nil, err
		}
		if leads || r.previous.Configuration == r.retentionKey {
			return r, nil
		}
		if time.Now().After(deadline) {
			return nil, errOtherConfiguration
		}
		if err := work.Sleep(ctx, leaderPoll); err != nil {
			return nil, err
		}
	}
}
