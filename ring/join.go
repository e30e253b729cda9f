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
	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
)

// This file handles how a node joins and leaves its shard. places.go has the replica slots that record this in the catalog.

// ErrMoved ends Run when the node cannot continue in its replica slot. It rejoins the cluster at its next start,
// possibly in a different slot.
var ErrMoved = errors.New("this node was forgotten while it was running, or the catalog was rebuilt, claimed or failed over, and the cluster has continued without it: restart this node")

// enter acquires this node's replica slot. While the catalog is unavailable, it uses the membership saved in the data
// directory instead, or waits for the catalog if none is usable.
func (r *Ring) enter(ctx context.Context) error {
	if r.opts.Catalog.Provisional() && r.recall() { // Acquiring the slot may require a write to the bucket.
		r.log.Warn("the catalog log is unavailable; starting with the last known cluster membership")
		return nil
	}
	if !r.opts.Catalog.Known() {
		if r.recall() {
			r.log.Warn("the catalog is unavailable; starting with the last known cluster membership", "err", r.opts.Catalog.Away())
			return nil
		}
		r.log.Warn("waiting for the catalog", "err", r.opts.Catalog.Away())
	}
	if err := r.opts.Catalog.Await(ctx); err != nil || ctx.Err() != nil {
		return errors.Join(err, ctx.Err())
	}
	tries := work.Retry{What: "joining the cluster", First: time.Second, Most: 5 * time.Second, Log: r.log}
	for {
		err := r.join(ctx)
		if err == nil {
			tries.Succeeded()
		}
		if !errors.Is(err, series.ErrOverload) { // Retry only if the database is down again, or too busy to respond in time.
			return err
		}
		if work.Sleep(ctx, tries.Failed(err)) != nil {
			return err
		}
	}
}

// join acquires this node's replica slot, and sets aside any WAL from a slot that other nodes have since taken over.
func (r *Ring) join(ctx context.Context) (err error) {
	if r.self, err = r.register(ctx); err != nil {
		return fmt.Errorf("join the cluster: %w", err)
	}
	r.fresh.Store(r.self.New)
	saved := readMemo(r.opts.Dir) // Keep the saved membership until the first refresh, in case this node stops before then and the catalog is lost.
	if r.self.New || !slices.ContainsFunc(saved.Nodes, func(n Node) bool { return n.ID == r.self.ID && n.Shard == r.self.Shard }) {
		saved = memo{}
	}
	if err := r.notes.change(func(m *memo) { *m = memo{Nodes: saved.Nodes, Layout: r.shardMap()} }); err != nil {
		return err
	}
	return oldwal.SetAside(r.opts.Files, r.opts.Dir, r.self.Shard, r.self.New)
}

// keepPlace reacquires this node's slot if the node is missing from all, the current slot holders. That happens when a
// node is forgotten while it is still running. keepPlace returns the updated slot holders. Only lookNow calls it.
func (r *Ring) keepPlace(ctx context.Context, all []Node) ([]Node, error) {
	if r.moved {
		return nil, ErrMoved
	}
	own := func(n Node) bool { return n.ID == r.self.ID }
	if !r.left.Load() && !slices.ContainsFunc(all, own) {
		r.joining.Store(true)
	}
	if !r.left.Load() && (r.joining.Load() || r.recalled.Load()) { // A node that started from the saved membership may have a new address.
		if err := r.opts.Catalog.LogUnread(); err != nil { // An outdated catalog would look as if this node had moved.
			return nil, err
		}
		again, err := r.register(ctx)
		if err != nil {
			return nil, err
		}
		if r.moved = again.Shard != r.self.Shard || again.New || r.laterLayout() != nil; r.moved {
			if r.reassigned = again.Shard != r.self.Shard && r.idle(); r.reassigned { // An outage interrupted its move.
				return nil, ErrReassigned
			}
			return nil, ErrMoved
		}
		r.recalled.Store(false)
		if r.joining.Swap(false) {
			r.log.Warn("this node was forgotten while it was running and has rejoined the cluster")
		}
		if all, err = r.read(ctx); err != nil {
			return nil, err
		}
	}
	if at := slices.IndexFunc(all, own); at >= 0 && all[at].New && !r.fresh.Load() { // The database was reverted to an earlier state.
		if err := settlePlace(ctx, r.opts.Catalog, r.self.ID); err != nil {
			return nil, err
		}
		return r.read(ctx)
	}
	return all, nil
}

