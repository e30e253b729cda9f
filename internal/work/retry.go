package work

import (
	"log/slog"
	"sync"
	"time"
)

// Retry is what a loop does about failures in a row: pauses that grow, a line of the
// log for the first and then one in ten minutes, and one when it is over. Its fields
// are set before the first use. It is for one goroutine at a time.
type Retry struct {
	What        string        // What is tried, as the log begins: "flush".
	First, Most time.Duration // The first pause, which doubles, and the longest.
	Log         *slog.Logger

	repeated Repeated
	failures int  // In a row.
	told     bool // The log has a line of a failure, and none yet that it is over.
}

// Failed notes a failure and returns the pause before the next try.
func (r *Retry) Failed(err error) (pause time.Duration) {
	pause = min(r.First<<min(r.failures, 20), r.Most)
	r.failures++
	if times, say := r.repeated.Again(time.Now()); say {
		r.told = true
		r.Log.Error(r.What+" failed; will retry", "err", err, "times", times)
	}
	return pause
}

// Succeeded notes a try that went well.
func (r *Retry) Succeeded() {
	if r.told {
		r.Log.Info(r.What+" succeeded after earlier failures", "failures", r.failures)
		r.told = false
	}
	r.failures = 0
}

// repeatPause is the pause between two lines about what happens again and again.
const repeatPause = 10 * time.Minute

// Repeated decides which of many equal events are worth a line of the log: the
// first, and then one in ten minutes that says how often it happened. The zero
// value is ready; Again may be called from any goroutine.
type Repeated struct {
	mu    sync.Mutex // Guards what follows.
	said  time.Time
	times int
}

// Again counts an event. If say is true, it is worth a line, with the times that it
// happened since the last one, this one included.
func (r *Repeated) Again(now time.Time) (times int, say bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.times++
	if !r.said.IsZero() && now.Sub(r.said) < repeatPause {
		return 0, false
	}
	times = r.times
	r.said, r.times = now, 0
	return times, true
}
