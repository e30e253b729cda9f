package ring

import (
	"context"
	"slices"
	"time"

	"herringbone/storage/series"
)

// ErrReassigned ends Run when an idle node has taken a slot in another shard. A store belongs to one shard, so the
// caller opens the store and the Ring again.
var ErrReassigned = series.Errorf(ErrMoved, "this node has taken a free replica slot in another shard")

// fillVacancy moves an idle node to the slot that it would choose at startup. all are the holders of slots.
// Only lookNow calls it.
func (r *Ring) fillVacancy(ctx context.Context, all []Node) error {
	if !r.leaving.TryLock() {
		return nil
	}
	defer r.leaving.Unlock()
	if !r.seesVacancy(all) {
		r.vacantSince = time.Time{}
		return nil
	}
	if r.vacantSince.IsZero() {
		r.vacantSince = time.Now()
	}
	if time.Since(r.vacantSince) < lookEvery { // A running node that was forgotten by mistake gets its slot back first.
		return nil
	}
	slots, err := places(ctx, r.opts.Catalog)
	if err != nil {
		return err
	}
	p, err := placeFor(r.opts.Self, slots, nil, r.shardMap().InUse())
	if err != nil || !p.free() {
		return err
	}
	r.joining.Store(true) // After an error, keepPlace finds out which slot this node has.
	taken, err := r.register(ctx)
	if err != nil {
		return err
	}
	if taken.Shard == r.self.Shard { // Another node was first.
		r.joining.Store(false)
		return nil
	}
	r.log.Info("taking a free replica slot", "shard", taken.Shard, "previous_shard", r.self.Shard)
	r.reassigned = true
	r.lookSoon()
	return ErrReassigned
}

// seesVacancy reports whether this node is free to move, and an active shard or its assigned one lacks a replica.
func (r *Ring) seesVacancy(all []Node) bool {
	l := r.shardMap()
	if !r.idle() || r.left.Load() || unfinished(l) {
		return false
	}
	holders := map[int]int{}
	for _, n := range all {
		holders[n.Shard]++
	}
	vacant := func(shard int) bool { return shard != r.self.Shard && holders[shard] < r.self.Size }
	assigned := r.opts.Self.Assigned
	return slices.ContainsFunc(l.Shards, vacant) || assigned != nil && vacant(*assigned)
}

// AwaitRemoval returns true once this node has left the cluster and coordinates no layout change, or false when ctx ends.
func (r *Ring) AwaitRemoval(ctx context.Context) bool {
	select {
	case <-r.removed:
	case <-ctx.Done():
		return false
	}
	select {
	case r.changing <- struct{}{}:
		<-r.changing
		return true
	case <-ctx.Done():
		return false
	}
}

// assignedShards returns the shards that nodes are configured for, by node name.
func (r *Ring) assignedShards(ctx context.Context) (map[string]*int, error) {
	if !r.Shared() {
		return nil, nil
	}
	nodes, err := r.UsedWithin(ctx, forGood)
	assigned := map[string]*int{}
	for _, n := range nodes {
		assigned[n.Name] = n.AssignedShard
	}
	return assigned, err
}

// checkSeparable rejects the removal of a shard if one of its nodes is assigned to the same shard as a misplaced replica of
// a remaining shard. A StatefulSet would stop both.
func checkSeparable(shard int, remaining []int, all []Node, assigned map[string]*int) error {
	for _, n := range all {
		want := assigned[n.Name]
		if want == nil || *want == n.Shard || !slices.Contains(remaining, n.Shard) {
			continue
		}
		if slices.ContainsFunc(all, func(m Node) bool { return m.Shard == shard && assigned[m.Name] != nil && *assigned[m.Name] == *want }) {
			return series.Errorf(series.ErrInvalid, "cannot remove shard %d: node %s is assigned to shard %d but is a replica of shard %d, so scaling down would stop the wrong nodes. "+
				"Swap the misplaced nodes that `herringbone cluster status` shows, one pair at a time: send POST /-/replicas/forget?node=NAME to each of the two, then restart both",
				shard, n.Name, *want, n.Shard)
		}
	}
	return nil
}
