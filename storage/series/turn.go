package series

import "context"

// Turn is a query's claim on a core, which keeps other queries from starting. It must be safe for concurrent use.
type Turn interface {
	// Yield lets the next query start.
	Yield()
	// Resume may wait for another turn if one was yielded, but not beyond the end of ctx.
	Resume(ctx context.Context)
}

type turnKey struct{}

// WithTurn returns a context whose reads yield the turn when they wait for the network.
func WithTurn(ctx context.Context, turn Turn) context.Context {
	return context.WithValue(ctx, turnKey{}, turn)
}

// YieldTurn is called before a wait for the network. The query keeps its concurrency slot and its memory, and can
// finish without a turn.
func YieldTurn(ctx context.Context) {
	if turn, ok := ctx.Value(turnKey{}).(Turn); ok {
		turn.Yield()
	}
}

// ResumeTurn is called when a read has what it needs from other nodes. The caller must hold nothing that other queries wait for.
func ResumeTurn(ctx context.Context) {
	if turn, ok := ctx.Value(turnKey{}).(Turn); ok {
		turn.Resume(ctx)
	}
}
