package backup_test

import (
	"context"
	"errors"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/backup"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// smallBackup returns a location whose newest restore point has two files and several WAL ranges.
func smallBackup(t *testing.T) (*node, *location, *backup.Point) {
	n, l := open(t, t.TempDir()), newLocation(t)
	for i := range int64(2) {
		n.write("a", i, 1)
		n.flush()
	}
	c := l.continuous(n)
	n.write("b", 1, 1)
	c.step()
	n.write("b", 2, 1)
	return n, l, c.step()
}

// collector is a backup.PartWriter.
type collector struct{ strings.Builder }

func (c *collector) WriteSamples(_ context.Context, set series.Set) error {
	return printSet(&c.Builder, set)
}

func (*collector) WriteExemplars(context.Context, []series.ExemplarSeries) error { return nil }

func (l *location) readPart(sel backup.Selection, names ...string) (string, error) {
	s, err := backup.Load(l.t.Context(), l, sel)
	if err != nil {
		return "", err
	}
	p := backup.Part{Tenant: series.DefaultTenant, MinT: math.MinInt64, MaxT: math.MaxInt64, Selectors: [][]*labels.Matcher{}}
	for _, name := range names {
		p.Selectors = append(p.Selectors, named(name))
	}
	var c collector
	_, err = s.ReadPart(l.t.Context(), p, l.t.TempDir(), &c)
	return c.String(), err
}

// TestEveryNeededObject: damage to any object of a restore point makes verify, restore and partial restore
// fail and name it. Damage to any other object affects none of them.
func TestEveryNeededObject(t *testing.T) {
	tier.In(t, tier.Normal)
	n, l, p := smallBackup(t)
	needed := map[string]bool{p.Catalog.Name: true}
	for f := range n.catalog.Snapshot().All() {
		needed[f.Name] = true
	}
	for _, r := range p.WAL[0].Ranges {
		needed[r.Name] = true
	}
	if len(needed) != 5 {
		t.Fatalf("needed objects: %v", needed)
	}
	for name, content := range contents(t, l.dir) {
		manifest := strings.Contains(name, "/points/") && strings.Contains(content, p.Catalog.Name)
		for how, harm := range harms {
			if manifest && how == "removed" { // Then the restore point does not exist.
				continue
			}
			harm(t, l.dir, name, content)
			_, restored := restoreInto(t.Context(), l, newest, target(t.TempDir()))
			sent, part := l.readPart(newest, "a", "b")
			for what, err := range map[string]error{"verify": l.verify(newest), "restore": restored, "partial restore": part} {
				if want := needed[name] || manifest; want != (err != nil) || want && (!strings.Contains(err.Error(), name) || sent != "") {
					t.Errorf("%s was %s: %s returned %v", name, how, what, err)
				}
			}
			put(t, l.dir, name, content)
		}
	}
}

func TestSkipDamaged(t *testing.T) {
	_, l, p := smallBackup(t)
	harms["removed"](t, l.dir, p.WAL[0].Ranges[1].Name, "")
	dir, sel := t.TempDir(), backup.Selection{SkipDamaged: true}
	r, err := restoreInto(t.Context(), l, sel, target(dir))
	must(t, err)
	if got := open(t, dir).everything(); len(r.Findings) != 1 || got != "a [0 1] [1 1]\nb [1] [1]\n" {
		t.Errorf("findings %q, restored:\n%s", r.Findings, got)
	}
	for name := range contents(t, l.dir) {
		if series.IsObjectName(name) {
			harms["removed"](t, l.dir, name, "")
		}
	}
	if got, err := l.readPart(sel, "a", "b"); err != nil || got != "b [1] [1]\n" {
		t.Errorf("partial restore: %q, %v", got, err)
	}
}

func TestPartHasEachSeriesOnce(t *testing.T) {
	n, l, _ := smallBackup(t)
	n.write("c", 1, 1)
	n.remove("a", 0, 0)
	l.backUp(n)
	if got, err := l.readPart(newest, "b", "a", "b"); err != nil || got != "b [1 2] [1 1]\na [1] [1]\n" {
		t.Errorf("%q, %v", got, err)
	}
}

func TestRefusalChangesNothing(t *testing.T) {
	n, l, _ := smallBackup(t)
	for name, occupy := range map[string]func(*backup.Target){
		"a WAL":     func(to *backup.Target) { put(t, to.Dir, "wal/00000000000000000001.wal", "x") },
		"a catalog": func(to *backup.Target) { put(t, to.Dir, "catalog.db", "x") },
		"a bucket":  func(to *backup.Target) { to.Inspect = n.bucket },
		"a database": func(to *backup.Target) {
			to.CheckCatalog = func(context.Context) error { return catalog.ErrOccupied }
		},
		"another restore's bucket": func(to *backup.Target) {
			other := newLocation(t)
			put(t, other.dir, owner.RestoreMarker, `{"format":2,"id":"other"}`)
			to.Inspect = other
		},
		"a marker of version 0.3.0": func(to *backup.Target) { put(t, to.Dir, "restoring", "backups\n") },
	} {
		to := target(t.TempDir())
		occupy(&to)
		before := contents(t, to.Dir)
		if _, err := restoreInto(t.Context(), l, newest, to); !errors.Is(err, series.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
		if !maps.Equal(before, contents(t, to.Dir)) {
			t.Errorf("%s: the data directory was changed", name)
		}
	}
}

// TestInterruptedRestore kills a restore at each write. No node may use the target until it is resumed.
func TestInterruptedRestore(t *testing.T) {
	n, l, _ := smallBackup(t)
	for writes := int64(0); ; writes++ {
		dir := t.TempDir()
		to, f := target(dir), &fragile{}
		f.left.Store(writes)
		openBucket, install := to.Open, to.Install
		to.Open = func() (_ bucket.Bucket, closeBucket func() error, err error) {
			f.Bucket, closeBucket, err = openBucket()
			return f, closeBucket, err
		}
		to.Install = func(ctx context.Context, path string) error {
			if f.left.Add(-1) < 0 {
				return errKilled
			}
			return install(ctx, path)
		}
		_, err := restoreInto(t.Context(), l, newest, to)
		if err == nil && writes > 4 {
			return
		}
		if !errors.Is(err, errKilled) || !errors.Is(backup.CheckFinished(dir), backup.ErrUnfinished) {
			t.Fatalf("after %d writes: %v, %v", writes, err, backup.CheckFinished(dir))
		}
		if writes > 0 { // Another node of the cluster sees only the bucket.
			c, err := catalog.OpenSQLite(t.Context(), filepath.Join(t.TempDir(), "other.db"), catalog.DefaultOptions(), nil)
			must(t, err)
			if err := owner.New(owner.Options{Catalog: c, Bucket: f.Bucket}).Check(t.Context()); !owner.IsOwnershipError(err) || !strings.Contains(err.Error(), "has not finished") {
				t.Errorf("after %d writes, another node: %v", writes, err)
			}
			must(t, c.Close())
		}
		_, err = restoreInto(t.Context(), l, newest, target(dir))
		must(t, err)
		if r := open(t, dir); r.everything() != n.everything() || len(contents(t, filepath.Join(dir, "objects/default"))) != r.catalog.Snapshot().Len() {
			t.Errorf("after %d writes, restored:\n%s", writes, r.everything())
		}
	}
}

// TestFailedRestoreContinuesWithAnotherPoint: files of the first attempt do not stay behind.
func TestFailedRestoreContinuesWithAnotherPoint(t *testing.T) {
	for how, harm := range harms {
		n, l, dir := open(t, t.TempDir()), newLocation(t), t.TempDir()
		earlier := l.backUp(n)
		n.write("a", 1, 1)
		n.write("a", series.DayMillis, 1)
		l.backUp(n)
		name := onlyFile(n).Name
		harm(t, l.dir, name, contents(t, l.dir)[name])
		if _, err := restoreInto(t.Context(), l, newest, target(dir)); !errors.Is(err, backup.ErrDamaged) || backup.CheckFinished(dir) == nil {
			t.Fatalf("a file was %s: restore returned %v, and a node may start: %v", how, err, backup.CheckFinished(dir) == nil)
		}
		_, err := restoreInto(t.Context(), l, backup.Selection{At: earlier.Time}, target(dir))
		must(t, err)
		if left := contents(t, filepath.Join(dir, "objects")); len(left) > 0 {
			t.Errorf("a file was %s: %d objects were left behind", how, len(left))
		}
	}
}

func TestRestoreHasOneShard(t *testing.T) {
	n, l := open(t, t.TempDir()), newLocation(t)
	pinned := manifest.Assignment{Shards: []int{1}, Tenants: map[series.Tenant]manifest.Placement{"a": {Shards: []int{1}}}}
	must(t, n.catalog.SetLayout(t.Context(), &manifest.Layout{Epoch: 1, Assignment: pinned, Next: &pinned}))
	l.backUp(n)
	if got := l.restore(newest).catalog.Snapshot().Layout(); !got.Equal(&manifest.Assignment{Shards: []int{0}}) || got.Next != nil {
		t.Errorf("restored shards: %+v", got)
	}
}

// undeletable is a bucket that grants no permission to delete.
type undeletable struct{ bucket.Bucket }

func (undeletable) Delete(context.Context, string) error { return errKilled }

// TestResumeAfterCleanup: a restore fails just before or after it installs the catalog, and part of the
// target is removed before the next attempt.
func TestResumeAfterCleanup(t *testing.T) {
	n, l, _ := smallBackup(t)
	for _, tt := range []struct {
		installed bool
		remove    string
	}{{false, "objects"}, {false, "objects/default"}, {false, "restoring.tmp"}, {true, "objects"}, {true, "catalog.db"}, {true, "objects/_catalog"}} {
		dir := t.TempDir()
		to := target(dir)
		if openBucket := to.Open; tt.installed {
			to.Open = func() (bucket.Bucket, func() error, error) {
				b, closeBucket, err := openBucket()
				return undeletable{b}, closeBucket, err
			}
		} else {
			to.Install = func(context.Context, string) error { return errKilled }
		}
		if _, err := restoreInto(t.Context(), l, newest, to); !errors.Is(err, errKilled) {
			t.Fatalf("%+v: %v", tt, err)
		}
		must(t, os.RemoveAll(filepath.Join(dir, tt.remove)))
		_, err := restoreInto(t.Context(), l, newest, target(dir))
		must(t, err)
		if got := open(t, dir).everything(); got != n.everything() {
			t.Errorf("%+v: restored:\n%s", tt, got)
		}
	}
}

func TestRestoreNextToOtherFiles(t *testing.T) {
	n, l, _ := smallBackup(t)
	dir := t.TempDir()
	put(t, dir, "herringbone.yml", "x")
	put(t, dir, "rules/wal.yml", "x")
	_, err := restoreInto(t.Context(), l, newest, target(dir))
	must(t, err)
	if got := open(t, dir).everything(); got != n.everything() || contents(t, dir)["herringbone.yml"] != "x" {
		t.Errorf("restored:\n%s", got)
	}
}

func TestMissingRangeKeepsNodesOff(t *testing.T) {
	_, l, p := smallBackup(t)
	harms["removed"](t, l.dir, p.WAL[0].Ranges[1].Name, "")
	dir := t.TempDir()
	if _, err := restoreInto(t.Context(), l, newest, target(dir)); !errors.Is(err, backup.ErrDamaged) || backup.CheckFinished(dir) == nil {
		t.Errorf("restore returned %v, and a node may start: %v", err, backup.CheckFinished(dir) == nil)
	}
	if _, err := os.Stat(filepath.Join(dir, "objects", owner.RestoreMarker)); err != nil {
		t.Errorf("another node may start on the bucket: %v", err)
	}
}
