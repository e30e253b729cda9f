package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"herringbone/adapter/access"
	"herringbone/storage/series"
)

// TenantSettings are what can be set for one tenant while nodes run. They are kept in the catalog, and take
// the place of what the file says of this tenant.
type TenantSettings struct {
	// How long its samples are kept, instead of storage.retention. 0s keeps all; otherwise at least 1h.
	Retention *Duration `yaml:"retention,omitempty"`
	// As in tenants.retention_size.
	RetentionSize *Size `yaml:"retention_size,omitempty"`
	// As storage.retention_rules, without tenant.
	RetentionRules []RetentionRule `yaml:"retention_rules,omitempty"`
	// As the section downsampling, without tenant.
	Downsampling []DownsamplingRule `yaml:"downsampling,omitempty"`
	// As the section limits, of which it needs only the keys that differ.
	Limits yaml.Node `yaml:"limits,omitempty"`
	// As in storage.partition_tags. They are for what is flushed from then on.
	PartitionTags []PartitionTag `yaml:"partition_tags,omitempty"`
	// Store the tenant's data in Iceberg-compatible files.
	Iceberg bool `yaml:"iceberg,omitempty"`
	// Name of the entry in alerting.named_alertmanagers that receives the tenant's alerts.
	Alertmanager string `yaml:"alertmanager,omitempty"`
	// Reads to reject. This is not a key of Limits, because an earlier release would then ignore all of the tenant's limits.
	BlockedQueries []BlockedQuery `yaml:"blocked_queries,omitempty"`
	// PromQL expressions that SQL reads as tables, by name.
	Views map[string]View `yaml:"views,omitempty"`
}

// IcebergTenants returns the tenants that have the iceberg setting.
func IcebergTenants(all map[series.Tenant]TenantSettings) map[series.Tenant]bool {
	enabled := map[series.Tenant]bool{}
	for t, s := range all {
		if s.Iceberg {
			enabled[t] = true
		}
	}
	return enabled
}

// ParseTenantSettings reads settings as JSON or YAML. Errors wrap series.ErrInvalid.
func ParseTenantSettings(text []byte) (s TenantSettings, err error) {
	if err := decode(text, &s); err != nil { // The text is usually JSON on one line, which the user has not seen.
		return s, series.Errorf(series.ErrInvalid, "%s", strings.ReplaceAll(err.Error(), "line 1: ", ""))
	}
	var keys map[string]any
	if err := yaml.Unmarshal(text, &keys); err != nil {
		return s, series.Errorf(series.ErrInvalid, "%w", err)
	}
	for key, value := range keys { // Decoding into s skips null entries.
		if list, ok := value.([]any); ok && slices.Contains(list, nil) {
			return s, series.Errorf(series.ErrInvalid, "%s: the list has an empty entry", key)
		}
	}
	for _, r := range s.RetentionRules {
		if r.Tenant != "" {
			return s, series.Errorf(series.ErrInvalid, "retention_rules: remove the tenant key, which is not allowed in a tenant's own settings")
		}
	}
	for _, r := range s.Downsampling {
		if r.Tenant != "" {
			return s, series.Errorf(series.ErrInvalid, "downsampling: remove the tenant key, which is not allowed in a tenant's own settings")
		}
	}
	return s, nil
}

// StoredTenantSettings reads settings that a node has accepted, maybe one of a later version: it leaves out what
// it does not know. What it cannot read at all keeps everything, as nobody knows what may be deleted.
func StoredTenantSettings(text []byte) (s TenantSettings, err error) {
	if err := yaml.Unmarshal(text, &s); err != nil {
		return TenantSettings{Retention: new(Duration), RetentionSize: new(Size)}, err
	}
	return s, nil
}

// CheckTenantSettings is an error if no node could run with them. It wraps series.ErrInvalid.
func CheckTenantSettings(text []byte) error {
	s, err := ParseTenantSettings(text)
	if err != nil {
		return err
	}
	if _, err := s.Blocked(); err != nil {
		return err
	}
	if _, err := s.PromQLViews(); err != nil {
		return err
	}
	const name = "placeholder"
	c := Default().WithTenants(map[series.Tenant]TenantSettings{name: s})
	if c.Limits, err = s.LimitsOver(c.Limits); err == nil {
		err = c.Validate()
	}
	if err != nil {
		ownKeys := strings.NewReplacer("tenants.retention."+name, "retention", "storage.partition_tags."+name, "partition_tags",
			"storage.retention_rules", "retention_rules", "tenants.retention_size."+name, "retention_size")
		return series.Errorf(series.ErrInvalid, "%s", ownKeys.Replace(err.Error()))
	}
	return nil
}

