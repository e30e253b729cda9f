package ring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/catalog"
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

// A node that was forgotten by mistake has the only copy of some samples. It recovers them when it returns
// to its own place, whether its segment numbers are ahead of the cluster's or behind them. Deletes apply
// only if they were made after the samples were written.
func TestForgottenNodeHasTheOnlyCopy(t *testing.T) {
	for _, test := range []struct {
		running bool
		flushes int
	}{{false, 0}, {false, 12}, {true, 0}, {true, 12}} {
		t.Run(fmt.Sprintf("%+v", test), func(t *testing.T) {
			c := newCluster(t, 3, nil)
			c.connected()
			a, b, wiped := c.nodes[0], c.nodes[1], c.nodes[2]
			a.mustWrite("deleted before", 1, 1)
			c.network.isolate(a.number, true)
			b.until("past the segment of the lost node", func() error {
				if g, _ := b.store.Ingester().Generation(); g <= begunAlone {
					return fmt.Errorf("it is in segment %d", g)
				}
				return nil
			})
			b.deleteSeries("deleted before")
			b.mustWrite("deleted before", 2, 2)
			b.mustWrite("deleted after", 2, 2)
			b.until("aware of the delete", func() error {
				known, err := readCheckpoint(filepath.Join(b.dir, catalog.ShardDir(0)))
				if err == nil && known.CatalogVersion == 0 {
					err = errors.New("there is no checkpoint")
				}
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
	}
}

// A flush that began before its node was forgotten cannot move the WAL position of the shard.
func TestFlushOfForgottenNodeIsRejected(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.connected()
	a, b := c.nodes[0], c.nodes[1]
	ctx, err := b.ring.Confirm(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	a.forget(b)
	_, err = b.catalog.Commit(ctx, catalog.Edit{Token: "late", WAL: &catalog.WALPosition{Node: catalog.ShardLog(0), Segment: 99}})
	if !errors.Is(err, catalog.ErrLost) {
		t.Errorf("commit: %v", err)
	}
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
func oldWAL(t *testing.T) (e *earlier, into *node, dir string) {
	t.Helper()
	from := newCluster(t, 1, nil).nodes[0]
	from.mustWrite("a", 1, 1)
	from.kill()
	into = newCluster(t, 1, nil).nodes[0]
	return &earlier{files: quick, catalog: into.catalog, source: into.store, sink: into.router, log: slog.New(slog.DiscardHandler)},
		into, filepath.Join(from.dir, catalog.ShardDir(0))
}

// Samples that are deleted while an old WAL is compared with the cluster do not count as missing.
func TestDeleteDuringRecovery(t *testing.T) {
	e, n, dir := oldWAL(t)
	n.mustWrite("a", 1, 1)
	e.source = deletingSource{n.store, func() { n.deleteSeries("a") }}
	if err := e.recoverWAL(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	n.expect(map[string]map[int64]float64{})
}

// A segment is kept for as long as a limit rejects its samples.
func TestRecoveryKeepsRejectedSamples(t *testing.T) {
	e, n, dir := oldWAL(t)
	e.sink = limitedSink{}
	if err := e.recoverWAL(t.Context(), dir); err == nil {
		t.Error("recovery succeeded although its samples were rejected")
	}
	if left, err := wal.List(quick, dir); err != nil || len(left) != 1 {
		t.Fatalf("segments left: %v, %v", left, err)
	}
	e.sink = n.router
	if err := e.recoverWAL(t.Context(), dir); err != nil {
		t.Fatal(err)
	}
	n.expect(map[string]map[int64]float64{"a": {1: 1}})
}
