package ring

import (
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// newLostLayout returns two stopped shards of one node each. The default tenant has moved to the second shard, which has one
// unflushed sample, and the catalog has been replaced by a new one.
func newLostLayout(t *testing.T, down *atomic.Bool) (c *cluster, first, second *node) {
	c = &cluster{t: t, size: 1, url: filepath.Join(t.TempDir(), "catalog"), silent: true, away: func() error {
		if down.Load() {
			return errors.New("the database is down")
		}
		return nil
	}}
	c.begin(2)
	first, second = c.nodes[0], c.nodes[1]
	c.must(first.ring.SetShardCount(t.Context(), 2))
	c.must(first.ring.Pin(t.Context(), series.DefaultTenant, catalog.Placement{Shards: []int{1}}))
	second.until("accepting writes", func() error { return second.write("x", series.Sample{T: 1, V: 1}) })
	for _, n := range c.nodes {
		n.until("saving the layout", func() error {
			if l := readMemo(n.dir).Layout; len(l.Tenants) == 0 {
				return errors.New("it has no pin")
			}
			return n.ring.look(t.Context())
		})
		n.kill()
	}
	c.url = filepath.Join(t.TempDir(), "catalog")
	c.claim(nil)
	return c, first, second
}

// claim starts a new epoch in the catalog of a stopped cluster, after calling edit if that is not nil.
func (c *cluster) claim(edit func(*catalog.Catalog) error) {
	claimed, err := catalog.OpenSQLite(c.t.Context(), c.url, catalog.DefaultOptions(), nil)
	c.must(err)
	if edit != nil {
		c.must(edit(claimed))
	}
	c.must(errors.Join(claimed.StartEpoch(c.t.Context()), claimed.Close()))
}

// A node keeps its WAL if the catalog has an earlier holder of its slot, or an earlier state. It is new if the catalog has a later holder.
func TestSlotIsRecovered(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		known   Node
		wantNew bool
	}{
		"earlier holder":  {Node{ID: "other"}, false},
		"not yet in sync": {Node{ID: "node-0", Tenure: 1, New: true}, false},
		"later holder":    {Node{ID: "other", Tenure: 2}, true},
		"later epoch":     {Node{ID: "other", CatalogEpoch: 1}, true},
	} {
		c := &cluster{t: t, size: 1, url: filepath.Join(t.TempDir(), "catalog"), silent: true}
		c.begin(1)
		n := c.nodes[0]
		c.must(n.ring.look(t.Context()))
		n.kill()
		tt.known.Name, tt.known.Address, tt.known.Size = "0", n.address, 1
		about, err := tt.known.description()
		c.must(err)
		c.claim(func(claimed *catalog.Catalog) error {
			return claimed.Reinstate(t.Context(), "replica/0", tt.known.ID, about, forGood, func(string, string) bool { return true })
		})
		if n.start(); n.ring.self.New != tt.wantNew || n.ring.self.Shard != 0 {
			t.Errorf("%s: the node has joined as %+v", name, n.ring.self)
		}
	}
}

// A node that starts before the database neither uses nor saves the catalog's earlier layout.
func TestLayoutIsRecoveredAfterAnOutage(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	_, first, second := newLostLayout(t, &down)
	down.Store(true)
	first.start()
	down.Store(false)
	first.until("recovering the layout", func() error {
		if got, err := first.read(); err == nil {
			t.Fatalf("a query returns %v while the tenant's shard is down", got)
		}
		if !first.catalog.Known() || first.ring.recalled.Load() {
			return errors.New("it has not joined")
		}
		return nil
	})
	second.start()
	first.until("answering", func() error {
		got, err := first.read()
		if err == nil && len(got) != 1 {
			t.Fatalf("a query returns %v", got)
		}
		return err
	})
}

