package limits

import (
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"herringbone/storage/series"
	"herringbone/storage/work"
)

// This file shares the processors out to the queries of tenants. A query that reads much would else keep all of them
// busy, and each request of another tenant would wait for one.

const (
	// together is how long tenants that both wrote or asked are taken for such that will do so again.
	together = time.Minute
	// free is for how long the queries of a tenant may have all processors in any case: most take less.
	free = 50 * time.Millisecond
	// A tenant is busy if its queries have had busyAfter more CPU time than busyShare of one processor gives. Its
	// queries then let other requests go first.
	busyShare, busyAfter = 0.1, 5 * time.Millisecond
)

// company knows whether several tenants are at work.
type company struct {
	last  atomic.Pointer[series.Tenant] // Who came last.
	mixed atomic.Int64                  // When somebody else than before came last, in Unix nanoseconds.
}

func (c *company) meet(t series.Tenant) {
	last := c.last.Load()
	if last != nil && *last == t {
		return
	}
	if last != nil {
		c.mixed.Store(time.Now().UnixNano())
	}
	now := t // Else each call would allocate it.
	c.last.Store(&now)
}

func (c *company) several(now time.Time) bool { return now.UnixNano()-c.mixed.Load() < int64(together) }

// processors is how many the queries of a tenant may have while there are others: all but a quarter, and one of two.
func processors() float64 {
	n := work.Cores()
	if n == 1 {
		return 0.75
	}
	return float64(n - (n+3)/4)
}

// shares reports whether other tenants need the processors, too.
func (q *Query) shares() bool { return q != nil && q.timed && q.gate.company.several(time.Now()) }

// Cores is how many goroutines should compute for the query at once, at least 1.
func (q *Query) Cores() int {
	if q.shares() {
		return max(int(processors()), 1)
	}
	return work.Cores()
}

// thread is one that is in Work. Others read only its id.
type thread struct {
	id      int
	counted time.Duration // Its CPU time up to here is in that of the query.
	restore func()        // See work.Batch; nil: it is scheduled as all are.
}

// thread returns the one that the caller is locked to, nil if that is not in Work.
func (q *Query) thread() *thread {
	id := unix.Gettid()
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, t := range q.threads {
		if t.id == id {
			return t
		}
	}
	return nil
}

// count adds the CPU time of the calling thread since it was counted last, and returns it.
func (q *Query) count(t *thread) time.Duration {
	d := work.ThreadCPU() - t.counted
	t.counted += d
	q.Took(d)
	return d
}

// Work runs fn, a part of the query, and adds its CPU time, but for what other goroutines do. Calls may be nested.
func (q *Query) Work(fn func()) {
	if q == nil || !q.timed {
		fn()
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if q.thread() == nil {
		t := &thread{id: unix.Gettid(), counted: work.ThreadCPU()}
		q.mu.Lock()
		q.threads = append(q.threads, t)
		q.mu.Unlock()
		defer q.leave(t)
	}
	fn()
}

func (q *Query) leave(t *thread) {
	q.count(t)
	if t.restore != nil {
		t.restore()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.threads = slices.DeleteFunc(q.threads, func(o *thread) bool { return o == t })
}

// Share returns fn within Work, for work.Run and work.EachPart.
func (q *Query) Share(fn func(i int)) func(i int) {
	return func(i int) { q.Work(func() { fn(i) }) }
}

// YieldEvery is after how many series a loop that does little with each calls Yield.
const YieldEvery = 1024

// Yield is called after each piece of work, of some tenths of a millisecond, with no lock held. While other tenants
// are at work, a query of a busy one lets their requests go first, and pauses if the queries of its tenant have had more than
// their part of the processors. Outside of Work it does nothing.
func (q *Query) Yield() {
	if !q.shares() {
		return
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	t := q.thread()
	if t == nil {
		return
	}
	// A pause after a long piece, as Prometheus' engine has them, gives nobody that time back.
	piece, now := min(q.count(t), free), time.Now()
	time.Sleep(q.worked(piece, now))
	if !q.busy(piece, now) {
		return
	}
	if t.restore == nil {
		t.restore = work.Batch()
	}
	work.Yield()
}

// busy counts processor time of the tenant's queries, and reports whether the tenant is busy. It is not for long
// after its last query.
func (q *Query) busy(d time.Duration, now time.Time) (busy bool) {
	for _, m := range q.members {
		r := &m.lately
		r.mu.Lock()
		r.leak(busyShare, now)
		r.level = min(r.level+d.Seconds(), free.Seconds())
		busy = busy || r.level > busyAfter.Seconds()
		r.mu.Unlock()
	}
	return busy
}

// worked counts processor time of the tenant's queries, and returns how long they should pause now.
func (q *Query) worked(d time.Duration, now time.Time) time.Duration {
	if !q.gate.company.several(now) {
		return 0
	}
	most, level := processors(), 0.0
	for _, m := range q.members {
		r := &m.processors
		r.mu.Lock()
		r.leak(most, now)
		r.level += d.Seconds()
		level = max(level, r.level)
		r.mu.Unlock()
	}
	return time.Duration(level/most*float64(time.Second)) - free
}
