package ring

import (
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A node of release 0.3.0 understands only a shard count, so other layouts are rejected until it has been upgraded.
func TestLayoutNeedsUpgradedNodes(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c, err := catalog.OpenSQLite(ctx, catalogtest.Path(t), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	open := func(name string) *Ring {
		r, err := Open(ctx, Options{
			Catalog: c, Shared: true, Self: Node{ID: name, Name: name, Size: 1},
			Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	coordinator := open("node-a")
	if err := open("node-b").TellAbout(ctx, member.About{Version: "0.3.0"}); err != nil {
		t.Fatal(err)
	}
	check := func(next manifest.Assignment) error {
		return coordinator.checkChange(ctx, &manifest.Layout{Assignment: manifest.Assignment{Shards: []int{0, 1}}, Next: &next})
	}
	pinned := manifest.Assignment{Shards: []int{0, 1}, Tenants: map[series.Tenant]manifest.Placement{"a": {Shards: []int{1}}}}
	if err := check(pinned); !errors.Is(err, series.ErrInvalid) || !strings.Contains(err.Error(), "requires a newer version of Herringbone on node-b:") {
		t.Errorf("pinning a tenant while an old node is running: %v", err)
	}
	if err := check(manifest.Assignment{Shards: []int{0}}); err != nil {
		t.Errorf("changing the shard count while an old node is running: %v", err)
	}
	open("node-b")
	if err := check(pinned); err != nil {
		t.Errorf("pinning a tenant after the upgrade: %v", err)
	}
}
