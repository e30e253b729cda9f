package offline

import (
	"testing"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
)

func TestSalvageOfASharedCatalogRecordsLoss(t *testing.T) {
	for replicas, want := range map[int]backup.Loss{1: {Node: "a"}, 3: {WAL: manifest.ShardLog(0)}} {
		cfg, dir := config.Default(), t.TempDir()
		c, err := datadir.OpenCatalog(t.Context(), cfg, dir, catalog.DefaultOptions(), nil)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		cfg.Catalog.URL, cfg.Catalog.Node, cfg.Cluster.Replicas = "postgres:///unused", "a", replicas
		if err := recordMissingWAL(t.Context(), cfg, dir, "a-new", c); err != nil {
			t.Fatal(err)
		}
		if all, err := backup.Losses(t.Context(), c); err != nil || len(all) != 1 || all[0].Node != want.Node || all[0].WAL != want.WAL {
			t.Errorf("%d replicas: recorded losses: %+v, %v", replicas, all, err)
		}
	}
}
