package ring

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"herringbone/internal/work"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file has the layout changes that can be requested. See changeLayout for their errors.

// SetShardCount makes the shards 0 to count-1 the active ones. All of their nodes must respond.
func (r *Ring) SetShardCount(ctx context.Context, count int) error {
	if count < 1 || count > manifest.MostShards {
		return series.Errorf(series.ErrInvalid, "count must be between 1 and %d, got %d", manifest.MostShards, count)
	}
	return r.changeLayout(ctx, func(next *manifest.Assignment) error {
		next.Shards = manifest.FirstShards(count)
		return r.checkAllComplete(ctx, next.Shards)
	})
}

func (r *Ring) checkAllComplete(ctx context.Context, shards []int) error {
	for _, shard := range shards {
		if err := r.shard(shard).checkComplete(ctx); err != nil {
			return err
		}
	}
	return nil
}

// AddShard activates a complete shard, even one that was drained.
func (r *Ring) AddShard(ctx context.Context, shard int) error {
	if shard < 0 || shard >= manifest.MostShards {
		return series.Errorf(series.ErrInvalid, "the shard number must be between 0 and %d, got %d", manifest.MostShards-1, shard)
	}
	return r.changeLayout(ctx, func(next *manifest.Assignment) error {
		next.Shards = normalized(append(next.Shards, shard))
		return nil
	})
}

func normalized(shards []int) []int { return slices.Compact(slices.Sorted(slices.Values(shards))) }

// RemoveShard drains a shard if it is active, and releases its replica slots.
func (r *Ring) RemoveShard(ctx context.Context, shard int) error {
	return r.changeLayout(ctx, func(next *manifest.Assignment) error {
		if !slices.Contains(next.Shards, shard) && len(r.nodesOf(shard)) == 0 {
			return series.Errorf(series.ErrInvalid, "shard %d does not exist or has already been removed", shard)
		}
		next.Shards, next.Removing = without(next.Shards, []int{shard}), []int{shard}
		if len(next.Shards) == 0 {
			return series.Errorf(series.ErrInvalid, "cannot remove shard %d: it is the last active shard", shard)
		}
		assigned, err := r.assignedShards(ctx)
		if err != nil {
			return err
		}
		return checkSeparable(shard, next.Shards, r.members.Load().all, assigned)
	})
}

// Pin gives a tenant a number of shards or a list of them. The tenant need not exist yet.
func (r *Ring) Pin(ctx context.Context, t series.Tenant, p manifest.Placement) error {
	if (p.Count == 0) == (len(p.Shards) == 0) || p.Count < 0 || p.Count > manifest.MostShards {
		return series.Errorf(series.ErrInvalid, "specify either a list of shards or a shard count between 1 and %d", manifest.MostShards)
	}
	p.Shards = normalized(p.Shards)
	return r.changeLayout(ctx, func(next *manifest.Assignment) error {
		if inactive := without(p.Shards, next.Shards); len(inactive) > 0 {
			return series.Errorf(series.ErrInvalid, "shard %d is not active; the active shards are %v", inactive[0], next.Shards)
		}
		next.Tenants[t] = p
		return r.checkQuorums(ctx, next.ShardsOf(t))
	})
}

// Unpin returns a tenant to the default placement.
func (r *Ring) Unpin(ctx context.Context, t series.Tenant) error {
	return r.changeLayout(ctx, func(next *manifest.Assignment) error {
		if _, pinned := next.Tenants[t]; !pinned {
			return nil
		}
		delete(next.Tenants, t)
		return r.checkQuorums(ctx, next.ShardsOf(t))
	})
}

// checkQuorums keeps a tenant from being moved to a shard that is down.
func (r *Ring) checkQuorums(ctx context.Context, shards []int) error {
	return eachShard(shards, func(shard int) error { return r.shard(shard).checkQuorum(ctx, 0) })
}

// EraseTenant removes a deleted tenant from the layout. Unlike Unpin, it needs only the tenant's current shards.
func (r *Ring) EraseTenant(ctx context.Context, t series.Tenant) error {
	if !r.clustered() {
		return nil
	}
	if err := r.opts.Catalog.Current(ctx); err != nil {
		return err
	}
	l := r.shardMap()
	_, pinned := l.Tenants[t]
	if _, pinning := cmp.Or(l.Next, &l.Assignment).Tenants[t]; !pinned && !pinning {
		return nil
	}
	return r.changeLayout(ctx, func(next *manifest.Assignment) error {
		delete(next.Tenants, t)
		return nil
	})
}

// SetDefaultShardCount sets the number of shards for tenants that are not pinned. 0 means all.
func (r *Ring) SetDefaultShardCount(ctx context.Context, count int) error {
	if count < 0 || count > manifest.MostShards {
		return series.Errorf(series.ErrInvalid, "the default shard count must be between 0 (all shards) and %d, got %d", manifest.MostShards, count)
	}
	return r.changeLayout(ctx, func(next *manifest.Assignment) error {
		next.DefaultCount = count
		return nil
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
		err = r.SetShardCount(context.WithoutCancel(req.Context()), count) // A client that disconnects must not prolong the pause.
	}
	respond(w, err)
}

// stableEvery is how often the nodes of a standby shard are probed.
const stableEvery = time.Second

// addStableShards adds each standby shard whose nodes have all responded, without a change of membership, for
// Options.AddShardsAfter. It runs until ctx ends.
func (r *Ring) addStableShards(ctx context.Context) error {
	if r.opts.AddShardsAfter <= 0 {
		return nil
	}
	type observation struct {
		nodes []Node
		since time.Time
	}
	var before map[int]observation
	for {
		stable := map[int]observation{}
		for _, shard := range r.registeredShards() {
			nodes := r.nodesOf(shard)
			if r.left.Load() || r.stateOf(r.shardMap(), shard) != ShardStandby || r.shard(shard).checkComplete(ctx) != nil {
				continue
			}
			o := before[shard]
			if !slices.Equal(o.nodes, nodes) {
				o = observation{nodes, time.Now()}
			}
			if time.Since(o.since) < r.opts.AddShardsAfter {
				stable[shard] = o
			} else if err := r.addStandby(ctx, shard); err != nil && ctx.Err() == nil && !errors.Is(err, catalog.ErrHeld) {
				r.log.Warn("could not add a new shard automatically; trying again after cluster.add_shards_after", "shard", shard, "err", err)
			}
		}
		before = stable
		if work.Sleep(ctx, stableEvery) != nil {
			return nil
		}
	}
}

// addStandby adds a shard if it is still on standby, and only while no active node is down.
func (r *Ring) addStandby(ctx context.Context, shard int) error {
	return r.changeLayout(ctx, func(next *manifest.Assignment) error {
		if r.stateOf(&manifest.Layout{Assignment: *next}, shard) != ShardStandby {
			return nil
		}
		next.Shards = normalized(append(next.Shards, shard))
		return r.checkAllComplete(ctx, next.Shards)
	})
}

// registeredShards returns the shards that had nodes at the last membership refresh.
func (r *Ring) registeredShards() (shards []int) {
	for _, n := range r.members.Load().all {
		shards = append(shards, n.Shard)
	}
	return normalized(shards)
}
