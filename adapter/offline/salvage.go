package offline

import (
	"cmp"
	"context"
	"errors"
	"path/filepath"
	"slices"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/node"
	"herringbone/storage/backup"
	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
	"herringbone/storage/rebuild"
	"herringbone/storage/series"
)

// salvage builds a catalog in a temporary SQLite database, and installs it.
func (r *Rebuilt) salvage(ctx context.Context, cfg config.Config, dir string, p *rebuild.Progress) (err error) {
	b, err := openBucket(cfg, dir)
	if err != nil {
		return err
	}
	made := filepath.Join(dir, node.CatalogName+".new")
	defer func() { err = errors.Join(err, catalog.MoveSQLite(made, ""), b.Close()) }()
	o := rebuild.Options{FS: fsys.OS, Owner: node.OwnerOptions(cfg, dir, b), Dir: dir, Templates: tenantTemplates(cfg), Progress: p, Shared: !cfg.Catalog.Embedded()}
	if o.Node, err = node.CatalogNode(cfg, dir); err != nil {
		return err
	}
	if err := catalog.MoveSQLite(made, ""); err != nil {
		return err
	}
	if r.Report, err = rebuild.Run(ctx, made, o); err != nil {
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
		err = c.ClaimLog(ctx, node.LogOptions(cfg, dir, b), nil)
	}
	if err == nil {
		err = accept(ctx, cfg, dir, c)
	}
	if err = errors.Join(err, c.Close()); err == nil && cfg.Catalog.Embedded() {
		err = catalog.MoveSQLite(filepath.Join(dir, node.CatalogName), r.Before)
	}
	if err != nil {
		return err
	}
	return installCatalog(ctx, cfg, dir, made)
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
	cached, err := node.CachedMode(dir)
	if err != nil && !errors.Is(err, node.ErrNoCachedMode) {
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
