package ring

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/ring/member"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// neighbourNode is an unreplicated node that shares a catalog. Two of them overlap when one is replaced while it is cut off.
// They run as auxiliary nodes, so that neither is refused or fails its reads: deletes must be safe without the serving lease.
type neighbourNode struct {
	node
	name    string
	objects bucket.Bucket
	disk    fullDisk
	cutOff  atomic.Bool // From the catalog.
	paused  bool        // It starts no loops.
}

// fullDisk can be set to create no file until one is removed.
type fullDisk struct {
	fsys.FS
	full atomic.Bool
}

func (d *fullDisk) Create(name string) (fsys.File, error) {
	if d.full.Load() {
		return nil, syscall.ENOSPC
	}
	return d.FS.Create(name)
}

func (d *fullDisk) Remove(name string) error {
	err := d.FS.Remove(name)
	if err == nil {
		d.full.Store(false)
	}
	return err
}

func newNeighbours(t *testing.T) (a, b *neighbourNode) {
	objects, err := bucket.Dir(quick, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, url: sqlitePath(t)}
	start := func(name string) *neighbourNode {
		n := &neighbourNode{node: node{cluster: c, dir: t.TempDir(), id: "directory" + name}, name: name, objects: objects, disk: fullDisk{FS: quick}}
		if err := n.open(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(n.crash)
		return n
	}
	return start("a"), start("b")
}

func (n *neighbourNode) open() (err error) {
	ctx, log, o := n.t.Context(), slog.New(slog.NewTextHandler(&n.log, nil)), storage.DefaultOptions()
	o.Dir, o.Node = n.dir, n.name+"-"+n.id
	with := catalog.DefaultOptions()
	with.Later, with.Away = true, func() error {
		if n.cutOff.Load() {
			return errors.New("cut off")
		}
		return nil
	}
	n.catalog = openShared(n.t, n.url, with)
	n.ring, err = Open(ctx, Options{
		Catalog: n.catalog, Shared: true, Auxiliary: true, Self: Node{ID: o.Node, Name: n.name, Size: 1},
		About: member.About{Roles: []string{"ingest"}, StoreFormat: series.LatestFormat},
		Files: quick, Dir: n.dir, Limits: o.Limits, Registerer: prometheus.NewRegistry(), Logger: log,
	})
	if err != nil {
		return err
	}
	n.ring.Connect(&o)
	if n.store, err = storage.Open(ctx, &n.disk, n.objects, n.catalog, o, prometheus.NewRegistry(), log); err != nil {
		return err
	}
	if err := n.store.Replay(ctx); err != nil {
		return err
	}
	n.ring.Serve(n.store)
	n.run()
	return nil
}

// run starts the node's loops, unless it is cut off: simulated time would stand still while one waits for the catalog and
// another for its mutex. Unlike HoldNames, they release no lease when they end.
func (n *neighbourNode) run() {
	if n.cutOff.Load() || n.paused || n.store == nil {
		return
	}
	if err := n.catalog.Await(n.t.Context()); err != nil {
		n.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	loops.Go(func() { _ = n.store.Run(ctx) })
	loops.Go(func() { _ = n.ring.AnswerNeighbours(ctx, n.ring.log, n.ring.calls.Load().ask) })
	loops.Go(func() { _ = n.ring.ReportAppliedDeletes(ctx, n.ring.log, n.ring.appliedDeletes) })
	loops.Go(func() { look(ctx, n.catalog) })
	loops.Go(func() {
		for ctx.Err() == nil {
			_ = n.ring.TakeNames(ctx)
			select {
			case <-ctx.Done():
			case <-time.After(heartbeat):
			}
		}
	})
	n.stop = func() { cancel(); loops.Wait() }
}

func (n *neighbourNode) halt() {
	if n.stop != nil {
		n.stop()
		n.stop = nil
	}
}

func (n *neighbourNode) setCutOff(cutOff bool) {
	n.halt()
	n.cutOff.Store(cutOff)
	n.run()
}

func (n *neighbourNode) crash() {
	if n.halt(); n.store != nil {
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
		_ = n.ring.ForgetUnflushed(n.t.Context(), other.name) // It fails while the node has its lease.
	}
}

// overflowRequests displaces the earlier delete requests that matched nothing, as far as all nodes have applied them.
func (n *neighbourNode) overflowRequests(other *neighbourNode) {
	for range 3 {
		n.deleteOrForget(strings.Repeat("x", 3<<19), other)
	}
	time.Sleep(3 * heartbeat)
	n.deleteOrForget("x", other)
}

func (n *neighbourNode) hasDroppedRequests() bool {
	missed, err := n.catalog.DeletesAfter(n.t.Context(), series.DefaultTenant, manifest.DeletePosition{})
	if err != nil {
		n.t.Fatal(err)
	}
	return missed.Incomplete[series.DefaultTenant]
}

// A node is cut off from the catalog, stops or crashes, is forgotten, and starts again with or without the catalog, while both
// nodes write and delete. Each delete removes exactly the earlier writes.
func TestForgottenNodeModel(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	for world := range tier.Size(1, 6, 15) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			simulate(t, func(t *testing.T) { forgottenNodeWorld(t, seed.Rand(t)) })
		})
	}
}

