package storage

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"herringbone/storage/head"
	"herringbone/storage/shardrpc"
)

// Neighbours are nodes whose memory this one cannot read, because they share only the catalog and the bucket. They are the
// node that this one has replaced or, on a separate compactor, the node that serves the store. All methods may be called from any goroutine.
type Neighbours interface {
	// Unflushed names those that may have samples which are in no file of the catalog's snapshot.
	Unflushed() []string
	// ReportUnflushed tells them whether this node may have samples that are in no file. An error says that
	// they may not know. It takes a second at most.
	ReportUnflushed(ctx context.Context, unflushed bool) error
	// Shard lets them flush what a delete covers. They answer nothing else.
	shardrpc.Shard
}

// note is what Neighbours know of this node: they are told before the first write after a flush is
// acknowledged, and when everything is in files again.
type note struct {
	neighbours Neighbours // nil: nobody needs to know.

	writers atomic.Int64 // Appends under way.
	dirty   atomic.Bool  // Memory may have samples. Only settle makes it false.

	mu   sync.Mutex // Guards told, and is held while Neighbours are told.
	told bool       // They know that dirty is true.
}

// begin is called before a write, and its end after it. If the catalog cannot be reached, the write
// continues and settle tells them later. They wait for this node anyway, for as long as it accepts writes.
func (n *note) begin(ctx context.Context) (end func()) {
	if n.neighbours == nil {
		return func() {}
	}
	n.writers.Add(1)
	if !n.dirty.Load() {
		n.mu.Lock()
		defer n.mu.Unlock()
		if !n.dirty.Load() {
			n.told = n.neighbours.ReportUnflushed(ctx, true) == nil
			n.dirty.Store(true)
		}
	}
	return func() { n.writers.Add(-1) }
}

// settle tells Neighbours what they do not know yet. empty reports whether everything is in files.
func (n *note) settle(ctx context.Context, empty func() bool) {
	if n.neighbours == nil || !n.dirty.Load() {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.dirty.Store(false) // Before the look: a write that begins now waits for mu, others are counted.
	if n.writers.Load() == 0 && empty() {
		n.told = false
		if n.neighbours.ReportUnflushed(ctx, false) == nil {
			return
		}
	}
	n.dirty.Store(true)
	if !n.told {
		n.told = n.neighbours.ReportUnflushed(ctx, true) == nil
	}
}

// allFlushed reports whether everything is in files.
func (s *Store) allFlushed() bool {
	view, err := s.View()
	if err != nil {
		return false
	}
	defer view.Close()
	return !slices.ContainsFunc(view.Generations, func(g *head.Generation) bool { return !g.Empty() })
}
