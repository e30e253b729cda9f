package config

import (
	"herringbone/compactor"
	"herringbone/internal/work"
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

func backgroundWorkers(limit int64) int { return supported(coresPerWorker, limit, memoryPerWorker) }

// leastCompaction is the least memory that compaction works with.
const leastCompaction = 16 << 20

// jobs returns the effective compaction.concurrency.
func (s CompactionConfig) jobs(limit int64) int {
	switch {
	case s.Concurrency > 0:
		return s.Concurrency
	case s.Memory > 0:
		return supported(coresPerWorker, int64(s.Memory), compactor.JobMemoryBytes)
	}
	return backgroundWorkers(limit)
}

// bytes returns the effective compaction.memory.
func (s CompactionConfig) bytes(limit int64) int64 {
	return max(workSize(s.Memory, limit, compactor.JobMemoryBytes), leastCompaction) + s.addedBytes(limit)
}

// addedBytes is the default memory of the jobs after the first.
func (s CompactionConfig) addedBytes(limit int64) int64 {
	if s.Memory > 0 {
		return 0
	}
	jobs := min(int64(s.jobs(limit)), limit/memoryPerWorker)
	return max(jobs-1, 0) * compactor.JobMemoryBytes
}
