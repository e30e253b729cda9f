package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestMetamorphicCatalogLoss is TestMetamorphic while the database is lost or reverted, the disk is reverted, and the node
// is killed during uploads of the log. No command is run, and requests need tokens. Even seeds use PostgreSQL. Every second one
// of those has another replica, which can lose its disk, and the two start in any order.
func TestMetamorphicCatalogLoss(t *testing.T) {
	tier.In(t, tier.Normal, tier.Model)
	t.Parallel()
	objects, databases, first := storagetest.StartS3(t), storagetest.SharedPostgres(t), seed.For(t)
	for n := first; n < first+tier.Size[uint64](1, 2, 50); n++ {
		t.Run(fmt.Sprintf("SEED=%d", n), func(t *testing.T) {
			t.Parallel()
			r := &catalogLoss{recovery: &recovery{databases: databases, tenants: map[string]string{}}, proxy: newS3Proxy(t, objects.URL, seed.Rand(t))}
			t.Cleanup(func() { r.dropDatabases(t) })
			if r.bucket = overS3(r.proxy.URL, fmt.Sprint(n)); n%2 == 0 {
				r.catalog = onPostgres(r.newDatabase(), "a")
			}
			settings := r.catalog + r.bucket
			if n%4 == 2 {
				cluster := func() string { return fmt.Sprintf("cluster: {replicas: 2, listen: %q}\n", freeAddress(t)) }
				r.peer = newNode(t, "roles: [ingest]\n"+historyConfig+historyWriteConfig+strings.Replace(settings, "node: a", "node: b", 1)+cluster())
				r.peer.start()
				settings += cluster()
			}
			r.history = newHistory(t, n, settings)
			r.requireTokens()
			for range 3 {
				r.work()
				r.save()
				r.workAndRevoke()
				r.disaster()
				r.startAll()
				r.check()
				r.checkTokens()
			}
			r.killAll()
			r.fsck()
		})
	}
}

type catalogLoss struct {
	*recovery
	proxy        *s3Proxy
	disks, dumps []string
	peer         *runningNode // nil without a cluster.
	tokens       []*modelToken
}

type modelToken struct {
	ID, Token string
	revoked   bool
}

func (r *catalogLoss) requireTokens() {
	operator := newTenantModel(r.rng, r.note, r.runningNode).operator
	r.command("tenant", "mode", "token")
	r.awaitStatus("/api/v1/labels", http.StatusUnauthorized)
	r.client = r.withToken(operator).client
}

// workAndRevoke revokes a token during other work, because with PostgreSQL that takes 10 seconds.
func (r *catalogLoss) workAndRevoke() {
	k := r.tokens[r.rng.IntN(len(r.tokens))]
	var revocation errgroup.Group
	if !k.revoked {
		r.note("revoke token %s", k.ID)
		revocation.Go(func() error { _, err := r.do(http.MethodDelete, "/api/v1/admin/tokens/"+k.ID, "", nil); return err })
	}
	r.work()
	r.must(revocation.Wait())
	k.revoked = true
}

func (r *catalogLoss) createToken() {
	var response struct{ Data *modelToken }
	body := fmt.Sprintf(`{"name": "k%d", "tenants": ["default"], "rights": ["read"]}`, len(r.tokens))
	r.must(json.Unmarshal([]byte(r.mustDo(http.MethodPost, "/api/v1/admin/tokens", "application/json", body)), &response))
	r.note("create token %s", response.Data.ID)
	r.tokens = append(r.tokens, response.Data)
}

func (r *catalogLoss) checkTokens() {
	for _, k := range r.tokens {
		if s := r.withToken(k.Token); k.revoked {
			r.must(wantStatus(s, http.MethodGet, "/api/v1/labels", http.StatusUnauthorized))
		} else {
			s.mustDo(http.MethodGet, "/api/v1/labels", "", "")
		}
	}
}

func (r *catalogLoss) killAll() {
	if r.process.kill(); r.peer != nil {
		r.peer.process.kill()
	}
}

var waitsForOthers = regexp.MustCompile("waiting for another node|no quorum")

