package gc

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// stray is an object that nobody commits, as old as given.
func (y *testNode) stray(name string, age time.Duration) {
	y.t.Helper()
	y.rig.Put(name, []byte("x"))
	at := y.now.Add(-age)
	y.must(os.Chtimes(y.path(name), at, at))
}

// An orphan can be the output of a job whose commit a restored bucket lacks, or an input whose record is gone.
func TestOrphansAreKeptWhileAFileOfTheirDayIsMissing(t *testing.T) {
	y := newTestNode(t, nil)
	age := y.opts.Orphans.Age
	missing := y.add(nil, nil)[0]
	y.must(os.Remove(y.path(missing.Name)))
	sameDay := series.ObjectName("default", manifest.Aggregates(300_000), missing.Day-3, 7, "", 3, "same")
	y.stray(sameDay, 2*age)
	y.stray(orphan("other"), 2*age)
	y.must(y.CollectOrphans(t.Context(), y.now))
	y.now = y.now.Add(2 * age)
	err := y.CollectOrphans(t.Context(), y.now)
	if err == nil || !strings.Contains(err.Error(), missing.Name) || !y.has(sameDay) || y.has(orphan("other")) {
		t.Fatalf("%v; the orphan of that day exists: %v, and that of another day: %v", err, y.has(sameDay), y.has(orphan("other")))
	}
	y.remove(missing)
	y.must(y.CollectOrphans(t.Context(), y.now))
	if y.has(sameDay) {
		t.Error("the orphan is still there")
	}
}

func TestOrphansAreDeletedLate(t *testing.T) {
	y := newTestNode(t, nil)
	age := y.opts.Orphans.Age
	live := y.add(nil)[0]
	removed := y.add(nil)[0]
	y.remove(removed)
	for _, f := range []manifest.File{live, removed} {
		y.must(os.Chtimes(y.path(f.Name), y.now.Add(-9*age), y.now.Add(-9*age)))
	}
	y.stray(orphan("old"), age+time.Hour)
	y.stray(orphan("new"), age-time.Hour)
	y.stray("AWSLogs/report.csv", 9*age)

	y.must(y.CollectOrphans(t.Context(), y.now))
	if !y.has(orphan("old")) {
		t.Fatal("deleted from a listing")
	}
	y.now = y.now.Add(age)
	y.must(y.CollectOrphans(t.Context(), y.now))
	if !y.has(orphan("old")) {
		t.Fatal("deleted before it had been a candidate for long enough")
	}
	y.now = y.now.Add(time.Millisecond)
	y.must(y.CollectOrphans(t.Context(), y.now))
	for name, want := range map[string]bool{orphan("old"): false, orphan("new"): true, "AWSLogs/report.csv": true, live.Name: true, removed.Name: true} {
		if y.has(name) != want {
			t.Errorf("%s is there: %t", name, !want)
		}
	}
	if got := y.metric("herringbone_compactor_orphans_deleted_total"); got != 1 {
		t.Errorf("%v counted", got)
	}
}

func TestOrphansThatAreCommittedAfterAll(t *testing.T) {
	y := newTestNode(t, nil)
	f := y.file(nil)
	old := y.now.Add(-y.opts.Orphans.Age - time.Hour)
	y.must(os.Chtimes(y.path(f.Name), old, old))
	y.must(y.CollectOrphans(t.Context(), y.now))
	_, err := y.catalog.Commit(t.Context(), manifest.Edit{Token: "late", Add: []manifest.File{f}})
	if !errors.Is(err, manifest.ErrConflict) {
		t.Fatalf("an orphan candidate was committed: %v", err)
	}
}

func TestOrphansRefuseAForeignCatalog(t *testing.T) {
	y := newTestNode(t, func(o *Options) { o.Collect.MinFiles = 3 })
	y.add(nil)
	for i := range 6 {
		y.stray(orphan(name(i)), 9*y.opts.Orphans.Age)
	}
	y.must(y.CollectOrphans(t.Context(), y.now))
	y.now = y.now.Add(y.opts.Orphans.Age + time.Millisecond)
	err := y.CollectOrphans(t.Context(), y.now)
	if !errors.Is(err, plan.ErrRefused) || !strings.Contains(err.Error(), "collection.max_share") {
		t.Fatalf("collected: %v", err)
	}
	if !y.has(orphan(name(0))) {
		t.Error("deleted all the same")
	}
}

// orphan is a name as objects have it.
func orphan(id string) string { return compacttest.ObjectName(id) }
