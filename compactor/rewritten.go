package compactor

import (
	"sync"
	"time"

	"herringbone/storage/series"
)

// rewrittenBytes counts the output of jobs that free space, whose inputs remain until garbage collection.
type rewrittenBytes struct {
	mu      sync.Mutex
	byScope map[series.Tenant]rewrittenPeriod
}

type rewrittenPeriod struct {
	since time.Time
	bytes int64
}

// garbageLifetime returns how long the removed files of a tenant or of WholeStore may await deletion.
func (c *Compactor) garbageLifetime(scope series.Tenant) time.Duration {
	if iceberg := c.tuned().Iceberg; iceberg[scope] || scope == WholeStore && len(iceberg) > 0 {
		return max(c.opts.Collect.Grace, c.opts.Collect.IcebergHold)
	}
	return c.opts.Collect.Grace
}

// addRewritten adds to the count of a tenant or of WholeStore, and returns it. The count starts again after each garbageLifetime.
func (c *Compactor) addRewritten(scope series.Tenant, bytes int64) int64 {
	r, lifetime := &c.rewritten, c.garbageLifetime(scope)
	r.mu.Lock()
	defer r.mu.Unlock()
	p := r.byScope[scope]
	if now := c.now(); p.bytes == 0 || now.Sub(p.since) > lifetime {
		p = rewrittenPeriod{since: now}
	}
	if p.bytes += bytes; r.byScope == nil {
		r.byScope = map[series.Tenant]rewrittenPeriod{}
	}
	r.byScope[scope] = p
	return p.bytes
}
