package config

import (
	"fmt"
	"slices"

	"herringbone/compactor/plan"
)

// checkKeepFiner rejects keep_finer: false in a rule that cannot replace all finer data of its tenant.
func checkKeepFiner(rules []plan.Rule) error {
	for i, r := range rules {
		switch {
		case !r.DropFiner:
			continue
		case r.KeepSamples:
			return fmt.Errorf("downsampling[%d].keep_finer is false, which requires keep_samples: false in the same rule", i)
		case len(r.Matchers) > 0:
			return fmt.Errorf("downsampling[%d].keep_finer is false, which applies to all series of the tenant: remove match", i)
		}
		for j, finer := range rules {
			if isFiner(finer, r) && r.Resolution%finer.Resolution != 0 {
				return fmt.Errorf("downsampling[%d].keep_finer is false, so its resolution must be a multiple of the resolution of downsampling[%d]", i, j)
			}
		}
	}
	return nil
}

// mayDropFiner reports whether keep_finer: false would be accepted in one of some rules.
func mayDropFiner(rules []plan.Rule, i int) bool {
	changed := slices.Clone(rules)
	changed[i].DropFiner = true
	return checkKeepFiner(changed) == nil
}

func isFiner(a, b plan.Rule) bool { return a.Tenant == b.Tenant && a.Resolution < b.Resolution }

// keepFinerWarnings describes the rules that look like a second step of saving space, but only add data. An explicit keep_finer
// shows that this is intended.
func keepFinerWarnings(list []DownsamplingRule, rules []plan.Rule) (warnings []string) {
	for i, r := range rules {
		if r.KeepSamples || list[i].KeepFiner != nil || !mayDropFiner(rules, i) {
			continue
		}
		j := slices.IndexFunc(rules, func(finer plan.Rule) bool {
			return !finer.KeepSamples && isFiner(finer, r) && r.Resolution%finer.Resolution == 0
		})
		if j >= 0 {
			warnings = append(warnings, fmt.Sprintf("the finer aggregates of downsampling[%d] stay beside the aggregates of downsampling[%d]: "+
				"set keep_finer: false in downsampling[%[2]d] to replace them, or keep_finer: true to keep both", j, i))
		}
	}
	return warnings
}
