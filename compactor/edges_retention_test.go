package compactor

import (
	"errors"
	"math"
	"testing"

	"github.com/oklog/ulid/v2"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
)

// addTombstone deletes the series of a name, at all times.
func (y *testNode) addTombstone(name string) {
	y.t.Helper()
	y.rig.Edit(manifest.Edit{Tombstones: []manifest.Tombstone{{
		ID: ulid.Make().String(), Tenant: "default", Cause: manifest.Deleted, Matchers: compacttest.Selector(y.t, "__name__", name),
		MinT: math.MinInt64, MaxT: math.MaxInt64, Created: 1,
	}}})
}

// everyKind is one of each that the catalog knows.
var everyKind = []manifest.Kind{manifest.Samples, manifest.Exemplars, manifest.Aggregates(300_000)}

// Exemplars or aggregates would otherwise be seen again when the samples are removed.
func TestADeleteLastsWhileItHidesRowsOfAnyKind(t *testing.T) {
	for _, kind := range everyKind {
		y := newTestNode(t, nil)
		y.add(func(f *manifest.File) { f.Kind = kind })
		y.addTombstone("m")
		y.must(y.LiftDone(t.Context()))
		if n := len(y.catalog.Snapshot().Tombstones("default")); n != 1 {
			t.Errorf("%d deletes hide %s", n, kind)
		}
	}
}

// Old aggregates, or exemplars, of a tenant without samples would otherwise stay.
func TestExpireHidesOldRowsOfEveryKind(t *testing.T) {
	for _, kind := range everyKind {
		y := newTestNode(t, func(o *Options) { o.DefaultKeep = 10 * hours })
		y.add(func(f *manifest.File) { y.on(20, 5)(f); f.Kind = kind })
		y.must(y.Expire(t.Context(), y.now))
		stones := y.catalog.Snapshot().Tombstones("default")
		if len(stones) != 1 || stones[0].MaxT != policyOf(y.tuned()).Cutoff("default", 10*hours, y.now) {
			t.Errorf("tombstones of %s: %v", kind, stones)
		}
	}
}

// A mistaken default could otherwise hide all rows at once where some rule keeps
// a few series, and with them the files.
func TestTheGuardOfExpireCountsFilesThatStay(t *testing.T) {
	y := newTestNode(t, func(o *Options) {
		o.DefaultKeep, o.Collect.MinFiles = 30*hours, 5
		o.Retention = []plan.RetentionRule{{Matchers: compacttest.Selector(t, "__name__", "kept"), Keep: 0}}
	})
	for range 6 {
		y.add(y.on(60, 40)) // Of names from a to z: "kept" may be among them.
	}
	y.add(y.on(3, 0))
	if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
		t.Errorf("expired: %v", err)
	}
	if n := len(y.catalog.Snapshot().Tombstones("default")); n > 0 {
		t.Errorf("%d tombstones hide rows all the same", n)
	}
}

// Whoever forces deletes would otherwise wait for as long as others delete.
func TestCleanTombstonesDoesNotWaitForLaterDeletes(t *testing.T) {
	y := newTestNode(t, nil)
	for _, n := range []string{"a", "b"} {
		y.add(func(f *manifest.File) { f.Partition, f.MinName, f.MaxName = "k="+n, n, n })
	}
	y.addTombstone("a")
	y.jobs.fail = func(j plan.Job) error {
		if j.Partition == "k=b" {
			return errTest
		}
		y.addTombstone("b")
		return nil
	}
	y.must(y.CleanTombstones(t.Context()))
	if n := len(y.catalog.Snapshot().Tombstones("default")); n != 1 {
		t.Errorf("%d deletes still hide rows, the later one should", n)
	}
}
