package budget

import (
	"context"
	"slices"
	"time"

	"herringbone/internal/work"
)

// A query that can be restarted runs in this loop:
//
//	for {
//		err := evaluate(r.Attempt(ctx)) // It calls r.Respond before it sends or changes anything.
//		if !r.Yielded() {
//			return err
//		}
//		if err := r.Requeue(ctx, nil); err != nil {
//			return err
//		}
//	}

// A query that does not wait in the queue, because another node or the heap is full, pauses for retryPause for each restart so far,
// up to maxRetryPause.
const (
	retryPause    = 100 * time.Millisecond
	maxRetryPause = time.Second
)

// Attempt returns the context for one run of the query. It is cancelled if the query must give its memory back, and by Close.
func (r *Reservation) Attempt(ctx context.Context) context.Context {
	if r == nil {
		return ctx
	}
	ctx, cancel := context.WithCancelCause(ctx)
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	r.cancel = cancel
	if r.refused != nil { // It was displaced right after Requeue.
		cancel(r.refused)
	}
	return ctx
}

// Respond reports whether the attempt may send its response, which makes it the last one. Otherwise its result is void, even if it
// had no error.
func (r *Reservation) Respond() bool {
	if r == nil {
		return true
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.restart != "" || r.responding {
		return r.responding
	}
	r.responding, r.waitsEnd, r.claim = true, time.Time{}, 0
	if r.joined {
		r.charge(r.lane, r.used)
		b.noteEvaluated(r)
		b.passTurns(r)
		slices.SortStableFunc(b.queue, compareWaiters)
		b.dispatch()
	}
	return true
}

// Yield restarts the query, if that is still possible, because a read from another node lacks memory there or here. If it kept its
// memory and waited, two nodes could wait for each other for ever. cause is the query's error if it runs out of time.
func (r *Reservation) Yield(cause error) {
	if r == nil {
		return
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.canRestart() {
		b.yield(r, restartPeer, cause)
		b.dispatch()
	}
}

func (r *Reservation) canRestart() bool { return r.cancel != nil && !r.responding && r.refused == nil }

// yield ends the current attempt.
func (b *Budget) yield(r *Reservation, reason string, cause error) {
	if r.refused != nil {
		return
	}
	r.restart = reason
	b.stop(r, cause)
	r.cancel(cause)
}

// Yielded reports whether the current attempt is void, so that the query must run again.
func (r *Reservation) Yielded() bool {
	if r == nil {
		return false
	}
	r.budget.mu.Lock()
	defer r.budget.mu.Unlock()
	return r.restart != ""
}

// Requeue releases the memory of an attempt that has yielded and returned, and waits until the next one can have all that the
// query has needed so far. In between, it calls prepare, unless that is nil. Errors are those of Grow and of prepare.
func (r *Reservation) Requeue(ctx context.Context, prepare func(context.Context) error) (err error) {
	b := r.budget
	b.mu.Lock()
	reason, cause := r.restart, r.refused
	r.restart, r.refused, r.stalledAt = "", nil, time.Time{}
	r.restarts++
	b.metrics.restarts.WithLabelValues(reason).Inc()
	r.releaseAll()
	if pauses := reason == restartPeer || reason == restartFull; pauses || prepare != nil {
		b.dispatch()
		b.mu.Unlock()
		if pauses {
			err = r.pauseBeforeRetry(ctx, cause)
		}
		if err == nil && prepare != nil {
			err = prepare(ctx)
		}
		if err != nil {
			return err
		}
		b.mu.Lock()
	}
	if !r.joined { // It has not been large.
		b.mu.Unlock()
		return nil
	}
	r.claim = r.needed
	w := b.enqueue(r, 0) // In one step with the release, or younger queries would start in its place.
	b.mu.Unlock()
	return r.wait(ctx, w)
}

// pauseBeforeRetry returns cause if the query has no time left for another attempt.
func (r *Reservation) pauseBeforeRetry(ctx context.Context, cause error) error {
	pause := min(time.Duration(r.restarts)*retryPause, maxRetryPause)
	if pause < r.waitLeft() {
		return work.Sleep(ctx, pause)
	}
	b := r.budget
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stop(r, b.refusal(reasonTimeout, cause))
	return cause
}
