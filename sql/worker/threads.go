package worker

import (
	"fmt"

	"golang.org/x/sys/unix"

	"herringbone/internal/work"
	"herringbone/sql/duck"
)

// This file keeps a child's threads and its memory in proportion.

const (
	// memoryPerThread is the share of a query's memory that justifies a thread. Each thread has its own buffers for
	// scanning, sorting and hashing, which DuckDB cannot spill.
	memoryPerThread = 32 << 20
	// runtimeThreads is an allowance for the threads of a child's Go runtime.
	runtimeThreads = 8
	// usualStackBytes is not less than the stack that the C library gives a thread if RLIMIT_STACK is unlimited.
	usualStackBytes = 8 << 20
)

// ThreadsFor returns the number of threads for a query with the given memory. Unless Threads is set, that is one per core,
// as far as the memory allows.
func (o Options) ThreadsFor(memoryBytes int64) int {
	if o.Threads > 0 {
		return o.Threads
	}
	return max(min(work.Cores(), int(memoryBytes/memoryPerThread)), 1)
}

func (o Options) limits(memoryBytes, tempBytes int64) duck.Limits {
	return duck.Limits{MemoryBytes: memoryBytes, TempBytes: tempBytes, Threads: o.ThreadsFor(memoryBytes)}
}

// dataBytes is the limit of a child's writable memory. It exceeds MemoryBytes, because DuckDB does not account for
// everything, such as results and strings. The kernel counts the whole stack of each thread, although little of it is ever
// touched, so stacks have their own allowance.
func (o Options) dataBytes() (int64, error) {
	var stack unix.Rlimit // The child inherits it, and the C library makes it the size of each thread's stack.
	if err := unix.Getrlimit(unix.RLIMIT_STACK, &stack); err != nil {
		return 0, fmt.Errorf("read the stack size limit: %w", err)
	}
	if stack.Cur == unix.RLIM_INFINITY {
		stack.Cur = usualStackBytes
	}
	stacks := int64(o.ThreadsFor(o.MemoryBytes)+runtimeThreads) * int64(stack.Cur)
	return o.MemoryBytes + max(o.MemoryBytes, 512<<20) + stacks, nil
}
