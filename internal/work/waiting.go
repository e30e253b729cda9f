package work

import (
	"context"
	"sync"
	"sync/atomic"
)

// EachWaiting is EachWith for calls that also wait for the network or a disk, which they do inside Wait. Up to limit calls are in
// progress at a time, but no more than cores of them compute. If nothing waits, it therefore costs what EachWith does.
//
// Outside Wait, a call must not block on anything that a waiting call holds. That call needs a core to continue.
func EachWaiting(ctx context.Context, cores, limit, n int, fn func(ctx context.Context, i int) error) error {
	cores = min(cores, limit, n)
	p := &waitingPool{ctx: ctx, fn: fn, errs: make([]error, n), cores: make(chan struct{}, cores)}
	p.spare.Store(int64(limit - cores))
	for range cores - 1 {
		p.running.Go(p.work)
	}
	if n > 0 {
		p.work()
	}
	p.running.Wait()
	if panicked := p.panicked.Load(); panicked != nil {
		panic(*panicked)
	}
	for _, err := range p.errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// waitingPool is one call of EachWaiting.
type waitingPool struct {
	ctx  context.Context
	fn   func(ctx context.Context, i int) error
	errs []error

	cores    chan struct{} // Has an element for each worker that computes.
	spare    atomic.Int64  // How many more workers may start.
	next     atomic.Int64
	failed   atomic.Bool
	panicked atomic.Pointer[any]
	running  sync.WaitGroup
}

// waitingWorker is a goroutine of a pool.
type waitingWorker struct {
	pool    *waitingPool
	hasCore atomic.Bool
}

type waitingWorkerKey struct{}

func (p *waitingPool) work() {
	w := &waitingWorker{pool: p}
	ctx := context.WithValue(p.ctx, waitingWorkerKey{}, w)
	w.takeCore()
	defer func() {
		w.giveCore()
		if value := recover(); value != nil {
			value = withStack(value)
			p.panicked.Store(&value)
			p.failed.Store(true)
		}
	}()
	for !p.failed.Load() {
		i := int(p.next.Add(1)) - 1
		if i >= len(p.errs) {
			return
		}
		p.errs[i] = p.fn(ctx, i)
		if p.errs[i] != nil {
			p.failed.Store(true)
		}
	}
}

func (w *waitingWorker) takeCore() {
	w.pool.cores <- struct{}{}
	w.hasCore.Store(true)
}

// giveCore reports whether the worker had a core.
func (w *waitingWorker) giveCore() bool {
	had := w.hasCore.CompareAndSwap(true, false)
	if had {
		<-w.pool.cores
	}
	return had
}

// Wait calls wait, which blocks without computing. If ctx is that of a call of EachWaiting, another call gets the core meanwhile.
func Wait(ctx context.Context, wait func() error) error {
	w, _ := ctx.Value(waitingWorkerKey{}).(*waitingWorker)
	if w == nil || !w.giveCore() {
		return wait()
	}
	defer w.takeCore()
	p := w.pool
	if int(p.next.Load()) < len(p.errs) && p.spare.Add(-1) >= 0 {
		p.running.Go(p.work)
	}
	return wait()
}
