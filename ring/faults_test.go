package ring

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"sync"
	"time"

	"herringbone/storage/wal"
)

// These are the faults of TestSchedules that last for a whole schedule. Each is set up before the
// clients start and replaces player.trouble, whose signature it returns.
type fault func() (end func())

func endsWith(end func()) fault { return func() func() { return end } }

// slowStreams delays some replication streams by up to 2 s while other calls are prompt. All nodes serve
// reads during that time, which fetch frames before their streams deliver them.
func (p *player) slowStreams(at int64) fault {
	const longest = 2 * time.Second
	p.slowed++
	p.lagging = true
	lag := map[[2]int]time.Duration{}
	for from := range p.nodes {
		for to := range p.nodes {
			if p.rnd.IntN(4) > 0 {
				lag[[2]int{from, to}] = longest - time.Duration(p.rnd.IntN(1000))*time.Millisecond
			}
		}
	}
	rnd := rand.New(rand.NewPCG(p.rnd.Uint64(), 9))
	p.network.delay(func(from, to int, call string) time.Duration {
		if call != "stream" {
			return soon(rnd) // Varies which replica responds first.
		}
		return lag[[2]int{from, to}]
	})
	var readers sync.WaitGroup
	for _, n := range p.nodes {
		readers.Go(func() {
			for range 4 {
				time.Sleep(repairAfter / 10)
				p.read(n, at)
			}
		})
	}
	return endsWith(func() {
		readers.Wait()
		p.network.delay(nil)
		time.Sleep(longest)
	})
}

// holdForwards delays some batches on their way to another shard, often for longer than clients wait.
func (p *player) holdForwards() fault {
	const longest = 8 * time.Second
	p.held++
	p.patience = time.Duration(500+p.rnd.IntN(6000)) * time.Millisecond
	rnd := rand.New(rand.NewPCG(p.rnd.Uint64(), 8))
	p.network.delay(func(_, _ int, call string) time.Duration {
		if call != "forward" && call != "claim" || rnd.IntN(3) > 0 {
			return 0
		}
		return time.Duration(rnd.Int64N(int64(longest)))
	})
	return endsWith(func() {
		p.network.delay(nil)
		time.Sleep(longest)
	})
}

// loseQuorum lets two nodes acknowledge the clients' writes without the third. Then one of the two
// loses its disk and the other is forgotten by mistake, and returns after the cluster has continued.
func (p *player) loseQuorum() fault {
	p.forked++
	p.recovered = true
	order := p.rnd.Perm(3)
	survivor, forgotten, wiped := p.nodes[order[0]], p.nodes[order[1]], p.nodes[order[2]]
	running, flushes := p.rnd.IntN(2) == 0, p.rnd.IntN(12)
	p.network.isolate(survivor.number, true)
	return endsWith(func() {
		time.Sleep(time.Second) // The nodes learn of the clients' deletes.
		p.continueWithout(survivor, forgotten, wiped, running, flushes)
		p.readmit(forgotten)
	})
}

// continueWithout leaves the survivor and an empty replacement for wiped as the whole shard. The forgotten node is
// killed, or keeps running, cut off and unaware that it has lost its slot.
func (c *cluster) continueWithout(survivor, forgotten, wiped *node, running bool, flushes int) {
	c.t.Helper()
	before := forgotten.ring.members.Load().all
	forgotten.knows.Store(&before)
	c.network.decide(func(int, int) fate { return fate{lost: true} }) // Nothing can be flushed from here on.
	wiped.kill()
	if !running {
		forgotten.kill()
	}
	c.network.isolate(forgotten.number, true)
	survivor.forget(forgotten)
	wiped.id, wiped.dir = wiped.id+"'", c.t.TempDir()
	c.network.decide(nil)
	c.network.isolate(survivor.number, false)
	wiped.start()
	wiped.ready()
	survivor.ready()
	for range flushes {
		survivor.until("flushed", func() error {
			in := survivor.store
			g, err := in.Generation()
			if err == nil {
				err = in.Follow(g + 1)
			}
			if err == nil {
				err = in.Flush(c.t.Context())
			}
			return err
		})
	}
	if running { // As its flush interval would. It must fail or do no harm.
		_ = forgotten.store.Freeze()
		_ = forgotten.store.FlushFrozen(c.t.Context())
	}
}

// readmit lets a forgotten node return, and waits until it has recovered its old WAL.
func (c *cluster) readmit(n *node) {
	c.t.Helper()
	n.knows.Store(nil)
	c.network.isolate(n.number, false)
	if n.store == nil {
		n.start()
	}
	c.connected()
	c.settled()
	n.until("done with its old WAL", func() error {
		left, err := filepath.Glob(filepath.Join(n.dir, "*-earlier-*"))
		for _, dir := range left {
			if kept, _ := filepath.Glob(filepath.Join(dir, "*.kept")); len(kept) == 0 {
				return fmt.Errorf("%s is left", dir)
			}
			if segments, err := wal.List(quick, dir); err != nil || len(segments) > 0 {
				return fmt.Errorf("%s has segments %v, %w", dir, segments, err)
			}
		}
		return err
	})
}
