package retention

import (
	"slices"

	"herringbone/compactor/plan"
)

// Up to version 0.8.0, no samples were dropped until all rules of a resolution were due, even those for other series. The same rules
// can therefore drop more now. They are marked in the settings, so that the upgrade is an ordinary change, and waits like one.
// Meanwhile, the rules drop what they did before. If they dropped nothing, a size limit would expire older samples instead.
//
// An earlier release drops the mark when it runs retention, so the wait starts again after a rollback.

// markOvertaking sets Rule.Overtakes.
func (list ruleList) markOvertaking() {
	for i := range list {
		list[i].Overtakes = list.overtakes(list[i])
	}
}

// withoutOvertaking returns the rules as version 0.8.0 stores them.
func (list ruleList) withoutOvertaking() ruleList {
	list = slices.Clone(list)
	for i := range list {
		list[i].Overtakes = false
	}
	return list
}

// overtakes reports whether a rule may drop samples before the last rule of its resolution is due.
func (list ruleList) overtakes(r plan.Rule) bool {
	earliest, latest := r.After, r.After
	for _, other := range list {
		if other.Resolution != r.Resolution {
			continue
		}
		latest = max(latest, other.After)
		if other.Matchers.MatchesAll() {
			if other.KeepSamples {
				return false
			}
			earliest = max(earliest, other.After)
		}
	}
	return !r.KeepSamples && earliest < latest
}
