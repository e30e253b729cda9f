package work

import (
	"context"
	"sync"
)

// This file lets callers who ask the same question at the same time share an answer.

// SharedCall are those of one question. The zero value is ready for use; all methods may be
// called from any goroutine.
type SharedCall struct {
	mu      sync.Mutex
	running bool
	next    *round // nil: nobody waits for one.
}

type round struct {
	done chan struct{}
	err  error // Set before done is closed.
}

// Ask returns an answer to a question that was put after the call: who comes while one is
// under way waits for the next, because what it asks for may have happened after the first.
// It is the same question each time.
func (r *SharedCall) Ask(ctx context.Context, ask func() error) error {
	joined := r.join(ask)
	select {
	case <-joined.done:
		return joined.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *SharedCall) join(ask func() error) *round {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.next == nil {
		r.next = &round{done: make(chan struct{})}
	}
	joined := r.next
	if !r.running {
		r.running = true
		go r.run(ask)
	}
	return joined
}

// run asks until nobody waits.
func (r *SharedCall) run(ask func() error) {
	for {
		r.mu.Lock()
		now := r.next
		r.next, r.running = nil, now != nil
		r.mu.Unlock()
		if now == nil {
			return
		}
		now.err = ask()
		close(now.done)
	}
}
