package storage

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
	"herringbone/storage/storagetest"
	"herringbone/storage/wal"
)

// away is a store whose catalog is on a server that can be stopped.
type away struct {
	*Store
	catalog *catalog.Catalog // The store has only a part of it.
	t       *testing.T
	server  *storagetest.Postgres
	url     string
	dir     string
	log     seriestest.Log
	written int64 // Samples that were acknowledged, each with a time of its own.
	stop    func()
}

func newAway(t *testing.T) *away {
	a := &away{t: t, server: storagetest.StartPostgres(t), dir: t.TempDir()}
	a.url = a.server.Database()
	a.start()
	t.Cleanup(func() { a.stop() })
	return a
}

// start opens the store and runs it until stop is called.
func (a *away) start() {
	a.t.Helper()
	o := DefaultOptions()
	o.Dir, o.Node = a.dir, "a"
	o.GenerationBytes, o.GenerationBytesPerSeries, o.MemoryBytes, o.MaxLogBytes = 1<<16, 0, 1<<19, 1<<20
	b, err := bucket.Dir(fsys.OS, filepath.Join(a.dir, "objects"))
	if err != nil {
		a.t.Fatal(err)
	}
	later := catalog.DefaultOptions()
	later.Later = true
	c, err := catalog.OpenPostgres(a.t.Context(), a.url, later, nil)
	if err != nil {
		a.t.Fatal(err)
	}
	a.log.Reset()
	a.catalog = c
	a.Store, err = Open(a.t.Context(), fsys.OS, b, c, o, prometheus.NewRegistry(), slog.New(slog.NewTextHandler(&a.log, nil)))
	if err != nil {
		a.t.Fatal(err)
	}
	if err := a.Replay(a.t.Context()); err != nil {
		a.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var loops errgroup.Group
	loops.Go(func() error { return a.Run(ctx) })
	loops.Go(func() error { return c.Follow(ctx, slog.New(slog.DiscardHandler)) })
	a.stop = func() {
		cancel()
		if err := errors.Join(loops.Wait(), a.Close(), c.Close()); err != nil {
			a.t.Error(err)
		}
	}
}

// write appends samples of one series.
func (a *away) write() error {
	const n = 1000
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel([]byte(nil), "__name__", "m"), Samples: n}}}
	for i := range int64(n) {
		b.Samples = append(b.Samples, series.Sample{T: a.written + i, V: math.Sin(float64(a.written + i))}) // Incompressible.
	}
	_, err := a.Append(a.t.Context(), series.DefaultTenant, b)
	if err == nil {
		a.written += n
	}
	return err
}

// flushed wants every acknowledged sample in the files, once.
func (a *away) flushed() {
	a.t.Helper()
	if err := a.Flush(a.t.Context()); err != nil {
		a.t.Fatal(err)
	}
	var rows int64
	for f := range a.catalog.Snapshot().All() {
		rows += f.Rows
	}
	if rows != a.written {
		a.t.Errorf("%d rows in files, %d samples were acknowledged", rows, a.written)
	}
}

// While the catalog is away, writes go on until the log has its greatest size, whatever
// memory there is, and are then refused with the cause. When it is back they are taken
// again, and nothing is lost or doubled.
func TestLogIsBoundedWhileTheCatalogIsAway(t *testing.T) {
	a := newAway(t)
	a.server.Stop()
	var err error
	for err == nil {
		err = a.write()
		if held := a.MemoryBytes(); held > a.opts.MemoryBytes {
			t.Fatalf("%d bytes of memory, there should be at most %d", held, a.opts.MemoryBytes)
		}
	}
	if !errors.Is(err, series.ErrOverload) || !errors.Is(err, catalog.ErrUnavailable) || !strings.Contains(err.Error(), "storage.max_log") {
		t.Errorf("the error is %v", err)
	}
	if size, most := a.logBytes(), a.opts.MaxLogBytes; size < most || size > most+most/8 {
		t.Errorf("the log has %d bytes, at most %d are wanted", size, most)
	}
	if _, err := a.View(); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("a read while samples are only in the log: %v", err)
	}
	a.server.Restart()
	for began := time.Now(); err != nil && time.Since(began) < time.Minute; {
		err = a.write()
	}
	if err != nil {
		t.Fatal(err)
	}
	a.flushed()
	if n := strings.Count(a.log.String(), "rejecting writes"); n != 1 {
		t.Errorf("%d lines say that writes are refused", n)
	}
}

// A store is opened while the catalog is away, with a segment that the catalog holds
// already, because the process was killed before it was removed, and with one that it does
// not. Neither is lost or doubled, and metadata comes with them.
func TestOpenedWhileTheCatalogIsAway(t *testing.T) {
	a := newAway(t)
	write := func() {
		t.Helper()
		if err := a.write(); err != nil {
			t.Fatal(err)
		}
	}
	write()
	held := filepath.Join(a.dir, "wal", wal.Name(a.active.seq))
	if err := a.active.repeat(a.active.repeats.Take()); err != nil {
		t.Fatal(err)
	}
	log, err := os.ReadFile(held)
	if err != nil {
		t.Fatal(err)
	}
	a.flushed()
	write()
	a.stop()
	if err := os.WriteFile(held, log, 0o600); err != nil {
		t.Fatal(err)
	}
	a.server.Stop()
	a.start()
	write()
	said := []series.Metadata{{Metric: "m", Type: "gauge", Help: "said during the outage"}}
	if _, err := a.Append(t.Context(), series.DefaultTenant, &series.Batch{Metadata: said}); err != nil {
		t.Fatal(err)
	}
	if _, err := a.View(); !errors.Is(err, series.ErrNotReady) {
		t.Errorf("a read before the log was read: %v", err)
	}
	a.stop()
	a.start()
	write()
	a.server.Restart()
	if err := a.catalog.Await(t.Context()); err != nil {
		t.Fatal(err)
	}
	a.flushed()
	if got, err := a.catalog.Metadata(t.Context(), series.DefaultTenant, "m", 0); err != nil || !slices.Equal(got, said) {
		t.Errorf("metadata %v, %v", got, err)
	}
}
