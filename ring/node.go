package ring

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"herringbone/ring/member"
)

// Node describes a node of a cluster to the other nodes. Each node writes its own JSON fields to the catalog
// (places.go), except for Slot and Shard, which are derived from its lease. The name and address are also gossiped.
type Node struct {
	ID      string `json:"id,omitempty"` // Of its data directory.
	Name    string `json:"name"`         // For people.
	Address string `json:"address"`      // host:port.
	Size    int    `json:"size,omitempty"`
	// Zone is what fails together, such as a data centre. Nodes of a shard are of different
	// zones; "" is none.
	Zone string `json:"zone,omitempty"`
	// New is set while the slot had a different holder before, and samples from that time have not been flushed yet.
	// This node has none of those samples, so it does not count towards a quorum. On a vacant slot, it means that the
	// next holder starts as new, even if it is the node that held the slot last: see markVacantPlaces.
	New   bool `json:"new,omitempty"`
	Shard int  `json:"shard,omitempty"` // Zero-based; storage.NoShard if the node is not a replica. A shard has Size nodes.

	// Slot is the name of the node's lease. CatalogEpoch is the catalog.Position.Epoch in which the node last started, and
	// Tenure counts how often the slot has changed hands. Together, these two order the holders of a slot.
	Slot         string `json:"slot,omitempty"`
	CatalogEpoch int64  `json:"catalog_epoch,omitempty"`
	Tenure       int64  `json:"tenure,omitempty"`

	// Assigned is the shard that this node is configured for, if any. It is set only in Options.Self.
	Assigned *int `json:"-"`

	// The fields below come from gossip, and can be temporarily wrong.
	Up    bool          `json:"-"` // It answers, or has left a question open for some seconds only.
	Ahead time.Duration `json:"-"` // How far its clock is before that of this node.
}

// members is a snapshot of the slot holders in the catalog. It determines which nodes receive requests.
type members struct {
	all    []Node
	others []Node // The other replicas of this node's shard.
	at     time.Time
}

const (
	// lookEvery is how often a replica refreshes the membership.
	lookEvery = 2 * time.Second
	// settleEvery replaces lookEvery while the replica is new and does not count towards a quorum.
	settleEvery = 500 * time.Millisecond
	// lookMost is the timeout of a membership refresh.
	lookMost = 5 * time.Second
	// lookPatience is how long a request waits for a refresh if it can use the last known membership.
	lookPatience = 300 * time.Millisecond
	// knownFor is how long queries may use the membership without refreshing it. A node that has joined in the meantime
	// has no samples that the other replicas of its shard lack.
	knownFor = lookEvery + time.Second
)

