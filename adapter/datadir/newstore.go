package datadir

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"herringbone/adapter/config"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/series"
)

// This file keeps a node from creating a new, empty store in place of one that exists elsewhere.

// HasJoinedStore reports whether the directory has recorded which shared store it belongs to.
func HasJoinedStore(dir string) bool { return UsesSharedCatalog(dir) && guard.HasRecord(dir) }

// hasRemoteHistory reports whether cfg names PostgreSQL and an object store, and the directory has seen commits of a shared store.
func hasRemoteHistory(cfg config.Config, dir string) bool {
	isRemote := !cfg.Catalog.Embedded() && !cfg.Bucket.Directory()
	if !isRemote || !UsesSharedCatalog(dir) {
		return false
	}
	g, err := guard.Open(dir)
	return err == nil && g.Seen().Version > 0
}

// rejectSecondStore implements catalog.LogOptions.MayCreate for a directory that has a remote history. If the bucket has any
// object of a store, its owner decides instead.
func rejectSecondStore(ctx context.Context, b bucket.Bucket, dir string) error {
	if err := b.List(ctx, "", stopAtStoreObject); errors.Is(err, errStoreObject) {
		return nil
	} else if err != nil {
		return err
	}
	err := series.Errorf(catalog.ErrWrongHistory, "this data directory belongs to an existing store, but the configured database and bucket are both empty: check catalog.url and bucket.url. "+
		"To move the store, run \"herringbone migrate-storage\" with the old configuration as --from. To start a new store, use an empty data directory")
	if sharedCatalogIsOtherStore(ctx, dir) {
		return fmt.Errorf("%w. Its catalog.db holds an earlier store that was never migrated. Only if that is the history that you need, "+
			"start the node once with its SQLite configuration, and then migrate", err)
	}
	return err
}

// RejectEmptyStorage is rejectSecondStore for a command that could create a catalog without opening its log.
func RejectEmptyStorage(ctx context.Context, cfg config.Config, dir string) error {
	if !hasRemoteHistory(cfg, dir) {
		return nil
	}
	url, err := cfg.Catalog.Connection()
	if err != nil {
		return err
	}
	if found, err := catalog.PostgresHasStore(ctx, url); found || err != nil {
		return err
	}
	b, closeBucket, err := OpenExternalBucket(cfg.Bucket, "")
	if err != nil {
		return err
	}
	return errors.Join(rejectSecondStore(ctx, b, dir), closeBucket())
}

var errStoreObject = errors.New("found an object of a store")

// stopAtStoreObject ignores the objects of other applications, which may share the bucket.
func stopAtStoreObject(object bucket.Info) error {
	if strings.HasPrefix(object.Name, owner.Directory) || series.IsObjectName(object.Name) {
		return errStoreObject
	}
	return nil
}
