package compactor

import (
	"context"
	"time"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// This file paces maintenance by the bytes that arrive, because a size limit leaves no room to wait for an interval.

const (
	// growthSteps is how many times maintenance runs while a whole size limit is written.
	growthSteps = 100
	// restFactor times its duration is the shortest pause after a run. It bounds what a small, busy tenant costs a large store.
	restFactor = 4
)

// watchGrowth signals the channels whenever the files of the store or of a tenant have grown by one step of its size limit.
func (c *Compactor) watchGrowth(ctx context.Context, wake ...chan<- struct{}) {
	var lowest storedBytes
	for ctx.Err() == nil {
		next, began := c.opts.Catalog.NextSnapshot(), time.Now()
		var grown bool
		if lowest, grown = lowest.follow(c.opts.Catalog.Snapshot(), c.tuned().SizeLimits); grown {
			for _, ch := range wake {
				signal(ch)
			}
		}
		wait(ctx, restFactor*time.Since(began), nil)
		select {
		case <-ctx.Done():
		case <-next:
		}
	}
}

// storedBytes are sizes of live files, by tenant or WholeStore.
type storedBytes map[series.Tenant]int64

// follow reports whether any scope is a step above its lowest size. It returns the new lowest sizes, which start again if so.
func (lowest storedBytes) follow(s *catalog.Snapshot, limits map[series.Tenant]int64) (_ storedBytes, grown bool) {
	if len(limits) == 0 {
		return nil, false
	}
	now := storedBytes{}
	for f := range s.All() {
		now[f.Tenant] += f.Size
		now[WholeStore] += f.Size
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
