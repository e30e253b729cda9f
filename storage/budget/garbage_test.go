package budget

import (
	"runtime"
	"runtime/debug"
	gometrics "runtime/metrics"
	"testing"
	"time"
)

func TestHeadroomGoal(t *testing.T) {
	const mib = 1 << 20
	for name, tt := range map[string]struct {
		headroom           Headroom
		live, goGoal, want uint64
	}{
		"a flush with the default GOGC":      {FlushHeadroom, 8000 * mib, 14000 * mib, 9000 * mib},
		"a flush follows a higher GOGC":      {FlushHeadroom, 8000 * mib, 32000 * mib, 12000 * mib},
		"a flush above the memory limit":     {FlushHeadroom, 8000 * mib, 7000 * mib, 9000 * mib},
		"a compaction with the default GOGC": {CompactionHeadroom, 8000 * mib, 14000 * mib, 10000 * mib},
		"a compaction in a small heap":       {CompactionHeadroom, 200 * mib, 350 * mib, 712 * mib},
	} {
		if got := tt.headroom.goal(tt.live, tt.goGoal); got != tt.want {
			t.Errorf("%s: the goal is %d MiB, want %d", name, got/mib, tt.want/mib)
		}
	}
}

func forcedCollections() uint64 {
	m := []gometrics.Sample{{Name: "/gc/cycles/forced:gc-cycles"}}
	gometrics.Read(m)
	return m[0].Value.Uint64()
}

var garbageSink []byte

// It is not parallel, because it measures the heap.
func TestHeadroomCollectsOnlyExcessGarbage(t *testing.T) {
	const liveBytes = 64 << 20
	defer debug.SetGCPercent(debug.SetGCPercent(100))
	live := make([]byte, liveBytes)
	defer runtime.KeepAlive(live)
	runtime.GC()
	before := forcedCollections()

	FlushHeadroom.collectExcess()
	garbageSink = make([]byte, liveBytes/2)
	garbageSink = nil
	CompactionHeadroom.collectExcess()
	if forcedCollections() != before {
		t.Fatal("garbage within the headroom was collected")
	}

	stop := FlushHeadroom.Enforce()
	defer stop()
	for deadline := time.Now().Add(time.Minute); forcedCollections() == before; time.Sleep(10 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("garbage above the headroom was not collected")
		}
	}
}
