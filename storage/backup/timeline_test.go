package backup_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/manifest"
)

func (l *location) wantWarning(part string) {
	l.t.Helper()
	s, err := backup.Load(l.t.Context(), l, newest)
	must(l.t, err)
	if got := strings.Join(s.Warnings, "\n"); !strings.Contains(got, part) {
		l.t.Errorf("warnings %q do not contain %q", got, part)
	}
}

func TestRenamedNode(t *testing.T) {
	a, l, dir := open(t, t.TempDir()), newLocation(t), t.TempDir()
	b := a.neighbour(dir, "old")
	b.write("x", 1, 1)
	l.continuous(b).step()
	must(t, b.Close())
	must(t, backup.TakeName(t.Context(), a.catalog, "new", dir))
	b = a.neighbour(dir, "new")
	b.write("x", 1, 2)
	b.flush()
	l.continuous(b).step()
	l.wantRestored(newest, "x [1] [2]\n")
}

func TestReplacementThatDoesNotReport(t *testing.T) {
	a, l := open(t, t.TempDir()), newLocation(t)
	b := a.neighbour(t.TempDir(), "b")
	b.write("x", 1, 1)
	l.continuous(b).step()
	must(t, backup.TakeName(t.Context(), a.catalog, "b", b.dir)) // A restart.
	l.continuous(a).step()
	l.wantRestored(newest, "x [1] [1]\n")
	must(t, backup.TakeName(t.Context(), a.catalog, "b", "an empty directory"))
	l.continuous(a).step()
	l.wantRestored(newest, "")
}

func (n *node) clone() *node {
	dir := n.t.TempDir()
	must(n.t, os.CopyFS(dir, os.DirFS(n.dir)))
	return open(n.t, dir)
}

// TestClonedDirectory: the original keeps the location, whichever copy writes the next restore point.
func TestClonedDirectory(t *testing.T) {
	for _, cloneFirst := range []bool{false, true} {
		n, l := open(t, t.TempDir()), newLocation(t)
		production := l.continuous(n)
		timeline := production.step().Timeline
		clone := l.continuous(n.clone())
		if cloneFirst {
			clone.step()
		}
		n.write("x", 1, 1)
		production.step()
		if clone.step().Timeline == timeline {
			t.Error("the clone continued the timeline")
		}
		if production.step().Timeline != timeline {
			t.Error("production lost its timeline")
		}
		if _, err := clone.Step(t.Context()); !errors.Is(err, backup.ErrSuperseded) {
			t.Errorf("the clone: %v", err)
		}
		l.wantRestored(newest, "x [1] [1]\n")
	}
}

func TestRevertedSnapshotStartsATimeline(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	timeline := l.continuous(n).step().Timeline
	snapshot := n.clone()
	l.backUp(n)
	if l.continuous(n).step().Timeline != timeline {
		t.Error("a restart started a new timeline")
	}
	reverted := l.continuous(snapshot)
	if first := reverted.step().Timeline; first == timeline || reverted.step().Timeline != first {
		t.Error("the reverted store did not start exactly one timeline")
	}
}

func TestOnDemandBackupOfReplacedStore(t *testing.T) {
	old, l := open(t, t.TempDir()), newLocation(t)
	l.continuous(old).step()
	c := l.continuous(l.restore(newest))
	last := c.step()
	l.backUp(old)
	l.wantWarning("--at=" + last.Time.Format(backup.TimeLayout))
	c.step()
}

func TestShardWithoutUploader(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	two := manifest.Shards{Epoch: 1, From: 2, Count: 2}
	_, err := n.catalog.Commit(t.Context(), manifest.Edit{Token: "shards", WAL: &manifest.WALPosition{Node: manifest.ShardsLog, Segment: two.Segment()}})
	must(t, err)
	l.continuous(n).step()
	l.wantWarning(manifest.ShardLog(1))
}

// TestLagCoversEveryShard: a node that keeps creating restore points shows the lag of a shard that uploads nothing.
func TestLagCoversEveryShard(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	l.replicated, l.now = true, time.Now().Add(24*time.Hour)
	leader := l.continuous(n)
	wantLag := func(behind bool) {
		t.Helper()
		if p := leader.step(); p.Time.Sub(leader.covered()) > 10*time.Minute != behind {
			t.Errorf("at %v, the lag counts from %v", p.Time, leader.covered())
		}
	}
	wantLag(true)
	dir, _ := n.Log()
	_, err := backup.NewContinuous(backup.Options{
		Catalog: n.catalog, Node: "replica", WALDir: dir, WALName: manifest.ShardLog(0), Leads: func() bool { return false },
		Open:    func(context.Context) (bucket.Bucket, func() error, error) { return l.Bucket, nil, nil },
		Metrics: backup.NewMetrics(prometheus.NewRegistry()), Now: l.clock,
	}).Step(t.Context())
	must(t, err)
	wantLag(false)
	l.now = l.now.Add(20 * time.Minute) // The replica has stopped uploading, but its report has not expired.
	wantLag(true)
}

