package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"herringbone/adapter/config"
	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/guard"
	"herringbone/storage/series"
)

// This file keeps a node from creating a new, empty store in place of one that exists elsewhere.

// storeCheckTimeout limits one call of checkStoreExists.
const storeCheckTimeout = 15 * time.Second

var errNoStore = errors.New("waiting for the node with ordinal 0 to create the store. If that node already has data, " +
	"move it to this catalog and bucket with \"herringbone migrate-storage\" (with Helm, first upgrade with replicas: 1 and migration.enabled: true)")

// awaitStore implements --catalog.wait-for-store. When a single node grows into a cluster, the new nodes can start before its
// data has been migrated. If they created an empty store, they would hide its history and reject its tokens.
//
// It runs before anything is opened, because opening a catalog creates its tables and claims the bucket. A node that has
// used a shared catalog does not wait: it must start during an outage, and may be the one that recovers a lost database.
func (n *node) awaitStore(ctx context.Context) error {
	if UsesSharedCatalog(n.options.DataDir) && guard.HasRecord(n.options.DataDir) {
		return nil
	}
	ordinal := n.cfg.Cluster.Ordinal
	mayCreate := !n.options.WaitForStore || ordinal != nil && *ordinal == 0
	if mayCreate || n.cfg.Catalog.Embedded() {
		return nil
	}
	if err := RejectUnmigrated(ctx, n.cfg, n.options.DataDir); err != nil {
		return err
	}
	defer n.life.awaited.Store(nil)
	retry := work.Retry{What: "joining the store", First: 100 * time.Millisecond, Most: 2 * time.Second, Log: n.log}
	for {
		err := n.checkStoreExists(ctx)
		if err == nil {
			retry.Succeeded()
			return nil
		}
		n.life.awaited.Store(&err)
		if err := work.Sleep(ctx, retry.Failed(err)); err != nil {
			return err
		}
	}
}

// checkStoreExists returns nil if the database has a store, or if the bucket has a cluster's store whose database was lost.
// The catalog log decides how to recover from that.
func (n *node) checkStoreExists(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, storeCheckTimeout)
	defer cancel()
	url, err := n.cfg.Catalog.Connection()
	if err != nil {
		return err
	}
	if found, err := catalog.PostgresHasStore(ctx, url); found || err != nil {
		return err
	}
	if n.cfg.Bucket.Directory() {
		return errNoStore
	}
	b, closeBucket, err := OpenExternalBucket(n.cfg.Bucket, "")
	if err != nil {
		return err
	}
	defer closeBucket() //nolint:errcheck // It is only read.
	if found, err := catalog.HasSharedLog(ctx, bucket.FailFast(b)); found || err != nil {
		return err
	}
	return errNoStore
}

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
	if err := b.List(ctx, "", stopAtStoreObject); errors.Is(err, errFound) {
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

// stopAtStoreObject ignores the objects of other applications, which may share the bucket.
func stopAtStoreObject(object bucket.Info) error {
	if strings.HasPrefix(object.Name, owner.Directory) || series.IsObjectName(object.Name) {
		return errFound
	}
	return nil
}
