package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"herringbone/adapter/server/servertest"
	"herringbone/storage/storagetest"
)

// shardedCluster has a query node, mutual TLS and S3. Unlike in replicasTest, each node has a fixed shard
// and the default flush interval, so samples stay in memory.
type shardedCluster struct {
	t         *testing.T
	shards    [][]*runningNode
	queryNode *runningNode
	objects   *storagetest.S3
	listen    map[*runningNode]string // The value of cluster.listen.
}

// newShardedCluster prepares the nodes without starting them. catalog is the URL of a PostgreSQL database.
func newShardedCluster(t *testing.T, catalog string, shards, replicas int) *shardedCluster {
	awaitRoomFor(t, shards*replicas+1)
	c := &shardedCluster{t: t, shards: make([][]*runningNode, shards), listen: map[*runningNode]string{}}
	c.objects = storagetest.StartS3(t)
	bucket := overS3(c.objects.URL, "sharded")
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	servertest.MakeCertificate(t, cert, key, "*.nodes.test")
	member := func(name, settings string) *runningNode {
		listen := freeAddress(t)
		n := newNode(t, onPostgres(catalog, name)+bucket+fmt.Sprintf(
			"cluster: {replicas: %d, listen: %q, cert_file: %q, key_file: %q, ca_file: %q, %s}\n", replicas, listen, cert, key, cert, settings))
		n.name = name
		c.listen[n] = listen
		return n
	}
	for shard := range shards {
		for replica := range replicas {
			c.shards[shard] = append(c.shards[shard], member(fmt.Sprintf("shard-%d-replica-%d", shard, replica), fmt.Sprint("shard: ", shard)))
		}
	}
	c.queryNode = member("query-node", "")
	c.queryNode.args = append(c.queryNode.args, "--roles=query")
	return c
}

func (c *shardedCluster) replicas() []*runningNode { return slices.Concat(c.shards...) }

func (c *shardedCluster) nodes() []*runningNode { return append(c.replicas(), c.queryNode) }

// start starts all nodes with a binary, and activates all shards.
func (c *shardedCluster) start(binary string) {
	c.t.Helper()
	for _, n := range c.nodes() {
		n.binary = binary
		n.start()
	}
	c.awaitConnected()
	c.shards[0][0].retry(http.MethodPost, fmt.Sprint("/-/shards?count=", len(c.shards)), "")
	c.awaitConnected()
}

// awaitConnected waits until all replicas reach each other, and all nodes are ready for their requests.
func (c *shardedCluster) awaitConnected() {
	c.t.Helper()
	for _, n := range c.replicas() {
		n.ready()
		await(c.t, n.name+" to reach its replicas", time.Minute, func() error {
			reached, err := n.metricValue("herringbone_replicas_reached")
			if err == nil && int(reached) < len(c.shards[0]) {
				err = fmt.Errorf("it reaches %v", reached)
			}
			return err
		})
		n.retry(http.MethodGet, "/-/ready?for=writes", "")
	}
	for _, n := range c.nodes() {
		n.retry(http.MethodGet, "/-/ready?for=queries", "")
	}
}

const cachedStepsMetric = `herringbone_promql_results_steps_total{from="kept"}`

func (s *server) mustMetric(name string) float64 {
	s.t.Helper()
	v, err := s.metricValue(name)
	if err != nil {
		s.t.Fatal(err)
	}
	return v
}

// rangeForm returns the parameters of a range query.
func rangeForm(expr string, from, to time.Time, step time.Duration) url.Values {
	return url.Values{"query": {expr}, "start": {seconds(from)}, "end": {seconds(to)}, "step": {fmt.Sprint(step.Seconds())}}
}
