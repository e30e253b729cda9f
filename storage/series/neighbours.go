package series

import "context"

type ignoreNeighboursKey struct{}

// IgnoreNeighbours returns a context whose reads succeed without the unflushed samples of nodes that only share the catalog.
// It is for work that makes those nodes flush, or that is repeated when they have. Unlike WithPartial, it still needs a quorum.
func IgnoreNeighbours(ctx context.Context) context.Context {
	return context.WithValue(ctx, ignoreNeighboursKey{}, true)
}

// IgnoresNeighbours reports whether a context comes from IgnoreNeighbours.
func IgnoresNeighbours(ctx context.Context) bool { return ctx.Value(ignoreNeighboursKey{}) != nil }
