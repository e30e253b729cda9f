// Package offline implements the commands that open a data directory directly, without a running node.
package offline

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/rebuild"
	"herringbone/storage/series"
)

// Run opens the data directory of a stopped node for the duration of do.
func Run(ctx context.Context, cfg config.Config, dir string, how datadir.Access, do func(*datadir.Dir) error) (err error) {
	if err := datadir.CheckExists(cfg, dir); err != nil {
		return err
	}
	unlock, err := storage.Lock(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unlock()) }()
	return withDir(ctx, cfg, dir, how, do)
}

// withDir is Run for a caller that holds the directory's lock.
func withDir(ctx context.Context, cfg config.Config, dir string, how datadir.Access, do func(*datadir.Dir) error) error {
	limits, err := datadir.DivideDescriptors(0)
	if err != nil {
		return err
	}
	d, err := datadir.Open(ctx, cfg, dir, how, limits, prometheus.NewRegistry(), nil)
	if err != nil {
		return err
	}
	return errors.Join(do(d), d.Close())
}

// openBucket opens only the bucket. The caller holds the directory's lock.
func openBucket(cfg config.Config, dir string) (*datadir.Objects, error) {
	limits, err := datadir.DivideDescriptors(0)
	if err != nil {
		return nil, err
	}
	return datadir.OpenObjects(cfg, dir, limits, prometheus.NewRegistry())
}

// withCatalog opens the catalog of a data directory, whose node may be running, for the duration of f. A node logs the changes.
func withCatalog(ctx context.Context, cfg config.Config, dir string, f func(*catalog.Catalog) error) error {
	if err := checkUsed(cfg, dir); err != nil && cfg.Catalog.Embedded() {
		return fmt.Errorf("check --data.dir, or start the node first to create its catalog: %w", err)
	}
	if err := errors.Join(datadir.RejectUnmigrated(ctx, cfg, dir), datadir.RejectMigrated(ctx, cfg, dir)); err != nil {
		return err
	}
	c, err := datadir.OpenCatalog(ctx, cfg, dir, catalog.DefaultOptions(), nil)
	if err != nil {
		return err
	}
	if err = rejectBehind(ctx, cfg, dir, c); err == nil {
		err = f(c)
	}
	return errors.Join(err, c.Close())
}

// rejectBehind returns an error if the log shows that the database is behind. The bucket need not be available.
func rejectBehind(ctx context.Context, cfg config.Config, dir string, c *catalog.Catalog) error {
	var b bucket.Bucket = bucket.ReadDir(fsys.OS, filepath.Join(dir, "objects"))
	if !cfg.Bucket.Directory() {
		remote, closeBucket, err := datadir.OpenExternalBucket(cfg.Bucket, "")
		if err != nil {
			return nil
		}
		defer closeBucket() //nolint:errcheck // It is only read.
		b = remote
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := c.CheckLog(ctx, b); errors.Is(err, catalog.ErrWrongHistory) {
		return err
	}
	return nil
}

// checkUsed is datadir.CheckExists for commands that change the catalog of a running node. It also rejects the SQLite catalog
// that a migration to PostgreSQL has left behind.
func checkUsed(cfg config.Config, dir string) error {
	if datadir.UsesSharedCatalog(dir) && cfg.Catalog.Embedded() {
		return errors.New("the data directory was last used with a PostgreSQL catalog: pass the node's configuration with --config.file")
	}
	return datadir.CheckExists(cfg, dir)
}

// RejectStale returns an error if a catalog is marked as stale or has lost commits that the data directory records.
func RejectStale(ctx context.Context, c *catalog.Catalog, dir string) error {
	if !c.Shared() {
		return nil
	}
	g, err := guard.Open(dir)
	if err != nil { // The node reports an unreadable record. It must not prevent a rebuild.
		g = guard.New(dir)
	}
	if stale, err := g.Stale(ctx, c); !stale || err != nil {
		return err
	}
	return series.Errorf(catalog.ErrWrongHistory, "the catalog is stale: its database has lost commits. %s", owner.Remedies)
}

// ResumeRetention ends the pause of retention after a rebuild, and reports whether there was one. The
// node may be running.
func ResumeRetention(ctx context.Context, cfg config.Config, dir string) (paused bool, err error) {
	if err := checkUsed(cfg, dir); err != nil {
		return false, err
	}
	err = withCatalog(ctx, cfg, dir, func(c *catalog.Catalog) (err error) {
		paused, err = rebuild.ResumeRetention(ctx, c)
		return err
	})
	return paused, err
}

// ResumeCollection lets garbage collection delete the unknown files that a rebuild has kept, and reports whether it was paused.
// The node may be running.
func ResumeCollection(ctx context.Context, cfg config.Config, dir string) (paused bool, err error) {
	if err := checkUsed(cfg, dir); err != nil {
		return false, err
	}
	err = withCatalog(ctx, cfg, dir, func(c *catalog.Catalog) (err error) {
		paused, err = rebuild.ReleaseOrphans(ctx, c)
		return err
	})
	return paused, err
}

// TenantMode returns the mode recorded in the catalog of a data directory, whose node may be running.
func TenantMode(ctx context.Context, cfg config.Config, dir string) (access.Mode, error) {
	g := &access.Authenticator{}
	err := withCatalog(ctx, cfg, dir, func(c *catalog.Catalog) error {
		g.Connect(c)
		return g.Read(ctx)
	})
	return g.Mode(), err
}

// SetTenantMode changes the mode in the catalog of a data directory, whose node may be running.
func SetTenantMode(ctx context.Context, cfg config.Config, dir string, m access.Mode) error {
	return withCatalog(ctx, cfg, dir, func(c *catalog.Catalog) error { return access.SetMode(ctx, c, m) })
}

// CreateOperatorToken creates an operator token in the catalog of a data directory, whose node may be running.
// The token is valid immediately.
func CreateOperatorToken(ctx context.Context, cfg config.Config, dir, name string) (text string, err error) {
	err = withCatalog(ctx, cfg, dir, func(c *catalog.Catalog) error {
		t, err := access.IssueOperatorToken(ctx, c, name)
		text = t.Text
		return err
	})
	return text, err
}
