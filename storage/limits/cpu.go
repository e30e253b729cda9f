package limits

import (
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"herringbone/internal/work"
	"herringbone/storage/series"
)

// This file caps the cores of a query while several tenants are active, and measures its CPU time.

// contentionWindow is how long a node counts as shared after requests from two tenants.
const contentionWindow = time.Minute

// activeTenants tracks whether several tenants are using the node.
type activeTenants struct {
	last    atomic.Pointer[series.Tenant] // The tenant of the last request.
	changed atomic.Int64                  // When last changed, in Unix nanoseconds.
}

func (a *activeTenants) observe(t series.Tenant) {
	last := a.last.Load()
	if last != nil && *last == t {
		return
	}
	if last != nil {
		a.changed.Store(time.Now().UnixNano())
	}
	escaping := t // Taking the address of t would allocate on every call.
	a.last.Store(&escaping)
}

func (a *activeTenants) contended() bool {
	return time.Now().UnixNano()-a.changed.Load() < int64(contentionWindow)
}

// Cores returns how many goroutines should compute for the query concurrently, at least 1. While other tenants are active,
// a quarter of the cores is left to them.
func (q *Query) Cores() int {
	n := work.Cores()
	if q != nil && q.timed && q.limiter.active.contended() {
		return max(n-(n+3)/4, 1)
	}
	return n
}

// Work runs fn, a part of the query, and adds the CPU time of the calling goroutine. Calls may be nested.
func (q *Query) Work(fn func()) {
	if q == nil || !q.timed {
		fn()
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if thread := unix.Gettid(); q.enter(thread) {
		defer q.leave(thread, work.ThreadCPU())
	}
	fn()
}

// enter reports whether a thread was not being measured yet.
func (q *Query) enter(thread int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if slices.Contains(q.threads, thread) {
		return false
	}
	q.threads = append(q.threads, thread)
	return true
}

func (q *Query) leave(thread int, before time.Duration) {
	q.AddCPU(work.ThreadCPU() - before)
	q.mu.Lock()
	defer q.mu.Unlock()
	q.threads = slices.DeleteFunc(q.threads, func(id int) bool { return id == thread })
}

// Share wraps fn in Work, for work.Run and work.EachPart.
func (q *Query) Share(fn func(i int)) func(i int) {
	return func(i int) { q.Work(func() { fn(i) }) }
}
