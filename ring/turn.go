package ring

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"herringbone/internal/work"
	"herringbone/storage/catalog"
)

const (
	// flushLease is held by the node that flushes for all of a shard.
	flushLease = catalog.FlushLease
	// flushTerm is how long the others wait for one that was killed meanwhile. Should two
	// flush, the catalog takes what the first one commits.
	flushTerm = 6 * time.Second
	// flushPause is between two looks whether another node has flushed.
	flushPause = 100 * time.Millisecond
)

// Turn implements storage.Peers.
func (r *Ring) Turn(ctx context.Context, generation uint64) (end func(), done bool, err error) {
	own, err := r.localStore()
	if err != nil {
		return nil, false, err
	}
	r.quorum.forgetBefore(generation)
	flushed := func() bool {
		err = own.Refresh(ctx)
		return err == nil && own.Flushed() >= generation
	}
	for {
		if flushed() || err != nil {
			return nil, err == nil, err
		}
		lease, err := r.opts.Catalog.Acquire(ctx, r.flushLease(), r.self.ID, flushTerm)
		switch {
		case err == nil:
			end := r.keepLease(ctx, lease, flushTerm)
			if done := flushed(); done || err != nil { // Before this one had the lease.
				end()
				return nil, done, err
			}
			return end, false, nil
		case !errors.Is(err, catalog.ErrHeld):
			return nil, false, err
		}
		if err := work.Sleep(ctx, flushPause); err != nil {
			return nil, false, err
		}
	}
}

func (r *Ring) flushLease() string {
	if r.self.Shard == 0 {
		return flushLease
	}
	return fmt.Sprint(flushLease, "/", r.self.Shard)
}

// keepLease renews a lease until release is called. Renewal errors are harmless: if two nodes both believe that they
// hold the lease, the catalog rejects the later commit.
func (r *Ring) keepLease(ctx context.Context, l catalog.Lease, term time.Duration) (release func()) {
	renewing, stop := context.WithCancel(ctx)
	var loop sync.WaitGroup
	loop.Go(func() {
		tick := time.NewTicker(term / 3)
		defer tick.Stop()
		for {
			select {
			case <-renewing.Done():
				return
			case <-tick.C:
				l, _ = r.opts.Catalog.Renew(renewing, l, term)
			}
		}
	})
	return func() {
		stop()
		loop.Wait()
		_ = r.opts.Catalog.Release(context.WithoutCancel(ctx), l)
	}
}

// A partitioned node can have writes in its WAL that it rejected because no other replica stored them. When it
// reconnects, they would be in the same generation as the writes that the others have acknowledged in the meantime, and
// nothing would show which of two writes to the same series and timestamp came later. So the other replicas end the
// generation as soon as they lose contact with a node, well before that node rejects a write. A later generation always
// takes precedence over an earlier one, whatever is added to the earlier one afterwards. Ending the generation requires
// a quorum, so the partitioned node stays behind.

// begunAlone is how many generations a node may begin before it notices that it is partitioned. Until then, it ingests
// no more than the requests that are waiting for other replicas.
const begunAlone = 3

// lost tracks the last generation in which a lost node may have writes that no other replica knows of.
type lost struct {
	generation atomic.Uint64
	news       chan struct{} // Signals endLost. It has a capacity of one.
	ends       *rate.Limiter // Each ended generation causes a flush, so a flapping connection must be rate limited.
}

func newLost() *lost {
	return &lost{news: make(chan struct{}, 1), ends: rate.NewLimiter(rate.Every(time.Second), 20)}
}

// add is called when a node is lost, with the last generation that it may have written to.
func (l *lost) add(generation uint64) {
	for old := l.generation.Load(); old < generation && !l.generation.CompareAndSwap(old, generation); old = l.generation.Load() {
	}
	select {
	case l.news <- struct{}{}:
	default:
	}
}

// endLost ends the generations that lost nodes may have written to, until ctx ends.
func (r *Ring) endLost(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.lost.news:
		}
		for !r.end(ctx, r.lost.generation.Load()) {
			if work.Sleep(ctx, firstPause) != nil {
				return
			}
		}
	}
}

// end ends a generation on a quorum. It returns false if it has to be retried, such as when no quorum is reachable.
func (r *Ring) end(ctx context.Context, generation uint64) bool {
	own, err := r.localStore()
	if err != nil {
		return false
	}
	if now, err := own.Generation(); err != nil || now > generation || r.idle() { // An idle shard has no writes to end.
		return true
	}
	asking, cancel := context.WithTimeout(ctx, silence)
	defer cancel()
	if _, err := r.ask(asking, r.direct.askSeal("seal", generation)); err != nil {
		return false
	}
	_ = own.Follow(generation + 1) // If this fails, the other replicas report the new generation at this node's next write.
	_ = r.lost.ends.Wait(ctx)
	return true
}
