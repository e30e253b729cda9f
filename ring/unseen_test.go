package ring

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// congestion delays messages for longer than a delete waits, but not so long that the other replicas give the node up.
const congestion = silence - time.Second

// congest delays all requests and records that a node sends, and the given calls to it. Other calls to it are just slow
// enough for reads to prefer another replica.
func (n *node) congest(calls ...string) {
	n.network.delay(func(from, to int, call string) time.Duration {
		switch {
		case from == n.number, to == n.number && slices.Contains(calls, call):
			return congestion
		case to == n.number:
			return 10 * pollHedge
		}
		return 0
	})
}

// deleteAtOnce is deleteSeries without retries.
func (n *node) deleteAtOnce(name string) {
	n.t.Helper()
	_, err := n.store.Delete(n.t.Context(), series.DefaultTenant, 0, math.MaxInt64, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", name)})
	n.must(err)
}

// A sample is in files, and a failed write of it is in the WAL of one replica. It must not come back after a delete.
func TestDeleteCoversFailedWrites(t *testing.T) {
	t.Parallel()
	allCalls := []string{"ask", "positions", "frames", "seal", "stream"}
	for _, test := range []struct {
		name       string
		slowCalls  []string
		ahead      uint64 // The replica has begun so many generations on its own.
		cutOff     bool
		restarts   bool
		otherShard bool
	}{
		{name: "the record can be fetched"},
		{name: "the record cannot be fetched", slowCalls: []string{"frames"}},
		{name: "the replica hangs", slowCalls: allCalls},
		{name: "the replica hangs in a later generation", slowCalls: allCalls, ahead: begunAlone},
		{name: "the replica hangs and restarts", slowCalls: allCalls, restarts: true},
		{name: "the replica is cut off", slowCalls: allCalls, cutOff: true},
		{name: "another shard receives the delete", slowCalls: allCalls, otherShard: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				shards := 1
				if test.otherShard {
					shards = 2
				}
				c := newShards(t, 3, shards)
				c.connected()
				failing, healthy, deleting := c.nodes[0], c.nodes[1], c.nodes[len(c.nodes)-1]
				healthy.mustWrite("deleted", 1, 1)
				healthy.mustWrite("kept", 1, 1)
				c.must(healthy.store.FlushAll(t.Context()))
				time.Sleep(time.Second) // Until all replicas know of the flush.

				failing.congest(test.slowCalls...)
				generation, err := failing.store.Generation()
				c.must(err)
				c.must(failing.store.Follow(generation + test.ahead))
				if err := failing.writeWithin(time.Millisecond, "deleted", series.Sample{T: 1, V: 1}); err == nil {
					t.Fatal("the write did not fail")
				}
				c.network.isolate(failing.number, test.cutOff)
				deleting.deleteAtOnce("deleted")
				if test.restarts {
					failing.kill()
					failing.start()
				}
				c.network.delay(nil)
				c.network.isolate(failing.number, false)
				c.connected()

				for range 2 {
					time.Sleep(2 * congestion) // Until the record has arrived, or has been recovered.
					for _, n := range c.nodes {
						n.expect(map[string]map[int64]float64{"kept": {1: 1}})
					}
					failing.until("flushed", func() error { return failing.store.FlushAll(t.Context()) })
				}
			})
		})
	}
}

// In a healthy cluster, records that are in flight do not make a delete flush.
func TestDeleteOfFlushedSamplesDoesNotFlush(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 3, 2)
		c.connected()
		first := c.nodes[0]
		for _, n := range c.nodes {
			first.mustWrite(fmt.Sprint("old-", n.number), 1, 1)
		}
		c.must(first.store.FlushAll(t.Context()))
		before, err := first.store.Generation()
		c.must(err)

		const latency = 50 * time.Millisecond
		c.network.delay(func(_, _ int, call string) time.Duration {
			if call == "stream" {
				return latency
			}
			return 0
		})
		ctx, stop := context.WithCancel(t.Context())
		var writers sync.WaitGroup
		defer writers.Wait()
		defer stop()
		for _, n := range c.nodes[:c.size] {
			writers.Go(func() {
				for at := int64(0); ctx.Err() == nil; at++ {
					if err := n.write(fmt.Sprint("steady-", n.number), series.Sample{T: at, V: 1}); err != nil {
						t.Error(err)
						return
					}
				}
			})
			time.Sleep(latency / 3)
		}
		for _, n := range c.nodes {
			n.deleteAtOnce(fmt.Sprint("old-", n.number))
		}
		for _, n := range c.nodes[:c.size] {
			if now, err := n.store.Generation(); err != nil || now != before {
				t.Errorf("node %d is in generation %d, want %d: %v", n.number, now, before, err)
			}
		}
	})
}

// A delete succeeds while a replica is down or does not respond.
func TestDeleteWithoutOneReplica(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func(*node){
		"down": (*node).kill,
		"hung": func(n *node) { n.network.silence(n.number, true) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := newShards(t, 3, 2)
				c.connected()
				replica, ofOtherShard := c.nodes[1], c.nodes[3]
				for _, name := range []string{"first", "second", "kept"} {
					replica.mustWrite(name, 1, 1)
				}
				c.must(replica.store.FlushAll(t.Context()))
				fail(c.nodes[0])
				replica.deleteAtOnce("first")
				ofOtherShard.deleteAtOnce("second")
				replica.expect(map[string]map[int64]float64{"kept": {1: 1}})
			})
		})
	}
}
