package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"strings"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// networkTest is nodes that keep the same samples, each with a network of its own.
type networkTest struct {
	replicasTest
	site    *site
	catalog *storagetest.Postgres

	partitions, disks, pauses, outages int
}

// TestNetwork: while nodes are written to, they are killed, cut off from each other in one or both
// directions, paused, or lose their disks, and the catalog is stopped. What was acknowledged is
// there, on every node.
func TestNetwork(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	if !withNetwork(t) {
		return
	}
	for size, cycles := range map[int]int{3: 9, 5: 2} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			n := newNetworkTest(t, size, 1)
			troubles := []func(){n.killEach, n.loseDisk, n.part, n.partOneWay, n.unplug, n.loseDisk, n.pause, n.stopCatalog, n.killAll}
			n.rng.Shuffle(len(troubles), func(i, j int) { troubles[i], troubles[j] = troubles[j], troubles[i] })
			for cycle := range tier.Size(1, cycles, 18) {
				n.cycle(cycle, troubles[cycle%len(troubles)])
			}
			n.nodes[0].flush()
			for _, each := range n.nodes {
				n.node = each
				n.verifyAll()
			}
			t.Logf("%d kills, %d partitions, %d disks lost, %d pauses, %d outages of the catalog; %d samples acknowledged, %d read back and compared",
				n.kills, n.partitions, n.disks, n.pauses, n.outages, n.acked(), n.verdict.samples)
		})
	}
	t.Run("layout changes", func(t *testing.T) {
		n := newNetworkTest(t, 2, 2)
		n.cycle(0, n.changeLayout)
		n.verifyAll()
	})
}

func newNetworkTest(t *testing.T, size, shards int) *networkTest {
	seed := seed.For(t)
	n := &networkTest{site: newSite(t, size*shards), catalog: storagetest.StartPostgres(t)}
	n.crashTest = crashTest{t: t, rng: rand.New(rand.NewPCG(seed, 0)), began: time.Now(), cohorts: []string{foreverCohort}}
	database := strings.Replace(n.catalog.Database(), n.catalog.Address, relay(t, n.catalog.Address), 1)
	objects := storagetest.StartS3(t).URL
	objects = "http://" + relay(t, strings.TrimPrefix(objects, "http://"))
	n.replicas = size
	for i := range size * shards {
		n.nodes = append(n.nodes, n.site.node(i, crashConfig+onPostgres(database, fmt.Sprint("node-", i))+overS3(objects, "replicas")+
			fmt.Sprintf("cluster: {replicas: %d, listen: %q, insecure: true}\n", size, n.site.address(i)+":9295")))
	}
	base := n.began.Add(-40 * time.Hour).UnixMilli()
	for i := range 4 {
		n.writers = append(n.writers, newWriter(i+1, seed, base))
		n.writers[i].pause = 30 * time.Millisecond // So that long runs have time for many cycles.
	}
	n.startAll()
	n.whole()
	return n
}

// cycle makes trouble under load, and then looks whether everything is there.
func (n *networkTest) cycle(number int, trouble func()) {
	n.t.Helper()
	cohort := fmt.Sprintf("cycle-%d", number)
	for _, w := range n.writers {
		w.begin(cohort)
	}
	before := n.acked()
	n.load(func() {
		n.awaitWrites(20 + n.rng.IntN(50))
		trouble()
		n.wait(200, 700)
	})
	if n.acked() == before {
		n.t.Errorf("cycle %d: nothing was acknowledged, so nothing was tested", number)
	}
	began := time.Now()
	n.startAll()
	n.whole()
	met := time.Since(began)
	order := n.rng.Perm(len(n.nodes))
	for _, i := range order[:2] {
		n.node = n.nodes[i]
		n.answers()
		n.verify(cohort, whole)
	}
	n.node.flush() // What was not acknowledged can be seen by some until then.
	n.node = n.nodes[order[2]]
	n.answers()
	n.verifyQuery(cohort, n.verify(cohort, whole))
	n.verify(foreverCohort, portion{n.rng.IntN(8), 8})
	n.t.Logf("cycle %d: %d acknowledged, all nodes reach each other after %v, and agree after %v",
		number, n.acked()-before, met.Round(time.Millisecond), time.Since(began).Round(time.Millisecond))
	n.check()
}

