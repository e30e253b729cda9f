package manifest

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/cespare/xxhash/v2"

	"herringbone/storage/series"
)

// Layout says which shards hold the unflushed samples of each tenant during one epoch. A Layout that
// has been committed is shared and must not be modified.
type Layout struct {
	Epoch uint64 `json:"epoch"`
	Assignment
	// Next is the target of a change in progress, or nil. Until it replaces Assignment, the tenants
	// that it moves accept no writes, so their unflushed samples are where Assignment says.
	Next *Assignment `json:"next,omitempty"`
}

// Assignment maps tenants to shards. All lists of shards are sorted.
type Assignment struct {
	// Shards are the active shards. There is at least one.
	Shards []int `json:"shards"`
	// DefaultCount is the number of shards for tenants without an entry in Tenants. 0 means all.
	DefaultCount int                         `json:"default_shard_count,omitempty"`
	Tenants      map[series.Tenant]Placement `json:"tenants,omitempty"`
	// Drained has the IDs of the nodes of drained shards, oldest first. They are not added back automatically.
	Drained []string `json:"drained_nodes,omitempty"`
	// Removing has the drained shards whose replica slots have yet to be released.
	Removing []int `json:"removing,omitempty"`
}

// Placement is either a number of shards, which are then chosen by the tenant's name, or a list of active shards.
type Placement struct {
	Count  int   `json:"shard_count,omitempty"`
	Shards []int `json:"shards,omitempty"`
}

// Clone returns a copy that can be modified, except for the lists inside its placements.
func (a *Assignment) Clone() *Assignment {
	c := &Assignment{
		Shards: slices.Clone(a.Shards), DefaultCount: a.DefaultCount, Tenants: map[series.Tenant]Placement{},
		Drained: slices.Clone(a.Drained), Removing: slices.Clone(a.Removing),
	}
	maps.Copy(c.Tenants, a.Tenants)
	return c
}

// Equal reports whether a and b are the same.
func (a *Assignment) Equal(b *Assignment) bool {
	return slices.Equal(a.Shards, b.Shards) && a.DefaultCount == b.DefaultCount && slices.Equal(a.Drained, b.Drained) && slices.Equal(a.Removing, b.Removing) &&
		maps.EqualFunc(a.Tenants, b.Tenants, func(p, q Placement) bool { return p.Count == q.Count && slices.Equal(p.Shards, q.Shards) })
}

// span is the highest active shard plus one.
func (a *Assignment) span() int { return a.Shards[len(a.Shards)-1] + 1 }

// CountOf returns the number of shards that a tenant uses.
func (a *Assignment) CountOf(t series.Tenant) int { return a.count(a.Tenants[t]) }

func (a *Assignment) count(p Placement) int {
	return min(len(a.Shards), cmp.Or(len(p.Shards), p.Count, a.DefaultCount, len(a.Shards)))
}

// ShardsOf returns the shards that a tenant uses. The caller must not modify the result.
//
// A number of shards is resolved by rendezvous hashing, so adding or removing a shard replaces at most one of
// the tenant's shards. All nodes must agree on the result: the hash is part of the stored format.
func (a *Assignment) ShardsOf(t series.Tenant) []int {
	p := a.Tenants[t]
	if len(p.Shards) > 0 {
		return p.Shards
	}
	n := a.count(p)
	if n == len(a.Shards) {
		return a.Shards
	}
	var scores [MostShards]uint64
	for _, shard := range a.Shards {
		scores[shard] = xxhash.Sum64String(string(t) + "/" + strconv.Itoa(shard))
	}
	best := slices.Clone(a.Shards)
	slices.SortStableFunc(best, func(x, y int) int { return cmp.Compare(scores[y], scores[x]) })
	slices.Sort(best[:n])
	return best[:n]
}

// ServesAny reports whether some tenant, with or without an entry, needs no shards other than the available ones.
func (a *Assignment) ServesAny(available []int) bool {
	if len(available) >= a.count(Placement{}) {
		return true
	}
	for t := range a.Tenants {
		if !slices.ContainsFunc(a.ShardsOf(t), func(shard int) bool { return !slices.Contains(available, shard) }) {
			return true
		}
	}
	return false
}

// Before reports whether l is an earlier step in the history of layouts than other.
func (l *Layout) Before(other *Layout) bool {
	return l != other && l.Summary().Segment() < other.Summary().Segment()
}

// Moves reports whether a change in progress gives the tenant other shards.
func (l *Layout) Moves(t series.Tenant) bool {
	return l.Next != nil && !slices.Equal(l.ShardsOf(t), l.Next.ShardsOf(t))
}

// Affected returns the shards that may hold samples of a tenant that the change in progress moves.
func (l *Layout) Affected() (shards []int) {
	if !slices.Equal(l.Shards, l.Next.Shards) || l.count(Placement{}) != l.Next.count(Placement{}) {
		return l.Shards
	}
	for _, entries := range []map[series.Tenant]Placement{l.Tenants, l.Next.Tenants} {
		for t := range entries {
			if l.Moves(t) {
				shards = append(shards, l.ShardsOf(t)...)
			}
		}
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

// InUse returns the active shards and those that a change in progress adds. The caller must not modify the result.
func (l *Layout) InUse() []int {
	if l.Next == nil {
		return l.Shards
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(l.Shards, l.Next.Shards))))
}

// Summary returns the layout as version 0.3.0 sees it. It covers every active shard, so even such a
// node misses no samples in a query.
func (l *Layout) Summary() Shards {
	return Shards{Epoch: l.Epoch, From: l.span(), Count: cmp.Or(l.Next, &l.Assignment).span(), Closed: l.Next != nil}
}

// Layout returns the layout in which all tenants use all shards.
func (s Shards) Layout() *Layout {
	if s.Closed {
		return &Layout{Epoch: s.Epoch, Assignment: Assignment{Shards: FirstShards(s.From)}, Next: &Assignment{Shards: FirstShards(s.Count)}}
	}
	return &Layout{Epoch: s.Epoch, Assignment: Assignment{Shards: FirstShards(s.Count)}}
}

// FirstShards returns the shards 0 to n-1.
func FirstShards(n int) []int {
	shards := make([]int, n)
	for i := range shards {
		shards[i] = i
	}
	return shards
}

var initialLayout = ShardsAt(0).Layout()

// Layout returns the shard layout.
func (s *Snapshot) Layout() *Layout { return cmp.Or(s.layout, initialLayout) }

// Valid reports whether an assignment that was read from the catalog can be used.
func (a *Assignment) Valid() bool {
	for _, p := range a.Tenants {
		if p.Count < 0 || !slices.IsSorted(p.Shards) || slices.ContainsFunc(p.Shards, func(shard int) bool { return !slices.Contains(a.Shards, shard) }) {
			return false
		}
	}
	return len(a.Shards) > 0 && slices.IsSorted(a.Shards) && a.Shards[0] >= 0 && a.span() <= MostShards && a.DefaultCount >= 0
}
