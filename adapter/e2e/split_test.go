package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/server/servertest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// splitCluster is a cluster with a replication factor of 2 and mutual TLS, whose nodes split even small queries.
type splitCluster struct {
	t                 testing.TB
	database, objects string
	cert, key         string
	config            string    // Added to that of each node.
	start             time.Time // Of 30 days of samples.
}

func newSplitCluster(t testing.TB) *splitCluster {
	c := &splitCluster{t: t, database: storagetest.Database(t), objects: storagetest.StartS3(t).URL, start: daysAgo(t, 30)}
	c.cert, c.key = filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	servertest.MakeCertificate(t, c.cert, c.key, "*.nodes.test")
	return c
}

// node prepares a node without starting it.
func (c *splitCluster) node(name, roles, listen string) *runningNode {
	return c.nodeInPool(name, roles, listen, "")
}

func (c *splitCluster) nodeInPool(name, roles, listen, pool string) *runningNode {
	return newNode(c.t, onPostgres(c.database, name)+overS3(c.objects, "split")+c.config+
		fmt.Sprintf("roles: [%s]\nsql: {enabled: false}\nquery: {split_min_samples: 100}\n", roles)+
		fmt.Sprintf("cluster: {replicas: 2, listen: %q, cert_file: %q, key_file: %q, ca_file: %q, query_pool: %q}\n", listen, c.cert, c.key, c.cert, pool))
}

// awaitPeers waits until so many nodes accept parts. A node that starts afterwards knows them at once.
func (c *splitCluster) awaitPeers(n *runningNode, want int) {
	await(c.t, "nodes to accept parts", time.Minute, func() error {
		text, err := n.get("/api/v1/status/nodes")
		if err == nil && strings.Count(string(text), `"query_parts"`) != want {
			err = fmt.Errorf("nodes: %s", text)
		}
		return err
	})
}

// write sends the given days of some counters.
func (c *splitCluster) write(to *runningNode, rng *rand.Rand, series, fromDay, toDay int, interval time.Duration) {
	const day, samplesPerRequest = 24 * time.Hour, 100_000
	var list []sent
	for i := range series {
		s := sent{labels: labels.FromStrings("__name__", "requests_total", "job", strconv.Itoa(i%4), "instance", strconv.Itoa(i))}
		for at := time.Duration(fromDay) * day; at < time.Duration(toDay)*day; at += interval {
			s.points = append(s.points, floatPoint(c.start.Add(at).UnixMilli(), float64(100*int(at/interval)+rng.IntN(100))))
		}
		if list = append(list, s); len(list)*len(s.points) >= samplesPerRequest || i == series-1 {
			to.mustSend(protocolTwo, list)
			list = nil
		}
	}
}

// query sends a query over all 30 days to an endpoint, bypassing the results cache.
func (c *splitCluster) query(n *runningNode, endpoint, expr string, split bool) []byte {
	c.t.Helper()
	form := url.Values{"query": {expr}, "start": {seconds(c.start)}, "end": {seconds(c.start.AddDate(0, 0, 30))}, "step": {"1h"}, "nocache": {"1"}}
	if !split {
		form.Set("partial_response", "true") // Such queries stay on one node.
	}
	data, err := n.call(endpoint, form)
	if err != nil {
		c.t.Fatal(err)
	}
	return data
}

// restrictedToken creates a read token for some series of the default tenant.
func restrictedToken(n *runningNode, selectors ...string) string {
	body, err := json.Marshal(map[string]any{"name": "team", "tenants": []string{"default"}, "rights": []string{"read"}, "selectors": selectors})
	if err == nil {
		body, err = n.do(http.MethodPost, "/api/v1/admin/tokens", "application/json", body)
	}
	var response struct{ Data struct{ Token string } }
	if err != nil || json.Unmarshal(body, &response) != nil {
		n.t.Fatalf("create a token: %v %s", err, body)
	}
	return response.Data.Token
}

