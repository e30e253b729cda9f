package node

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/adapter/config"
	"herringbone/adapter/datadir"
	"herringbone/internal/packagetest"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/objectstore"
)

// unreliableStore is a memoryStore whose reads can be made to fail.
type unreliableStore struct {
	memoryStore
	down atomic.Bool
}

var errBadGateway = errors.New("status 502")

func (s *unreliableStore) Get(ctx context.Context, name string, p []byte, off int64) (int64, error) {
	if s.down.Load() {
		return 0, errBadGateway
	}
	return s.memoryStore.Get(ctx, name, p, off)
}

func (s *unreliableStore) Stat(ctx context.Context, name string) (bucket.Info, string, error) {
	if s.down.Load() {
		return bucket.Info{}, "", errBadGateway
	}
	return s.memoryStore.Stat(ctx, name)
}

func (s *unreliableStore) List(ctx context.Context, prefix, page string) ([]bucket.Info, string, error) {
	if s.down.Load() {
		return nil, "", errBadGateway
	}
	return s.memoryStore.List(ctx, prefix, page)
}

// withColdNode runs a node that has an empty cache and some settings, until use returns.
func withColdNode(t *testing.T, dir, settings string, use func(*node)) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	file := filepath.Join(t.TempDir(), "herringbone.yml")
	must(os.WriteFile(file, []byte("{bucket: {url: s3://metrics/store}, "+settings+", sql: {enabled: false}, self_monitoring: {enabled: false}}"), 0o600))
	must(os.RemoveAll(filepath.Join(dir, "cache")))
	cfg, err := config.Load(file)
	must(err)
	n := newNode(Options{DataDir: dir, ListenAddress: "127.0.0.1:0", ShutdownTimeout: time.Minute}, cfg, slog.New(slog.DiscardHandler), &slog.LevelVar{})
	r := newReloader(n)
	n.descriptors, err = datadir.DivideDescriptors(0)
	must(err)
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	must(n.listen(ctx))
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return n.live(ctx, g, r) })
	defer func() {
		stop()
		must(errors.Join(g.Wait(), n.close()))
	}()
	waitUntil(t, func() bool { return ctx.Err() != nil || n.life.now() == phaseReady && !n.life.incomplete() })
	use(n)
}

func TestQueriesDuringABucketOutage(t *testing.T) {
	for name, oneSlot := range map[string]string{"node": "query: {max_concurrency: 1}", "tenant": "limits: {concurrent_queries: 1}"} {
		t.Run(name, func(t *testing.T) {
			// Each case replaces OpenClient, and pools zstd decoders, whose channels must not leave its synctest bubble.
			if packagetest.InChild(t, nil) {
				testBucketOutage(t, oneSlot+", cache: {prefetch: 0s}")
			}
		})
	}
}

func testBucketOutage(t *testing.T, oneSlot string) {
	synctest.Test(t, func(t *testing.T) {
		const fromFile, fromMemory = "/api/v1/query?query=flushed_x[1d]", "/api/v1/query?query=recent_x"
		dir, store := t.TempDir(), &unreliableStore{memoryStore: memoryStore{objects: map[string]memoryObject{}}}
		datadir.OpenClient = func(config.StoreOptions, int) (objectstore.Client, error) { return store, nil }
		withColdNode(t, dir, oneSlot, func(n *node) { requester(t, n)(http.StatusNoContent, "", http.MethodPost, "/write", "flushed x=1") })
		time.Sleep(time.Hour)

		withColdNode(t, dir, "cache: {}", func(n *node) { // By default, the file is prefetched.
			synctest.Wait()
			store.down.Store(true)
			defer store.down.Store(false)
			requester(t, n)(http.StatusOK, "", http.MethodGet, fromFile, "")
		})

		withColdNode(t, dir, oneSlot, func(n *node) {
			store.down.Store(true)
			time.AfterFunc(25*time.Second, func() { store.down.Store(false) })
			requester(t, n)(http.StatusOK, "", http.MethodGet, fromFile, "")
		})

		store.down.Store(true)
		began := time.Now()
		withColdNode(t, dir, oneSlot, func(n *node) {
			if waited := time.Since(began); waited >= ownerCheckTimeout {
				t.Errorf("the start took %v of simulated time", waited)
			}
			do := requester(t, n)
			do(http.StatusNoContent, "", http.MethodPost, "/write", "recent x=1")
			var retrying sync.WaitGroup
			defer retrying.Wait()
			retrying.Go(func() { do(http.StatusServiceUnavailable, "", http.MethodGet, fromFile, "") })
			synctest.Wait()
			began = time.Now()
			do(http.StatusOK, "", http.MethodGet, fromMemory, "")
			if waited := time.Since(began); waited > time.Second {
				t.Errorf("a query from memory waited for %v of simulated time", waited)
			}
		})
	})
}
