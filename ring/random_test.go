package ring

import (
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage"
	"herringbone/storage/series"
)

// cell is what may be answered for one series and time.
type cell struct {
	latest  float64 // The last acknowledged value; 0: none, or deleted.
	unknown []float64
	lost    bool // A delete of unknown outcome covers it.
}

func (c *cell) allows(v float64) bool {
	return v == c.latest || slices.Contains(c.unknown, v) || c.lost && v == 0
}

// history is random operations on a cluster, one after the other, and what may be answered.
type history struct {
	*cluster
	rnd   *rand.Rand
	cells map[string]map[int64]*cell
	cut   int // The node that is cut off; -1: none.
	value float64
	acked int
	reads int
	disks map[string][]string // Snapshots, by node ID.

	parted  [3]int // Nodes that were forgotten, have left, have lost their disks.
	changes int    // Of the layout.
	proved  int    // Answers of which storage said that they are the same as before.
}

var names = []string{"a", "b", "c"}

const times = 5

// TestRandomHistories: whatever is killed or cut off, every node that answers tells of each
// series and time the last value that was acknowledged, or one of unknown outcome.
func TestRandomHistories(t *testing.T) {
	simulate(t, func(t *testing.T) { randomHistory(t, 3, 1) })
}

// TestRandomHistoriesOfShards is the same while series change their shards.
func TestRandomHistoriesOfShards(t *testing.T) {
	t.Parallel()
	for _, size := range []int{2, 3} {
		t.Run(fmt.Sprint(size, " nodes a shard"), func(t *testing.T) {
			simulate(t, func(t *testing.T) { randomHistory(t, size, 2) })
		})
	}
}

func newHistory(c *cluster, rnd *rand.Rand) *history {
	h := &history{cluster: c, rnd: rnd, cells: map[string]map[int64]*cell{}, cut: -1, disks: map[string][]string{}}
	for _, name := range names {
		h.cells[name] = map[int64]*cell{}
		for at := range int64(times) {
			h.cells[name][at] = &cell{}
		}
	}
	return h
}

func randomHistory(t *testing.T, size, shards int) {
	rnd := seed.Rand(t)
	c := &cluster{t: t, size: size, url: sqlitePath(t), silent: true, tune: func(o *storage.Options) { o.FlushInterval = 2 * time.Second }}
	c.begin(size * shards)
	c.connected()
	h := newHistory(c, rnd)
	for i := range tier.Size(60, 200, 600) {
		h.step()
		if i%50 == 49 {
			h.settle()
		}
		if t.Failed() {
			t.Fatalf("at step %d", i)
		}
	}
	t.Logf("%d writes acknowledged, %d reads, %d of them proved to be as before, %d changes of places, %d nodes forgotten, %d left, %d without their disks",
		h.acked, h.reads, h.proved, h.changes, h.parted[0], h.parted[1], h.parted[2])
	if h.proved == 0 {
		t.Error("of no answer it was proved that it is as before")
	}
}

func (h *history) step() {
	n := h.nodes[h.rnd.IntN(len(h.nodes))]
	shards := len(h.nodes) / h.size
	if h.rnd.IntN(25) == 0 {
		h.part(n)
		return
	}
	if h.rnd.IntN(20) == 0 {
		h.revertDisk(n)
		return
	}
	switch dice := h.rnd.IntN(100); {
	case shards > 1 && dice < 8:
		h.spread(n)
	case dice < 55:
		h.write(n)
	case dice < 80:
		for range 1 + h.rnd.IntN(2) {
			h.answer(n)
		}
	case dice < 92:
		h.disturb(n, dice < 86)
	case dice < 96:
		if n.store != nil {
			_ = n.store.Follow(1 + h.generation(n)) // Others do so, too, and it is flushed.
		}
	default:
		h.remove(n)
	}
}

// spread gives series other places. It may fail while nodes are lost, and is then finished by
// others, or never begun.
func (h *history) spread(n *node) {
	if n.store == nil {
		return
	}
	ctx, cancel := context.WithTimeout(h.t.Context(), 3*time.Second)
	defer cancel()
	change := n.randomChange(h.rnd)
	if h.rnd.IntN(3) > 0 {
		if change(ctx) == nil {
			h.changes++
		}
		return
	}
	changed := make(chan struct{}) // Something happens meanwhile.
	go func() {
		defer close(changed)
		_ = change(ctx)
	}()
	time.Sleep(time.Duration(h.rnd.IntN(60)) * time.Millisecond)
	for _, other := range h.nodes {
		if other != n && h.rnd.IntN(2) == 0 {
			h.write(other)
		}
	}
	if other := h.nodes[h.rnd.IntN(len(h.nodes))]; other != n {
		h.disturb(other, h.rnd.IntN(2) == 0)
	}
	<-changed
}

// disturb kills a node or cuts it off. Mostly the one that was disturbed before comes back
// first, so that the others are a majority.
func (h *history) disturb(n *node, kill bool) {
	if h.rnd.IntN(8) > 0 {
		whole := h.cut < 0
		h.heal()
		for _, other := range h.nodes {
			if other.store == nil {
				other.start()
				whole = false
			}
		}
		if !whole {
			return
		}
	}
	switch {
	case !kill:
		h.heal()
		h.cut = n.number
		h.network.isolate(n.number, true)
	case n.store != nil:
		n.kill()
	}
}