// Confirm implements storage.Peers. A flush without a quorum first marks the vacant slots of its shard
// (markVacantPlaces), so a node that holds its slot and has not found that mark has missed no such flush.
func (r *Ring) Confirm(ctx context.Context) (context.Context, error) {
	for range 2 {
		held, err := r.opts.Catalog.Slots(ctx)
		if err != nil {
			return nil, err
		}
		at := slices.IndexFunc(held, func(s catalog.Slot) bool { return s.Holder == r.self.ID })
		// Both flags stay set from before keepPlace acquires a slot until it has found no mark there.
		if at >= 0 && !r.joining.Load() && !r.recalled.Load() {
			return catalog.UnderSlot(ctx, held[at]), nil
		}
		if err := r.look(ctx); err != nil {
			return nil, err
		}
	}
	return nil, errNotReplica
}

// settle clears this node's New flag once all samples from before it joined have been flushed. Until then the other
// replicas do not count it towards a quorum, because some of them may still be counting the slot's previous holder.
func (r *Ring) settle(ctx context.Context) {
	own, err := r.localStore()
	if err != nil {
		return
	}
	if others := len(r.members.Load().others); r.met == 0 && others > 0 && r.Reached() == 1+others {
		now, err := own.Generation()
		if err != nil || own.Follow(now+1) != nil {
			return
		}
		r.met = now + 1
	}
	if r.met == 0 || own.Refresh(ctx) != nil || own.Flushed() < r.met-1 {
		return
	}
	if err := settlePlace(ctx, r.opts.Catalog, r.self.ID); err != nil {
		r.log.Warn("failed to record in the catalog that this replica is in sync", "err", err)
		return
	}
	if err := r.rememberInSync(); err != nil {
		r.log.Warn("failed to record on disk that this replica is in sync", "err", err)
		return
	}
	r.fresh.Store(false)
	r.log.Info("replica is in sync")
	go r.direct.announce(context.Background(), r.members.Load().others) // The other replicas may be about to announce the same to this one.
}

// Leave removes this node from its cluster. It stops accepting writes and flushes its shard. Its slot is free when
// Leave returns, and its name when the node has stopped. After an error it remains a replica.
//
// Errors: series.ErrInvalid if the remaining replicas would not be a quorum; series.ErrNotReady if one of them does not
// respond or is leaving too.
func (r *Ring) Leave(ctx context.Context) error {
	r.leaving.Lock()
	defer r.leaving.Unlock()
	if !r.keeps() || r.left.Load() {
		return nil
	}
	if err := r.leave(ctx); err != nil {
		r.left.Store(false)
		r.lookSoon() // If the slot was released after all, keepPlace reacquires it.
		return fmt.Errorf("leave the cluster: %w", err)
	}
	r.released.Store(true)
	defer close(r.removed)
	r.direct.announce(ctx, r.members.Load().others)
	r.log.Info("this node has left the cluster and can be stopped")
	return nil
}

// leaveTerm is the term of the lease that lets only one replica of a shard leave at a time.
const leaveTerm = 10 * time.Second

func (r *Ring) leave(ctx context.Context) error {
	if err := r.opts.Catalog.Current(ctx); err != nil {
		return err
	}
	if !r.idle() {
		lease, err := r.opts.Catalog.Acquire(ctx, fmt.Sprint(catalog.LeaveLeasePrefix, r.self.Shard), r.self.ID, leaveTerm)
		if errors.Is(err, catalog.ErrHeld) {
			return series.Errorf(series.ErrNotReady, "another replica of shard %d is leaving", r.self.Shard)
		}
		if err != nil {
			return err
		}
		defer r.keepLease(ctx, lease, leaveTerm)()
		if err := r.checkRemaining(ctx); err != nil {
			return err
		}
		r.left.Store(true)
		if err := r.shard(r.self.Shard).flush(ctx); err != nil {
			return err
		}
		if err := r.dropFlushed(ctx); err != nil {
			return err
		}
	} else { // An idle node has only empty generations, but their flushes would fail and log errors without a slot.
		bounded, cancel := context.WithTimeout(ctx, callMost/2)
		defer cancel()
		_ = r.dropFlushed(bounded)
	}
	r.left.Store(true)
	if err := r.notes.change(func(m *memo) { *m = memo{} }); err != nil {
		return err
	}
	return leavePlace(ctx, r.opts.Catalog, r.self.ID)
}

