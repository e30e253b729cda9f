package scan

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/apache/arrow-go/v18/arrow/ipc"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/sql/disk"
	"herringbone/sql/plan"
	"herringbone/sql/syntax"
	"herringbone/storage"
	"herringbone/storage/aggregate"
	"herringbone/storage/block"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const (
	tenant = series.DefaultTenant
	start  = int64(1_767_225_600_000) // 2026-01-01
)

// rig is a Node over a real store. Its statements have no worker, and only record what one would get.
type rig struct {
	t     *testing.T
	store *storage.Store
	opts  Options
	node  *Node

	objects bucket.Bucket
	catalog *catalog.Catalog
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r, dir := &rig{t: t}, t.TempDir()
	objects, err := bucket.Dir(fsys.OS, filepath.Join(dir, "objects"))
	r.must(err)
	files, err := catalog.OpenSQLite(t.Context(), catalogtest.In(t, dir), catalog.DefaultOptions(), prometheus.NewRegistry())
	r.must(err)
	r.objects, r.catalog = objects, files
	o := storage.DefaultOptions()
	o.Dir = t.TempDir()
	r.store, err = storage.Open(t.Context(), fsys.OS, objects, files, o, prometheus.NewRegistry(), slog.New(slog.DiscardHandler))
	r.must(err)
	t.Cleanup(func() { r.must(errors.Join(r.store.Close(), files.Close())) })
	r.must(r.store.Replay(t.Context()))
	r.opts = Options{
		Store: r.store, Dir: t.TempDir(), TempBytes: func() int64 { return 1 << 30 }, Limited: func(string) {},
		Path: func(_ context.Context, f *manifest.File) (string, error) { return objects.Path(f.Name) },
		Disk: disk.New(disk.Options{Measure: emptyDisk}),
	}
	r.node = NewNode(r.opts)
	return r
}

func emptyDisk() (free, total int64, err error) { return 1 << 40, 1 << 40, nil }

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// write appends ten samples per second to a series, from the start on.
func (r *rig) write(samples int, pairs ...string) {
	r.t.Helper()
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings(pairs...)), Samples: int32(samples)}}}
	for i := range int64(samples) {
		b.Samples = append(b.Samples, series.Sample{T: start + i*100, V: float64(i)})
	}
	w, err := r.store.Append(r.t.Context(), tenant, b)
	if err != nil || len(w.Rejected) > 0 {
		r.t.Fatal(err, w.Rejected)
	}
}

func (r *rig) flush() { r.must(r.store.Flush(r.t.Context())) }

// addAggregates commits a downsampled file of the metric m, with one interval for each of some jobs in sorted order.
func (r *rig) addAggregates(resolution int64, jobs ...string) {
	r.t.Helper()
	object, err := r.objects.Create(r.t.Context(), "aggregates.parquet")
	r.must(err)
	w, err := block.NewAggregateWriter(object, block.AggregateOptions{Options: block.Options{Labels: []string{"job"}}, Resolution: resolution})
	r.must(err)
	for _, job := range jobs {
		var buckets aggregate.Buckets
		aggregate.Append(&buckets, &series.Samples{Times: []int64{start}, Values: []float64{0}}, resolution)
		r.must(w.Append(labels.FromStrings("__name__", "m", "job", job), &buckets))
	}
	meta, err := w.Close()
	r.must(errors.Join(err, object.Commit()))
	_, err = r.catalog.Commit(r.t.Context(), manifest.Edit{Token: "aggregates", Add: []manifest.File{{
		ID: "aggregates", Tenant: tenant, Kind: manifest.Aggregates(resolution), Day: start / series.DayMillis, Days: 1, Level: 2,
		Name: "aggregates.parquet", Size: meta.Size, SHA256: meta.SHA256, Tail: meta.Size - meta.Tail, TailCRC: meta.TailCRC,
		Rows: meta.Rows, Series: meta.Series, MinT: meta.MinT, MaxT: meta.MaxT, MinName: meta.MinName, MaxName: meta.MaxName, Writer: "x", Created: 1,
	}}})
	r.must(err)
}

// derivedOnly is an object cache that holds extracts, but never a whole file.
type derivedOnly struct {
	Cache
	dir string

	mu           sync.Mutex
	descriptions map[string]any
	puts         int
}

