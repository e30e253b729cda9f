// Package simulate runs a node's write path, store, compactor and query engine in
// one process under a clock of its own, so that what takes a node weeks is
// measured in minutes: bytes written for a byte received, CPU time a sample,
// files at the fixed point, queries before and after.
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
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/bench/workload"
	"herringbone/compactor"
	"herringbone/internal/fsys"
	"herringbone/promql"
	"herringbone/remote"
	"herringbone/remote/pipeline"
	"herringbone/storage"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/bucket/objectstore"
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
	query     func() (http.Handler, error) // Made when it is first asked for, which takes a while.
}

// parts say where a node's parts are, and what differs from the defaults.
type parts struct {
	dir     string
	objects bucket.Bucket
	// noPages turns the cache of decoded pages off.
	noPages bool
	adjust  func(*compactor.Options) // nil: nothing.
}

// openNode opens the parts in dir, with a directory of objects. Everything is as by
// default, but for what adjust changes; nil: nothing.
func openNode(ctx context.Context, dir string, c *clock, adjust func(*compactor.Options)) (*node, error) {
	d, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	if err != nil {
		return nil, err
	}
	return parts{dir: dir, objects: d, adjust: adjust}.open(ctx, c)
}

func (p parts) open(ctx context.Context, c *clock) (n *node, err error) {
	b := &countedBucket{Bucket: p.objects}
	n = &node{clock: c, objects: b}
	co := catalog.DefaultOptions()
	co.Now = c.now
	if n.catalog, err = catalog.OpenSQLite(ctx, filepath.Join(p.dir, "catalog.db"), co, prometheus.NewRegistry()); err != nil {
		return nil, err
	}
	so := storage.DefaultOptions()
	so.Dir, so.Now = p.dir, c.now
	if p.noPages {
		so.PageCacheBytes = 0
	}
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
	if p.adjust != nil {
		p.adjust(&n.options)
	}
	if n.compactor, err = compactor.New(n.options); err != nil {
		return nil, errors.Join(err, n.close())
	}
	return n, errors.Join(n.openServices(log))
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

func (n *node) openServices(log *slog.Logger) (err error) {
	w := remote.DefaultOptions()
	w.Pipeline, w.Logger = pipeline.New(pipeline.Options{Store: n.store}), log
	// The handler goes by the real clock, and the simulated time may be ahead of it.
	w.FutureLimit = 400 * 24 * time.Hour
	if n.write, err = remote.NewWriteHandler(w); err != nil {
		return err
	}
	q := promql.DefaultOptions()
	q.Source, q.Exemplars, q.Metadata, q.Aggregates, q.Logger = n.store, n.store, n.store, n.store, log
	q.Timeout = time.Hour
	q.MaxSamples = 2_000_000_000
	n.query = sync.OnceValues(func() (http.Handler, error) {
		api, err := promql.New(q)
		if err != nil {
			return nil, err
		}
		return api.Handler(), nil
	})
	return nil
}

func (n *node) close() error {
	err := errors.Join(n.store.Close(), n.catalog.Close())
	if cached, ok := n.objects.Bucket.(*cache.Bucket); ok {
		err = errors.Join(err, cached.Close()) // Prefetches may still be writing to its directory.
	}
	return err
}

// send gives one request to the remote-write handler.
func (n *node) send(ctx context.Context, body []byte) error {
	req := httptest.NewRequestWithContext(ctx, http.MethodPost, "/api/v1/write", bytes.NewReader(body))
	for name, value := range workload.Protocol1.Headers() {
		req.Header.Set(name, value)
	}
	res := httptest.NewRecorder()
	n.write.ServeHTTP(res, req)
	if res.Code != http.StatusNoContent {
		return fmt.Errorf("write: status %d: %s", res.Code, res.Body)
	}
	return nil
}

// ask evaluates a range query and returns the answer's text.
func (n *node) ask(ctx context.Context, q question, more url.Values) (string, error) {
	req := httptest.NewRequestWithContext(ctx, http.MethodGet, q.path()+"&"+more.Encode(), nil)
	api, err := n.query()
	if err != nil {
		return "", err
	}
	res := httptest.NewRecorder()
	api.ServeHTTP(res, req)
	if res.Code != http.StatusOK {
		return "", fmt.Errorf("%s: status %d: %s", q.expr, res.Code, res.Body)
	}
	return res.Body.String(), checkNotEmpty(res.Body.Bytes())
}

func stamp(t time.Time) string { return strconv.FormatFloat(float64(t.UnixMilli())/1000, 'f', 3, 64) }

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
// clock begins at start, and closes the node after it. change, which may be nil,
// changes the compactor's options.
func onNode(ctx context.Context, dir string, start time.Time, change func(*compactor.Options), do func(*node) error) (err error) {
	dir, remove, err := directory(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, remove()) }()
	n, err := openNode(ctx, dir, newClock(start), change)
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

// side is a node whose files are in one kind of bucket. It is opened anew where a question
// must find nothing in memory.
type side struct {
	dir     string
	objects *objects // nil: files are in a directory.
	week
}

// cacheLimit holds all copies of the published load.
const cacheLimit = 4 << 30

func (s *side) copies() string { return filepath.Join(s.dir, "cache") }

func (s *side) open(ctx context.Context, c *clock) error {
	p := parts{dir: s.dir, noPages: true}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return err
	}
	if s.objects == nil {
		d, err := bucket.Dir(fsys.OS, filepath.Join(s.dir, "objects"))
		if err != nil {
			return err
		}
		p.objects = d
	} else {
		b, err := cache.Open(s.objects, s.copies(), cacheLimit, nil)
		if err != nil {
			return err
		}
		p.objects, p.adjust = b, func(o *compactor.Options) { o.Stored, o.Scrub.BytesPerSecond = b.Direct(), 1<<40 }
	}
	n, err := p.open(ctx, c)
	s.node = n
	return err
}