func forgottenNodeWorld(t *testing.T, r *rand.Rand) {
	a, b := newNeighbours(t)
	written, deleted, overflows := map[int64]string{}, map[int64]bool{}, 0
	check := func(n *neighbourNode, complete bool) {
		t.Helper()
		got, err := n.read()
		if err != nil && (complete || !errors.Is(err, series.ErrNotReady) && !errors.Is(err, series.ErrOverload)) {
			t.Fatal(err)
		}
		for at, name := range written {
			if _, found := got[name][at]; found && deleted[at] || !found && !deleted[at] && complete {
				t.Fatalf("node %s: write %d to series %s is visible: %t", n.name, at, name, found)
			}
		}
	}
	start := func() {
		if a.store == nil {
			if err := a.open(); err != nil {
				t.Fatal(err)
			}
		}
	}
	for step := range int64(80) {
		name, n := fmt.Sprint(r.IntN(3)), b
		if a.store != nil && r.IntN(4) > 0 {
			n = a
		}
		switch r.IntN(13) {
		case 0, 1, 2, 3:
			n.append(name, step)
			written[step] = name
		case 4, 5:
			if n.cutOff.Load() || r.IntN(2) == 0 {
				n = b
			}
			n.deleteOrForget(name, a)
			for at := range written {
				deleted[at] = deleted[at] || written[at] == name
			}
		case 6, 7:
			a.setCutOff(!a.cutOff.Load())
		case 8:
			if a.store != nil && r.IntN(2) == 0 && a.store.Flush(t.Context()) == nil {
				a.halt()
				_ = a.ring.ReleaseNames(t.Context())
			}
			a.crash()
		case 9:
			if overflows++; overflows <= 2 { // Each takes a second of CPU time.
				b.overflowRequests(a)
			}
		default:
			start()
		}
		if check(b, false); a.store != nil {
			check(a, false)
		}
		time.Sleep([]time.Duration{time.Millisecond, time.Second, 3 * time.Second, 12 * time.Second}[r.IntN(4)])
	}
	a.setCutOff(false)
	start()
	time.Sleep(time.Minute)
	if err := errors.Join(a.store.Flush(t.Context()), b.store.Flush(t.Context())); err != nil {
		t.Fatal(err)
	}
	check(b, true)
}

// A tenant is erased and created again while a node with its samples is unavailable. The node reconnects, or restarts
// under another name.
func TestForgottenNodeDoesNotUndoAnErasure(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("restart=", restart), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := newNeighbours(t)
				a.setCutOff(true)
				key := series.AppendKey(nil, labels.FromStrings(labels.MetricName, "secret", "secret", "x"))
				_, err := a.store.Append(t.Context(), series.DefaultTenant, &series.Batch{
					Entries: []series.Entry{{Key: key, Samples: 1, Histograms: 1, Exemplars: 1}}, Samples: []series.Sample{{T: 1}},
					Histograms: []series.Histogram{{T: 2, H: &histogram.Histogram{}}}, Exemplars: []series.Exemplar{{T: 1}},
					Metadata: []series.Metadata{{Metric: "secret", Help: "x"}},
				})
				b.deleteOrForget("other", a)
				_, erased := b.store.EraseTenant(t.Context(), series.DefaultTenant)
				b.overflowRequests(a)
				if restart {
					a.crash()
					a.cutOff.Store(false)
					a.name = "renamed"
					err = errors.Join(err, a.open())
				}
				if a.setCutOff(false); errors.Join(err, erased) != nil {
					t.Fatal(err, erased)
				}
				time.Sleep(time.Second)
				if err := a.store.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				if has, err := a.store.HasTenant(t.Context(), series.DefaultTenant); has || err != nil || len(a.store.Tenants()) > 0 {
					t.Errorf("the tenant has data: %v", err)
				}
			})
		})
	}
}

