package ring

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// settled waits until every running node sees that no replica is new any more.
func (c *cluster) settled() {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.store == nil {
			continue
		}
		n.until("aware that all have caught up", func() error {
			c.startMoved()
			all, err := readNodes(c.t.Context(), n.catalog)
			for _, r := range all {
				if r.New {
					err = errors.New(r.ID + " is new")
				}
			}
			if err == nil {
				err = n.ring.Ready()
			}
			return err
		})
	}
}

// leave lets a node leave the cluster and stop.
func (n *node) leave() {
	n.t.Helper()
	n.until("alone", func() error { return n.ring.Leave(n.t.Context()) })
	n.kill()
}

// forget releases another node's slot.
func (n *node) forget(other *node) {
	n.t.Helper()
	if err := forgetNode(n.t.Context(), n.catalog, other.id); err != nil {
		n.t.Fatal(err)
	}
}

// A node that has left and returns with its disk immediately counts towards a quorum again.
func TestReturnWithItsDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b, n := c.nodes[0], c.nodes[1], c.nodes[2]
		n.leave()
		if err := a.write("a", series.Sample{T: 1, V: 1}); err != nil {
			t.Fatal(err)
		}
		n.start()
		if at := n.ring.self; at.Shard != 0 || at.New {
			t.Errorf("its place is %+v", at)
		}
		c.connected()
		b.kill()
		if err := n.write("a", series.Sample{T: 2, V: 1}); err != nil {
			t.Error(err)
		}
		for _, n := range []*node{a, n} {
			if got, err := n.read(); err != nil || len(got["a"]) != 2 {
				t.Errorf("node %d answers %v, %v", n.number, got, err)
			}
		}
		b.start()
		c.connected()
		a.leave()
		b.kill() // The other two cannot leave: they are the quorum.
		n.kill()
		for _, n := range c.nodes {
			n.start()
		}
		c.connected()
		for _, n := range c.nodes {
			if got, err := n.read(); err != nil || len(got["a"]) != 2 {
				t.Errorf("after all were stopped, node %d answers %v, %v", n.number, got, err)
			}
		}
	})
}

// Two of three replicas keep working without the third, even after one of them has returned with an empty disk. So do
// three replicas of which two have lost their disks, apart from the samples that only those two held.
func TestDisksLost(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b, n := c.nodes[0], c.nodes[1], c.nodes[2]
		empty := func(n *node) {
			n.kill()
			n.id, n.dir = n.id+"'", t.TempDir()
		}
		sees := func(samples int) {
			t.Helper()
			c.settled()
			for _, n := range c.nodes {
				if n.store == nil {
					continue
				}
				if got, err := n.read(); err != nil || len(got["a"]) != samples {
					t.Errorf("node %d answers %v, %v", n.number, got, err)
				}
			}
		}
		n.leave()
		if err := a.write("a", series.Sample{T: 1, V: 1}); err != nil {
			t.Fatal(err)
		}
		empty(b)
		b.start()
		sees(1)
		n.start()
		c.connected()
		if err := a.write("a", series.Sample{T: 2, V: 1}); err != nil {
			t.Fatal(err)
		}
		c.network.decide(func(int, int) fate { return fate{lost: true} }) // Otherwise the remaining node flushes first.
		empty(b)
		empty(n)
		c.network.decide(nil)
		b.start()
		n.start()
		if err := a.store.Freeze(); err != nil {
			t.Fatal(err)
		}
		sees(2)
	})
}

// A node that is forgotten while it is running rejoins by itself, and accepts writes without a restart.
func TestForgottenWhileAlive(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		want := map[int64]float64{}
		for at := range int64(9) {
			n, by := c.nodes[at%3], c.nodes[(at+1)%3]
			by.forget(n)
			if at > 5 { // The others notice it first.
				by.announce()
			}
			n.until("a member", func() error { return n.write("a", series.Sample{T: at, V: 1}) })
			want[at] = 1
		}
		c.connected()
		for _, n := range c.nodes {
			if got, err := n.read(); err != nil || !reflect.DeepEqual(got["a"], want) {
				t.Errorf("node %d answers %v, %v", n.number, got, err)
			}
		}
	})
}

