package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// What one node acknowledges, all nodes answer, before and after a flush, and with any one
// of them lost.
func TestEveryNodeAnswersForAll(t *testing.T) {
	onBothCatalogs(t, func(t *testing.T, url string) {
		c := newShardsAt(t, url, 3, 1)
		want := map[string]map[int64]float64{}
		same := func(when string) {
			t.Helper()
			for _, n := range c.nodes {
				if n.store == nil {
					continue
				}
				if got, err := n.read(); err != nil || !reflect.DeepEqual(got, want) {
					t.Fatalf("%s, node %d answers %v, %v, not %v", when, n.number, got, err, want)
				}
			}
		}
		write := func(n *node, name string, at int64, v float64) {
			t.Helper()
			if err := n.write(name, series.Sample{T: at, V: v}); err != nil {
				t.Fatalf("node %d: %v", n.number, err)
			}
			if want[name] == nil {
				want[name] = map[int64]float64{}
			}
			want[name][at] = v
		}
		for i, n := range c.nodes {
			n.ready()
			write(n, fmt.Sprint("of ", i), int64(1000+i), float64(i))
			write(n, "of all", int64(1000+i), float64(i))
			write(n, "again", 1000, float64(7-i)) // Each replaces that of the node before.
		}
		same("in memory")
		if err := c.nodes[1].store.Flush(t.Context()); err != nil {
			t.Fatal(err)
		}
		same("in files")
		if rows := c.nodes[2].rows(); rows != 7 {
			t.Errorf("%d rows in files", rows)
		}
		for _, lost := range c.nodes {
			lost.kill()
			for _, n := range c.nodes {
				if n != lost {
					n.ready()
					write(n, "again", 1000, float64(10*lost.number+n.number))
				}
			}
			same(fmt.Sprint("without node ", lost.number))
			lost.start()
			lost.ready()
			same(fmt.Sprint("with node ", lost.number, " again"))
		}
	})
}

func (n *node) rows() (rows int64) {
	for f := range n.store.Snapshot().All() {
		rows += f.Rows
	}
	return rows
}

// A minority takes no writes and answers no queries; a majority does.
func TestMinority(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		alone := c.nodes[0]
		c.network.isolate(0, true)
		alone.until("cut off", func() error {
			if alone.ring.Ready() == nil {
				return fmt.Errorf("it reaches others")
			}
			return nil
		})
		if err := alone.write("a", series.Sample{T: 1, V: 1}); err == nil {
			t.Error("a node alone acknowledges")
		}
		if got, err := alone.read(); err == nil {
			t.Errorf("a node alone answers %v", got)
		}
		if err := c.nodes[1].write("a", series.Sample{T: 1, V: 2}); err != nil {
			t.Error(err)
		}
		if got, err := c.nodes[2].read(); err != nil || got["a"][1] != 2 {
			t.Errorf("%v, %v", got, err)
		}
		c.network.isolate(0, false)
		alone.until("healed", func() error {
			got, err := alone.read()
			if err == nil && got["a"][1] != 2 {
				t.Errorf("after the cut: %v", got)
			}
			return err
		})
	})
}

// A partitioned node rejects a write, and the other replicas then acknowledge a conflicting one. All nodes return the
// second write, even if the partitioned node had begun another generation in the meantime.
func TestRefusedWriteAndALaterOne(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		alone, b := c.nodes[0], c.nodes[1]
		before, err := b.store.Generation()
		if err != nil {
			t.Fatal(err)
		}
		c.network.decide(func(from, _ int) fate { return fate{lost: from == 0} })
		if err := alone.store.Follow(before + 1); err != nil {
			t.Fatal(err)
		}
		if err := alone.writeWithin(200*time.Millisecond, "a", series.Sample{T: 1, V: 9}); err == nil { // The greater value.
			t.Fatal("a node alone acknowledges")
		}
		b.until("aware of the cut", func() error {
			now, err := b.store.Generation()
			if err == nil && now == before {
				err = errors.New("it takes writes into the generation of the node that was cut off")
			}
			return err
		})
		if err := b.write("a", series.Sample{T: 1, V: 2}); err != nil {
			t.Fatal(err)
		}
		c.network.decide(nil)
		c.connected()
		for range 2 {
			for _, n := range c.nodes {
				if got, err := n.read(); err != nil || got["a"][1] != 2 {
					t.Errorf("node %d answers %v, %v", n.number, got, err)
				}
			}
			alone.until("flushed", func() error { return alone.store.Flush(t.Context()) })
		}
	})
}

