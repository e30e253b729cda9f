package ring

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// LayoutStatus is the response of /api/v1/status/cluster. Outside a cluster, it has no shards.
type LayoutStatus struct {
	Epoch             uint64         `json:"epoch"`
	Changing          bool           `json:"changing"`
	Replicas          int            `json:"replicas"`
	DefaultShardCount int            `json:"default_shard_count"` // 0 means all.
	Shards            []ShardStatus  `json:"shards"`
	Tenants           []TenantStatus `json:"tenants"` // Only those that are pinned.
}

// ShardStatus describes a shard that is active or has nodes.
type ShardStatus struct {
	Shard     int             `json:"shard"`
	State     ShardState      `json:"state"`
	Available bool            `json:"available"` // A majority of its replicas responds and is in sync.
	Nodes     []ReplicaStatus `json:"nodes"`
}

// ReplicaStatus describes the holder of a replica slot.
type ReplicaStatus struct {
	Name string `json:"name"`
	Zone string `json:"zone,omitempty"`
	Up   bool   `json:"up"`            // It responds to the node that reports the status.
	New  bool   `json:"new,omitempty"` // See Node.New.

	AssignedShard *int `json:"assigned_shard,omitempty"` // See Node.Assigned.
}

// TenantStatus describes a pinned tenant.
type TenantStatus struct {
	Tenant     series.Tenant `json:"tenant"`
	ShardCount int           `json:"shard_count,omitempty"` // 0 if it is pinned to a list of shards.
	Shards     []int         `json:"shards"`
	Available  bool          `json:"available"` // All of its shards are.
}

// ShardState is the role of a shard in the layout.
type ShardState string

// The states of a shard.
const (
	ShardIncomplete ShardState = "incomplete" // It has too few nodes in sync to be added.
	ShardStandby    ShardState = "standby"    // It can be added.
	ShardAdding     ShardState = "adding"
	ShardActive     ShardState = "active"
	ShardDraining   ShardState = "draining"
	ShardDrained    ShardState = "drained" // It is added only on request.
)

func (r *Ring) stateOf(l *manifest.Layout, shard int) ShardState {
	active, nodes := slices.Contains(l.Shards, shard), r.nodesOf(shard)
	changes := l.Next != nil && slices.Contains(l.Next.Shards, shard) != active
	switch {
	case active && changes:
		return ShardDraining
	case active:
		return ShardActive
	case changes:
		return ShardAdding
	case slices.ContainsFunc(nodes, func(n Node) bool { return slices.Contains(l.Drained, n.ID) }):
		return ShardDrained
	case len(nodes) < r.self.Size || slices.ContainsFunc(nodes, func(n Node) bool { return n.New }):
		return ShardIncomplete
	}
	return ShardStandby
}

// LayoutStatus returns the current layout, and probes all replicas.
func (r *Ring) LayoutStatus(ctx context.Context) (LayoutStatus, error) {
	status := LayoutStatus{Replicas: r.self.Size, Shards: []ShardStatus{}, Tenants: []TenantStatus{}}
	if !r.clustered() {
		return status, nil
	}
	if err := r.opts.Catalog.Current(ctx); err != nil {
		return status, err
	}
	if err := r.look(ctx); err != nil {
		return status, err
	}
	assigned, err := r.assignedShards(ctx)
	if err != nil {
		return status, err
	}
	l := r.shardMap()
	status.Epoch, status.Changing, status.DefaultShardCount = l.Epoch, unfinished(l), l.DefaultCount
	shards := normalized(append(r.registeredShards(), l.InUse()...))
	status.Shards = make([]ShardStatus, len(shards))
	var wg sync.WaitGroup
	for i, shard := range shards {
		wg.Go(func() { status.Shards[i] = r.shardStatus(ctx, l, shard, assigned) })
	}
	wg.Wait()
	for _, t := range slices.Sorted(maps.Keys(l.Tenants)) {
		used := l.ShardsOf(t)
		down := slices.ContainsFunc(status.Shards, func(s ShardStatus) bool { return !s.Available && slices.Contains(used, s.Shard) })
		status.Tenants = append(status.Tenants, TenantStatus{Tenant: t, ShardCount: l.Tenants[t].Count, Shards: used, Available: !down})
	}
	return status, nil
}