// ShortestRetention returns the lowest age at which the settings delete raw samples, or 0 if they delete none.
func (s TenantSettings) ShortestRetention() time.Duration {
	var ages []Duration
	if s.Retention != nil {
		ages = append(ages, *s.Retention)
	}
	for _, r := range s.RetentionRules {
		ages = append(ages, r.Keep)
	}
	for _, r := range s.Downsampling {
		if r.KeepSamples != nil && !*r.KeepSamples {
			ages = append(ages, r.After)
		}
	}
	if ages = slices.DeleteFunc(ages, func(d Duration) bool { return d == 0 }); len(ages) == 0 {
		return 0
	}
	return time.Duration(slices.Min(ages))
}

// LimitsOver returns the tenant's limits, where l has what is not set for it.
func (s TenantSettings) LimitsOver(l LimitsConfig) (LimitsConfig, error) {
	if s.Limits.IsZero() {
		return l, nil
	}
	fileTeams := l.ActiveSeriesPerTeam
	l.ActiveSeriesPerTeam.Overrides = nil // Decoding would write into the map that all tenants share.
	text, err := yaml.Marshal(&s.Limits)
	if err == nil {
		err = decode(text, &l)
	}
	if err != nil {
		return l, fmt.Errorf("limits: %w", err)
	}
	l.ActiveSeriesPerTeam.inheritOverrides(fileTeams)
	return l, nil
}

// WithTenants returns the configuration with what is set for tenants in the catalog.
func (c Config) WithTenants(all map[series.Tenant]TenantSettings) Config {
	if len(all) == 0 {
		return c
	}
	c.Tenants.Retention, c.Storage.PartitionTags = cloneMap(c.Tenants.Retention), cloneMap(c.Storage.PartitionTags)
	c.Tenants.RetentionSize = cloneMap(c.Tenants.RetentionSize)
	c.Storage.RetentionRules, c.Downsampling = slices.Clone(c.Storage.RetentionRules), slices.Clone(c.Downsampling)
	for _, t := range slices.Sorted(maps.Keys(all)) {
		s, name := all[t], string(t)
		if s.Retention != nil {
			c.Tenants.Retention[name] = *s.Retention
		}
		if s.RetentionSize != nil {
			c.Tenants.RetentionSize[name] = *s.RetentionSize
		}
		if s.PartitionTags != nil {
			c.Storage.PartitionTags[name] = s.PartitionTags
		}
		if s.RetentionRules != nil {
			c.Storage.RetentionRules = slices.DeleteFunc(c.Storage.RetentionRules, func(r RetentionRule) bool { return r.Tenant == name })
		}
		for _, r := range s.RetentionRules {
			r.Tenant = name
			c.Storage.RetentionRules = append(c.Storage.RetentionRules, r)
		}
		if s.Downsampling != nil {
			c.Downsampling = slices.DeleteFunc(c.Downsampling, func(r DownsamplingRule) bool {
				return r.Tenant == name || r.Tenant == "" && t == series.DefaultTenant
			})
		}
		for _, r := range s.Downsampling {
			r.Tenant = name
			c.Downsampling = append(c.Downsampling, r)
		}
	}
	return c
}

func cloneMap[V any](m map[string]V) map[string]V {
	clone := make(map[string]V, len(m))
	maps.Copy(clone, m)
	return clone
}

// keep is Retention by tenant.
func (t TenantsConfig) keep() map[series.Tenant]time.Duration {
	out := make(map[series.Tenant]time.Duration, len(t.Retention))
	for name, d := range t.Retention {
		out[series.Tenant(name)] = time.Duration(d)
	}
	return out
}

// ConfiguredMode returns tenants.mode, which is access.Off if it is unset or invalid.
func (t TenantsConfig) ConfiguredMode() access.Mode {
	m, _ := access.ParseMode(t.Mode)
	return m
}

// ExplicitOff reports whether tenants.mode is off, rather than unset.
func (t TenantsConfig) ExplicitOff() bool { return t.Mode == access.Off.String() }

func (t TenantsConfig) validate() error {
	if _, err := access.ParseMode(t.Mode); err != nil && t.Mode != "" {
		return fmt.Errorf("tenants.mode is %q, but must be header, token, off or unset", t.Mode)
	}
	for name, d := range t.Retention {
		if _, err := series.ParseTenant(name); err != nil {
			return fmt.Errorf("tenants.retention.%s: %w", name, err)
		}
		if d != 0 && d < minKeep {
			return fmt.Errorf("tenants.retention.%s is %v, but must be 0s or at least 1h", name, d)
		}
	}
	for name, size := range t.RetentionSize {
		if _, err := series.ParseTenant(name); err != nil {
			return fmt.Errorf("tenants.retention_size.%s: %w", name, err)
		}
		if size < 0 {
			return fmt.Errorf("tenants.retention_size.%s is %v, but must be 0B or more", name, size)
		}
	}
	return nil
}
