package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// layoutStatus is the part of herringbone cluster status --format=json that tests use.
type layoutStatus struct {
	Changing bool
	Shards   []struct {
		Shard int
		State string
		Nodes []struct{ Name string }
	}
	Tenants []struct{ Tenant string }
}

// cluster runs a subcommand of herringbone cluster against the node.
func (s *server) cluster(args ...string) (string, error) {
	out, err := exec.CommandContext(s.t.Context(), adapterBinary, slices.Concat([]string{"cluster"}, args, []string{"--url=" + s.url("")})...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("cluster %v: %w: %s", args, err, out)
	}
	return string(out), err
}

// mustCluster retries the command until it succeeds, and returns the resulting layout.
func (s *server) mustCluster(args ...string) (status layoutStatus) {
	s.t.Helper()
	await(s.t, "a cluster command to succeed", time.Minute, func() error {
		out, err := s.cluster(append(args[:len(args):len(args)], "--format=json")...)
		if err != nil && strings.Contains(out, "has already been removed") { // An earlier attempt has succeeded after all.
			out, err = s.cluster("status", "--format=json")
		}
		if err != nil {
			return err
		}
		return json.Unmarshal([]byte(out), &status)
	})
	return status
}

func (s *server) wantClusterError(text string, args ...string) {
	s.t.Helper()
	if out, err := s.cluster(args...); err == nil || !strings.Contains(out, text) {
		s.t.Fatalf("cluster %v printed %q, want an error with %q", args, out, text)
	}
}

