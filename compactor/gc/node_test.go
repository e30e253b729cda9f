package gc

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/compactor/compacttest"
	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
)

const hours = 24 * time.Hour // A day.

var errTest = errors.New("injected failure")

func name(i int) string { return fmt.Sprintf("k=%03d", i) }

// testNode is a Collector with a catalog, a bucket and a clock that only the test moves.
type testNode struct {
	*Collector
	t       *testing.T
	now     time.Time
	opts    Options
	rig     *compacttest.Rig
	catalog *catalog.Catalog
	bucket  bucket.Bucket
	metrics *prometheus.Registry
}

func newTestNode(t *testing.T, change func(*Options)) *testNode {
	t.Helper()
	y := &testNode{t: t, now: time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)}
	y.rig = compacttest.NewAt(t, fsys.OS, filepath.Join(catalogtest.Dir(t), "objects"), func() time.Time { return y.now })
	y.catalog, y.bucket = y.rig.Catalog, y.rig.Bucket
	y.rebuild(change)
	return y
}

// rebuild replaces the Collector, as a restart with other options does.
func (y *testNode) rebuild(change func(*Options)) {
	y.metrics = prometheus.NewRegistry()
	o := DefaultOptions()
	o.Catalog, o.Bucket, o.Stored, o.Registerer = y.catalog, y.bucket, y.bucket, y.metrics
	o.Refused = func(string) {}
	if change != nil {
		change(&o)
	}
	y.opts, y.Collector = o, New(o)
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

// on puts a file's rows between two ages, in days.
func (y *testNode) on(older, newer int) func(*manifest.File) {
	return func(f *manifest.File) { compacttest.SetAge(f, y.now, older, newer) }
}

func (y *testNode) remove(files ...manifest.File) { y.rig.Remove(files...) }

func (y *testNode) has(name string) bool { return y.rig.Has(name) }

func (y *testNode) path(name string) string { return y.rig.ObjectPath(name) }

func (y *testNode) metric(name string) float64 { return compacttest.Metric(y.t, y.metrics, name) }
