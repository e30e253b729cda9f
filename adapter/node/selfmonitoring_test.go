package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"herringbone/adapter/access"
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