// part makes a node lose its slot: it is forgotten (whether or not it is running), leaves, or loses its disk.
func (h *history) part(n *node) {
	switch h.rnd.IntN(4) {
	case 0, 1:
		by := h.nodes[h.rnd.IntN(len(h.nodes))]
		if by == n || by.store == nil {
			return
		}
		by.forget(n)
		if h.rnd.IntN(2) == 0 {
			by.announce()
		}
		h.parted[0]++
	case 2:
		if n.store == nil || n.ring.Leave(h.t.Context()) != nil {
			return
		}
		n.kill()
		h.parted[1]++
	default:
		h.whole()
		h.settled()
		n.kill()
		n.id, n.dir = fmt.Sprint(n.id, "'"), h.t.TempDir()
		n.start()
		h.settled() // Until then no other node may be lost.
		h.parted[2]++
	}
}

// whole heals the network, starts all stopped nodes and waits until they are connected.
func (h *history) whole() {
	h.t.Helper()
	h.heal()
	for _, n := range h.nodes {
		if n.store == nil {
			n.start()
		}
	}
	h.connected()
}

func (h *history) heal() {
	if h.cut >= 0 {
		h.network.isolate(h.cut, false)
	}
	h.cut = -1
}

func (h *history) generation(n *node) uint64 {
	g, err := n.store.Generation()
	if err != nil {
		h.t.Fatal(err)
	}
	return g
}

func (h *history) write(n *node) {
	if n.store == nil {
		return
	}
	name, at := names[h.rnd.IntN(len(names))], int64(h.rnd.IntN(times))
	v := 1 + h.rnd.Float64()
	if err := n.write(name, series.Sample{T: at, V: v}); err != nil {
		h.cells[name][at].unknown = append(h.cells[name][at].unknown, v)
		return
	}
	h.cells[name][at].latest = v
	h.cells[name][at].lost = false
	h.acked++
}

func (h *history) remove(n *node) {
	if n.store == nil {
		return
	}
	name, last := names[h.rnd.IntN(len(names))], int64(h.rnd.IntN(times))
	_, err := n.store.Delete(h.t.Context(), series.DefaultTenant, 0, last, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", name)})
	for at := range last + 1 {
		if err == nil {
			h.cells[name][at].latest = 0
		} else {
			h.cells[name][at].lost = true
		}
	}
}

// answer reads from a node. It may refuse while others are lost.
func (h *history) answer(n *node) {
	if n.store == nil {
		return
	}
	version, err := n.store.VersionOf(h.t.Context(), series.DefaultTenant)
	if err != nil {
		return
	}
	got, err := n.read()
	if err != nil {
		return
	}
	h.judge(n, got)
	if k := n.kept; k.store == n.store && k.unchanged(h.t.Context()) {
		h.proved++
		if !reflect.DeepEqual(got, k.answer) {
			h.t.Errorf("node %d answers %v, and before %v, but nothing is said to have changed", n.number, got, k.answer)
		}
	}
	n.kept = kept{n.store, version, got}
}

func (k kept) unchanged(ctx context.Context) bool {
	_, changed, err := k.store.ChangedSince(ctx, series.DefaultTenant, k.version, series.Query{MaxT: times})
	return err == nil && len(changed[0]) == 0
}

// kept is what a node answered, as of a version.
type kept struct {
	store   *storage.Store
	version series.Version
	answer  map[string]map[int64]float64
}

func (h *history) judge(n *node, got map[string]map[int64]float64) {
	h.reads++
	for name, cells := range h.cells {
		for at, c := range cells {
			if v := got[name][at]; !c.allows(v) {
				h.t.Errorf("node %d answers %v for %s at %d, not %+v", n.number, v, name, at, *c)
			}
		}
	}
}

// settle lets all nodes meet. They agree then, and nothing is unknown after a flush.
func (h *history) settle() {
	h.t.Helper()
	h.whole()
	for _, n := range h.nodes {
		n.until("flushed", func() error {
			h.startMoved() // A node can learn that it was forgotten after it has connected.
			if err := n.store.Freeze(); err != nil {
				return err
			}
			return n.store.Flush(h.t.Context())
		})
		n.recovered()
	}
	read := func(n *node) (got map[string]map[int64]float64) {
		n.until("answering", func() (err error) { // Some nodes may have only just acquired their slots.
			h.startMoved()
			got, err = n.read()
			return err
		})
		return got
	}
	first := read(h.nodes[0])
	h.judge(h.nodes[0], first)
	for _, n := range h.nodes[1:] {
		if got := read(n); !reflect.DeepEqual(got, first) {
			h.t.Errorf("node %d answers %v, not %v", n.number, got, first)
		}
	}
	for name, cells := range h.cells {
		for at := range cells {
			cells[at] = &cell{latest: first[name][at]}
		}
	}
	if h.t.Failed() {
		h.t.Log(fmt.Sprint("generations ", h.generation(h.nodes[0])))
	}
}
