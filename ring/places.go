package ring

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Each replica holds a slot (type place) in one of the cluster's shards. It keeps the slot even while it is stopped,
// until it leaves or is forgotten. A slot is a lease in the catalog, stored together with its holder's description.
//
// The catalog is the only authority on the membership of a shard. If each node kept its own list, a node that was down
// could not be told to forget a member, and would reject that member's replacement forever. The membership that a node
// saves on disk (remember.go) is only a fallback for when the catalog is unavailable.

const (
	placePrefix = member.SlotPrefix
	// forGood is the term of a place.
	forGood = 100 * 365 * 24 * time.Hour
)

// place is a replica slot of a shard. Its Node describes the last node that served in the slot.
type place struct {
	Node
	lease catalog.Slot // Its Holder is empty if the slot is free.
}

// free reports whether the slot has no holder.
func (p place) free() bool { return p.lease.Holder == "" }

// gone reports whether the slot's holder differs from the node that Node describes. This is the case while a new holder
// has not written its description yet.
func (p place) gone() bool { return p.lease.Holder != p.ID }

// places returns all slots that are held or have ever been held.
func places(ctx context.Context, c SlotCatalog) ([]place, error) {
	told, err := c.Slots(ctx)
	if err != nil {
		return nil, err
	}
	return decodePlaces(told)
}

func decodePlaces(told []catalog.Slot) (_ []place, err error) {
	list, size := make([]place, len(told)), 0
	for i, d := range told {
		p := &list[i]
		p.lease = d
		if d.About != "" {
			err = errors.Join(err, json.Unmarshal([]byte(d.About), &p.Node))
		}
		if p.ID == "" && p.Name != "" { // Earlier versions did not record the ID.
			p.ID = p.lease.Holder
		}
		size = max(size, p.Size)
	}
	for i := range list {
		list[i].Slot, list[i].Shard = list[i].lease.Name, shardOfPlace(list[i].lease.Name, size)
	}
	if err != nil {
		return nil, fmt.Errorf("decode cluster membership: %w", err)
	}
	return list, nil
}

// readNodes returns the nodes that have a place.
func readNodes(ctx context.Context, c SlotCatalog) ([]Node, error) {
	all, err := places(ctx, c)
	if err != nil {
		return nil, err
	}
	return nodesIn(all), nil
}

func nodesIn(all []place) (list []Node) {
	for _, p := range all {
		if !p.free() && !p.gone() && p.Address != "" {
			list = append(list, p.Node)
		}
	}
	return list
}

// shardOfPlace is the number of the shard that a place belongs to.
func shardOfPlace(place string, size int) int {
	n, err := strconv.Atoi(strings.TrimPrefix(place, placePrefix))
	if err != nil || size < 1 {
		return 0
	}
	return n / size
}

// takePlace acquires a slot for a node, and returns the node with Shard and New set. It prefers the slot that the node
// holds or held last, then that of a stopped node with the same name or address, and then the first free one.
//
// Errors: series.ErrInvalid if other nodes have a different number of replicas per shard, or no slot is free;
// catalog.ErrHeld if another running node has the same name.
func takePlace(ctx context.Context, c SlotCatalog, self Node) (Node, error) {
	for {
		all, err := places(ctx, c)
		if err != nil {
			return self, err
		}
		up, err := c.Leases(ctx, member.NamePrefix)
		if err != nil {
			return self, err
		}
		p, err := placeFor(self, all, up, c.Snapshot().Layout().InUse())
		if err != nil {
			return self, err
		}
		if same, ok := unchanged(self, p, all); ok { // A restart must not depend on a write to the catalog log.
			return same, nil
		}
		if !p.free() && p.lease.Holder != self.ID {
			if err := c.ReleaseSlot(ctx, p.lease); err != nil {
				return self, err
			}
		}
		l, err := c.TakeSlot(ctx, p.lease.Name, self.ID)
		if errors.Is(err, catalog.ErrHeld) {
			continue // Another node was first.
		}
		if err != nil {
			return self, err
		}
		now, err := places(ctx, c) // markVacantPlaces may have run since the first read.
		if err != nil {
			return self, err
		}
		self.Shard = shardOfPlace(l.Name, self.Size)
		self.New = l.Fence > 1 && (p.ID != self.ID || p.New || placeNamed(now, l.Name).New) // Otherwise no other node has served in the slot.
		if self.Tenure = p.Tenure; p.free() || p.ID != self.ID {
			self.Tenure++
		}
		if err := describe(ctx, c, l, self); err != nil {
			return self, err
		}
		return self, releasePlaces(ctx, c, func(other catalog.Slot) bool {
			lost := func(p place) bool { return p.lease.Name == other.Name && !p.gone() && p.Name == self.Name } // Names are unique, so that holder has been replaced.
			return other.Name != l.Name && (other.Holder == self.ID || slices.ContainsFunc(all, lost))
		})
	}
}

