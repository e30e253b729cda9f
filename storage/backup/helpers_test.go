package backup_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/storage"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/series"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// node is a store with an embedded catalog.
type node struct {
	*storage.Store
	t       *testing.T
	dir     string
	bucket  bucket.Bucket
	catalog *catalog.Catalog
}

func open(t *testing.T, dir string) *node {
	t.Helper()
	return openWith(t, dir, catalog.DefaultOptions())
}

func openWith(t *testing.T, dir string, o catalog.Options) *node {
	t.Helper()
	must(t, backup.CheckFinished(dir))
	b, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	must(t, err)
	c, err := catalog.OpenSQLite(t.Context(), catalogtest.In(t, dir), o, nil)
	must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	must(t, owner.New(owner.Options{Catalog: c, Bucket: b}).Check(t.Context()))
	return (&node{t: t, bucket: b, catalog: c}).neighbour(dir, storage.DefaultOptions().Node)
}

// neighbour opens a store with its own WAL on the same catalog and bucket.
func (n *node) neighbour(dir, name string) *node {
	n.t.Helper()
	o := storage.DefaultOptions()
	o.Dir, o.Node = dir, name
	s, err := storage.Open(n.t.Context(), fsys.OS, n.bucket, n.catalog, o, nil, slog.New(slog.DiscardHandler))
	must(n.t, err)
	n.t.Cleanup(func() { _ = s.Close() })
	must(n.t, s.Replay(n.t.Context()))
	return &node{Store: s, t: n.t, dir: dir, bucket: n.bucket, catalog: n.catalog}
}

func (n *node) write(name string, t int64, v float64) {
	n.t.Helper()
	key := series.AppendKeyLabel(series.AppendKeyLabel(nil, "__name__", "m"), "series", name)
	b := &series.Batch{Entries: []series.Entry{{Key: key, Samples: 1}}, Samples: []series.Sample{{T: t, V: v}}}
	_, err := n.Append(n.t.Context(), series.DefaultTenant, b)
	must(n.t, err)
}

func (n *node) flush() {
	n.t.Helper()
	must(n.t, n.Flush(n.t.Context()))
}

func named(name string) []*labels.Matcher {
	return []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "series", name)}
}

func (n *node) remove(name string, minT, maxT int64) {
	n.t.Helper()
	_, err := n.Delete(n.t.Context(), series.DefaultTenant, minT, maxT, named(name))
	must(n.t, err)
}

// everything returns all samples as text.
func (n *node) everything() string {
	n.t.Helper()
	all, err := n.Select(n.t.Context(), series.DefaultTenant, series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64})
	must(n.t, err)
	defer all.Close()
	var text strings.Builder
	must(n.t, printSet(&text, all))
	return text.String()
}

func printSet(text *strings.Builder, set series.Set) error {
	for set.Next() {
		var samples series.Samples
		if err := set.At().Read(&samples); err != nil {
			return err
		}
		if samples.Len() > 0 {
			fmt.Fprintln(text, set.At().Labels().Get("series"), samples.Times, samples.Values)
		}
	}
	return set.Err()
}

// location is a backup directory with a clock that advances by a second whenever it is read.
type location struct {
	bucket.Bucket
	t   *testing.T
	dir string
	now time.Time

	every      time.Duration
	replicated bool // See backup.Options.
}

func newLocation(t *testing.T) *location {
	t.Helper()
	l := &location{t: t, dir: t.TempDir(), every: time.Minute, now: time.Now().Add(-time.Hour)}
	var err error
	l.Bucket, err = bucket.SharedDir(fsys.OS, l.dir)
	must(t, err)
	return l
}

func (l *location) clock() time.Time {
	l.now = l.now.Add(time.Second)
	return l.now
}

// continuous is the continuous backup of a node, stepped by the test.
type continuous struct {
	*backup.Continuous
	t        *testing.T
	registry *prometheus.Registry
	follows  bool
}

func (l *location) continuous(n *node) *continuous {
	c := &continuous{t: l.t, registry: prometheus.NewRegistry()}
	dir, name := n.Log()
	c.Continuous = backup.NewContinuous(backup.Options{
		Catalog: n.catalog, Files: n.bucket, Node: name, Directory: n.dir, WALDir: dir, WALName: name, Leads: func() bool { return !c.follows },
		FinalTimeout: time.Minute,
		Open: func(context.Context) (bucket.Bucket, func() error, error) {
			if _, plain := l.Bucket.(*bucket.Directory); !plain {
				return l.Bucket, nil, nil
			}
			b, err := bucket.SharedDir(fsys.OS, l.dir)
			return b, nil, err
		},
		Replicated: l.replicated, Every: l.every, Metrics: backup.NewMetrics(c.registry), Now: l.clock, Log: slog.New(slog.DiscardHandler),
	})
	return c
}

