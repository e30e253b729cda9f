package ring

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/work"
	"herringbone/ring/peer"
	"herringbone/storage/series"
	"herringbone/storage/status"
)

// unhealthy returns the IDs of the given nodes that n avoids or considers down.
func (n *node) unhealthy(others []*node) (ids []string) {
	for _, other := range others {
		if n.ring.peerOf(other.ring.self).State() != peer.Healthy {
			ids = append(ids, other.id)
		}
	}
	return ids
}

// remoteReads has a node that reads a large response from another shard.
type remoteReads struct {
	shard  []*node
	reader *node
	want   map[string]map[int64]float64
}

func newRemoteReads(t *testing.T, rnd *rand.Rand) *remoteReads {
	r := &remoteReads{want: map[string]map[int64]float64{"a": {1: 1}}}
	r.shard, r.reader = newForwarder(t)
	for i := range 10 {
		name, samples := fmt.Sprint(i), make([]series.Sample, 2000)
		r.want[name] = map[int64]float64{}
		for at := range int64(len(samples)) {
			samples[at] = series.Sample{T: at, V: rnd.Float64()}
			r.want[name][at] = samples[at].V
		}
		r.reader.must(r.shard[0].write(name, samples...))
	}
	time.Sleep(10 * time.Second) // Failures during the start are forgotten.
	return r
}

// read checks the result of one read, and returns the replica that has completed it.
func (r *remoteReads) read() *node {
	r.reader.t.Helper()
	if got, err := r.reader.read(); err != nil || !reflect.DeepEqual(got, r.want) {
		r.reader.t.Fatalf("got %d series, which are not those written: %v", len(got), err)
	}
	s := r.reader.ring.shard(0)
	s.mu.Lock()
	defer s.mu.Unlock()
	return r.shard[slices.IndexFunc(r.shard, func(n *node) bool { return n.id == s.answers })]
}

// pauseResponses makes n wait once within each response, after it has sent samples. It still responds to probes.
func (n *node) pauseResponses(pause time.Duration) {
	actual := *n.ring.calls.Load()
	n.ring.calls.Store(&calls{append: actual.append, ask: func(ctx context.Context, question []byte, emit func([]byte) error) error {
		var once sync.Once
		return actual.ask(ctx, question, func(part []byte) error {
			err := emit(part)
			if err == nil && len(part) > 2*answerBuffer {
				once.Do(func() { err = work.Sleep(ctx, pause) })
			}
			return err
		})
	}})
}

func TestStalledResponseContinuesOnAnotherReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newRemoteReads(t, seed.Rand(t))
		first := r.read()
		first.pauseResponses(time.Hour)
		if r.read() == first {
			t.Error("the response did not stall")
		}
	})
}

func TestReadWaitsForTheLastReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newRemoteReads(t, seed.Rand(t))
		for _, n := range r.shard {
			n.pauseResponses(stallTimeout + time.Second)
		}
		r.read()
	})
}

func TestSlowReplicaCanBeChosenAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newRemoteReads(t, seed.Rand(t))
		shard, first := r.reader.ring.shard(0), r.read()
		shard.leaveSlow(first.ring.self)
		for _, n := range r.shard {
			if n != first {
				n.pauseResponses(time.Hour)
			}
		}
		r.read()
		time.Sleep(switchInterval)
		if next := shard.order(r.reader.ring.nodesOf(0), true)[0]; next.ID != first.id {
			t.Errorf("the next read goes to %s, although only %s has served the last one", next.ID, first.id)
		}
	})
}

func TestReadsLeaveASlowReplicaOnceAMinute(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newRemoteReads(t, seed.Rand(t))
		first := r.read()
		time.Sleep(switchInterval)
		for _, n := range r.shard {
			n.pauseResponses(slowResponse)
		}
		if r.read() != first {
			t.Fatal("reads have left a healthy replica")
		}
		time.Sleep(switchInterval / 2)
		second := r.read()
		if second == first {
			t.Fatal("reads stay with a slow replica")
		}
		time.Sleep(switchInterval / 2)
		if r.read() != second {
			t.Fatal("reads have changed their replica twice within a minute")
		}
		if r.read() == second {
			t.Error("reads stay with the second slow replica")
		}
	})
}

func TestCallersOpenNoConnectionsToAPausedShard(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, reader := newForwarder(t)
		reader.network.decide(func(from, to int) fate {
			if from == reader.number && to < len(shard) {
				return fate{late: time.Minute}
			}
			return fate{}
		})
		read := func() {
			if _, err := reader.read(); !status.Outage(err) || !strings.Contains(err.Error(), "no replica of shard 0") {
				t.Fatalf("got %v, want an outage of shard 0", err)
			}
		}
		read()
		time.Sleep(time.Millisecond) // A probe begins as that read fails. Without this, one would fall on the edge of each count.
		connections := func(callers int) int {
			before := reader.network.connections(reader, shard[0])
			for range 30 {
				for range callers {
					read()
					_, ruleErr := reader.ring.RulePeers().Send(t.Context(), shard[0].id, nil)
					if !errors.Is(ruleErr, peer.ErrDown) {
						t.Fatalf("a request for rule state returned %v", ruleErr)
					}
					if reader.ring.CanQuery(t.Context()) == nil || reader.write("a", series.Sample{T: 2}) == nil {
						t.Fatal("a call to the paused shard succeeded")
					}
				}
				time.Sleep(time.Second)
			}
			return reader.network.connections(reader, shard[0]) - before
		}
		if idle, busy := connections(0), connections(5); busy > idle+1 {
			t.Errorf("%d connections without callers, and %d with them", idle, busy)
		}

		reader.network.decide(nil)
		time.Sleep(5 * time.Second)
		if _, err := reader.read(); err != nil || len(reader.unhealthy(shard)) > 0 {
			t.Errorf("after the shard's return: %v, and %v are unhealthy", err, reader.unhealthy(shard))
		}
	})
}

// A layout change must not depend on health, which lags behind a peer's return.
func TestEpochCheckIgnoresHealth(t *testing.T) {
	simulate(t, func(t *testing.T) {
		shard, n := newForwarder(t)
		n.network.silence(n.number, true)
		if _, err := n.read(); err == nil || len(n.unhealthy(shard)) != len(shard) {
			t.Fatalf("got %v, and %v are unhealthy", err, n.unhealthy(shard))
		}
		n.network.silence(n.number, false)
		n.must(n.ring.shard(0).checkComplete(t.Context()))
	})
}
