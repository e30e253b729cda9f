package retention

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/gc"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// testNode is a Manager with a catalog and a clock that only the test moves. No compaction job is ever due: package compactor
// has the tests in which the two interact.
type testNode struct {
	*Manager
	t       *testing.T
	now     time.Time
	rig     *compacttest.Rig
	catalog *catalog.Catalog
	metrics *prometheus.Registry
}

func newTestNode(t *testing.T, change func(*Options)) *testNode {
	t.Helper()
	y := &testNode{t: t, now: time.Date(2026, 6, 1, 12, 0, 0, 0, time.UTC)}
	y.rig = compacttest.NewAt(t, fsys.OS, filepath.Join(catalogtest.Dir(t), "objects"), func() time.Time { return y.now })
	y.catalog = y.rig.Catalog
	y.rebuild(change)
	return y
}

// rebuild replaces the Manager, as a restart with other options does. Changes have no delay by default.
func (y *testNode) rebuild(change func(*Options)) {
	y.metrics = prometheus.NewRegistry()
	o := DefaultOptions()
	o.RetentionDelay, o.MinFiles, o.Lateness = 0, gc.DefaultOptions().Collect.MinFiles, plan.DefaultLevels().Lateness
	o.Grace, o.IcebergHold = gc.DefaultOptions().Collect.Grace, gc.DefaultOptions().Collect.IcebergHold
	o.Catalog, o.Registerer, o.Log = y.catalog, y.metrics, slog.New(slog.DiscardHandler)
	o.Now = func() time.Time { return y.now }
	o.Leads = func() bool { return true }
	o.FreesSpace = func(context.Context, *manifest.Snapshot, []series.Tenant, Constraints, time.Time) (bool, error) {
		return false, nil
	}
	o.WakeCompaction = func() {}
	o.Refused = prometheus.NewCounter(prometheus.CounterOpts{Name: "refused_total"})
	o.LostRaces = prometheus.NewCounter(prometheus.CounterOpts{Name: "lost_races_total"})
	if change != nil {
		change(&o)
	}
	y.Manager = New(o)
}

// Expire runs retention without an approval.
func (y *testNode) Expire(ctx context.Context, now time.Time) error {
	_, err := y.Run(ctx, now, false, Approval{})
	return err
}

// Status returns the status as of the latest snapshot.
func (y *testNode) Status() Status { return y.Manager.Status(y.catalog.Snapshot()) }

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

// on puts a file's rows between two ages, in days.
func (y *testNode) on(older, newer int) func(*manifest.File) {
	return func(f *manifest.File) { compacttest.SetAge(f, y.now, older, newer) }
}

func (y *testNode) live() []string { return y.rig.LiveIDs() }

func (y *testNode) metric(name string) float64 { return compacttest.Metric(y.t, y.metrics, name) }
