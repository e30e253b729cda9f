package work

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// This file tells the kernel's scheduler which threads can wait. Nice values would not do: a process without
// privileges cannot lower one again.

// Time slices: for how long a thread keeps a processor that others wait for. A thread that wakes up preempts one with
// a longer slice; else it may wait for the next tick, some milliseconds. Linux before 6.12 has one length for all.
const (
	ShortSlice = 100 * time.Microsecond // The shortest that Linux allows.
	LongSlice  = 3 * time.Millisecond
)

// SetTimeSlice sets that of all threads of a process. Threads and processes that they start inherit it. After an
// error some threads have the slice of before.
func SetTimeSlice(pid int, slice time.Duration) error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	if err != nil {
		return err
	}
	for _, t := range threads {
		id, err := strconv.Atoi(t.Name())
		if err != nil {
			return err
		}
		a, err := unix.SchedGetAttr(id, 0)
		if err == nil {
			a.Runtime = uint64(slice)
			err = unix.SchedSetAttr(id, a, 0)
		}
		if err != nil && !errors.Is(err, unix.ESRCH) { // Else the thread has ended.
			return err
		}
	}
	return nil
}

// Batch lets other threads preempt the calling one, and it none of them, until restore is called. The goroutine must
// be locked to its thread for that time. It does nothing where the system forbids it, or where the operator has
// chosen a scheduling policy.
func Batch() (restore func()) {
	before, err := unix.SchedGetAttr(0, 0)
	if err != nil || before.Policy != unix.SCHED_NORMAL {
		return func() {}
	}
	batch := *before
	batch.Policy, batch.Runtime = unix.SCHED_BATCH, uint64(LongSlice)
	_ = unix.SchedSetAttr(0, &batch, 0)
	return func() { _ = unix.SchedSetAttr(0, before, 0) }
}

// Yield gives the processor to a thread that waits for it, if there is one. The kernel lets threads wait for a busy
// processor even while another one is idle. The caller should hold no lock.
func Yield() { _, _, _ = unix.Syscall(unix.SYS_SCHED_YIELD, 0, 0, 0) }
