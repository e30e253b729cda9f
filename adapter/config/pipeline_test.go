package config

import (
	"testing"
	"time"

	"herringbone/storage/series"
)

// The retention bound of a write depends only on the settings that apply to its tenant.
func TestWriteRetention(t *testing.T) {
	c := Default()
	c.Storage.Retention = Duration(30 * time.Hour)
	c.Storage.RetentionRules = []RetentionRule{{Match: `{a="b"}`, Keep: Duration(2 * time.Hour)}, {Tenant: "ruled", Match: `{a="b"}`, Keep: Duration(72 * time.Hour)}}
	c.Tenants.Retention = map[string]Duration{"short": Duration(time.Hour), "long": Duration(1000 * time.Hour), "unlimited": 0}
	s, err := c.PipelineSettings(1 << 30)
	if err != nil {
		t.Fatal(err)
	}
	for tenant, hours := range map[series.Tenant]int{"other": 30, "short": 2, "long": 1000, "unlimited": 0, "ruled": 72} {
		if got := s.Retention(tenant); got != time.Duration(hours)*time.Hour {
			t.Errorf("tenant %s: %v, want %dh", tenant, got, hours)
		}
	}
}
