package ring

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"herringbone/ring/member"
)

// Node is a node of a cluster, as others know it. What has a name in JSON is written into the catalog by
// the node itself (places.go), and name and address are gossiped.
type Node struct {
	ID      string `json:"id,omitempty"` // Of its data directory.
	Name    string `json:"name"`         // For people.
	Address string `json:"address"`      // host:port.
	Size    int    `json:"size,omitempty"`
	// Zone is what fails together, such as a data centre. Nodes of a shard are of different
	// zones; "" is none.
	Zone string `json:"zone,omitempty"`
	// New: another node had the place before, and samples from then are not in files yet. This one has
	// none of them, and does not count for a quorum. On a vacant place it means that the next node to take
	// the place is new, even if it is the one that had it last: see markVacantPlaces.
	New   bool `json:"new,omitempty"`
	Shard int  `json:"shard,omitempty"` // From 0; storage.NoShard if it keeps no samples. As many nodes as Size are one.

	// Slot is the name of the node's lease. CatalogEpoch is the catalog.Position.Epoch in which the node last started, and
	// Tenure counts how often the slot has changed hands. Together, these two order the holders of a slot.
	Slot         string `json:"slot,omitempty"`
	CatalogEpoch int64  `json:"catalog_epoch,omitempty"`
	Tenure       int64  `json:"tenure,omitempty"`

	// Assigned is the shard that this node is configured for, if any. It is set only in Options.Self.
	Assigned *int `json:"-"`

	// What gossip says, which may be wrong for a time.
	Up    bool          `json:"-"` // It answers, or has left a question open for some seconds only.
	Ahead time.Duration `json:"-"` // How far its clock is before that of this node.
}

// members are the nodes that have a place in the cluster, as they stood in the catalog. All that is asked
// of other nodes goes to them.
type members struct {
	all    []Node
	others []Node // Of this node's shard, without itself.
	at     time.Time
}

const (
	// lookEvery is how often a node that keeps samples looks which nodes there are.
	lookEvery = 2 * time.Second
	// settleEvery is the same while it is new and does not count.
	settleEvery = 500 * time.Millisecond
	// lookMost is how long the catalog may take to say it.
	lookMost = 5 * time.Second
	// lookPatience is how long a request waits for that if it can use the last known membership.
	lookPatience = 300 * time.Millisecond
	// knownFor is how long the answer is good enough for a query. A node that joined meanwhile has nothing
	// that the others of its shard have not.
	knownFor = lookEvery + time.Second
)

// lookSoon says that there may be other nodes than before. Without it, that is noticed a little later.
func (r *Ring) lookSoon() {
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// look reads again which nodes there are. Who asks at the same time shares the answer.
func (r *Ring) look(ctx context.Context) error { return r.looks.Ask(ctx, r.lookNow) }

// lookNow is called once at a time.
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

// adopt makes the nodes that have a place those that this one works with.
func (r *Ring) adopt(all []Node, at time.Time) {
	others := slices.DeleteFunc(slices.Clone(all), func(n Node) bool { return n.Shard != r.self.Shard || n.ID == r.self.ID })
	r.quorum.keep(others)
	r.streams.keep(others) // Only then another node is known that has the place of one.
	r.members.Store(&members{all, others, at})
}

// known returns the selected replicas, as they were a short time ago: every query asks for them. It waits for a slow or
// unavailable database only if it knows none.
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

// Statuses returns the nodes that share this one's catalog, by name, this one among them; none if nobody
// can. Who is lost is told by gossip within seconds, by the catalog half a minute later.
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

// seeds is for gossip: the addresses of all nodes, as far as they are known.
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
