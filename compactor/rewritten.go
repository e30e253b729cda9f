package compactor

import (
	"sync"
	"time"

	"herringbone/compactor/retention"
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

// addRewritten adds to the count of a tenant or of retention.WholeStore, and returns it. The count starts again when that garbage may have gone.
func (c *Compactor) addRewritten(scope series.Tenant, bytes int64) int64 {
	r, lifetime := &c.rewritten, c.opts.Collect.Grace
	if iceberg := c.tuned().Iceberg; iceberg[scope] || scope == retention.WholeStore && len(iceberg) > 0 {
		lifetime = max(lifetime, c.opts.Collect.IcebergHold)
	}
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
