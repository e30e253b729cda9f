package ring

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/storage/series"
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
			return pollHedge + time.Millisecond // So every read polls both replicas.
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

func TestReadsAskOnlyAQuorum(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		var requests atomic.Int64
		c.network.delay(func(from, _ int, call string) time.Duration {
			if from != 0 || call != "positions" {
				return 0
			}
			requests.Add(1)
			return time.Millisecond
		})
		const reads = 100
		for range reads {
			c.nodes[0].mustBeCurrent()
		}
		if n := requests.Load(); n < reads || n > reads+1 { // The first read polls both replicas.
			t.Errorf("%d reads sent %d requests", reads, n)
		}
	})
}

func TestSlowReplicaKeepsItsConnection(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		requests := delayPositions(c, 5*pollHedge)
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
		for _, c := range []struct { // In this order, because reads fail at once after the replicas have timed out.
			name    string
			wait    func(context.Context) error
			timeout time.Duration
			want    string
			outage  bool
		}{
			{"the caller gives up first", r.Current, time.Millisecond, "the other replicas (1, 2)", false},
			{"the replicas time out", r.Current, time.Minute, "0 of 2 other replicas responded", true},
			{"a shard fails a probe", r.shard(1).flush, time.Second, "0 replicas responded, 2 required", true},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			if err := c.wait(ctx); err == nil || status.Outage(err) != c.outage || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %v, want %q and outage=%v", c.name, err, c.want, c.outage)
			}
			cancel()
		}
	})
}

func TestSlowRequestToAHealthyShardIsNoOutage(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 3, 2)
		c.connected()
		c.nodes[5].kill()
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
		if failed := c.nodes[0].unhealthy(c.nodes[3:]); len(failed) > 1 {
			t.Errorf("the caller's timeout counts against %v", failed)
		}
	})
}

func TestHungShard(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 3, 2)
		c.connected()
		shard := c.nodes[0].ring.shard(1)
		c.network.decide(func(int, int) fate { return fate{late: time.Millisecond} })
		var warmUp sync.WaitGroup
		for range 60 { // Fills the pools.
			warmUp.Go(func() { shard.call(t.Context(), "look", nil, nil) })
		}
		warmUp.Wait()
		c.network.delay(func(from, to int, _ string) time.Duration {
			if from == 0 && to >= 3 {
				return time.Minute
			}
			return 0
		})

		ctx, disconnect := context.WithCancel(series.WithPartial(t.Context()))
		time.AfterFunc(3*time.Second, disconnect) // Before a probe has failed.
		if err := shard.flush(ctx); !status.Outage(err) || series.PartialOf(ctx).Accepts(err) {
			t.Errorf("after the client has disconnected: got %v, want an outage", err)
		}

		if err := shard.flush(t.Context()); !status.Outage(err) {
			t.Errorf("got %v, want an outage", err)
		}

		before := c.network.dials.Load()
		c.network.delay(nil)
		time.Sleep(5 * time.Second)
		if err := shard.flush(t.Context()); err != nil || c.network.dials.Load() == before {
			t.Errorf("got %v, want success on new connections", err)
		}
	})
}
