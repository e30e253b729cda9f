package cache

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

type changingCatalog struct {
	mu       sync.Mutex
	snapshot *manifest.Snapshot
	next     chan struct{}
}

func (c *changingCatalog) Snapshot() *manifest.Snapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.snapshot
}

func (c *changingCatalog) NextSnapshot() <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.next
}

func (c *changingCatalog) list(files ...*manifest.File) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.snapshot = new(manifest.Snapshot).Apply(manifest.Change{Version: 1, Add: files})
	close(c.next)
	c.next = make(chan struct{})
}

func TestPrefetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const quarter = 1000
		store, dir := &memory{objects: map[string][]byte{}}, t.TempDir()
		file := func(name string, age time.Duration, size int64) *manifest.File {
			store.objects[name] = make([]byte, size)
			at := time.Now().Add(-age).UnixMilli()
			return &manifest.File{ID: name, Name: name, Tenant: series.DefaultTenant, Kind: manifest.Samples, Day: series.Day(at), Days: 1, MinT: at, MaxT: at, Size: size}
		}
		lost, week, old := file("lost", 0, 10), file("week", 0, 10), file("old", 3*time.Hour, 10)
		newest, large, small := file("newest", time.Minute, 600), file("large", time.Hour, 500), file("small", 90*time.Minute, 100)
		compacted, scanned := file("compacted", time.Minute, 900), file("scanned", 0, 4*quarter)
		week.Days = 7
		delete(store.objects, lost.Name)

		b, catalog := open(t, store, dir, 4*quarter), &changingCatalog{next: make(chan struct{})}
		expect := func(when string, requests int64, cached ...*manifest.File) {
			t.Helper()
			synctest.Wait()
			for _, f := range []*manifest.File{week, old, newest, large, small, compacted} {
				if b.Has(f.Name) != slices.Contains(cached, f) {
					t.Errorf("%s: %s is cached: %v", when, f.Name, b.Has(f.Name))
				}
			}
			if got := store.gets.Swap(0); got != requests {
				t.Errorf("%s: %d requests, want %d", when, got, requests)
			}
		}
		catalog.list(lost, week, old, newest, large, small)
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		go func() { _ = NewPrefetcher(b, catalog, 2*time.Hour, nil).Run(ctx, slog.New(slog.DiscardHandler)) }()
		expect("at the start", 3, newest, small)

		catalog.list(large)
		expect("with room for the large file", 1, large)
		catalog.list(large, newest)
		expect("after a flush", 1, newest, large)
		catalog.list(compacted)
		expect("after a compaction", 1, compacted, large)
		if _, err := b.File(ctx, scanned.Name, scanned.Size); err != nil {
			t.Fatal(err)
		}
		expect("after a large query", 1, compacted)
		if err := os.RemoveAll(dir); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		expect("after the loss of the directory", 1, compacted)
		time.Sleep(2 * time.Hour)
		b.Evict(4 * quarter)
		expect("when nothing is recent", 0)
	})
}

func TestSweep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, dir := newMemory(newRand(t), map[string]int{"live": 1, "committed later": 1, "pinned": 1, "deleted": 1}), t.TempDir()
		check(t, newRand(t), open(t, store, dir, 1000), store, 1) // An earlier process has made the copies.
		file := func(name string) *manifest.File { return &manifest.File{ID: name, Name: name, Days: 1} }
		b, catalog := open(t, store, dir, 1000), &changingCatalog{snapshot: &manifest.Snapshot{}, next: make(chan struct{})}
		defer b.Pin("pinned", 1)()
		go b.Sweep(t.Context(), catalog)
		time.Sleep(2*sweepInterval + time.Minute) // The catalog is unavailable.
		catalog.list(file("live"))
		time.Sleep(sweepInterval)
		catalog.list(file("live"), file("committed later"))
		time.Sleep(sweepInterval)
		for name := range store.objects {
			if b.Has(name) == (name == "deleted") {
				t.Errorf("%s is cached: %v", name, b.Has(name))
			}
		}
	})
}
