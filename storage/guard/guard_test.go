package guard_test

import (
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"herringbone/internal/fsys"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/owner"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/guard"
	"herringbone/storage/manifest"
	"herringbone/storage/rebuild"
	"herringbone/storage/wal"
)

// guarded is a data directory with a WAL, whose catalog can be replaced.
type guarded struct {
	t       *testing.T
	dir     string
	bucket  bucket.Bucket
	guard   *guard.Guard
	catalog *catalog.Catalog
	owner   *owner.Owner
}

func (g *guarded) must(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

func newGuarded(t *testing.T) *guarded {
	g := &guarded{t: t, dir: t.TempDir()}
	objects, err := bucket.Dir(fsys.OS, filepath.Join(g.dir, "objects"))
	g.must(err)
	g.bucket = objects
	log := filepath.Join(g.dir, manifest.ShardDir(1))
	g.must(errors.Join(os.Mkdir(log, 0o700), os.WriteFile(filepath.Join(log, wal.Name(1)), nil, 0o600)))
	g.must(g.start(filepath.Join(t.TempDir(), "catalog.db"))) // Like a directory of an earlier release, it has no record.
	g.must(g.owner.Check(t.Context()))
	return g
}

// start opens a catalog as a node does.
func (g *guarded) start(path string) (err error) {
	g.guard, err = guard.Open(g.dir)
	g.must(err)
	o := catalog.DefaultOptions()
	o.Shared, o.Verify, o.Commits = true, g.guard.Verify, g.guard.Commits()
	c, err := catalog.OpenSQLite(g.t.Context(), path, o, nil)
	if err != nil {
		return err
	}
	g.t.Cleanup(func() { _ = c.Close() })
	g.catalog, g.owner = c, owner.New(owner.Options{Catalog: c, Bucket: g.bucket})
	return g.guard.Record(g.t.Context(), c, g.owner)
}

func (g *guarded) commit() {
	_, err := g.catalog.Commit(g.t.Context(), manifest.Edit{Token: rand.Text(), WAL: &manifest.WALPosition{Node: rand.Text(), Segment: 1}})
	g.must(errors.Join(err, g.guard.Record(g.t.Context(), g.catalog, g.owner)))
}

// dump returns the path of a copy of the catalog.
func (g *guarded) dump() string {
	ctx, name, path := g.t.Context(), "dump-"+rand.Text(), filepath.Join(g.t.TempDir(), "catalog.db")
	catalogtest.WriteCopy(g.t, g.catalog, g.bucket, name)
	r, err := owner.ReadCopy(ctx, g.bucket, name)
	g.must(err)
	_, err = catalog.Import(ctx, r, path)
	g.must(errors.Join(err, r.Close()))
	return path
}

// offline changes a catalog as a command does.
func (g *guarded) offline(path string, change func(*catalog.Catalog) error) {
	c, err := catalog.OpenSQLite(g.t.Context(), path, catalog.DefaultOptions(), nil)
	g.must(err)
	g.must(errors.Join(change(c), c.Close()))
}

func (g *guarded) wantRefused(path string) {
	g.t.Helper()
	if err := g.start(path); !errors.Is(err, catalog.ErrWrongHistory) {
		g.t.Fatalf("got %v, want a refusal", err)
	}
}

func TestGuardRefusesRevertedCatalog(t *testing.T) {
	g := newGuarded(t)
	g.commit()
	old := g.dump()
	g.commit()
	current := g.dump()
	g.must(g.start(current))
	g.wantRefused(old)
	g.must(g.start(filepath.Join(t.TempDir(), "empty.db"))) // The owner check rejects it, and the record stays.
	g.wantRefused(old)

	g.offline(old, func(c *catalog.Catalog) error {
		return rebuild.Claim(t.Context(), c, fsys.OS, t.TempDir(), "another node")
	})
	g.must(g.start(old))
	g.wantRefused(current) // Its version is higher, but its epoch has ended.
}

// The owner's check has succeeded before the database was emptied under a running node.
func TestGuardDoesNotRecordAnEmptiedCatalog(t *testing.T) {
	g := newGuarded(t)
	g.commit()
	want := g.guard.Saved()
	empty, err := catalog.OpenSQLite(t.Context(), filepath.Join(t.TempDir(), "empty.db"), catalog.DefaultOptions(), nil)
	g.must(err)
	g.must(errors.Join(g.guard.Record(t.Context(), empty, g.owner), empty.Close()))
	if !reflect.DeepEqual(g.guard.Saved(), want) {
		t.Errorf("the record is %+v, want %+v", g.guard.Saved(), want)
	}
}

func TestGuardRefusesLostCommitAtHigherVersion(t *testing.T) {
	g := newGuarded(t)
	g.commit()
	old := g.dump()
	g.commit()
	g.offline(old, func(c *catalog.Catalog) error {
		_, err := c.Commit(t.Context(), manifest.Edit{Token: "another node", Least: 100})
		return err
	})
	g.offline(old, func(c *catalog.Catalog) error {
		stale, err := g.guard.Stale(t.Context(), c)
		if !stale {
			t.Error("commands do not find the catalog stale")
		}
		return err
	})
	g.wantRefused(old)
	g.must(os.Remove(filepath.Join(g.dir, guard.PositionName)))
	g.wantRefused(old) // The mark also stops a node that has no record.
}

func TestGuardRefusesWALFromBeforeRestore(t *testing.T) {
	g := newGuarded(t)
	g.commit()
	restored, log := g.dump(), filepath.Join(g.dir, manifest.ShardDir(1))
	g.offline(restored, func(c *catalog.Catalog) error { return c.MarkRestored(t.Context()) })
	g.wantRefused(restored)
	g.must(os.Remove(filepath.Join(g.dir, guard.PositionName)))
	g.wantRefused(restored)

	aside := filepath.Join(t.TempDir(), "wal")
	g.must(os.Rename(log, aside))
	g.must(g.start(restored))
	g.must(os.Rename(aside, log)) // As if the node had written it since.
	g.must(g.start(restored))
}
