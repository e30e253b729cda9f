package e2e

import (
	"context"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sync/semaphore"
)

// Go limits the tests that run at once, but a test of a cluster starts many nodes. Too many of them miss each other's real timeouts.
var (
	maxClusterNodes = int64(6 * runtime.GOMAXPROCS(0))
	clusterNodes    = semaphore.NewWeighted(maxClusterNodes)
	admittedTests   sync.Map // Of testing.TB.
)

// awaitRoomFor waits until the machine has room for the nodes of a cluster, which count until the test ends. Only a test's first
// call counts, because two tests that wait for more would wait for each other.
//
// The test must not call t.Parallel afterwards, not even in a subtest: the tests that wait here may have all of Go's slots.
func awaitRoomFor(t testing.TB, nodes int) {
	t.Helper()
	if _, isAdmitted := admittedTests.LoadOrStore(t, true); isAdmitted {
		return
	}
	weight := min(int64(nodes), maxClusterNodes)
	if err := clusterNodes.Acquire(context.Background(), weight); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { clusterNodes.Release(weight) })
}
