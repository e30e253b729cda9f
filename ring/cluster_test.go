package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/internal/fsys/fsystest"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// quick is for tests in which no power is lost.
var quick = fsystest.Unsynced(fsys.OS)

// cluster is some nodes over one catalog and one bucket.
type cluster struct {
	t       *testing.T
	url     string // PostgreSQL's, or the path of an SQLite database that the nodes share.
	objects bucket.Bucket
	network *network
	nodes   []*node
	size    int  // Nodes of a shard.
	silent  bool // Nothing announces commits to the nodes: they ask.
	zoned   bool // Each shard has a replica in each zone.
	tune    func(*storage.Options)
	away    func() error // See catalog.Options.

	catalogLog  *faultyLog                                    // nil: the catalog has no log.
	openCatalog func(*node, catalog.Options) *catalog.Catalog // nil: openShared.

	addAfter time.Duration // See Options.AddShardsAfter.
}

// node is one of them; store is nil while it is stopped.
type node struct {
	*cluster
	number  int
	id      string
	dir     string
	address string
	knows   atomic.Pointer[[]Node] // If set, the slot holders that the node sees, regardless of changes.
	moved   atomic.Bool            // It has to restart to rejoin the cluster.
	catalog *catalog.Catalog
	store   *storage.Store
	router  *router // What takes writes.
	ring    *Ring
	stop    func()
	kept    kept
	asked   atomic.Pointer[func()]            // Called before another shard's question is answered.
	alone   bool                              // From its next start on, it hears of commits only when it asks, and flushes nothing by itself.
	logged  atomic.Pointer[func(line string)] // Called with each line of its server log.
	missed  atomic.Pointer[manifest.Layout]   // The last shard layout that it learned of.
	log     seriestest.Log
}

// newCluster starts one shard on SQLite.
func newCluster(t *testing.T, size int) *cluster {
	t.Helper()
	return newShards(t, size, 1)
}

// newShards starts the given number of shards with size replicas each, on SQLite. Only the first shard is active.
func newShards(t *testing.T, size, shards int) *cluster {
	t.Helper()
	return newShardsAt(t, sqlitePath(t), size, shards)
}

