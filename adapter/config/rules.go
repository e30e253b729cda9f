package config

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	promconfig "github.com/prometheus/prometheus/config"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/rules/spec"
	"herringbone/storage/series"
)

func defaultGlobalConfig() GlobalConfig {
	return GlobalConfig{EvaluationInterval: Duration(time.Minute), RuleQueryOffset: Duration(time.Minute)}
}

func defaultRulesConfig() RulesConfig {
	return RulesConfig{
		Tenant: string(series.DefaultTenant), TenantLabel: "tenant", MaxCatchUp: Duration(time.Hour), ResendDelay: Duration(time.Minute),
		MaxWait: Duration(5 * time.Minute), SenderLabels: []string{"cluster", "prometheus", "job"}, Repair: true,
	}
}

func (c Config) ruleChecks() []check {
	_, badTenant := series.ParseTenant(c.Rules.Tenant)
	list := []check{
		{c.Global.EvaluationInterval >= Duration(time.Second), "global.evaluation_interval", "at least 1s", c.Global.EvaluationInterval},
		{c.Global.RuleQueryOffset >= 0, "global.rule_query_offset", "0s or more", c.Global.RuleQueryOffset},
		{badTenant == nil, "rules.tenant", "a tenant name", c.Rules.Tenant},
		{model.LegacyValidation.IsValidLabelName(c.Rules.TenantLabel), "rules.tenant_label", "a label name", c.Rules.TenantLabel},
		{c.Rules.MaxCatchUp >= 0, "rules.max_catch_up", "0s or more", c.Rules.MaxCatchUp},
		{c.Rules.MaxWait >= 0, "rules.max_wait", "0s or more", c.Rules.MaxWait},
		{c.Rules.ResendDelay >= Duration(time.Second), "rules.resend_delay", "at least 1s", c.Rules.ResendDelay},
		{c.Rules.MaxConcurrency >= 0, "rules.max_concurrency", "0 or more", c.Rules.MaxConcurrency},
	}
	for name := range c.Global.ExternalLabels {
		list = append(list, check{model.UTF8Validation.IsValidLabelName(name), "a name in global.external_labels", "a label name", name})
	}
	for _, name := range c.Rules.SenderLabels {
		list = append(list, check{model.UTF8Validation.IsValidLabelName(name), "an entry of rules.sender_labels", "a label name", name})
	}
	return list
}

func (a AlertingConfig) prometheus(list []*promconfig.AlertmanagerConfig) *promconfig.AlertingConfig {
	return &promconfig.AlertingConfig{AlertRelabelConfigs: a.AlertRelabelConfigs, AlertmanagerConfigs: list}
}

// prepareRules resolves paths relative to the configuration file, as Prometheus does. It also validates the alerting
// block, because validation modifies the block, and a reload compares it with what has just been loaded.
func (c *Config) prepareRules(dir string) error {
	for i, pattern := range c.RuleFiles {
		if !filepath.IsAbs(pattern) {
			c.RuleFiles[i] = filepath.Join(dir, pattern)
		}
	}
	for name, list := range c.Alerting.NamedAlertmanagers {
		if name == "" || len(list) == 0 {
			return fmt.Errorf("alerting.named_alertmanagers: entry %q needs a name and at least one Alertmanager", name)
		}
		if err := c.Alerting.prepare(list, dir); err != nil {
			return fmt.Errorf("alerting.named_alertmanagers.%s: %w", name, err)
		}
	}
	if err := c.Alerting.prepare(c.Alerting.Alertmanagers, dir); err != nil {
		return fmt.Errorf("alerting: %w", err)
	}
	return nil
}

func (a AlertingConfig) prepare(list []*promconfig.AlertmanagerConfig, dir string) error {
	if slices.Contains(list, nil) || slices.Contains(a.AlertRelabelConfigs, nil) {
		return errors.New("a list has an empty entry")
	}
	c := a.prometheus(list)
	c.SetDirectory(dir)
	return c.Validate(model.UTF8Validation)
}

// RuleSet is a valid set of rule files.
type RuleSet struct {
	Files  []spec.File
	Groups []*spec.Group
}

