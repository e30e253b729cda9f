package ring

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/oldwal"
	"herringbone/storage/series"
)

type samplesBySeries = map[string]map[int64]float64

// keptFiles returns the kept segments of a node.
func (n *neighbourNode) keptFiles() []string {
	earlier, _ := filepath.Glob(filepath.Join(n.dir, "*", "*.kept"))
	unflushed, _ := filepath.Glob(filepath.Join(n.dir, "*", "*", "*.kept"))
	return append(earlier, unflushed...)
}

// runRecovery lets a node recover its old WALs for a minute.
func (n *neighbourNode) runRecovery() {
	ctx, cancel := context.WithTimeout(n.t.Context(), time.Minute)
	defer cancel()
	if err := n.ring.recovery.Run(ctx); err != nil {
		n.t.Fatal(err)
	}
}

// wantWithheld checks how the administrator learns of one kept segment, and returns its path.
func (n *neighbourNode) wantWithheld(samples string) string {
	n.t.Helper()
	kept := n.keptFiles()
	if len(kept) != 1 || oldwal.CountKept(n.dir) != 1 {
		n.t.Fatalf("kept segments: %v, of which the metric counts %d", kept, oldwal.CountKept(n.dir))
	}
	warning := `the segment was kept" conflicting_samples=0 exemplars=0 samples_older_than_the_delete_history=` + samples + " saved_to="
	if log := n.log.String(); strings.Count(log, warning) != 1 {
		n.t.Errorf("want one warning with %q in:\n%.5000s", warning, log)
	}
	if tenants, err := os.ReadFile(strings.TrimSuffix(kept[0], ".kept") + ".tenants"); string(tenants) != "default\n" {
		n.t.Errorf("the segment is kept for the tenants %q: %v", tenants, err)
	}
	return kept[0]
}

// approve restores a kept segment as the runbook describes.
func (n *neighbourNode) approve(kept string) {
	n.t.Helper()
	if err := os.Rename(kept, strings.TrimSuffix(kept, ".kept")+".restore"); err != nil {
		n.t.Fatal(err)
	}
	n.runRecovery()
	if left := oldwal.CountKept(n.dir); left != 0 {
		n.t.Errorf("%d segments are still kept", left)
	}
}

func (n *neighbourNode) mustOpen() {
	n.t.Helper()
	if err := n.open(); err != nil {
		n.t.Fatal(err)
	}
}

// loseDelete deletes a series without the other node, and makes the catalog drop that request.
func (n *neighbourNode) loseDelete(name string, other *neighbourNode) {
	n.t.Helper()
	n.deleteOrForget(name, other)
	if err := n.ring.ForgetDisk(n.t.Context(), other.ring.self.ID); err != nil {
		n.t.Fatal(err)
	}
	n.overflowRequests(other)
	if !n.hasDroppedRequests() {
		n.t.Fatal("no request was dropped")
	}
}

// An unreplicated node that has missed a request which is no longer listed withholds that tenant's samples.
func TestUnreplicatedNodeWithholds(t *testing.T) {
	t.Parallel()
	for _, how := range tier.First(1, []string{"reconnects", "restarts", "crashes before its flush commits"}) {
		t.Run(how, func(t *testing.T) {
			simulate(t, func(t *testing.T) { testUnreplicatedNodeWithholds(t, how) })
		})
	}
}

func testUnreplicatedNodeWithholds(t *testing.T, how string) {
	a, b := newNeighbours(t)
	b.deleteOrForget("written again", a)
	time.Sleep(time.Second)
	for _, name := range []string{"written again", "unlisted delete", "listed delete", "later delete"} {
		a.append(name, 1)
	}
	other := series.Batch{
		Entries: []series.Entry{{Key: series.AppendKey(nil, labels.FromStrings(labels.MetricName, "m")), Samples: 1}},
		Samples: []series.Sample{{T: 1}},
	}
	if _, err := a.store.Append(t.Context(), "other", &other); err != nil {
		t.Fatal(err)
	}
	a.setCutOff(true)
	b.loseDelete("unlisted delete", a)
	b.deleteOrForget("listed delete", a)

	switch how {
	case "reconnects":
		a.setCutOff(false)
	case "restarts":
		a.crash()
		a.cutOff.Store(false)
		a.mustOpen()
	default:
		a.crash()
		a.cutOff.Store(false)
		a.objects = &hookedBucket{a.objects, sync.OnceFunc(func() {
			if kept, applied := a.keptFiles(), a.store.AppliedDeletes(); len(kept) != 1 || applied != 0 {
				t.Errorf("before the commit, %v are kept and version %d counts as applied", kept, applied)
			}
			a.cutOff.Store(true)
		})}
		a.paused = true
		a.mustOpen()
		if err := a.store.Flush(t.Context()); err == nil {
			t.Fatal("the flush committed without the catalog")
		}
		a.crash()
		a.paused = false
		a.cutOff.Store(false)
		a.mustOpen()
	}
	a.runRecovery()
	a.expect(samplesBySeries{})
	if has, err := b.store.HasTenant(t.Context(), "other"); !has || err != nil {
		t.Errorf("the samples of another tenant were not flushed: %v", err)
	}
	kept := a.wantWithheld("3")

	if !strings.Contains(a.log.String(), "tenants=[default]") {
		t.Error("the warning does not name the tenant")
	}

	// Retention removes files like this. The other tenant's samples were flushed, so they must not come back.
	for _, f := range b.store.Snapshot().Files("other", manifest.Samples, 0, 1) {
		if _, err := b.catalog.Commit(t.Context(), manifest.Edit{Token: f.ID + "/expired", Remove: []string{f.ID}}); err != nil {
			t.Fatal(err)
		}
	}
	b.deleteOrForget("later delete", a)
	a.approve(kept)
	if names, err := a.store.LabelNames(t.Context(), "other", series.Query{MaxT: 1}); len(names) > 0 || err != nil {
		t.Errorf("the expired samples of another tenant were restored: %v, %v", names, err)
	}
	a.expect(samplesBySeries{"written again": {1: 1}, "unlisted delete": {1: 1}})
}

