// Package simulate runs a node's write path, store and compactor in
// one process under a clock of its own, so that what takes a node weeks is
// measured in minutes: bytes written for a byte received, CPU time a sample,
// files at the fixed point.
//
// Nothing is left out but the network and the waiting: requests go through the
// remote-write handler, the log is synced, files are flushed, compacted and
// collected when a node would have done so.
package simulate

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/bench/workload"
	"herringbone/compactor"
	"herringbone/internal/fsys"
	"herringbone/remote"
	"herringbone/remote/pipeline"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// node is a node's parts under a simulated clock.
type node struct {
	clock     *clock
	objects   *countedBucket
	catalog   *catalog.Catalog
	store     *storage.Store
	options   compactor.Options // Of compactor.
	compactor *compactor.Compactor
	write     http.Handler
}

// openNode opens the parts in dir, with a directory of objects. Everything is as by
// default, but for what adjust changes; nil: nothing.
func openNode(ctx context.Context, dir string, c *clock, adjust func(*compactor.Options)) (n *node, err error) {
	d, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		return nil, err
	}
	b := &countedBucket{Bucket: d}
	n = &node{clock: c, objects: b}
	co := catalog.DefaultOptions()
	co.Now = c.now
	if n.catalog, err = catalog.OpenSQLite(ctx, filepath.Join(dir, "catalog.db"), co, prometheus.NewRegistry()); err != nil {
		return nil, err
	}
	so := storage.DefaultOptions()
	so.Dir, so.Now = dir, c.now
	log := slog.New(slog.DiscardHandler)
	if n.store, err = storage.Open(ctx, fsys.OS, b, n.catalog, so, prometheus.NewRegistry(), log); err != nil {
		return nil, errors.Join(err, n.catalog.Close())
	}
	if err := n.store.Replay(ctx); err != nil {
		return nil, errors.Join(err, n.close())
	}
	n.options = compactor.DefaultOptions()
	n.options.RetentionDelay = 0 // Simulations change their settings on purpose.
	n.options.Catalog, n.options.Bucket, n.options.Node, n.options.Log, n.options.Now = n.catalog, b, so.Node, log, c.now
	if adjust != nil {
		adjust(&n.options)
	}
	if n.compactor, err = compactor.New(n.options); err != nil {
		return nil, errors.Join(err, n.close())
	}
	return n, n.openWriteHandler(log)
}

// countedBucket counts the objects that are made: where they are in an object store, each
// is an upload.
type countedBucket struct {
	bucket.Bucket
	created atomic.Int64
}

func (b *countedBucket) Create(ctx context.Context, name string) (bucket.Writer, error) {
	b.created.Add(1)
	return b.Bucket.Create(ctx, name)
}

func (n *node) openWriteHandler(log *slog.Logger) (err error) {
	w := remote.DefaultOptions()
	w.Pipeline, w.Logger = pipeline.New(pipeline.Options{Store: n.store}), log
	// The handler goes by the real clock, and the simulated time may be ahead of it.
	w.FutureLimit = 400 * 24 * time.Hour
	n.write, err = remote.NewWriteHandler(w)
	return err
}

func (n *node) close() error {
	return errors.Join(n.store.Close(), n.catalog.Close())
}

// send gives one request to the remote-write handler.
func (n *node) send(ctx context.Context, body []byte) error {
	req := httptest.NewRequestWithContext(ctx, http.MethodPost, "/api/v1/write", bytes.NewReader(body))
	workload.SetWriteHeaders(req.Header)
	res := httptest.NewRecorder()
	n.write.ServeHTTP(res, req)
	if res.Code != http.StatusNoContent {
		return fmt.Errorf("write: status %d: %s", res.Code, res.Body)
	}
	return nil
}

// settle runs the compactor until it has nothing more to do.
func (n *node) settle(ctx context.Context) error {
	return n.compactor.Settle(ctx)
}

// level is what the catalog holds of one level and kind.
type level struct {
	files, rows, bytes int64
}

// levels sums up the catalog, by "kind L<n>".
func (n *node) levels() map[string]level {
	sums := map[string]level{}
	for f := range n.catalog.Snapshot().All() {
		key := fmt.Sprintf("%s L%d", f.Kind, f.Level)
		l := sums[key]
		l.files, l.rows, l.bytes = l.files+1, l.rows+f.Rows, l.bytes+f.Size
		sums[key] = l
	}
	return sums
}

// mostFiles is the greatest number of files of samples that one partition key has
// in one calendar month.
func (n *node) mostFiles() (most int) {
	count := map[string]int{}
	for f := range n.catalog.Snapshot().All() {
		if f.Kind != manifest.Samples {
			continue
		}
		month := time.UnixMilli(f.Day * series.DayMillis).UTC().Format("2006-01")
		count[f.Partition+month]++
		most = max(most, count[f.Partition+month])
	}
	return most
}

// onNode calls do with a node in dir (a temporary directory if that is empty) whose
// clock begins at start, and closes the node after it.
func onNode(ctx context.Context, dir string, start time.Time, do func(*node) error) (err error) {
	dir, remove, err := directory(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove()) }()
	n, err := openNode(ctx, dir, newClock(start), nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.close()) }()
	return do(n)
}

// directory is dir or a new one, and what removes the latter.
func directory(dir string) (string, func() error, error) {
	if dir != "" {
		return dir, func() error { return nil }, os.MkdirAll(dir, 0o755)
	}
	made, err := os.MkdirTemp("", "herringbone-simulate-")
	return made, func() error { return os.RemoveAll(made) }, err
}

// clock tells the simulated time. It may be read from any goroutine.
type clock struct{ millis atomic.Int64 }

func newClock(t time.Time) *clock {
	c := &clock{}
	c.set(t)
	return c
}

func (c *clock) now() time.Time  { return time.UnixMilli(c.millis.Load()).UTC() }
func (c *clock) set(t time.Time) { c.millis.Store(t.UnixMilli()) }
