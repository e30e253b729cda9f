package work

import (
	"time"

	"golang.org/x/sys/unix"
)

// ProcessCPU is the CPU time that a process has used, user and system, also that of threads which ended; 0 if it is
// not known any more.
func ProcessCPU(pid int) time.Duration {
	const processClock = 2 // CPUCLOCK_SCHED; the rest of the clock's id is the inverted pid.
	return clock(int32(^pid)<<3 | processClock)
}

// ThreadCPU is the CPU time of the thread that calls it. Only a goroutine that is locked to its thread can
// compare two.
func ThreadCPU() time.Duration { return clock(unix.CLOCK_THREAD_CPUTIME_ID) }

func clock(id int32) time.Duration {
	var ts unix.Timespec
	if err := unix.ClockGettime(id, &ts); err != nil {
		return 0
	}
	return time.Duration(ts.Nano())
}
