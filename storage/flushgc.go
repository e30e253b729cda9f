package storage

import (
	"context"
	"runtime"
	runtimemetrics "runtime/metrics"
	"time"
)

// collectEarlyFrom is the size of a generation whose flush is worth additional garbage collections.
const collectEarlyFrom = 128 << 20

// collectEarly collects garbage sooner than Go would, until ctx ends. Go lets garbage grow in proportion to the live heap. A flush
// allocates a lot just when two generations are live, so it would otherwise determine the peak memory of the process.
func collectEarly(ctx context.Context) {
	heap := []runtimemetrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}, {Name: "/gc/heap/goal:bytes"}}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		runtimemetrics.Read(heap)
		if heap[0].Value.Uint64() > earlyGoal(heap[1].Value.Uint64(), heap[2].Value.Uint64()) {
			runtime.GC()
		}
	}
}

// earlyGoal allows a quarter of the garbage that Go's own goal does, but at least a sixth of the live heap, which bounds the CPU time.
func earlyGoal(live, goal uint64) uint64 {
	return live + max((max(goal, live)-live)/4, live/6)
}
