package compactor

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"
	"github.com/prometheus/client_golang/prometheus"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys"
	"herringbone/internal/seed"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// testNode is a catalog and a bucket with files whose bytes mean nothing, a clock
// that stands, and a compactor whose jobs are what a test makes them.
type testNode struct {
	*Compactor
	t       *testing.T
	now     time.Time
	rig     *compacttest.Rig
	catalog *catalog.Catalog // Of the rig, as is the bucket.
	bucket  *bucket.Directory
	metrics *prometheus.Registry
	jobs    *fakeJobs
	plans   int // Made by runWithoutJobs.
	atOnce  int // If not 0, the concurrency from the next rebuild on.
}

func newTestNode(t *testing.T, change func(*Options)) *testNode {
	t.Helper()
	y := &testNode{t: t, now: time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC), metrics: prometheus.NewRegistry()}
	y.rig = compacttest.NewAt(t, fsys.OS, filepath.Join(catalogtest.Dir(t), "objects"), func() time.Time { return y.now })
	y.catalog, y.bucket = y.rig.Catalog, y.rig.Bucket.(*bucket.Directory)
	y.rebuild(change)
	return y
}

// rebuild makes the compactor anew, as after a restart with other options.
func (y *testNode) rebuild(change func(*Options)) {
	y.t.Helper()
	y.metrics = prometheus.NewRegistry()
	o := DefaultOptions()
	o.Catalog, o.Bucket, o.Node, o.Registerer = y.catalog, y.bucket, "n", y.metrics
	o.Now = func() time.Time { return y.now }
	o.Log, o.RetentionDelay = slog.New(slog.DiscardHandler), 0
	o.Concurrency = max(y.atOnce, 1)
	if change != nil {
		change(&o)
	}
	var err error
	if y.Compactor, err = New(o); err != nil {
		y.t.Fatal(err)
	}
	y.jobs = &fakeJobs{catalog: y.catalog}
	y.executor, y.plan = y.jobs, y.jobs.plan
}

// drawConcurrency gives every second world of a model several jobs at once.
func (y *testNode) drawConcurrency() {
	y.atOnce = 1
	if (seed.For(y.t)+uint64(crc32.ChecksumIEEE([]byte(y.t.Name()))))%2 == 0 {
		y.atOnce = 4
	}
	y.t.Logf("concurrency %d", y.atOnce)
}

func (y *testNode) must(err error) {
	y.t.Helper()
	if err != nil {
		y.t.Fatal(err)
	}
}

// add commits files, each made of what change says.
func (y *testNode) add(changes ...func(*manifest.File)) []manifest.File {
	y.t.Helper()
	return y.rig.AddOpaque(y.now, changes...)
}

// file writes an object and describes it; it is not in the catalog.
func (y *testNode) file(change func(*manifest.File)) manifest.File {
	y.t.Helper()
	return y.rig.WriteOpaque(y.now, change)
}

func (y *testNode) remove(files ...manifest.File) { y.rig.Remove(files...) }

func (y *testNode) has(name string) bool { return y.rig.Has(name) }

func (y *testNode) live() []string { return y.rig.LiveIDs() }

func (y *testNode) flip(name string, at int) { y.rig.Flip(name, at) }

func (y *testNode) quarantined() []string { return y.rig.QuarantinedIDs() }

func (y *testNode) metric(name string) float64 { return compacttest.Metric(y.t, y.metrics, name) }

// on puts a file's rows between two ages, in days.
func (y *testNode) on(older, newer int) func(*manifest.File) {
	return func(f *manifest.File) { compacttest.SetAge(f, y.now, older, newer) }
}

func (y *testNode) path(name string) string { return y.rig.ObjectPath(name) }

// fakeJobs plans to put all files of a partition into one, and does so in the
// catalog alone. fail decides how a job ends before it begins.
type fakeJobs struct {
	catalog *catalog.Catalog
	fail    func(j plan.Job) error

	mu        sync.Mutex // Guards what follows.
	ran       []string   // Partitions.
	atOnce    int
	maxAtOnce int
}

func (x *fakeJobs) plan(in plan.State) []plan.Job {
	byKey := map[string]*plan.Job{}
	var keys []string
	for f := range in.Files {
		if in.Quarantined[f.ID] {
			continue
		}
		key := string(f.Tenant) + "/" + f.Partition
		if byKey[key] == nil {
			keys = append(keys, key)
			byKey[key] = &plan.Job{Kind: plan.Merge, Tenant: f.Tenant, Rows: f.Kind, Partition: f.Partition, Level: 2, Unit: plan.Unit{Day: f.Day, Days: 1}, Why: "test"}
		}
		j := byKey[key]
		j.Inputs = append(j.Inputs, plan.Input{File: f, Remove: true})
		end := max(j.Unit.Day+int64(j.Unit.Days), f.Day+int64(f.Days))
		j.Unit.Day = min(j.Unit.Day, f.Day)
		j.Unit.Days = int(end - j.Unit.Day)
	}
	slices.Sort(keys)
	var jobs []plan.Job
	for _, k := range keys {
		j := *byKey[k]
		if len(j.Inputs) > 1 || in.CleanAll && len(in.Mask(j.Inputs[0].File)) > 0 {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

func (x *fakeJobs) Run(ctx context.Context, s *manifest.Snapshot, j plan.Job) (merge.Result, error) {
	x.enter(j)
	defer x.leave()
	if x.fail != nil {
		if err := x.fail(j); err != nil {
			return merge.Result{}, fmt.Errorf("%s of %s: %w", j.Kind, j.Partition, err)
		}
	}
	e := manifest.Edit{Token: ulid.Make().String()}
	out := *j.Inputs[0].File
	out.ID, out.Level, out.Clean = ulid.Make().String(), j.Level, s.Version()
	out.Name = "out/" + out.ID
	var r merge.Result
	for _, in := range j.Inputs {
		e.Remove = append(e.Remove, in.ID)
		out.Seq, out.MinT, out.MaxT = max(out.Seq, in.Seq), min(out.MinT, in.MinT), max(out.MaxT, in.MaxT)
		r.InputRows += in.File.Rows
	}
	out.Rows = r.InputRows
	out.Day = series.Day(out.MinT)
	out.Days = int(series.Day(out.MaxT)-out.Day) + 1
	r.OutputRows, r.OutputBytes, r.Outputs, r.Files = r.InputRows, out.Size, 1, []manifest.File{out}
	e.Add = []manifest.File{out}
	_, err := x.catalog.Commit(ctx, e)
	return r, err
}

func (x *fakeJobs) enter(j plan.Job) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.ran = append(x.ran, j.Partition)
	x.atOnce++
	x.maxAtOnce = max(x.maxAtOnce, x.atOnce)
}

func (x *fakeJobs) leave() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.atOnce--
}

func (x *fakeJobs) partitions() []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.ran)
}

var errTest = errors.New("out of luck")

func name(i int) string { return fmt.Sprintf("k=%03d", i) }
