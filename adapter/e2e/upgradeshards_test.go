package e2e

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// upgradeTwoShards upgrades a cluster that the previous release has split into two shards. During the
// upgrade, nodes of both versions change the layout, and an old one blocks a query. Then it rolls back one node at a time, also under load.
// Alerts keep firing throughout.
func upgradeTwoShards(t *testing.T) {
	r, old := prepareReplicas(t, 2, 4), findReleased(t)
	all := append(r.nodes[:4:4], r.reader)
	for _, n := range all {
		n.binary = old
	}
	alerts := configureAlerts(t, all)
	r.startAll()
	r.reader.startReady()
	alerts.awaitFiring()
	reshard := func(n *runningNode, count int) {
		await(t, "resharding", time.Minute, func() error {
			_, err := n.do(http.MethodPost, fmt.Sprint("/-/shards?count=", count), "", nil)
			return err
		})
	}
	cycle := func(cohort string, during func()) {
		for _, w := range r.writers {
			w.begin(cohort)
		}
		r.load(func() {
			during()
			r.awaitWrites(50)
		})
		for _, r.node = range all {
			await(t, "an answer", time.Minute, func() error { _, err := r.node.get("/-/ready?for=queries"); return err })
			r.verify(cohort, whole)
		}
		r.check()
		alerts.check(r.reader)
	}
	cycle("before", func() { reshard(all[0], 2) })
	for i, n := range all {
		cycle(fmt.Sprint("node-", i), func() {
			if n == r.reader { // The last old node removes the pin that a new node has made.
				n.mustCluster("unpin", "default")
			}
			n.restartWith(adapterBinary)
			if status := n.mustCluster("status"); len(status.Shards) != 2 || status.Shards[1].State != "active" {
				t.Fatalf("the layout after upgrading node %d: %+v", i, status)
			}
			checkSecondWriterDuringUpgrade(t, r.nodes, i+1)
			switch i {
			case 1:
				reshard(all[0], 1)
				reshard(all[3], 2)
				// An old node must accept these beside upgraded ones.
				all[3].mustCluster("pin", "default", "--shards=0")
				blockQueryThrough(all[3], all)
			case 2:
				all[0].mustCluster("pin", "default", "--shards=1")
			}
		})
	}
	cycle("pinned", func() { all[0].mustCluster("pin", "default", "--shards=1") })
	r.verifyAll()

	all[0].mustCluster("unpin", "default")
	for i, n := range slices.Backward(all) {
		cycle(fmt.Sprint("rollback-", i), func() { n.restartWith(old) })
	}
	r.verifyAll()
	awaitBlockedQuery(all)
}

// checkSecondWriterDuringUpgrade sends OTLP without an ID through all nodes, of which the first few are upgraded. An
// upgraded node diverts the points of the second writer, whichever version stores the series. An old one rejects them.
func checkSecondWriterDuringUpgrade(t *testing.T, nodes []*runningNode, upgraded int) {
	for i, n := range nodes {
		w := newReplicaPair(t, fmt.Sprint("upgraded-", upgraded, "-via-", i))
		if rejected := w.export(n, youngStart, 0); rejected > 0 {
			t.Fatalf("node %d rejected %d points of the only writer", i, rejected)
		}
		w.awaitOn(nodes)
		rejected := w.export(n, oldStart, time.Second)
		plain, diverted := w.samples(n)
		wantDiverted := 0
		if i < upgraded {
			wantDiverted = pairPoints
		}
		if plain != pairPoints || diverted != wantDiverted || rejected != pairPoints-wantDiverted {
			t.Fatalf("with %d nodes upgraded, node %d rejected %d points of the second writer; %d plain and %d diverted samples are stored",
				upgraded, i, rejected, plain, diverted)
		}
	}
}

// blockQueryThrough changes the tenant's settings through one node, and waits until all nodes apply them.
func blockQueryThrough(n *runningNode, all []*runningNode) {
	const settings = `{"settings": {"blocked_queries": [{"literal": "vector(1)", "reason": "pasted"}]}}`
	n.retry(http.MethodPatch, "/api/v1/admin/tenants/default", settings)
	awaitBlockedQuery(all)
}

func awaitBlockedQuery(all []*runningNode) {
	for _, n := range all {
		await(n.t, "the query to be blocked", time.Minute, func() error {
			if _, err := n.get("/api/v1/query?query=vector(1)"); !strings.Contains(fmt.Sprint(err), "pasted") {
				return fmt.Errorf("the query returned the error %w", err)
			}
			return nil
		})
	}
}
