package ring

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// changeSteps are the steps of a layout change, as the coordinator logs them.
var changeSteps = []string{"prepared", "closed", "adopted", "flushed", "opened", "released"}

// Write receives the node's server log.
func (n *node) Write(line []byte) (int, error) {
	if hook := n.logged.Load(); hook != nil {
		(*hook)(string(line))
	}
	return n.log.Write(line)
}

// atStep calls fn whenever the node has finished a step of a layout change, until stop is called.
func (n *node) atStep(step string, fn func()) (stop func()) {
	hook := func(line string) {
		if strings.Contains(line, " step="+step+" ") {
			fn()
		}
	}
	n.logged.Store(&hook)
	return func() { n.logged.Store(nil) }
}

// dieAt runs a layout change, and reports whether it reached a step. From that step on, the node does nothing more
// for the change and is cut off. The caller then kills it.
func (n *node) dieAt(step string, change func(context.Context) error) (died bool) {
	ctx, cancel := context.WithCancel(n.t.Context())
	defer cancel()
	defer n.atStep(step, func() {
		cancel()
		n.network.isolate(n.number, true)
	})()
	_ = change(ctx)
	return ctx.Err() != nil
}

// randomChange returns a layout change. It may be rejected.
func (n *node) randomChange(rnd *rand.Rand) func(context.Context) error {
	r, shard := n.ring, rnd.IntN(len(n.nodes)/n.size)
	t := []series.Tenant{series.DefaultTenant, series.DefaultTenant, "other"}[rnd.IntN(3)]
	changes := []func(context.Context) error{
		func(ctx context.Context) error { return r.SetShardCount(ctx, shard+1) },
		func(ctx context.Context) error { return r.SetShardCount(ctx, len(n.nodes)/n.size) },
		func(ctx context.Context) error { return r.AddShard(ctx, shard) },
		func(ctx context.Context) error { return r.RemoveShard(ctx, shard) },
		func(ctx context.Context) error { return r.Pin(ctx, t, manifest.Placement{Shards: []int{shard}}) },
		func(ctx context.Context) error { return r.Pin(ctx, t, manifest.Placement{Count: shard + 1}) },
		func(ctx context.Context) error { return r.Unpin(ctx, t) },
		func(ctx context.Context) error { return r.SetDefaultShardCount(ctx, shard) },
	}
	return changes[rnd.IntN(len(changes))]
}

// settledLayout waits until no change is in progress, and returns the layout.
func (n *node) settledLayout() (l *manifest.Layout) {
	n.t.Helper()
	for began := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		err := n.catalog.Current(n.t.Context())
		if l = n.catalog.Snapshot().Layout(); err == nil && !unfinished(l) {
			return l
		}
		if time.Since(began) > 2*pauseTimeout {
			n.t.Fatalf("the change to %+v does not end: %v", l.Next, err)
		}
	}
}

