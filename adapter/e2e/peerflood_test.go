package e2e

import (
	"fmt"
	"net/http"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/node"
	"herringbone/internal/tier"
)

// TestReplicasSurviveQueriesForAllSeries sends 200 concurrent queries to two shards of small, nearly full replicas. It is not
// parallel, because it takes all cores.
func TestReplicasSurviveQueriesForAllSeries(t *testing.T) {
	tier.In(t, tier.Load)
	const container, series, batch = 512 << 20, 320_000, 5000
	c := startFloodedCluster(t, 3, fmt.Sprintf("runtime: {memory_limit: %dB}\n", node.LimitOf(container)))
	for first := 0; first < series; first += batch {
		list := make([]sent, batch)
		for i := range list {
			id := first + i
			ls := labels.FromStrings("__name__", "requests_total", "pod", fmt.Sprint("app-", id/100), "path", fmt.Sprint("/api/v1/path-", id%100))
			list[i] = sent{labels: ls, points: []point{floatPoint(c.at.UnixMilli(), 1)}}
		}
		c.write(c.shards[0][0], list)
	}

	c.strict = true
	statuses := c.flood(200, `count(requests_total{pod!="none"})`)
	t.Logf("statuses: %v", statuses)
	if !onlyStatuses(statuses, http.StatusOK, http.StatusServiceUnavailable) {
		t.Error("some queries got neither a result nor 503")
	}
	for _, n := range c.replicas() {
		m, err := n.memory()
		t.Logf("%s peaked at %.0f MiB", n.name, m.peak/(1<<20))
		if err != nil || m.peak > container {
			t.Errorf("%s has exceeded %d MiB: %v", n.name, container>>20, err)
		}
		if failed := n.mustMetric("herringbone_rules_evaluation_failures_total"); failed > c.failuresBefore[n] {
			t.Errorf("%s has failed %v evaluations", n.name, failed-c.failuresBefore[n])
		}
	}
	c.awaitResult(`count(requests_total)`, series)
}
