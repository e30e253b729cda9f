package datadir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"herringbone/adapter/config"
	"herringbone/internal/fsys"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/wal"
)

// This file tells whether a data directory still holds its store. A migration leaves catalog.db and the local files in place,
// so marker files record which copy counts. They are local, because a node must start while its database is unavailable.
//
//	State       Marker        A node with SQLite    A node with PostgreSQL
//	Unmigrated  None          Starts                Is refused
//	Switching   switchMarker  Is refused            Is refused
//	Migrated    ModeFile      Is refused            Starts
//
// Other nodes can use the copy in PostgreSQL as soon as its last transaction commits. The directory enters Switching before that
// transaction, so the two catalogs never both continue, wherever the migration is interrupted. Repeating it ends that state.

const (
	switchMarker = "catalog-switching"
	// copiedMarker holds the address of the bucket that the local files were copied to.
	copiedMarker = "objects-copied"
	// localAddress is the bucket address of a store whose files are in the data directory.
	localAddress = "the data directory"
)

// JoinAdvice is for a node that has its own store, and is configured to use a shared one. Even a new node has samples, from
// self-monitoring, and only the administrator knows whether they matter.
const JoinAdvice = "If no client has written to this node, move its data directory aside and start the node again. Otherwise, keep the directory and migrate it first"

var errSwitching = errors.New("the migration of this store to PostgreSQL was interrupted in its last step: run \"herringbone migrate-storage\" again")

func hasFile(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return err == nil
}

func removeMarker(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return fsys.OS.SyncDir(dir)
}

// UsesSharedCatalog reports whether the directory was last used with PostgreSQL, or has been migrated to it.
func UsesSharedCatalog(dir string) bool { return hasFile(dir, ModeFile) }

// BeginSwitch records that the copy of the SQLite catalog is about to become usable. ResetModeFile ends that state.
func BeginSwitch(dir string) error { return fsys.Replace(filepath.Join(dir, switchMarker), nil) }

// Switching reports whether a migration was interrupted after BeginSwitch.
func Switching(dir string) bool { return hasFile(dir, switchMarker) && !UsesSharedCatalog(dir) }

// HasLocalCatalog reports whether the directory's store has its catalog in SQLite.
func HasLocalCatalog(dir string) bool {
	if !hasFile(dir, CatalogName) || UsesSharedCatalog(dir) {
		return false
	}
	// Before 0.4.0, which added the mode file and the position, the node ID was the only trace of a shared catalog.
	sharedByEarlyRelease := hasFile(dir, identityName) && !guard.HasRecord(dir)
	return !sharedByEarlyRelease
}

// HasLocalFiles reports whether the directory's node last ran with its files in the directory.
func HasLocalFiles(dir string) (bool, error) {
	if !hasFile(dir, "objects") {
		return false, nil
	}
	g, err := guard.Open(dir)
	if err != nil {
		return false, err
	}
	address := g.Seen().Log.Bucket
	if address == "" { // A store without a log records no address.
		return HasLocalCatalog(dir), nil
	}
	return address == localAddress, nil
}

// RecordFilesCopied records that the configured bucket has the local files, until the store is changed in the directory again.
func RecordFilesCopied(cfg config.Config, dir string) error {
	return fsys.Replace(filepath.Join(dir, copiedMarker), []byte(bucketAddress(cfg)))
}

// FilesCopied reads what RecordFilesCopied has recorded.
func FilesCopied(cfg config.Config, dir string) bool {
	address, err := os.ReadFile(filepath.Join(dir, copiedMarker))
	return err == nil && string(address) == bucketAddress(cfg)
}

// RejectUnmigrated returns an error if cfg selects PostgreSQL although the directory's store is in SQLite.
func RejectUnmigrated(ctx context.Context, cfg config.Config, dir string) error {
	if cfg.Catalog.Embedded() || !HasLocalCatalog(dir) {
		return nil
	}
	if Switching(dir) {
		return errSwitching
	}
	if localStoreIsEmpty(ctx, dir) {
		return nil
	}
	return fmt.Errorf("%s holds a store that has not been migrated to the catalog in catalog.url. %s: "+
		"run \"herringbone migrate-storage --if-needed\" with this node's flags (with Helm, upgrade with replicas: 1 and migration.enabled: true). "+
		"If this disk was reverted to before a finished migration, move the directory aside instead", Absolute(dir), JoinAdvice)
}

// localStoreIsEmpty reports whether the store has no contents, not even the node's own metrics. An error counts as data.
func localStoreIsEmpty(ctx context.Context, dir string) bool {
	if empty, err := wal.IsEmpty(fsys.OS, filepath.Join(dir, "wal")); err != nil || !empty {
		return false
	}
	c, err := catalog.OpenSQLite(ctx, filepath.Join(dir, CatalogName), catalog.DefaultOptions(), nil)
	if err != nil {
		return false
	}
	used, err := c.HasContents(ctx)
	return errors.Join(err, c.Close()) == nil && !used
}

// RejectMigrated returns an error if cfg selects SQLite although the directory's store is in PostgreSQL. That also holds
// without catalog.db, because a node would create an empty one.
func RejectMigrated(ctx context.Context, cfg config.Config, dir string) error {
	if !cfg.Catalog.Embedded() {
		return nil
	}
	if Switching(dir) {
		return errSwitching
	}
	if !UsesSharedCatalog(dir) || sharedCatalogIsOtherStore(ctx, dir) {
		return nil
	}
	return errors.New("this data directory was last used with another kind of catalog database (PostgreSQL), and any catalog.db in it is stale: check --config.file and catalog.url. " +
		"To return to SQLite, run \"herringbone migrate-storage\" with the PostgreSQL configuration as --from. " +
		"Only if that database or the bucket is lost, move catalog.db away and run \"herringbone catalog rebuild\"")
}

// sharedCatalogIsOtherStore reports whether the node joined a shared catalog without a migration, which earlier releases allowed.
// Its SQLite catalog is then not stale, and is the only way to its history.
func sharedCatalogIsOtherStore(ctx context.Context, dir string) bool {
	g, err := guard.Open(dir)
	if err != nil || !hasFile(dir, CatalogName) {
		return false
	}
	p, err := CatalogPosition(ctx, config.Default(), dir)
	return err == nil && p.Version > 0 && p.Store != g.Seen().Store
}

// CatalogPosition reads the position of the configured catalog, without its log.
func CatalogPosition(ctx context.Context, cfg config.Config, dir string) (catalog.Position, error) {
	c, err := OpenCatalog(ctx, cfg, dir, catalog.DefaultOptions(), nil)
	if err != nil {
		return catalog.Position{}, err
	}
	p, err := c.Position(ctx)
	return p, errors.Join(err, c.Close())
}

// checkMigrationState precedes every change of the store from this directory. Only a recovery may replace a stale catalog.
func checkMigrationState(ctx context.Context, cfg config.Config, dir string, how Access) error {
	if how == Inspect {
		return nil
	}
	if err := RejectUnmigrated(ctx, cfg, dir); err != nil {
		return err
	}
	if how != Recover {
		if err := RejectMigrated(ctx, cfg, dir); err != nil {
			return err
		}
	}
	if cfg.Bucket.Directory() { // An earlier copy will lack the new files.
		return removeMarker(dir, copiedMarker)
	}
	return nil
}