// A rebuilt catalog cannot say whether a flush had the samples of a node that was away, so the node does not rely on it.
func TestFlushedSegmentsAreRecoveredAfterARebuild(t *testing.T) {
	t.Parallel()
	for _, outage := range []bool{false, true} {
		var down atomic.Bool
		c, _, second := newLostLayout(t, &down)
		c.claim(func(claimed *catalog.Catalog) error {
			_, err := claimed.Commit(t.Context(), catalog.Edit{Token: "flush", WAL: &catalog.WALPosition{Node: catalog.ShardLog(1), Segment: 100}})
			return err
		})
		down.Store(outage)
		second.start()
		down.Store(false)
		second.until("recovering its sample", func() error {
			if second.moved.Load() {
				second.kill()
				second.start()
			}
			got, err := second.read()
			if err == nil && got["x"] == nil {
				err = errors.New("it is missing")
			}
			return err
		})
	}
}

// The rebuild may have run on a node of another shard, which knows nothing of this shard's flushes.
func TestWALPositionIsRecovered(t *testing.T) {
	t.Parallel()
	for _, first := range []bool{true, false} {
		c := &cluster{t: t, size: 3, url: filepath.Join(t.TempDir(), "catalog"), silent: true}
		c.begin(3)
		c.connected()
		current, behind := c.nodes[0], c.nodes[2]
		c.must(behind.ring.look(t.Context()))
		behind.kill()
		current.until("flushing", func() error {
			return errors.Join(current.write("x", series.Sample{T: 1, V: 1}), storage.FlushNodes(t.Context(), current.ring.shard(0)))
		})
		c.must(current.ring.dropFlushed(t.Context()))
		want := current.catalog.Snapshot().ShardFlushed(0)
		if want == 0 {
			t.Fatal("nothing was flushed")
		}
		c.nodes[1].kill()
		current.kill()
		c.claim(func(old *catalog.Catalog) error { // A start that ends right after joining keeps what was saved.
			o := current.ring.opts
			o.Catalog, o.Registerer = old, prometheus.NewRegistry()
			return newRing(o).enter(t.Context())
		})
		c.url = filepath.Join(t.TempDir(), "catalog")
		c.claim(nil)
		if !first {
			behind.start()
			behind.kill()
			want = 0
		}
		current.start()
		if got := current.catalog.Snapshot().ShardFlushed(0); got != want {
			t.Errorf("first to start: %v; the shard is flushed up to segment %d, want %d", first, got, want)
		}
	}
}

// A layout is not recovered once new nodes may have written under the catalog's.
func TestLayoutIsNotRecoveredOverReplacements(t *testing.T) {
	t.Parallel()
	c, first, second := newLostLayout(t, new(atomic.Bool))
	first.id, first.dir = "replacement", t.TempDir()
	first.start()
	c.must(first.write("y", series.Sample{T: 1, V: 1}))
	second.start()
	if got, err := second.read(); err != nil || got["y"] == nil || second.settledLayout().Epoch != 0 {
		t.Errorf("a query returns %v, %v under the layout %+v", got, err, second.settledLayout())
	}
}

// A node returns to its shard even if that is not in use, and does not answer while the catalog's layout is earlier than its own.
func TestSavedShardAndLayoutAreKept(t *testing.T) {
	t.Parallel()
	c, first, second := newLostLayout(t, new(atomic.Bool))
	saved := notes{dir: second.dir, last: readMemo(second.dir)}
	c.must(saved.change(func(m *memo) { m.Layout = catalog.Shards{Count: 1}.Layout() }))
	second.start()
	if second.ring.self.Shard != 1 {
		t.Fatalf("a standby node has taken a slot in shard %d", second.ring.self.Shard)
	}
	first.start()
	later := catalog.Shards{Epoch: 9, Count: 2}.Layout()
	c.must(second.ring.notes.change(func(m *memo) { m.Layout = later }))
	c.must(second.ring.look(t.Context()))
	if got := readMemo(second.dir).Layout; got.Epoch != later.Epoch {
		t.Fatalf("the node has saved the earlier layout %+v", got)
	}
	if err := storage.FlushNodes(t.Context(), first.ring.shard(1)); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("a node with a later layout than the catalog's answered: %v", err)
	}
	if err := second.ring.Pin(t.Context(), "other", catalog.Placement{Count: 2}); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("it changed the catalog's layout: %v", err)
	}
}