// TestShardOutage grows a cluster to six nodes and kills one shard. A tenant that is pinned to the other shard sees
// no failed request at any node that is up.
func TestShardOutage(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	r := prepareReplicas(t, 3, 6)
	byName := map[string]*runningNode{}
	for i, n := range append(r.nodes[:6:6], r.reader) {
		byName[fmt.Sprint("node-", i)] = n
		n.configure(func(text string) string {
			return strings.Replace(text, "cluster: {", "cluster: {add_shards_after: 1s, ", 1) + "tenants: {mode: header, require_header: false}\n"
		})
	}
	r.startAll()
	r.reader.startReady()
	admin := r.reader // A node without the ingest role can coordinate changes, too.
	var shards [2][]*runningNode
	await(t, "the second shard to be added", time.Minute, func() error {
		status := admin.mustCluster("status")
		if len(status.Shards) != 2 || status.Shards[1].State != "active" {
			return fmt.Errorf("status %+v", status)
		}
		for i, shard := range status.Shards {
			for _, n := range shard.Nodes {
				shards[i] = append(shards[i], byName[n.Name])
			}
		}
		return nil
	})
	dead, alive := shards[0], shards[1]
	admin.mustCluster("pin", "safe", "--shards=1")
	admin.mustCluster("pin", "hit", "--shards=0")
	admin.mustCluster("pin", "gone", "--shards=1")
	admin.wantClusterError("tenant hit is pinned", "remove-shard", "0")
	admin.wantClusterError("shard 2 is not active", "pin", "safe", "--shards=1,2")
	as := func(n *runningNode, tenant string) *server { return n.withHeader("X-Scope-OrgID", tenant) }
	if err := wantStatus(as(admin, "safe"), http.MethodGet, "/api/v1/status/cluster", http.StatusForbidden); err != nil {
		t.Errorf("a tenant asks for the layout: %v", err)
	}

	at, written := r.began.Add(-time.Hour).Truncate(time.Second), 0
	sample := func(id string) []sent {
		return []sent{{labels: labels.FromStrings("__name__", "m", "id", id), points: []point{floatPoint(at.UnixMilli(), 1)}}}
	}
	check := func(s *server, want int) {
		t.Helper()
		got, err := s.readSamples(at.UnixMilli(), at.UnixMilli(), everything)
		if err != nil || len(got) != want {
			t.Fatalf("%s returns %d of %d series: %v", s.address, len(got), want, err)
		}
	}
	use := func(nodes ...*runningNode) {
		t.Helper()
		for _, n := range append(nodes[:len(nodes):len(nodes)], r.reader) {
			s := as(n, "safe")
			if n != r.reader {
				written++
				s.mustSend(protocolTwo, append(sample(fmt.Sprint(written)), sample("deleted")...))
				await(t, "readiness for writes", time.Minute, func() error { _, err := s.get("/-/ready?for=writes"); return err })
			}
			s.mustDo(http.MethodPost, "/api/v1/admin/tsdb/delete_series?match[]="+url.QueryEscape(`m{id="deleted"}`), "", "")
			check(s, written)
			for path, want := range map[string]string{
				fmt.Sprintf("query?query=count(m)&time=%d", at.Unix()):                                      fmt.Sprintf(`"%d"`, written),
				fmt.Sprintf("query_range?query=count(m)&step=60&start=%d&end=%d", at.Unix()-600, at.Unix()): fmt.Sprintf(`"%d"`, written),
				"label/id/values": fmt.Sprintf(`"%d"`, written),
				"sql?query=" + url.QueryEscape("SELECT 'n=' || count(*) FROM m"): fmt.Sprint("n=", written),
				"metadata": "success", "query_exemplars?query=m": "success",
			} {
				if text := s.mustDo(http.MethodGet, "/api/v1/"+path, "", ""); !strings.Contains(text, want) {
					t.Errorf("%s returned %s, want %s", path, text, want)
				}
			}
			await(t, "readiness for queries", time.Minute, func() error { _, err := s.get("/-/ready?for=queries"); return err })
		}
	}
	as(alive[0], "hit").mustSend(protocolTwo, sample("before"))
	as(alive[0], "gone").mustSend(protocolTwo, sample("before"))
	dead[0].process.kill()
	dead[1].process.kill()
	await(t, "the last node of the shard to notice", time.Minute, func() error {
		if reached, err := dead[2].metricValue("herringbone_replicas_reached"); err != nil || reached > 1 {
			return errors.Join(err, errors.New("it is still connected"))
		}
		_, err := dead[2].get("/-/ready")
		return err
	})
	deleted := make(chan error, 1)
	go func() { // This also changes the layout.
		_, err := alive[0].do(http.MethodDelete, "/api/v1/admin/tenants/gone", "", nil)
		deleted <- err
	}()
	use(append(alive[:3:3], dead[2])...)
	dead[2].process.kill()
	use(alive...)
	alive[0].flush()
	if err := <-deleted; err != nil || len(admin.mustCluster("status").Tenants) != 2 {
		t.Fatalf("deleting a tenant must remove its pin: %v", err)
	}
	if err := wantStatus(as(alive[0], "hit"), http.MethodGet, "/api/v1/query?query=m", http.StatusServiceUnavailable); err != nil {
		t.Errorf("a tenant of the dead shard: %v", err)
	}
	admin.wantClusterError("shard 0", "unpin", "hit")
	if out, err := admin.cluster("status"); err != nil || strings.Count(out, "(down)") < 3 {
		t.Errorf("status: %s, %v", out, err)
	}

	r.startAll()
	admin.mustCluster("pin", "hit", "--count=1")
	if status := dead[0].mustCluster("remove-shard", "0"); len(status.Shards) != 1 || status.Shards[0].Shard != 1 || status.Changing {
		t.Errorf("after removing shard 0: %+v", status)
	}
	for _, n := range dead {
		n.process.stop()
	}
	use(alive[0])
	check(as(alive[1], "hit"), 1)
	check(as(alive[0], "gone"), 0)
	admin.wantClusterError("last active shard", "remove-shard", "1")
}

