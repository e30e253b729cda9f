package e2e

import (
	"fmt"
	"net/http"
	neturl "net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/catalog"
	"herringbone/storage/storagetest"
)

// offline runs a command on the node's data directory, and checks its output.
func (n *runningNode) offline(succeeds bool, says string, args ...string) {
	n.t.Helper()
	out := runCommand(n.t, succeeds, append(args, "--config.file="+n.config, "--data.dir="+n.dir)...)
	if !strings.Contains(out, says) {
		n.t.Fatalf("%v: want %q in:\n%s", args, says, out)
	}
}

func (n *runningNode) setConfig(text string) { n.configure(func(string) string { return text }) }

// awaitUnready waits until a readiness check fails with a text, and the server log has it too.
func (n *runningNode) awaitUnready(path, says string) {
	n.t.Helper()
	await(n.t, n.name+" to say "+says, time.Minute, func() error {
		if _, err := n.get(path); err == nil || !strings.Contains(err.Error(), "status 503") || !strings.Contains(err.Error(), says) {
			return fmt.Errorf("%s: %w", path, err)
		}
		return nil
	})
	n.awaitLogged(says)
}

func (n *runningNode) awaitLogged(says string) {
	n.t.Helper()
	await(n.t, n.name+" to log "+says, time.Minute, func() error {
		if log := n.process.tail(1000); !strings.Contains(log, says) {
			return fmt.Errorf("the log has:\n%s", log)
		}
		return nil
	})
}

// TestGrowIntoCluster starts the new nodes before the migration, and interrupts that when they can already use its copy.
func TestGrowIntoCluster(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	awaitRoomFor(t, 4)
	first := newSQLData(t)
	first.write()
	first.flush()
	first.write()
	want := first.readAll()
	first.process.kill()

	objects := storagetest.StartS3(t)
	database, bucket := storagetest.Database(t), overS3(objects.URL, "grown")
	member := func(name string) string {
		return onPostgres(database, name) + bucket + fmt.Sprintf("cluster: {replicas: 3, listen: %q}\n", freeAddress(t))
	}
	var added []*runningNode
	for i, flag := range []string{"--cluster.ordinal=1", "--cluster.ordinal=2", "--roles=query"} {
		n := newNode(t, member(fmt.Sprint("added-", i)))
		n.offline(true, "nothing to migrate", "migrate-storage", "--if-needed")
		n.args = append(n.args, flag, "--catalog.wait-for-store")
		n.start()
		n.awaitUnready("/-/ready", "migrate-storage")
		n.awaitStatus("/-/healthy", http.StatusOK)
		added = append(added, n)
	}

	clustered := member("first")
	first.setConfig(clustered)
	first.refused("migrate-storage")
	for _, command := range []string{"catalog rebuild", "catalog rebuild --salvage", "catalog claim"} {
		first.offline(false, "migrate-storage", strings.Fields(command)...)
	}
	if err := catalog.CheckEmptyPostgres(t.Context(), database); err != nil {
		t.Fatal(err)
	}
	first.offline(true, "(empty)", "check-config", "--connect")

	missing := objectFiles(t, first.dir)[0]
	if err := os.Rename(missing, missing+".away"); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		first.offline(false, "the store was not moved", "migrate-storage", "--if-needed")
	}
	if err := os.Rename(missing+".away", missing); err != nil {
		t.Fatal(err)
	}

	obstacle := filepath.Join(first.dir, "tenant-mode.new", "obstacle") // Recording the completion fails.
	if err := os.MkdirAll(obstacle, 0o700); err != nil {
		t.Fatal(err)
	}
	first.offline(false, "run the command again", "migrate-storage", "--if-needed")
	if err := os.RemoveAll(filepath.Dir(obstacle)); err != nil {
		t.Fatal(err)
	}
	added[0].ready()
	added[1].ready()
	added[0].awaitStatus("/-/ready?for=queries", http.StatusOK)
	const query = "query?query=up"
	if _, err := added[0].get("/api/v1/" + query); !failsBecauseOf(err, "first") {
		t.Errorf("a query does not wait for the migrated node's WAL: %v", err)
	}
	if err := added[0].deleteHost("none"); err == nil || !strings.Contains(err.Error(), "first") {
		t.Errorf("a delete does not wait for the migrated node's WAL: %v", err)
	}
	first.refused("migrate-storage")
	first.setConfig("")
	first.refused("interrupted in its last step")
	first.setConfig(clustered)
	first.offline(true, "now complete", "migrate-storage", "--if-needed")
	first.offline(true, "nothing to migrate", "migrate-storage", "--if-needed")

	first.setConfig("")
	first.refused("another kind of catalog database")
	first.offline(false, "another kind of catalog database", "compact")
	first.offline(false, "another kind of catalog database", "catalog", "claim")
	first.offline(false, "another kind of catalog database", "catalog", "rebuild")

	first.setConfig(clustered)
	first.startReady()
	await(t, "the history on the query node", time.Minute, func() error {
		got, err := added[2].readSamples(first.from-1, first.from+sqlDays*86_400_000, everything)
		if err == nil && got.differs(want) != "" {
			err = fmt.Errorf("%s", got.differs(want))
		}
		return err
	})
	await(t, "a delete", time.Minute, func() error { return added[0].deleteHost("none") })
	added[0].mustDo(http.MethodGet, "/api/v1/"+query, "", "")
	first.process.stop()

	first.setConfig(onPostgres(storagetest.Database(t), "first") + strings.Replace(bucket, "grown", "other", 1))
	first.refused("both empty")
	first.offline(false, "both empty", "--roles=query", "--web.listen-address=127.0.0.1:0")
	first.offline(false, "both empty", "catalog", "rebuild")

	// Another application's objects do not pass for a store.
	if err := os.CopyFS(filepath.Join(objects.Root, storagetest.S3Bucket, "other"), fstest.MapFS{"README": {}}); err != nil {
		t.Fatal(err)
	}
	first.refused("both empty")

	// The check also applies if the database answers only after the node has started.
	late, err := neturl.Parse(storagetest.Database(t))
	if err != nil {
		t.Fatal(err)
	}
	slow := storagetest.NewProxy(t, late.Host)
	slow.Delay(10 * time.Second)
	late.Host = slow.Address
	first.setConfig(onPostgres(late.String(), "first") + strings.Replace(bucket, "grown", "other", 1))
	first.start()
	first.awaitStatus("/-/ready?for=writes", http.StatusOK)
	slow.Delay(0)
	first.awaitLogged("both empty")
	first.process.kill()

	first.setConfig("")
	for _, name := range []string{"catalog.db", "objects"} {
		if err := os.RemoveAll(filepath.Join(first.dir, name)); err != nil {
			t.Fatal(err)
		}
		first.refused("another kind of catalog database")
	}
	first.offline(false, "another kind of catalog database", "catalog", "rebuild")
	first.setConfig(strings.Replace(clustered, database, "postgres://nobody@"+freeAddress(t)+"/unavailable", 1))
	first.offline(true, "nothing to migrate", "migrate-storage", "--if-needed")
}

