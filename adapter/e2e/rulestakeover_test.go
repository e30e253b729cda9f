package e2e

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// Kept is true for one second out of ten, so it only keeps firing if keep_firing_for survives each takeover.
const takeoverRules = `
groups:
- name: g
  rules:
  - {record: clock, expr: time()}
  - {record: chained, expr: clock - time()}
  - {alert: Held, expr: chained == 0, for: 5s}
  - {alert: Kept, expr: vector(time() % 10) < 1, keep_firing_for: 15s}
`

// TestRulesTakeover kills or cuts off the node that evaluates a group, several times.
func TestRulesTakeover(t *testing.T) {
	tier.In(t, tier.Normal, tier.Cluster)
	t.Parallel()
	if !withNetwork(t) {
		return
	}
	var notified alertLog
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err == nil {
			_ = notified.record(body)
		}
	}))
	defer receiver.Close()
	site, catalog := newSite(t, 3), storagetest.StartPostgres(t)
	database := strings.Replace(catalog.Database(), catalog.Address, relay(t, catalog.Address), 1)
	config := fmt.Sprintf("global: {evaluation_interval: 1s, rule_query_offset: 1s}\nrule_files: [%q]\nalerting: {alertmanagers: [{static_configs: [{targets: [%q]}]}]}\n",
		tempRuleFile(t, takeoverRules), relay(t, receiver.Listener.Addr().String())) +
		overS3("http://"+relay(t, strings.TrimPrefix(storagetest.StartS3(t).URL, "http://")), "replicas")
	c := &replicasTest{crashTest: crashTest{t: t}}
	for i := range 3 {
		c.nodes = append(c.nodes, site.node(i, config+onPostgres(database, fmt.Sprint("node-", i))+
			fmt.Sprintf("cluster: {replicas: 3, listen: %q, insecure: true}\n", site.address(i)+":9295")))
	}
	c.startAll()
	c.whole()
	await(t, "both alerts to fire", 2*time.Minute, func() error {
		if n := len(notified.all()); n < 2 {
			return fmt.Errorf("%d notifications", n)
		}
		return nil
	})
	for _, n := range c.nodes { // Two of them read the catalog. An alert that was not saved as firing would start again.
		await(t, "the firing alerts to be saved", time.Minute, func() error {
			if text, err := n.get("/api/v1/alerts"); strings.Count(string(text), `"state":"firing"`) != 2 {
				return fmt.Errorf("%s %w", text, err)
			}
			return nil
		})
	}
	for i := range tier.Size[uint64](1, 2, 9) {
		owner := awaitRuleOwner(t, c.nodes, -1)
		cut := func(off bool) {
			for other := range c.nodes {
				if i%3 == 1 && other != owner { // It still reaches the catalog.
					site.block(owner, other, off)
					site.block(other, owner, off)
				}
			}
			if i%3 == 2 {
				site.unplug(owner, off)
			}
		}
		began := time.Now()
		if cut(true); i%3 == 0 {
			c.nodes[owner].process.kill()
		}
		next := c.nodes[awaitRuleOwner(t, c.nodes, owner)]
		took := time.Since(began)
		next.awaitEvaluation(time.Now())
		cut(false)
		c.startAll()
		c.whole()
		t.Logf("takeover %d (%s): after %v", i+1, []string{"killed", "cut off from its peers", "unplugged"}[i%3], took.Round(time.Second))
	}
	for _, n := range c.nodes {
		checkUnbrokenRules(t, n, time.Now())
	}
	started := map[string]time.Time{}
	for _, a := range notified.all() {
		name := a.Labels["alertname"]
		if first, seen := started[name]; seen && !first.Equal(a.StartsAt) || a.EndsAt.Sub(a.StartsAt) < 4*time.Minute {
			t.Errorf("%s started at %v, but the Alertmanager received %+v", name, first, a)
		}
		started[name] = a.StartsAt
	}
}

// awaitRuleOwner returns the only node that evaluates rules, ignoring the one to avoid.
func awaitRuleOwner(t *testing.T, nodes []*runningNode, avoid int) int {
	var owners []int
	await(t, "exactly one node to evaluate the group", 3*time.Minute, func() error {
		owners = nil
		for i, n := range nodes {
			if i == avoid {
				continue
			}
			if owned, err := n.metricValue("herringbone_rules_groups_owned"); err != nil {
				return err
			} else if owned > 0 {
				owners = append(owners, i)
			}
		}
		if len(owners) != 1 {
			return fmt.Errorf("the owners are %v", owners)
		}
		return nil
	})
	return owners[0]
}

func checkUnbrokenRules(t *testing.T, n *runningNode, until time.Time) {
	is := func(name, value string) *labels.Matcher { return labels.MustNewMatcher(labels.MatchEqual, name, value) }
	await(t, "series without gaps", time.Minute, func() error {
		return errors.Join(n.checkEverySecond("clock", until), n.checkEverySecond("chained", until),
			n.checkEverySecond("ALERTS", until, is("alertname", "Held"), is("alertstate", "firing")),
			n.checkEverySecond("ALERTS", until, is("alertname", "Kept")))
	})
	got, err := n.readSamples(0, until.UnixMilli(), is("__name__", "ALERTS_FOR_STATE"))
	if err != nil || len(got) != 2 {
		t.Fatalf("ALERTS_FOR_STATE has %d series: %v", len(got), err)
	}
	for name, points := range got {
		if i := slices.IndexFunc(points, func(p point) bool { return p.bits != points[0].bits }); i >= 0 {
			t.Errorf("%s was active since %v, and later %v", name, math.Float64frombits(points[0].bits), points[i])
		}
	}
	for _, r := range n.awaitEvaluation(until).Groups[0].Rules {
		if r.Health != "ok" || r.Type == "alerting" && r.State != "firing" {
			t.Errorf("/api/v1/rules: %+v", r)
		}
	}
}

// A single node still wins its own ranking without the database, so only its failing queries make it stop.
func TestRulesOfSingleNodePauseWithoutPostgres(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	database := storagetest.StartPostgres(t)
	file := tempRuleFile(t, "groups: [{name: g, interval: 1s, query_offset: 0s, rules: [{record: clock, expr: time()}]}]")
	n := newNode(t, fmt.Sprintf("sql: {enabled: false}\nrule_files: [%q]\n", file)+onPostgres(database.Database(), "a"))
	n.startReady()
	n.awaitEvaluation(time.Now())
	database.Stop()
	await(t, "the node to give up its group", time.Minute, func() error {
		if owned := n.mustMetric("herringbone_rules_groups_owned"); owned > 0 {
			return fmt.Errorf("it owns %v", owned)
		}
		return nil
	})
	database.Restart()
	n.awaitEvaluation(time.Now())
	until := time.Now().Add(-2 * time.Second)
	await(t, "a series without gaps", time.Minute, func() error { return n.checkEverySecond("clock", until) })
}
