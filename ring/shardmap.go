package ring

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/work"
)

// The number of shards can change: writes wait, everything in memory is brought to files, and then
// series have their new places. So a series is in the memory of one shard at a time, and the order of its
// files is that of its writes.

// followEvery is how often the catalog's snapshot is looked at. That costs nothing.
const followEvery = 20 * time.Millisecond

// run adopts changes until ctx ends, and finishes those that a node began which was lost.
func (r *router) run(ctx context.Context) error {
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	tries := work.Retry{What: "resharding", First: followEvery, Most: time.Second, Log: r.ring.log}
	closed := time.Time{}
	for {
		now := r.ring.shardMap()
		if err := r.ring.notes.change(func(m *memo) { m.Shards = now }); err != nil {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(tries.Failed(err)):
			}
			continue
		}
		tries.Succeeded()
		r.follow(now)
		switch {
		case !now.Closed:
			closed = time.Time{}
		case closed.IsZero():
			closed = time.Now()
		case time.Since(closed) > r.patience:
			if err := r.resume(ctx); err != nil && ctx.Err() == nil {
				r.ring.log.Warn("failed to resume an interrupted resharding", "err", err)
			}
			closed = time.Now()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// follow makes places those of this node's writes. Writes under way end first.
func (r *router) follow(now catalog.Shards) {
	r.mu.Lock()
	if r.places == now {
		r.mu.Unlock()
		return
	}
	before := r.running
	r.places.Closed, r.running = true, &sync.WaitGroup{}
	r.mu.Unlock()
	before.Wait()
	r.adopt(now.Epoch)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.places = now
	close(r.changed)
	r.changed = make(chan struct{})
}

// Change spreads the series over so many shards. Writes wait meanwhile, mostly for a second or
// two. All nodes of the shards must answer when it begins.
//
// Errors: series.ErrInvalid if there are not enough nodes. After others the change may have
// begun; then it is finished by itself.
func (r *router) Change(ctx context.Context, count int) error {
	if count < 1 || count > catalog.MostShards {
		return series.Errorf(series.ErrInvalid, "count must be between 1 and %d, got %d", catalog.MostShards, count)
	}
	if err := r.ring.look(ctx); err != nil { // The last node may have come just now.
		return err
	}
	for shard := range count {
		epochs, nodes, err := r.ring.shard(shard).epochs(ctx)
		if err != nil {
			return err
		}
		if len(epochs) < r.ring.self.Size {
			return series.Errorf(series.ErrInvalid, "shard %d is incomplete: %d registered, %d responding, %d replicas required", shard, nodes, len(epochs), r.ring.self.Size)
		}
	}
	if err := r.flush(ctx, r.ring.shardMap().InUse()); err != nil { // Then there is little to flush while writes wait.
		return err
	}
	r.changing.Lock()
	defer r.changing.Unlock()
	return r.change(ctx, func(now catalog.Shards, set func(catalog.Shards) error) error {
		if now.Closed {
			return r.finish(ctx, now, set)
		}
		if now.Count == count {
			return nil
		}
		next := catalog.Shards{Epoch: now.Epoch + 1, From: now.Count, Count: count, Closed: true}
		if err := set(next); err != nil {
			return err
		}
		r.ring.log.Info("resharding started", "from_shards", now.Count, "to_shards", count)
		return r.finish(ctx, next, set)
	})
}

// resume finishes a change, unless this node is about it.
func (r *router) resume(ctx context.Context) error {
	if !r.changing.TryLock() {
		return nil
	}
	defer r.changing.Unlock()
	return r.change(ctx, func(now catalog.Shards, set func(catalog.Shards) error) error {
		if !now.Closed {
			return nil
		}
		return r.finish(ctx, now, set)
	})
}

// finish opens the shards after a change. No write of before can be acknowledged any more when
// so many nodes of each shard know of the change that the others are too few; only then
// everything is flushed.
func (r *router) finish(ctx context.Context, change catalog.Shards, set func(catalog.Shards) error) error {
	for shard := range change.From {
		if err := r.adopted(ctx, shard, change.Epoch); err != nil {
			return err
		}
	}
	if err := r.flush(ctx, change.From); err != nil {
		return err
	}
	change.From, change.Closed = change.Count, false
	if err := set(change); err != nil {
		return err
	}
	r.ring.log.Info("resharding done", "shards", change.Count)
	return nil
}

// adoptMost is how long the nodes of a shard are waited for.
const adoptMost = 30 * time.Second

func (r *router) adopted(ctx context.Context, shard int, epoch uint64) error {
	ctx, cancel := context.WithTimeout(ctx, adoptMost)
	defer cancel()
	for {
		known, _, err := r.ring.shard(shard).epochs(ctx)
		n := 0
		for _, e := range known {
			if e >= epoch {
				n++
			}
		}
		if err == nil && n >= r.ring.self.Size-r.ring.self.Size/2 {
			return nil
		}
		select {
		case <-ctx.Done():
			return series.Errorf(series.ErrNotReady, "only %d of %d replicas of shard %d have paused writes: %w", n, r.ring.self.Size, shard, cmp.Or(err, ctx.Err()))
		case <-time.After(followEvery):
		}
	}
}

// flush brings what the first shards have in memory to files.
func (r *router) flush(ctx context.Context, shards int) error {
	errs := make([]error, shards)
	var wg sync.WaitGroup
	for shard := range shards {
		wg.Go(func() { errs[shard] = r.ring.shard(shard).flush(ctx) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("flush before resharding: %w", err)
	}
	return nil
}

const (
	// changeLease is held by the node that changes the number of shards.
	changeLease = "shards"
	changeTerm  = 10 * time.Second
)

// change lets fn replace what the catalog says by the next state. Nobody else does so before fn returns.
func (r *router) change(ctx context.Context, fn func(now catalog.Shards, set func(catalog.Shards) error) error) error {
	lease, err := r.ring.opts.Catalog.Acquire(ctx, changeLease, r.ring.self.ID, changeTerm)
	if err != nil {
		return fmt.Errorf("cannot start resharding; another node may be resharding already: %w", err)
	}
	ctx = catalog.UnderLease(ctx, lease)
	defer r.ring.keepLease(ctx, lease, changeTerm)()
	if err := r.ring.opts.Catalog.Current(ctx); err != nil {
		return err
	}
	return fn(r.ring.opts.Catalog.Snapshot().Shards(), func(next catalog.Shards) error {
		_, err := r.ring.opts.Catalog.Commit(ctx, catalog.Edit{
			Token: fmt.Sprint("shards/", next.Segment()),
			WAL:   &catalog.WALPosition{Node: catalog.ShardsLog, Segment: next.Segment()},
		})
		return err
	})
}

// ServeShards answers POST with a number, as count: over so many shards series are spread
// from then on.
func (r *Ring) ServeShards(w http.ResponseWriter, req *http.Request) {
	if !r.keeps() {
		http.Error(w, noCluster, http.StatusBadRequest)
		return
	}
	count, err := strconv.Atoi(req.FormValue("count"))
	if err != nil {
		err = series.Errorf(series.ErrInvalid, "count must be an integer, got %.30q", req.FormValue("count"))
	} else {
		err = r.router.Change(req.Context(), count)
	}
	respond(w, err)
}
