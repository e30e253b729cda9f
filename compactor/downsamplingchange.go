package compactor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// This file lets changeCheck guard downsampling rules, which decide how much fits in a size limit. A new rule can make aggregates
// that are larger than their samples, and a removed one leaves samples that the limit expected to shrink. While a change is refused,
// usage is estimated with the accepted rules.

// downsamplingRules are a tenant's accepted rules.
type downsamplingRules struct {
	Rules ruleList `json:"accepted"`
	Since int64    `json:"since"` // In milliseconds.
}

type ruleList []plan.Rule

func (list ruleList) String() string {
	texts := make([]string, len(list))
	for i := range list {
		texts[i] = list[i].String()
	}
	return "[" + strings.Join(texts, "; ") + "]"
}

// UnmarshalJSON compiles the selectors.
func (list *ruleList) UnmarshalJSON(text []byte) error {
	err := json.Unmarshal(text, (*[]plan.Rule)(list))
	for _, r := range *list {
		for _, s := range append([]plan.Selector{r.Matchers}, r.KeepSamplesOf...) {
			own, invalid := compiled(s)
			copy(s, own)
			err = cmp.Or(err, invalid, r.Validate())
		}
	}
	return err
}

// withRules returns the record of some rules. It has the recorded time where they are unchanged, and otherwise now.
func (a appliedRetention) withRules(rules []plan.Rule, now time.Time) map[series.Tenant]downsamplingRules {
	all := map[series.Tenant]downsamplingRules{}
	for _, r := range rules {
		all[r.Tenant] = downsamplingRules{Rules: append(all[r.Tenant].Rules, r), Since: now.UnixMilli()}
	}
	for t, old := range a.Downsampling {
		if old.Rules.String() == all[t].Rules.String() && old.Since < all[t].Since {
			all[t] = old
		}
	}
	return all
}

func (a appliedRetention) sameRules(other appliedRetention, t series.Tenant) bool {
	return a.Downsampling[t].Rules.String() == other.Downsampling[t].Rules.String()
}

// limits reports whether a size limit applies to a tenant.
func (a appliedRetention) limits(t series.Tenant) bool { return a.Sizes[t]+a.Sizes[WholeStore] > 0 }

// rules returns the accepted rules of all tenants.
func (a appliedRetention) rules() (all []plan.Rule) {
	for _, recorded := range a.Downsampling {
		all = append(all, recorded.Rules...)
	}
	return all
}

// restrict limits tenants under a size limit to their accepted rules. If the configuration edits or removes an accepted rule, the
// tenant gets no rules, because the old ones might drop samples that the new ones retain.
func (a appliedRetention) restrict(state *plan.State) {
	limited := func(r plan.Rule) bool { return a.limits(r.Tenant) }
	configured := a.withRules(state.Rules, time.Time{})
	state.Rules = slices.DeleteFunc(slices.Clone(state.Rules), limited)
	state.RulesSince = map[series.Tenant]int64{}
	for t, accepted := range a.Downsampling {
		same := slices.DeleteFunc(slices.Clone(configured[t].Rules), func(r plan.Rule) bool {
			return !slices.ContainsFunc(accepted.Rules, func(o plan.Rule) bool { return o.Resolution == r.Resolution })
		})
		if len(same) > 0 && limited(same[0]) && same.String() == accepted.Rules.String() {
			state.Rules, state.RulesSince[t] = append(state.Rules, same...), accepted.Since
		}
	}
}

// checkRulesInStore checks the changes of rules that have passed for their tenants, because aggregates can displace the data of others.
func (c *changeCheck) checkRulesInStore(ctx context.Context, f forecast, tenants []series.Tenant, next appliedRetention) {
	tenants = slices.DeleteFunc(slices.Clone(tenants), func(t series.Tenant) bool { return !c.changesRules(t) })
	if len(tenants) == 0 || next.Sizes[WholeStore] == 0 {
		return
	}
	old := next
	old.Downsampling = c.old.Downsampling
	l := f.losses(ctx, old, next, []series.Tenant{WholeStore})[WholeStore]
	for _, t := range tenants {
		c.allows(t, WholeStore, l)
	}
}

// largeAggregate is a high estimate of how many raw samples take the space of one aggregate, which has ten columns of values.
const largeAggregate = 10

// freedByRules estimates, by state, the share of each file that downsampling will free. It is negative if the file's aggregates
// are larger. Where the rules stay the same or do not matter, it estimates what a size limit does not count now.
func (f forecast) freedByRules(ctx context.Context, old, next appliedRetention, tenants []series.Tenant, perChanged float64) (freed [3]map[*manifest.File]float64, err error) {
	fits := func(scope series.Tenant) bool {
		return totalSize(plan.FilesOf(f.snapshot, tenantsOf(f.snapshot, scope)...)) <= budget(scope, old.Sizes[scope], f.wal)
	}
	storeFits := fits(WholeStore)
	for state, a := range map[int]appliedRetention{underOld: old, underNew: next} {
		freed[state] = map[*manifest.File]float64{}
		for _, t := range tenants {
			same, jobs, perAggregate := old.sameRules(next, t) || !next.limits(t), plan.Outcomes, perChanged
			if same && storeFits && fits(t) {
				continue
			}
			in := plan.State{Files: slices.Values(plan.FilesOf(f.snapshot, t)), Now: f.now.UnixMilli(), Rules: a.Downsampling[t].Rules}
			if same {
				jobs, perAggregate = plan.Replacements, plan.SamplesPerAggregate
			}
			shares, err := f.freedBy(ctx, state, jobs(in), perAggregate)
			if err != nil {
				return freed, fmt.Errorf("estimate the size of tenant %s after downsampling: %w", t, err)
			}
			maps.DeleteFunc(shares, func(_ *manifest.File, share float64) bool { return same && share < 0 })
			maps.Copy(freed[state], shares)
		}
	}
	return freed, nil
}

// freedBy reads one file for each stratum of those to which the jobs apply the same rules. If that file is all hidden, the
// others of its stratum get the average share.
func (s surveyor) freedBy(ctx context.Context, state int, jobs []plan.Job, perAggregate float64) (map[*manifest.File]float64, error) {
	shares, files, rules := map[*manifest.File]float64{}, map[string][]*manifest.File{}, map[string][]*plan.Rule{}
	for _, j := range jobs {
		key := fmt.Sprint(j.Rules)
		files[key], rules[key] = append(files[key], j.FilesRead()...), j.Rules
		for _, in := range j.Inputs {
			if in.Remove { // Aggregates are made again.
				shares[in.File] = 1
			}
		}
	}
	for key, all := range files {
		strata := stratify(all)
		estimates, average := make([]freedEstimate, len(strata)), freedEstimate{}
		for i, stratum := range strata {
			e, err := s.estimateFreed(ctx, drawFile(stratum), state, rules[key], max(allProbeRows*totalSize(stratum)/totalSize(all), minProbeRows), perAggregate)
			if err != nil {
				return nil, err
			}
			estimates[i], average = e, freedEstimate{average.visible + e.visible, average.freed + e.freed}
		}
		for i, stratum := range strata {
			for _, f := range stratum {
				shares[f] = estimates[i].shareOr(average.shareOr(0))
			}
		}
	}
	return shares, nil
}