// The old WAL of a replica is withheld, reported and restored in the same way.
func TestOldWALIsWithheld(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		_, _, dir := oldWALWith(t, func(from *node) {
			for _, name := range []string{"written again", "unlisted delete", "listed delete"} {
				from.mustWrite(name, 1, 1)
			}
		})
		b.deleteOrForget("unlisted delete", a)
		b.overflowRequests(a)
		b.deleteOrForget("listed delete", a)
		download := func(to string) (int64, error) { return 0, os.CopyFS(to, os.DirFS(dir)) }
		if err := oldwal.Restore(b.dir, "", time.Now(), download); err != nil {
			t.Fatal(err)
		}
		b.runRecovery()
		b.expect(samplesBySeries{})
		kept := b.wantWithheld("2")
		if _, err := os.Stat(filepath.Join(filepath.Dir(kept), "checkpoint.json")); err != nil {
			t.Errorf("the kept segment has lost its watermark: %v", err)
		}

		b.approve(kept)
		b.expect(samplesBySeries{"written again": {1: 1}, "unlisted delete": {1: 1}})
		if _, err := os.Stat(filepath.Dir(kept)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the old WAL directory was not removed: %v", err)
		}
	})
}

// Without a position, a delete may be older than the samples that it covers. Their only copy must then stay.
func TestApprovedSegmentWithoutPositionIsKept(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		b.deleteOrForget("written again", a)
		_, _, dir := oldWALWith(t, func(from *node) {
			from.mustWrite("written again", 1, 1)
			from.mustWrite("never deleted", 1, 1)
		})
		segments, _ := filepath.Glob(filepath.Join(dir, "*.wal"))
		to := filepath.Join(b.dir, oldwal.UnflushedDir, manifest.ShardDir(0))
		for _, name := range segments {
			if err := errors.Join(os.MkdirAll(to, 0o700), os.Rename(name, filepath.Join(to, filepath.Base(name)+".restore"))); err != nil {
				t.Fatal(err)
			}
		}
		b.runRecovery()
		b.expect(samplesBySeries{"never deleted": {1: 1}})
		if kept := b.keptFiles(); len(kept) != 1 || !strings.Contains(b.log.String(), "samples_that_may_be_deleted=1") {
			t.Errorf("kept segments: %v, with the log:\n%.5000s", kept, b.log.String())
		}
	})
}

// Requests that were dropped after the node had applied them withhold nothing, however long it then stays down.
func TestAppliedDeletesWithholdNothing(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	for name, down := range map[string]time.Duration{"restart": time.Second, "report and requests expired": 730 * 24 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				a, b := newNeighbours(t)
				b.append("own", 1)
				b.overflowRequests(a)
				if !b.hasDroppedRequests() {
					t.Fatal("no request was dropped")
				}
				a.crash()
				b.crash()
				time.Sleep(down)
				b.mustOpen()
				time.Sleep(time.Minute)
				b.expect(samplesBySeries{"own": {1: 1}})
				if kept := b.keptFiles(); len(kept) > 0 {
					t.Errorf("kept segments: %v", kept)
				}
			})
		})
	}
}

// A restore flushes the WALs of all nodes under a name of its own, which has no report of applied deletes.
func TestWALFromBackupIsNotWithheld(t *testing.T) {
	simulate(t, func(t *testing.T) {
		a, b := newNeighbours(t)
		b.append("own", 1)
		b.overflowRequests(a)
		a.crash()
		b.crash()
		o := storage.DefaultOptions()
		o.Dir, o.Node, o.FromBackup = b.dir, "restore", true
		b.catalog = openShared(t, b.url, catalog.DefaultOptions())
		var err error
		b.store, err = storage.Open(t.Context(), quick, b.objects, b.catalog, o, nil, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(b.store.Replay(t.Context()), b.store.Flush(t.Context())); err != nil {
			t.Fatal(err)
		}
		b.expect(samplesBySeries{"own": {1: 1}})
	})
}
