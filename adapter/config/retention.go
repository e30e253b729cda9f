package config

import (
	"maps"
	"slices"

	"go.yaml.in/yaml/v3"
)

// RetentionSettings returns, as YAML, all settings that determine which samples are retained.
func (c Config) RetentionSettings() (string, error) {
	text, err := yaml.Marshal(struct {
		Retention    Duration            `yaml:"storage.retention"`
		Rules        []RetentionRule     `yaml:"storage.retention_rules,omitempty"`
		Tenants      map[string]Duration `yaml:"tenants.retention,omitempty"`
		Downsampling []DownsamplingRule  `yaml:"downsampling,omitempty"`
	}{c.Storage.Retention, c.Storage.RetentionRules, c.Tenants.Retention, c.Downsampling})
	return string(text), err
}

// RetainsEverything reports whether the configuration has no retention period, retention rule or downsampling rule.
func (c Config) RetainsEverything() bool {
	limited := slices.ContainsFunc(slices.Collect(maps.Values(c.Tenants.Retention)), func(d Duration) bool { return d != 0 })
	return !limited && c.Storage.Retention == 0 && len(c.Storage.RetentionRules) == 0 && len(c.Downsampling) == 0
}
