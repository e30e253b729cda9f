package rules

import (
	"context"
	"fmt"
	"time"

	"herringbone/internal/work"
)

// This file decides whether the node can evaluate rules. It counts as available only while its checks keep succeeding.

const (
	// unavailableAfter is how long a node has to be unable to query or write before it gives up its groups.
	unavailableAfter = 5 * time.Second
	// hungAfter is how long it waits for a check that ignores its deadline, as a sync of the WAL does. It is longer,
	// because a busy disk can take several seconds for that.
	hungAfter = 20 * time.Second
)

var errCheckHung = fmt.Errorf("the availability check has not returned for %v; the disk may be hung", hungAfter)

// available returns nil if a check that started after the call has succeeded within hungAfter. Only one check runs at a time,
// so a hung disk blocks one goroutine.
func (m *Manager) available(ctx context.Context) error {
	if since := m.fencedAt.Load(); since != nil && time.Since(*since) > maxFenced {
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
		ctx, cancel := context.WithTimeout(ctx, unavailableAfter)
		defer cancel()
		result <- m.opts.Available(ctx)
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// awaitCheck waits for a check that is still running, so that the caller of Run can close the store.
func (m *Manager) awaitCheck() {
	if m.checking.Acquire(context.Background(), 1) == nil {
		m.checking.Release(1)
	}
}

// awaitUnavailable returns the last error once no check has succeeded for unavailableAfter, or nil when ctx ends.
func (m *Manager) awaitUnavailable(ctx context.Context) error {
	for good := time.Now(); work.Sleep(ctx, pollEvery) == nil; {
		if err := m.available(ctx); err == nil {
			good = time.Now()
		} else if ctx.Err() == nil && time.Since(good) > unavailableAfter {
			return err
		}
	}
	return nil
}
