package offline

import (
	"context"
	"errors"
	"path/filepath"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
)

// Restore restores a restore point into the data directory dir and the configured catalog and bucket.
func Restore(ctx context.Context, cfg config.Config, dir string, s *backup.Snapshot) (r backup.Restored, err error) {
	t := backup.Target{Dir: dir, Place: cfg.Bucket.URL, Templates: tenantTemplates(cfg)}
	if cfg.Bucket.Directory() {
		if t.Place, err = filepath.Abs(filepath.Join(dir, "objects")); err != nil {
			return r, err
		}
		t.Inspect = bucket.ReadDir(fsys.OS, t.Place)
	} else {
		var closeBucket func() error
		if t.Inspect, closeBucket, err = datadir.OpenExternalBucket(cfg.Bucket, ""); err != nil {
			return r, err
		}
		defer func() { err = errors.Join(err, closeBucket()) }()
	}
	t.Open = func() (bucket.Bucket, func() error, error) {
		b, err := openBucket(cfg, dir)
		if err != nil {
			return nil, nil, err
		}
		return b.Stored, b.Close, nil
	}
	t.CheckCatalog = func(ctx context.Context) error {
		if cfg.Catalog.Embedded() {
			return nil
		}
		url, err := cfg.Catalog.Connection()
		if err != nil {
			return err
		}
		return catalog.CheckEmptyPostgres(ctx, url)
	}
	t.Install = func(ctx context.Context, path string) error {
		if err := datadir.ResetModeFile(dir, !cfg.Catalog.Embedded()); err != nil { // A start with the other kind of catalog is then refused.
			return err
		}
		// As in a migration, the embedded WAL's position passes to this node. Left under its name, it would apply to
		// this node's new segments after a later rebuild with SQLite, and they would count as flushed.
		return installCatalog(ctx, cfg, dir, path, storage.DefaultOptions().Node)
	}
	return s.Restore(ctx, t)
}

// installCatalog makes the SQLite database at path the configured catalog, and removes the file. The WAL that the
// database calls walName becomes that of this node.
func installCatalog(ctx context.Context, cfg config.Config, dir, path, walName string) error {
	if cfg.Catalog.Embedded() {
		return errors.Join(catalog.MoveSQLite(path, filepath.Join(dir, datadir.CatalogName)), fsys.OS.SyncDir(dir))
	}
	name, err := datadir.CatalogNode(cfg, dir)
	if err != nil {
		return err
	}
	if err := copyToServer(ctx, cfg, path, walName, name); err != nil {
		return err
	}
	return catalog.MoveSQLite(path, "")
}
