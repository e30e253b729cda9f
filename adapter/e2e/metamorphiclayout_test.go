package e2e

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/storagetest"
)

// TestMetamorphicLayout is TestMetamorphic on two shards of two replicas. While samples are unflushed, shards are added
// and removed, the tenant is pinned, and an idle node replaces a lost one.
func TestMetamorphicLayout(t *testing.T) {
	tier.In(t, tier.Model)
	t.Parallel()
	objects, databases := storagetest.StartS3(t), storagetest.SharedPostgres(t)
	first := seed.For(t)
	for n := first; n < first+tier.Size[uint64](1, 1, 10); n++ {
		t.Run(fmt.Sprintf("SEED=%d", n), func(t *testing.T) {
			newLayoutHistory(t, n, databases.Database(), overS3(objects.URL, fmt.Sprint(n))).run()
		})
	}
}

// layoutHistory is a history whose node is node-0 of a cluster. The other nodes only ingest.
type layoutHistory struct {
	*history
	nodes    [4]*runningNode // By ordinal.
	settings func(name, assignment string) string
}

func newLayoutHistory(t *testing.T, seed uint64, database, bucket string) *layoutHistory {
	awaitRoomFor(t, 4)
	l := &layoutHistory{settings: func(name, assignment string) string {
		return onPostgres(database, name) + bucket + fmt.Sprintf("cluster: {replicas: 2, listen: %q, %s}\n", freeAddress(t), assignment)
	}}
	for i := 3; i > 0; i-- { // The order of arrival must not decide the shards.
		l.nodes[i] = l.startIngester(t, fmt.Sprint("node-", i), fmt.Sprint("ordinal: ", i))
	}
	l.history = newHistory(t, seed, l.settings("node-0", "ordinal: 0"))
	l.nodes[0], l.otherShards = l.runningNode, []*runningNode{l.nodes[2]}
	return l
}

func (l *layoutHistory) startIngester(t testing.TB, name, assignment string) *runningNode {
	n := newNode(t, "roles: [ingest]\n"+historyConfig+historyWriteConfig+l.settings(name, assignment))
	n.start()
	n.awaitStatus("/api/v1/status/cluster", http.StatusOK)
	return n
}

func (s *server) awaitStatus(path string, status int) {
	s.t.Helper()
	await(s.t, fmt.Sprintf("%s to return %d", path, status), time.Minute, func() error {
		if status != http.StatusOK {
			return wantStatus(s, http.MethodGet, path, status)
		}
		_, err := s.get(path)
		return err
	})
}

func (l *layoutHistory) run() {
	// With a recent sample, this series must use up its limit wherever it moves. The other capped series hashes to the same shard.
	l.write(writeFormats[0], []sent{{labels: labels.FromStrings("__name__", "capped", "cluster", "eu"), points: []point{floatPoint(time.Now().UnixMilli(), 1)}}})
	l.flushNow()
	changes := []func(){l.spread, l.pin, l.pin, l.removeShard, l.replaceNode}
	for _, i := range l.rng.Perm(len(changes)) {
		l.send()
		changes[i]()
		for _, step := range []func(*history){(*history).send, historySteps[l.rng.IntN(len(historySteps))]} {
			l.awaitReplicas()
			step(l.history)
			l.checkSamples()
			l.checkPanels()
		}
		l.checkCounts()
	}
	l.checkPromQL()
	l.checkSQL()
}

func (l *layoutHistory) awaitReplicas() {
	for _, n := range l.nodes {
		n.ready()
	}
}

func (l *layoutHistory) change(args ...string) {
	l.note("cluster %v", args)
	l.nodes[l.rng.IntN(len(l.nodes))].mustCluster(args...)
}

// spread makes the tenant use both shards.
func (l *layoutHistory) spread() {
	l.change("add-shard", "0")
	l.change("add-shard", "1")
	l.change("unpin", "default")
}

func (l *layoutHistory) pin() {
	shard := fmt.Sprint(l.rng.IntN(2))
	l.change("add-shard", shard)
	l.change("pin", "default", "--shards="+shard)
}

// removeShard checks that the nodes with the shard's ordinals stop serving, and restarts them as a drained shard.
func (l *layoutHistory) removeShard() {
	l.spread()
	l.awaitReplicas()
	l.send()
	shard := l.rng.IntN(2)
	l.change("remove-shard", fmt.Sprint(shard))
	for _, n := range slices.Backward(l.nodes[2*shard:][:2]) {
		n.awaitStatus("/api/v1/status/cluster", http.StatusServiceUnavailable)
		n.awaitStatus("/-/healthy", http.StatusOK)
		if n.process.stop(); n == l.runningNode {
			l.startUp()
			l.expire()
		} else {
			n.startReady()
		}
	}
}

// replaceNode loses node-1. A node with another name, which is already running, takes its slot.
func (l *layoutHistory) replaceNode() {
	l.note("replace node-1")
	spare := l.startIngester(l.t, "spare", "shard: 0")
	l.nodes[1].process.kill()
	l.post("/-/replicas/forget?node=node-1")
	l.nodes[1] = spare
	await(l.t, "the spare node to be in sync", time.Minute, func() error {
		text, err := spare.get("/api/v1/status/cluster")
		if err == nil && !spareInSync.Match(text) {
			err = fmt.Errorf("status %s", text)
		}
		return err
	})
}

var spareInSync = regexp.MustCompile(`\{"shard":0,[^]]*"available":true[^]]*"spare"`)