// TestSplitQueries: a replica and a query-only node evaluate parts over flushed and unflushed samples, and the query
// survives the loss of one of them. They also apply the selectors of a restricted token. Two nodes of a query pool
// exchange parts only with each other.
func TestSplitQueries(t *testing.T) {
	tier.In(t, tier.Race, tier.Model)
	t.Parallel()
	c, rng, replicaAddress := newSplitCluster(t), seed.Rand(t), freeAddress(t)
	c.config = "tenants: {mode: token}\n"
	replica, writer := c.node("replica", "ingest, query", replicaAddress), c.node("writer", "ingest", freeAddress(t))
	reader := c.node("reader", "query", strings.Replace(freeAddress(t), "127.0.0.1", "localhost", 1)) // The certificate does not cover this address.
	poolPeer := c.nodeInPool("pool-peer", "query", freeAddress(t), "team-a")
	for _, n := range []*runningNode{replica, writer, reader, poolPeer} {
		n.start()
	}
	for _, n := range []*runningNode{replica, writer, reader, poolPeer} {
		n.ready()
	}
	operator := strings.TrimSpace(runCommand(t, true, "token", "first", "--config.file="+writer.config, "--data.dir="+writer.dir))
	writer.client = writer.withToken(operator).client
	c.awaitPeers(writer, 3)
	token := restrictedToken(writer, `{job!="1"}`, `{instance=~"[125]"}`) // A query of only a few series is not split.
	coordinator := c.node("coordinator", "query", replicaAddress)         // It cannot listen there, which must not stop it.
	coordinator.client = coordinator.withToken(operator).client
	coordinator.start()
	pooled := c.nodeInPool("pooled", "query", freeAddress(t), "team-a")
	pooled.client = pooled.withToken(operator).client
	pooled.start()
	c.write(writer, rng, 12, 9, 12, 10*time.Minute)
	writer.flush()
	c.write(writer, rng, 12, 0, 9, 10*time.Minute)
	c.write(writer, rng, 12, 12, 30, 10*time.Minute)
	coordinator.ready()

	const expr = "avg by (job) (rate(requests_total[1h]))"
	want := c.query(coordinator, "query_range", expr, false)
	compare := func() {
		if got := c.query(coordinator, "query_range", expr, true); !bytes.Equal(got, want) || len(got) < 10_000 {
			t.Fatalf("split:\n%.500s\nwhole:\n%.500s", got, want)
		}
	}
	await(t, "both peers to evaluate a part", 2*time.Minute, func() error { // On a busy machine, a peer can be too slow.
		compare()
		plan := string(c.query(coordinator, "explain", expr, true))
		if strings.Contains(plan, "pool") {
			t.Fatalf("a part was sent to another pool: %s", plan)
		}
		if !strings.Contains(plan, `"node":"replica"`) || !strings.Contains(plan, `"node":"reader"`) {
			return fmt.Errorf("plan: %s", plan)
		}
		return nil
	})
	pooled.ready()
	await(t, "the peer in the pool to evaluate a part", 2*time.Minute, func() error {
		plan := string(c.query(pooled, "explain", expr, true))
		if !strings.Contains(plan, `"node":"pool-peer"`) {
			return fmt.Errorf("plan: %s", plan)
		}
		if !strings.Contains(plan, `"parts":2`) {
			t.Fatalf("a part left the pool: %s", plan)
		}
		return nil
	})
	team := &runningNode{server: coordinator.withToken(token)}
	own := c.query(coordinator, "query_range", `rate(requests_total{instance!="9"}[1h])`, false)
	remoteParts := func() float64 {
		n, err := coordinator.metricValue(`herringbone_promql_parts_sent_total{outcome="remote"}`)
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	before := remoteParts()
	await(t, "a peer to evaluate a restricted part", 2*time.Minute, func() error {
		if got := c.query(team, "query_range", "rate(requests_total[1h])", true); !bytes.Equal(got, own) {
			t.Fatalf("restricted:\n%.500s\nwith the matcher:\n%.500s", got, own)
		}
		if remoteParts() == before {
			return errors.New("all parts were evaluated locally")
		}
		return nil
	})
	if nodes, err := writer.get("/api/v1/status/nodes"); err != nil || strings.Count(string(nodes), `"shard":`) != 2 || strings.Count(string(nodes), `"query_pool":"team-a"`) != 2 {
		t.Errorf("two nodes must be replicas, and two in the pool: %s %v", nodes, err)
	}
	reader.process.kill()
	compare()
	if failed, err := coordinator.metricValue(`herringbone_promql_parts_sent_total{outcome="failed"}`); err != nil || failed == 0 {
		t.Errorf("%v parts failed: %v", failed, err)
	}
}
