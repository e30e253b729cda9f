package storage

import (
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"
)

// The replicas of a shard hold the same series and WAL records, and different shards hold different ones. Neither the sum
// nor the maximum over all nodes is therefore the total of a store. With the label replica_group, one query works
// in every topology: sum(max by (replica_group) (METRIC)).
var (
	shardSeriesDesc = prometheus.NewDesc("herringbone_shard_active_series",
		"Number of active series in this node's shard. Series that have moved to another shard do not count.", []string{"replica_group"}, nil)
	shardTenantSeriesDesc = prometheus.NewDesc("herringbone_shard_tenant_active_series",
		"Number of active series per tenant in this node's shard.", []string{"replica_group", "tenant"}, nil)
	shardWALDesc = prometheus.NewDesc("herringbone_shard_wal_bytes",
		"Size of this node's copy of its shard's WAL, which holds the unflushed samples.", []string{"replica_group"}, nil)
	shardIdleDesc = prometheus.NewDesc("herringbone_shard_idle",
		"Whether this node belongs to a shard that is not in use, and so holds no samples (1), or not (0).", nil, nil)
)

// shardMetrics describes the shard of a store. A node that is not a replica counts as a shard of its own.
type shardMetrics struct{ store *Store }

// Describe implements prometheus.Collector.
func (shardMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{shardSeriesDesc, shardTenantSeriesDesc, shardWALDesc, shardIdleDesc} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m shardMetrics) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, value int64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(value), labels...)
	}
	group := m.replicaGroup()
	var total int64
	for tenant := range m.store.known.Lengths() {
		if index := m.store.known.Tenant(tenant); index != nil {
			n := int64(index.Owned())
			gauge(shardTenantSeriesDesc, n, group, string(tenant))
			total += n
		}
	}
	gauge(shardSeriesDesc, total, group)
	gauge(shardWALDesc, m.store.logBytes(), group)
	if m.isIdle() {
		gauge(shardIdleDesc, 1)
	} else {
		gauge(shardIdleDesc, 0)
	}
}

func (m shardMetrics) replicaGroup() string {
	if m.store.opts.Shard == NoShard {
		return "node-" + m.store.opts.Node
	}
	return "shard-" + strconv.Itoa(m.store.opts.Shard)
}

// isIdle is false until the layout has been read, because an idle shard suppresses an alert.
func (m shardMetrics) isIdle() bool {
	s := m.store
	return s.opts.Shard != NoShard && s.catalog.Known() && !slices.Contains(s.catalog.Snapshot().Layout().InUse(), s.opts.Shard)
}