// A request stays listed while a node is unavailable, and until that node has flushed without the samples.
func TestMissedDeleteIsNotDisplaced(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.append("deleted", 1)
		a.append("kept", 1)
		time.Sleep(time.Second)
		a.crash()
		b.deleteOrForget("deleted", a)
		b.overflowRequests(a)
		objects := &hookedBucket{a.objects, sync.OnceFunc(func() {
			if v := a.store.AppliedDeletes(); v != 0 {
				t.Errorf("version %d counts as applied before the flush", v)
			}
		})}
		a.objects = objects
		if err := a.open(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		a.expect(map[string]map[int64]float64{"kept": {1: 1}})
		b.deleteOrForget("x", a)
		if !b.hasDroppedRequests() {
			t.Error("the requests are still listed after the node has applied them")
		}
	})
}

func TestFlushNeighbours(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.append("unflushed", 1)
		time.Sleep(time.Second)
		if absent, err := b.store.FlushNeighbours(t.Context()); absent || err != nil {
			t.Errorf("a running node is absent: %t, %v", absent, err)
		}
		b.expect(map[string]map[int64]float64{"unflushed": {1: 1}})
		a.crash()
		b.deleteOrForget("x", a)
		if absent, err := b.store.FlushNeighbours(t.Context()); !absent || err != nil {
			t.Errorf("a forgotten node is absent: %t, %v", absent, err)
		}
	})
}

// Before a separate compactor drops raw samples, the serving node flushes those that it has in the period, and no others.
func TestSeparateCompactorRequestsAFlush(t *testing.T) {
	simulate(t, func(t *testing.T) {
		serving, compactor := newNeighbours(t)
		serving.append("late", 10)
		check := func(maxT int64, want samplesBySeries) {
			t.Helper()
			if found, err := compactor.store.HasUnflushed(t.Context(), series.DefaultTenant, "", 0, maxT); found || err != nil {
				t.Fatalf("unflushed samples up to %d: %t, %v", maxT, found, err)
			}
			compactor.expect(want)
		}
		check(9, samplesBySeries{})
		check(10, samplesBySeries{"late": {10: 1}})
	})
}

func TestForgetDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		forget := func(want int) {
			t.Helper()
			w := httptest.NewRecorder()
			if b.ring.ServeForget(w, httptest.NewRequest(http.MethodPost, "/?disk="+a.ring.self.ID, nil)); w.Code != want {
				t.Errorf("status %d, want %d: %s", w.Code, want, w.Body)
			}
		}
		time.Sleep(time.Second)
		forget(http.StatusBadRequest)
		a.crash()
		b.overflowRequests(a)
		forget(http.StatusNoContent)
		forget(http.StatusBadRequest)
		b.deleteOrForget("x", a)
		if !b.hasDroppedRequests() {
			t.Error("the requests are still kept")
		}
	})
}

// A delete that commits during a flush of the samples that it covers does not wait for a forgotten node, so the flush must fail.
func TestMissedDeleteDuringFlush(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.crash()
		objects := &hookedBucket{Bucket: a.objects}
		a.objects = objects
		if err := a.open(); err != nil {
			t.Fatal(err)
		}
		a.append("deleted", 1)
		a.append("kept", 1)
		a.halt()
		objects.beforeCreate = sync.OnceFunc(func() { b.deleteOrForget("deleted", a) })
		if err := a.store.Flush(t.Context()); !errors.Is(err, catalog.ErrUnknownDelete) {
			t.Errorf("the flush returned %v", err)
		}
		a.run()
		time.Sleep(time.Minute)
		b.expect(map[string]map[int64]float64{"kept": {1: 1}})
	})
}

// While a node flushes without the samples of a missed delete, it does not show their labels either.
func TestMissedDeleteHidesLabels(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.append("deleted", 1)
		a.append("kept", 1)
		a.crash()
		b.deleteOrForget("deleted", a)
		checks := 0
		a.objects = &hookedBucket{a.objects, func() {
			values, _ := a.store.LabelValues(t.Context(), series.DefaultTenant, "series", series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64})
			if checks++; slices.Contains(values, "deleted") {
				t.Errorf("label values: %v", values)
			}
		}}
		if err := a.open(); err != nil {
			t.Fatal(err)
		}
		if err := a.store.Flush(t.Context()); err != nil || checks == 0 {
			t.Errorf("%d files were written: %v", checks, err)
		}
	})
}

