package config

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"herringbone/compactor/retention"
	"herringbone/storage/series"
)

type retentionSettings struct {
	Retention    Duration            `yaml:"storage.retention"`
	Size         Size                `yaml:"storage.retention_size,omitempty"`
	Rules        []RetentionRule     `yaml:"storage.retention_rules,omitempty"`
	Tenants      map[string]Duration `yaml:"tenants.retention,omitempty"`
	TenantSizes  map[string]Size     `yaml:"tenants.retention_size,omitempty"`
	Downsampling []DownsamplingRule  `yaml:"downsampling,omitempty"`
	Features     []string            `yaml:"query.features,omitempty"` // Only those that retain samples.
}

// deltaFeatures returns the enabled feature flags with which downsampling keeps the raw samples of deltas. Either is enough, so
// that turning off use-start-timestamps to speed up queries deletes nothing.
func (c Config) deltaFeatures() []string {
	isDisabled := func(name string) bool { return !slices.Contains(c.Query.Features, name) }
	return slices.DeleteFunc([]string{"otlp-native-delta-ingestion", "use-start-timestamps"}, isDisabled)
}

func (r DownsamplingRule) dropsSamples() bool { return r.KeepSamples != nil && !*r.KeepSamples }

// RetentionSettings returns, as YAML, all settings that determine which samples are retained.
func (c Config) RetentionSettings() (string, error) {
	var features []string
	if slices.ContainsFunc(c.Downsampling, DownsamplingRule.dropsSamples) {
		features = c.deltaFeatures()
	}
	text, err := yaml.Marshal(retentionSettings{c.Storage.Retention, c.Storage.RetentionSize, c.Storage.RetentionRules, c.Tenants.Retention, c.Tenants.RetentionSize, c.Downsampling, features})
	return string(text), err
}

// WithRetentionPeriods returns c with the periods and retention rules from the output of RetentionSettings.
func (c Config) WithRetentionPeriods(text []byte) (Config, error) {
	var s retentionSettings
	err := yaml.Unmarshal(text, &s)
	c.Storage.Retention, c.Storage.RetentionRules, c.Tenants.Retention = s.Retention, s.Rules, s.Tenants
	return c, err
}

func (c Config) sizeLimits() map[series.Tenant]int64 {
	limits := map[series.Tenant]int64{retention.WholeStore: int64(c.Storage.RetentionSize)}
	for name, size := range c.Tenants.RetentionSize {
		limits[series.Tenant(name)] = int64(size)
	}
	if maps.DeleteFunc(limits, func(_ series.Tenant, size int64) bool { return size == 0 }); len(limits) == 0 {
		return nil
	}
	return limits
}

// CapWAL lowers the default size limit of the WAL to the size of its disk, and to its part of storage.retention_size.
func (s StorageConfig) CapWAL(bytes, disk int64) int64 {
	return min(bytes, cmp.Or(disk, bytes), cmp.Or(int64(s.RetentionSize)/10, bytes))
}

// retentionWarnings describes size limits and downsampling rules that are probably mistakes.
func (c Config) retentionWarnings() (warnings []string) {
	if len(c.sizeLimits()) > 0 && !c.Compaction.Enabled {
		warnings = append(warnings, "this node does not enforce retention_size, because compaction.enabled is false")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Tenants.RetentionSize)) {
		warnings = append(warnings, smallSizeWarning("tenants.retention_size."+name, c.Tenants.RetentionSize[name])...)
	}
	longest := c.writeRetention()
	for i, r := range c.Downsampling {
		if r.dropsSamples() && time.Duration(r.After) < 24*time.Hour {
			warnings = append(warnings, fmt.Sprintf("downsampling[%d] drops raw samples after only %v: check the unit", i, r.After))
		}
		if keep := longest(cmp.Or(series.Tenant(r.Tenant), series.DefaultTenant)); keep > 0 && time.Duration(r.After) >= keep {
			warnings = append(warnings, fmt.Sprintf("downsampling[%d] starts after %v, but samples expire after %v: lower its after setting or extend retention", i, r.After, Duration(keep)))
		}
	}
	return warnings
}

func smallSizeWarning(key string, size Size) []string {
	if size == 0 || size >= 16<<20 {
		return nil
	}
	return []string{fmt.Sprintf("%s is only %v, so samples may expire as soon as they are flushed: check the unit", key, size)}
}

// RetainsEverything reports whether the configuration has no retention period, size limit, retention rule or downsampling rule.
func (c Config) RetainsEverything() bool {
	limited := slices.ContainsFunc(slices.Collect(maps.Values(c.Tenants.Retention)), func(d Duration) bool { return d != 0 })
	return !limited && len(c.sizeLimits()) == 0 && c.Storage.Retention == 0 && len(c.Storage.RetentionRules) == 0 && len(c.Downsampling) == 0
}
