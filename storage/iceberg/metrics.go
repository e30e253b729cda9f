package iceberg

import (
	"maps"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/internal/instrument"
)

var ageDesc = prometheus.NewDesc("herringbone_iceberg_snapshot_age_seconds",
	"Time since an Iceberg table's snapshot was last known to be up to date. Tables are checked once per minute.", []string{"tenant", "table"}, nil)

// metrics computes ages when they are scraped, so that they keep growing if the publisher hangs.
type metrics struct {
	published, failures prometheus.Counter

	mu   sync.Mutex
	ages map[string]*age // By table ID.
}

type age struct {
	table    Table
	since    time.Time
	checked  time.Time // When the table was last observed.
	metadata string    // Its snapshot at that time.
}

func newMetrics(reg prometheus.Registerer) *metrics {
	f := instrument.New(reg, "herringbone_iceberg_")
	m := &metrics{
		published: f.Counter("snapshots_total", "Total number of Iceberg snapshots that this node has published."),
		failures:  f.Counter("failures_total", "Total number of failed attempts to publish an Iceberg snapshot."),
		ages:      map[string]*age{},
	}
	if reg != nil {
		reg.MustRegister(m)
	}
	return m
}

// observe records a table's snapshot, and whether it was up to date at the given time.
func (m *metrics) observe(t Table, current bool, metadata string, at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	a := m.ages[t.id()]
	switch {
	case a == nil:
		maps.DeleteFunc(m.ages, func(_ string, o *age) bool { return o.table.Tenant == t.Tenant && o.table.ID != t.ID }) // They have the same labels.
		a = &age{table: t, since: at}
		m.ages[t.id()] = a
	case current:
		a.since = at
	case metadata != "" && metadata != a.metadata: // Another node has published one since the last check.
		a.since = a.checked
	}
	a.checked, a.metadata = at, metadata
}

// keep forgets all tables except those with the given IDs.
func (m *metrics) keep(ids map[string]bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.ages, func(id string, _ *age) bool { return !ids[id] })
}

// Describe implements prometheus.Collector.
func (*metrics) Describe(ch chan<- *prometheus.Desc) { ch <- ageDesc }

// Collect implements prometheus.Collector.
func (m *metrics) Collect(ch chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, a := range m.ages {
		ch <- prometheus.MustNewConstMetric(ageDesc, prometheus.GaugeValue, time.Since(a.since).Seconds(), string(a.table.Tenant), a.table.Name)
	}
}
