package work

import (
	"context"
	"runtime"
	gometrics "runtime/metrics"
	"sync"
	"sync/atomic"
	"time"
)

// This file limits the garbage of background work. Go lets garbage grow in proportion to the live heap, which on a large node is
// mostly active series. Ingestion makes hardly any garbage, but flushes and compactions make kilobytes per series, so they would
// determine the peak memory of the process.
//
// Such work therefore starts collections early, and waits for them. A collection of a large heap takes many seconds. Whatever is
// allocated meanwhile survives it and counts as live, so it would raise the peak twice.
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
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		tick := time.NewTicker(100 * time.Millisecond)
		defer tick.Stop()
		for {
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
			if ctx.Err() != nil { // After a long collection, a tick is ready too, and select may have chosen it.
				return
			}
			earlyCollections.collectExcess(h)
		}
	}()
	return stop
}

// collector runs the early collections of all jobs.
type collector struct {
	collect func()
	// Jobs wait until the process has completed this many collections. That is when marking ends. collect also sweeps, which
	// can take far longer on busy cores, and what is allocated meanwhile does not count as live.
	awaited atomic.Uint64

	mu        sync.Mutex // Held during a collection, so that jobs do not each start one for the same garbage. Guards restUntil.
	restUntil time.Time
}

var earlyCollections = &collector{collect: runtime.GC}

// collectExcess runs a collection if the garbage exceeds h.
//
// Jobs wait during it, so whatever is allocated meanwhile is from other work, such as queries. If that fills half of the
// headroom, collections could follow each other and starve the jobs. Jobs then ignore collections for as long as this one took, so
// they run for at least half of the time. Otherwise it takes either the jobs' own progress or at least that long to fill the
// headroom again.
func (c *collector) collectExcess(h Headroom) {
	if !c.mu.TryLock() {
		return
	}
	defer c.mu.Unlock()
	began, before := time.Now(), readHeap()
	goal := h.goal(before.live, before.goal)
	goCollectsFirst := before.goal <= goal
	if before.inUse <= goal || goCollectsFirst {
		return
	}
	if began.Before(c.restUntil) {
		c.collect()
		return
	}
	c.awaited.Store(completedCollections() + 1)
	c.collect()
	c.awaited.Store(0)
	if byOthers := readHeap().allocated - before.allocated; byOthers > (goal-before.live)/2 {
		c.restUntil = time.Now().Add(time.Since(began))
	}
}

// heapState is in bytes.
type heapState struct {
	inUse, live uint64 // With and without garbage. live is as of the last collection.
	goal        uint64 // Go's own.
	allocated   uint64 // Since the process started.
}

func readHeap() heapState {
	m := []gometrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/goal:bytes"}, {Name: "/gc/heap/allocs:bytes"}}
	gometrics.Read(m)
	return heapState{inUse: m[0].Value.Uint64(), live: m[1].Value.Uint64(), goal: m[2].Value.Uint64(), allocated: m[3].Value.Uint64()}
}

func completedCollections() uint64 {
	m := []gometrics.Sample{{Name: "/gc/cycles/total:gc-cycles"}}
	gometrics.Read(m)
	return m[0].Value.Uint64()
}

func (c *collector) isMarking() bool {
	awaited := c.awaited.Load()
	if awaited == 0 {
		return false
	}
	if completedCollections() < awaited {
		return true
	}
	c.awaited.CompareAndSwap(awaited, 0) // Jobs ask often, and reading the metric takes a lock.
	return false
}

// AwaitCollection waits while an early collection is marking, or until ctx ends. Pace.Step does that too.
func AwaitCollection(ctx context.Context) error {
	for earlyCollections.isMarking() {
		if err := Sleep(ctx, 5*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}
