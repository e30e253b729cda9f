package offline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/adapter/node"
	"herringbone/internal/fsys"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/rebuild"
	"herringbone/storage/series"
)

// salvage builds a catalog in a temporary SQLite database, and installs it.
func (r *Rebuilt) salvage(ctx context.Context, cfg config.Config, dir string, options RebuildOptions) (err error) {
	b, err := openBucket(cfg, dir)
	if err != nil {
		return err
	}
	made := filepath.Join(dir, datadir.CatalogName+".new")
	defer func() { err = errors.Join(err, catalog.MoveSQLite(made, ""), b.Close()) }()
	o := rebuild.Options{
		FS: fsys.OS, Owner: datadir.OwnerOptions(cfg, dir, b), Dir: dir, Templates: tenantTemplates(cfg), Progress: options.Progress,
		Shared: !cfg.Catalog.Embedded(), AllowMissing: options.AllowMissing,
	}
	if o.Node, err = datadir.CatalogNode(cfg, dir); err != nil {
		return err
	}
	if err := catalog.MoveSQLite(made, ""); err != nil {
		return err
	}
	r.Report, err = rebuild.Run(ctx, made, o)
	if errors.Is(err, rebuild.ErrOnlyCopy) {
		return fmt.Errorf("%w. The bucket may have been restored from an incomplete copy. Nothing was changed. "+
			"To continue from the files that it has, run \"herringbone catalog rebuild --salvage --allow-missing-files\"", err)
	}
	if err != nil {
		return err
	}
	c, err := catalog.OpenSQLite(ctx, made, catalog.DefaultOptions(), nil)
	if err != nil {
		return err
	}
	r.Mode, err = recoverMode(ctx, cfg, dir, c)
	for _, t := range r.Iceberg {
		err = errors.Join(err, access.PatchTenant(ctx, c, t, map[string]any{"iceberg": true}))
	}
	if err == nil {
		err = recordMissingWAL(ctx, cfg, dir, o.Node, c)
	}
	if err == nil {
		err = c.ClaimLog(ctx, datadir.LogOptions(cfg, dir, b), nil)
	}
	if err == nil {
		err = accept(ctx, cfg, dir, c)
	}
	if err = errors.Join(err, c.Close()); err == nil && cfg.Catalog.Embedded() {
		err = catalog.MoveSQLite(filepath.Join(dir, datadir.CatalogName), r.Before)
	}
	if err != nil {
		return err
	}
	return installCatalog(ctx, cfg, dir, made, o.Node)
}

const salvagedWithoutWAL = "the catalog was salvaged into a data directory without a WAL"

// recordMissingWAL records a loss if the data directory has no WAL. A snapshot cannot show that
// the node stopped cleanly, because it may have run again since.
func recordMissingWAL(ctx context.Context, cfg config.Config, dir, walName string, c *catalog.Catalog) error {
	if !cfg.Roles.Has(config.Ingest) {
		return nil
	}
	if cfg.Cluster.Replicas > 1 {
		return recordMissingShards(ctx, cfg.Cluster.Replicas, dir, c)
	}
	found, err := backup.HasPrivateWAL(dir, 0)
	if found || err != nil {
		return err
	}
	loss := backup.Loss{Cause: salvagedWithoutWAL}
	if cfg.Catalog.Embedded() {
		loss.WAL = walName
	} else if loss.Node, err = cfg.Catalog.Name(); err != nil {
		return err
	}
	return errors.Join(backup.RecordLoss(ctx, c, loss), backup.SetWALInUse(ctx, c, walName, ""))
}

// recordMissingShards is recordMissingWAL for a replica. If the snapshot has the slots of a quorum, the nodes that take
// them over detect the loss instead.
func recordMissingShards(ctx context.Context, replicas int, dir string, c *catalog.Catalog) error {
	wals, _ := fs.Glob(os.DirFS(dir), manifest.ShardDir(0)+"*") // The pattern is valid.
	slots, err := c.Slots(ctx)
	if err != nil || len(wals) > 0 || len(slots) > replicas/2 {
		return err
	}
	for _, shard := range c.Snapshot().Layout().InUse() {
		err = errors.Join(err, backup.RecordLoss(ctx, c, backup.Loss{WAL: manifest.ShardLog(shard), Cause: salvagedWithoutWAL}))
	}
	return err
}

// tenantTemplates returns a function that combines the configured partition labels with the tenant settings in a catalog.
func tenantTemplates(cfg config.Config) backup.Templates {
	return func(ctx context.Context, c *catalog.Catalog) (map[series.Tenant]series.Template, error) {
		settings, err := node.TenantSettings(ctx, c)
		return cfg.WithTenants(settings).StorageOptions("", 0).Templates, err
	}
}

// recoverMode keeps a rebuild from turning authentication off. If the rebuilt catalog has no mode, it records the
// configured mode, else the cached mode, else token mode if the cached mode is unreadable or tenants other than default have
// data. It returns the mode that it recorded, or Off.
func recoverMode(ctx context.Context, cfg config.Config, dir string, c *catalog.Catalog) (access.Mode, error) {
	cached, err := datadir.CachedMode(dir)
	if err != nil && !errors.Is(err, datadir.ErrNoCachedMode) {
		cached = access.ByToken
	}
	m := cmp.Or(cfg.Tenants.ConfiguredMode(), cached)
	if m == access.Off {
		if !slices.ContainsFunc(c.Snapshot().Tenants(), func(t series.Tenant) bool { return t != series.DefaultTenant }) {
			return access.Off, nil
		}
		m = access.ByToken
	}
	if recorded, err := access.InitMode(ctx, c, m); err != nil || !recorded {
		return access.Off, err
	}
	return m, nil
}
