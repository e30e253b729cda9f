package engine

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/limits"
	"herringbone/storage/series"
)

// gate bounds the queries that run at once and knows how many do. Large queries, which are
// those that have outgrown the budget's small lane, get only some of its slots: however many there are,
// small queries go on. Tenants share both fairly.
type gate struct {
	slots   *work.FairSemaphore[series.Tenant]
	large   *work.FairSemaphore[series.Tenant]
	running *atomic.Int64
	// bypass is the gate for live rule evaluations. It has no bound, but shares running, because they use cores too.
	bypass *gate
}

// largeShare is the part of the slots that large queries may have, in quarters.
const largeShare = 3

func newGate(n int) *gate {
	slots := func(n int64) *work.FairSemaphore[series.Tenant] { return work.NewFairSemaphore[series.Tenant](n, nil) }
	g := &gate{slots: slots(int64(n)), large: slots(int64(max(n*largeShare/4, 1))), running: new(atomic.Int64)}
	g.bypass = &gate{slots: slots(work.Unbounded), large: slots(work.Unbounded), running: g.running}
	return g
}

// gateFor returns the gate that the query of ctx has to pass.
func (e *Engine) gateFor(ctx context.Context) *gate {
	if limits.IsLiveRule(ctx) {
		return e.gate.bypass
	}
	return e.gate
}

// enter waits for a slot and returns how many are then in use. The error is
// that of ctx.
func (g *gate) enter(ctx context.Context, t series.Tenant) (running int, err error) {
	if err := g.slots.Acquire(ctx, t, 1); err != nil {
		return 0, err
	}
	return int(g.running.Add(1)), nil
}

// tryEnterLarge is enter for a large query that must not wait.
func (g *gate) tryEnterLarge(t series.Tenant) (running int, ok bool) {
	if !g.large.TryAcquire(t, 1) {
		return 0, false
	}
	if !g.slots.TryAcquire(t, 1) {
		g.large.Release(t, 1)
		return 0, false
	}
	return int(g.running.Add(1)), true
}

func (g *gate) leave(t series.Tenant) {
	g.running.Add(-1)
	g.slots.Release(t, 1)
}

// slot is one query's slot in a gate. It may have several goroutines, of which
// some wait for memory: then it has none.
type slot struct {
	gate   *gate
	tenant series.Tenant

	mu      sync.Mutex // Guards what follows.
	waiting int        // Goroutines that wait for memory.
	held    bool       // It has a slot.
	large   bool       // It has one of the large ones as well.
	ended   bool
}

// begin waits for the query's first slot, and returns how many are then in use. The caller calls end, even after an error.
func (s *slot) begin(ctx context.Context, large bool) (running int, err error) {
	if large {
		if err := s.gate.large.Acquire(ctx, s.tenant, 1); err != nil {
			return 0, err
		}
		s.large = true
	}
	running, err = s.gate.enter(ctx, s.tenant)
	s.held = err == nil
	return running, err
}

// leave is called before a goroutine waits for memory.
func (s *slot) leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting++
	s.free()
}

// end is called when the query has ended.
func (s *slot) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ended = true
	s.free()
}

// free gives up what it has.
func (s *slot) free() {
	if s.large {
		s.gate.large.Release(s.tenant, 1)
	}
	if s.held {
		s.gate.leave(s.tenant)
	}
	s.held, s.large = false, false
}

// enter is called after such a wait, and waits for a slot. Only the last goroutine
// needs one: the others go on under it.
func (s *slot) enter(ctx context.Context) error {
	s.mu.Lock()
	s.waiting--
	others := s.waiting > 0
	s.mu.Unlock()
	if others {
		return nil
	}
	if err := s.gate.large.Acquire(ctx, s.tenant, 1); err != nil {
		return err
	}
	if _, err := s.gate.enter(ctx, s.tenant); err != nil {
		s.gate.large.Release(s.tenant, 1)
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	needless := s.held || s.waiting > 0 || s.ended
	if needless { // Another goroutine got one, or waits again.
		s.gate.large.Release(s.tenant, 1)
		s.gate.leave(s.tenant)
		return nil
	}
	s.held, s.large = true, true
	return nil
}

// turns lets as many queries begin at once as there are cores, those of a tenant in the order in which they
// came: if many short queries ran at once, all would end late, and would hold more memory
// until then. After turnTime the next query begins although this one still runs, so long
// queries and slow disks delay no others.
type turns struct {
	*work.FairSemaphore[series.Tenant]
}

const turnTime = 100 * time.Millisecond

func newTurns() turns { return turns{work.NewFairSemaphore[series.Tenant](int64(work.Cores()), nil)} }

// take waits for a turn. end gives it back; it may be called several times.
func (f turns) take(ctx context.Context, t series.Tenant) (end func(), err error) {
	if err := f.Acquire(ctx, t, 1); err != nil {
		return nil, err
	}
	free := sync.OnceFunc(func() { f.Release(t, 1) })
	timer := time.AfterFunc(turnTime, free)
	return func() { timer.Stop(); free() }, nil
}

// turn is the series.Turn of one query.
//
// With a shared catalog, every query starts by waiting for the network. When its first selector can be read, it queues for a
// second turn, so that queries still start their work in order. It never gets a third: on a busy node, each
// selector would have to wait behind all other queries.
type turn struct {
	turns  turns
	tenant series.Tenant

	mu        sync.Mutex // Guards what follows.
	release   func()     // From turns.take.
	yielded   bool
	mayResume bool
}

// begin waits for a query's first turn.
func (f turns) begin(ctx context.Context, t series.Tenant) (*turn, error) {
	release, err := f.take(ctx, t)
	if err != nil {
		return nil, err
	}
	return &turn{turns: f, tenant: t, release: release, mayResume: true}, nil
}

// Yield implements series.Turn.
func (t *turn) Yield() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.yielded = true
	t.release()
}

// Resume implements series.Turn. It waits without the lock, because other queries can depend on a goroutine that calls Yield.
func (t *turn) Resume(ctx context.Context) {
	t.mu.Lock()
	needed := t.yielded && t.mayResume
	t.mayResume = false
	t.mu.Unlock()
	if !needed {
		return
	}
	release, err := t.turns.take(ctx, t.tenant)
	if err != nil { // The query is about to fail.
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.release = release
}

// end yields the turn and prevents another.
func (t *turn) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mayResume = false
	t.release()
}
