package catalog

import (
	"path/filepath"
	"reflect"
	"testing"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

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
	check(nil, &Layout{Assignment: manifest.Assignment{Shards: []int{0}}})
	l := &Layout{Epoch: 1, Assignment: manifest.Assignment{Shards: []int{0}}, Next: &manifest.Assignment{Shards: []int{1, 3}, Tenants: map[series.Tenant]manifest.Placement{"a": {Count: 1}}}}
	check(nodes[0].SetLayout(t.Context(), l), l)
	l = &Layout{Epoch: 1, Assignment: *l.Next}
	check(nodes[1].SetLayout(t.Context(), l), l)
	_, err := nodes[0].Commit(t.Context(), Edit{Token: "0.3.0", WAL: &WALPosition{Node: manifest.ShardsLog, Segment: 2<<17 | 1<<16 | 2<<8 | 2}})
	check(err, &Layout{Epoch: 2, Assignment: manifest.Assignment{Shards: []int{0, 1}}})
}