// remote makes the files look as if they were in an object store.
func (r *rig) remote() *derivedOnly {
	c := &derivedOnly{dir: r.t.TempDir(), descriptions: map[string]any{}}
	r.opts.Cache, r.opts.Disk = c, disk.New(disk.Options{Measure: emptyDisk, Cache: c})
	r.node = NewNode(r.opts)
	return c
}

func (*derivedOnly) Has(string) bool                  { return false }
func (*derivedOnly) Pin(string, int64) (unpin func()) { return func() {} }
func (*derivedOnly) Usage() cache.Usage               { return cache.Usage{} }
func (*derivedOnly) CacheBytes() int64                { return 1 << 30 }

func (c *derivedOnly) path(object, key string) string {
	return filepath.Join(c.dir, fmt.Sprintf("%x", sha256.Sum256([]byte(object+key))))
}

func (c *derivedOnly) PutDerived(object, key, path string, _ int64, description any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.puts++
	if os.Link(path, c.path(object, key)) == nil {
		c.descriptions[object+key] = description
	}
}

func (c *derivedOnly) Derived(object, key string) (string, any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.path(object, key), c.descriptions[object+key]
}

// recorder is a Session that keeps what it is given.
type recorder struct {
	dir        string
	statements []string
	tables     []loadedTable
}

type loadedTable struct {
	rows    int64
	columns int
}

func (s *recorder) Dir() string { return s.dir }

func (s *recorder) Exec(_ context.Context, statements ...string) error {
	s.statements = append(s.statements, statements...)
	return nil
}

func (s *recorder) Load(_ context.Context, _ string, write func(io.Writer) error) error {
	var stream bytes.Buffer
	if err := write(&stream); err != nil {
		return err
	}
	reader, err := ipc.NewReader(&stream)
	if err != nil {
		return err
	}
	defer reader.Release()
	table := loadedTable{columns: reader.Schema().NumFields()}
	for reader.Next() {
		table.rows += reader.RecordBatch().NumRows()
	}
	s.tables = append(s.tables, table)
	return reader.Err()
}

// files returns the names in the worker's directory.
func (s *recorder) files() []string {
	names, _ := filepath.Glob(filepath.Join(s.dir, "*")) // The pattern is valid.
	return names
}

// begin starts a statement, which ends with the test.
func (r *rig) begin(e Env) (*Statement, *recorder) {
	session := &recorder{dir: r.t.TempDir()}
	e.Tenant, e.Session, e.Disk, e.Explain = tenant, session, r.opts.Disk.Open(), true
	st := r.node.Begin(r.t.Context(), e)
	r.t.Cleanup(func() {
		st.Close()
		e.Disk.Close()
	})
	return st, session
}

// ref refers to all columns and times of a metric's table, or of samples.
func (r *rig) ref(name string, tests ...syntax.LabelTest) Ref {
	r.t.Helper()
	all, err := r.store.Tables(r.t.Context(), tenant)
	r.must(err)
	ref := Ref{Definition: plan.SamplesTable(all), View: "main." + syntax.QuoteName(name)}
	for _, t := range all {
		if t.Metric == name {
			ref.Definition = plan.MetricTable(t)
		}
	}
	ref.Name = name
	ref.Filter = syntax.Filter{Labels: tests, MinT: plan.MinTime, MaxT: plan.MaxTime, Ranges: []series.TimeRange{{MinT: plan.MinTime, MaxT: plan.MaxTime}}}
	return ref
}

func in(column string, values ...string) syntax.LabelTest {
	return syntax.LabelTest{Column: column, Values: values}
}

// show delivers a table, or only its first step towards a goal, and returns its plan.
func show(st *Statement, ref Ref, goal *Goal) (string, error) {
	tables, err := st.Look([]Ref{ref}, Needs{})
	if err != nil {
		return "", err
	}
	var step Step
	if goal != nil {
		steps, whyNot, err := tables[0].Steps(*goal)
		if steps == nil {
			return "", errors.Join(err, errors.New(whyNot))
		}
		if step, err = steps.open(0); err != nil {
			return "", err
		}
	}
	if err := tables[0].Show(step); err != nil {
		return "", err
	}
	operators, err := tables[0].Explain()
	return strings.Join(operators, "\n"), err
}