// lookSoon triggers a membership refresh in the background. Without it, a change is noticed at the next periodic refresh.
func (r *Ring) lookSoon() {
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// look refreshes the membership from the catalog. Concurrent callers share one refresh.
func (r *Ring) look(ctx context.Context) error { return r.looks.Ask(ctx, r.lookNow) }

// lookNow performs a membership refresh. It never runs concurrently with itself.
func (r *Ring) lookNow() error {
	ctx, cancel := context.WithTimeout(context.Background(), lookMost)
	defer cancel()
	if r.reassigned {
		return ErrReassigned
	}
	before := *r.members.Load()
	all, err := r.read(ctx)
	if err == nil && r.keeps() {
		if all, err = r.keepPlace(ctx, all); err == nil {
			err = r.notes.change(func(m *memo) { m.Nodes, m.Layout = all, r.shardMap() })
		}
	}
	if err != nil {
		before.all = r.lastKnown()
		before.at = time.Now() // Who was there is good enough until it works again.
		r.members.Store(&before)
		return err
	}
	r.adopt(all, time.Now())
	if r.fresh.Load() {
		r.settle(ctx)
	}
	if r.keeps() {
		return r.fillVacancy(ctx, all)
	}
	return nil
}

// adopt makes the given slot holders the current membership.
func (r *Ring) adopt(all []Node, at time.Time) {
	others := slices.DeleteFunc(slices.Clone(all), func(n Node) bool { return n.Shard != r.self.Shard || n.ID == r.self.ID })
	r.quorum.keep(others)
	r.streams.keep(others) // Close the streams of a replaced node before its replacement becomes visible.
	r.members.Store(&members{all, others, at})
}

// known returns the selected replicas from a recently cached membership, because every query needs them. It waits for a
// slow or unavailable database only if it knows none.
func (r *Ring) known(ctx context.Context, which func(Node) bool) ([]Node, error) {
	selected := func(all []Node) []Node {
		return slices.DeleteFunc(slices.Clone(all), func(n Node) bool { return !which(n) })
	}
	now := r.members.Load()
	if found := selected(now.all); len(found) > 0 && time.Since(now.at) < knownFor {
		return found, nil
	}
	fallback := selected(r.lastKnown())
	if len(fallback) > 0 {
		if r.opts.Catalog.Away() != nil {
			return fallback, nil
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, lookPatience)
		defer cancel()
	}
	err := r.look(ctx)
	if err == nil {
		return selected(r.members.Load().all), nil
	}
	if len(fallback) == 0 {
		return nil, fmt.Errorf("read cluster membership: %w", err)
	}
	return fallback, nil
}

// lastKnown returns the membership without the database. A replica reads it regularly. Other nodes read it only for queries,
// so their list can be old or empty, but they learn the slots with every check of the catalog.
func (r *Ring) lastKnown() []Node {
	if !r.keeps() {
		if all, err := decodePlaces(r.opts.Catalog.LastKnownSlots()); err == nil && len(all) > 0 {
			return nodesIn(all)
		}
	}
	return r.members.Load().all
}

// listedFor is how long a node is listed that is not up.
const listedFor = 24 * time.Hour

// Statuses returns the nodes that share this node's catalog, including itself, sorted by name. The list is empty if the
// catalog cannot be shared. Gossip detects a lost node within seconds, and the catalog after 30 seconds.
func (r *Ring) Statuses(ctx context.Context) ([]member.Status, error) {
	if !r.Shared() {
		return []member.Status{}, nil
	}
	list, err := r.UsedWithin(ctx, listedFor)
	if err != nil || !r.inCluster {
		return list, err
	}
	all, err := r.read(ctx)
	if err != nil {
		return nil, err
	}
	names, err := r.opts.Catalog.Leases(ctx, member.NamePrefix)
	if err != nil {
		return nil, err
	}
	// A name passes to the node that replaces a lost disk, so nodes are matched by ID.
	ids := map[string]string{}
	for _, n := range all {
		ids[n.Name] = n.ID
	}
	for _, l := range names {
		ids[strings.TrimPrefix(l.Name, member.NamePrefix)] = l.Holder
	}
	others, reached := r.members.Load().others, r.quorum.reached()
	for i := range list {
		s, id := &list[i], ids[list[i].Name]
		is := func(n Node) bool { return n.ID == id }
		if heard, ok := r.gossip.of(id); ok {
			ahead := heard.Ahead.Seconds()
			s.Up, s.ClockAhead = heard.Up, &ahead
		}
		if at := slices.IndexFunc(all, is); at >= 0 {
			s.Shard, s.New = &all[at].Shard, all[at].New
		}
		if slices.ContainsFunc(others, is) {
			connected := slices.Contains(reached, id)
			s.Replica = &connected
		}
	}
	return list, nil
}

// seeds returns the addresses of all known replicas, which gossip uses to join the cluster.
func (r *Ring) seeds(ctx context.Context) []string {
	all, err := r.known(ctx, func(Node) bool { return true })
	if err != nil { // It is asked again.
		return nil
	}
	list := make([]string, len(all))
	for i, n := range all {
		list[i] = n.Address
	}
	return list
}

// unreached names the other nodes of the shard that are not among those reached.
func (r *Ring) unreached(reached []string) string {
	var names []string
	for _, n := range r.members.Load().others {
		if !slices.Contains(reached, n.ID) {
			names = append(names, n.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " (no connection to " + strings.Join(names, ", ") + ")"
}
