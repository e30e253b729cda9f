package node

import (
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/datadir"
	"herringbone/ring"
	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestFormatWaitsForRunningNodes(t *testing.T) {
	t.Parallel()
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(t.TempDir(), datadir.CatalogName), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	log := slog.New(slog.DiscardHandler)
	r, err := ring.Open(t.Context(), ring.Options{
		Catalog: c, Shared: true, Self: ring.Node{ID: "a", Name: "a", Size: 1}, About: member.About{StoreFormat: series.LatestFormat, AllowedFormat: series.LatestFormat},
		Registerer: prometheus.NewRegistry(), Logger: log,
	})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{ring: r, dir: &datadir.Dir{Catalog: c}, log: log}
	edit := manifest.Edit{Token: "flush", WAL: &manifest.WALPosition{Node: "a", Segment: 1}}
	running, err := c.Acquire(t.Context(), "node/b", "b", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for _, about := range []string{`{"version":"0.4.0"}`, `{"version":"0.10.0","store_format":2,"allowed_format":1}`} {
		if err := c.Describe(t.Context(), running, about); err != nil {
			t.Fatal(err)
		}
		if got, err := n.raiseFormat(t.Context(), series.LatestFormat, 0); err != nil || !slices.Equal(got, []string{"b"}) {
			t.Fatalf("%s: waiting for %v, error %v", about, got, err)
		}
		_, err := n.raisingCatalog().Commit(t.Context(), edit)
		if !errors.Is(err, series.ErrOverload) || !errors.Is(err, manifest.ErrUnchanged) || c.Format() != series.BaseFormat || c.Snapshot().Version() != 0 {
			t.Fatalf("%s: format %d, version %d, error %v", about, c.Format(), c.Snapshot().Version(), err)
		}
	}
	if err := c.Describe(t.Context(), running, `{"version":"0.4.0"}`); err != nil {
		t.Fatal(err)
	}
	if err := n.ring.ExcludeOlder(t.Context(), series.LatestFormat); !errors.Is(err, catalog.ErrHeld) {
		t.Fatalf("excluding a running node returned %v", err)
	}
	if err := c.Release(t.Context(), running); err != nil {
		t.Fatal(err)
	}
	cutOff, err := c.Acquire(t.Context(), "node/c", "c", -time.Second)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := n.raisingCatalog().Commit(t.Context(), edit); err != nil || c.Format() != lowestFormat {
		t.Fatalf("with stopped nodes: format %d, error %v", c.Format(), err)
	}
	if _, err := c.Renew(t.Context(), cutOff, time.Minute); !errors.Is(err, catalog.ErrLost) {
		t.Errorf("an old node that was cut off renewed its name: %v", err)
	}
}

func TestStoppedNodeHoldsALaterFormatForAWhile(t *testing.T) {
	t.Parallel()
	const next = lowestFormat + 1
	for _, tt := range []struct {
		silent, connected time.Duration
		want              series.StoreFormat
	}{
		{formatPatience / 2, 2 * formatPatience, lowestFormat},
		{2 * formatPatience, formatPatience / 2, lowestFormat},
		{2 * formatPatience, 2 * formatPatience, next},
	} {
		if got, _ := commonFormat([]member.Status{{Heartbeat: time.Now().Add(-tt.silent)}}, next, tt.connected); got != tt.want {
			t.Errorf("%+v: got format %d", tt, got)
		}
	}
}
