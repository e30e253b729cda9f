package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
	"herringbone/adapter/config"
)

// Self-monitoring writes to the default tenant, whose readers must not learn the names of other tenants.
func TestSelfMonitoringNamesNoOtherTenant(t *testing.T) {
	reg := prometheus.NewRegistry()
	for label, suffix := range map[string]string{"tenant": "", "file": "/samples/1.parquet"} {
		g := prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "by_" + label}, []string{label})
		g.WithLabelValues("default" + suffix).Set(1)
		g.WithLabelValues("secret" + suffix).Set(1)
		reg.MustRegister(g)
	}
	r, _ := guarded(t, access.ByToken)
	families, err := selfMetrics{reg, r.auth}.Gather()
	if text := fmt.Sprint(families); err != nil || strings.Contains(text, "secret") || strings.Count(text, "default") != 2 {
		t.Errorf("%s, %v", text, err)
	}
}

func TestSelfInstanceIsUniqueInSharedStore(t *testing.T) {
	shared := config.Default()
	shared.Catalog.URL, shared.Catalog.Node = "postgres://127.0.0.1/metrics", "a"
	for address, want := range map[string]string{"[::]:9201": "a:9201", "0.0.0.0:9201": "a:9201", "127.0.0.1:1": "a:1", "10.0.0.1:9201": "10.0.0.1:9201"} {
		if got, standalone := selfInstance(shared, address), selfInstance(config.Default(), address); got != want || standalone != address {
			t.Errorf("%s: instance %s, want %s; standalone %s", address, got, want, standalone)
		}
	}
}
