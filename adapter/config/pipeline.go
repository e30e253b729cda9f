package config

import (
	"time"

	"herringbone/remote/pipeline"
	"herringbone/storage/series"
)

// relabelCacheShare is the fraction of the Go memory limit that the relabelling cache may use.
const relabelCacheShare = 0.03

// PipelineSettings returns the settings of the write pipeline for a process with a memory limit in bytes.
func (c Config) PipelineSettings(limit int64) (pipeline.Settings, error) {
	rules, err := c.RelabelRules()
	ha := c.RemoteWrite.HATracker
	return pipeline.Settings{
		HATracker: pipeline.HATracker{
			Enabled: ha.Enabled, ClusterLabel: ha.ClusterLabel, ReplicaLabel: ha.ReplicaLabel, FailoverTimeout: time.Duration(ha.FailoverTimeout),
		},
		RelabelRules: rules, RelabelCacheBytes: int64(relabelCacheShare * float64(limit)),
		Retention: c.writeRetention(), LabelLimits: c.Storage.Options("", limit).Limits,
	}, err
}

// writeRetention returns the age up to which a tenant's samples are accepted: the longest of its retention period and
// the retention rules that apply to it, or 0 if its retention is unlimited.
func (c Config) writeRetention() func(series.Tenant) time.Duration {
	rules := map[series.Tenant]time.Duration{} // The empty name has the rules for all tenants.
	for _, r := range c.Storage.RetentionRules {
		t := series.Tenant(r.Tenant)
		rules[t] = max(rules[t], time.Duration(r.Keep))
	}
	own, others := c.Tenants.keep(), time.Duration(c.Storage.Retention)
	return func(t series.Tenant) time.Duration {
		keep, found := own[t]
		if !found {
			keep = others
		}
		if keep == 0 {
			return 0
		}
		return max(keep, rules[""], rules[t])
	}
}
