package limits

import (
	"context"
	"time"

	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// Run calls attempt, and calls it again whenever the query has had to give its memory back.
//
// Before attempt sends or changes anything, it must call Respond on the query's reservation, and return if that is denied. Its
// context then lasts until End. Anything else that the query must wait for, such as a slot, must be taken before Run and
// kept, be taken by BeforeRestart, or be given up while the query waits for memory. Otherwise two queries could wait for each other.
//
// Run returns the error of the last attempt, or the reason why the query could not wait for another.
func (q *Query) Run(attempt func(context.Context) error) error {
	forget := q.Checkpoint()
	for {
		if err := attempt(q.memory.Attempt(q.attempt)); q.memory.Respond() {
			return err
		}
		forget()
		q.stopTimer()
		q.outage.Store(nil)
		q.restarted, q.attemptBegan = true, time.Time{}
		if err := q.requeue(q.untimed); err != nil {
			return err
		}
		q.startAttempt()
	}
}

// startAttempt starts the tenant's time limit, so the wait between two attempts does not count towards it.
func (q *Query) startAttempt() {
	q.attempt, q.attemptBegan, q.stopTimer = series.NewReadScope(q.untimed), time.Now(), func() {}
	if q.limits.TimePerQuery > 0 {
		q.attempt, q.stopTimer = context.WithTimeoutCause(q.attempt, q.limits.TimePerQuery, &timeLimitError{q})
	}
}

// BeforeRestart makes Run call prepare between two attempts, while the query has no memory. An error ends the query.
func (q *Query) BeforeRestart(prepare func(context.Context) error) { q.beforeRestart = prepare }

// requeue waits for the next attempt. Meanwhile, the query is listed and can be cancelled.
func (q *Query) requeue(ctx context.Context) error {
	if q.running != nil {
		return q.memory.Requeue(ctx, q.beforeRestart)
	}
	ctx, entry := q.Track(ctx, queries.Query{Kind: q.kind, Text: q.text})
	err := q.memory.Requeue(ctx, q.beforeRestart)
	if err != nil {
		entry.End(err)
	} else {
		entry.Discard()
	}
	return err
}
