package e2e

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestClusterQueryCost counts the connections and database statements that queries cause in a warm cluster.
//
// The counters also see leases, polling, gossip and hedged requests. These can only add to a count,
// however slow the machine is, so the test uses the minimum of several attempts. It takes the minimum for each
// statement separately, so no attempt has to be free of background statements.
func TestClusterQueryCost(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	for _, shards := range []int{1, 2} {
		t.Run(fmt.Sprint("shards=", shards), func(t *testing.T) {
			c := startCountedCluster(t, shards)
			for _, n := range []*runningNode{c.shards[0][0], c.queryNode} {
				c.checkStatements(n, "instant query", c.instantQuery)
				c.checkStatements(n, "first load", c.firstLoad)
				c.checkStatements(n, "refresh", c.refresh)
				c.checkStatements(n, "series", c.lookup("series", `"pod":"0"`))
				c.checkStatements(n, "label names", c.lookup("labels", `"pod"`))
				c.checkStatements(n, "label values", c.lookup("label/pod/values", `"0"`))
				c.checkStatements(n, "SQL", c.sqlQuery)
			}
			c.checkConnections()
		})
	}
}

const countedPods = 10 // Series per metric.

var countedMetrics = []string{"m1", "m2", "m3", "m4", "m5", "m6", "m7", "m8"}

// countedCluster has proxies in front of the database and of each node's cluster address.
type countedCluster struct {
	*shardedCluster
	database []*storagetest.Proxy // One for each of groups.
	peers    []*storagetest.Proxy
	from, to time.Time // The range of the samples, whose first half is flushed.
	panels   int       // The number of different range queries so far.
}

func startCountedCluster(t *testing.T, shards int) *countedCluster {
	postgres := storagetest.SharedPostgres(t)
	noon := daysAgo(t, 1).Add(12 * time.Hour)
	c := &countedCluster{shardedCluster: newShardedCluster(t, postgres.Database(), shards, 3), from: noon.Add(-time.Hour), to: noon}
	for _, group := range c.groups() {
		proxy := storagetest.NewProxy(t, postgres.Address)
		c.database = append(c.database, proxy)
		for _, n := range group {
			n.configure(strings.NewReplacer("@"+postgres.Address, "@"+proxy.Address).Replace)
		}
	}
	for _, n := range c.nodes() {
		proxy := storagetest.NewProxy(t, c.listen[n])
		c.peers = append(c.peers, proxy)
		n.args = append(n.args, "--cluster.advertise="+proxy.Address)
	}
	c.start(adapterBinary)
	middle := c.from.Add(30 * time.Minute)
	c.scrape(c.from, middle)
	for _, shard := range c.shards {
		shard[0].flush()
	}
	c.scrape(middle.Add(time.Minute), c.to)
	return c
}

// groups returns each shard and then the query node. Their statements are counted separately, so that they need
// not all be idle in the same attempt. The replicas of a shard count together, because any of them may respond.
func (c *countedCluster) groups() [][]*runningNode {
	return append(slices.Clone(c.shards), []*runningNode{c.queryNode})
}

// scrape writes the value 1 to all series, once a minute.
func (c *countedCluster) scrape(from, to time.Time) {
	var points []point
	for at := from; !at.After(to); at = at.Add(time.Minute) {
		points = append(points, floatPoint(at.UnixMilli(), 1))
	}
	var batch []sent
	for _, metric := range countedMetrics {
		for pod := range countedPods {
			batch = append(batch, sent{labels: labels.FromStrings("__name__", metric, "pod", fmt.Sprint(pod)), points: points})
		}
	}
	c.shards[0][0].mustSend(protocolTwo, batch)
}

// statementCounts has the count of each statement, for each of countedCluster.groups.
type statementCounts []map[string]int64

// minus subtracts earlier counts in place.
func (s statementCounts) minus(before statementCounts) statementCounts {
	for i, counts := range s {
		for statement := range counts {
			counts[statement] -= before[i][statement]
		}
	}
	return s
}

// keepLower replaces each count with the other attempt's count if that is lower.
func (s statementCounts) keepLower(other statementCounts) {
	for i, counts := range s {
		for statement, count := range counts {
			counts[statement] = min(count, other[i][statement])
		}
		maps.DeleteFunc(counts, func(_ string, count int64) bool { return count == 0 })
	}
}

func (s statementCounts) totals() []int64 {
	totals := make([]int64, len(s))
	for i, counts := range s {
		for _, count := range counts {
			totals[i] += count
		}
	}
	return totals
}

// countedRead sends a request with one selector per metric, and returns the statements that all nodes ran meanwhile.
type countedRead func(n *runningNode, metrics []string) statementCounts

// checkStatements checks that eight selectors cost as many statements as one.
func (c *countedCluster) checkStatements(n *runningNode, name string, read countedRead) {
	const minAttempts = 5
	one, eight := read(n, countedMetrics[:1]), read(n, countedMetrics)
	attempt := func() {
		one.keepLower(read(n, countedMetrics[:1]))
		eight.keepLower(read(n, countedMetrics))
	}
	for range minAttempts - 1 {
		attempt()
	}
	await(c.t, n.name+", "+name+": at most one statement for each shard and the query node", 5*time.Minute, func() error {
		if slices.Equal(one.totals(), eight.totals()) && slices.Max(one.totals()) <= 1 {
			return nil
		}
		attempt()
		return fmt.Errorf("%v with one selector, and %v with eight", one, eight)
	})
	if slices.Max(one.totals()) == 0 {
		c.t.Errorf("%s, %s: the request did not check the catalog", n.name, name)
	}
	c.t.Logf("%s, %s: %d statements", n.name, name, one.totals())
}

