package e2e

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/adapter/server/servertest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// replicasTest kills nodes that keep the same samples.
type replicasTest struct {
	crashTest
	nodes    []*runningNode
	replicas int          // Nodes of a shard.
	reader   *runningNode // It keeps no samples, and answers with those of the others.
	database string       // URL of their catalog.
	// loseCatalog empties it.
	loseCatalog func()
	snapshots   string // The directory in which the S3 server stores the catalog snapshots.
}

// newReplicasTest is prepareReplicas and starts as many nodes as there are replicas.
func newReplicasTest(t *testing.T, replicas, size int) *replicasTest {
	r := prepareReplicas(t, replicas, size)
	all := r.nodes
	r.nodes = all[:replicas]
	r.startAll()
	r.reader.startReady()
	r.nodes = all
	return r
}

// prepareReplicas makes so many nodes, of which each sample has some replicas.
func prepareReplicas(t *testing.T, replicas, size int) *replicasTest {
	awaitRoomFor(t, size+1)
	seed := seed.For(t)
	r := &replicasTest{crashTest: crashTest{t: t, rng: rand.New(rand.NewPCG(seed, 0)), began: time.Now(), cohorts: []string{foreverCohort}}}
	databases, s3 := storagetest.SharedPostgres(t), storagetest.StartS3(t)
	objects := s3.URL
	r.snapshots = filepath.Join(s3.Root, storagetest.S3Bucket, "replicas", "_catalog")
	url := databases.Database()
	r.database, r.replicas = url, replicas
	r.loseCatalog = func() {
		for _, statement := range []string{`DROP SCHEMA public CASCADE`, `CREATE SCHEMA public`} {
			if err := databases.Exec(path.Base(strings.Split(url, "?")[0]), statement); err != nil {
				t.Fatal(err)
			}
		}
	}
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	servertest.MakeCertificate(t, cert, key)
	first := freeAddress(t)
	member := func(name, roles, listen string) *runningNode {
		return newNode(t, roles+crashConfig+onPostgres(url, name)+overS3(objects, "replicas")+
			fmt.Sprintf("cluster: {replicas: %d, listen: %q, cert_file: %q, key_file: %q, ca_file: %q}\n", replicas, listen, cert, key, cert))
	}
	all := []*runningNode{member("node-0", "", first)}
	for i := range size - 2 {
		all = append(all, member(fmt.Sprint("node-", i+1), "", freeAddress(t)))
	}
	// The last one is told where the catalog and the bucket are.
	last := newNode(t, fmt.Sprintf("%scatalog: {node: node-%d}\ncluster: {listen: %q, cert_file: %q, key_file: %q, ca_file: %q}\n",
		crashConfig, size-1, freeAddress(t), cert, key, cert))
	last.args = append(last.args, "--cluster.join="+freeAddress(t), "--cluster.join="+first)
	all = append(all, last)
	r.reader = member("reader", "roles: [query]\n", freeAddress(t))
	base := r.began.Add(-40 * time.Hour).UnixMilli()
	for n := range 4 {
		r.writers = append(r.writers, newWriter(n+1, seed, base))
	}
	r.nodes = all
	return r
}

// whole waits until every node reaches all, and says so.
func (r *replicasTest) whole() {
	r.t.Helper()
	for _, n := range r.nodes {
		await(r.t, "all nodes to reach each other", time.Minute, func() error {
			text, err := n.get("/api/v1/status/nodes")
			if reached := strings.Count(string(text), `"replica":true`); err == nil && reached < r.replicas-1 {
				err = fmt.Errorf("it reaches %d others: %s", reached, text)
			}
			return err
		})
	}
}

func (r *replicasTest) startAll() {
	r.t.Helper()
	for _, n := range r.nodes {
		if n.process == nil || n.process.ended() {
			n.start()
		}
	}
	for _, n := range r.nodes {
		n.ready()
	}
}

// load lets the writers write to all nodes until fn has returned.
func (r *replicasTest) load(fn func()) {
	var stop atomic.Bool
	var wg sync.WaitGroup
	for i, w := range r.writers {
		to := r.nodes[i%len(r.nodes)].server
		wg.Go(func() { w.load(to, &stop) })
	}
	defer wg.Wait()
	defer stop.Store(true)
	fn()
}

