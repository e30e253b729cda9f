package series

import (
	"context"
	"sync"
)

// ReadScope groups the reads of one query, lookup, rule evaluation or SQL execution. They must see what was acknowledged before
// the scope began, rather than before each read, so they can share one check that the node is current.
//
// A scope must not span anything that expects to see later writes, such as a rule group or a connection.
type ReadScope struct {
	mu     sync.Mutex
	values map[any]any
}

type readScopeKey struct{}

// NewReadScope returns a context with a new scope.
func NewReadScope(ctx context.Context) context.Context {
	return context.WithValue(ctx, readScopeKey{}, &ReadScope{})
}

// WithReadScope starts a scope unless the context has one. It is for a query that can be part of a larger one.
func WithReadScope(ctx context.Context) context.Context {
	if ctx.Value(readScopeKey{}) != nil {
		return ctx
	}
	return NewReadScope(ctx)
}

// InReadScope returns the state that the context's scope holds for an owner, which must always use the same type. The state
// starts as the zero value. Without a scope, each call returns a new one, so nothing is shared.
func InReadScope[T any](ctx context.Context, owner any) *T {
	scope, ok := ctx.Value(readScopeKey{}).(*ReadScope)
	if !ok {
		return new(T)
	}
	scope.mu.Lock()
	defer scope.mu.Unlock()
	if scope.values == nil {
		scope.values = map[any]any{}
	}
	state, ok := scope.values[owner].(*T)
	if !ok {
		state = new(T)
		scope.values[owner] = state
	}
	return state
}
