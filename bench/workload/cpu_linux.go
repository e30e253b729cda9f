package workload

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime is the CPU time that a process has used, user and system, all threads,
// also those that ended. It is the sum of utime and stime in /proc/<pid>/stat, but
// read from the process's own clock: nanoseconds instead of ticks of 10 ms, which
// are too coarse for one query.
func CPUTime(pid int) (time.Duration, error) {
	const processClock = 2 // CPUCLOCK_SCHED; the rest of the clock's id is the inverted pid.
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid)<<3|processClock, &ts); err != nil {
		return 0, fmt.Errorf("read CPU time of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}
