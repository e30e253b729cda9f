package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestPrometheusPair: two Prometheus servers that scrape the same write to one node. Their series are there
// once, and go on when the server that the node has elected is killed.
func TestPrometheusPair(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	n := newNode(t, takesPairs)
	n.startReady()
	prometheusPair(t, n, n, n)
	n.process.stop()
	n.fsck()
}

// TestPrometheusPairOnCluster: the same where each server writes to another node of three, and the third one is asked.
func TestPrometheusPairOnCluster(t *testing.T) {
	tier.In(t, tier.Cluster)
	t.Parallel()
	r := prepareReplicas(t, 3, 3)
	for _, n := range r.nodes {
		text, err := os.ReadFile(n.config)
		if err == nil {
			err = os.WriteFile(n.config, append(text, takesPairs...), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	r.startAll()
	r.whole()
	prometheusPair(t, r.nodes[0], r.nodes[1], r.nodes[2])
}

const takesPairs = "remote_write: {ha_tracker: {enabled: true, failover_timeout: 5s}}\n"

// prometheusPair lets one server write to a and the other one to b, and asks n.
func prometheusPair(t *testing.T, a, b, n *runningNode) {
	target := newExporter(t).address
	pair := map[string]*server{}
	to := map[string]*runningNode{"a": a, "b": b}
	for replica, v := range map[string]protocol{"a": protocolOne, "b": protocolTwo} {
		p, config := newPrometheus(t, "prometheus "+replica, "")
		text := fmt.Sprintf(`
global: {scrape_interval: 1s, external_labels: {cluster: eu, __replica__: %[1]s}}
scrape_configs:
  - job_name: same
    static_configs: [{targets: [%[2]q]}]
  - job_name: own
    static_configs: [{targets: [%[2]q], labels: {from: %[1]s}}]
remote_write: [{url: %[3]q, protobuf_message: %[4]s, queue_config: {batch_send_deadline: 200ms}}]
`, replica, target, to[replica].url("/api/v1/write"), v.message)
		if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		p.startReady()
		pair[replica] = p
	}
	await(t, "one server's samples, and the other's to be dropped", time.Minute, func() error {
		dropped, err := a.metricValue("herringbone_remote_write_deduplicated_samples_total")
		if err == nil && dropped == 0 {
			dropped, err = b.metricValue("herringbone_remote_write_deduplicated_samples_total")
		}
		if err == nil && (dropped == 0 || n.newest(`up{job="own"}`) == 0) {
			err = errors.New("not yet")
		}
		return err
	})
	for _, p := range pair {
		if failed, err := p.metricValue("prometheus_remote_storage_samples_failed_total"); err != nil || failed > 0 {
			t.Errorf("%s takes %v samples for lost, %v", p.name, failed, err)
		}
	}
	elected, other := "a", "b"
	if n.newest(`up{from="b"}`) > n.newest(`up{from="a"}`) {
		elected, other = other, elected
	}
	pair[elected].process.kill()
	killed := float64(time.Now().UnixMilli()) / 1000
	await(t, "the other server's samples", time.Minute, func() error {
		if newest := n.newest(`up{job="same"}`); newest <= killed {
			return fmt.Errorf("the newest is of %.3f, %s was killed at %.3f", newest, elected, killed)
		}
		return nil
	})
	found, err := n.query(`up{job="same"}[10m]`, time.Now())
	if err != nil || len(found) != 1 {
		t.Fatalf("%d series, want 1: %v, %v", len(found), found, err)
	}
	for _, points := range found {
		for i := 1; i < len(points); i++ {
			if gap := at(points[i]) - at(points[i-1]); gap > 60 {
				t.Errorf("nothing for %.0f seconds", gap)
			}
		}
	}
	if with, err := n.query(`{__name__=~".+", __replica__!=""}[10m]`, time.Now()); err != nil || len(with) > 0 {
		t.Errorf("%d series say which server they are from, %v", len(with), err)
	}
	if text, err := n.get("/api/v1/status/ha_tracker"); err != nil || !strings.Contains(string(text), fmt.Sprintf(`"cluster":"eu","elected":%q,"previous":%q`, other, elected)) {
		t.Errorf("elections: %s, %v", text, err)
	}
	pair[other].process.stop()
}

// TestPairOnSharedCatalog: replicas take the same one of a pair, whichever of them it
// writes to.
func TestPairOnSharedCatalog(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	url, objects := storagetest.Database(t), storagetest.StartS3(t).URL
	cluster := map[string]string{"one": inPair(t), "two": inPair(t)}
	config := func(node, failover string) string {
		return "remote_write: {ha_tracker: {enabled: true, failover_timeout: " + failover + "}}\n" + onPostgres(url, node) + overS3(objects, "shared") + cluster[node]
	}
	one, two := newNode(t, config("one", "1h")), newNode(t, config("two", "1h"))
	startReplicas(one, two)
	send := func(n *runningNode, replica string) int {
		t.Helper()
		body, err := protocolTwo.encode([]sent{{
			labels: labels.FromStrings("__name__", "paired", "__replica__", replica, "cluster", "eu"),
			points: []point{floatPoint(time.Now().UnixMilli(), 1)},
		}})
		if err != nil {
			t.Fatal(err)
		}
		status, _, text, err := n.write(protocolTwo, body)
		if err != nil || status/100 != 2 && status != http.StatusServiceUnavailable { // A slow reload counts as an outage.
			t.Fatalf("%s writes: status %d, %s, %v", replica, status, text, err)
		}
		return status
	}
	for range 3 {
		if a, b := send(one, "a"), send(two, "b"); a != http.StatusNoContent || b != http.StatusAccepted {
			t.Errorf("status %d and %d, want the first one stored and the other one dropped", a, b)
		}
	}
	if err := os.WriteFile(two.config, []byte(config("two", "1s")), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := two.do(http.MethodPost, "/-/reload", "", nil); err != nil {
		t.Fatal(err)
	}
	await(t, "the other one to take over", time.Minute, func() error {
		if status := send(two, "b"); status != http.StatusNoContent {
			return fmt.Errorf("status %d", status)
		}
		return nil
	})
}

// newest is the time of the newest sample of a selector in seconds, 0 if there is none.
func (s *server) newest(selector string) (newest float64) {
	found, err := s.query(selector+"[10m]", time.Now())
	if err != nil {
		s.t.Fatal(err)
	}
	for _, points := range found {
		newest = max(newest, at(points[len(points)-1]))
	}
	return newest
}

// at is the time of a point of an answer in seconds.
func at(point []string) float64 {
	t, _ := strconv.ParseFloat(point[0], 64)
	return t
}
