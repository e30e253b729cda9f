package ring

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/ring/peer"
	"herringbone/storage/series"
)

// newZones returns an active shard, and a node of an idle shard in the zone of shard[0].
func newZones(t *testing.T) (shard []*node, sender *node) {
	c := &cluster{t: t, size: 3, url: sqlitePath(t), silent: true, zoned: true}
	c.begin(6)
	c.connected()
	c.nodes[3].mustWrite("a", 1, 1)
	time.Sleep(switchInterval) // Failures during the start are forgotten.
	return c.nodes[:3], c.nodes[3]
}

func TestForwardsStayInTheirZone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, sender := newZones(t)
		var received [3]atomic.Int64
		for _, n := range shard {
			actual := *n.ring.calls.Load()
			n.ring.calls.Store(&calls{ask: actual.ask, append: func(ctx context.Context, batch []byte, emit func([]byte) error) error {
				received[n.number].Add(1)
				return actual.append(ctx, batch, emit)
			}})
		}
		expect := func(when string, want ...int64) {
			t.Helper()
			for at := range int64(6) {
				sender.must(sender.write("a", series.Sample{T: at}))
			}
			if got := []int64{received[0].Swap(0), received[1].Swap(0) + received[2].Swap(0)}; !slices.Equal(got, want) {
				t.Errorf("%s, the sender's zone and the others got %v batches, want %v", when, got, want)
			}
		}
		expect("at first", 6, 0)
		sender.network.isolate(shard[0].number, true)
		expect("without the replica in the zone", 0, 6)
		sender.network.isolate(shard[0].number, false)
		time.Sleep(switchInterval)
		expect("after its return", 6, 0)
	})
}

// A replica with a full disk responds, and is still part of the quorum for all that its peers know.
func TestRetriesLeaveAFailingReplicaInTheirZone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, sender := newZones(t)
		actual := *shard[0].ring.calls.Load()
		shard[0].ring.calls.Store(&calls{ask: actual.ask, append: func(_ context.Context, _ []byte, emit func([]byte) error) error {
			return emit(fmt.Appendf(nil, `{"error": "no space left", "kind": %d}`, 1+slices.Index(errorKinds, series.ErrOverload)))
		}})
		if err := sender.write("a", series.Sample{T: 2}); !errors.Is(err, series.ErrOverload) {
			t.Fatalf("the first attempt returned %v", err)
		}
		if state := sender.ring.peerOf(shard[0].ring.opts.Self).State(); state != peer.Healthy {
			t.Errorf("reads find the replica in state %v", state)
		}
		sender.must(sender.write("a", series.Sample{T: 2}))
	})
}

func TestReadsReturnToTheirZone(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, reader := newZones(t)
		r := &remoteReads{shard: shard, reader: reader, want: map[string]map[int64]float64{"a": {1: 1}}}
		if r.read() != shard[0] {
			t.Fatal("the first read has left its zone")
		}
		var delayed atomic.Int64
		delay := func() {
			delayed.Add(1)
			time.Sleep(2 * hedge)
		}
		shard[0].asked.Store(&delay)
		for attempts := range int64(2) {
			for range 3 {
				if r.read() == shard[0] {
					t.Fatal("a read has waited for the slow replica")
				}
			}
			if got := delayed.Load(); got != attempts+1 {
				t.Fatalf("the slow replica has delayed %d reads in %d intervals", got, attempts+1)
			}
			time.Sleep(switchInterval)
		}
		shard[0].asked.Store(nil)
		if r.read() != shard[0] {
			t.Error("reads have not returned to their zone")
		}
	})
}
