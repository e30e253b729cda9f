package node

import (
	"context"
	"errors"
	"time"

	"herringbone/adapter/datadir"
	"herringbone/internal/work"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
)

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
	if datadir.HasJoinedStore(n.options.DataDir) {
		return nil
	}
	ordinal := n.cfg.Cluster.Ordinal
	mayCreate := !n.options.WaitForStore || ordinal != nil && *ordinal == 0
	if mayCreate || n.cfg.Catalog.Embedded() {
		return nil
	}
	if err := datadir.RejectUnmigrated(ctx, n.cfg, n.options.DataDir); err != nil {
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
	b, closeBucket, err := datadir.OpenExternalBucket(n.cfg.Bucket, "")
	if err != nil {
		return err
	}
	defer closeBucket() //nolint:errcheck // It is only read.
	if found, err := catalog.HasSharedLog(ctx, bucket.FailFast(b)); found || err != nil {
		return err
	}
	return errNoStore
}
