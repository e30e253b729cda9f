package e2e

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/integrationtest"
	"herringbone/internal/tier"
)

// TestBalancer: with the balancer of deploy before three nodes, each of them is restarted, killed
// and stands still for a while under load, and no write and no query fails.
func TestBalancer(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	r := newReplicasTest(t, 3, 3)
	b := newBalanced(t, r.nodes)
	for _, trouble := range []struct {
		name string
		make func(n *runningNode)
	}{
		{"restarted", func(n *runningNode) { n.process.stop() }},
		{"killed", func(n *runningNode) { n.process.kill() }},
		{"still for 5 s", func(n *runningNode) { n.process.pause(5 * time.Second) }},
	} {
		for _, n := range r.nodes {
			trouble.make(n)
			if n.process.ended() {
				n.startReady()
			}
			r.whole()
			b.sendsTo(len(r.nodes))
		}
		t.Logf("each node was %s; the slowest request took %v", trouble.name, b.slowest())
	}
	b.end()
}

// TestBalancerLosesMachine: a machine that says nothing any more, not even that it refuses
// connections, costs no request either.
func TestBalancerLosesMachine(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	if !withNetwork(t) {
		return
	}
	n := newNetworkTest(t, 3, 1)
	b := newBalanced(t, n.nodes)
	for i := range n.nodes {
		n.site.unplug(i, true)
		b.sendsTo(len(n.nodes) - 1)
		b.goesOn()
		n.site.unplug(i, false)
		n.whole()
		b.sendsTo(len(n.nodes))
	}
	t.Logf("each machine was lost; the slowest request took %v", b.slowest())
	b.end()
}

// balanced is nodes behind the balancer of deploy, under load.
type balanced struct {
	t        *testing.T
	balancer *server
	state    *server // Says how many nodes the balancer takes for ready.

	stop                   atomic.Bool
	load                   sync.WaitGroup
	writes, samples, reads atomic.Int64
	slowestWrite           longest
	slowestQuery           longest
	done                   [5]atomic.Int64 // Requests of each client; the last one asks.
}

func newBalanced(t *testing.T, nodes []*runningNode) *balanced {
	t.Helper()
	b := &balanced{t: t}
	b.balancer, b.state = newBalancer(t, balancerConfig(t), nodes[0].address, nodes[1].address, nodes[2].address)
	b.balancer.startReady()
	b.sendsTo(len(nodes))
	for n := range 4 {
		size := 1
		if n == 0 {
			size = 500 // Such a request does not come in one piece.
		}
		b.load.Go(func() { b.write(n, size) })
	}
	b.load.Go(b.ask)
	return b
}

// balancerConfig is that of deploy.
func balancerConfig(t *testing.T) string {
	t.Helper()
	integrationtest.Needs(t, "HAProxy")
	text, err := os.ReadFile(deploy + "cluster/haproxy.cfg")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// newBalancer returns a balancer with this configuration before three nodes, and what says how
// many of them it takes for ready: for writes, and for queries.
func newBalancer(t *testing.T, config string, nodes ...string) (balancer, state *server) {
	t.Helper()
	address, stateAddress := freeAddress(t), freeAddress(t)
	config = strings.Replace(config, "bind :9201", "bind "+address, 1)
	config = strings.Replace(config, "bind "+statsAddress, "bind "+freeAddress(t), 1)
	config = strings.ReplaceAll(config, "abns@herringbone", "abns@"+address)
	for i, name := range []string{"a", "b", "c"} {
		config = strings.ReplaceAll(config, " "+name+":9201", " "+nodes[i])
	}
	config += "\nfrontend state\n    bind " + stateAddress + "\n    http-request return content-type text/plain lf-string %[nbsrv(writes)],%[nbsrv(queries)]\n"
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return newServer(t, "haproxy (Debian's package haproxy)", "haproxy", address, "-db", "-f", file), newServer(t, "the balancer's state", "", stateAddress)
}

// sendsTo returns when the balancer sends writes and queries to so many nodes.
func (b *balanced) sendsTo(nodes int) { sendsTo(b.t, b.state, nodes, nodes) }

func sendsTo(t *testing.T, state *server, writes, queries int) {
	t.Helper()
	await(t, "the balancer to see which nodes are ready", time.Minute, func() error {
		got, err := state.get("/")
		if want := fmt.Sprintf("%d,%d", writes, queries); err == nil && string(got) != want {
			err = fmt.Errorf("%s instead of %s", got, want)
		}
		return err
	})
}

// goesOn returns when each client has had answers to two more requests, so that none is held up.
func (b *balanced) goesOn() {
	b.t.Helper()
	for i := range b.done {
		before := b.done[i].Load()
		await(b.t, "the clients to go on", time.Minute, func() error {
			if now := b.done[i].Load(); now < before+2 {
				return fmt.Errorf("client %d had %d answers", i, now-before)
			}
			return nil
		})
	}
}

// balancedPause is between two requests of a client: a node that goes shall meet some, and the cores
// are for the nodes.
const balancedPause = 10 * time.Millisecond

func (b *balanced) write(writer, size int) {
	for at := time.Now().Add(-10 * time.Hour).UnixMilli(); !b.stop.Load(); at += int64(size) {
		time.Sleep(balancedPause)
		s := sent{labels: labels.FromStrings("__name__", "balanced", "writer", fmt.Sprint(writer))}
		for i := range size {
			s.points = append(s.points, floatPoint(at+int64(i), rand.Float64()))
		}
		began := time.Now()
		if err := b.balancer.send(protocolTwo, []sent{s}); err != nil {
			b.t.Error(err)
			return
		}
		b.slowestWrite.since(began)
		b.done[writer].Add(1)
		b.writes.Add(1)
		b.samples.Add(int64(size))
	}
}

func (b *balanced) ask() {
	for !b.stop.Load() {
		time.Sleep(balancedPause)
		began := time.Now()
		if _, err := b.balancer.get("/api/v1/query?query=count(balanced)"); err != nil {
			b.t.Errorf("query: %v", err)
			return
		}
		b.slowestQuery.since(began)
		b.done[len(b.done)-1].Add(1)
		b.reads.Add(1)
	}
}

// longest is the greatest of some times.
type longest struct{ atomic.Int64 }

func (l *longest) since(began time.Time) {
	d := int64(time.Since(began))
	for most := l.Load(); d > most && !l.CompareAndSwap(most, d); most = l.Load() {
	}
}

// reset returns it, and begins again.
func (l *longest) reset() time.Duration { return time.Duration(l.Swap(0)).Round(time.Millisecond) }

// slowest is the time of the slowest request since the call before.
func (b *balanced) slowest() time.Duration {
	return max(b.slowestWrite.reset(), b.slowestQuery.reset())
}

// end looks whether everything that was acknowledged is there.
func (b *balanced) end() {
	b.t.Helper()
	b.stop.Store(true)
	b.load.Wait()
	b.t.Logf("%d writes and %d queries", b.writes.Load(), b.reads.Load())
	got, err := b.balancer.get(fmt.Sprintf("/api/v1/query?query=sum(count_over_time(balanced[1d]))&time=%d", time.Now().Add(12*time.Hour).Unix()))
	if err != nil || !strings.Contains(string(got), fmt.Sprintf(`"%d"]`, b.samples.Load())) {
		b.t.Errorf("%d samples were written; %s %v", b.samples.Load(), got, err)
	}
}
