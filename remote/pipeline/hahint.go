package pipeline

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"herringbone/remote/election"
	"herringbone/storage/series"
)

// pairDetector notices HA pairs while deduplication is off. It is safe for concurrent use.
type pairDetector struct {
	log    *slog.Logger
	hinted atomic.Bool

	mu   sync.Mutex
	seen map[string]string // A replica of each cluster.
}

// hint logs once that two replicas of a cluster are both being stored. It recognises the configured labels and the labels
// that the Prometheus Operator sets.
func (t *pairDetector) hint(o *HATracker, tenant series.Tenant, key []byte) {
	if t.hinted.Load() {
		return
	}
	for _, label := range [...][2]string{{o.ClusterLabel, o.ReplicaLabel}, {"prometheus", "prometheus_replica"}} {
		replica, _, _ := series.FindLabel(key, label[1])
		if len(replica) == 0 {
			continue
		}
		cluster, _, _ := series.FindLabel(key, label[0])
		if len(cluster) == 0 || len(cluster)+len(replica) > 2*maxHAValue {
			continue
		}
		if other := t.otherReplica(string(tenant)+"/"+label[0]+"="+string(cluster), string(replica)); other != "" && t.hinted.CompareAndSwap(false, true) {
			t.log.Warn("storing samples from two replicas of the same Prometheus cluster; enable remote_write.ha_tracker to deduplicate them, "+
				"with a cluster_label whose value differs for each shard and Kubernetes cluster (see docs/sending/ha-deduplication.md)",
				"cluster_label", label[0], "cluster", string(cluster), "replica_label", label[1], "replicas", []string{other, string(replica)})
		}
	}
}

// otherReplica returns a different replica of the cluster that was seen earlier, or "".
func (t *pairDetector) otherReplica(cluster, replica string) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	before, known := t.seen[cluster]
	switch {
	case known && before != replica:
		return before
	case !known && len(t.seen) < election.MaxClusters:
		t.seen[cluster] = replica
	}
	return ""
}
