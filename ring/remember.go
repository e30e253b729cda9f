package ring

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"herringbone/internal/fsys"
	"herringbone/storage/manifest"
)

// A replica can start while the catalog is unavailable if its data directory has the last slot holders and shard layout
// that it knew. It then behaves as if it had kept running since, and accepts writes. This is safe because every change
// is saved there before anything depends on it: a node that has joined counts towards a quorum only once all other
// replicas know of it.

// memo is the part of the catalog that a replica saves in its data directory.
type memo struct {
	Nodes  []Node           `json:"nodes"`
	Layout *manifest.Layout `json:"layout,omitempty"`
}

// memoName is the name of the memo's file in the data directory.
const memoName = "cluster-nodes.json"

// notes saves the memo to disk whenever it changes.
type notes struct {
	dir    string
	layout atomic.Pointer[manifest.Layout] // last.Layout, for readers that must not wait for the disk.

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
	text, err := json.Marshal(next)
	if err == nil {
		err = fsys.Replace(filepath.Join(n.dir, memoName), text)
	}
	if err != nil {
		return fmt.Errorf("save cluster membership to disk: %w", err)
	}
	n.last = next
	n.layout.Store(next.Layout)
	return nil
}

// readMemo returns the memo in a data directory, or the zero value if there is no usable one.
func readMemo(dir string) memo {
	var m struct {
		memo
		Shards manifest.Shards `json:"shards"` // Version 0.3.0 saved this instead of Layout.
	}
	text, err := os.ReadFile(filepath.Join(dir, memoName))
	if err != nil || json.Unmarshal(text, &m) != nil || m.Layout == nil && m.Shards.Count == 0 {
		return memo{}
	}
	if m.Layout == nil {
		m.Layout = m.Shards.Layout()
	}
	if len(m.Layout.Shards) == 0 {
		return memo{}
	}
	return m.memo
}

// rememberInSync saves that this node counts towards a quorum, once the catalog says so. It must not be left to the next
// membership refresh: an outage can begin before that, and the node could then not restart until it ends.
func (r *Ring) rememberInSync() error {
	return r.notes.change(func(m *memo) {
		if at := slices.IndexFunc(m.Nodes, func(n Node) bool { return n.ID == r.self.ID }); at >= 0 {
			m.Nodes = slices.Clone(m.Nodes)
			m.Nodes[at].New = false
		}
	})
}

// recall initializes this node from its saved memo. It returns false unless the memo lists this node as a slot holder
// that counts towards a quorum.
func (r *Ring) recall() bool {
	m := readMemo(r.opts.Dir)
	at := slices.IndexFunc(m.Nodes, func(n Node) bool { return n.ID == r.self.ID && n.Size == r.self.Size && !n.New })
	if at < 0 {
		return false
	}
	r.self.Shard, r.notes.last = m.Nodes[at].Shard, m
	r.notes.layout.Store(m.Layout)
	r.recalled.Store(true)
	r.adopt(m.Nodes, time.Time{})
	return true
}