// Nodes that write to one place at the same time agree on one of the values.
func TestWritesAtTheSameTime(t *testing.T) {
	onBothCatalogs(t, func(t *testing.T, url string) {
		c := newShardsAt(t, url, 3, 1)
		c.connected()
		for at := range int64(20) {
			var all sync.WaitGroup
			for _, n := range c.nodes {
				all.Go(func() {
					if err := n.write("a", series.Sample{T: at, V: float64(n.number)}); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
		}
		first, err := c.nodes[0].read()
		if err != nil || len(first["a"]) != 20 {
			t.Fatalf("%v, %v", first, err)
		}
		for _, n := range c.nodes[1:] {
			if got, err := n.read(); err != nil || !maps.EqualFunc(got, first, maps.Equal) {
				t.Errorf("node %d answers %v, %v, not %v", n.number, got, err, first)
			}
		}
	})
}

// What was acknowledged before a delete stays deleted, whichever node has it; what is
// written after it is seen.
func TestDeleteOnAnyNode(t *testing.T) {
	onBothCatalogs(t, func(t *testing.T, url string) {
		c := newShardsAt(t, url, 3, 1)
		for i, n := range c.nodes {
			n.ready()
			if err := n.write("a", series.Sample{T: int64(i), V: 1}); err != nil {
				t.Fatal(err)
			}
		}
		matchers := []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", "a")}
		receipt, err := c.nodes[1].store.Delete(t.Context(), series.DefaultTenant, 0, 1, matchers)
		if err != nil || receipt.Hidden != 2 {
			t.Fatalf("%+v, %v", receipt, err)
		}
		if err := c.nodes[2].write("a", series.Sample{T: 0, V: 5}); err != nil {
			t.Fatal(err)
		}
		want := map[string]map[int64]float64{"a": {0: 5, 2: 1}}
		for range 2 {
			for _, n := range c.nodes {
				if got, err := n.read(); err != nil || !reflect.DeepEqual(got, want) {
					t.Errorf("node %d answers %v, %v", n.number, got, err)
				}
			}
			if err := c.nodes[0].store.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// What one node had with another that was lost for good, all have, also the one that takes
// the place of that. Until then that counts for nothing.
func TestLostForGood(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b, lost := c.nodes[0], c.nodes[1], c.nodes[2]
		c.network.isolate(1, true)
		if err := lost.write("a", series.Sample{T: 1, V: 5}); err != nil {
			t.Fatal(err)
		}
		lost.kill()
		c.network.isolate(0, true)
		c.network.isolate(1, false)
		lost.id, lost.dir = "another", t.TempDir()
		lost.start()
		if at := lost.ring.self; at.Shard != 0 || !at.New {
			t.Errorf("the place of who lost its disk is %+v", at)
		}
		sees := func(n *node) error {
			got, err := n.read()
			if err == nil && got["a"][1] != 5 {
				t.Errorf("node %d answers %v", n.number, got)
			}
			return err
		}
		for _, n := range []*node{b, lost} {
			if sees(n) == nil {
				t.Errorf("node %d answers without the only one that knows", n.number)
			}
		}
		c.network.isolate(0, false)
		for _, n := range []*node{b, lost, a} {
			n.until("sure", func() error { return sees(n) })
		}
		c.settled()
		a.kill()
		lost.until("sure", func() error { return sees(lost) })
	})
}

// A node that replaces a value which only itself has, of those that take the write, writes
// it again.
func TestOnlyTheWriterKnows(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b, late := c.nodes[0], c.nodes[1], c.nodes[2]
		c.network.isolate(2, true)
		if err := b.write("a", series.Sample{T: 1, V: 9}); err != nil { // The greater value: it would win.
			t.Fatal(err)
		}
		c.network.isolate(1, true)
		c.network.isolate(2, false)
		a.until("connected to the third", func() error { return a.write("b", series.Sample{T: 1, V: 1}) })
		if err := a.write("a", series.Sample{T: 1, V: 2}); err != nil {
			t.Fatal(err)
		}
		c.network.isolate(1, false)
		for _, n := range []*node{a, late, b} {
			n.until("sure", func() error {
				got, err := n.read()
				if err == nil && got["a"][1] != 2 {
					t.Errorf("node %d answers %v", n.number, got)
				}
				return err
			})
		}
	})
}

// A delete reaches what the node that it is sent to does not have yet.
func TestDeleteOfWhatOthersHave(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		b, late := c.nodes[1], c.nodes[2]
		c.network.isolate(2, true)
		if err := b.write("a", series.Sample{T: 1, V: 9}); err != nil {
			t.Fatal(err)
		}
		c.network.isolate(1, true)
		c.network.isolate(2, false)
		matchers := []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", "a")}
		late.until("ready to delete", func() error {
			_, err := late.store.Delete(t.Context(), series.DefaultTenant, 0, 5, matchers)
			return err
		})
		c.network.isolate(1, false)
		c.connected()
		for range 2 {
			for _, n := range c.nodes {
				if got, err := n.read(); err != nil || len(got) > 0 {
					t.Errorf("node %d answers %v, %v", n.number, got, err)
				}
			}
			if err := c.nodes[0].store.Flush(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A node that leaves its cluster is not started alone while its log has what is not in files.
func TestAloneAgain(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b := c.nodes[0], c.nodes[1]
		if err := a.write("a", series.Sample{T: 1, V: 1}); err != nil {
			t.Fatal(err)
		}
		c.network.decide(func(int, int) fate { return fate{lost: true} }) // Otherwise the others flush when they lose the node.
		a.kill()
		catalog := openShared(t, c.url, catalog.DefaultOptions())
		defer catalog.Close()
		startAlone := func() error {
			o := storage.DefaultOptions()
			o.Dir, o.Node = a.dir, a.id
			s, err := storage.Open(t.Context(), quick, c.objects, catalog, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
			if err != nil {
				return err
			}
			return errors.Join(s.Replay(t.Context()), s.Close())
		}
		if err := startAlone(); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("with unflushed samples: %v", err)
		}
		c.network.decide(nil)
		b.until("flushed", func() error { return b.store.FlushLocal(t.Context()) })
		if err := catalog.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := startAlone(); err != nil {
			t.Errorf("when all is in files: %v", err)
		}
	})
}

// What a shard flushes while another one asks it is in files then, and is seen there.
func TestFlushWhileANodeAsks(t *testing.T) {
	onBothCatalogs(t, func(t *testing.T, url string) {
		c := newShardsAt(t, url, 1, 2)
		a, b := c.nodes[0], c.nodes[1]
		if err := a.ring.SetShardCount(t.Context(), 2); err != nil {
			t.Fatal(err)
		}
		flush := func() {
			if err := b.store.Flush(t.Context()); err != nil {
				t.Error(err)
			}
		}
		b.asked.Store(&flush)
		for i := range 20 {
			if err := a.write(fmt.Sprint(i), series.Sample{T: 1, V: 1}); err != nil {
				t.Fatal(err)
			}
			if got, err := a.read(); err != nil || len(got) != i+1 {
				t.Fatalf("%d series of %d, %v", len(got), i+1, err)
			}
		}
		if n := b.rows(); n == 0 {
			t.Error("nothing was flushed by the second shard")
		}
	})
}

// A node that leaves brings what it has to files and takes no writes any more. If one of the others
// does not answer, it stays.
func TestLeave(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b, leaving := c.nodes[0], c.nodes[1], c.nodes[2]
		leave := func() error { return leaving.ring.Leave(t.Context()) }
		c.network.isolate(1, true)
		if err := leaving.write("a", series.Sample{T: 1, V: 5}); err != nil {
			t.Fatal(err)
		}
		if leave() == nil {
			t.Error("a node leaves although another one may count on it")
		}
		if err := leaving.write("a", series.Sample{T: 2, V: 5}); err != nil {
			t.Errorf("a node that has not left: %v", err)
		}
		c.network.isolate(1, false)
		leaving.until("alone", leave)
		if err := leaving.write("a", series.Sample{T: 3, V: 5}); !errors.Is(err, series.ErrNotReady) {
			t.Errorf("a write to a node that has left: %v", err)
		}
		leaving.kill()
		for _, n := range []*node{a, b} {
			n.until("sure", func() error {
				got, err := n.read()
				if err == nil && len(got["a"]) != 2 {
					t.Errorf("node %d answers %v", n.number, got)
				}
				return err
			})
		}
		if rows := a.rows(); rows < 2 { // A write that raced with the end of a generation is in two generations.
			t.Errorf("%d rows in files", rows)
		}
	})
}

// Metadata is acknowledged like samples: only when a quorum has it.
func TestMetadataNeedsQuorum(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a := c.nodes[0]
		put := func(within time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), within)
			defer cancel()
			_, err := a.router.Append(ctx, series.DefaultTenant, &series.Batch{Metadata: []series.Metadata{{Metric: "m", Help: "Help."}}})
			return err
		}
		c.network.silence(0, true) // The node still considers itself connected.
		for attempt := range 2 {
			if put(100*time.Millisecond) == nil {
				t.Errorf("attempt %d was acknowledged without a quorum", attempt)
			}
		}
		c.network.silence(0, false)
		c.network.isolate(0, true) // Drops the connections that hold delayed messages.
		c.network.isolate(0, false)
		a.until("accepting metadata", func() error { return put(10 * time.Second) })
	})
}

