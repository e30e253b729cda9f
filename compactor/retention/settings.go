package retention

import (
	"crypto/sha256"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/internal/human"
	"herringbone/storage/series"
)

// WholeStore is the key of the store's limit in Options.SizeLimits. A scope is a tenant or WholeStore.
const WholeStore series.Tenant = ""

func scopeName(scope series.Tenant) string {
	if scope == WholeStore {
		return "the store"
	}
	return "tenant " + string(scope)
}

// settings decide which samples a scope retains. WholeStore has only a size.
type settings struct {
	Periods periods  `json:"periods,omitempty"`
	Size    int64    `json:"size,omitempty"` // Bytes; 0 is no limit.
	Rules   ruleList `json:"downsampling,omitempty"`
}

func (s settings) equal(other settings) bool { return s.key() == other.key() }

// key is the same for equal settings, and for no others.
func (s settings) key() string { return fmt.Sprintf("%q %d %q", s.Periods, s.Size, s.Rules) }

func (s settings) String() string {
	var parts []string
	if len(s.Periods) > 0 {
		parts = append(parts, "retention "+s.Periods.asConfigured())
	}
	switch {
	case s.Size > 0:
		parts = append(parts, "size limit "+human.Bytes(s.Size))
	case len(s.Periods) == 0:
		parts = append(parts, "no size limit")
	}
	if len(s.Rules) > 0 {
		parts = append(parts, "downsampling "+s.Rules.asConfigured())
	}
	return strings.Join(parts, "; ")
}

// hasRules reports whether there is a selective retention rule or a downsampling rule.
func (s settings) hasRules() bool {
	return len(s.Rules) > 0 || slices.ContainsFunc(s.Periods, func(p period) bool { return len(p.Match) > 0 })
}

// shortHash identifies a text in a form that is easy to copy.
func shortHash(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:6])
}

// lowered compares two limits or periods, where 0 means none.
func lowered[T ~int64](previous, next T) bool { return next != 0 && (previous == 0 || next < previous) }

// larger returns the larger of two limits or periods, where 0 means none.
func larger[T ~int64](a, b T) T {
	if lowered(a, b) {
		return a
	}
	return b
}

// periods are the retention rules of a tenant, followed by its default period.
type periods []period

type period struct {
	Match plan.Selector `json:"match,omitempty"`
	Keep  time.Duration `json:"keep"` // Nanoseconds; 0 is forever.
}

func periodsOf(policy *plan.Policy, t series.Tenant) (list periods) {
	for _, h := range policy.Horizons(t, time.Time{}) {
		list = append(list, period{Match: h.Matchers, Keep: h.Keep})
	}
	return list
}

// String is part of the keys and IDs that other releases compute too, so it must not change. People see asConfigured.
func (list periods) String() string { return list.format(plan.Selector.String) }

func (list periods) asConfigured() string { return list.format(selectorAsConfigured) }

// selectorAsConfigured puts the metric name back before the braces. The parser has made it the last matcher.
func selectorAsConfigured(s plan.Selector) string {
	if len(s) == 0 {
		return s.String()
	}
	last, others := s[len(s)-1], s[:len(s)-1]
	isName := last.Name == model.MetricNameLabel && last.Type == labels.MatchEqual && model.LegacyValidation.IsValidMetricName(last.Value)
	switch {
	case !isName:
		return s.String()
	case len(others) == 0:
		return last.Value
	}
	return last.Value + others.String()
}

func (list periods) format(selector func(plan.Selector) string) string {
	texts := make([]string, len(list))
	for i, p := range list {
		texts[i] = model.Duration(p.Keep).String()
		if p.Keep == 0 {
			texts[i] = "forever"
		}
		if len(p.Match) > 0 {
			texts[i] += " for " + selector(p.Match)
		}
	}
	return strings.Join(texts, ", ")
}

func (p period) sameSelector(other period) bool { return p.Match.String() == other.Match.String() }

// covers reports whether list provably keeps every series at least as long as other does.
func (list periods) covers(other periods) bool {
	return !slices.ContainsFunc(list, func(p period) bool { return list.mayShorten(p, other) })
}

// mayShorten compares one period of list with all those of other that may apply to the same series instead.
func (list periods) mayShorten(p period, other periods) bool {
	onlyInList := !slices.ContainsFunc(other, p.sameSelector)
	for _, o := range other {
		overridesDefault := len(p.Match) == 0 && !slices.ContainsFunc(list, o.sameSelector)
		mayApplyInstead := onlyInList || o.sameSelector(p) || overridesDefault
		if mayApplyInstead && lowered(o.Keep, p.Keep) {
			return true
		}
	}
	return false
}

// policy returns a policy with these periods for all tenants.
func (list periods) policy(downsampling []plan.Rule) *plan.Policy {
	var rules []plan.RetentionRule
	var defaultKeep time.Duration
	for _, p := range list {
		if len(p.Match) == 0 {
			defaultKeep = p.Keep
		} else {
			rules = append(rules, plan.RetentionRule{Matchers: p.Match, Keep: p.Keep})
		}
	}
	return plan.NewPolicy(rules, defaultKeep, nil, downsampling)
}

// general returns the period of the series that no selective rule matches, or 0 if they are kept forever.
func (list periods) general() time.Duration {
	return plan.General(list.policy(nil).Horizons("", time.Time{})).Keep
}

// longest returns the period of the series that are kept longest, or 0 if some are kept forever.
func (list periods) longest() time.Duration { return list.policy(nil).Longest("") }

// cutoff returns the time up to which the general period expires samples.
func (list periods) cutoff(now time.Time) int64 {
	keep := list.general()
	if keep == 0 {
		return math.MinInt64
	}
	return now.Add(-keep).UnixMilli() - 1
}

// ruleList has the downsampling rules of one tenant.
type ruleList []plan.Rule

// String is part of the keys and IDs that other releases compute too, so it must not change. People see asConfigured.
func (list ruleList) String() string {
	texts := make([]string, len(list))
	for i := range list {
		texts[i] = list[i].String()
		if list[i].Overtakes {
			texts[i] += ", without waiting for the rules of other series"
		}
	}
	return "[" + strings.Join(texts, "; ") + "]"
}

// asConfigured returns the rules in the syntax of the configuration file, each followed by how other rules affect it.
func (list ruleList) asConfigured() string {
	duration := func(ms int64) model.Duration { return model.Duration(time.Duration(ms) * time.Millisecond) }
	texts := make([]string, len(list))
	for i, r := range list {
		text := fmt.Sprintf("resolution: %s, after: %s", duration(r.Resolution), duration(r.After))
		if len(r.Matchers) > 0 {
			text = fmt.Sprintf("match: '%s', %s", strings.ReplaceAll(selectorAsConfigured(r.Matchers), "'", "''"), text)
		}
		if !r.KeepSamples {
			text += ", keep_samples: false"
		}
		if r.DropFiner {
			text += ", keep_finer: false"
		}
		texts[i] = "{" + text + "}"
		for _, kept := range r.KeepSamplesOf {
			texts[i] += " keeping the samples of " + selectorAsConfigured(kept)
		}
		if r.Overtakes {
			texts[i] += " without waiting for the rules of other series"
		}
	}
	return "[" + strings.Join(texts, ", ") + "]"
}

func (list ruleList) dropsSamples() bool {
	return slices.ContainsFunc(list, func(r plan.Rule) bool { return !r.KeepSamples })
}

func (list ruleList) contains(rule plan.Rule) bool {
	text := rule.String()
	return slices.ContainsFunc(list, func(r plan.Rule) bool { return r.Tenant == rule.Tenant && r.String() == text })
}
