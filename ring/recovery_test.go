package ring

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/ring/member"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

// deleteSeries deletes a series without an end time.
func (n *node) deleteSeries(name string) {
	n.t.Helper()
	n.until("able to delete", func() error {
		_, err := n.store.Delete(n.t.Context(), series.DefaultTenant, 0, math.MaxInt64, []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", name)})
		return err
	})
}

// mustWrite retries a write until it is acknowledged.
func (n *node) mustWrite(name string, at int64, v float64) {
	n.t.Helper()
	n.until("accepting writes", func() error { return n.write(name, series.Sample{T: at, V: v}) })
}

// expect fails the test unless the node's first successful read returns want.
func (n *node) expect(want map[string]map[int64]float64) {
	n.t.Helper()
	var got map[string]map[int64]float64
	n.until("serving reads", func() (err error) {
		got, err = n.read()
		return err
	})
	if !reflect.DeepEqual(got, want) {
		n.t.Errorf("node %d returns %v, want %v", n.number, got, want)
	}
}

// A node that was forgotten by mistake has the only copy of some samples. It recovers them when it returns to its own
// slot, whether its segment numbers are ahead of the cluster's or behind them. Deletes apply only if they were made
// after the samples were written.
func TestForgottenNodeHasTheOnlyCopy(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		running bool
		flushes int
	}{{false, 0}, {false, 12}, {true, 0}, {true, 12}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.connected()
				a, b, wiped := c.nodes[0], c.nodes[1], c.nodes[2]
				a.mustWrite("deleted before", 1, 1)
				c.network.isolate(a.number, true)
				b.until("past the segment of the lost node", func() error {
					if g, _ := b.store.Generation(); g <= begunAlone {
						return fmt.Errorf("it is in segment %d", g)
					}
					return nil
				})
				b.deleteSeries("deleted before")
				b.mustWrite("deleted before", 2, 2)
				b.mustWrite("deleted after", 2, 2)
				b.until("aware of the delete", func() error {
					_, err := os.Stat(filepath.Join(b.dir, manifest.ShardDir(0), "checkpoint.json"))
					return err
				})
				c.continueWithout(a, b, wiped, test.running, test.flushes)
				a.mustWrite("meanwhile", 3, 3)
				a.deleteSeries("deleted after")
				a.expect(map[string]map[int64]float64{"meanwhile": {3: 3}})
				c.readmit(b)
				for _, n := range c.nodes {
					n.expect(map[string]map[int64]float64{"deleted before": {2: 2}, "meanwhile": {3: 3}})
				}
			})
		})
	}
}

// A flush that began before its node was forgotten cannot move the WAL position of the shard.
func TestFlushOfForgottenNodeIsRejected(t *testing.T) {
	onBothCatalogs(t, func(t *testing.T, url string) {
		c := newShardsAt(t, url, 3, 1)
		c.connected()
		a, b := c.nodes[0], c.nodes[1]
		ctx, err := b.ring.Confirm(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		a.forget(b)
		_, err = b.catalog.Commit(ctx, manifest.Edit{Token: "late", WAL: &manifest.WALPosition{Node: manifest.ShardLog(0), Segment: 99}})
		if !errors.Is(err, catalog.ErrLost) {
			t.Errorf("commit: %v", err)
		}
	})
}

// deletingSource deletes a series just before each query.
type deletingSource struct {
	series.Source
	delete func()
}

func (s deletingSource) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	s.delete()
	return s.Source.Select(ctx, t, q)
}

// limitedSink rejects all samples.
type limitedSink struct{}

func (limitedSink) Append(_ context.Context, _ series.Tenant, b *series.Batch) (w series.Written, _ error) {
	w.Reject(series.ReasonLimit, len(b.Samples), func() string { return "too many series" })
	return w, nil
}

// oldWAL returns the recovery of a WAL with one sample of the series "a" into a new cluster.
func oldWAL(t *testing.T) (e *oldwal.Recovery, into *node, dir string) {
	t.Helper()
	return oldWALWith(t, func(from *node) { from.mustWrite("a", 1, 1) })
}

