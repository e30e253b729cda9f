package e2e

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

const (
	peerDownMessage = "peer is not responding"
	// groupsStartedMessage is logged whenever a node starts a rule group that it was not running.
	groupsStartedMessage = "evaluating rule groups"
	busyGroups           = 12
)

// TestBusyPeers overloads two shards and a query node, which use TLS. It is not parallel, because it takes all cores.
func TestBusyPeers(t *testing.T) {
	tier.In(t, tier.Cluster)
	c := newShardedCluster(t, storagetest.Database(t), 2, 3)
	rules := "groups:"
	for group := range busyGroups {
		rules += fmt.Sprintf("\n- {name: g%[1]d, interval: 5s, rules: [{record: 'g%[1]d:m', expr: 'count(m{i=\"%[1]d\"})'}]}", group)
	}
	config := fmt.Sprintf("rule_files: [%q]\n", tempRuleFile(t, rules))
	for _, n := range c.nodes() {
		n.configure(func(text string) string { return text + config })
	}
	c.start(adapterBinary)
	const series, samples = 1000, 20
	end := time.Now()
	var text strings.Builder
	for i := range series * samples {
		fmt.Fprintf(&text, "m{i=\"%d\"} 1 %d\n", i/samples, end.Add(time.Duration(i%samples-samples)*time.Second).UnixMilli())
	}
	c.shards[0][0].importText(text.String())
	query := func(n *runningNode) error {
		got, err := n.countSamples("m[5m]", end)
		if err == nil && got != series*samples {
			t.Errorf("%s returned %d samples", n.name, got)
		}
		return err
	}

	started := c.awaitSettledGroups()
	before := c.countLogged(peerDownMessage) // A node accepts connections long before it has started.
	c.fromClients(30, func(n *runningNode) {
		for range 10 {
			if err := query(n); err != nil {
				t.Errorf("%s, saturated: %v", n.name, err)
				return
			}
		}
	})
	if reported := c.countLogged(peerDownMessage) - before; reported > 0 {
		t.Errorf("a saturated cluster reported %d peers as down", reported)
	}
	if moves := c.awaitSettledGroups() - started; moves > 0 {
		t.Errorf("a saturated cluster moved rule groups %d times", moves)
	}

	// The clients keep going while the cluster recovers, as a load balancer and dashboards would.
	stop := make(chan struct{})
	var load sync.WaitGroup
	defer load.Wait()
	defer close(stop)
	load.Go(func() {
		c.fromClients(3, func(n *runningNode) {
			for range 2000 {
				select {
				case <-stop:
					return
				case <-time.After(200 * time.Millisecond):
					_, _ = n.do(http.MethodGet, "/-/ready?for=queries", "", nil)
					_ = query(n) // It may fail, but must not be wrong.
				}
			}
		})
	})
	c.starve()
	c.awaitConnected()
	for _, n := range c.nodes() {
		await(t, n.name+" to serve queries", time.Minute, func() error { return query(n) })
	}
	c.awaitSettledGroups()
}

// awaitSettledGroups waits until every rule group runs, and none has moved for longer than a handover takes. It returns how often
// nodes have started groups.
func (c *shardedCluster) awaitSettledGroups() (starts int) {
	c.t.Helper()
	const quietPeriod = 10 * time.Second
	since := time.Now()
	await(c.t, "the rule groups to settle", 2*time.Minute, func() error {
		time.Sleep(time.Second) // Each attempt sends requests to all replicas.
		var owned float64
		for _, n := range c.replicas() {
			owned += n.mustMetric("herringbone_rules_groups_owned")
		}
		if now := c.countLogged(groupsStartedMessage); now != starts || owned != busyGroups {
			starts, since = now, time.Now()
		}
		if starts == 0 || time.Since(since) < quietPeriod {
			return fmt.Errorf("%v of %d groups run after %d starts", owned, busyGroups, starts)
		}
		return nil
	})
	return starts
}

// fromClients runs a number of concurrent clients for each node.
func (c *shardedCluster) fromClients(clients int, run func(*runningNode)) {
	var all sync.WaitGroup
	for _, n := range c.nodes() {
		for range clients {
			all.Go(func() { run(n) })
		}
	}
	all.Wait()
}

// starve lets the nodes run in turns, each for 2% of a minute.
func (c *shardedCluster) starve() {
	for _, n := range c.nodes() {
		n.process.signal(syscall.SIGSTOP)
		defer n.process.signal(syscall.SIGCONT)
	}
	for range 40 {
		for _, n := range c.nodes() {
			n.process.signal(syscall.SIGCONT)
			time.Sleep(30 * time.Millisecond)
			n.process.signal(syscall.SIGSTOP)
			time.Sleep(185 * time.Millisecond)
		}
	}
}

func (c *shardedCluster) countLogged(message string) (count int) {
	for _, n := range c.nodes() {
		count += strings.Count(n.process.tail(1_000_000), message)
	}
	return count
}