// wait lets a fault last for a random number of milliseconds. It cannot count writes, because the fault may stop them.
func (n *networkTest) wait(least, most int) {
	time.Sleep(time.Duration(least+n.rng.IntN(most-least)) * time.Millisecond)
}

// answers waits until n.node does.
func (n *networkTest) answers() {
	n.t.Helper()
	await(n.t, "an answer", time.Minute, func() error {
		_, err := n.node.do(http.MethodGet, "/api/v1/query?query=1%2Bup", "", nil)
		return err
	})
}

// some returns a few nodes, fewer than half of them.
func (n *networkTest) some() []int {
	return n.rng.Perm(len(n.nodes))[:1+n.rng.IntN(len(n.nodes)/2)]
}

// killEach kills one node after the other, each when the one before is back.
func (n *networkTest) killEach() {
	for _, i := range n.rng.Perm(len(n.nodes)) {
		n.nodes[i].process.kill()
		n.kills++
		n.wait(50, 300)
		n.nodes[i].start()
		n.nodes[i].ready()
	}
}

func (n *networkTest) killAll() {
	for _, each := range n.nodes {
		each.process.kill()
		n.kills++
	}
}

// part cuts some nodes off from the others. Clients and the catalog reach them.
func (n *networkTest) part() { n.parted(true) }

// partOneWay is part for what they send, not for what they get.
func (n *networkTest) partOneWay() { n.parted(false) }

func (n *networkTest) parted(both bool) {
	n.partitions++
	apart := map[int]bool{}
	for _, i := range n.some() {
		apart[i] = true
	}
	set := func(dropped bool) {
		for i := range n.nodes {
			for j := range n.nodes {
				if apart[i] && !apart[j] {
					n.site.block(i, j, dropped)
					if both {
						n.site.block(j, i, dropped)
					}
				}
			}
		}
	}
	set(true)
	n.wait(500, 6000)
	set(false)
}

// unplug takes a node off the network.
func (n *networkTest) unplug() {
	n.partitions++
	i := n.rng.IntN(len(n.nodes))
	n.site.unplug(i, true)
	n.wait(500, 6000)
	n.site.unplug(i, false)
}

func (n *networkTest) pause() {
	n.pauses++
	n.nodes[n.rng.IntN(len(n.nodes))].process.pause(time.Duration(500+n.rng.IntN(8000)) * time.Millisecond)
}

// stopCatalog kills a node as well, which takes writes again before the catalog is back.
func (n *networkTest) stopCatalog() {
	n.outages++
	n.catalog.Kill()
	n.wait(500, 4000)
	one := n.nodes[n.rng.IntN(len(n.nodes))]
	one.process.kill()
	n.kills++
	one.start()
	await(n.t, "a node to take writes without the catalog", time.Minute, func() error {
		_, err := one.get("/-/ready?for=writes")
		return err
	})
	n.catalog.Restart()
}

// loseDisk lets a node come back without its data.
func (n *networkTest) loseDisk() {
	n.disks++
	n.kills++
	order := n.rng.Perm(len(n.nodes))
	lost, other := n.nodes[order[0]], n.nodes[order[1]]
	lost.process.kill()
	if err := os.RemoveAll(lost.dir); err != nil {
		n.t.Fatal(err)
	}
	name := fmt.Sprint("node-", order[0])
	await(n.t, "the others to forget it", time.Minute, func() error {
		_, err := other.do(http.MethodPost, "/-/replicas/forget?"+url.Values{"node": {name}}.Encode(), "", nil)
		return err
	})
	lost.startReady()
	await(n.t, "the new node to count", time.Minute, func() error {
		text, err := other.get("/api/v1/status/nodes")
		var answer struct {
			Data []struct {
				Name string
				New  bool
			}
		}
		if err == nil {
			err = json.Unmarshal(text, &answer)
		}
		for _, each := range answer.Data {
			if each.Name == name && !each.New {
				return err
			}
		}
		return fmt.Errorf("%v: %s", err, text)
	})
}
