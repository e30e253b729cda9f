package work

import (
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// Throttle limits the rate of log lines, and counts those that it suppresses. It is safe for concurrent use.
type Throttle struct {
	limiter    *rate.Limiter
	suppressed atomic.Int64
}

// NewThrottle allows a burst of lines, and then one per interval.
func NewThrottle(burst int, interval time.Duration) *Throttle {
	return &Throttle{limiter: rate.NewLimiter(rate.Every(interval), burst)}
}

// Allow reports whether a line may be written now and, if so, how many were suppressed since the previous one.
func (t *Throttle) Allow() (suppressed int64, ok bool) {
	if !t.limiter.Allow() {
		t.suppressed.Add(1)
		return 0, false
	}
	return t.suppressed.Swap(0), true
}
