package ring

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/integrationtest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage"
	"herringbone/storage/series"
	"herringbone/storage/storagetest"
)

// TestSchedules: several clients write, read and delete one sample on all nodes at the same time,
// while messages are late or lost at random and nodes are killed or cut off. Each answer is one
// that a single node could have given.
func TestSchedules(t *testing.T) {
	t.Parallel()
	each := (tier.Size(20, 200, 2000) + 3) / 4 // For each catalog and number of shards.
	for shards := 1; shards <= 2; shards++ {
		for i := 0; i*schedulesOfACluster < each; i++ {
			name, n := fmt.Sprintf("%d shards, cluster %d", shards, i), min(each-i*schedulesOfACluster, schedulesOfACluster)
			t.Run("SQLite, "+name, func(t *testing.T) {
				simulate(t, func(t *testing.T) { playSchedules(t, sqlitePath(t), shards, n) })
			})
			t.Run("PostgreSQL, "+name, func(t *testing.T) {
				integrationtest.Needs(t, "PostgreSQL")
				t.Parallel()
				if inChild(t) {
					url := storagetest.Database(t) // The server starts in real time.
					inBubble(t, func(t *testing.T) { playSchedules(t, url, shards, n) })
				}
			})
		}
	}
}

// playSchedules plays n schedules on a new cluster.
func playSchedules(t *testing.T, url string, shards, n int) {
	rnd := seed.Rand(t)
	c := &cluster{t: t, size: 4 - shards, url: url, silent: true, tune: func(o *storage.Options) { o.FlushInterval = time.Hour }}
	c.begin(c.size * shards)
	c.connected()
	p := &player{cluster: c, rnd: rnd}
	for i := range n {
		p.play(int64(i))
		if i%schedulesOfAFlush == schedulesOfAFlush-1 || i == n-1 {
			p.agree(int64(i))
		}
		if t.Failed() {
			t.Fatalf("in schedule %d", i)
		}
	}
	t.Logf("%d schedules: %d of %d writes and deletes acknowledged, %d of %d reads answered, %d messages disturbed, %d nodes killed, %d cut off, %d of them silently, %d forgotten, %d layout changes, %d of them interrupted",
		n, p.acked, p.changes, p.answered, p.reads, p.disturbed, p.killed, p.isolated+p.silenced, p.silenced, p.forgotten, p.spread, p.interrupted)
	t.Logf("%d schedules with slow streams, %d with held forwards, %d in which the cluster continued without a quorum", p.slowed, p.held, p.forked)
	if p.acked*2 < p.changes || p.answered*2 < p.reads {
		t.Error("less than half was answered")
	}
}

const (
	// schedulesOfACluster have its catalog and files for themselves: these grow.
	schedulesOfACluster = 500
	// schedulesOfAFlush end with one, after which all nodes have to agree.
	schedulesOfAFlush = 50
)

// player plays schedules, one after the other.
type player struct {
	*cluster
	rnd *rand.Rand

	// Of the current schedule.
	patience  time.Duration // How long a client waits for a write.
	recovered bool          // Samples were recovered from an old WAL, which does not replace existing values.
	lagging   bool          // Streams are slow, so a write can time out while its frames are still under way.

	mu    sync.Mutex // Guards what follows while clients run.
	now   int        // Counts the begins and ends of calls.
	calls []*clientCall

	acked, changes, answered, reads, disturbed, killed, isolated, silenced, forgotten, spread int
	slowed, held, forked, interrupted                                                         int
}

// clientCall is one of a client. Its value is what it wrote, 0 for a delete, or what it read.
type clientCall struct {
	kind       callKind
	node       int
	value      float64
	begin, end int
	ok         bool
	unfenced   bool // It failed, and the node reported that it may still be applied.
}

type callKind string

const (
	write  callKind = "write"
	read   callKind = "read"
	remove callKind = "delete"
)

