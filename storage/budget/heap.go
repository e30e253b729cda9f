package budget

import (
	"runtime"
	gometrics "runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

// heap watches how near all that the process holds comes to Go's memory limit. Its parts
// are bounded one by one, by estimates, and where there is little memory their sum is more
// than there is. Its zero value is not ready; isFull may be called from any goroutine.
type heap struct {
	measure func() (live, limit, collections uint64) // Bytes as of the last collection.
	collect func()

	full      atomic.Bool
	checkedAt atomic.Int64 // When, in Unix nanoseconds.

	mu          sync.Mutex // Held during a check; guards collections.
	collections uint64     // As of the last check.
}

const (
	heapCheckInterval = 500 * time.Millisecond
	// fullHeapRatio of the limit is live when the heap is full: the collector needs the rest.
	fullHeapRatio = 0.9
)

// processHeap is the heap of this process.
var processHeap = &heap{measure: measure, collect: runtime.GC}

// MemoryFull reports whether the process holds nearly all the memory that it may, so that large work
// has to make way for small. It may be called from any goroutine, and costs little.
func MemoryFull() bool { return processHeap.isFull() }

func measure() (live, limit, collections uint64) {
	m := []gometrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/gomemlimit:bytes"}, {Name: "/gc/cycles/total:gc-cycles"}}
	gometrics.Read(m)
	return m[0].Value.Uint64(), m[1].Value.Uint64(), m[2].Value.Uint64()
}

// isFull implements MemoryFull.
func (h *heap) isFull() bool {
	age := time.Duration(time.Now().UnixNano() - h.checkedAt.Load()).Abs() // The clock can be set back.
	if age < heapCheckInterval || !h.mu.TryLock() {
		return h.full.Load()
	}
	defer h.mu.Unlock()
	live, limit, collections := h.measure()
	if h.full.Load() && collections == h.collections { // What was refused allocates nothing that would start one.
		h.collect()
		live, limit, collections = h.measure()
	}
	h.collections = collections
	h.full.Store(float64(live) > fullHeapRatio*float64(limit))
	h.checkedAt.Store(time.Now().UnixNano())
	return h.full.Load()
}
