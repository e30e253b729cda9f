package ring

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/storage/status"
)

// delayPositions delays node 0's requests for the positions of node 2, and counts them.
func delayPositions(c *cluster, delay time.Duration) *atomic.Int64 {
	var requests atomic.Int64
	c.network.delay(func(from, to int, call string) time.Duration {
		if from != 0 || call != "positions" {
			return 0
		}
		if to != 2 {
			return time.Millisecond
		}
		requests.Add(1)
		return delay
	})
	return &requests
}

func (n *node) mustBeCurrent() {
	n.t.Helper()
	if err := n.ring.Current(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
}

func TestSlowReplicaKeepsItsConnection(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		requests := delayPositions(c, 5*time.Millisecond)
		c.nodes[0].mustBeCurrent()
		before := c.network.dials.Load()
		for range 100 {
			c.nodes[0].mustBeCurrent()
		}
		if opened := c.network.dials.Load() - before; opened > 0 || requests.Load() < 10 {
			t.Errorf("%d requests to the slow replica opened %d connections", requests.Load(), opened)
		}
	})
}

func TestRequestsToAHungReplicaDoNotPileUp(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		requests := delayPositions(c, time.Minute)
		for range 100 { // A read that waited for the hung replica would outlast its request, and cause another.
			c.nodes[0].mustBeCurrent()
		}
		if requests.Load() != 1 {
			t.Errorf("%d requests to the hung replica", requests.Load())
		}
	})
}

func TestBusyReplicaIsAskedAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		requests := delayPositions(c, 300*time.Millisecond)
		c.nodes[0].mustBeCurrent()
		c.network.isolate(1, true)
		c.nodes[0].mustBeCurrent()
		if requests.Load() != 2 {
			t.Errorf("%d requests to the only reachable replica, want one for each read", requests.Load())
		}
	})
}

func TestTimeoutNamesThePeers(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 3, 2)
		c.connected()
		c.network.silence(0, true)
		r := c.nodes[0].ring
		for want, wait := range map[string]func(context.Context) error{"the other replicas (1, 2)": r.Current, "shard 1 (no response from 3, 4, 5)": r.shard(1).flush} {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if err := wait(ctx); !status.Outage(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want a timeout that names %s", err, want)
			}
			cancel()
		}
	})
}

func TestSlowRequestToAHealthyShardIsNoOutage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 3, 2)
		c.connected()
		c.network.delay(func(_, _ int, call string) time.Duration {
			if call == "ask" {
				return 10 * time.Second
			}
			return 0
		})
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		r := c.nodes[0].ring
		if err := r.shard(1).flush(ctx); !errors.Is(err, context.DeadlineExceeded) || status.Outage(err) {
			t.Errorf("got %v, want the caller's own timeout", err)
		}
		if failed := r.shard(1).failed; len(failed) > 0 {
			t.Errorf("the caller's timeout counts against %v", failed)
		}
	})
}
