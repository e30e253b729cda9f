package config

import (
	"testing"
	"time"

	"herringbone/storage/series"
)

func TestRetained(t *testing.T) {
	c := Default()
	c.Storage.Retention = Duration(24 * time.Hour)
	c.Storage.RetentionRules = []RetentionRule{{Tenant: "rule", Keep: Duration(time.Hour)}}
	c.Tenants.Retention, c.Tenants.RetentionSize = map[string]Duration{"forever": 0}, map[string]Size{"size": 1 << 30}
	c.Downsampling = []DownsamplingRule{{Tenant: "dropped", After: Duration(3 * time.Hour), KeepSamples: new(bool)}, {After: Duration(time.Hour)}}
	for tenant, hours := range map[series.Tenant]time.Duration{"other": 24, "rule": 1, "forever": 0, "size": 2, "dropped": 3} {
		if got := c.Retained(tenant); got != hours*time.Hour {
			t.Errorf("%s: got %v, want %v", tenant, got, hours*time.Hour)
		}
	}
}
