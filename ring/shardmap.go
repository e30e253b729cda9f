package ring

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A layout change has these steps. The node that holds changeLease coordinates them.
//
//  1. prepared: the affected shards, which hold samples of the tenants that move, have flushed once. Little is
//     then left to flush while writes are paused.
//  2. closed: the catalog has a new epoch with the old and the new assignment. A node that adopts the epoch pauses
//     the writes of the tenants that move.
//  3. adopted: a majority of each affected shard has adopted it. Replicas stream only within one epoch, so no
//     write of an earlier epoch can be acknowledged there any more.
//  4. flushed: the affected shards have flushed again. The shards that gain tenants must then still have a quorum.
//  5. opened: the new assignment has replaced the old one, and writes resume.
//  6. released: the nodes of a removed shard have given up their replica slots.
//
// So a series is in the memory of one shard at a time, and the order of its files is the order of its writes.
// If step 3 or 4 fails, the old assignment is restored under yet another epoch. That is safe because nothing has been
// written under the new one. If the coordinator dies after step 2, another node continues.

const (
	// followEvery is how often the catalog's snapshot is looked at. That costs nothing.
	followEvery = 20 * time.Millisecond
	// adoptTimeout bounds step 3, and pauseTimeout steps 3 and 4 together.
	adoptTimeout = 15 * time.Second
	pauseTimeout = 45 * time.Second
	// reconnectGrace is how long after adopting an epoch writes wait for the replicas to reconnect, instead of failing.
	reconnectGrace = 3 * time.Second
	// maxDrained bounds Assignment.Drained.
	maxDrained = 2000

	changeLease = catalog.ShardChangeLease
	changeTerm  = 10 * time.Second
)

