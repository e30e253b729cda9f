package ring

import (
	"errors"
	"path/filepath"
	"testing"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// A node does not respond while the catalog's layout is earlier than its own.
func TestSavedLayoutIsKept(t *testing.T) {
	t.Parallel()
	c := &cluster{t: t, size: 1, url: filepath.Join(t.TempDir(), "catalog"), silent: true}
	c.begin(2)
	first, second := c.nodes[0], c.nodes[1]
	c.must(first.ring.SetShardCount(t.Context(), 2))
	later := manifest.Shards{Epoch: 9, Count: 2}.Layout()
	c.must(second.ring.notes.change(func(m *memo) { m.Layout = later }))
	c.must(second.ring.look(t.Context()))
	if got := readMemo(second.dir).Layout; got.Epoch != later.Epoch {
		t.Fatalf("the node has saved the earlier layout %+v", got)
	}
	if err := shardrpc.FlushAll().Send(t.Context(), first.ring.shard(1)); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("a node with a later layout than the catalog's answered: %v", err)
	}
	if err := second.ring.Pin(t.Context(), "other", manifest.Placement{Count: 2}); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("it changed the catalog's layout: %v", err)
	}
}
