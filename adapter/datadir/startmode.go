package datadir

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
	"herringbone/storage/catalog"
)

// peekTimeout limits how long StartMode waits for the catalog.
const peekTimeout = 10 * time.Second

// StartMode returns the tenant mode in which a node would start, and changes nothing. It connects to PostgreSQL only if the
// directory already uses it, or with connect. If the catalog cannot be read, it returns the last known mode with the error.
func StartMode(ctx context.Context, cfg config.Config, dir string, connect bool) (access.Mode, error) {
	ctx, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()
	configured := cfg.Tenants.ConfiguredMode()
	m, err := access.PeekMode(func(name string) (string, error) {
		if cfg.Catalog.Embedded() {
			path := filepath.Join(dir, CatalogName)
			if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
				return "", nil
			}
			return catalog.PeekSQLiteAccess(ctx, path, name)
		}
		if !connect && !UsesSharedCatalog(dir) {
			return "", nil
		}
		url, err := cfg.Catalog.Connection()
		if err != nil {
			return "", err
		}
		return catalog.PeekPostgresAccess(ctx, url, name)
	}, configured)
	if err != nil {
		cached, _ := CachedMode(dir) // Off if there is none. A cached Off can also mean that no mode is recorded.
		return cmp.Or(cached, configured), err
	}
	return m, nil
}