// reopen makes a node that has read nothing yet; without copies it has no files on its
// disk either, if they are in an object store.
func (s *side) reopen(ctx context.Context, copies bool) error {
	c := s.clock
	err := s.close()
	if !copies {
		err = errors.Join(err, os.RemoveAll(s.copies()))
	}
	return errors.Join(err, s.open(ctx, c))
}

// times asks q again and again on both sides in turn and returns the medians in milliseconds. Each cold
// time finds a new node without copies of files. Otherwise, one more request warms up a new node.
func (q question) times(ctx context.Context, sides []*side, asks int, cold bool) (medians []float64, err error) {
	all := make([][]time.Duration, len(sides))
	answers := map[string]bool{}
	if !cold {
		asks++
	}
	for i := range asks {
		for k, s := range sides {
			if cold || i == 0 {
				if err := s.reopen(ctx, !cold); err != nil {
					return nil, err
				}
			}
			begin := time.Now()
			answer, err := s.ask(ctx, q, nil)
			if err != nil {
				return nil, err
			}
			if cold || i > 0 {
				all[k] = append(all[k], time.Since(begin))
			}
			answers[answer] = true
		}
	}
	if len(answers) != 1 {
		return nil, errors.New(q.expr + ": the answers differ")
	}
	for _, list := range all {
		medians = append(medians, workload.Summarise(list).P50)
	}
	return medians, nil
}

// objects are those of an S3 server below a prefix, with what was asked for.
type objects struct {
	*objectstore.Store
	metrics *prometheus.Registry
}

func openObjects(server, prefix string) (*objects, error) {
	o := objectstore.Default()
	c, err := objectstore.NewS3(objectstore.S3Options{
		Bucket: workload.S3Bucket, Prefix: prefix, Endpoint: server, Region: workload.S3Region, Addressing: objectstore.PathStyle,
		AccessKey: workload.S3AccessKey, SecretKey: workload.S3SecretKey,
	}, o.Requests)
	if err != nil {
		return nil, err
	}
	reg := prometheus.NewRegistry()
	store, err := objectstore.New(c, o, reg)
	return &objects{store, reg}, err
}

// traffic is what a store was asked for, by kind of request.
type traffic struct{ requests, bytes map[string]float64 }

func (o *objects) traffic() (traffic, error) {
	t := traffic{map[string]float64{}, map[string]float64{}}
	families, err := o.metrics.Gather()
	for _, f := range families {
		into := map[string]map[string]float64{
			"herringbone_object_store_requests_total": t.requests, "herringbone_object_store_bytes_total": t.bytes,
		}[f.GetName()]
		for _, m := range f.Metric {
			for _, l := range m.Label {
				if l.GetName() == "kind" && into != nil {
					into[l.GetValue()] += m.GetCounter().GetValue()
				}
			}
		}
	}
	return t, err
}

// since is what came after an earlier t.
func (t traffic) since(earlier traffic) traffic {
	d := traffic{map[string]float64{}, map[string]float64{}}
	for kind, n := range t.requests {
		d.requests[kind] = n - earlier.requests[kind]
		d.bytes[kind] = t.bytes[kind] - earlier.bytes[kind]
	}
	return d
}

func (t traffic) all() (requests, bytes float64) {
	for kind, n := range t.requests {
		requests, bytes = requests+n, bytes+t.bytes[kind]
	}
	return requests, bytes
}

// question is a range query.
type question struct {
	name, expr string
	from, to   time.Time
	step       time.Duration
}

func (q question) path() string {
	return "/api/v1/query_range?" + url.Values{"query": {q.expr}, "start": {stamp(q.from)}, "end": {stamp(q.to)}, "step": {fmt.Sprint(q.step.Seconds())}}.Encode()
}

// took is what a question took: the median of several times in milliseconds, and its answer.
type took struct {
	wall, cpu float64
	answer    string
}

// asks is how often a question is asked; the first time warms up and does not
// count.
const asks = 4

func (n *node) measure(ctx context.Context, q question, more url.Values) (t took, err error) {
	var walls, cpus []time.Duration
	for i := range asks {
		var u usage
		begin := time.Now()
		err := measure(&u, func() (err error) {
			t.answer, err = n.ask(ctx, q, more)
			return err
		})
		if err != nil {
			return t, err
		}
		if i > 0 {
			walls, cpus = append(walls, time.Since(begin)), append(cpus, u.cpu)
		}
	}
	t.wall, t.cpu = workload.Summarise(walls).P50, workload.Summarise(cpus).P50
	return t, nil
}

// line compares two ways to answer a question.
func (q question) line(before, after took) string {
	return fmt.Sprintf("%-44s %10.1f %10.1f %7.1fx wall %7.1fx CPU", q.name, before.wall, after.wall, before.wall/after.wall, before.cpu/after.cpu)
}

func checkNotEmpty(response []byte) error {
	if !bytes.Contains(response, []byte(`"values"`)) {
		return errors.New("the query result is empty, so its timing is meaningless")
	}
	return nil
}
