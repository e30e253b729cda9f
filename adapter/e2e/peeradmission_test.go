package e2e

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestReplicasRefuseReadsBeyondTheirMemory floods a cluster with a read that no replica could serve even alone, so the
// outcome does not depend on timing.
func TestReplicasRefuseReadsBeyondTheirMemory(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	c := startFloodedCluster(t, 2, "query: {memory: 16MiB}\n")
	long := sent{labels: labels.FromStrings("__name__", "long")}
	for i := range int64(200_000) {
		long.points = append(long.points, floatPoint(c.at.UnixMilli()-200_000+i+1, 1))
	}
	await(t, "the replicas to refuse a query", time.Minute, func() error {
		c.write(c.shards[0][0], []sent{long}) // A node that is starved of CPU can cause a flush, after which no replica has the series.
		_, err := c.queryNode.countSamples("long[1h]", c.at)
		if text := fmt.Sprint(err); !strings.Contains(text, "status 422") || !strings.Contains(text, "too large for the replicas of shard") {
			return fmt.Errorf("the query's error is %s", text)
		}
		return nil
	})
	statuses := c.flood(4, "sum_over_time(long[1h])")
	if !onlyStatuses(statuses, http.StatusUnprocessableEntity, http.StatusServiceUnavailable, http.StatusOK) {
		t.Errorf("got the statuses %v", statuses)
	}
	c.awaitResult("count_over_time(long[1s])", 1000)
}

func onlyStatuses(counts map[int]int, allowed ...int) bool {
	for code := range counts {
		if !slices.Contains(allowed, code) {
			return false
		}
	}
	return true
}

// floodedCluster has two shards without the query role, two query nodes, and an alerting rule over series on both shards.
type floodedCluster struct {
	*shardedCluster
	queryNodes     []*runningNode
	at             time.Time // Of the queries.
	signals        int       // The value of each series of the rule.
	strict         bool      // Writes must succeed at their first attempt.
	failuresBefore map[*runningNode]float64
}

const signalSeries = 40

func startFloodedCluster(t *testing.T, replicas int, replicaConfig string) *floodedCluster {
	c := &floodedCluster{shardedCluster: newShardedCluster(t, storagetest.Database(t), 2, replicas), at: time.Now().Truncate(time.Second)}
	rules := fmt.Sprintf("rule_files: [%q]\n", tempRuleFile(t,
		"groups: [{name: g, interval: 2s, rules: [{alert: Signal, expr: 'sum(last_over_time(signal[1h]))'}]}]"))
	for _, n := range c.replicas() {
		n.configure(func(text string) string { return text + rules + replicaConfig })
		n.args = append(n.args, "--roles=ingest,compact")
	}
	c.queryNode.configure(func(text string) string {
		return text + rules + "query: {max_concurrency: 100}\nruntime: {memory_limit: 1GiB}\n"
	})
	config, err := os.ReadFile(c.queryNode.config)
	if err != nil {
		t.Fatal(err)
	}
	second := newNode(t, strings.NewReplacer(c.queryNode.name, "second-query-node", c.listen[c.queryNode], freeAddress(t)).Replace(string(config)))
	second.args = append(second.args, "--roles=query")
	c.queryNodes = []*runningNode{c.queryNode, second}

	for _, n := range append(c.replicas(), c.queryNodes...) {
		n.start()
	}
	c.shards[0][0].retry(http.MethodPost, "/-/shards?count=2", "")
	for _, n := range c.replicas() {
		n.retry(http.MethodGet, "/-/ready?for=writes", "")
	}
	for _, n := range c.queryNodes {
		n.client.Timeout = 5 * time.Minute // Longer than query.timeout.
		n.retry(http.MethodGet, "/-/ready?for=queries", "")
	}
	c.signal(c.shards[0][0])
	return c
}

func (c *floodedCluster) write(through *runningNode, list []sent) {
	c.t.Helper()
	if c.strict {
		through.mustSend(protocolOne, list)
		return
	}
	await(c.t, through.name+" to accept a write", time.Minute, func() error { return through.send(protocolOne, list) })
}

// signal writes a new value through a replica, and waits until the alert has it.
func (c *floodedCluster) signal(through *runningNode) {
	c.t.Helper()
	c.signals++
	list := make([]sent, signalSeries)
	for i := range list {
		at := c.at.Add(-time.Minute).UnixMilli() + int64(c.signals)
		list[i] = sent{labels: labels.FromStrings("__name__", "signal", "id", fmt.Sprint(i)), points: []point{floatPoint(at, float64(c.signals))}}
	}
	c.write(through, list)
	want := fmt.Sprintf(`"value":%q`, strconv.FormatFloat(float64(c.signals*signalSeries), 'e', -1, 64))
	await(c.t, "an alert with "+want, 2*time.Minute, func() error {
		time.Sleep(200 * time.Millisecond) // Each attempt can send requests to all replicas.
		text, err := c.queryNode.get("/api/v1/alerts")
		if err == nil && !strings.Contains(string(text), want) {
			err = fmt.Errorf("got %s", text)
		}
		return err
	})
}

// flood repeats a query from many clients, until each replica has accepted a write that the rule has then seen. It counts the
// queries by their status.
func (c *floodedCluster) flood(clients int, expr string) map[int]int {
	c.failuresBefore = map[*runningNode]float64{}
	for _, n := range c.replicas() {
		c.failuresBefore[n] = n.mustMetric("herringbone_rules_evaluation_failures_total")
	}
	var mu sync.Mutex
	var running sync.WaitGroup
	statuses, stop := map[int]int{}, make(chan struct{})
	defer running.Wait()
	defer close(stop)
	for i := range clients {
		running.Go(func() {
			for {
				code, _, err := c.queryNodes[i%len(c.queryNodes)].sum("/api/v1/query", url.Values{"query": {expr}, "time": {seconds(c.at)}})
				if err != nil {
					c.t.Error(err)
					return
				}
				mu.Lock()
				statuses[code]++
				mu.Unlock()
				select {
				case <-stop:
					return
				case <-time.After(time.Second): // As Retry-After asks.
				}
			}
		})
	}
	for _, n := range c.replicas() {
		c.signal(n)
	}
	return statuses
}

// awaitResult checks that the replicas have released all their query memory, and that they serve a query.
func (c *floodedCluster) awaitResult(expr string, want int) {
	c.t.Helper()
	for _, n := range c.replicas() {
		await(c.t, n.name+" to release its query memory", time.Minute, func() error {
			if reserved := n.mustMetric("herringbone_query_memory_reserved_bytes"); reserved > 0 {
				return fmt.Errorf("it holds %v bytes", reserved)
			}
			return nil
		})
	}
	text := c.queryNode.retry(http.MethodGet, "/api/v1/query?"+url.Values{"query": {expr}, "time": {seconds(c.at)}}.Encode(), "")
	if !strings.Contains(string(text), fmt.Sprintf(`"%d"]`, want)) {
		c.t.Errorf("%s returned %s, want %d", expr, text, want)
	}
}
