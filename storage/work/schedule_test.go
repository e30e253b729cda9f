package work

import (
	"errors"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// TestSetTimeSlice looks at what the kernel says of the process' threads.
func TestSetTimeSlice(t *testing.T) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	if err := SetTimeSlice(os.Getpid(), ShortSlice); err != nil {
		t.Fatal(err)
	}
	for _, thread := range threads {
		id, err := strconv.Atoi(thread.Name())
		if err != nil {
			t.Fatal(err)
		}
		switch a, err := unix.SchedGetAttr(id, 0); {
		case errors.Is(err, unix.ESRCH): // It has ended.
		case err != nil:
			t.Fatal(err)
		case a.Runtime == 0:
			t.Log("this kernel has one time slice for all")
			return
		case time.Duration(a.Runtime) != ShortSlice:
			t.Errorf("a thread has a time slice of %v", time.Duration(a.Runtime))
		}
	}
}
