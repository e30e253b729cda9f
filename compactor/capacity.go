package compactor

import (
	"time"

	"herringbone/internal/work"
)

// JobMemoryBytes is enough for one large job.
const JobMemoryBytes = 256 << 20

// docs/reference/large-clusters.md explains where these costs come from.
const (
	sampleMergeTime = 500 * time.Nanosecond
	writesPerSample = 3
)

// SeriesCapacity estimates how many active series compaction keeps up with at a scrape interval, while its jobs have free cores.
func (o Options) SeriesCapacity(scrapeInterval time.Duration) int64 {
	perJob := float64(scrapeInterval/(writesPerSample*sampleMergeTime)) * o.Duty
	jobs := min(o.Concurrency, work.Cores(), int(max(o.MemoryBytes/JobMemoryBytes, 1)))
	return int64(perJob * float64(jobs))
}

// MemoryBytes returns the memory of all jobs together.
func (c *Compactor) MemoryBytes() int64 { return c.opts.MemoryBytes }

// Concurrency returns how many jobs may run at once.
func (c *Compactor) Concurrency() int { return c.tuned().Concurrency }
