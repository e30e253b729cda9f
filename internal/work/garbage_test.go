package work

import (
	"context"
	"errors"
	"runtime"
	"runtime/debug"
	"slices"
	"testing"
	"testing/synctest"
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

var garbageSink []byte

const liveTestBytes = 64 << 20

// withEarlyCollections gives the process a known live heap without garbage, and replaces its early collections with collect.
// The test must not be parallel.
func withEarlyCollections(t *testing.T, collect func()) {
	percent, collections, live := debug.SetGCPercent(100), earlyCollections, make([]byte, liveTestBytes)
	t.Cleanup(func() {
		debug.SetGCPercent(percent)
		earlyCollections = collections
		runtime.KeepAlive(live)
	})
	earlyCollections = &collector{collect: collect}
	runtime.GC()
}

func makeGarbage() {
	garbageSink = make([]byte, liveTestBytes/2)
	garbageSink = nil
}

func TestOnlyExcessGarbageIsCollected(t *testing.T) {
	collections := 0
	withEarlyCollections(t, func() { collections++ })
	earlyCollections.collectExcess(FlushHeadroom)
	makeGarbage()
	earlyCollections.collectExcess(CompactionHeadroom)
	if collections != 0 {
		t.Fatal("garbage within the headroom was collected")
	}
	if earlyCollections.collectExcess(FlushHeadroom); collections != 1 {
		t.Fatal("garbage above the headroom was not collected")
	}
	if !earlyCollections.restUntil.IsZero() {
		t.Error("collections rest, although nothing else made garbage")
	}
}

func TestJobsDoNotWaitForTheSweep(t *testing.T) {
	var waits []bool
	withEarlyCollections(t, func() {
		waits = append(waits, earlyCollections.isMarking())
		runtime.GC()
		waits = append(waits, earlyCollections.isMarking())
	})
	makeGarbage()
	earlyCollections.collectExcess(FlushHeadroom)
	// During a rest, garbage is still limited.
	earlyCollections.restUntil = time.Now().Add(time.Hour)
	makeGarbage()
	earlyCollections.collectExcess(FlushHeadroom)
	if want := []bool{true, false, false, false}; !slices.Equal(waits, want) {
		t.Errorf("before and after the marking of two collections, jobs wait: %v, want %v", waits, want)
	}
}

// Queries make more than the headroom of garbage during each collection. The clock is simulated.
func TestJobsWaitForEarlyCollectionsButProgress(t *testing.T) {
	withEarlyCollections(t, func() {
		time.Sleep(10 * time.Second)
		runtime.GC()
		makeGarbage()
	})
	makeGarbage()
	synctest.Test(t, func(t *testing.T) {
		stop := FlushHeadroom.Enforce()
		pace, began := NewPace(t.Context(), nil, nil, 1, 1), time.Now()
		for range 100 {
			time.Sleep(time.Second)
			if err := pace.Step(); err != nil {
				t.Fatal(err)
			}
		}
		if share := pace.Paused().Seconds() / time.Since(began).Seconds(); share < 0.4 || share > 0.55 {
			t.Errorf("the job waited for %.2f of the time, want half", share)
		}

		for !earlyCollections.isMarking() {
			time.Sleep(time.Second)
		}
		stop()
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if err := AwaitCollection(canceled); !errors.Is(err, context.Canceled) {
			t.Errorf("a canceled wait returned %v", err)
		}
		time.Sleep(time.Minute) // The last collection ends.
	})
}
