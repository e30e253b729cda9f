package catalog

import (
	"fmt"
	"path/filepath"
	"reflect"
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

// Other nodes read a layout back, and a later change by version 0.3.0 replaces it.
func TestLayoutIsStored(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog.db")
	var nodes []*Catalog
	for range 2 {
		c, err := OpenSQLite(t.Context(), path, DefaultOptions(), nil)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		nodes = append(nodes, c)
	}
	check := func(err error, want *Layout) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		for i, c := range nodes {
			if err := c.Refresh(t.Context()); err != nil || !reflect.DeepEqual(c.Snapshot().Layout(), want) {
				t.Fatalf("node %d has %+v, %v; want %+v", i, c.Snapshot().Layout(), err, want)
			}
		}
	}
	check(nil, &Layout{Assignment: Assignment{Shards: []int{0}}})
	l := &Layout{Epoch: 1, Assignment: Assignment{Shards: []int{0}}, Next: &Assignment{Shards: []int{1, 3}, Tenants: map[series.Tenant]Placement{"a": {Count: 1}}}}
	check(nodes[0].SetLayout(t.Context(), l), l)
	l = &Layout{Epoch: 1, Assignment: *l.Next}
	check(nodes[1].SetLayout(t.Context(), l), l)
	_, err := nodes[0].Commit(t.Context(), Edit{Token: "0.3.0", WAL: &WALPosition{Node: ShardsLog, Segment: 2<<17 | 1<<16 | 2<<8 | 2}})
	check(err, &Layout{Epoch: 2, Assignment: Assignment{Shards: []int{0, 1}}})
}