// oldWALWith is oldWAL for whatever fill writes.
func oldWALWith(t *testing.T, fill func(*node)) (e *oldwal.Recovery, into *node, dir string) {
	t.Helper()
	from := newCluster(t, 1).nodes[0]
	from.restartWithoutFlushes()
	fill(from)
	from.kill()
	into = newCluster(t, 1).nodes[0]
	return into.recovery(into.router), into, filepath.Join(from.dir, manifest.ShardDir(0))
}

// recovery returns a recovery into the node's store that runs only on request.
func (n *node) recovery(sink series.Sink) *oldwal.Recovery {
	return &oldwal.Recovery{
		Files: quick, Catalog: n.catalog, Source: n.store, Exemplars: n.store, Sink: sink, Log: n.ring.log, Node: n.id,
		Lease: member.NewDuty(n.catalog, catalog.RecoveryLeasePrefix+n.id, n.id),
	}
}

// Samples that are deleted while an old WAL is compared with the cluster do not count as missing.
func TestDeleteDuringRecovery(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e, n, dir := oldWAL(t)
		n.mustWrite("a", 1, 1)
		var deletes sync.WaitGroup
		e.Source = deletingSource{n.store, func() {
			deletes.Go(func() { n.deleteSeries("a") })
			time.Sleep(time.Second)
		}}
		if err := e.RecoverWAL(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
		deletes.Wait()
		n.expect(map[string]map[int64]float64{})
	})
}

// A recovery runs after a node has flushed for a delete, and before that commits. One request removes the recovered samples.
func TestRecoveryDuringDelete(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		_, _, dir := oldWAL(t)
		e := a.recovery(a.store)
		a.halt()
		recoverOnce := sync.OnceValue(func() error { return e.RecoverWAL(t.Context(), dir) })
		a.ring.calls.Store(&calls{ask: func(ctx context.Context, question []byte, emit func([]byte) error) error {
			return errors.Join(a.store.ServeShardRequest(ctx, question, emit), recoverOnce())
		}})
		a.run()
		b.deleteOrForget("a", a)
		a.expect(map[string]map[int64]float64{})
		if all, err := a.catalog.Receipts(t.Context(), "", 10); err != nil || len(all) != 1 || all[0].Hidden != 1 {
			t.Errorf("delete requests: %+v, %v", all, err)
		}
	})
}

// A segment is kept for as long as a limit rejects its samples.
func TestRecoveryKeepsRejectedSamples(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e, n, dir := oldWAL(t)
		e.Sink = limitedSink{}
		if err := e.RecoverWAL(t.Context(), dir); err == nil {
			t.Error("recovery succeeded although its samples were rejected")
		}
		if left, err := wal.List(quick, dir); err != nil || len(left) != 1 {
			t.Fatalf("segments left: %v, %v", left, err)
		}
		e.Sink = n.router
		if err := e.RecoverWAL(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
		n.expect(map[string]map[int64]float64{"a": {1: 1}})
	})
}

// restartWithoutFlushes restarts a node so that it flushes only on request.
func (n *node) restartWithoutFlushes() {
	n.kill()
	n.alone = true
	n.start()
}

// pickySink rejects the samples with one value. Each series of a batch must have one sample.
type pickySink struct {
	series.Sink
	rejects float64
}

func (s pickySink) Append(ctx context.Context, t series.Tenant, b *series.Batch) (series.Written, error) {
	var accepted series.Batch
	for i, sample := range b.Samples {
		if sample.V != s.rejects {
			accepted.Entries, accepted.Samples = append(accepted.Entries, b.Entries[i]), append(accepted.Samples, sample)
		}
	}
	w, err := s.Sink.Append(ctx, t, &accepted)
	if n := len(b.Samples) - len(accepted.Samples); n > 0 {
		w.Reject(series.ReasonLimit, n, func() string { return "too many series" })
	}
	return w, err
}

