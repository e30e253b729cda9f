package runner

import (
	"context"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// turnLength is how long an evaluation may keep other tenants waiting before it yields.
const turnLength = time.Second

// turn is a task's share of a lane's capacity.
type turn struct {
	slots  *work.FairSemaphore[series.Tenant]
	tenant series.Tenant
	held   bool
	since  time.Time
}

// take waits for a turn, and reports whether it got one before ctx ended.
func (t *turn) take(ctx context.Context) bool {
	t.held = t.slots.Acquire(ctx, t.tenant, 1) == nil
	t.since = time.Now()
	return t.held
}

func (t *turn) give() {
	if t.held {
		t.held = false
		t.slots.Release(t.tenant, 1)
	}
}

// yield pauses a long evaluation if another tenant is waiting.
func (t *turn) yield(ctx context.Context) {
	if time.Since(t.since) < turnLength {
		return
	}
	if own, all := t.slots.Waiting(t.tenant); own < all {
		t.give()
		t.take(ctx)
	}
}