// unchanged returns self in the slot p, if it holds only that slot and the catalog already describes it correctly.
func unchanged(self Node, p place, all []place) (Node, bool) {
	self.Shard, self.Tenure, self.New = p.Shard, p.Tenure, false
	want, err := self.description()
	got, _ := p.description() // After an error it differs.
	second := func(o place) bool {
		return o.Slot != p.Slot && !o.free() && (o.lease.Holder == self.ID || o.Name == self.Name)
	}
	return self, err == nil && got == want && p.lease.Holder == self.ID && !slices.ContainsFunc(all, second)
}

// placeNamed returns the slot with the given lease name. It is free if no node has ever held it.
func placeNamed(all []place, name string) place {
	if at := slices.IndexFunc(all, func(p place) bool { return p.lease.Name == name }); at >= 0 {
		return all[at]
	}
	return place{lease: catalog.Slot{Name: name}}
}

// markVacantPlaces is called before self flushes without a quorum, together with the nodes in present. A forgotten node
// may have acknowledged samples that this flush lacks. Marking every vacant slot of the shard as New makes such a node
// set its WAL aside and recover it when it returns, instead of deleting it.
//
// It returns an error if a node that is not in present has returned in the meantime.
func markVacantPlaces(ctx context.Context, c SlotCatalog, self Node, present []Node) error {
	for changed := true; changed; { // The last pass verifies the marks.
		changed = false
		all, err := places(ctx, c)
		if err != nil {
			return err
		}
		for n := range self.Size {
			p := placeNamed(all, fmt.Sprint(placePrefix, self.Shard*self.Size+n))
			known := p.ID == self.ID || slices.ContainsFunc(present, func(n Node) bool { return n.ID == p.ID })
			if p.New || !p.free() && (known || p.gone()) {
				continue
			}
			if !p.free() {
				return series.Errorf(series.ErrNotReady, "replica %s has rejoined the cluster", p.Name)
			}
			p.New, changed = true, true
			if err := describe(ctx, c, p.lease, p.Node); err != nil {
				return err
			}
		}
	}
	return nil
}

var errNotReplica = series.Errorf(series.ErrNotReady, "this node is no longer a replica")

func describe(ctx context.Context, c SlotCatalog, s catalog.Slot, self Node) error {
	about, err := self.description()
	if err != nil {
		return err
	}
	return c.DescribeSlot(ctx, s, about)
}

// description returns what is stored with the lease of a node's slot.
func (n Node) description() (string, error) {
	n.Slot, n.Shard = "", 0 // Both are derived from the name of the lease.
	about, err := json.Marshal(n)
	if err != nil {
		return "", fmt.Errorf("encode the node description: %w", err)
	}
	return string(about), nil
}

// settlePlace notes that a node is not New any more.
func settlePlace(ctx context.Context, c SlotCatalog, id string) error {
	all, err := places(ctx, c)
	if err != nil {
		return err
	}
	for _, p := range all {
		if p.ID == id && !p.gone() {
			p.New = false
			return describe(ctx, c, p.lease, p.Node)
		}
	}
	return errNotReplica
}

