//go:build !linux

package workload

import (
	"errors"
	"fmt"
	"time"
)

func CPUTime(pid int) (time.Duration, error) {
	return 0, fmt.Errorf("read CPU time of process %d: %w", pid, errors.ErrUnsupported)
}