// newShardsAt is newShards on a given catalog.
func newShardsAt(t *testing.T, url string, size, shards int) *cluster {
	t.Helper()
	c := &cluster{t: t, size: size, url: url, silent: isSQLite(url)}
	c.begin(size * shards)
	// These nodes have no gossip. One that read the membership while a later shard was starting would
	// know only some of that shard's replicas for several seconds.
	for _, n := range c.nodes[:size*(shards-1)] {
		if err := n.ring.look(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

func isSQLite(url string) bool { return filepath.IsAbs(url) }

// openShared opens a catalog that other nodes use too.
func openShared(t *testing.T, url string, o catalog.Options) *catalog.Catalog {
	t.Helper()
	open := catalog.OpenPostgres
	if isSQLite(url) {
		open, o.Shared = catalog.OpenSQLite, true
	}
	c, err := open(t.Context(), url, o, nil)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// begin makes so many nodes and starts them.
func (c *cluster) begin(nodes int) {
	t := c.t
	t.Helper()
	objects, err := bucket.Dir(quick, filepath.Join(t.TempDir(), "objects"))
	if err != nil {
		t.Fatal(err)
	}
	c.objects, c.network = objects, newNetwork()
	for i := range nodes {
		c.add(fmt.Sprint("node-", i))
	}
	for _, n := range c.nodes {
		n.start()
	}
	t.Cleanup(func() {
		for _, n := range c.nodes {
			n.kill()
		}
		if t.Failed() {
			for _, n := range c.nodes {
				text := n.log.String()
				t.Logf("log of node %d:\n%s", n.number, text[max(0, len(text)-9000):])
			}
		}
	})
}

// add makes a node, which is not started.
func (c *cluster) add(id string) *node {
	n := &node{cluster: c, number: len(c.nodes), id: id, dir: c.t.TempDir()}
	n.address = fmt.Sprintf("node-%d:1", n.number)
	c.network.mu.Lock()
	c.network.nodes[n.address] = n.number
	c.network.mu.Unlock()
	c.nodes = append(c.nodes, n)
	return n
}

// announce makes the other replicas of a node's shard refresh their membership.
func (n *node) announce() { n.ring.direct.announce(n.t.Context(), n.ring.members.Load().others) }

func (n *node) connectCatalog() *catalog.Catalog {
	o := catalog.DefaultOptions()
	o.Later, o.Away = true, n.away
	if n.catalogLog != nil {
		n.catalogLog.connect(n, &o)
	}
	if n.openCatalog != nil {
		return n.openCatalog(n, o)
	}
	return openShared(n.t, n.url, o)
}

func (n *node) start() {
	n.t.Helper()
	log := slog.New(slog.NewTextHandler(n, &slog.HandlerOptions{Level: slog.LevelDebug}))
	c := n.connectCatalog()
	n.catalog = c
	n.moved.Store(false)
	o := storage.DefaultOptions()
	o.Dir, o.Node = n.dir, n.id
	self := Node{ID: n.id, Name: fmt.Sprint(n.number), Address: n.address, Size: n.size}
	if n.zoned {
		self.Zone = fmt.Sprint("zone-", n.number%n.size)
	}
	r := newRing(Options{
		Catalog: c, Self: self, Dial: n.network.dial(n.number),
		Files: quick, Dir: n.dir, Limits: o.Limits, Registerer: prometheus.NewRegistry(), Logger: log, AddShardsAfter: n.addAfter,
		LimitsSeries: func(series.Tenant) bool { return true },
	})
	readNow, mapNow := r.read, r.shardMap
	r.read = func(ctx context.Context) ([]Node, error) {
		if before := n.knows.Load(); before != nil {
			return *before, nil
		}
		return readNow(ctx)
	}
	r.shardMap = func() *manifest.Layout {
		if before := n.missed.Load(); before != nil {
			return before
		}
		return mapNow()
	}
	if err := r.enter(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
	r.Connect(&o)
	if n.tune != nil {
		n.tune(&o)
	}
	var err error
	n.store, err = storage.Open(n.t.Context(), quick, n.objects, c, o, prometheus.NewRegistry(), log)
	if err != nil {
		n.t.Fatal(err)
	}
	if err := n.store.Replay(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
	n.router = r.Serve(n.store).(*router)
	n.router.takeOverAfter = time.Second
	answers := *r.calls.Load()
	ask := answers.ask
	answers.ask = func(ctx context.Context, question []byte, emit func([]byte) error) error {
		if before := n.asked.Load(); before != nil {
			(*before)()
		}
		return ask(ctx, question, emit)
	}
	r.calls.Store(&answers)
	server := &http.Server{Handler: r.handler()}
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	listener := n.network.listen(n.address)
	loops.Go(func() { _ = server.Serve(listener) })
	running := []func(context.Context) error{r.keepLinks, r.router.run, r.addStableShards, r.recovery.Run, r.updateWatermark}
	switch {
	case n.alone:
	case n.silent:
		running = append(running, n.store.Run, func(ctx context.Context) error { look(ctx, c); return nil })
	default:
		running = append(running, n.store.Run, func(ctx context.Context) error { return c.Follow(ctx, slog.New(slog.DiscardHandler)) })
	}
	if n.catalogLog != nil {
		running = append(running, n.runLog)
	}
	for _, loop := range running {
		loops.Go(func() {
			if err := loop(ctx); errors.Is(err, ErrMoved) {
				n.moved.Store(true)
			} else if err != nil {
				n.t.Error(err)
			}
		})
	}
	n.ring = r
	n.stop = func() {
		n.network.isolate(n.number, true) // Connections that the server has given away end, too.
		server.Close()
		cancel()
		loops.Wait()
		r.peers.Close()
		r.notes.mu.Lock()
		r.notes.dir = n.t.TempDir() // Unlike in a killed process, a call may still be running.
		r.notes.mu.Unlock()
		if err := n.store.Close(); err != nil {
			n.t.Errorf("close node %d: %v", n.number, err)
		}
		c.Close()
		n.network.isolate(n.number, false)
		n.store = nil
	}
}

// look is Catalog.Follow without a connection that waits for announcements: simulated time would
// stand still.
func look(ctx context.Context, c *catalog.Catalog) {
	_ = c.Await(ctx)
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			_ = c.Current(ctx)
		}
	}
}

// kill ends a node without a flush.
func (n *node) kill() {
	if n.store != nil {
		n.stop()
	}
}

// ready waits until a node reaches as many others as there are.
func (n *node) ready() {
	n.t.Helper()
	n.until("ready", func() error { return n.ring.Ready() })
}

// connected waits until every node reaches all.
func (c *cluster) connected() {
	c.t.Helper()
	for _, n := range c.nodes {
		n.until("connected", func() error {
			c.startMoved()
			if r := n.ring.Reached(); r < c.size {
				return fmt.Errorf("it reaches %d nodes", r)
			}
			return nil
		})
	}
}

// startMoved restarts the nodes that exited because their replica slot changed, and the nodes of a removed shard.
func (c *cluster) startMoved() {
	for _, n := range c.nodes {
		if n.moved.Load() || n.store != nil && n.ring.released.Load() {
			n.kill()
			n.start()
		}
	}
}

// until waits for the end of an error.
func (n *node) until(what string, do func() error) {
	n.t.Helper()
	for began := time.Now(); ; {
		err := do()
		if err == nil {
			return
		}
		if time.Since(began) > 30*time.Second {
			n.t.Fatalf("node %d is not %s: %v", n.number, what, err)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// write writes samples of one series.
func (n *node) write(name string, samples ...series.Sample) error {
	return n.writeWithin(10*time.Second, name, samples...)
}

func (n *node) writeWithin(most time.Duration, name string, samples ...series.Sample) error {
	key := series.AppendKey(nil, labels.FromStrings(labels.MetricName, "m", "series", name))
	ctx, cancel := context.WithTimeout(n.t.Context(), most)
	defer cancel()
	w, err := n.router.Append(ctx, series.DefaultTenant, &series.Batch{Entries: []series.Entry{{Key: key, Samples: int32(len(samples))}}, Samples: samples})
	if err == nil && (w.Samples != len(samples) || len(w.Rejected) > 0) {
		n.t.Errorf("%d samples written: %+v", len(samples), w)
	}
	return err
}

// read returns all samples, by series and time.
func (n *node) read() (map[string]map[int64]float64, error) {
	return n.readSpan(math.MinInt64, math.MaxInt64)
}

func (n *node) readSpan(from, to int64) (map[string]map[int64]float64, error) {
	ctx, cancel := context.WithTimeout(n.t.Context(), 20*time.Second)
	defer cancel()
	set, err := n.store.Select(ctx, series.DefaultTenant, series.Query{MinT: from, MaxT: to,
		Matchers: []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, "m")}})
	if err != nil {
		return nil, err
	}
	defer set.Close()
	all := map[string]map[int64]float64{}
	for set.Next() {
		var samples series.Samples
		if err := set.At().Read(&samples); err != nil {
			return nil, err
		}
		one := map[int64]float64{}
		for i, t := range samples.Times {
			one[t] = samples.Values[i]
		}
		if len(one) > 0 {
			all[set.At().Labels().Get("series")] = one
		}
	}
	return all, set.Err()
}