// TestReplicasCrash: three nodes keep what any of them acknowledges. With one killed the
// others go on and answer with all of it; so do all when they are back, also when all were
// killed at once.
func TestReplicasCrash(t *testing.T) {
	tier.In(t, tier.Normal, tier.Cluster)
	t.Parallel()
	r := newReplicasTest(t, 3, 3)
	for cycle := range tier.Size(1, 1, 12) {
		cohort := fmt.Sprintf("cycle-%d", cycle)
		for _, w := range r.writers {
			w.begin(cohort)
		}
		order := r.rng.Perm(len(r.nodes))
		killed := order[:1]
		if cycle%4 == 3 {
			killed = order
		}
		r.load(func() {
			r.awaitWrites(30 + r.rng.IntN(70))
			for _, i := range killed {
				r.nodes[i].process.kill()
				r.kills++
			}
			if len(killed) == 1 {
				r.awaitWrites(r.rng.IntN(150))
			}
		})
		began := time.Now()
		if len(killed) == 1 {
			r.node = r.nodes[order[1]]
			await(t, "an answer of the others", time.Minute, func() error { _, err := r.node.get("/-/ready"); return err })
			r.verify(cohort, whole)
			r.node = r.reader
			r.verify(cohort, whole)
			t.Logf("cycle %d: %d acknowledged so far, the others answer after %v", cycle, r.acked(), time.Since(began).Round(time.Millisecond))
		}
		r.startAll()
		r.node = r.nodes[killed[0]]
		await(t, "an answer of the node that was killed", 60*time.Second, func() error {
			_, err := r.node.do(http.MethodGet, "/api/v1/query?query=1%2Bup", "", nil)
			return err
		})
		r.verify(cohort, whole)
		r.node.flush() // What was not acknowledged can be seen by some until then.
		r.verifyQuery(cohort, r.verify(cohort, whole))
		r.verify(foreverCohort, portion{r.rng.IntN(4), 4})
		t.Logf("cycle %d: all are back and agree after %v", cycle, time.Since(began).Round(time.Millisecond))
		r.check()
	}
	r.nodes[0].flush()
	for _, n := range append(r.nodes, r.reader) {
		r.node = n
		r.verifyAll()
	}
	for range 2 { // The second time, the others say that nothing has changed.
		if _, err := r.reader.get(fmt.Sprintf("/api/v1/query_range?query=sum(up)&start=%d&end=%d&step=60", r.began.Unix()-40*3600, r.began.Unix()-39*3600)); err != nil {
			t.Error(err)
		}
	}
	if kept, err := r.reader.metricValue(`herringbone_promql_results_steps_total{from="kept"}`); err != nil || kept == 0 {
		t.Errorf("the node without samples has kept %v steps, %v", kept, err)
	}
	r.node = r.nodes[0]
	for _, n := range r.nodes[1:] {
		n.process.kill()
	}
	const question = "/api/v1/query?query=count(%7B__name__%3D~%22.%2B%22%7D)"
	await(t, "a refusal", time.Minute, func() error {
		if text, err := r.node.get(question); err == nil {
			return fmt.Errorf("one of three answers %s", text)
		}
		return nil
	})
	if text, err := r.node.get(question + "&partial_response=true"); err != nil || !strings.Contains(string(text), "may be incomplete") {
		t.Errorf("a partial answer: %v, %s", err, text)
	}
	await(t, "notice of the nodes that are lost, before their leases end", 20*time.Second, func() error {
		text, err := r.node.get("/api/v1/status/nodes")
		if down := strings.Count(string(text), `"up":false`); err == nil && down != 2 {
			err = fmt.Errorf("%d are down: %s", down, text)
		}
		return err
	})
	t.Logf("%d kills, %d samples acknowledged, %d read back and compared", r.kills, r.acked(), r.verdict.samples)
}

