package e2e

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// refused starts a node that must end by itself, and wants a part of what it says.
func (n *runningNode) refused(says string) {
	n.t.Helper()
	out, err := exec.Command(adapterBinary, append([]string{"--web.listen-address=127.0.0.1:0", "--config.file=" + n.config, "--data.dir=" + n.dir}, n.args[3:]...)...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), says) {
		n.t.Fatalf("%v, want %q in:\n%s", err, says, out)
	}
}

// TestOneBucket: in S3, a second node with a catalog of its own is refused, and a node whose
// catalog's database is lost gets it again, into an empty one. A database with another catalog is
// left alone.
func TestOneBucket(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	databases, store := storagetest.SharedPostgres(t), overS3(storagetest.StartS3(t).URL, "one")
	lost := databases.Database()
	d := newSQLDataOn(t, onPostgres(lost, "a")+store)
	for range 3 {
		d.write()
		d.flush()
	}
	d.write()
	want := d.readAll()
	newNode(t, store).refused("belongs to another catalog")
	d.process.kill()
	d.loseCopies()

	rebuild := func(url string) (string, error) {
		d.config = filepath.Join(t.TempDir(), "next.yml")
		if err := os.WriteFile(d.config, []byte(onPostgres(url, "a")+store), 0o600); err != nil {
			t.Fatal(err)
		}
		d.args[0] = "--config.file=" + d.config
		out, err := exec.Command(adapterBinary, "catalog", "rebuild", d.args[0], "--data.dir="+d.dir).CombinedOutput()
		return string(out), err
	}
	other := databases.Database()
	o := newSQLDataOn(t, onPostgres(other, "b"))
	o.write()
	o.flush()
	o.process.stop()
	if out, err := rebuild(other); err == nil || !strings.Contains(out, "to an empty database") {
		t.Errorf("over another catalog: %v\n%s", err, out)
	}
	next := databases.Database()
	for _, says := range []string{"from the log", "nothing was done"} {
		if out, err := rebuild(next); err != nil || !strings.Contains(out, says) {
			t.Fatalf("%v, want %q in:\n%s", err, says, out)
		}
	}
	d.startReady()
	if text := d.readAll().differs(want); text != "" {
		t.Error(text)
	}
	d.checkSeries("after the catalog was made again")
	d.process.stop()
	d.fsck()
}

// TestLostCatalogOfACluster: all nodes were killed, with samples that are only in their logs, and the
// database is empty. They recover it by themselves, and have their places and what was
// acknowledged.
func TestLostCatalogOfACluster(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := newReplicasTest(t, 3, 3)
	for i, cohort := range []string{"in files", "flushed", "in the logs"} {
		for _, w := range r.writers {
			w.begin(cohort)
		}
		r.load(func() { r.awaitWrites(100) })
		if i < 2 {
			r.nodes[i].flush()
		}
	}
	for _, n := range append(r.nodes[:3:3], r.reader) {
		n.process.kill()
	}
	r.loseCatalog()
	r.reader.start()
	r.startAll()
	r.reader.ready()
	for _, n := range append(r.nodes[:3:3], r.reader) {
		r.node = n
		await(t, "an answer", time.Minute, func() error {
			_, err := n.do(http.MethodGet, "/api/v1/query?query=1%2Bup", "", nil)
			return err
		})
		r.verifyAll()
	}
	t.Logf("%d samples acknowledged, %d read back and compared", r.acked(), r.verdict.samples)
}
