package limits

import (
	"context"

	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// Run calls attempt, and calls it again whenever the query has had to give its memory back. ctx is the one from Admit.
//
// Before attempt sends or changes anything, it must call Respond on the query's reservation, and return if that is denied. Its
// context then lasts until End. Anything else that the query must wait for, such as a slot, must be taken before Run and
// kept, be taken by BeforeRestart, or be given up while the query waits for memory. Otherwise two queries could wait for each other.
//
// Run returns the error of the last attempt, or the reason why the query could not wait for another.
func (q *Query) Run(ctx context.Context, attempt func(context.Context) error) error {
	forget, scope := q.Checkpoint(), ctx
	for {
		if err := attempt(q.memory.Attempt(scope)); q.memory.Respond() {
			return err
		}
		forget()
		q.outage.Store(nil)
		q.restarted = true
		if err := q.requeue(ctx); err != nil {
			return WrapTimeout(ctx, err)
		}
		scope = series.NewReadScope(ctx) // The old one remembers the shards that were unavailable.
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