// TestShards: nodes are added to a cluster and taken away again while it is written to. Series
// get other places, and every node answers with all that was acknowledged.
func TestShards(t *testing.T) {
	tier.In(t, tier.Normal, tier.Cluster)
	t.Parallel()
	r := newReplicasTest(t, 2, 4)
	all := r.nodes
	r.startAll()
	spread := func(count int) {
		t.Helper()
		began := time.Now()
		n := all[r.rng.IntN(len(all))]
		await(t, "another number of shards", time.Minute, func() error {
			_, err := n.do(http.MethodPost, fmt.Sprint("/-/shards?count=", count), "", nil)
			return err
		})
		t.Logf("%d shards after %v", count, time.Since(began).Round(time.Millisecond))
	}
	for cycle := range tier.Size(1, 1, 10) {
		count := 2 - cycle/2%2 // 2, 2, 1, 1, 2, …
		cohort := fmt.Sprintf("cycle-%d", cycle)
		for _, w := range r.writers {
			w.begin(cohort)
		}
		r.load(func() {
			r.awaitWrites(30 + r.rng.IntN(70))
			paused, after := make(chan struct{}), time.Duration(r.rng.IntN(200))*time.Millisecond
			go func() { // A node that misses the change.
				defer close(paused)
				if cycle%2 == 0 && cycle > 0 {
					time.Sleep(after)
					all[0].process.pause(time.Duration(500+cycle*100) * time.Millisecond)
				}
			}()
			spread(count)
			<-paused
			if count == 2 {
				await(t, "series on the second shard", time.Minute, func() error {
					known, err := all[3].metricValue("herringbone_storage_known_series")
					if err == nil && known == 0 {
						err = errors.New("it has none")
					}
					return err
				})
			}
			r.awaitWrites(30 + r.rng.IntN(70))
			if cycle%4 == 1 {
				for _, n := range all {
					n.process.kill()
					r.kills++
				}
			}
		})
		r.startAll()
		for _, n := range append(all[:len(all):len(all)], r.reader) {
			r.node = n
			await(t, "an answer", 60*time.Second, func() error {
				_, err := n.do(http.MethodGet, "/api/v1/query?query=1%2Bup", "", nil)
				return err
			})
			r.verify(cohort, whole)
		}
		for _, n := range all { // What was not acknowledged can be seen by some until then.
			n.flush()
		}
		r.node = all[r.rng.IntN(len(all))]
		r.verifyQuery(cohort, r.verify(cohort, whole))
		r.check()
	}
	spread(1)
	for i, n := range all[2:] { // They have nothing any more.
		n.process.kill()
		if _, err := all[0].do(http.MethodPost, fmt.Sprint("/-/replicas/forget?node=node-", i+2), "", nil); err != nil {
			t.Fatal(err)
		}
	}
	r.node = all[1]
	r.verifyAll()
	t.Logf("%d samples acknowledged, %d read back and compared", r.acked(), r.verdict.samples)
}

// TestOneNodeBecomesFive: a node with data becomes the first of three under load, two more join and
// leave again. Nothing is lost.
func TestOneNodeBecomesFive(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	r := prepareReplicas(t, 3, 5)
	all := r.nodes
	config, err := os.ReadFile(all[0].config)
	if err != nil {
		t.Fatal(err)
	}
	write := func(text string) {
		if err := os.WriteFile(all[0].config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	cycle := 0
	step := func(nodes int, during func()) {
		t.Helper()
		cohort := fmt.Sprintf("cycle-%d", cycle)
		cycle++
		for _, w := range r.writers {
			w.begin(cohort)
		}
		r.nodes = all[:nodes]
		r.load(func() {
			r.awaitWrites(50)
			during()
			r.awaitWrites(50)
		})
		for _, n := range r.nodes {
			if !n.process.ended() {
				r.node = n
				await(t, "an answer", 60*time.Second, func() error { _, err := n.get("/api/v1/query?query=1%2Bup"); return err })
				r.verify(cohort, whole)
			}
		}
		r.check()
		t.Logf("%d nodes: %d samples acknowledged so far", nodes, r.acked())
	}
	write(strings.Replace(string(config), "replicas: 3", "replicas: 1", 1))
	all[0].startReady()
	step(1, func() {
		all[0].process.kill() // With samples in its log that no other node will have.
		write(string(config))
		r.nodes = all[:3]
		r.startAll()
	})
	step(3, func() {
		r.nodes = all
		r.startAll()
	})
	forget := func(n *runningNode, which int) {
		if _, err := n.do(http.MethodPost, fmt.Sprint("/-/replicas/forget?node=node-", which), "", nil); err != nil {
			t.Fatal(err)
		}
	}
	step(5, func() {
		forget(all[3], 3) // It leaves by itself,
		all[3].process.stop()
		all[4].process.kill() // and this one is lost.
	})
	forget(all[0], 4)
	step(3, func() {})
	r.node = all[1]
	r.verifyAll()
}
