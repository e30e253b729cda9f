package storage

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/fsys"
	"herringbone/storage/fsck"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/wal"
)

func (r *rig) fsck(o fsck.Options) (found []fsck.Finding) {
	r.t.Helper()
	o.Node = r.opts.Node
	err := fsck.Run(context.Background(), r.fs, r.bucket, r.catalog, r.dir, o, func(f fsck.Finding) { found = append(found, f) })
	if err != nil {
		r.t.Fatal(err)
	}
	return found
}

func wantFindings(t *testing.T, got []fsck.Finding, kind fsck.FindingKind, names ...string) {
	t.Helper()
	if len(got) != len(names) {
		t.Fatalf("findings %+v, want %d", got, len(names))
	}
	for _, name := range names {
		if !slices.ContainsFunc(got, func(f fsck.Finding) bool { return f.Kind == kind && strings.Contains(f.What, name) }) {
			t.Errorf("findings %+v, want one of kind %s that names %s", got, kind, name)
		}
	}
}

// An object is an orphan if no row of the catalog names it; those of removed
// files wait for their collection.
func TestFsckKnowsOrphans(t *testing.T) {
	r := newRig(t, nil)
	ctx := context.Background()
	r.append(floats("m", 1000))
	r.flush()
	for f := range r.store.Snapshot().All() {
		if _, err := r.catalog.Commit(ctx, manifest.Edit{Token: "remove", Remove: []string{f.ID}}); err != nil {
			t.Fatal(err)
		}
	}
	wantFindings(t, r.fsck(fsck.Options{Orphans: true}), fsck.Orphan)
	const orphan = "default/samples/1970-01-01/all/L0-orphan.parquet"
	w, err := r.bucket.Create(ctx, orphan)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if err := w.Commit(); err != nil {
		t.Fatal(err)
	}
	candidates := func() int {
		t.Helper()
		list, err := r.catalog.OrphanCandidates(ctx, time.Now().Add(time.Hour), 10)
		if err != nil {
			t.Fatal(err)
		}
		return len(list)
	}
	wantFindings(t, r.fsck(fsck.Options{Orphans: true}), fsck.Orphan, orphan)
	if n := candidates(); n != 0 {
		t.Errorf("%d orphan candidates, fsck was not asked to record them", n)
	}
	wantFindings(t, r.fsck(fsck.Options{Orphans: true, RecordOrphans: true}), fsck.Orphan, orphan)
	if n := candidates(); n != 1 {
		t.Errorf("%d orphan candidates, there is one orphan", n)
	}
	wantFindings(t, r.fsck(fsck.Options{Orphans: true}), fsck.Orphan, orphan+" is in the bucket but not in the catalog; it has been an orphan candidate since")
}

func TestFsckNamesQuarantinedFiles(t *testing.T) {
	r := newRig(t, nil)
	r.append(floats("m", 1000))
	r.flush()
	var name string
	for f := range r.store.Snapshot().All() {
		name = f.Name
		if err := r.catalog.Quarantine(context.Background(), f.ID, "page 3 has a wrong checksum"); err != nil {
			t.Fatal(err)
		}
	}
	wantFindings(t, r.fsck(fsck.Options{}), fsck.Quarantine, name)
}

// Files of one level that were cut inside a metric may share its name, and no
// series at one time.
func TestFsckFindsSeriesInTwoFilesOfALevel(t *testing.T) {
	r := newRig(t, nil)
	put := func(job string, times ...int64) manifest.File {
		t.Helper()
		m := merged{labels: promlabels.FromStrings("__name__", "m", "job", job), parts: []*series.Samples{{}}}
		for _, ts := range times {
			m.parts[0].AppendFloat(ts, 1, 0)
		}
		f := manifest.File{Kind: manifest.Samples, Days: 1, Level: 2}
		r.put(&f, fillSamples([]*merged{&m}))
		if _, err := r.catalog.Commit(context.Background(), manifest.Edit{Token: f.ID, Add: []manifest.File{f}}); err != nil {
			t.Fatal(err)
		}
		return f
	}
	put("a", 1000, 2000)
	put("b", 1000, 2000)
	put("a", 3000)
	wantFindings(t, r.fsck(fsck.Options{}), fsck.Catalog)
	bad := put("b", 1500, 1600)
	wantFindings(t, r.fsck(fsck.Options{}), fsck.Catalog, bad.Name)
}

// The logs that a node has as one of a cluster are read as well.
func TestFsckFindsDamageInTheLogOfACluster(t *testing.T) {
	r := newRig(t, nil)
	dir := filepath.Join(r.dir, manifest.ShardDir(1))
	if err := fsys.MkdirAll(r.fs, dir); err != nil {
		t.Fatal(err)
	}
	s, err := wal.Create(r.fs, dir, 1)
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := s.Enqueue([]byte("a record that is long enough")); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(s.Sync(s.Size()), s.Close()); err != nil {
		t.Fatal(err)
	}
	wantFindings(t, r.fsck(fsck.Options{}), fsck.WAL)
	files, err := os.ReadDir(dir)
	if err != nil || len(files) != 1 {
		t.Fatalf("%d files, %v", len(files), err)
	}
	name := filepath.Join(dir, files[0].Name())
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	text[bytes.Index(text, []byte("long"))]++
	if err := os.WriteFile(name, text, 0o600); err != nil {
		t.Fatal(err)
	}
	wantFindings(t, r.fsck(fsck.Options{}), fsck.WAL, "is corrupt")
}