func (r *Ring) shardStatus(ctx context.Context, l *manifest.Layout, shard int, assigned map[string]*int) ShardStatus {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	up, _ := r.shard(shard).responding(ctx, r.client, 0, r.self.Size) // It fails only if the shard has no nodes.
	status, inSync := ShardStatus{Shard: shard, State: r.stateOf(l, shard), Nodes: []ReplicaStatus{}}, 0
	for _, n := range r.nodesOf(shard) {
		replica := ReplicaStatus{Name: n.Name, Zone: n.Zone, Up: slices.Contains(up, n.ID), New: n.New, AssignedShard: assigned[n.Name]}
		if replica.Up && !replica.New {
			inSync++
		}
		status.Nodes = append(status.Nodes, replica)
	}
	status.Available = inSync > r.quorum.need
	return status
}

// servingTimeout bounds Serving, which is part of every readiness check.
const servingTimeout = 500 * time.Millisecond

// Serving is Ready for load balancers: a node whose shard is down still serves the tenants of other shards.
// While a majority of its shard is running, however, a node is not ready until it has connected and is in
// sync, because a rolling restart waits for that.
func (r *Ring) Serving() error {
	notReady := r.Ready()
	if notReady == nil || r.left.Load() {
		return notReady
	}
	l := r.shardMap()
	if !l.ServesAny(without(l.Shards, []int{r.self.Shard})) {
		return notReady
	}
	ctx, cancel := context.WithTimeout(context.Background(), servingTimeout)
	defer cancel()
	own := make(chan error, 1)
	go func() { own <- r.shard(r.self.Shard).checkQuorumWith(ctx, r.client, 0) }()
	err := servesAny(ctx, l, func(shard int) error {
		if shard == r.self.Shard {
			return notReady
		}
		return r.shard(shard).checkQuorumWith(ctx, r.client, 0)
	})
	if err != nil || <-own == nil {
		return notReady
	}
	return nil
}

// CanQuery returns an error unless this node can read the unflushed samples of at least one tenant. Rules and load balancers
// call it on every node about once a second, so it probes only the other shards that are in doubt.
func (r *Ring) CanQuery(ctx context.Context) error {
	if !r.clustered() {
		return nil
	}
	return servesAny(ctx, r.shardMap(), func(shard int) error {
		// The slower calls outlast CanQuery. Cancelling them would close their connections.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
		defer cancel()
		if shard == r.self.Shard {
			return r.Current(ctx)
		}
		s := r.shard(shard)
		if !s.doubtful() {
			return nil
		}
		// Callers share a check, so that their number does not add to the load of a slow shard.
		_, err, _ := s.readable.Do("", func() (any, error) { return nil, shardrpc.Probe(ctx, s) })
		return err
	})
}

// servesAny checks all active shards concurrently, and returns nil as soon as those that passed suffice for some tenant.
func servesAny(ctx context.Context, l *manifest.Layout, check func(shard int) error) error {
	type result struct {
		shard int
		err   error
	}
	results := make(chan result, len(l.Shards))
	for _, shard := range l.Shards {
		go func() { results <- result{shard, check(shard)} }()
	}
	var available []int
	var errs []error
	for range l.Shards {
		select {
		case <-ctx.Done():
			return errors.Join(append(errs, series.Errorf(series.ErrNotReady, "shards %v are not available: %w", without(l.Shards, available), ctx.Err()))...)
		case one := <-results:
			if one.err != nil {
				errs = append(errs, one.err)
			} else if available = append(available, one.shard); l.ServesAny(available) {
				return nil
			}
		}
	}
	return errors.Join(errs...)
}

// layoutMetrics registers the metrics of the layout, and returns the counter of rollbacks.
func (r *Ring) layoutMetrics() prometheus.Counter {
	f := instrument.New(r.opts.Registerer, "herringbone_layout_")
	f.GaugeFunc("epoch", "Epoch of the shard layout that this node knows. It increases with each change.", func() float64 { return float64(r.shardMap().Epoch) })
	f.GaugeFunc("active_shards", "Number of active shards.", func() float64 { return float64(len(r.shardMap().Shards)) })
	f.GaugeFunc("changing", "Whether a shard layout change is in progress (1) or not (0).", func() float64 {
		if unfinished(r.shardMap()) {
			return 1
		}
		return 0
	})
	return f.Counter("rollbacks_total", "Total number of shard layout changes that this node rolled back.")
}