func TestEmptiedDirectory(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	n.write("x", 1, 1)
	c := l.continuous(n)
	c.step()
	must(t, os.RemoveAll(l.dir))
	_, _ = c.Step(t.Context()) // It may fail once.
	c.step()
	l.wantRestored(newest, "x [1] [1]\n")
}

// beforeManifest is a bucket that calls do before a manifest is written.
type beforeManifest struct {
	bucket.Bucket
	do func()
}

func (b beforeManifest) Create(ctx context.Context, name string) (bucket.Writer, error) {
	if strings.Contains(name, "/points/") {
		b.do()
	}
	return b.Bucket.Create(ctx, name)
}

func TestFileModifiedDuringBackup(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	n.write("x", 1, 1)
	l.backUp(n)
	name, b := onlyFile(n).Name, l.onDemand(n)
	b.To = beforeManifest{l.Bucket, func() { harms["flipped"](t, l.dir, name, contents(t, l.dir)[name]) }}
	_, err := b.Run(t.Context())
	must(t, err)
	manifests, err := filepath.Glob(filepath.Join(l.dir, "_backup/points/*"))
	must(t, err)
	for _, path := range manifests { // The backup took a long time.
		must(t, os.Chtimes(path, time.Time{}, time.Now().Add(time.Hour)))
	}
	l.backUp(n)
	l.wantRestored(newest, "x [1] [1]\n")
}

func TestSkipDamagedRestoresLaterRanges(t *testing.T) {
	for missing, want := range []string{"b [1] [1]\nc [1] [1]\n", "a [1] [1]\nc [1] [1]\n"} {
		n, l := open(t, t.TempDir()), newLocation(t)
		c := l.continuous(n)
		var p *backup.Point
		for _, name := range []string{"a", "b", "c"} {
			n.write(name, 1, 1)
			p = c.step()
		}
		harms["removed"](t, l.dir, p.WAL[0].Ranges[missing].Name, "")
		dir := t.TempDir()
		r, err := restoreInto(t.Context(), l, backup.Selection{SkipDamaged: true}, target(dir))
		must(t, err)
		if got := open(t, dir).everything(); len(r.Findings) != 2 || !strings.Contains(r.Findings[0], "later samples") || got != want {
			t.Errorf("without range %d: findings %q, restored:\n%s", missing, r.Findings, got)
		}
	}
}

func (l *location) wantNoWarning() {
	l.t.Helper()
	s, err := backup.Load(l.t.Context(), l, newest)
	must(l.t, err)
	if len(s.Warnings) > 0 {
		l.t.Errorf("unexpected warnings %q", s.Warnings)
	}
}

func TestOnlyShardWithoutUploader(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	l.continuous(n).step()
	l.wantNoWarning()
	l.replicated = true
	l.continuous(n).step()
	l.wantWarning(manifest.ShardLog(0))
}

func TestOnDemandBackupOfReplacedStoreWithoutContinuousBackup(t *testing.T) {
	old, l := open(t, t.TempDir()), newLocation(t)
	backUp := func(n *node) backup.Point {
		_, err := backup.Timeline(t.Context(), n.catalog)
		must(t, err)
		return l.backUp(n)
	}
	backUp(old)
	current := l.restore(newest)
	last := backUp(current)
	backUp(old)
	l.wantWarning("--at=" + last.Time.Format(backup.TimeLayout))
	backUp(current)
	l.wantNoWarning()
}

func TestOnDemandBackupOfDiskSnapshot(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	l.now = l.now.Truncate(time.Hour) // All restore points are in one hour.
	production := l.continuous(n)
	production.step()
	snapshot := n.clone()
	l.backUp(n)
	l.wantNoWarning()
	n.write("x", 1, 1)
	last := production.step()
	l.backUp(snapshot)
	l.wantWarning("--at=" + last.Time.Format(backup.TimeLayout))

	l.now = l.now.Add(3 * time.Hour)
	must(t, l.onDemand(snapshot).Expire(t.Context(), 24*time.Hour))
	l.wantRestored(backup.Selection{At: last.Time}, "x [1] [1]\n")
}

func TestLagIsKnownBeforeTheLocationResponds(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	l.now = time.Now().Add(-48 * time.Hour)
	l.continuous(n).step()
	restarted, covered := &continuous{t: t, registry: prometheus.NewRegistry()}, time.Time{}
	_, name := n.Log()
	_, err := backup.NewContinuous(backup.Options{
		Catalog: n.catalog, Node: name, Metrics: backup.NewMetrics(restarted.registry),
		Open: func(context.Context) (bucket.Bucket, func() error, error) {
			covered = restarted.covered()
			return nil, nil, errKilled
		},
	}).Step(t.Context())
	if !errors.Is(err, errKilled) || covered.After(l.now.Add(time.Hour)) {
		t.Errorf("the lag counts from %v, want about %v (%v)", covered, l.now, err)
	}
}