// play lets clients call nodes about the sample at one time, and then looks what they were told.
func (p *player) play(at int64) {
	p.now, p.calls, p.patience, p.recovered, p.lagging = 0, nil, 10*time.Second, false, false
	trouble := p.trouble
	switch dice := p.rnd.IntN(100); {
	case dice < 25 && p.size > 2:
		trouble = p.slowStreams(at)
	case dice < 28 && p.size > 2:
		trouble = p.loseQuorum()
	case dice < 15:
		trouble = p.holdForwards()
	default:
		p.disturb()
	}
	var clients sync.WaitGroup
	for client := range 2 + p.rnd.IntN(3) {
		rnd := rand.New(rand.NewPCG(p.rnd.Uint64(), 3))
		clients.Go(func() { p.client(rnd, client, at) })
	}
	end := trouble()
	clients.Wait()
	end()
	p.network.decide(nil)
	p.connected()
	for _, n := range p.nodes {
		p.read(n, at)
	}
	p.judge(at)
}

// disturb chooses what becomes of the messages between nodes.
func (p *player) disturb() {
	if p.rnd.IntN(3) == 0 {
		return
	}
	rnd, one := rand.New(rand.NewPCG(p.rnd.Uint64(), 4)), 3+p.rnd.IntN(40)
	p.network.decide(func(int, int) fate { // The network calls it once at a time.
		if rnd.IntN(one) > 0 {
			return fate{}
		}
		p.disturbed++
		switch rnd.IntN(4) {
		case 0:
			return fate{lost: true}
		case 1:
			return fate{final: true}
		case 2:
			return fate{final: true, late: time.Duration(rnd.IntN(2000)) * time.Millisecond}
		}
		return fate{late: time.Duration(rnd.IntN(2000)) * time.Millisecond}
	})
}

// trouble kills a node, cuts it off or gives series other places, often not. The function that it returns ends that.
func (p *player) trouble() (end func()) {
	n, after, most := p.nodes[p.rnd.IntN(len(p.nodes))], p.soon(), time.Duration(p.rnd.IntN(4000))*time.Millisecond
	switch dice := p.rnd.IntN(100); {
	case dice < 10:
		p.isolated++
		healed := make(chan struct{})
		go func() {
			defer close(healed)
			time.Sleep(after)
			p.network.isolate(n.number, true)
			time.Sleep(most)
			p.network.isolate(n.number, false)
		}()
		return func() { <-healed }
	case dice < 20: // It accepts writes, and fails them only after several seconds.
		p.silenced++
		p.network.silence(n.number, true)
		healed := time.AfterFunc(2*most, func() { p.network.silence(n.number, false) })
		return func() {
			healed.Stop()
			p.network.silence(n.number, false)
		}
	case dice < 23:
		p.killed++
		return func() {
			n.kill()
			n.start()
		}
	case dice < 28:
		p.forgotten++
		by, forgotten := p.nodes[(n.number+1)%len(p.nodes)], make(chan struct{})
		go func() {
			defer close(forgotten)
			time.Sleep(after)
			by.forget(n)
			if most < time.Second {
				by.announce()
			}
		}()
		return func() { <-forgotten }
	case dice < 48 && len(p.nodes) > p.size:
		p.spread++
		change, step, died := n.randomChange(p.rnd), "none", make(chan bool)
		if p.rnd.IntN(2) == 0 {
			step = changeSteps[p.rnd.IntN(len(changeSteps))]
		}
		go func() {
			time.Sleep(after)
			died <- n.dieAt(step, change) // It may fail, and is finished later.
		}()
		return func() {
			if <-died {
				p.interrupted++
				n.kill()
				n.start()
			}
			p.network.decide(nil)
			if l := n.ring.shardMap(); len(cmp.Or(l.Next, &l.Assignment).Removing) > 0 {
				n.settledLayout() // The nodes that leave must be restarted before the next schedule.
			}
		}
	}
	return func() {}
}

// soon is a pause after which calls of others may be under way.
func (p *player) soon() time.Duration { return soon(p.rnd) }

func soon(rnd *rand.Rand) time.Duration {
	if rnd.IntN(2) == 0 {
		return 0
	}
	return time.Duration(rnd.IntN(1000)) * time.Microsecond
}

