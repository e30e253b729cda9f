package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/seed"
	"herringbone/storage/series"
)

// neighbourNode is an unreplicated node that shares a catalog. While it is cut off, it only accepts writes.
type neighbourNode struct {
	node
	name    string
	objects bucket.Bucket
	cutOff  func() // nil while it is cut off.
}

func newNeighbours(t *testing.T) (a, b *neighbourNode) {
	objects, err := bucket.Dir(quick, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, url: sqlitePath(t)}
	start := func(name string) *neighbourNode {
		n := &neighbourNode{node: node{cluster: c, dir: t.TempDir(), id: "directory" + name}, name: name, objects: objects}
		if err := n.open(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.crash)
		return n
	}
	return start("a"), start("b")
}

func (n *neighbourNode) open() (err error) {
	ctx, log, o := n.t.Context(), slog.New(slog.DiscardHandler), storage.DefaultOptions()
	o.Dir, o.Node = n.dir, n.name+"-"+n.id
	n.catalog = openShared(n.t, n.url, catalog.DefaultOptions())
	n.ring, err = Open(ctx, Options{
		Catalog: n.catalog, Shared: true, Self: Node{ID: o.Node, Name: n.name, Size: 1}, About: About{Roles: []string{"ingest"}, StoreFormat: series.LatestFormat},
		Files: quick, Dir: n.dir, Limits: o.Limits, Registerer: prometheus.NewRegistry(), Logger: log,
	})
	if err != nil {
		return err
	}
	n.ring.Connect(&o)
	if n.store, err = storage.Open(ctx, quick, n.objects, n.catalog, o, prometheus.NewRegistry(), log); err != nil {
		return err
	}
	if err := n.store.Replay(ctx); err != nil {
		return err
	}
	n.ring.Serve(n.store)
	n.ring.earlier.sink = slowSink{n.store}
	n.connect()
	return nil
}

// slowSink gives deletes time to run between a recovery's comparison and its write.
type slowSink struct{ series.Sink }

func (s slowSink) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	time.Sleep(5 * time.Second)
	return s.Sink.Append(ctx, t, b)
}

// connect runs the node's loops. Unlike holdNames, its heartbeat does not release the lease when it ends.
func (n *neighbourNode) connect() {
	if n.cutOff != nil {
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	loops.Go(func() { _ = n.store.Run(ctx) })
	loops.Go(func() { _ = n.ring.earlier.run(ctx) })
	loops.Go(func() { _ = n.ring.answerNeighbours(ctx, n.ring.log, n.store.AnswerQuestion) })
	loops.Go(func() { look(ctx, n.catalog) })
	loops.Go(func() {
		for ctx.Err() == nil {
			_ = n.ring.takeNames(ctx)
			select {
			case <-ctx.Done():
			case <-time.After(heartbeat):
			}
		}
	})
	n.cutOff = func() { cancel(); loops.Wait() }
}

func (n *neighbourNode) disconnect() {
	if n.cutOff != nil {
		n.cutOff()
		n.cutOff = nil
	}
}

func (n *neighbourNode) crash() {
	if n.disconnect(); n.store != nil {
		if err := errors.Join(n.store.Close(), n.catalog.Close()); err != nil {
			n.t.Error(err)
		}
		n.store = nil
	}
}

func (n *neighbourNode) append(name string, at int64) {
	key := series.AppendKey(nil, labels.FromStrings(labels.MetricName, "m", "series", name))
	b := series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: at, V: 1}}}
	if _, err := n.store.Append(n.t.Context(), series.DefaultTenant, &b); err != nil {
		n.t.Fatal(err)
	}
}

// deleteOrForget deletes a series, and forgets the other node if that is in the way.
func (n *neighbourNode) deleteOrForget(name string, other *neighbourNode) {
	matchers := []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", name)}
	for try := 0; ; try++ {
		_, err := n.store.Delete(n.t.Context(), series.DefaultTenant, 0, math.MaxInt64, matchers)
		if err == nil {
			return
		}
		if try == 10 {
			n.t.Fatal(err)
		}
		_ = n.ring.forgetUnflushed(n.t.Context(), other.name) // It fails while the node has its lease.
	}
}

// A node is cut off, crashes, is forgotten and returns, while both nodes write and one deletes. No delete removes a later
// write, and it removes every earlier one, except those that the node accepted without its lease.
func TestForgottenNodeModel(t *testing.T) {
	t.Parallel()
	for world := range countFromEnvironment(t, "SEEDS", 6) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			simulate(t, func(t *testing.T) { forgottenNodeWorld(t, seed.Rand(t)) })
		})
	}
}

func forgottenNodeWorld(t *testing.T, r *rand.Rand) {
	type write struct {
		series          string
		leased, deleted bool
	}
	a, b := newNeighbours(t)
	writes := map[int64]*write{}
	check := func(n *neighbourNode, complete bool) {
		t.Helper()
		got, err := n.read()
		if err != nil && (complete || !errors.Is(err, series.ErrNotReady)) {
			t.Fatal(err)
		}
		for at, w := range writes {
			if _, found := got[w.series][at]; found && w.deleted && w.leased || !found && !w.deleted && complete {
				t.Fatalf("node %s: write %d (%+v) is visible: %t", n.name, at, *w, found)
			}
		}
	}
	resume := func() {
		if a.store != nil {
			a.connect()
		} else if err := a.open(); err != nil {
			t.Fatal(err)
		}
	}
	for step := range int64(60) {
		name := fmt.Sprint(r.IntN(3))
		switch op := r.IntN(12); {
		case op < 4 && a.store != nil:
			left, err := b.ring.leftOf(t.Context(), namePrefix+a.name)
			if err != nil {
				t.Fatal(err)
			}
			a.append(name, step)
			writes[step] = &write{series: name, leased: left > 0}
		case op == 4:
			b.append(name, step)
			writes[step] = &write{series: name, leased: true}
		case op == 5, op == 6:
			b.deleteOrForget(name, a)
			for _, w := range writes {
				w.deleted = w.deleted || w.series == name
			}
		case op == 7:
			a.disconnect()
		case op == 8:
			a.crash()
		case op > 8:
			resume()
		}
		if check(b, false); a.store != nil {
			check(a, false)
		}
		time.Sleep([]time.Duration{time.Millisecond, time.Second, 3 * time.Second, 12 * time.Second}[r.IntN(4)])
	}
	resume()
	time.Sleep(3 * time.Minute)
	if err := b.store.FlushAll(t.Context()); err != nil {
		t.Fatal(err)
	}
	check(b, true)
}

// A forgotten node that has never flushed cannot escape the deletes by changing its name.
func TestForgottenNodeKeepsItsName(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.append("deleted", 1)
		a.append("kept", 1)
		a.crash()
		b.deleteOrForget("deleted", a)
		a.name = "renamed"
		if err := a.open(); err == nil || !strings.Contains(err.Error(), `node "a"`) {
			t.Fatalf("start under another name: %v", err)
		}
		a.crash()
		a.name = "a"
		if err := a.open(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		a.expect(map[string]map[int64]float64{"kept": {1: 1}})
	})
}

// A segment is kept, not recovered, once the catalog has dropped a delete request that may apply to it.
func TestRecoveryNeedsAllLaterDeletes(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.append("deleted", 1)
		a.crash()
		b.deleteOrForget("deleted", a)
		for range 4 {
			b.deleteOrForget(strings.Repeat("x", 1<<20), a)
		}
		if err := a.open(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		a.expect(map[string]map[int64]float64{})
		if n := countSetAside(a.dir, keptSuffix); n != 1 {
			t.Errorf("%d segments were kept", n)
		}
	})
}
