package budget

import (
	"runtime"
	gometrics "runtime/metrics"
	"sync"
	"time"
)

// This file limits the garbage of background work. Go lets garbage grow in proportion to the live heap, which on a large node is
// mostly active series. Ingestion makes hardly any garbage, but flushes and compactions make kilobytes per series, so they would
// determine the peak memory of the process.
//
// More frequent collections also slow down queries, which is why GOGC itself stays as it is.

// Headroom is how much garbage may accumulate during some work.
type Headroom struct {
	divisor  uint64 // Of the garbage that Go's own goal allows.
	minBytes uint64
}

var (
	// FlushHeadroom is small, because two generations are live during a flush.
	FlushHeadroom = Headroom{divisor: 6}
	// CompactionHeadroom is larger, because compaction runs for longer. It leaves small heaps to Go.
	CompactionHeadroom = Headroom{divisor: 3, minBytes: 512 << 20}
)

// goal returns the heap size at which to collect. It allows at least an eighth of the live heap, which bounds the CPU time.
func (h Headroom) goal(live, goGoal uint64) uint64 {
	return live + max((max(goGoal, live)-live)/h.divisor, live/8, h.minBytes)
}

// Enforce collects garbage that exceeds h, until stop is called. stop does not wait for a running collection.
func (h Headroom) Enforce() (stop func()) {
	stopped := make(chan struct{})
	go func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-stopped:
				return
			case <-tick.C:
				h.collectExcess()
			}
		}
	}()
	return func() { close(stopped) }
}

// collecting keeps concurrent jobs from each starting a collection for the same garbage.
var collecting sync.Mutex

func (h Headroom) collectExcess() {
	if !collecting.TryLock() {
		return
	}
	defer collecting.Unlock()
	m := []gometrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	gometrics.Read(m)
	allocated, live, goGoal := m[0].Value.Uint64(), m[1].Value.Uint64(), m[2].Value.Uint64()
	// If Go's own goal is lower, Go is already collecting or sweeping.
	if goal := h.goal(live, goGoal); allocated > goal && goal < goGoal {
		runtime.GC()
	}
}