// withTwoShards simulates test on two shards of three nodes, of which the first is active.
func withTwoShards(t *testing.T, addAfter time.Duration, test func(c *cluster)) {
	simulate(t, func(t *testing.T) {
		c := &cluster{t: t, size: 3, url: sqlitePath(t), silent: true, addAfter: addAfter}
		c.begin(6)
		c.connected()
		test(c)
	})
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// overwrite writes a value to series of all shards, deletes one of them, and checks what every running node returns.
func (n *node) overwrite(v float64) {
	n.t.Helper()
	for i := range several {
		n.until("accepting writes", func() error { return n.write(fmt.Sprint(i), series.Sample{T: 1, V: v}) })
	}
	_, err := n.store.Delete(n.t.Context(), series.DefaultTenant, 0, 1, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", "0")})
	n.must(err)
	for i := 1; i < several; i++ { // The delete has flushed them.
		n.must(n.write(fmt.Sprint(i), series.Sample{T: 1, V: v + 0.5}))
	}
	n.expectOverwritten(v)
}

// expectOverwritten checks the result of overwrite.
func (c *cluster) expectOverwritten(v float64) {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.store == nil {
			continue
		}
		var got map[string]map[int64]float64
		n.until("answering", func() (err error) { got, err = n.read(); return err })
		for i := 1; i < several; i++ {
			if got[fmt.Sprint(i)][1] != v+0.5 || got["0"] != nil {
				c.t.Fatalf("node %d returns %v, want the value %v and no series 0", n.number, got, v+0.5)
			}
		}
	}
}

// Each kind of change is interrupted at each step. The other nodes complete it if it has started.
func TestCoordinatorDies(t *testing.T) {
	tier.In(t, tier.Race)
	withTwoShards(t, 0, func(c *cluster) {
		coordinator, other, v := c.nodes[3], c.nodes[4], 1000.0
		other.overwrite(v)
		for _, step := range changeSteps {
			for _, change := range []struct {
				do     func(context.Context) error
				shards []int // Of the tenant, afterwards.
			}{
				{func(ctx context.Context) error { return coordinator.ring.SetShardCount(ctx, 2) }, []int{0, 1}},
				{func(ctx context.Context) error {
					return coordinator.ring.Pin(ctx, series.DefaultTenant, manifest.Placement{Shards: []int{0}})
				}, []int{0}},
				{func(ctx context.Context) error { return coordinator.ring.Unpin(ctx, series.DefaultTenant) }, []int{0, 1}},
				{func(ctx context.Context) error { return coordinator.ring.RemoveShard(ctx, 0) }, []int{1}},
			} {
				if coordinator.dieAt(step, change.do) {
					coordinator.kill()
					other.settledLayout()
					coordinator.start()
				}
				if step == "prepared" { // Nothing has changed.
					coordinator.until("done", func() error { return change.do(c.t.Context()) })
				}
				if got := other.settledLayout().ShardsOf(series.DefaultTenant); !slices.Equal(got, change.shards) {
					c.t.Fatalf("after step %s, the tenant has shards %v, want %v", step, got, change.shards)
				}
				c.expectOverwritten(v)
				v-- // Decreasing, because the greater value wins a conflict that goes unnoticed.
				other.overwrite(v)
			}
			if nodes, err := readNodes(c.t.Context(), other.catalog); err != nil || len(nodes) != c.size {
				c.t.Fatalf("after step %s of the removal, these nodes have slots: %v, %v", step, nodes, err)
			}
			c.connected() // Restarts the removed nodes.
		}
	})
}

// A change that needs a dead shard is rolled back. Tenants and changes that do not need it are unaffected.
func TestShardDiesDuringChange(t *testing.T) {
	withTwoShards(t, 0, func(c *cluster) {
		ctx, n, survivor := c.t.Context(), c.nodes[0], c.nodes[3]
		isolateShard := func(isolated bool) {
			for _, dead := range c.nodes[4:] {
				dead.network.isolate(dead.number, isolated)
			}
		}
		stop := n.atStep("prepared", func() { isolateShard(true) })
		if err := n.ring.AddShard(ctx, 1); err == nil || len(n.settledLayout().Shards) != 1 {
			c.t.Fatalf("a shard that died while it was added is in use: %v", err)
		}
		stop()
		isolateShard(false)
		c.connected()
		c.must(n.ring.SetShardCount(ctx, 2))
		for _, name := range []series.Tenant{series.DefaultTenant, "deleted"} {
			c.must(n.ring.Pin(ctx, name, manifest.Placement{Shards: []int{0}}))
		}
		if err := n.ring.RemoveShard(ctx, 0); !errors.Is(err, series.ErrInvalid) {
			c.t.Fatalf("removing the shard of a pinned tenant: %v", err)
		}
		for i, step := range []string{"closed", "adopted"} {
			isolateShard(false)
			c.connected()
			before := n.settledLayout()
			stop := n.atStep(step, func() { isolateShard(true) })
			err := n.ring.Pin(ctx, "moves", manifest.Placement{Shards: []int{0}})
			stop()
			if after := n.settledLayout(); err == nil || after.Epoch != before.Epoch+2 || !after.Equal(&before.Assignment) {
				c.t.Fatalf("a shard died after step %s: %v, layout %+v", step, err, after)
			}
			_, err = n.router.Append(ctx, "moves", &series.Batch{})
			c.must(err)
			for _, up := range c.nodes[:4] {
				c.must(up.write("x", series.Sample{T: int64(i), V: 1}))
			}
		}
		c.nodes[4].kill()
		c.nodes[5].kill()
		survivor.overwrite(1)
		for _, up := range c.nodes[:4] {
			c.must(errors.Join(up.ring.Serving(), up.ring.CanQuery(ctx)))
		}
		for _, name := range []series.Tenant{"deleted", series.DefaultTenant} {
			_, err := survivor.store.EraseTenant(ctx, name)
			c.must(errors.Join(err, survivor.ring.EraseTenant(ctx, name)))
		}
		if l := n.settledLayout(); len(l.Tenants) > 0 || survivor.ring.Serving() == nil || n.ring.CanQuery(ctx) == nil {
			c.t.Errorf("every tenant needs the dead shard, but nodes are ready; layout %+v", l)
		}
	})
}

func TestAutomaticGrowth(t *testing.T) {
	const after = 10 * time.Second
	withTwoShards(t, after, func(c *cluster) {
		n := c.nodes[0]
		want := func(why string, shards ...int) {
			c.t.Helper()
			time.Sleep(3 * after)
			if got := n.settledLayout().Shards; !slices.Equal(got, shards) {
				c.t.Fatalf("%s: the active shards are %v, want %v", why, got, shards)
			}
		}
		c.nodes[5].kill()
		want("a new node is down", 0)
		c.nodes[5].start()
		n.overwrite(3)
		want("the new shard is stable", 0, 1)
		c.nodes[5].kill()
		want("an active node is down", 0, 1)
		c.must(n.ring.RemoveShard(c.t.Context(), 1))
		c.nodes[5].start()
		c.connected()
		want("the nodes of a removed shard have restarted", 0)
		if err := n.ring.RemoveShard(c.t.Context(), 0); !errors.Is(err, series.ErrInvalid) {
			c.t.Fatalf("removing the last shard: %v", err)
		}
		c.must(n.ring.RemoveShard(c.t.Context(), 1))
		for _, replaced := range c.nodes[3:] {
			replaced.kill()
			replaced.id, replaced.dir = replaced.id+"'", c.t.TempDir()
			replaced.start()
		}
		want("new nodes have taken the slots", 0, 1)
		c.expectOverwritten(3)
		n.overwrite(2)
	})
}

// A node that has not heard of a change neither misses samples in a read nor skips them in a delete.
func TestStaleLayout(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newShards(t, 1, 2)
		stale, n := c.nodes[0], c.nodes[1]
		stale.kill()
		stale.alone = true
		stale.start()
		n.until("able to reach the restarted node", func() error { return n.ring.SetShardCount(t.Context(), 2) })
		for i, use := range []func() (found bool, err error){
			func() (bool, error) {
				_, ok, err := stale.store.Table(t.Context(), series.DefaultTenant, "m")
				return ok, err
			},
			func() (bool, error) {
				got, err := stale.read()
				return got["1"] != nil, err
			},
			func() (bool, error) {
				receipt, err := stale.store.Delete(t.Context(), series.DefaultTenant, 0, 1, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", "2")})
				return receipt.Hidden == 1, err
			},
		} {
			c.must(n.ring.Pin(t.Context(), series.DefaultTenant, manifest.Placement{Shards: []int{0}}))
			c.must(stale.catalog.Current(t.Context()))
			moved := n.settledLayout() // Memory is empty, so the layout can be replaced without telling the stale node.
			moved = &manifest.Layout{Epoch: moved.Epoch + 1, Assignment: manifest.Assignment{Shards: []int{1}}}
			c.must(n.catalog.SetLayout(t.Context(), moved))
			n.until("aware of the layout", func() error { return n.ring.streams.check(moved.Epoch) })
			c.must(n.write(fmt.Sprint(i), series.Sample{T: 1, V: 1}))
			if found, err := use(); err != nil || !found {
				t.Errorf("request %d missed a sample: %v", i, err)
			}
			c.must(n.ring.SetShardCount(t.Context(), 2))
		}
	})
}

// Series stay evenly spread over any list of shards, and only a drained shard's series move.
func TestPlacesWithGaps(t *testing.T) {
	const n = 30_000
	count := map[int]int{}
	for i := range n {
		k := key([2]string{"__name__", fmt.Sprint("m", i)})
		was, is := shardOf("t", k, []int{0, 1, 3, 6}), shardOf("t", k, []int{1, 3, 6})
		if count[is]++; was != 0 && was != is {
			t.Fatalf("series %d moved from shard %d to %d", i, was, is)
		}
	}
	for shard, got := range count {
		if got < n/3*95/100 || got > n/3*105/100 {
			t.Errorf("shard %d has %d series, want about %d", shard, got, n/3)
		}
	}
}
