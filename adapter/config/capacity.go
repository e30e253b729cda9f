package config

import (
	"time"

	"herringbone/internal/work"
	"herringbone/storage"
)

// Capacity estimates how many active series a node supports, for Kubernetes series at a 15-second interval.
// docs/operating/capacity-planning.md has the same figures.
type Capacity struct {
	Series    int64
	LimitedBy string // The lowest limit. It is empty, and Series is 0, if the node neither ingests nor compacts.
	Remedy    string // How to raise that limit.
}

// seriesPerCore allows for ingestion and compaction, but not for queries.
const seriesPerCore = 4_000_000

// Capacity returns the lowest of the limits that apply to the node's roles, for a Go memory limit in bytes.
func (c Config) Capacity(limit int64) (Capacity, error) {
	var lowest Capacity
	consider := func(series int64, name, remedy string) {
		if lowest.LimitedBy == "" || series < lowest.Series {
			lowest = Capacity{series, name, remedy}
		}
	}
	if c.Roles.Has(Ingest) {
		o := c.StorageOptions("", limit)
		remedy := "add memory"
		if c.Roles.Has(Query) {
			remedy += ", or move some from query.memory to storage.memory"
		}
		consider(o.SeriesCapacity(), "memory", remedy)
		consider(o.FlushCapacity(), "flushing", flushRemedy(o.FlushWorkers))
		consider(int64(work.Cores())*seriesPerCore, "CPU", "add cores")
	}
	if c.Compacts() {
		o, err := c.CompactorOptions(limit)
		if err != nil {
			return Capacity{}, err
		}
		remedy := "raise compaction.concurrency and compaction.memory"
		if o.Concurrency >= work.Cores() {
			remedy = "add cores, and " + remedy
		}
		consider(o.SeriesCapacity(15*time.Second), "compaction", remedy)
	}
	return lowest, nil
}

func flushRemedy(workers int) string {
	switch {
	case workers >= storage.MaxFlushWorkers:
		return "add a shard"
	case workers < work.Cores()/coresPerWorker:
		return "add memory, lower query.memory, or add a shard"
	}
	return "add cores, up to 12, or add a shard"
}