// A node that has missed a delete reports neither the usage nor the tables of those samples.
func TestMissedDeleteHidesUsageAndTables(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.append("deleted", time.Now().UnixMilli())
		a.halt()
		b.deleteOrForget("deleted", a)
		err := a.store.Usage(&usage.Meter{}, nil).Each(t.Context(), nil, 0, math.MaxInt32, func(*usage.Day) error { return nil })
		if !errors.Is(err, series.ErrNotReady) {
			t.Errorf("the report returned %v", err)
		}
		if list, err := a.store.Tables(t.Context(), series.DefaultTenant); !errors.Is(err, series.ErrNotReady) {
			t.Errorf("tables: %v, %v", list, err)
		}
		if table, _, err := a.store.Table(t.Context(), series.DefaultTenant, "m"); !errors.Is(err, series.ErrNotReady) {
			t.Errorf("table: %v, %v", table, err)
		}
	})
}

// A full disk has no space for a new segment until the older ones have been flushed.
func TestMissedDeleteOnAFullDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.setCutOff(true)
		if err := a.store.Follow(2); err != nil { // The oldest generation is empty.
			t.Fatal(err)
		}
		a.append("deleted", 1)
		a.append("kept", 1)
		if err := a.store.Freeze(); err != nil {
			t.Fatal(err)
		}
		a.append("deleted", 2)
		a.append("kept", 2)
		a.disk.full.Store(true)
		b.deleteOrForget("deleted", a)
		a.setCutOff(false)
		time.Sleep(time.Minute)
		a.expect(map[string]map[int64]float64{"kept": {1: 1, 2: 1}})
	})
}

// A node that starts on a full disk has a generation without a file, which cannot be read again for a missed delete.
func TestMissedDeleteAfterAStartOnAFullDisk(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.append("deleted", 1)
		a.crash()
		b.deleteOrForget("deleted", a)
		a.cutOff.Store(true)
		a.disk.full.Store(true)
		if err := a.open(); err != nil {
			t.Fatal(err)
		}
		a.disk.full.Store(false)
		a.append("kept", 1)
		a.setCutOff(false)
		time.Sleep(time.Minute)
		a.expect(map[string]map[int64]float64{"kept": {1: 1}})
	})
}

// Version 0.4.0 requests a flush without the ID of the delete. That must not count as a missed delete, nor cover a later one.
func TestDeleteWithoutAnID(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.halt()
		a.ring.calls.Store(&calls{ask: func(ctx context.Context, question []byte, emit func([]byte) error) error {
			return a.store.ServeShardRequest(ctx, bytes.Replace(question, []byte(`"delete"`), []byte(`"unknown"`), 1), emit)
		}})
		a.run()
		a.append("kept", 1)
		b.deleteOrForget("deleted", a)
		a.halt()
		if _, err := a.read(); err != nil {
			t.Error(err)
		}
		a.append("deleted", 1)
		b.deleteOrForget("deleted", a)
		a.run()
		a.expect(map[string]map[int64]float64{"kept": {1: 1}})
	})
}

type hookedBucket struct {
	bucket.Bucket
	beforeCreate func()
}

func (b *hookedBucket) Create(ctx context.Context, name string) (bucket.Writer, error) {
	if b.beforeCreate != nil {
		b.beforeCreate()
	}
	return b.Bucket.Create(ctx, name)
}

// A restore replays a WAL against a catalog that nobody shares.
func TestMissedDeleteWithoutNeighbours(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		a.append("deleted", 1)
		a.append("kept", 1)
		a.crash()
		b.deleteOrForget("deleted", a)
		b.crash()
		o := storage.DefaultOptions()
		o.Dir, o.Node = a.dir, a.name+"-"+a.id
		var err error
		if a.catalog, err = catalog.OpenSQLite(t.Context(), a.url, catalog.DefaultOptions(), nil); err != nil {
			t.Fatal(err)
		}
		if a.store, err = storage.Open(t.Context(), quick, a.objects, a.catalog, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(a.store.Replay(t.Context()), a.store.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
		a.expect(map[string]map[int64]float64{"kept": {1: 1}})
	})
}
