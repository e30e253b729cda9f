package ring

import (
	"errors"
	"path/filepath"
	"sync/atomic"
	"testing"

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
			return nil
		})
		n.kill()
	}
	c.url = filepath.Join(t.TempDir(), "catalog")
	rebuilt, err := catalog.OpenSQLite(t.Context(), c.url, catalog.DefaultOptions(), nil)
	c.must(err)
	c.must(errors.Join(rebuilt.StartEpoch(t.Context()), rebuilt.Close()))
	return c, first, second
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
	second.until("keeping a later layout", func() error { // A save that is in progress can overtake this one.
		c.must(second.ring.notes.change(func(m *memo) { m.Layout = later }))
		if second.ring.look(t.Context()) != nil || readMemo(second.dir).Layout.Epoch != later.Epoch {
			return errors.New("it has saved an earlier one")
		}
		return nil
	})
	if err := storage.FlushNodes(t.Context(), first.ring.shard(1)); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("a node with a later layout than the catalog's answered: %v", err)
	}
}