// startAll starts the second node together with the first one, or when that has got as far as it can alone.
func (r *catalogLoss) startAll() {
	nodes := []*runningNode{r.runningNode}
	if r.peer != nil {
		nodes = slices.Insert(nodes, r.rng.IntN(2), r.peer)
	}
	for i, n := range nodes {
		r.note("start the peer: %v", n == r.peer)
		if n.start(); i < len(nodes)-1 && r.rng.IntN(3) > 0 {
			await(r.t, "the first node to be ready, or to say why not", time.Minute, func() error {
				if _, err := n.get("/-/ready"); !waitsForOthers.MatchString(fmt.Sprint(err)) {
					return err
				}
				return nil
			})
		}
	}
	for _, n := range nodes {
		n.ready()
	}
	r.awaitStartUp()
	r.expire()
}

func (r *catalogLoss) work() {
	steps := []func(){r.send, r.flushNow, r.compactAll, r.deleteSeries, r.deleteSeries, r.collect, r.changeTenant, r.eraseTenant}
	for range 3 {
		steps[r.rng.IntN(len(steps))]()
	}
	r.createToken()
	r.send()
}

// eraseTenant also makes the node trim the log.
func (r *catalogLoss) eraseTenant() {
	if r.tenants["t0"] != "" && r.catalog == "" { // With PostgreSQL, it waits for other nodes.
		r.note("erase tenant t0")
		r.mustDo(http.MethodDelete, "/api/v1/admin/tenants/t0", "", "")
		delete(r.tenants, "t0")
	}
}

func (r *catalogLoss) must(err error) {
	if r.t.Helper(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *catalogLoss) save() {
	r.note("take snapshot %d", len(r.disks))
	r.killAll()
	r.disks = append(r.disks, r.t.TempDir())
	r.must(os.CopyFS(r.disks[len(r.disks)-1], os.DirFS(r.dir)))
	if r.catalog != "" {
		dump := fmt.Sprint(r.used[0], "_", len(r.dumps))
		r.must(r.databases.Exec("postgres", "CREATE DATABASE "+dump+" TEMPLATE "+r.used[0]))
		r.dumps, r.used = append(r.dumps, dump), append(r.used, dump)
	}
	r.startAll()
}

func (r *catalogLoss) disaster() {
	disk, database := r.rng.IntN(2*len(r.disks)), r.rng.IntN(len(r.disks)+1)
	r.note("revert the disk to snapshot %d and the database to snapshot %d; higher numbers keep the disk and lose the database", disk, database)
	if disk < len(r.disks) {
		r.flush() // The revert destroys the only copy of unflushed samples.
	} else if r.rng.IntN(2) == 0 {
		r.killDuringCommit()
	}
	if r.killAll(); disk < len(r.disks) {
		r.removeData("")
		r.must(os.CopyFS(r.dir, os.DirFS(r.disks[disk])))
	}
	if r.peer != nil && database == len(r.disks) && r.rng.IntN(2) == 0 {
		r.note("the peer loses its disk")
		r.must(os.RemoveAll(r.peer.dir))
	}
	if r.catalog != "" {
		template := slices.Concat(r.dumps, []string{"template0"})[database]
		r.must(r.databases.Exec("postgres", "DROP DATABASE "+r.used[0]+" WITH (FORCE)"))
		r.must(r.databases.Exec("postgres", "CREATE DATABASE "+r.used[0]+" TEMPLATE "+template))
	} else if r.removeData("catalog.db"); database < len(r.disks) {
		for _, name := range []string{"catalog.db", "catalog.db-wal"} {
			content, err := os.ReadFile(filepath.Join(r.disks[database], name))
			r.must(errors.Join(err, os.WriteFile(filepath.Join(r.dir, name), content, 0o600)))
		}
	}
}

// onLogUpload lets do handle the uploads of log entries.
func (p *s3Proxy) onLogUpload(do func(*http.Request)) {
	p.set(s3Fault{"log", func(p *s3Proxy, w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, "/_catalog/log/") {
			do(r)
			panic(http.ErrAbortHandler)
		}
		p.forward(w, r)
	}}, 1)
}

func (r *catalogLoss) killDuringCommit() {
	arrives, node := r.rng.IntN(2) == 0, r.process
	r.note("kill -9 during the upload of an entry, which arrives: %v", arrives)
	r.proxy.onLogUpload(func(req *http.Request) {
		if arrives {
			r.proxy.forward(httptest.NewRecorder(), req)
		}
		node.kill()
	})
	_, _ = r.do(http.MethodPost, "/-/flush", "", nil)
	r.proxy.set(s3Fault{}, 0)
}

