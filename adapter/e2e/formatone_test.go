package e2e

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"herringbone/internal/fsys/fsystest"
	"herringbone/internal/tier"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// replacedIn040 is a file that compaction has replaced in the data directory of 0.4.0.
const replacedIn040 = "objects/team-a/samples/2026-10-31/all/L0-01MAVKTWXHXKKCP5VJ8EQED2Z3.parquet"

func (n *runningNode) hasCatalogLog() bool {
	entries, _ := filepath.Glob(filepath.Join(n.dir, "objects/_catalog/log/*")) // The pattern is valid.
	return len(entries) > 0
}

func (n *runningNode) checkCollected(name string) error {
	if _, err := os.Stat(filepath.Join(n.dir, name)); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(fmt.Errorf("%s has not been deleted", name), err)
	}
	return nil
}

// Garbage collection needs the catalog log, and starting that needs space. A store at format version 1 must get both from less
// space than the node reserves.
func TestFormatOneOnAFullDisk(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	fsystest.SmallDisk(t, 32<<20, func(disk string) {
		commit := releasedStores["0.4.0"]
		want, n := loadReleasedStore(t, commit), newNode(t, releasedConfig+"collection: {interval: 1s}\n")
		n.move(filepath.Join(disk, "data"))
		unpack(t, commit+"/data.tar.gz", n.dir)
		little, plenty := filepath.Join(disk, "little"), filepath.Join(disk, "plenty")
		if err := errors.Join(os.WriteFile(little, make([]byte, 512<<10), 0o600), os.WriteFile(plenty, make([]byte, 16<<20), 0o600)); err != nil {
			t.Fatal(err)
		}
		fillDisk(t, disk)
		n.startReady()
		for name, tenant := range want.Tenants {
			if err := hasSamples(n.withToken(tenant.Token), `{host!=""}`, tenant.Samples); err != nil {
				t.Errorf("tenant %s: %v", name, err)
			}
		}
		if n.hasCatalogLog() || n.checkCollected(replacedIn040) == nil {
			t.Fatal("the log has started, or a file was deleted without it")
		}

		if err := os.Remove(little); err != nil {
			t.Fatal(err)
		}
		operator := n.withToken(want.OperatorToken)
		if _, err := operator.do(http.MethodPost, "/-/flush", "", nil); err == nil { // The reserve takes all that is free.
			t.Fatal("a flush succeeded without room for the reserve")
		}
		await(t, "garbage collection", time.Minute, func() error { return n.checkCollected(replacedIn040) })
		if !n.hasCatalogLog() {
			t.Error("a file was deleted without the log")
		}

		if err := os.Remove(plenty); err != nil {
			t.Fatal(err)
		}
		await(t, "a flush", time.Minute, func() error {
			_, err := operator.do(http.MethodPost, "/-/flush", "", nil)
			return err
		})
		want.check(t, n)
		n.process.stop()
		n.fsck()
	})
}

func TestCompactCommandRaisesFormatOne(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	commit, n := releasedStores["0.4.0"], newNode(t, releasedConfig)
	unpack(t, commit+"/data.tar.gz", n.dir)
	compact := []string{"compact", "--config.file=" + n.config, "--data.dir=" + n.dir, "--override-retention"}
	if runCommand(t, true, append(compact, "--plan")...); n.hasCatalogLog() {
		t.Fatal("--plan has started the log")
	}
	if runCommand(t, true, compact...); !n.hasCatalogLog() {
		t.Fatal("the store has no log")
	}
	if err := n.checkCollected(replacedIn040); err != nil {
		t.Error(err)
	}
	n.startReady()
	loadReleasedStore(t, commit).check(t, n)
}

// A restore flushes the WAL of its backup.
func TestRestoreRaisesFormatOne(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	dir := t.TempDir()
	waysToOpen(releasedStores["0.4.0"])["backup"](t, dir)
	c, err := catalog.OpenSQLite(t.Context(), filepath.Join(dir, "catalog.db"), catalog.DefaultOptions(), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if c.Format() != series.SplitIndexFormat {
		t.Errorf("the restored store has format version %d", c.Format())
	}
}
