package e2e

import (
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/adapter/server/servertest"
	"herringbone/storage/storagetest"
)

const (
	outageInterval = 3 * time.Second // Of the rule groups.
	// outagePatience limits each wait. It is less than the time in which an alert expires at the default resend delay.
	outagePatience = 150 * time.Second
	// cachedStateTerm is how long leases and rule reports from before an outage could keep a cluster working.
	cachedStateTerm = 35 * time.Second
)

const outageGroup = `
- name: g%[1]d
  labels: {group: "%[1]d"}
  rules:
  - {alert: Watchdog, expr: vector(1), labels: {name: watchdog}}
  - {alert: Incident, expr: broken == 1, for: 3s}
  - {record: services, expr: count(broken)}
`

const outageConfig = `
global: {evaluation_interval: %v, rule_query_offset: 2s}
rule_files: [%q]
rules: {resend_delay: %v}
alerting: {alertmanagers: [{static_configs: [{targets: [%q]}]}]}
tenants: {mode: token}
tokens:
- {name: user, tenant: default, permissions: [read, write], file: %q}
- {name: operator, operator: true, permissions: [read, write, admin], file: %q}
`

type outageOptions struct {
	shards, groups int
	resendDelay    time.Duration // An alert expires if it is not renewed for four times as long.
	config         string
}

// outageCluster has three replicas per shard, TLS, tokens and its own PostgreSQL server. It monitors four
// services: "ongoing" is always broken, "healthy" never, and "begins" replaces "ends" when switched is set.
// The nodes' own clients use the operator token.
type outageCluster struct {
	*shardedCluster
	options   outageOptions
	database  *storagetest.Postgres
	pager     *pager
	userToken string
	switched  atomic.Bool
	disturbed *runningNode // A replica that was killed or restarted, and need not serve until the outage ends.

	probes *model // The acknowledged samples of the metric "probe".
	rounds int
}

// These limit the clusters that run at once, and let only one of them start at a time, which needs the most CPU time.
var (
	outageSlots = make(chan struct{}, 3)
	outageStart sync.Mutex
)

func newOutageCluster(t *testing.T, o outageOptions) *outageCluster {
	outageSlots <- struct{}{}
	t.Cleanup(func() { <-outageSlots })
	c := &outageCluster{options: o, database: storagetest.StartPostgres(t, "max_connections=200"), userToken: rand.Text() + rand.Text(), probes: newModel()}
	c.shardedCluster = newShardedCluster(t, c.database.Database(), o.shards, 3)
	c.pager = startPager(t, o.groups)

	rules := "groups:"
	for group := range o.groups {
		rules += fmt.Sprintf(outageGroup, group)
	}
	operatorToken := rand.Text() + rand.Text()
	config := o.config + fmt.Sprintf(outageConfig, outageInterval, tempRuleFile(t, rules), o.resendDelay,
		c.pager.alertmanager.address, tempRuleFile(t, c.userToken), tempRuleFile(t, operatorToken))
	cert, key := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	dialer := &tls.Dialer{Config: &tls.Config{RootCAs: servertest.MakeCertificate(t, cert, key)}}
	web := tempRuleFile(t, fmt.Sprintf("tls_server_config: {cert_file: %q, key_file: %q}", cert, key))
	for _, n := range c.nodes() {
		n.configure(func(text string) string { return text + config })
		n.args = append(n.args, "--web.config.file="+web)
		n.client.Transport.(*http.Transport).DialContext = dialer.DialContext // server.url always has the scheme http.
		n.client = n.withToken(operatorToken).client
	}
	for _, n := range c.replicas() { // SQL workers are expensive to start, so only the query node has them.
		n.configure(func(text string) string { return text + "sql: {enabled: false}\n" })
	}
	return c
}

func (c *outageCluster) asUser(n *runningNode) *server { return n.withToken(c.userToken) }

// run starts the cluster, and returns when the first alerts fire and some probes are in files.
func (c *outageCluster) run(binary string) {
	outageStart.Lock()
	defer outageStart.Unlock()
	c.start(binary)
	c.monitorServices()
	c.pager.await("firing", "watchdog", "ongoing", "ends")
	c.writeProbes()
	c.flushShards()
}

func (c *outageCluster) flushShards() {
	for _, shard := range c.shards {
		shard[0].retry(http.MethodPost, "/-/flush", "")
	}
}

// monitorServices sends the state of the services once a second, to the first replica that accepts it.
func (c *outageCluster) monitorServices() {
	var targets []*server
	for _, n := range c.replicas() {
		targets = append(targets, c.asUser(n))
	}
	send := func() {
		var batch []sent
		switched, now := c.switched.Load(), time.Now().UnixMilli()
		for name, broken := range map[string]bool{"ongoing": true, "healthy": false, "begins": switched, "ends": !switched} {
			sample := floatPoint(now, 0)
			if broken {
				sample = floatPoint(now, 1)
			}
			batch = append(batch, sent{labels: labels.FromStrings("__name__", "broken", "name", name), points: []point{sample}})
		}
		for range targets {
			if targets[0].send(protocolOne, batch) == nil {
				return
			}
			targets = append(targets[1:], targets[0])
		}
	}
	var sender sync.WaitGroup
	c.t.Cleanup(sender.Wait)
	sender.Go(func() {
		for tick := time.Tick(time.Second); c.t.Context().Err() == nil; <-tick {
			send()
		}
	})
}