// Of three replicas only one can leave, even if two try at the same time.
func TestLeaveKeepsQuorum(t *testing.T) {
	onBothCatalogs(t, func(t *testing.T, url string) {
		c := newShardsAt(t, url, 3, 1)
		c.connected()
		var leaving sync.WaitGroup
		errs := make([]error, 2)
		for i := range errs {
			leaving.Go(func() { errs[i] = c.nodes[i].ring.Leave(t.Context()) })
		}
		leaving.Wait()
		if (errs[0] == nil) == (errs[1] == nil) {
			t.Fatalf("exactly one node must leave: %v", errs)
		}
		if err := c.nodes[2].ring.Leave(t.Context()); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("a second node leaves: %v", err)
		}
		c.nodes[2].mustWrite("a", 1, 1)
	})
}

// A node that fails at the last step of leaving remains a replica.
func TestFailedLeave(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		n := c.nodes[0]
		if err := os.Mkdir(filepath.Join(n.dir, memoName+".new"), 0o700); err != nil { // The file cannot be replaced.
			t.Fatal(err)
		}
		if err := n.ring.Leave(t.Context()); !errors.Is(err, syscall.EISDIR) {
			t.Fatalf("leave: %v", err)
		}
		if err := n.write("a", series.Sample{T: 1, V: 1}); err != nil {
			t.Error(err)
		}
	})
}

// A read fetches what one replica could not send, even while frames of another keep arriving.
func TestRepairUnderSteadyWrites(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newCluster(t, 3)
		c.connected()
		a, b, busy := c.nodes[0], c.nodes[1], c.nodes[2]
		c.network.decide(func(from, to int) fate { return fate{lost: from+to == 1} }) // Between a and b.
		b.until("past the segment in which it lost a", func() error {
			if g, _ := b.store.Generation(); b.ring.Reached() == 3 || a.ring.Reached() == 3 || g <= begunAlone {
				return errors.New("they are still connected")
			}
			return nil
		})
		ctx, stop := context.WithCancel(t.Context())
		var writer sync.WaitGroup
		defer writer.Wait()
		defer stop()
		writer.Go(func() {
			for at := int64(0); ctx.Err() == nil; at++ {
				_ = busy.write("steady", series.Sample{T: at, V: 1}) // Only the traffic matters.
				time.Sleep(repairAfter / 20)
			}
		})
		for at := range int64(3) { // The first may be flushed when a generation ends.
			b.mustWrite("b", at, 1)
			if got, err := a.read(); err != nil || got["b"][at] != 1 {
				t.Fatalf("%v, %v", got["b"], err)
			}
		}
	})
}
