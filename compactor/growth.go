package compactor

import (
	"context"
	"time"

	"herringbone/compactor/retention"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file starts maintenance ahead of its intervals, because a size limit leaves no room to wait for them.

const (
	// growthSteps is how many times retention runs while a whole size limit is written.
	growthSteps = 100
	// collectionsPerGrace is what the default settings give without a size limit.
	collectionsPerGrace = 6
	minCollectionPause  = 100 * time.Millisecond
	// restFactor times the duration of a look at the files is the shortest pause until the next one.
	restFactor = 10
)

// collectionPause is the time between garbage collections under a size limit. Jobs that lack space do not wait longer.
func (c *Compactor) collectionPause() time.Duration {
	return max(c.opts.Collect.Grace/collectionsPerGrace, minCollectionPause)
}

// paceBySize starts retention and compaction whenever the files of the store or of a tenant have grown by one step of its size
// limit. While there is any limit, it also starts garbage collection often enough to add little to the grace period.
func (c *Compactor) paceBySize(ctx context.Context, collect chan<- struct{}) {
	var lowest storedBytes
	tick := time.Tick(c.collectionPause())
	for ctx.Err() == nil {
		next, began := c.opts.Catalog.NextSnapshot(), time.Now()
		var grown bool
		if lowest, grown = lowest.follow(c.opts.Catalog.Snapshot(), c.tuned().SizeLimits); grown {
			c.retention.RequestRun()
			c.Poke()
		}
		wait(ctx, restFactor*time.Since(began), nil)
		select {
		case <-ctx.Done():
		case <-next:
		case <-tick:
			if len(c.tuned().SizeLimits) > 0 {
				signal(collect)
			}
		}
	}
}

// storedBytes are sizes of live files, by tenant or retention.WholeStore.
type storedBytes map[series.Tenant]int64

// follow reports whether any scope is a step above its lowest size. It returns the new lowest sizes, which start again if so.
func (lowest storedBytes) follow(s *manifest.Snapshot, limits map[series.Tenant]int64) (_ storedBytes, grown bool) {
	if len(limits) == 0 {
		return nil, false
	}
	now := storedBytes{}
	for f := range s.All() {
		now[f.Tenant] += f.Size
		now[retention.WholeStore] += f.Size
	}
	for scope, limit := range limits {
		if limit > 0 && now[scope]-lowest[scope] > limit/growthSteps {
			return now, true
		}
	}
	for scope, bytes := range now {
		now[scope] = min(bytes, lowest[scope])
	}
	return now, false
}

// signal wakes the receiver of a channel with a buffer of one.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