func (c *continuous) step() *backup.Point {
	c.t.Helper()
	p, err := c.Step(c.t.Context())
	must(c.t, err)
	return p
}

// covered returns the time from which the lag metric counts.
func (c *continuous) covered() time.Time {
	c.t.Helper()
	families, err := c.registry.Gather()
	must(c.t, err)
	for _, f := range families {
		if f.GetName() == "herringbone_backup_lag_seconds" {
			return time.Now().Add(-time.Duration(f.Metric[0].GetGauge().GetValue() * float64(time.Second)))
		}
	}
	c.t.Fatal("no lag metric")
	return time.Time{}
}

func (l *location) onDemand(n *node) *backup.Backup {
	return &backup.Backup{From: backup.Source{Files: n.bucket, Export: n.catalog.Export}, To: l.Bucket, Now: l.clock}
}

func (l *location) backUp(n *node) backup.Point {
	l.t.Helper()
	n.flush()
	p, err := l.onDemand(n).Run(l.t.Context())
	must(l.t, err)
	return p
}

// target is a data directory with an embedded catalog and bucket.
func target(dir string) backup.Target {
	objects := filepath.Join(dir, "objects")
	return backup.Target{
		Dir: dir, Place: objects, Inspect: bucket.ReadDir(fsys.OS, objects),
		Open: func() (bucket.Bucket, func() error, error) {
			b, err := bucket.Dir(fsys.OS, objects)
			return b, func() error { return nil }, err
		},
		CheckCatalog: func(context.Context) error { return nil },
		Install:      func(_ context.Context, path string) error { return os.Rename(path, filepath.Join(dir, "catalog.db")) },
	}
}

func restoreInto(ctx context.Context, from bucket.Bucket, sel backup.Selection, t backup.Target) (backup.Restored, error) {
	s, err := backup.Load(ctx, from, sel)
	if err != nil {
		return backup.Restored{}, err
	}
	return s.Restore(ctx, t)
}

// restore verifies and restores a restore point, and opens the result.
func (l *location) restore(sel backup.Selection) *node {
	l.t.Helper()
	must(l.t, l.verify(sel))
	dir := l.t.TempDir()
	r, err := restoreInto(l.t.Context(), l.Bucket, sel, target(dir))
	if err != nil || len(r.Findings) > 0 {
		l.t.Fatalf("restore: %v, findings %q", err, r.Findings)
	}
	return open(l.t, dir)
}

func (l *location) wantRestored(sel backup.Selection, want string) {
	l.t.Helper()
	if got := l.restore(sel).everything(); got != want {
		l.t.Errorf("restored at %v:\n%swant:\n%s", sel.At, got, want)
	}
}

var newest backup.Selection

// verify returns the findings of a verification as an error.
func (l *location) verify(sel backup.Selection) error {
	s, err := backup.Load(l.t.Context(), l.Bucket, sel)
	if err != nil {
		return err
	}
	if err := s.Verify(l.t.Context()); err != nil || len(s.Findings()) == 0 {
		return err
	}
	return errors.New(strings.Join(s.Findings(), "\n"))
}

// contents returns all files below a directory by their relative paths.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, path))
		all[path] = string(content)
		return err
	}))
	return all
}

func put(t *testing.T, dir, name, content string) {
	t.Helper()
	path := filepath.Join(dir, name)
	must(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must(t, os.WriteFile(path, []byte(content), 0o600))
}

// harms are the ways in which an object can be damaged.
var harms = map[string]func(t *testing.T, dir, name, content string){
	"removed":   func(t *testing.T, dir, name, _ string) { must(t, os.Remove(filepath.Join(dir, name))) },
	"truncated": func(t *testing.T, dir, name, content string) { put(t, dir, name, content[:len(content)-1]) },
	"flipped": func(t *testing.T, dir, name, content string) {
		b := []byte(content)
		b[len(b)/2] ^= 1
		put(t, dir, name, string(b))
		later := time.Now().Add(time.Second) // File times are coarse.
		must(t, os.Chtimes(filepath.Join(dir, name), later, later))
	},
}

// fragile is a bucket whose writes fail from some operation on, as if the process had been killed there.
type fragile struct {
	bucket.Bucket
	left atomic.Int64
}

var errKilled = errors.New("killed")

func (f *fragile) Create(ctx context.Context, name string) (bucket.Writer, error) {
	if f.left.Add(-1) < 0 {
		return nil, errKilled
	}
	return f.Bucket.Create(ctx, name)
}

func (f *fragile) Delete(ctx context.Context, name string) error {
	if f.left.Add(-1) < 0 {
		return errKilled
	}
	return f.Bucket.Delete(ctx, name)
}
