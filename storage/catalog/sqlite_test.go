package catalog

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"herringbone/storage/series"
)

func openSQLite(t testing.TB, path string) *Catalog {
	t.Helper()
	c, err := OpenSQLite(t.Context(), path, DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

func TestSQLiteSettings(t *testing.T) {
	path := filepath.Join(t.TempDir(), "a b?c=d%41#e", "catalog.db")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	c := openSQLite(t, path)
	want := map[string]string{
		"journal_mode": "wal",
		"synchronous":  "2",
		"foreign_keys": "1",
		"busy_timeout": "10000",
	}
	for pragma, value := range want {
		var got string
		if err := writePool(c).QueryRow(`PRAGMA ` + pragma).Scan(&got); err != nil || got != value {
			t.Errorf("%s is %q, %v; want %q", pragma, got, err, value)
		}
	}
	for _, suffix := range []string{"", "-wal", "-shm"} {
		file, err := os.Stat(path + suffix)
		if err != nil || file.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v; want mode 0600", path+suffix, file, err)
		}
	}
	if _, err := readPool(c).Exec(`DELETE FROM files`); err == nil {
		t.Error("the pool for reading can write")
	}
}

// Up to 3.51.2 SQLite could damage a database in WAL mode, if one connection wrote it back
// while another committed.
func TestSQLiteVersion(t *testing.T) {
	var got [3]int
	var text string
	if err := readPool(openSQLite(t, filepath.Join(t.TempDir(), "catalog.db"))).QueryRow(`SELECT sqlite_version()`).Scan(&text); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Sscanf(text, "%d.%d.%d", &got[0], &got[1], &got[2]); err != nil || slices.Compare(got[:], []int{3, 51, 3}) < 0 {
		t.Errorf("SQLite is %s, %v", text, err)
	}
}

func TestSQLiteBusy(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog.db")
	c, other := openSQLite(t, path), openSQLite(t, path)
	if _, err := writePool(c).Exec(`PRAGMA busy_timeout = 1`); err != nil {
		t.Fatal(err)
	}
	hold, err := writePool(other).Begin()
	if err != nil {
		t.Fatal(err)
	}
	e := Edit{Token: "1", Add: []File{sampleFile("a", 1)}}
	if _, err := c.Commit(t.Context(), e); !errors.Is(err, series.ErrOverload) {
		t.Errorf("got %v", err)
	}
	if err := hold.Rollback(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Commit(t.Context(), e); err != nil {
		t.Error(err)
	}
}

func TestMissingDirectory(t *testing.T) {
	if _, err := OpenSQLite(t.Context(), filepath.Join(t.TempDir(), "none", "catalog.db"), DefaultOptions(), nil); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("got %v", err)
	}
}

func TestMetrics(t *testing.T) {
	reg := prometheus.NewRegistry()
	c, err := OpenSQLite(t.Context(), filepath.Join(t.TempDir(), "catalog.db"), DefaultOptions(), reg)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	e := Edit{Token: "1", Add: []File{sampleFile("a", 1), sampleFile("b", 1)}}
	for range 2 {
		if _, err := c.Commit(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	c.Commit(t.Context(), Edit{Token: "2", Remove: []string{"x"}})
	c.Commit(t.Context(), Edit{})
	for i, e := range []Edit{{Tombstones: []Tombstone{sampleTombstone("x"), sampleTombstone("y"), sampleTombstone("z")}}, {Lift: []string{"y"}}} {
		e.Token = fmt.Sprint("tombstones", i)
		if _, err := c.Commit(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	_, err = c.AddOrphanCandidates(t.Context(), []string{"v", "w"})
	if err := errors.Join(err, c.ForgetOrphanCandidates(t.Context(), []string{"v"}), c.Quarantine(t.Context(), "a", ""), c.Quarantine(t.Context(), "b", "")); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Commit(t.Context(), Edit{Token: "last", Remove: []string{"b"}}); err != nil {
		t.Fatal(err)
	}
	at := time.UnixMilli(1_700_000_000_000)
	m := []series.Metadata{{Metric: "up", Type: "gauge"}, {Metric: "up", Type: "counter"}, {Metric: "up", Type: "gauge"}}
	for range 3 {
		at = at.Add(15 * time.Minute)
		if err := c.putMetadata(t.Context(), "t", m, at); err != nil {
			t.Fatal(err)
		}
	}
	want := `# HELP herringbone_catalog_commits_total Total number of catalog commits, by result: committed, repeated (no change), conflict, invalid or error.
# TYPE herringbone_catalog_commits_total counter
herringbone_catalog_commits_total{result="committed"} 4
herringbone_catalog_commits_total{result="conflict"} 1
herringbone_catalog_commits_total{result="invalid"} 1
herringbone_catalog_commits_total{result="repeated"} 1
# HELP herringbone_catalog_files Number of live files.
# TYPE herringbone_catalog_files gauge
herringbone_catalog_files 1
# HELP herringbone_catalog_metadata_writes_total Total number of metric metadata rows written because they were new or due for a refresh.
# TYPE herringbone_catalog_metadata_writes_total counter
herringbone_catalog_metadata_writes_total 2
# HELP herringbone_catalog_quarantined_files Number of live files quarantined as corrupt.
# TYPE herringbone_catalog_quarantined_files gauge
herringbone_catalog_quarantined_files 1
# HELP herringbone_catalog_suspects Number of orphan candidates (objects that the catalog does not reference) at the last check.
# TYPE herringbone_catalog_suspects gauge
herringbone_catalog_suspects 1
# HELP herringbone_catalog_tombstones Number of active tombstones from delete requests and retention rules.
# TYPE herringbone_catalog_tombstones gauge
herringbone_catalog_tombstones 2
# HELP herringbone_catalog_version Latest catalog version seen by this process.
# TYPE herringbone_catalog_version gauge
herringbone_catalog_version 4
`
	if err := testutil.GatherAndCompare(reg, strings.NewReader(want), "herringbone_catalog_commits_total",
		"herringbone_catalog_tombstones", "herringbone_catalog_suspects", "herringbone_catalog_quarantined_files",
		"herringbone_catalog_files", "herringbone_catalog_metadata_writes_total", "herringbone_catalog_version"); err != nil {
		t.Error(err)
	}
}

// sample makes a database with some history in it and returns its path and
// what it holds.
func sample(t *testing.T) (path string, want []File) {
	path = filepath.Join(t.TempDir(), "catalog.db")
	c := openSQLite(t, path)
	for i := range 12 {
		e := Edit{Token: fmt.Sprint("token", i), WAL: &WALPosition{Node: "node", Segment: uint64(i + 1)}}
		for j := range 4 {
			e.Add = append(e.Add, sampleFile(fmt.Sprintf("file-%d-%d", i, j), int64(i/3)))
		}
		e.Tables = []Table{{Tenant: "t", Metric: fmt.Sprint("m", i/2), Labels: []string{fmt.Sprint("l", i)}}}
		if i > 0 {
			e.Remove = []string{fmt.Sprintf("file-%d-0", i-1)}
			e.Lift = []string{fmt.Sprintf("tomb-%d", i-1)}
			e.Purged = []Purge{{Tombstone: e.Lift[0], Rows: int64(i), Files: 1}}
		}
		e.Tombstones = []Tombstone{sampleTombstone(fmt.Sprintf("tomb-%d", i))}
		if _, err := c.Commit(t.Context(), e); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.putMetadata(t.Context(), "t", []series.Metadata{{Metric: "up", Help: "help"}}, time.Now()); err != nil {
		t.Fatal(err)
	}
	_, err := c.AddOrphanCandidates(t.Context(), []string{"orphan"})
	if err := errors.Join(err, c.Quarantine(t.Context(), "file-5-1", "a page")); err != nil {
		t.Fatal(err)
	}
	for f := range c.Snapshot().All() {
		want = append(want, *f)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	return path, want
}
