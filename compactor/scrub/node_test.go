package scrub

import (
	"context"
	"log/slog"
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

// testNode is a Scrubber with a catalog, a bucket and a clock that only the test moves.
type testNode struct {
	*Scrubber
	t       *testing.T
	now     time.Time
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

// rebuild replaces the Scrubber, as a restart with other options does.
func (y *testNode) rebuild(change func(*Options)) {
	y.metrics = prometheus.NewRegistry()
	o := Options{
		Schedule: DefaultSchedule(), Catalog: y.catalog, Bucket: y.bucket, Registerer: y.metrics, Log: slog.New(slog.DiscardHandler),
		Now: func() time.Time { return y.now }, Leads: func() bool { return true }, Leased: func(ctx context.Context) context.Context { return ctx },
	}
	if change != nil {
		change(&o)
	}
	y.Scrubber = New(o)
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

func (y *testNode) remove(files ...manifest.File) { y.rig.Remove(files...) }

func (y *testNode) flip(name string, at int) { y.rig.Flip(name, at) }

func (y *testNode) path(name string) string { return y.rig.ObjectPath(name) }

func (y *testNode) quarantined() []string { return y.rig.QuarantinedIDs() }

func (y *testNode) metric(name string) float64 { return compacttest.Metric(y.t, y.metrics, name) }
