package ring

import (
	"context"
	"fmt"

	"herringbone/storage/oldwal"
	"herringbone/storage/series"
)

// A replica that shuts down first stops acknowledging writes, and then stays until all that it holds is flushed.
// Every acknowledged write is on a quorum, so the replicas that stay for it can always flush it, even if the
// whole shard shuts down at once. No replica waits for writes that it does not hold.

// drainAttempts allows for a replica that exits during a flush which did not need it.
const drainAttempts = 3

var errStopping = series.Errorf(series.ErrNotReady, "the node is stopping")

// Drain ends this replica's part in writes and flushes those that it holds. Run must still be running. After an error,
// the data directory has writes that may not be in files.
func (r *Ring) Drain(ctx context.Context) error {
	if !r.keeps() || r.released.Load() || r.idle() {
		return r.checkRecovered()
	}
	own, err := r.localStore()
	if err != nil {
		return err
	}
	refuse := func(context.Context, []byte, func([]byte) error) error { return errStopping }
	r.calls.Store(&calls{ask: refuse, append: refuse})
	r.streams.drain()
	for attempt := 0; ; attempt++ {
		last, readErr := r.lastHeld(own)
		switch {
		case readErr != nil:
			return readErr
		case last == 0:
			return r.checkRecovered()
		case err != nil && (attempt >= drainAttempts || ctx.Err() != nil):
			return fmt.Errorf("flush shard %d: %w", r.self.Shard, err)
		}
		if err = own.Follow(last + 1); err == nil {
			err = own.FlushFrozen(ctx)
		}
	}
}

// checkRecovered returns an error while old WAL segments await recovery.
func (r *Ring) checkRecovered() error {
	if n := oldwal.CountPending(r.opts.Dir); n > 0 {
		return fmt.Errorf("old WAL segments have not been recovered yet: %d", n)
	}
	return nil
}

// lastHeld returns the last unflushed generation in which this node holds a write that may have been acknowledged, or 0.
func (r *Ring) lastHeld(own localStore) (last uint64, err error) {
	held, err := own.Positions()
	for _, p := range held {
		if p.Origin != r.origin || r.Acknowledged(p.Generation) > 0 {
			last = max(last, p.Generation)
		}
	}
	return last, err
}