// dropFlushed drops this node's copy of the generations that another replica has flushed. Only a node that still holds
// its slot can do that (see Confirm).
func (r *Ring) dropFlushed(ctx context.Context) error {
	own, err := r.localStore()
	if err != nil {
		return err
	}
	if err := own.Refresh(ctx); err != nil {
		return err
	}
	if err := own.Follow(own.Flushed() + 1); err != nil {
		return err
	}
	return own.FlushFrozen(ctx)
}

// checkRemaining returns an error unless the other replicas of the shard are a quorum, in sync and responding.
func (r *Ring) checkRemaining(ctx context.Context) error {
	if err := r.look(ctx); err != nil {
		return err
	}
	others := r.members.Load().others
	if need := 1 + r.quorum.need; len(others) < need {
		return series.Errorf(series.ErrInvalid, "shard %d would lose its quorum: %d of %d replicas would remain, %d required; add a replica or remove the whole shard",
			r.self.Shard, len(others), r.self.Size, need)
	}
	for _, n := range others {
		if _, err := r.direct.askPositions(ctx, n); err != nil { // A replica that is not in sync rejects this call.
			return series.Errorf(series.ErrNotReady, "replica %s is not available: %w", n.Name, err)
		}
	}
	return nil
}

// forget releases the slot of a permanently lost node. If that node is in fact still running, it reacquires the slot. A
// replica that is given its own name leaves the cluster instead.
func (r *Ring) forget(ctx context.Context, name string) error {
	lost, err := findNode(ctx, r.opts.Catalog, name)
	if err != nil {
		return err
	}
	if lost.ID == r.self.ID && r.keeps() {
		return r.Leave(ctx)
	}
	if err := forgetNode(ctx, r.opts.Catalog, lost.ID); err != nil {
		return err
	}
	if !r.clustered() { // It cannot call the replicas, which notice the change at their next membership refresh.
		return nil
	}
	r.direct.announce(ctx, []Node{lost}) // If it is still running, it reacquires its slot before the others notice.
	all, err := r.read(ctx)
	if err != nil {
		return nil // The replicas notice at their next membership refresh.
	}
	r.direct.announce(ctx, slices.DeleteFunc(all, func(n Node) bool { return n.Shard != lost.Shard }))
	return nil
}

// announceMost bounds how long announce waits for nodes to refresh their membership.
const announceMost = time.Second

// announce notifies nodes that a replica of their shard has acquired or lost its slot. Nodes that it cannot reach
// notice at their next membership refresh.
func (c *client) announce(ctx context.Context, to []Node) {
	ctx, cancel := context.WithTimeout(ctx, announceMost)
	defer cancel()
	var all sync.WaitGroup
	for _, n := range to {
		all.Go(func() { _ = c.notify(ctx, http.MethodPost, n, "look") })
	}
	all.Wait()
}

// ServeForget handles a POST that declares the node in the "node" parameter permanently lost. In a cluster, this frees
// its slot for another node. Outside a cluster, it stops its successor from waiting for its unflushed
// samples. With the "disk" parameter instead, it calls ForgetDisk.
func (r *Ring) ServeForget(w http.ResponseWriter, req *http.Request) {
	name := req.FormValue("node")
	switch {
	case name != "" && req.FormValue("disk") != "":
		http.Error(w, "specify either node or disk, not both", http.StatusBadRequest)
	case r.Shared() && req.FormValue("disk") != "":
		respond(w, r.ForgetDisk(req.Context(), req.FormValue("disk")))
	case r.keeps() || r.Shared():
		respond(w, r.forgetAny(req.Context(), name))
	default:
		http.Error(w, noCluster, http.StatusBadRequest)
	}
}

// forgetAny forgets a replica or an unreplicated node. A name that stands for both means the one of this node's own kind.
func (r *Ring) forgetAny(ctx context.Context, name string) error {
	ownKind, otherKind := r.forget, r.ForgetUnflushed
	if !r.keeps() {
		ownKind, otherKind = otherKind, ownKind
	}
	err := ownKind(ctx, name)
	if !errors.Is(err, member.ErrUnknownNode) || !r.Shared() {
		return err
	}
	if otherErr := otherKind(ctx, name); !errors.Is(otherErr, member.ErrUnknownNode) {
		return otherErr
	}
	return err
}

const noCluster = "this node is not a cluster replica: cluster.replicas is 1, or the node does not have the ingest role"

func respond(w http.ResponseWriter, err error) {
	switch {
	case err == nil:
		w.WriteHeader(http.StatusNoContent)
	case errors.Is(err, series.ErrInvalid):
		http.Error(w, err.Error(), http.StatusBadRequest)
	default:
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
	}
}
