package ring

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage"
	"herringbone/storage/series"
)

// TestOutages writes to all nodes of a cluster while the catalog is intermittently unavailable, even in the middle of a
// commit, messages are delayed or lost, and nodes are killed, partitioned and restarted. Every node must return every
// acknowledged sample.
func TestOutages(t *testing.T) {
	t.Parallel()
	total := tier.Size(2, 10, 40)
	for i := 0; i*outagesOfACluster < total; i++ {
		t.Run(fmt.Sprint("cluster ", i), func(t *testing.T) {
			simulate(t, func(t *testing.T) { playOutages(t, min(total-i*outagesOfACluster, outagesOfACluster)) })
		})
	}
}

const outagesOfACluster = 20

// playOutages plays n schedules on a new cluster.
func playOutages(t *testing.T, n int) {
	o := &outages{rnd: seed.Rand(t), acked: map[string]map[int64]bool{}, users: make([]sync.WaitGroup, 3)}
	o.cluster = &cluster{t: t, size: 3, url: sqlitePath(t), silent: true, away: o.answer, tune: func(o *storage.Options) {
		o.FlushInterval, o.GenerationBytes, o.GenerationBytesPerSeries = time.Second, 1<<16, 0
	}}
	o.begin(o.size)
	o.connected()
	for i := range n {
		o.play(i)
		if t.Failed() {
			t.Fatalf("in schedule %d", i)
		}
	}
	t.Logf("%d schedules: %d writes acknowledged, %d outages, %d nodes killed, %d cut off", n, o.count, o.outages, o.killed, o.isolated)
}

type outages struct {
	*cluster
	rnd *rand.Rand

	users []sync.WaitGroup // By node: clients that are writing to it.

	mu    sync.Mutex // Guards what follows.
	down  [3]bool    // By node: it is killed, or about to be.
	until time.Time  // When the catalog is back.
	after int        // The number of catalog calls left before the outage starts.
	acked map[string]map[int64]bool
	next  int64 // Time of the next sample.

	count, outages, killed, isolated int
}

// answer implements catalog.Options.Away.
func (o *outages) answer() error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.after--; o.after < 0 && time.Now().Before(o.until) {
		return errors.New("outage")
	}
	return nil
}

// stopCatalog makes the catalog unavailable for the given time. The outage starts after a few more calls, possibly in
// the middle of a commit.
func (o *outages) stopCatalog(most time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.until, o.after = time.Now().Add(most), o.rnd.IntN(10)
}

func (o *outages) play(number int) {
	stop := make(chan struct{})
	rnd, one := rand.New(rand.NewPCG(o.rnd.Uint64(), 7)), 10+o.rnd.IntN(300)
	o.network.decide(func(int, int) fate { // The network calls it once at a time.
		if rnd.IntN(one) > 0 {
			return fate{}
		}
		return fate{lost: rnd.IntN(3) == 0, final: rnd.IntN(3) == 0, late: time.Duration(rnd.IntN(6000)) * time.Millisecond}
	})
	var clients sync.WaitGroup
	for _, n := range o.nodes {
		rnd := rand.New(rand.NewPCG(o.rnd.Uint64(), 6))
		clients.Go(func() { o.client(n, fmt.Sprint(number, "/", n.number), stop, rnd) })
	}
	for range 1 + o.rnd.IntN(5) {
		o.trouble()
		time.Sleep(time.Duration(o.rnd.IntN(3000)) * time.Millisecond)
	}
	o.stopCatalog(0)
	close(stop)
	clients.Wait()
	o.network.decide(nil)
	o.connected()
	for _, n := range o.nodes {
		var got map[string]map[int64]float64
		n.until("answering", func() (err error) { got, err = n.read(); return err })
		for name, samples := range o.acked {
			lost := 0
			for at := range samples {
				if _, there := got[name][at]; !there {
					lost++
				}
			}
			if lost > 0 {
				o.t.Errorf("node %d lacks %d of %d samples of series %s", n.number, lost, len(samples), name)
			}
		}
	}
}

// client writes to a node whenever that node is running.
func (o *outages) client(n *node, name string, stop chan struct{}, rnd *rand.Rand) {
	for {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(rnd.IntN(100)) * time.Millisecond):
		}
		o.mu.Lock()
		o.next++
		at, down := o.next, o.down[n.number]
		if !down {
			o.users[n.number].Add(1)
		}
		o.mu.Unlock()
		if down {
			continue
		}
		if rnd.IntN(10) == 0 { // It fetches what the node lacks.
			_, _ = n.read()
		}
		err := n.writeWithin(time.Duration(1+rnd.IntN(5000))*time.Millisecond, name, series.Sample{T: at, V: 1})
		o.users[n.number].Done()
		if err != nil {
			continue
		}
		o.mu.Lock()
		if o.acked[name] == nil {
			o.acked[name] = map[int64]bool{}
		}
		o.acked[name][at] = true
		o.count++
		o.mu.Unlock()
	}
}

// take stops clients from starting writes to a node, or lets them resume.
func (o *outages) take(n *node, down bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.down[n.number] = down
}

func (o *outages) trouble() {
	n := o.nodes[o.rnd.IntN(len(o.nodes))]
	switch dice := o.rnd.IntN(10); {
	case dice < 4:
		o.outages++
		o.stopCatalog(time.Duration(o.rnd.IntN(20_000)) * time.Millisecond)
	case dice < 8:
		o.killed++
		o.network.isolate(n.number, true) // So that nothing which is written now is acknowledged.
		o.take(n, true)
		o.users[n.number].Wait()
		n.kill()
		time.Sleep(time.Duration(o.rnd.IntN(2000)) * time.Millisecond)
		n.start()
		o.take(n, false)
	default:
		o.isolated++
		o.network.isolate(n.number, true)
		time.Sleep(time.Duration(o.rnd.IntN(6000)) * time.Millisecond)
		o.network.isolate(n.number, false)
	}
}