// placeFor returns the slot that a node already holds, or one that it can acquire. up has the name leases of the
// running nodes, and inUse lists the shards that hold series.
func placeFor(self Node, all []place, up []catalog.Lease, inUse []int) (place, error) {
	lives := func(name string) bool {
		return slices.ContainsFunc(up, func(l catalog.Lease) bool { return l.Name == member.NamePrefix+name && l.Holder != self.ID })
	}
	if lives(self.Name) {
		return place{}, fmt.Errorf("a node named %q is already running with a different data directory (catalog.node must be unique): %w", self.Name, catalog.ErrHeld)
	}
	beside := map[int]bool{} // Shards that have a node of the same zone.
	for _, p := range all {
		if p.free() {
			continue
		}
		if p.Size != self.Size && p.Size != 0 {
			return place{}, series.Errorf(series.ErrInvalid, "cluster.replicas must be the same on all nodes: node %s has %d, this node has %d", p.Name, p.Size, self.Size)
		}
		beside[p.Shard] = beside[p.Shard] || self.Zone != "" && p.Zone == self.Zone
	}
	own := func(among []place, shards []int) []place {
		for _, its := range []func(p place) bool{
			func(p place) bool { return p.lease.Holder == self.ID },
			func(p place) bool { return p.free() && p.ID == self.ID },
			func(p place) bool { return p.Name == self.Name },
			func(p place) bool { return !p.free() && p.Address == self.Address && !lives(p.Name) },
		} {
			if at := slices.IndexFunc(among, func(p place) bool { return slices.Contains(shards, p.Shard) && its(p) }); at >= 0 {
				return among[at : at+1]
			}
		}
		return nil
	}
	ownOrFree := func(shards []int) []place {
		if found := own(all, shards); found != nil {
			return found
		}
		for _, shard := range shards {
			for n := range self.Size {
				if p := placeNamed(all, fmt.Sprint(placePrefix, shard*self.Size+n)); p.free() && !beside[shard] {
					return []place{p}
				}
			}
		}
		return nil
	}
	var choices []place // In order of preference.
	if self.Assigned != nil {
		// A node keeps its slot in an active shard. It returns to one that it has given up, unless its assigned shard is active too.
		keep := all
		if slices.Contains(inUse, *self.Assigned) {
			keep = slices.DeleteFunc(slices.Clone(all), place.free)
		}
		choices = slices.Concat(own(keep, inUse), ownOrFree([]int{*self.Assigned}))
	}
	// Fill the shards that hold series first.
	if choices = slices.Concat(choices, ownOrFree(inUse), ownOrFree(manifest.FirstShards(manifest.MostShards))); len(choices) > 0 {
		return choices[0], nil
	}
	return place{}, series.Errorf(series.ErrInvalid, "no replica slot is free: the cluster already has %d replicas", len(all))
}

// findNode returns the slot holder with the given name. If there are two, it returns the one that is not running. The
// error wraps series.ErrInvalid if there is none.
func findNode(ctx context.Context, c SlotCatalog, name string) (Node, error) {
	all, err := places(ctx, c)
	if err != nil {
		return Node{}, err
	}
	up, err := c.Leases(ctx, member.NamePrefix+name)
	if err != nil {
		return Node{}, err
	}
	found, err := Node{}, series.Errorf(member.ErrUnknownNode, "there is no replica named %.100q", name)
	for _, p := range all {
		if p.free() || p.Name != name {
			continue
		}
		lives := slices.ContainsFunc(up, func(l catalog.Lease) bool { return l.Name == member.NamePrefix+name && l.Holder == p.lease.Holder })
		if err != nil || !lives {
			found, err = p.Node, nil
			found.ID = p.lease.Holder
		}
	}
	return found, err
}

// leavePlace gives the place of a node to others. What only it had is lost: the caller sees to it
// that there is no such thing.
func leavePlace(ctx context.Context, c SlotCatalog, id string) error {
	return releasePlaces(ctx, c, func(s catalog.Slot) bool { return s.Holder == id })
}

// forgetNode is like leavePlace, for a node that will not come back. It also releases the node's name.
func forgetNode(ctx context.Context, c Catalog, id string) error {
	if err := member.Forget(ctx, c, id); err != nil {
		return err
	}
	return leavePlace(ctx, c, id)
}

// releasePlaces frees the selected slots.
func releasePlaces(ctx context.Context, c SlotCatalog, which func(catalog.Slot) bool) error {
	all, err := c.Slots(ctx)
	for _, s := range all {
		if err == nil && s.Holder != "" && which(s) {
			err = c.ReleaseSlot(ctx, s)
		}
	}
	return err
}
