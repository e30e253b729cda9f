package config

import (
	"fmt"
	"slices"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/relabel"

	"herringbone/compactor/plan"
	"herringbone/rules/spec"
)

// Warnings describes settings that are valid but have no effect, or probably not the intended one.
func (c Config) Warnings() (warnings []string) {
	if b := c.Backup; b.To == "" && b.Bucket != nil && b.Bucket.URL != "" {
		warnings = append(warnings, "backup.bucket.url has no effect, and continuous backup is disabled: set backup.to")
	}
	for _, pattern := range c.RuleFiles {
		if paths, err := spec.MatchFiles([]string{pattern}); err == nil && len(paths) == 0 {
			warnings = append(warnings, fmt.Sprintf("the pattern %q in rule_files matches no file", pattern))
		}
	}
	for i, rule := range c.ReceiveRelabelConfigs {
		if rule != nil && (rule.Action == relabel.LabelDrop || rule.Action == relabel.LabelKeep) {
			warnings = append(warnings, fmt.Sprintf("receive_relabel_configs[%d] removes labels: series that differ only in those are merged, "+
				"which makes their rates and sums wrong. To aggregate a label away, use a recording rule", i))
		}
	}
	warnings = append(warnings, c.oidcWarnings()...)
	warnings = append(warnings, c.retentionWarnings()...)
	return append(warnings, keepSamplesWarnings(c.Downsampling)...)
}

// Warnings describes settings that are valid but have no effect.
func (s TenantSettings) Warnings() []string {
	warnings := keepSamplesWarnings(s.Downsampling)
	if s.RetentionSize != nil {
		warnings = append(warnings, smallSizeWarning("retention_size", *s.RetentionSize)...)
	}
	return warnings
}

// keepSamplesWarnings describes the rules whose keep_samples: false is overridden by keepSamplesOf, or hides a finer resolution.
func keepSamplesWarnings(list []DownsamplingRule) (warnings []string) {
	rules := make([]plan.Rule, len(list))
	for i, r := range list {
		var err error
		if rules[i], err = r.rule(""); err != nil {
			return nil // Validation reports it.
		}
	}
	warnings = keepFinerWarnings(list, rules)
	for i, drop := range rules {
		for j, keep := range rules {
			if !keep.KeepSamples || !overridable(drop, keep) || excludes(drop.Matchers, keep.Matchers) || excludes(keep.Matchers, drop.Matchers) {
				continue
			}
			switch {
			case list[j].KeepSamples != nil:
				warnings = append(warnings, fmt.Sprintf("keep_samples: true in downsampling[%d] overrides keep_samples: false in downsampling[%d], so the raw samples "+
					"of series that match both rules are not dropped: to drop them, remove keep_samples from downsampling[%[1]d]", j, i))
			case keep.Resolution < drop.Resolution && !drop.DropFiner:
				warning := fmt.Sprintf("PromQL does not read the aggregates of downsampling[%d] where downsampling[%d] has dropped the raw samples, "+
					"although they still use space", j, i)
				if mayDropFiner(rules, i) {
					warning += fmt.Sprintf(": keep_finer: false in downsampling[%d] removes them", i)
				}
				warnings = append(warnings, warning)
			}
		}
	}
	return warnings
}

// excludes reports whether a requires a label value that b rejects, so that no series matches both.
func excludes(a, b plan.Selector) bool {
	return slices.ContainsFunc(a, func(x *labels.Matcher) bool {
		return x.Type == labels.MatchEqual && slices.ContainsFunc(b, func(y *labels.Matcher) bool { return y.Name == x.Name && !y.Matches(x.Value) })
	})
}
