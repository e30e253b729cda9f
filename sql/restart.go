package sql

import (
	"context"
	"fmt"
)

// runAttempts runs the statement until an attempt has reached its first rows without having to give its memory back.
func (q *query) runAttempts() (answer *Answer, err error) {
	initial := *q
	q.admitted.BeforeRestart(q.prepareRestart)
	err = q.admitted.Run(func(ctx context.Context) (err error) {
		q.ctx, q.schema = ctx, q.engine.tables.Schema(ctx, q.tenant)
		answer, err = q.run()
		if q.memory.Respond() {
			return err
		}
		if answer != nil {
			answer.dropRows()
		}
		q.release()
		answer, initial.restarted, initial.disk = nil, q.restarted, q.engine.disk.Open()
		*q = initial
		return nil
	})
	return answer, err
}

// prepareRestart takes a worker before the query queues for memory. In the other order, it could hold memory for which the
// statements in the workers wait. Not all workers can be taken in this way, so that small statements still find one.
func (q *query) prepareRestart(ctx context.Context) error {
	q.ctx = ctx // It has the cause of a cancellation in the queue.
	if !q.restarted {
		if err := q.engine.restartSlots.Acquire(ctx, q.tenant, 1); err != nil {
			return fmt.Errorf("wait for query memory (query.memory): %w", err)
		}
		q.restarted = true
	}
	return q.takeWorker(ctx)
}

// takeWorker gives the query a child, unless it has one.
func (q *query) takeWorker(ctx context.Context) (err error) {
	if q.session != nil {
		return nil
	}
	q.session, err = q.engine.opts.Pool.Take(ctx, q.tenant)
	return err
}
