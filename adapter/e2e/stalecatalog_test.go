package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// lastToHoldFormat1 is 0.10.0, the last release that can run at format version 1.
const lastToHoldFormat1 = "9ff6017d"

// TestStaleCatalogAndOldDirectory: 0.10.0 leaves a store without a log. A node rejects a database that was reverted until it is
// rebuilt, and a restored one until its data directory is empty.
func TestStaleCatalogAndOldDirectory(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	databases, objects, location := storagetest.SharedPostgres(t), storagetest.StartS3(t).URL, t.TempDir()
	url := databases.Database()
	database := path.Base(strings.Split(url, "?")[0])
	n := newNode(t, "storage: {max_format_version: 1}\n"+onPostgres(url, "a")+overS3(objects, "live"))
	n.binary = findBinary(t, lastToHoldFormat1)
	use := func(url, prefix string) {
		n.configure(func(string) string { return onPostgres(url, "a") + overS3(objects, prefix) })
	}
	wantSamples := func(want []string) {
		t.Helper()
		n.startReady()
		if got := n.exportedLines(); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
		n.process.stop()
	}
	n.startReady()
	n.importText("kept 1 1700000000000\ndeleted 1 1700000000000\n")
	runCommand(t, true, "backup", "--url="+n.url(""), "--to="+location)
	atBackup := n.exportedLines()
	n.process.stop()
	if err := databases.Exec("postgres", fmt.Sprintf("CREATE DATABASE %[1]s_dump TEMPLATE %[1]s", database)); err != nil {
		t.Fatal(err)
	}
	n.startReady()
	n.mustDo(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=deleted", "", "") // It leaves no gap in the WAL.
	latest := n.exportedLines()
	n.process.stop()

	n.binary = adapterBinary
	dump := strings.Replace(url, "/"+database, "/"+database+"_dump", 1)
	use(dump, "live")
	n.refused("the catalog is stale")
	from := path.Join(t.TempDir(), "from.yml")
	if err := os.Rename(n.config, from); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.config, []byte(onPostgres(dump, "a")+overS3(objects, "moved")), 0o600); err != nil {
		t.Fatal(err)
	}
	if out := runCommand(t, false, "migrate-storage", "--from="+from, "--config.file="+n.config, "--data.dir="+n.dir); !strings.Contains(out, "the catalog is stale") {
		t.Errorf("migration to another bucket: %s", out)
	}
	if err := os.Rename(from, n.config); err != nil {
		t.Fatal(err)
	}
	if out := runCommand(t, false, "compact", "--config.file="+n.config, "--data.dir="+n.dir); !strings.Contains(out, "the catalog is stale") {
		t.Errorf("compact: %s", out)
	}
	rebuild := []string{"catalog", "rebuild", "--config.file=" + n.config, "--data.dir=" + n.dir}
	if out := runCommand(t, false, rebuild...); !strings.Contains(out, "to an empty database") {
		t.Errorf("rebuild over the dump: %s", out)
	}
	use(databases.Database(), "live")
	runCommand(t, true, rebuild...)
	wantSamples(latest)

	use(databases.Database(), "restored")
	if out := runCommand(t, true, "restore", "--from="+location, "--config.file="+n.config, "--to="+t.TempDir()); !strings.Contains(out, "revoked since then work again") {
		t.Errorf("no notice about tokens: %s", out)
	}
	n.refused("start this node with an empty data directory")
	if err := os.RemoveAll(n.dir); err != nil {
		t.Fatal(err)
	}
	wantSamples(atBackup)
	wantSamples(atBackup) // With the WAL that the restored store has written.
}

// TestRebuildRestoredStoreIntoPostgres: a store that was restored to SQLite keeps its WAL when its catalog is rebuilt into PostgreSQL.
func TestRebuildRestoredStoreIntoPostgres(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	url, objects, location := storagetest.Database(t), storagetest.StartS3(t).URL, t.TempDir()
	n := newNode(t, overS3(objects, "live"))
	n.startReady()
	n.importText("kept 1 1700000000000\n")
	runCommand(t, true, "backup", "--url="+n.url(""), "--to="+location)
	n.process.stop()
	if err := os.RemoveAll(n.dir); err != nil {
		t.Fatal(err)
	}
	n.configure(func(string) string { return overS3(objects, "restored") })
	runCommand(t, true, "restore", "--from="+location, "--config.file="+n.config, "--to="+n.dir)
	n.startReady()
	n.importText("later 1 1700000000000\n")
	want := n.exportedLines()
	n.process.stop()

	n.configure(func(string) string { return onPostgres(url, "a") + overS3(objects, "restored") })
	n.offline(false, "has not been migrated", "catalog", "rebuild")
	if err := os.Remove(filepath.Join(n.dir, "catalog.db")); err != nil {
		t.Fatal(err)
	}
	runCommand(t, true, "catalog", "rebuild", "--config.file="+n.config, "--data.dir="+n.dir)
	n.startReady()
	if got := n.exportedLines(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	n.process.stop()

	n.configure(func(string) string { return onPostgres(url, "renamed") + overS3(objects, "restored") })
	n.refused("catalog.node")
}