// run adopts layouts until ctx ends, and completes changes whose coordinator has died.
func (r *router) run(ctx context.Context) error {
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	var resuming sync.WaitGroup
	defer resuming.Wait()
	tries := work.Retry{What: "resharding", First: followEvery, Most: time.Second, Log: r.ring.log}
	settled := time.Now()
	for {
		var now *manifest.Layout // Read under the lock, so that it cannot replace a later one that was saved in between.
		if err := r.ring.notes.change(func(m *memo) { now = r.ring.shardMap(); m.Layout = now }); err != nil {
			if work.Sleep(ctx, tries.Failed(err)) != nil {
				return nil
			}
			continue
		}
		tries.Succeeded()
		r.moveSeries(ctx, r.places, now) // Only follow changes r.places.
		r.follow(now)
		if !unfinished(now) {
			settled = time.Now()
		} else if time.Since(settled) > r.takeOverAfter {
			settled = time.Now()
			resuming.Go(func() { r.ring.resume(ctx) })
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

func unfinished(l *manifest.Layout) bool { return l.Next != nil || len(l.Removing) > 0 }

// follow makes this node's writes use a layout. If its epoch is new, the writes in progress end first.
func (r *router) follow(now *manifest.Layout) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.places == now {
		return
	}
	if r.places.Epoch != now.Epoch {
		before := r.running
		r.places, r.running = nil, &sync.WaitGroup{}
		r.mu.Unlock()
		before.Wait()
		r.adopt(now.Epoch)
		r.mu.Lock()
	}
	r.places = now
	close(r.changed)
	r.changed = make(chan struct{})
}

// adoptEpoch ends the replication streams of earlier epochs.
func (r *Ring) adoptEpoch(epoch uint64) {
	if current, _ := r.streams.current(); epoch <= current {
		return
	}
	now := time.Now()
	r.adoptedAt.Store(&now)
	r.quorum.disconnect() // The links notice only after writes have resumed.
	r.streams.adopt(epoch)
}

// reconnecting reports whether this node lacks a quorum, probably only because of a new epoch.
func (r *Ring) reconnecting() bool {
	at := r.adoptedAt.Load()
	return at != nil && time.Since(*at) < reconnectGrace && !r.left.Load() && r.Ready() != nil
}

// changeLayout applies edit to a copy of the current assignment, and makes the result the layout.
//
// An error that wraps series.ErrInvalid means that the change was rejected. After any other error it may have
// started, and then completes or rolls back automatically.
func (r *Ring) changeLayout(ctx context.Context, edit func(next *manifest.Assignment) error) error {
	if !r.clustered() {
		return series.Errorf(series.ErrInvalid, "this node is not part of a cluster: cluster.replicas is 1")
	}
	select {
	case r.changing <- struct{}{}:
		defer func() { <-r.changing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	return r.coordinate(ctx, func(ctx context.Context) error {
		if err := r.complete(ctx); err != nil {
			return fmt.Errorf("complete the previous layout change: %w", err)
		}
		now := r.opts.Catalog.Snapshot().Layout()
		next := now.Clone()
		if err := edit(next); err != nil || next.Equal(&now.Assignment) {
			return err
		}
		change := &manifest.Layout{Epoch: now.Epoch + 1, Assignment: now.Assignment, Next: next}
		if err := r.checkChange(ctx, change); err != nil {
			return err
		}
		r.recordDrained(change)
		if err := r.flushShards(ctx, change.Affected()); err != nil {
			return fmt.Errorf("the layout was not changed, because the affected shards must be running and able to flush: %w", err)
		}
		r.logStep("prepared", change)
		if err := r.setLayout(ctx, change); err != nil {
			return err
		}
		r.logStep("closed", change)
		return r.complete(ctx)
	})
}

// resume completes an interrupted change, unless a node is still coordinating it.
func (r *Ring) resume(ctx context.Context) {
	select {
	case r.changing <- struct{}{}:
		defer func() { <-r.changing }()
	default:
		return
	}
	if err := r.coordinate(ctx, r.complete); err != nil && ctx.Err() == nil && !errors.Is(err, catalog.ErrHeld) {
		r.log.Warn("failed to complete an interrupted layout change", "err", err)
	}
}

// coordinate calls fn with changeLease held, and with the current layout and members.
func (r *Ring) coordinate(ctx context.Context, fn func(context.Context) error) error {
	lease, err := r.opts.Catalog.Acquire(ctx, changeLease, r.self.ID, changeTerm)
	if errors.Is(err, catalog.ErrHeld) {
		return fmt.Errorf("cannot start resharding; another node may be resharding already: %w", err)
	}
	if err != nil {
		return fmt.Errorf("cannot start resharding: %w", err)
	}
	defer r.keepLease(ctx, lease, changeTerm)()
	if _, err := r.opts.Catalog.SyncLog(ctx); err != nil { // The previous coordinator's last step may still be on its way to the catalog log.
		return err
	}
	if err := errors.Join(r.opts.Catalog.Current(ctx), r.look(ctx), r.checkCatalogLayout()); err != nil {
		return err
	}
	return fn(catalog.UnderLease(ctx, lease))
}

// setLayout does not wrap the cause: a lost lease is a catalog conflict, which would pass for an invalid request.
func (r *Ring) setLayout(ctx context.Context, l *manifest.Layout) error {
	if err := r.opts.Catalog.SetLayout(ctx, l); err != nil {
		return series.Errorf(series.ErrNotReady, "the layout change was interrupted, and completes or rolls back automatically: %s", err.Error())
	}
	return nil
}

func (r *Ring) logStep(step string, l *manifest.Layout) {
	r.log.Info("changing the shard layout", "step", step, "epoch", l.Epoch)
}

// checkChange returns an error if a change must not start.
func (r *Ring) checkChange(ctx context.Context, change *manifest.Layout) error {
	next := change.Next
	for t, p := range next.Tenants {
		for _, shard := range p.Shards {
			if !slices.Contains(next.Shards, shard) {
				return series.Errorf(series.ErrInvalid, "cannot drain shard %d: tenant %s is pinned to it; unpin the tenant or pin it to other shards first", shard, t)
			}
		}
	}
	for _, shard := range without(next.Shards, change.Shards) {
		if err := r.shard(shard).checkComplete(ctx); err != nil {
			return err
		}
		if slices.ContainsFunc(r.nodesOf(shard), func(n Node) bool { return n.New }) {
			return series.Errorf(series.ErrNotReady, "the replicas of shard %d are not in sync yet; try again in a few seconds", shard)
		}
	}
	return nil
}

// recordDrained updates the drained nodes in the target of a change.
func (r *Ring) recordDrained(change *manifest.Layout) {
	next := change.Next
	drained := append(without(change.Shards, next.Shards), next.Removing...)
	for _, n := range r.members.Load().all {
		switch {
		case slices.Contains(next.Shards, n.Shard):
			next.Drained = without(next.Drained, []string{n.ID})
		case slices.Contains(drained, n.Shard) && !slices.Contains(next.Drained, n.ID):
			next.Drained = append(next.Drained, n.ID)
		}
	}
	next.Drained = next.Drained[max(0, len(next.Drained)-maxDrained):]
}

// without returns a copy of list that has no element of others.
func without[T comparable](list, others []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return slices.Contains(others, v) })
}

// complete runs the steps after step 2 that the layout in the catalog still needs.
func (r *Ring) complete(ctx context.Context) error {
	l := r.opts.Catalog.Snapshot().Layout()
	if l.Next != nil {
		if err := r.emptyAffected(ctx, l); err != nil {
			return r.rollBack(ctx, l, err)
		}
		l = &manifest.Layout{Epoch: l.Epoch, Assignment: *l.Next}
		if err := r.setLayout(ctx, l); err != nil {
			return err
		}
		r.logStep("opened", l)
	}
	if len(l.Removing) == 0 {
		return nil
	}
	for _, shard := range l.Removing {
		if err := r.releaseSlots(ctx, shard); err != nil {
			return err
		}
	}
	r.logStep("released", l)
	done := &manifest.Layout{Epoch: l.Epoch + 1, Assignment: l.Assignment}
	done.Removing = nil
	return r.setLayout(ctx, done)
}

// emptyAffected runs steps 3 and 4.
func (r *Ring) emptyAffected(ctx context.Context, change *manifest.Layout) error {
	ctx, cancel := context.WithTimeout(ctx, pauseTimeout)
	defer cancel()
	affected := change.Affected()
	if err := eachShard(affected, func(shard int) error { return r.awaitAdoption(ctx, shard, change.Epoch) }); err != nil {
		return err
	}
	r.logStep("adopted", change)
	if err := r.flushShards(ctx, affected); err != nil {
		return err
	}
	r.logStep("flushed", change)
	// Tenants cannot leave a shard that is down, so they must not be moved to one that has died since checkChange.
	return eachShard(gainedShards(change), func(shard int) error { return r.awaitAdoption(ctx, shard, change.Epoch) })
}

// gainedShards returns the shards that a change adds, or to which it pins a tenant.
func gainedShards(change *manifest.Layout) []int {
	gained := without(change.Next.Shards, change.Shards)
	for t := range change.Next.Tenants {
		gained = append(gained, without(change.Next.ShardsOf(t), change.ShardsOf(t))...)
	}
	return normalized(gained)
}

func (r *Ring) rollBack(ctx context.Context, change *manifest.Layout, cause error) error {
	if err := r.setLayout(ctx, &manifest.Layout{Epoch: change.Epoch + 1, Assignment: change.Assignment}); err != nil {
		return errors.Join(cause, err)
	}
	r.rollbacks.Inc()
	r.log.Warn("rolled back a shard layout change", "epoch", change.Epoch, "err", cause)
	return fmt.Errorf("the layout change was rolled back: %w", cause)
}

func (r *Ring) awaitAdoption(ctx context.Context, shard int, epoch uint64) error {
	ctx, cancel := context.WithTimeout(ctx, adoptTimeout)
	defer cancel()
	for {
		// A short timeout, so that a node that hangs does not delay the next poll of the others.
		poll, stop := context.WithTimeout(ctx, checkTimeout)
		err := r.shard(shard).checkQuorum(poll, epoch)
		stop()
		if err == nil {
			return nil
		}
		if work.Sleep(ctx, followEvery) != nil {
			return series.Errorf(series.ErrNotReady, "a majority of shard %d did not confirm within %v that it has paused writes", shard, adoptTimeout)
		}
	}
}

func (r *Ring) flushShards(ctx context.Context, shards []int) error {
	return eachShard(shards, func(shard int) error {
		if err := r.shard(shard).flush(ctx); err != nil {
			return fmt.Errorf("flush shard %d: %w", shard, err)
		}
		return nil
	})
}

// eachShard calls fn for all shards concurrently.
func eachShard(shards []int, fn func(shard int) error) error {
	errs := make([]error, len(shards))
	var wg sync.WaitGroup
	for i, shard := range shards {
		wg.Go(func() { errs[i] = fn(shard) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// releaseSlots makes the nodes of a drained shard leave the cluster. A running node has to do that itself,
// or it would reclaim its slot.
func (r *Ring) releaseSlots(ctx context.Context, shard int) error {
	for _, n := range r.nodesOf(shard) {
		call, cancel := context.WithTimeout(ctx, callMost)
		err := r.direct.notify(call, http.MethodPost, n, "leave")
		cancel()
		if status := statusOf(err); err != nil && (status == 0 || status == http.StatusMisdirectedRequest) { // It is not running.
			err = leavePlace(ctx, r.opts.Catalog, n.ID)
		}
		if err != nil {
			return series.Errorf(series.ErrNotReady, "shard %d is drained, but node %s has not left the cluster yet; this is retried automatically: %w", shard, n.Name, err)
		}
	}
	return r.look(ctx)
}