// eventually is like await, but pauses longer, because each attempt sends requests to many nodes.
func (c *outageCluster) eventually(what string, attempt func() error) {
	c.t.Helper()
	logged := false
	await(c.t, what, outagePatience, func() error {
		err := attempt()
		if err != nil {
			if !logged {
				c.t.Logf("%s: waiting for %s: %v", time.Now().Format(time.TimeOnly), what, err)
				logged = true
			}
			time.Sleep(time.Second)
		}
		return err
	})
}

// begin starts outages once every node has read the last commit, because one that interrupts a commit may stop queries.
// It returns when they started.
func (c *outageCluster) begin(outages ...outageSwitch) time.Time {
	c.t.Helper()
	const quietPeriod = 5 * time.Second
	var last string
	var since time.Time
	c.eventually("a quiet catalog", func() error {
		for _, n := range c.nodes() {
			if _, err := c.asUser(n).get("/api/v1/query?query=broken"); err != nil {
				return err
			}
		}
		entries, err := os.ReadDir(filepath.Join(c.objects.Root, storagetest.S3Bucket, "sharded", "_catalog", "log"))
		if err != nil {
			return err
		}
		if now := fmt.Sprint(entries); now != last {
			last, since = now, time.Now()
		}
		if time.Since(since) < quietPeriod {
			return errors.New("the catalog log has a recent entry")
		}
		return nil
	})
	for _, o := range outages {
		o.begin()
	}
	c.t.Logf("%s: the outage begins", time.Now().Format(time.TimeOnly))
	return time.Now()
}

// awaitCachedFiles waits until all nodes have fetched the flushed files.
func (c *outageCluster) awaitCachedFiles() {
	c.t.Helper()
	for _, n := range c.nodes() {
		c.asUser(n).retry(http.MethodGet, "/api/v1/query?query=unknown&time=0", "") // Updates the node's snapshot, and reads no file.
		c.eventually(n.name+" to cache the recent files", func() error {
			if cached, all := n.mustMetric("herringbone_object_cache_objects"), n.mustMetric("herringbone_catalog_files"); cached < all {
				return fmt.Errorf("it has %v of %v", cached, all)
			}
			return nil
		})
	}
}

// failFlush requests a flush, which needs to write to both dependencies, and waits until a node reports the outage.
func (c *outageCluster) failFlush(o outageSwitch) {
	c.t.Helper()
	impatient := *c.undisturbed(c.replicas())[0].server
	impatient.client = &http.Client{Transport: impatient.client.Transport, Timeout: 5 * time.Second}
	c.eventually(o.gauge, func() error {
		if _, err := impatient.do(http.MethodPost, "/-/flush", "", nil); err == nil {
			c.t.Fatal("a flush succeeded during the outage")
		}
		for _, n := range c.undisturbed(c.shards[0]) {
			if n.mustMetric(o.gauge) == 1 {
				return nil
			}
		}
		return errors.New("no replica reports the outage")
	})
}

// end ends outages, and waits until the whole cluster works again.
func (c *outageCluster) end(outages ...outageSwitch) {
	c.t.Helper()
	for _, o := range outages {
		o.end()
	}
	c.t.Logf("%s: the outage ends", time.Now().Format(time.TimeOnly))
	if c.disturbed != nil && c.disturbed.process.ended() {
		c.disturbed.start()
	}
	c.disturbed = nil
	c.awaitConnected()
	c.flushShards()
	c.writeProbes()
	c.checkProbes()
}

func (c *outageCluster) undisturbed(nodes []*runningNode) []*runningNode {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *runningNode) bool { return n == c.disturbed })
}

// chooseRuleOwner returns the replica that evaluates the most groups.
func (c *outageCluster) chooseRuleOwner() (owner *runningNode) {
	c.t.Helper()
	c.eventually("a replica to own a group", func() error {
		var most float64
		for _, n := range c.replicas() {
			if owned := n.mustMetric("herringbone_rules_groups_owned"); owned > most {
				owner, most = n, owned
			}
		}
		if owner == nil {
			return errors.New("none does")
		}
		return nil
	})
	c.t.Logf("%s: disturbing %s", time.Now().Format(time.TimeOnly), owner.name)
	return owner
}

func loseReplica(n *runningNode) { n.process.kill() }

// restartReplica acts like a supervisor, which ignores the exit code and kills a process after a grace period.
func restartReplica(n *runningNode) {
	n.process.signal(syscall.SIGTERM)
	select {
	case <-n.process.done:
	case <-time.After(10 * time.Second):
		n.process.kill()
	}
	n.start()
}

// isUnavailable reports whether err is a response with status 503 that names one of the causes.
func isUnavailable(err error, causes ...string) bool {
	response, ok := errors.AsType[*answerError](err)
	return ok && response.status == http.StatusServiceUnavailable &&
		slices.ContainsFunc(causes, func(cause string) bool { return strings.Contains(string(response.body), cause) })
}