// TestFailoverToLaggingStandby promotes a standby that lacks flushes, a delete and a tenant, while a cluster accepts writes.
func TestFailoverToLaggingStandby(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	r, primary := prepareReplicas(t, 3, 3), storagetest.StartPostgres(t)
	database := path.Base(strings.Split(primary.Database(), "?")[0])
	standby := primary.Standby()
	all := append(r.nodes[:3:3], r.reader)
	for _, n := range all {
		n.configure(func(text string) string {
			return strings.Replace(text, r.database, primary.URL(primary.Address+","+standby.Address, database), 1)
		})
	}
	r.startAll()
	r.reader.startReady()
	for _, w := range r.writers {
		w.begin("failover")
	}
	first := r.nodes[0]
	eventually := func(n *runningNode, method, path string) {
		await(t, path, time.Minute, func() error { _, err := n.do(method, path, "", nil); return err })
	}
	first.importText("deleted 1 1700000000000\n")
	r.load(func() {
		eventually(first, http.MethodPost, "/-/flush")
		standby.Disconnect()
		eventually(first, http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]=deleted")
		runCommand(t, true, "tenant", "create", "late", "--url="+first.url(""))
		primary.Kill()
		standby.Promote()
		for _, n := range r.nodes {
			eventually(n, http.MethodPost, "/-/flush")
		}
	})
	var recoveries float64
	for _, r.node = range all {
		eventually(r.node, http.MethodGet, "/-/ready?for=queries")
		eventually(r.node, http.MethodGet, "/api/v1/admin/tenants/late")
		r.verifyAll()
		if got, err := r.node.readSamples(1700000000000, 1700000000000, everything); err != nil || len(slices.Concat(slices.Collect(maps.Values(got))...)) > 0 {
			t.Errorf("the deleted sample: %v, %v", got, err)
		}
		n, _ := r.node.metricValue("herringbone_catalog_went_back_total") // 0 after an error.
		recoveries += n
	}
	if r.check(); recoveries == 0 {
		t.Error("the standby had lost nothing")
	}
	t.Logf("%d samples acknowledged", r.acked())
}

// TestClonedDisk: a copy of a running node does not start.
func TestClonedDisk(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	store := overS3(storagetest.StartS3(t).URL, "one")
	original, clone := newNode(t, store), newNode(t, store)
	original.startReady()
	original.process.stop()
	if err := os.CopyFS(clone.dir, os.DirFS(original.dir)); err != nil {
		t.Fatal(err)
	}
	original.startReady()
	clone.refused("another copy of this catalog is in use")
	original.importText("m 1 1700000000000\n")
	original.flush()
}

// TestRecoveryKeepsTenantPartitions: a restore of unflushed samples and a salvage use the partition labels in a tenant's settings.
func TestRecoveryKeepsTenantPartitions(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, fmt.Sprintf("tenants: {mode: header, require_header: false}\nbackup: {to: %q, every: 1s}\n", t.TempDir()))
	r := &recovery{history: &history{runningNode: n}}
	write := func(zones ...string) {
		for _, zone := range zones {
			n.withHeader("X-Scope-OrgID", "team").importText(fmt.Sprintf("m{zone=%q} 1 1700000000000\n", zone))
		}
	}
	wantPartitions := func(want int) {
		t.Helper()
		s, err := openParts(n.dir)
		if err != nil {
			t.Fatal(err)
		}
		got := map[string]bool{}
		for f := range s.catalog.Snapshot().All() {
			got[f.Partition] = true
		}
		if err := s.catalog.Close(); err != nil || len(got) != want || got[""] {
			t.Fatalf("got partitions %v (%v), want %d", got, err, want)
		}
	}
	n.startReady()
	n.mustDo(http.MethodPost, "/api/v1/admin/tenants", "application/json", `{"name": "team", "settings": {"partition_tags": [{"label": "zone"}]}}`)
	write("a", "b")
	n.awaitBackup()
	n.process.kill()
	r.removeData("")
	r.command("restore")
	wantPartitions(2)

	n.startReady()
	write("c", "d")
	n.flush()
	n.process.kill()
	r.removeData("catalog.db")
	r.command("catalog", "rebuild", "--salvage")
	wantPartitions(4)
}
