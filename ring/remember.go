package ring

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/fsys"
)

// A node can start while the catalog is away if its data directory says who had a place, and where series
// belonged, when the node last knew. It is then as one that has run on since, and takes writes. That holds
// because what is new is written there before anything depends on it: others count on a node that came only
// when all know of it.

// memo is what a node remembers of the catalog.
type memo struct {
	Nodes  []Node          `json:"nodes"`
	Layout *catalog.Layout `json:"layout,omitempty"`
	// Shards is what version 0.3.0 has instead of Layout. It is zero if that version would misread the layout.
	Shards catalog.Shards `json:"shards"`
}

// memoName is its file in the data directory.
const memoName = "cluster-nodes.json"

// notes writes a memo when it changes.
type notes struct {
	dir string

	mu   sync.Mutex // Guards last, and is held while it is written.
	last memo
}

// change returns when the change is durable.
func (n *notes) change(do func(*memo)) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	next := n.last
	do(&next)
	if slices.Equal(next.Nodes, n.last.Nodes) && next.Layout == n.last.Layout {
		return nil
	}
	next.Shards = catalog.Shards{}
	if l := next.Layout; l != nil && l.Legacy() && (l.Next == nil || l.Next.Legacy()) {
		next.Shards = l.Summary()
	}
	text, err := json.Marshal(next)
	if err == nil {
		err = fsys.Replace(filepath.Join(n.dir, memoName), text)
	}
	if err != nil {
		return fmt.Errorf("save cluster membership to disk: %w", err)
	}
	n.last = next
	return nil
}

// readMemo returns the memo in a data directory, or the zero value if there is no usable one.
func readMemo(dir string) (m memo) {
	text, err := os.ReadFile(filepath.Join(dir, memoName))
	if err != nil || json.Unmarshal(text, &m) != nil || m.Layout == nil && m.Shards.Count == 0 {
		return memo{}
	}
	if m.Layout == nil {
		m.Layout = m.Shards.Layout()
	}
	return m
}

// shardOf returns the shard of the node with the given ID, or storage.NoShard.
func (m *memo) shardOf(id string) int {
	if at := slices.IndexFunc(m.Nodes, func(n Node) bool { return n.ID == id }); at >= 0 {
		return m.Nodes[at].Shard
	}
	return storage.NoShard
}

// recoverLayout gives a rebuilt or claimed catalog the layout in m, if the catalog's own is older. Unflushed samples
// are where the lost layout put them, and the older one would hide them from queries and deletes.
//
// Before a tenant moves, a majority of each of its shards saves the change in its memo. Those shards therefore cannot
// serve the tenant under the older layout, unless most of their nodes were replaced. In that case, the older layout
// may have been used again, and it stays.
func (r *Ring) recoverLayout(ctx context.Context, m *memo) error {
	current := r.shardMap()
	if m.Layout == nil || m.Layout.Summary().Segment() <= current.Summary().Segment() {
		return nil
	}
	nodes, err := readNodes(ctx, r.opts.Catalog)
	if err != nil {
		return err
	}
	replaced := map[int]int{}
	for _, n := range nodes {
		if m.shardOf(n.ID) == storage.NoShard {
			replaced[n.Shard]++
		}
	}
	if slices.ContainsFunc(current.InUse(), func(shard int) bool { return replaced[shard] > r.self.Size/2 }) {
		r.log.Warn("this node remembers a later shard layout than the catalog's, but cannot recover it because most replicas of a shard were replaced; check `herringbone cluster status`",
			"epoch", m.Layout.Epoch, "catalog_epoch", current.Epoch)
		return nil
	}
	recovered, err := r.opts.Catalog.RecoverLayout(ctx, m.Layout)
	if recovered {
		r.log.Info("recovered the shard layout from the data directory", "epoch", m.Layout.Epoch, "catalog_epoch", current.Epoch)
	}
	return err
}

// recall lets this node begin with what it remembers. It returns false if that has no place for it which counts.
func (r *Ring) recall() bool {
	m := readMemo(r.opts.Dir)
	at := slices.IndexFunc(m.Nodes, func(n Node) bool { return n.ID == r.self.ID && n.Size == r.self.Size && !n.New })
	if at < 0 {
		return false
	}
	r.self.Shard, r.recalledMap, r.notes.last = m.Nodes[at].Shard, m.Layout, m
	r.recalled.Store(true)
	r.adopt(m.Nodes, time.Time{})
	return true
}