// Nodes that have not learned that a replica lost its slot cannot acknowledge writes that the other nodes would not
// see, and vice versa.
func TestReplacementThatSomeMiss(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b, away := c.nodes[0], c.nodes[1], c.nodes[2]
		before, err := a.ring.read(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		a.knows.Store(&before)
		away.knows.Store(&before)
		a.forget(away)
		next := c.add("next")
		next.start()
		b.until("connected to the new node", func() error {
			if reached := b.ring.quorum.reached(); !slices.Contains(reached, next.id) {
				return fmt.Errorf("it reaches %v", reached)
			}
			return nil
		})
		// written reports a sample that was acknowledged and that another node does not see.
		written := func(by, reader *node, at int64) {
			t.Helper()
			if by.writeWithin(time.Second, "a", series.Sample{T: at, V: 1}) != nil {
				return
			}
			if got, err := reader.read(); err == nil && got["a"][at] != 1 {
				t.Errorf("node %d answers %v without a sample that node %d has acknowledged", reader.number, got, by.number)
			}
		}
		c.network.decide(func(from, to int) fate { return fate{lost: from+to == 1} }) // Between the first two.
		written(b, a, 1)
		written(away, b, 2)
		c.network.decide(nil)
		a.knows.Store(nil)
		next.until("settled", func() error { return next.ring.Ready() })
		if err := away.writeWithin(time.Second, "a", series.Sample{T: 3, V: 1}); err == nil {
			t.Error("a node acknowledges with others that know of the one in its place")
		}
		b.kill()
		a.forget(b) // This frees a slot in the same shard.
		away.knows.Store(nil)
		a.ring.direct.announce(t.Context(), []Node{away.ring.self})
		away.until("aware that it has to be started again", func() error {
			if !away.moved.Load() {
				return errors.New("it goes on")
			}
			return nil
		})
	})
}

// A node whose slot was reassigned gets a different one when it returns with its disk. The samples of which it has the
// only remaining copy are written again, except those that were deleted in the meantime.
func TestPlaceGivenAway(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b, away := c.nodes[0], c.nodes[1], c.nodes[2]
		for _, name := range []string{"kept", "deleted"} {
			if err := a.write(name, series.Sample{T: 1, V: 1}); err != nil {
				t.Fatal(err)
			}
		}
		c.network.isolate(0, true)
		for _, name := range []string{"kept", "deleted"} {
			b.until("a quorum with the other one", func() error { return away.write(name, series.Sample{T: 2, V: 5}, series.Sample{T: 9, V: 5}) })
		}
		c.network.decide(func(int, int) fate { return fate{lost: true} }) // Otherwise the remaining node flushes.
		b.kill()
		away.kill()
		c.network.decide(nil)
		b.id, b.dir = "without its disk", t.TempDir()
		b.start()
		a.forget(away)
		next := c.add("next")
		next.start()
		c.network.isolate(0, false)
		c.settled()
		if err := a.write("kept", series.Sample{T: 2, V: 7}); err != nil {
			t.Fatal(err)
		}
		if _, err := a.store.Delete(t.Context(), series.DefaultTenant, 0, 5, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", "deleted")}); err != nil {
			t.Fatal(err)
		}
		away.start()
		if away.ring.self.Shard != 1 {
			t.Errorf("its place is %+v", away.ring.self)
		}
		want := map[string]map[int64]float64{"kept": {1: 1, 2: 7, 9: 5}, "deleted": {9: 5}}
		for _, n := range c.nodes {
			n.until("aware of all", func() error {
				got, err := n.read()
				if err == nil && !reflect.DeepEqual(got, want) {
					err = fmt.Errorf("it answers %v, not %v", got, want)
				}
				return err
			})
		}
	})
}

// A node that leaves drops what another replica has flushed for it, so its later flushes do not fail.
func TestNothingToFlushAfterLeaving(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		n := c.nodes[2]
		n.restartWithoutFlushes()
		c.connected()
		c.settled()
		n.mustWrite("a", 1, 1)
		n.ring.peerOf(n.ring.self).Avoid() // Another replica gets the request to flush.
		n.until("out of the cluster", func() error { return n.ring.Leave(t.Context()) })
		if err := n.store.Flush(t.Context()); err != nil {
			t.Error(err)
		}
		c.nodes[0].expect(map[string]map[int64]float64{"a": {1: 1}})
	})
}
