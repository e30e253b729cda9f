package offline

import (
	"context"
	"errors"
	"fmt"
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
		// A later rebuild can give this directory's WAL its name in the other kind of catalog. The backup must have no
		// position for that name, or new segments would count as flushed. So a name in PostgreSQL is given up, and the
		// position of the embedded WAL passes to this node, as in a migration.
		if cfg.Catalog.Embedded() {
			if err := datadir.ForgetIdentity(dir); err != nil {
				return err
			}
		}
		return installCatalog(ctx, cfg, dir, path, storage.DefaultOptions().Node)
	}
	if r, err = s.Restore(ctx, t); err != nil {
		return r, err
	}
	// Until the bucket has a log, a lost catalog would be rebuilt from the files alone, without deletes, tenants and tokens.
	if err := Run(ctx, cfg, dir, datadir.Recover, func(d *datadir.Dir) error { return d.Catalog.Checkpoint(ctx) }); err != nil {
		return r, fmt.Errorf("%w: %w", ErrNoCatalogCopy, err)
	}
	return r, nil
}

// ErrNoCatalogCopy is the only error of Restore that comes with a complete result.
var ErrNoCatalogCopy = errors.New("the store was restored, but its bucket has no copy of the catalog until you start a node")

// installCatalog makes the SQLite database at path the configured catalog, and removes the file. In PostgreSQL, the
// WAL that the file calls walName gets the name of this node.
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
