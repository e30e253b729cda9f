package compactor

import "time"

// JobMemoryBytes is enough for one large job.
const JobMemoryBytes = 256 << 20

// docs/reference/large-clusters.md explains where these costs come from.
const (
	sampleMergeTime = 500 * time.Nanosecond
	writesPerSample = 3
)

// SeriesCapacity estimates how many active series one job at a time keeps up with at a scrape interval: with a free core, and
// while it is throttled in favour of other work.
func (o Options) SeriesCapacity(scrapeInterval time.Duration) (idle, busy int64) {
	perCore := float64(scrapeInterval / (writesPerSample * sampleMergeTime))
	return int64(perCore * o.Duty), int64(perCore * min(o.Duty, o.DutyUnderLoad))
}

// MemoryBytes returns the memory of all jobs together.
func (c *Compactor) MemoryBytes() int64 { return c.opts.MemoryBytes }

// Concurrency returns how many jobs may run at once.
func (c *Compactor) Concurrency() int { return c.tuned().Concurrency }
