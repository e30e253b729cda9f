package config

import (
	"cmp"

	"herringbone/compactor"
	"herringbone/internal/work"
	"herringbone/promql"
	"herringbone/sql/worker"
	"herringbone/storage/budget"
)

// This file derives the defaults for concurrency from the machine. Each is bounded by memory as well as by cores, because a small
// container without a CPU limit sees all the cores of its host. A memory limit of 0 gives the defaults of the smallest machine.

// A node has one background worker for so many cores, and so much of its Go memory limit.
const (
	coresPerWorker  = 4
	memoryPerWorker = 4 << 30
)

// supported returns how many of something fit in both the cores and the memory, and at least one.
func supported(coresEach int, memory, memoryEach int64) int {
	return int(max(1, min(int64(work.Cores()/coresEach), memory/memoryEach)))
}

// SizingLimit returns the memory limit that the numbers of jobs and workers follow. They use what the default storage.memory and
// query.memory leave free, so there is one fewer of each for each job's memory that those two take in addition.
func (c Config) SizingLimit(limit int64) int64 {
	var excess int64
	if c.Storage.Memory > 0 && c.Roles.Has(Ingest) {
		share := storageShare
		if !c.Roles.Has(Query) {
			share = storageShareAlone - float64(compactor.JobMemoryBytes)/memoryPerWorker
		}
		excess += int64(c.Storage.Memory) - int64(share*float64(limit))
	}
	if c.Query.Memory > 0 {
		excess += int64(c.Query.Memory) - c.DefaultQueryMemory(limit)
	}
	excess = min(max(excess, 0), limit)
	return max(0, limit-excess*(memoryPerWorker/compactor.JobMemoryBytes))
}

func backgroundWorkers(limit int64) int { return supported(coresPerWorker, limit, memoryPerWorker) }

// leastCompaction is the least memory that compaction works with.
const leastCompaction = 16 << 20

// compactionJobs returns the effective compaction.concurrency.
func (c Config) compactionJobs(limit int64) int {
	switch s := c.Compaction; {
	case s.Concurrency > 0:
		return s.Concurrency
	case s.Memory > 0:
		return supported(coresPerWorker, int64(s.Memory), compactor.JobMemoryBytes)
	}
	return backgroundWorkers(c.SizingLimit(limit))
}

// compactionBytes returns the effective compaction.memory.
func (c Config) compactionBytes(limit int64) int64 {
	return max(workSize(c.Compaction.Memory, limit, compactor.JobMemoryBytes), leastCompaction) + c.addedCompactionBytes(limit)
}

// addedCompactionBytes is the default memory of the jobs after the first.
func (c Config) addedCompactionBytes(limit int64) int64 {
	if c.Compaction.Memory > 0 {
		return 0
	}
	jobs := min(int64(c.compactionJobs(limit)), limit/memoryPerWorker)
	return max(jobs-1, 0) * compactor.JobMemoryBytes
}

// Each core that query memory supports adds two query slots and one rule.
const (
	querySlotsPerCore = 2
	leastRuleSlots    = 16
)

func queryCores(queryMemory int64) int {
	return supported(1, queryMemory, querySlotsPerCore*budget.SlotMemory)
}

// Slots returns the effective query.max_concurrency, for the effective query.memory.
func (q QueryConfig) Slots(queryMemory int64) int {
	return cmp.Or(q.MaxConcurrency, max(promql.DefaultOptions().MaxConcurrency, querySlotsPerCore*queryCores(queryMemory)))
}

// Slots returns the effective rules.max_concurrency, for the effective query.memory.
func (r RulesConfig) Slots(queryMemory int64) int {
	return cmp.Or(r.MaxConcurrency, max(leastRuleSlots, queryCores(queryMemory)))
}

// A node has more than the usual SQL workers only as far as all of them fit in a tenth of its memory. That is a third of what SQL may
// take, so they never reduce each other's sql.max_memory, and the Go limit falls only a little.
const (
	coresPerSQLWorker = 8
	sqlWorkersDivisor = 10
)

// workers returns the effective sql.max_concurrency, for the memory limit of the node and its workers together.
func (s SQLConfig) workers(limit int64) int {
	one := worker.Options{Children: 1, MemoryBytes: int64(s.MaxMemory)}
	return cmp.Or(s.MaxConcurrency, max(worker.Default().Children, supported(coresPerSQLWorker, limit/sqlWorkersDivisor, one.TakesBytes())))
}
