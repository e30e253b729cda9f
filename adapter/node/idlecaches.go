package node

import (
	"context"
	"time"

	"herringbone/internal/work"
)

// cacheIdleTime is how long unused results and pages stay cached. It outlasts a dashboard's refresh interval of 15 minutes.
const cacheIdleTime = 20 * time.Minute

// dropIdleCaches removes unused results and decoded pages until ctx ends. Index caches and the disk cache do not expire: they
// are expensive to fill from a bucket, and queries rely on them while it is unavailable.
//
// Nothing forces the process to shrink. Go collects garbage every two minutes even when idle, and then returns the free memory.
func (n *node) dropIdleCaches(ctx context.Context) error {
	sweepIdle(ctx, func(cutoff time.Time) {
		n.promql.Load().DropIdleResults(cutoff)
		n.store.DropIdlePages(cutoff)
	})
	return nil
}

func sweepIdle(ctx context.Context, drop func(cutoff time.Time)) {
	for work.Sleep(ctx, time.Minute) == nil {
		drop(time.Now().Add(-cacheIdleTime))
	}
}
