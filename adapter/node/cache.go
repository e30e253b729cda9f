package node

import (
	"context"
	"time"

	"herringbone/adapter/config"
	"herringbone/storage/bucket/cache"
)

// prefetch returns the loop that keeps recent files in the local cache, so that queries and rules outlast a bucket outage.
func (n *node) prefetch() func(context.Context) error {
	objects, window := n.dir.Objects.Cache, time.Duration(n.cfg.Cache.Prefetch)
	runsQueries := n.cfg.Roles.Has(config.Query) || n.cfg.Roles.Has(config.Ingest) // The latter evaluates rules.
	if objects == nil || window == 0 || !runsQueries {
		return func(context.Context) error { return nil }
	}
	prefetcher := cache.NewPrefetcher(objects, n.dir.Catalog, window, n.registry)
	return func(ctx context.Context) error { return prefetcher.Run(ctx, n.log) }
}

// sweepCache removes the local copies of deleted files.
func (n *node) sweepCache(ctx context.Context) error {
	if objects := n.dir.Objects.Cache; objects != nil {
		objects.Sweep(ctx, n.dir.Catalog)
	}
	return nil
}