// request checks that the response contains want, and returns the statements that all nodes ran meanwhile.
func (c *countedCluster) request(n *runningNode, path string, form url.Values, want string) statementCounts {
	before := c.statements()
	text := n.mustDo(http.MethodGet, "/api/v1/"+path+"?"+form.Encode(), "", "")
	statements := c.statements().minus(before)
	if !strings.Contains(text, want) {
		c.t.Fatalf("%s: %s %v returned %.1000s, want %s", n.name, path, form, text, want)
	}
	return statements
}

// sumOf returns an expression that adds all series of the metrics, and its last sample as JSON.
func (c *countedCluster) sumOf(metrics []string) (expr, last string) {
	return "sum(" + strings.Join(metrics, ") + sum(") + ")", fmt.Sprintf(`[%d,"%d"]`, c.to.Unix(), len(metrics)*countedPods)
}

func (c *countedCluster) instantQuery(n *runningNode, metrics []string) statementCounts {
	expr, want := c.sumOf(metrics)
	return c.request(n, "query", url.Values{"query": {expr}, "time": {seconds(c.to)}}, want)
}

// loadPanel runs the range query of the newest panel. Its number is in the expression, but does not affect the result.
func (c *countedCluster) loadPanel(n *runningNode, metrics []string) statementCounts {
	expr, want := c.sumOf(metrics)
	return c.request(n, "query_range", rangeForm(fmt.Sprintf("%s > -%d", expr, c.panels), c.from, c.to, time.Minute), want)
}

// firstLoad uses a new panel, because nocache=1 would skip the work of filling the results cache.
func (c *countedCluster) firstLoad(n *runningNode, metrics []string) statementCounts {
	c.panels++
	return c.loadPanel(n, metrics)
}

// refresh loads a cached panel whose last step has changed. It tries again after a cache miss, which a hedged request can cause.
func (c *countedCluster) refresh(n *runningNode, metrics []string) statementCounts {
	for range 20 {
		c.scrape(c.to, c.to)
		cached := n.mustMetric(cachedStepsMetric)
		statements := c.loadPanel(n, metrics)
		if n.mustMetric(cachedStepsMetric) > cached {
			return statements
		}
	}
	c.t.Fatalf("%s never uses the results cache for a refresh", n.name)
	return nil
}

func (c *countedCluster) lookup(path, want string) countedRead {
	return func(n *runningNode, metrics []string) statementCounts {
		return c.request(n, path, url.Values{"match[]": metrics}, want)
	}
}

// sqlQuery counts only the catalog's version checks. SQL workers have a low priority, so on a busy machine
// every attempt would overlap with background statements. Version checks are rare in the background.
func (c *countedCluster) sqlQuery(n *runningNode, metrics []string) statementCounts {
	statement := "SELECT count(*) FROM (SELECT value FROM " + strings.Join(metrics, " UNION ALL SELECT value FROM ") + ")"
	scrapes := int(c.to.Sub(c.from)/time.Minute) + 1
	before := c.versionChecks()
	c.request(n, "sql", url.Values{"query": {statement}}, fmt.Sprintf("[%d]", len(metrics)*countedPods*scrapes))
	return c.versionChecks().minus(before)
}

func (c *countedCluster) statements() (counts statementCounts) {
	for _, proxy := range c.database {
		counts = append(counts, proxy.Statements())
	}
	return counts
}

func (c *countedCluster) versionChecks() (checks statementCounts) {
	for _, group := range c.groups() {
		var sum float64
		for _, n := range group {
			sum += n.mustMetric("herringbone_catalog_version_checks_total")
		}
		checks = append(checks, map[string]int64{"version check": int64(sum)})
	}
	return checks
}

// checkConnections checks that sequential queries, spread over all nodes, reuse the connections to peers and to the database.
func (c *countedCluster) checkConnections() {
	const queries, attempts = 1000, 3
	const gossipInterval = 30 * time.Second // Each replica opens a connection that often, whatever the traffic.
	nodes, reads := c.nodes(), []countedRead{c.instantQuery, c.firstLoad, c.loadPanel}
	run := func(count int) (opened int64) {
		before := c.connections()
		for i := range count {
			reads[i%len(reads)](nodes[i/len(reads)%len(nodes)], countedMetrics[:2])
		}
		return c.connections() - before
	}
	run(100) // Fills the connection pools.
	for range attempts {
		began := time.Now()
		opened := run(queries)
		allowed := 10 + int64(len(nodes))*int64(1+time.Since(began)/gossipInterval)
		c.t.Logf("%d queries opened %d connections", queries, opened)
		if opened <= allowed {
			return
		}
	}
	c.t.Errorf("%d queries opened too many connections in each of %d attempts", queries, attempts)
}

// connections returns the number of connections that the nodes have opened so far.
func (c *countedCluster) connections() int64 {
	var toPeers, toDatabase int64
	for _, proxy := range c.peers {
		toPeers += proxy.Accepted()
	}
	if toPeers == 0 {
		c.t.Fatal("the nodes do not connect through the proxies")
	}
	for _, proxy := range c.database {
		toDatabase += proxy.Accepted()
	}
	return toPeers + toDatabase
}