func (p *player) client(rnd *rand.Rand, number int, at int64) {
	for i := range 1 + rnd.IntN(3) {
		time.Sleep(soon(rnd))
		n := p.nodes[rnd.IntN(len(p.nodes))]
		switch dice := rnd.IntN(100); {
		case dice < 55:
			v := float64(10 + number*10 - i) // Decreasing, because the greater value wins a conflict that goes unnoticed.
			p.change(&clientCall{kind: write, node: n.number, value: v}, func() error { return n.writeWithin(p.patience, p.name(at), series.Sample{T: at, V: v}) })
		case dice < 96:
			p.read(n, at)
		case dice < 98:
			p.change(&clientCall{kind: remove, node: n.number}, func() error {
				_, err := n.store.Delete(n.t.Context(), series.DefaultTenant, at, at, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", p.name(at))})
				return err
			})
		default:
			if g, err := n.store.Generation(); err == nil {
				_ = n.store.Follow(g + 1)
			}
		}
	}
}

// name is that of the series of a schedule. Some of them have their place in each shard.
func (p *player) name(at int64) string { return fmt.Sprint(at % several) }

func (p *player) begin(c *clientCall) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now++
	c.begin = p.now
	p.calls = append(p.calls, c)
}

func (p *player) end(c *clientCall, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.now++
	c.end, c.ok, c.unfenced = p.now, err == nil, errors.Is(err, errUnfenced)
}

func (p *player) change(c *clientCall, do func() error) {
	p.begin(c)
	p.end(c, do())
}

func (p *player) read(n *node, at int64) {
	c := &clientCall{kind: read, node: n.number}
	p.begin(c)
	got, err := n.readSpan(at, at)
	c.value = got[p.name(at)][at]
	p.end(c, err)
}

// judge compares the answers with the changes.
func (p *player) judge(at int64) {
	for _, c := range p.calls {
		if c.kind != read {
			p.changes++
			if c.ok {
				p.acked++
			}
			continue
		}
		p.reads++
		if !c.ok {
			continue
		}
		p.answered++
		if !p.allowed(c) {
			p.t.Errorf("node %d answers %v for %d", c.node, c.value, at)
			for _, other := range p.calls {
				p.t.Logf("%+v", *other)
			}
			return
		}
	}
}

// allowed reports whether the value that was read is that of a change which had begun, and which no other had replaced
// before the read began. A rejected write may be visible, but not once a later one has been acknowledged. Only these
// may take effect later: a delete, a forwarded write that could not be fenced, and a write that timed out on slow
// streams.
func (p *player) allowed(r *clientCall) bool {
	late := func(c *clientCall) bool { return !c.ok && (c.kind == remove || c.unfenced || p.lagging) }
	replaced := func(end int, byWrite bool) bool {
		for _, c := range p.calls {
			if (c.kind == remove || c.kind == write && byWrite) && c.ok && end < c.begin && c.end < r.begin {
				return true
			}
		}
		return false
	}
	if r.value == 0 && !replaced(0, true) {
		return true
	}
	for _, c := range p.calls {
		if c.kind != read && c.value == r.value && c.begin < r.end && (late(c) || !replaced(c.end, c.kind == remove || !p.recovered)) {
			return true
		}
	}
	return false
}

// agree lets everything become files. Then all nodes answer alike.
func (p *player) agree(last int64) {
	p.t.Helper()
	for _, n := range p.nodes {
		n.until("flushed", func() error { return n.store.Flush(p.t.Context()) })
	}
	var first map[string]map[int64]float64
	for _, n := range p.nodes {
		var got map[string]map[int64]float64
		n.until("answering", func() (err error) { // All nodes of another shard may just have been forgotten.
			got, err = n.readSpan(last-schedulesOfAFlush+1, last)
			return err
		})
		if first == nil {
			first = got
		}
		if !reflect.DeepEqual(got, first) {
			p.t.Error(fmt.Sprintf("node %d answers %v, not %v", n.number, got, first))
		}
	}
}
