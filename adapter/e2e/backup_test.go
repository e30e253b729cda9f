package e2e

import (
	"errors"
	"fmt"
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

// TestDisastersOfACluster: the nodes of a cluster and its database are lost, and the bucket is left. A new cluster has
// all that was in files. Then the bucket is lost as well, and the backup is left. Another one has everything that was
// acknowledged before the last copy, also what was in no file.
func TestDisastersOfACluster(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r := prepareReplicas(t, 3, 3)
	backup := fmt.Sprintf("backup: {to: 's3://%s/backup', every: 1s}\n", storagetest.S3Bucket)
	for _, n := range r.nodes {
		n.configure(func(text string) string {
			return strings.Replace(text, "flush_interval: 1s", "flush_interval: 1h", 1) + backup
		})
	}
	r.startAll()
	write := func(cohort string) {
		for _, w := range r.writers {
			w.begin(cohort)
		}
		r.load(func() { r.awaitWrites(100) })
	}
	write("in files")
	r.nodes[0].flush()
	r.loseNodes()
	r.again("catalog", "rebuild")
	write("in the logs")
	for _, n := range r.nodes {
		n.awaitBackup()
	}
	r.loseNodes()
	for _, n := range r.nodes {
		n.configure(func(text string) string { return strings.Replace(text, "/replicas,", "/new,", 1) })
	}
	r.again("restore")
	r.nodes[1].process.stop()
	r.nodes[1].fsck() // This node has never had a WAL of its own.
}

// TestRestoreIntoUsedDatabase: the refusal comes before the bucket or the directory is touched. A restore into an empty
// database succeeds, and its directory then refuses to start a new store in SQLite.
func TestRestoreIntoUsedDatabase(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	objects, location := storagetest.StartS3(t), t.TempDir()
	n := newNode(t, onPostgres(storagetest.Database(t), "a")+overS3(objects.URL, "live"))
	n.startReady()
	n.importText("m 1 1700000000000\n")
	runCommand(t, true, "backup", "--url="+n.url(""), "--to="+location)
	n.process.stop()
	n.configure(func(text string) string { return strings.Replace(text, "/live", "/empty", 1) })
	dir := filepath.Join(t.TempDir(), "new")
	if out := runCommand(t, false, "restore", "--from="+location, "--config.file="+n.config, "--to="+dir); !strings.Contains(out, "already contains a catalog") || strings.Contains(out, "again") {
		t.Errorf("output: %s", out)
	}
	for _, path := range []string{dir, filepath.Join(objects.Root, storagetest.S3Bucket, "empty")} {
		if _, err := os.Stat(path); err == nil {
			t.Errorf("%s was created", path)
		}
	}

	restored := newNode(t, onPostgres(storagetest.Database(t), "a")+overS3(objects.URL, "empty")+"cluster: {replicas: 3}\n")
	runCommand(t, true, "restore", "--from="+location, "--config.file="+restored.config, "--to="+restored.dir)
	restored.setConfig("")
	restored.refused("another kind of catalog database")
}

// TestUnfinishedRestore: nothing uses a directory whose restore failed halfway, until the restore is repeated.
func TestUnfinishedRestore(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	from, n, location := newNode(t, ""), newNode(t, ""), t.TempDir()
	from.startReady()
	from.importText("m 1 1700000000000\n")
	runCommand(t, true, "backup", "--url="+from.url(""), "--to="+location)
	err := filepath.Walk(filepath.Join(location, "default"), func(path string, info os.FileInfo, err error) error {
		if err != nil || info.IsDir() {
			return err
		}
		return os.WriteFile(path, make([]byte, info.Size()), 0o600)
	})
	if err != nil {
		t.Fatal(err)
	}
	runCommand(t, false, "restore", "--from="+location, "--to="+n.dir)
	for _, args := range [][]string{{"--web.listen-address=" + n.address}, {"catalog", "rebuild"}, {"catalog", "claim"}, {"fsck"}} {
		if out := runCommand(t, false, append(args, "--data.dir="+n.dir)...); !strings.Contains(out, "has not finished") {
			t.Errorf("%v: %s", args, out)
		}
	}
	runCommand(t, true, "backup", "--url="+from.url(""), "--to="+location)
	runCommand(t, true, "restore", "--from="+location, "--to="+n.dir)
	n.startReady()
	if got := n.exportedLines(); len(got) != 1 {
		t.Errorf("restored %q", got)
	}
}

// TestRelease030BackupIsAdopted: an upgraded store continues its backup in the same location, and an
// empty node may not.
func TestRelease030BackupIsAdopted(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	location, want := t.TempDir(), loadRelease030(t)
	unpack(t, "fdbc527/backup.tar.gz", location)
	empty := newNode(t, "")
	empty.startReady()
	if out := runCommand(t, false, "backup", "--url="+empty.url(""), "--to="+location); !strings.Contains(out, "another store") {
		t.Errorf("an empty node: %s", out)
	}
	n := newNode(t, fmt.Sprintf("tenants: {mode: token}\nbackup: {to: %q, every: 1s}\n", location))
	unpack(t, "fdbc527/data.tar.gz", n.dir)
	n.startReady()
	(&runningNode{server: n.withHeader("Authorization", "Bearer "+want.OperatorToken)}).awaitBackup()
	n.process.kill()
	restored := newNode(t, "tenants: {mode: token}\n")
	if out := runCommand(t, true, "restore", "--from="+location, "--to="+restored.dir); strings.Contains(out, "0.3.0") {
		t.Errorf("an old restore point was used: %s", out)
	}
	restored.startReady()
	want.check(t, restored)
}

// TestRebuildPausesRetention: settings made just before a stop survive a rebuild. Those that may not
// have survived cannot cause data to expire before an administrator has agreed.
func TestRebuildPausesRetention(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, "")
	n.startReady()
	n.importText("m 1 1700000000000\n")
	runCommand(t, true, "tenant", "create", "archive", "retention=10y", "--url="+n.url(""))
	n.process.stop()
	for _, name := range []string{"catalog.db", "objects/_catalog/log"} {
		if err := os.RemoveAll(filepath.Join(n.dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if out := runCommand(t, true, "catalog", "rebuild", "--salvage", "--data.dir="+n.dir); !strings.Contains(out, "resume-retention") {
		t.Errorf("output: %s", out)
	}
	n.configure(func(string) string { return "storage: {retention: 30d}\nretention: {max_share: 1}\n" })
	n.startReady()
	if settings := n.mustDo(http.MethodGet, "/api/v1/admin/tenants/archive", "", ""); !strings.Contains(settings, "10y") {
		t.Errorf("settings: %s", settings)
	}
	if _, err := n.do(http.MethodPost, "/-/expire", "", nil); err == nil || len(n.exportedLines()) != 1 {
		t.Errorf("retention ran while it was paused: %v", err)
	}
	runCommand(t, true, "catalog", "resume-retention", "--data.dir="+n.dir)
	if n.mustDo(http.MethodPost, "/-/expire", "", ""); len(n.exportedLines()) != 0 {
		t.Error("retention did not resume")
	}
}

// loseNodes kills all nodes, and removes their directories and their database.
func (r *replicasTest) loseNodes() {
	r.t.Helper()
	for _, n := range r.nodes {
		n.process.kill()
		if err := os.RemoveAll(n.dir); err != nil {
			r.t.Fatal(err)
		}
	}
	r.loseCatalog()
}

// again runs a command for the first node, starts all, and compares what they have with what was acknowledged.
func (r *replicasTest) again(command ...string) {
	r.t.Helper()
	first := r.nodes[0]
	out, err := exec.Command(adapterBinary, append(command, "--config.file="+first.config, "--data.dir="+first.dir)...).CombinedOutput()
	if err != nil {
		r.t.Fatalf("%v: %v\n%s", command, err, out)
	}
	r.startAll()
	for _, n := range r.nodes {
		r.node = n
		r.verifyAll()
	}
	r.t.Logf("after %v, %d samples acknowledged, %d read back and compared: %s", command, r.acked(), r.verdict.samples, out)
}

// configure changes the configuration file of a node that does not run.
func (n *runningNode) configure(change func(string) string) {
	n.t.Helper()
	text, err := os.ReadFile(n.config)
	if err == nil {
		err = os.WriteFile(n.config, []byte(change(string(text))), 0o600)
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

// TestBackupInsideLiveBucket: the command has the credentials, but not the node's bucket URL.
func TestBackupInsideLiveBucket(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	objects := storagetest.StartS3(t)
	n, other := newNode(t, overS3(objects.URL, "live")), newNode(t, overS3(objects.URL, "unused"))
	n.startReady()
	args := []string{"backup", "--url=" + n.url(""), "--config.file=" + other.config}
	if out := runCommand(t, false, append(args, "--to=s3://"+storagetest.S3Bucket+"/live/a/b")...); !strings.Contains(out, "is the bucket of a store") {
		t.Errorf("output: %s", out)
	}
	runCommand(t, true, append(args, "--to=s3://"+storagetest.S3Bucket+"/backups/a")...)

	inside := newNode(t, overS3(objects.URL, "second")+fmt.Sprintf("backup: {to: 's3://%s/live/c', every: 1s}\n", storagetest.S3Bucket))
	leftover := filepath.Join(inside.dir, "backup.tmp", "left-by-a-crash")
	if err := os.MkdirAll(leftover, 0o700); err != nil {
		t.Fatal(err)
	}
	inside.startReady()
	await(t, "continuous backup to be rejected", time.Minute, func() error {
		if failures, err := inside.metricValue("herringbone_backup_failures_total"); err != nil || failures > 0 {
			return err
		}
		return errors.New("no backup has failed")
	})
	if _, err := os.Stat(leftover); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("temporary files were not removed: %v", err)
	}
}
