package ring

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

func TestOnlyDoubtfulShardsAreProbed(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, n := newForwarder(t)
		var requests atomic.Int64
		count := func() { requests.Add(1) }
		for _, replica := range shard {
			replica.asked.Store(&count)
		}
		const checks = 2 * int64(trustedFor/time.Second)
		expect := func(when string, want int64, before func()) {
			t.Helper()
			time.Sleep(trustedFor)
			var probes int64
			for range checks {
				before()
				requests.Store(0)
				n.must(n.ring.CanQuery(t.Context()))
				probes += requests.Load()
				time.Sleep(time.Second)
			}
			if probes != want {
				t.Errorf("%s: %d checks sent %d probes, want %d", when, checks, probes, want)
			}
		}
		gossipDown := func(replica *node) func() {
			return func() { n.ring.gossip.NotifyLeave(&memberlist.Node{Name: replica.id}) }
		}
		expect("idle", 2, func() {})
		expect("with reads", 0, func() { n.expect(map[string]map[int64]float64{"a": {1: 1}}) })
		expect("one replica is reported down", 2, gossipDown(shard[0]))
		expect("a majority is reported down", checks, gossipDown(shard[1]))
	})
}

func TestLostShardIsNoticed(t *testing.T) {
	t.Parallel()
	for name, notice := range map[string]func(*node){
		"by a read":  func(n *node) { _, _ = n.read() },
		"by a write": func(n *node) { _ = n.write("a") },
		"when idle":  func(*node) { time.Sleep(trustedFor) },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				shard, n := newForwarder(t)
				time.Sleep(trustedFor) // Failures during the start are forgotten.
				n.must(n.ring.CanQuery(t.Context()))
				for _, replica := range shard {
					n.network.isolate(replica.number, true)
				}
				notice(n)
				if n.ring.CanQuery(t.Context()) == nil {
					t.Error("the node is ready without the only active shard")
				}
				for _, replica := range shard {
					n.network.isolate(replica.number, false)
				}
				n.until("ready for queries", func() error { return n.ring.CanQuery(t.Context()) })
			})
		})
	}
}