// TestLayoutSurvivesLostCatalog loses the catalog twice after a tenant has moved, and starts the shards in both orders.
func TestLayoutSurvivesLostCatalog(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	r := prepareReplicas(t, 2, 4)
	first, second := r.nodes[:2], r.nodes[2:]
	startAll := func(nodes []*runningNode) {
		for _, n := range nodes {
			n.start()
		}
		for _, n := range nodes {
			await(t, "a node to start", time.Minute, func() error { _, err := n.cluster("status"); return err })
		}
	}
	startAll(first)
	startAll(second)
	r.reader.startReady()
	first[0].mustCluster("add-shard", "1")
	first[0].mustCluster("pin", "default", "--shards=1")

	at, written := r.began.Add(-time.Hour).UnixMilli(), 0
	loseCatalog := func() {
		written++
		second[0].ready()
		second[0].mustSend(protocolTwo, []sent{{labels: labels.FromStrings("__name__", "m", "id", fmt.Sprint(written)), points: []point{floatPoint(at, 1)}}})
		for _, n := range append(r.nodes[:4:4], r.reader) {
			n.process.kill()
		}
		r.loseCatalog()
	}
	wantAll := func(n *runningNode) {
		t.Helper()
		await(t, "a query to succeed", time.Minute, func() error {
			got, err := n.readSamples(at, at, everything)
			if err == nil && len(got) != written {
				t.Fatalf("the query returns %d of %d series", len(got), written)
			}
			return err
		})
		if status := n.mustCluster("status"); len(status.Tenants) != 1 {
			t.Errorf("the pin was not recovered: %+v", status)
		}
	}

	loseCatalog()
	startAll(first)
	if err := wantStatus(first[0].server, http.MethodGet, fmt.Sprint("/api/v1/query?query=m&time=", at/1000+1), http.StatusServiceUnavailable); err != nil {
		t.Errorf("while the tenant's shard is down: %v", err)
	}
	startAll(second)
	wantAll(first[0])

	r.reader.startReady()
	loseCatalog()
	startAll(second) // They must not take the free slots of shard 0.
	wantAll(second[0])

	r.reader.startReady() // Recovery can bring back the lease of the killed process.
	r.reader.process.stop()
	for _, n := range second { // The slots of stopped nodes do not prevent a move to another bucket.
		n.process.stop()
	}
	from := filepath.Join(t.TempDir(), "from.yml")
	if err := exec.Command("cp", second[0].config, from).Run(); err != nil {
		t.Fatal(err)
	}
	for _, n := range second {
		n.configure(func(text string) string { return strings.Replace(text, "/replicas,", "/moved,", 1) })
	}
	runCommand(t, true, "migrate-storage", "--from="+from, "--config.file="+second[0].config, "--data.dir="+second[0].dir)
}

// changeLayout makes one change after another, and kills the coordinator as soon as it logs the next step of the
// procedure. The last change runs during a partition.
func (n *networkTest) changeLayout() {
	coordinator := n.nodes[n.rng.IntN(len(n.nodes))]
	coordinator.mustCluster("add-shard", "1")
	changes := [][]string{{"pin", "default", "--shards=1"}, {"pin", "default", "--shards=0"}, {"unpin", "default"}, {"remove-shard", "0"}, {"add-shard", "0"}}
	for i, step := range n.rng.Perm(len(changes)) {
		if changes[i][0] == "remove-shard" { // A removed node serves no further commands.
			var number int
			if _, err := fmt.Sscanf(coordinator.mustCluster("status").Shards[1].Nodes[0].Name, "node-%d", &number); err != nil {
				n.t.Fatal(err)
			}
			coordinator = n.nodes[number]
		}
		logged := func() int {
			text, _ := os.ReadFile(coordinator.process.log)
			return strings.Count(string(text), "step="+[]string{"prepared", "closed", "adopted", "flushed", "opened"}[step])
		}
		before, done := logged(), make(chan error, 1)
		go func() {
			_, err := coordinator.cluster(changes[i]...)
			done <- err
		}()
		for logged() == before && len(done) == 0 {
			time.Sleep(time.Millisecond)
		}
		coordinator.process.kill()
		n.kills++
		n.t.Logf("killed the coordinator of %v at step %d: %v", changes[i], step+1, <-done)
		coordinator.startReady()
		coordinator.mustCluster("set-default", "0") // Changes nothing, but completes the interrupted change without delay.
		if changes[i][0] != "remove-shard" {
			coordinator.mustCluster(changes[i]...)
			continue
		}
		if status := coordinator.mustCluster("status"); status.Shards[0].Shard == 0 {
			coordinator.mustCluster(changes[i]...)
		}
		for _, each := range n.nodes { // Those that have left join again.
			if _, err := each.get("/-/ready"); err != nil {
				each.process.stop()
			}
		}
		n.startAll()
		coordinator.mustCluster("set-default", "0")
		n.whole()
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = coordinator.cluster("pin", "default", "--count=1") // It may be rejected or rolled back.
	}()
	n.part()
	<-done
}
