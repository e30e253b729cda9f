package ring

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// gossiper is a node of a test, which can be cut off.
type gossiper struct {
	*gossip
	changed chan struct{}
	cut     atomic.Bool
	stop    func()
	ended   chan error
}

// startMember begins one that knows the addresses of seeds.
func (n *network) startMember(t *testing.T, id, cluster string, seeds ...*gossiper) *gossiper {
	t.Helper()
	m := &gossiper{changed: make(chan struct{}, 100), ended: make(chan error, 1)}
	o := Options{
		Self: Node{ID: id, Name: "node " + id, Address: id + ":1"}, Cluster: cluster,
		Dial: func(ctx context.Context, address, _ string) (net.Conn, error) {
			if m.cut.Load() {
				return nil, fmt.Errorf("%s is cut off", id)
			}
			return n.dial(0)(ctx, address, "")
		},
		Registerer: prometheus.NewRegistry(), Logger: slog.New(slog.DiscardHandler),
	}
	peers := NewPool(o.Dial, o.Logger)
	t.Cleanup(peers.Close)
	m.gossip = newGossip(o, peers, func(context.Context) (list []string) {
		for _, s := range seeds {
			list = append(list, s.self.Address)
		}
		return list
	}, func() { m.changed <- struct{}{} })
	handler := m.handler()
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.cut.Load() {
			panic(http.ErrAbortHandler)
		}
		handler.ServeHTTP(w, r)
	})}
	go server.Serve(n.listen(m.self.Address))
	t.Cleanup(func() { server.Close() })
	var ctx context.Context
	ctx, m.stop = context.WithCancel(context.Background())
	go func() { m.ended <- m.run(ctx) }()
	t.Cleanup(func() {
		m.stop()
		if err := <-m.ended; err != nil {
			t.Error(err)
		}
	})
	return m
}

// await waits until a node sees so many others, and so many of them up.
func (m *gossiper) await(t *testing.T, known, up int) {
	t.Helper()
	late := time.After(time.Minute)
	for len(m.all()) != known || len(m.up()) != up {
		select {
		case <-m.changed:
		case <-late:
			t.Fatalf("%s sees %+v, not %d nodes with %d up", m.self.ID, m.all(), known, up)
		}
	}
}

// Nodes that know one of the others find all; who stops and who does not answer is noticed by
// all, and who answers again as well.
func TestGossip(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNetwork()
		a := n.startMember(t, "a", "x")
		b, c := n.startMember(t, "b", "x", a), n.startMember(t, "c", "x", a)
		other := n.startMember(t, "other", "y", a)
		all := []*gossiper{a, b, c}
		for _, m := range all {
			m.await(t, 2, 2)
		}
		if s := b.all()[1]; s.Name != "node c" || s.Address != "c:1" || b.down("c") || b.down("unknown") {
			t.Errorf("b sees %+v", s)
		}
		c.cut.Store(true)
		a.await(t, 2, 1)
		b.await(t, 2, 1)
		c.await(t, 2, 0)
		if !b.down("c") || b.down("a") {
			t.Errorf("b sees %+v", b.all())
		}
		c.cut.Store(false)
		for _, m := range all {
			m.await(t, 2, 2)
		}
		b.stop()
		a.await(t, 2, 1)
		c.await(t, 2, 1)
		if len(other.all()) != 0 {
			t.Errorf("a node of another cluster sees %+v", other.all())
		}
	})
}

// Clocks that differ are noticed by packets alone.
func TestClocks(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n := newNetwork()
		a := n.startMember(t, "a", "x")
		b := n.startMember(t, "b", "x", a)
		b.await(t, 1, 1)
		b.noteClock("a", -time.Minute)
		if d := b.clockDifference(); d != time.Minute {
			t.Errorf("the difference is %v", d)
		}
		for late := time.Now().Add(time.Minute); b.clockDifference() > time.Second; time.Sleep(10 * time.Millisecond) {
			if time.Now().After(late) {
				t.Fatal("no packet has corrected the difference")
			}
		}
	})
}

// down reports whether a node is known not to answer.
func (g *gossip) down(id string) bool {
	n, known := g.of(id)
	return known && !n.Up
}
