package rules

import (
	"context"
	"errors"
	"fmt"
	"time"

	"herringbone/internal/work"
)

// This file decides whether the node can evaluate rules. It counts as available only while its checks keep succeeding.

const (
	// unavailableAfter is how long a node's checks have to keep failing before it gives up its groups.
	unavailableAfter = 5 * time.Second
	// hungAfter is how long it keeps them without a successful check if the checks are slow. It is longer, because a busy
	// disk or peer can take several seconds. It is shorter than reportTerm, so an isolated node stops before others take over.
	hungAfter = 20 * time.Second
	// maxHandover is how long a node that has stopped evaluating may claim its groups while it saves their state.
	maxHandover = 2 * catalogTimeout
)

var errCheckHung = fmt.Errorf("no availability check has succeeded for %v, and the last one has not returned; the disk may be hung", hungAfter)

// available returns nil if a check that started after the call has succeeded. The check gets the timeout, but a sync of the WAL
// ignores that, so the wait ends after hungAfter. Only one check runs at a time, so a hung disk blocks one goroutine.
func (m *Manager) available(ctx context.Context, timeout time.Duration) error {
	if m.fenceExpired() {
		return errFenced
	}
	ctx, cancel := context.WithTimeoutCause(ctx, hungAfter, errCheckHung)
	defer cancel()
	if m.checking.Acquire(ctx, 1) != nil {
		return context.Cause(ctx)
	}
	result := make(chan error, 1)
	go func() {
		defer m.checking.Release(1)
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		result <- m.opts.Available(ctx)
	}()
	for !m.fenceExpired() { // A slow check must not postpone the fence.
		select {
		case err := <-result:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(pollEvery):
		}
	}
	return errFenced
}

// fenceExpired reports whether the node has been fenced for longer than it may keep evaluating.
func (m *Manager) fenceExpired() bool {
	since := m.fencedAt.Load()
	return since != nil && time.Since(*since) > maxFenced
}

// handoverOverdue reports whether the node has stopped evaluating too long ago to claim any group. A hung disk can block
// the handover, for example in the server log.
func (m *Manager) handoverOverdue() bool {
	since := m.pausedAt.Load()
	return since != nil && time.Since(*since) > maxHandover
}

// awaitCheck waits for a check that is still running, so that the caller of Run can close the store.
func (m *Manager) awaitCheck() {
	if m.checking.Acquire(context.Background(), 1) == nil {
		m.checking.Release(1)
	}
}

// awaitUnavailable returns the last error once the node has to give up its groups, or nil when ctx ends.
func (m *Manager) awaitUnavailable(ctx context.Context) error {
	for work.Sleep(ctx, pollEvery) == nil {
		if err := m.awaitSuccess(ctx); err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

// awaitSuccess repeats the check until it succeeds. It returns the last error once checks have kept failing for
// unavailableAfter, or none has succeeded for hungAfter. The time that the first one took does not count as failing, so one
// slow check on a busy node moves no group.
func (m *Manager) awaitSuccess(ctx context.Context) error {
	began := time.Now()
	end := began.Add(hungAfter)
	ctx, cancel := context.WithDeadlineCause(ctx, end, errCheckHung)
	defer cancel()
	// A check times out a little earlier, so that its error can say what it was waiting for.
	check := func() error { return m.available(ctx, time.Until(end)-pollEvery/2) }
	err := check()
	failingSince := time.Now()
	if errors.Is(err, errFenced) { // The fence makes no allowance for a slow check.
		failingSince = began
	}
	const retryFor = unavailableAfter - pollEvery // The failure may have begun during the pause before the first check.
	for err != nil && time.Since(failingSince) <= retryFor && work.Sleep(ctx, pollEvery) == nil {
		err = check()
	}
	return err
}
