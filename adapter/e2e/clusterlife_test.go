package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestInstalledNodeJoinsCluster starts nodes without a configuration first, as a package does, and then follows the errors.
func TestInstalledNodeJoinsCluster(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	const advice = "If no client has written to this node, move its data directory aside"
	database, objects := storagetest.Database(t), storagetest.StartS3(t).URL
	member := func(name, prefix string) string {
		return onPostgres(database, name) + overS3(objects, prefix) + fmt.Sprintf("cluster: {replicas: 3, listen: %q}\n", freeAddress(t))
	}
	a, b := newSQLData(t), newSQLData(t)
	for i, n := range []*sqlData{a, b} {
		n.write()
		n.process.stop()
		n.wantNoUpgradeMessages()
		n.setConfig(member(fmt.Sprint("node-", i), "joined"))
		n.refused(advice)
	}
	a.offline(true, "you can delete", "migrate-storage", "--if-needed")
	for _, prefix := range []string{"unused", "joined"} {
		b.setConfig(member("node-1", prefix))
		b.offline(false, advice, "migrate-storage", "--if-needed")
	}
	if err := os.Rename(b.dir, filepath.Join(t.TempDir(), "aside")); err != nil {
		t.Fatal(err)
	}
	a.start()
	b.start()
	b.awaitStatus("/-/ready?for=writes", http.StatusOK)
}

func (n *runningNode) wantNoUpgradeMessages() {
	n.t.Helper()
	if log := n.process.tail(1000); strings.Contains(log, "older releases") || strings.Contains(log, "upgraded") {
		n.t.Errorf("a new store logged:\n%s", log)
	}
}

func TestMigrateClusterToSQLite(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	database := storagetest.Database(t)
	c := newShardedCluster(t, database, 1, 3)
	c.start(adapterBinary)
	replicas := c.replicas()
	first, others := replicas[0], replicas[1:]
	single := newNode(t, "")
	migrate := func(succeeds bool, says string, flags ...string) {
		t.Helper()
		out := runCommand(t, succeeds, append([]string{"migrate-storage", "--from=" + first.config, "--config.file=" + single.config, "--data.dir=" + first.dir}, flags...)...)
		for _, n := range others {
			if !strings.Contains(out, n.name+": "+says) {
				t.Fatalf("want %q for %s in:\n%s", says, n.name, out)
			}
		}
		if strings.Contains(out, "delete") || strings.Contains(out, c.queryNode.name) || strings.Contains(out, first.name) {
			t.Errorf("unexpected output:\n%s", out)
		}
	}
	db, err := pgx.Connect(t.Context(), database)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.Close(t.Context()) }()
	execute := func(statement string) {
		t.Helper()
		if _, err := db.Exec(t.Context(), statement); err != nil {
			t.Fatal(err)
		}
	}
	restart := func() {
		for _, n := range others {
			n.start()
		}
		for _, n := range others {
			n.awaitStatus("/-/ready?for=writes", http.StatusOK)
		}
	}
	for _, n := range c.nodes() {
		n.wantNoUpgradeMessages()
		n.process.stop()
	}

	restart() // This must clear the clean stops.
	others[0].retry(http.MethodPost, "/api/v1/import/prometheus", "late 1\n")
	if out, err := first.migrate(first.config, single.config); err == nil || !strings.Contains(out, "in use by a running node") {
		t.Errorf("while nodes are running: %v\n%s", err, out)
	}
	for _, n := range others {
		n.process.kill()
	}
	const expireLeases = `UPDATE leases SET expires_at = 1 WHERE name NOT LIKE 'replica/%'`
	execute(expireLeases)
	migrate(false, "did not stop cleanly")
	out := runCommand(t, false, "migrate-storage", "--allow-unflushed-loss", "--from="+others[0].config, "--config.file="+single.config, "--data.dir="+others[0].dir)
	if !strings.Contains(out, "only a cluster can flush") {
		t.Errorf("migrating a replica with unflushed samples:\n%s", out)
	}
	if _, err := os.Stat(filepath.Join(first.dir, "objects")); err == nil {
		t.Error("the refused migration has started to copy files")
	}

	restart()
	for _, n := range others {
		n.process.stop()
	}
	execute(expireLeases)
	setOwnStop := func(state string) {
		execute(fmt.Sprintf(`UPDATE leases SET about = '{"stop": %q}' WHERE name = 'node/%s'`, state, first.name))
	}
	setOwnStop("unclean")
	migrate(false, "recorded a clean stop") // The others did.
	setOwnStop("clean")
	migrate(true, "recorded a clean stop")
	execute(`UPDATE leases SET about = '{"stop": "unclean"}' WHERE name LIKE 'node/shard%'`)
	migrate(true, "did not stop cleanly", "--allow-unflushed-loss")
	execute(`UPDATE leases SET about = '{"version": "0.8.0"}' WHERE name LIKE 'node/shard%'`)
	migrate(true, "has no record")

	first.setConfig("")
	first.startReady()
	if got := first.mustDo(http.MethodGet, "/api/v1/query?query=late[1h]", "", ""); !strings.Contains(got, `"late"`) {
		t.Errorf("the last sample is missing: %s", got)
	}
}