// TestMigrateIfNeededInSteps moves the files first and the catalog later, after a change of mind.
func TestMigrateIfNeededInSteps(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	d := newSQLData(t)
	objects, url := storagetest.StartS3(t).URL, storagetest.Database(t)
	bucket, database := overS3(objects, "steps"), onPostgres(url, "a")
	for _, step := range []struct{ migrateTo, says, runWith string }{
		{bucket, "copied", ""},
		{bucket, "copied", bucket},
		{bucket + database, "verified the catalog", bucket + database},
	} {
		d.write()
		want := d.readAll()
		d.process.stop()
		if step.migrateTo != bucket {
			d.setConfig(overS3(objects, "mistyped") + database)
			d.offline(false, "the store was not moved", "migrate-storage", "--if-needed")
		}
		d.setConfig(step.migrateTo)
		d.offline(true, step.says, "migrate-storage", "--if-needed")
		d.offline(true, "nothing to migrate", "migrate-storage", "--if-needed")
		d.setConfig(step.runWith)
		d.startReady()
		if text := d.readAll().differs(want); text != "" {
			t.Fatalf("with %q: %s", step.runWith, text)
		}
	}

	d.process.stop()
	from := newNode(t, bucket+onPostgres(url, "overridden")).config
	d.setConfig(bucket)
	d.offline(true, "verified the catalog", "migrate-storage", "--from="+from, "--catalog.node=a")
	d.startReady()
}

// TestWaitingNodesRecoverDatabase: only a new data directory waits for the node with ordinal 0.
func TestWaitingNodesRecoverDatabase(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	lost, bucket := storagetest.Database(t), overS3(storagetest.StartS3(t).URL, "recovered")
	d := newSQLDataOn(t, onPostgres(lost, "a")+bucket)
	d.write()
	want := d.readAll()
	await(t, "the catalog log", time.Minute, func() error {
		text, err := os.ReadFile(filepath.Join(d.dir, "catalog-position.json"))
		if err == nil && !strings.Contains(string(text), `"log"`) {
			err = fmt.Errorf("the position is %s", text)
		}
		return err
	})
	d.process.stop()

	empty := storagetest.Database(t)
	replaced := newNode(t, onPostgres(empty, "b")+bucket)
	replaced.args = append(replaced.args, "--catalog.wait-for-store", "--roles=compact")
	replaced.start()
	replaced.awaitLogged("waiting for another node of the store")
	d.setConfig(onPostgres(empty, "a") + bucket)
	d.args = append(d.args, "--catalog.wait-for-store")
	d.startReady()
	d.awaitStatus("/-/ready?for=queries", http.StatusOK)
	if text := d.readAll().differs(want); text != "" {
		t.Error(text)
	}
}

// TestTLSMismatchIsNamed restarts a replica and a query node with the other setting, as a rolling update does, in both directions.
func TestTLSMismatchIsNamed(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const remedy = "restart all nodes together"
	c := newShardedCluster(t, storagetest.Database(t), 1, 3)
	c.start(adapterBinary)
	withoutTLS := func(n *runningNode) {
		n.process.stop()
		n.configure(func(text string) string {
			return regexp.MustCompile(`(cert|key|ca)_file: "[^"]*", `).ReplaceAllString(text, "")
		})
		n.start()
	}
	replicas := c.replicas()
	withoutTLS(c.queryNode)
	c.queryNode.awaitUnready("/-/ready?for=queries", remedy)
	withoutTLS(replicas[2])
	replicas[2].awaitUnready("/-/ready?for=writes", remedy)
	replicas[0].awaitLogged(remedy)
	replicas[0].awaitStatus("/-/ready?for=writes", http.StatusOK)

	withoutTLS(replicas[1])
	replicas[0].awaitUnready("/-/ready?for=writes", remedy)
	replicas[2].awaitStatus("/-/ready?for=writes", http.StatusOK)
}
