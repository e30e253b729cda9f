package manifest

import (
	"fmt"
	"slices"
	"testing"

	"herringbone/storage/series"
)

// Tenants are spread evenly, and a new shard replaces at most one of a tenant's shards.
func TestShuffleSharding(t *testing.T) {
	const tenants = 4000
	before := Assignment{Shards: []int{1, 2, 4, 7}, DefaultCount: 2}
	after := Assignment{Shards: []int{0, 1, 2, 4, 7}, DefaultCount: 2}
	used := map[int]int{}
	for i := range tenants {
		name := series.Tenant(fmt.Sprint("tenant-", i))
		was, is := before.ShardsOf(name), after.ShardsOf(name)
		for _, shard := range is {
			used[shard]++
			if len(is) != 2 || shard != 0 && !slices.Contains(was, shard) {
				t.Fatalf("%s moved from %v to %v", name, was, is)
			}
		}
	}
	for _, shard := range after.Shards {
		if want := tenants * 2 / 5; used[shard] < want*9/10 || used[shard] > want*11/10 {
			t.Errorf("shard %d has %d tenants, want about %d", shard, used[shard], want)
		}
	}
}

func TestAffectedShards(t *testing.T) {
	now := Assignment{Shards: []int{0, 1, 2}, Tenants: map[series.Tenant]Placement{"a": {Shards: []int{1}}, "b": {Shards: []int{2}}}}
	for name, c := range map[string]struct {
		edit func(*Assignment)
		want []int
	}{
		"move":      {func(a *Assignment) { a.Tenants["a"] = Placement{Shards: []int{0}} }, []int{1}},
		"unpin":     {func(a *Assignment) { delete(a.Tenants, "b") }, []int{2}},
		"pin":       {func(a *Assignment) { a.Tenants["c"] = Placement{Count: 1} }, now.Shards},
		"no effect": {func(a *Assignment) { a.Tenants["c"], a.DefaultCount = Placement{Count: 9}, 3 }, nil},
		"default":   {func(a *Assignment) { a.DefaultCount = 1 }, now.Shards},
		"grow":      {func(a *Assignment) { a.Shards = append(a.Shards, 3) }, now.Shards},
	} {
		l := Layout{Assignment: now, Next: now.Clone()}
		if c.edit(l.Next); !slices.Equal(l.Affected(), c.want) {
			t.Errorf("%s affects %v, want %v", name, l.Affected(), c.want)
		}
	}
}