// ReadRuleFiles reads rule_files. previous is the last valid set, if there is one.
//
// Wildcards skip absent and unreadable directories, such as lost+found. With rules.watch_files, that is an error where the
// previous set had files, because their rules would otherwise count as removed.
func (c Config) ReadRuleFiles(previous []spec.File) ([]spec.File, error) {
	files, err := spec.ReadFiles(c.RuleFiles)
	if err != nil || !c.Rules.WatchFiles {
		return files, err
	}
	found := map[string]bool{}
	for _, f := range files {
		found[f.Path] = true
	}
	for _, f := range previous {
		if found[f.Path] {
			continue
		}
		if err := c.checkRemoved(f.Path); err != nil {
			return nil, series.Errorf(series.ErrInvalid, "look for rule file %s: %w", f.Path, err)
		}
	}
	return files, nil
}

// checkRemoved returns an error unless a rule file that was not found has been removed, or is no longer configured.
//
// The directory before the first wildcard is named in the configuration, so its absence means that a checkout or a volume is
// not there. A directory that a wildcard matched can be removed like a file.
func (c Config) checkRemoved(path string) error {
	for _, pattern := range c.RuleFiles {
		pattern = filepath.Clean(pattern)
		if matches, _ := filepath.Match(pattern, path); !matches { // ReadFiles has rejected invalid patterns.
			continue
		}
		if _, err := os.Stat(dirBeforeWildcard(pattern)); err != nil {
			return err
		}
		if _, err := os.ReadDir(filepath.Dir(path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// dirBeforeWildcard returns the longest directory of a pattern that has no special character.
func dirBeforeWildcard(pattern string) string {
	if i := strings.IndexAny(pattern, `*?[\`); i >= 0 {
		pattern = pattern[:i+1]
	}
	return filepath.Dir(pattern)
}

// LoadRuleFiles is ReadRuleFiles followed by ParseRuleFiles.
func (c Config) LoadRuleFiles(previous []spec.File) (RuleSet, error) {
	files, err := c.ReadRuleFiles(previous)
	if err != nil {
		return RuleSet{}, err
	}
	return c.ParseRuleFiles(files)
}

// ParseRuleFiles validates files that have already been read.
func (c Config) ParseRuleFiles(files []spec.File) (RuleSet, error) {
	groups, err := spec.ParseFiles(files, series.Tenant(c.Rules.Tenant), c.Query.Options().Parser())
	if err != nil {
		return RuleSet{}, err
	}
	return RuleSet{Files: files, Groups: groups}, nil
}

// RuleSettings returns all settings for rules except the files and the external URL.
func (c Config) RuleSettings() spec.Settings {
	s := spec.Settings{
		Parser: c.Query.Options().Parser(), Interval: time.Duration(c.Global.EvaluationInterval), QueryOffset: time.Duration(c.Global.RuleQueryOffset),
		MaxCatchUp: time.Duration(c.Rules.MaxCatchUp), ResendDelay: time.Duration(c.Rules.ResendDelay),
		ExternalLabels: labels.FromMap(c.Global.ExternalLabels), TenantLabel: c.Rules.TenantLabel, Alerting: *c.Alerting.prometheus(c.Alerting.Alertmanagers),
		LookbackDelta: time.Duration(c.Query.LookbackDelta), QueryTimeout: time.Duration(c.Query.Timeout), NoRepairs: !c.Rules.Repair,
		MaxWait: time.Duration(c.Rules.MaxWait), SenderLabels: c.Rules.SenderLabels, NamedAlerting: map[string]promconfig.AlertingConfig{},
		TypeAndUnitLabels: slices.Contains(c.Query.Features, "type-and-unit-labels"),
	}
	for name, list := range c.Alerting.NamedAlertmanagers {
		s.NamedAlerting[name] = *c.Alerting.prometheus(list)
	}
	return s
}

// sizeLimitSpares is the age up to which a size limit expires nothing.
const sizeLimitSpares = Duration(2 * time.Hour)

// Retained returns the age up to which no setting expires or drops any raw sample of a tenant, or 0 if none ever does.
func (c Config) Retained(t series.Tenant) time.Duration {
	applies := func(tenant string) bool { return tenant == "" || tenant == string(t) }
	period, found := c.Tenants.Retention[string(t)]
	if !found {
		period = c.Storage.Retention
	}
	if c.Storage.RetentionSize > 0 || c.Tenants.RetentionSize[string(t)] > 0 {
		period = min(cmp.Or(period, sizeLimitSpares), sizeLimitSpares)
	}
	all := TenantSettings{Retention: &period}
	for _, r := range c.Storage.RetentionRules {
		if applies(r.Tenant) {
			all.RetentionRules = append(all.RetentionRules, r)
		}
	}
	for _, r := range c.Downsampling {
		if applies(r.Tenant) {
			all.Downsampling = append(all.Downsampling, r)
		}
	}
	return all.ShortestRetention()
}