// A rejected series does not hold up other series, and its older value does not take the place of the
// rejected one.
func TestRecoveryContinuesAfterRejection(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e, n, dir := oldWALWith(t, func(from *node) {
			from.mustWrite("rejected", 1, 1)
			from.mustWrite("other", 1, 1)
			if err := from.store.Freeze(); err != nil {
				t.Fatal(err)
			}
			from.mustWrite("rejected", 1, 9)
			from.mustWrite("other", 2, 2)
		})
		e.Sink = pickySink{n.router, 9}
		if err := e.RecoverWAL(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "too many series") {
			t.Errorf("recovery returned %v", err)
		}
		n.expect(map[string]map[int64]float64{"other": {1: 1, 2: 2}})
		if left, err := wal.List(quick, dir); err != nil || len(left) != 2 {
			t.Errorf("segments left: %v, %v", left, err)
		}
		e.Sink = n.router
		if err := e.RecoverWAL(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
		n.expect(map[string]map[int64]float64{"other": {1: 1, 2: 2}, "rejected": {1: 9}})
	})
}

// A segment is kept, with a warning, only if it has a value or an exemplar that the cluster lacks.
func TestRecoveryKeepsWhatItDoesNotRestore(t *testing.T) {
	t.Parallel()
	write := func(n *node, value float64, count uint64, exemplars int32) {
		b := &series.Batch{
			Entries:    []series.Entry{{Key: key([2]string{"__name__", "m"}), Samples: 2, Histograms: 1, Exemplars: exemplars}},
			Samples:    []series.Sample{{T: 1, V: value}, {T: 2, V: math.NaN()}},
			Histograms: []series.Histogram{{T: 3, H: &histogram.Histogram{Count: count, ZeroCount: count}}},
			Exemplars:  []series.Exemplar{{T: 1, V: 1, Labels: labels.FromStrings("trace_id", "1")}}[:exemplars],
		}
		n.until("accepting writes", func() error {
			_, err := n.router.Append(n.t.Context(), series.DefaultTenant, b)
			return err
		})
	}
	for _, test := range []struct {
		name      string
		value     float64
		count     uint64
		exemplars int32
		warning   string
	}{
		{"identical", 1, 1, 1, ""},
		{"overwrites", 2, 2, 1, "conflicting_samples=2 exemplars=0"},
		{"exemplar", 1, 1, 0, "conflicting_samples=0 exemplars=1"},
	} {
		t.Run(test.name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				e, n, dir := oldWALWith(t, func(from *node) { write(from, 1, 1, 1) })
				write(n, test.value, test.count, test.exemplars)
				if err := n.store.Flush(t.Context()); err != nil {
					t.Fatal(err)
				}
				for range 2 { // The next start must leave a kept segment alone.
					if err := e.RecoverWAL(t.Context(), dir); err != nil && !errors.Is(err, os.ErrNotExist) {
						t.Fatal(err)
					}
				}
				kept, err := filepath.Glob(filepath.Join(dir, "*.kept"))
				if err != nil || (len(kept) == 1) != (test.warning != "") {
					t.Errorf("kept segments: %v, %v", kept, err)
				}
				if test.warning != "" && strings.Count(n.log.String(), test.warning) != 1 {
					t.Errorf("want one warning with %q", test.warning)
				}
			})
		})
	}
}

// A catalog that was restored uses version numbers again. Its new deletes still apply to an old WAL.
func TestWatermarkAheadOfRestoredCatalog(t *testing.T) {
	simulate(t, func(t *testing.T) {
		e, n, dir := oldWAL(t)
		text, err := json.Marshal(map[string]int{"format": 1, "catalog_version": 1000, "last_delete": 1})
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, "checkpoint.json"), text, 0o600); err != nil {
			t.Fatal(err)
		}
		n.mustWrite("a", 1, 1)
		n.deleteSeries("a")
		if err := e.RecoverWAL(t.Context(), dir); err != nil {
			t.Fatal(err)
		}
		n.expect(map[string]map[int64]float64{})
	})
}
