package compactor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// appliedProperty is the catalog property that holds appliedRetention, as JSON.
const appliedProperty = "retention-applied"

// appliedRetention records the settings that retention last accepted, so that the next run can tell a change from data that
// expires in the normal course.
type appliedRetention struct {
	Format  int                       `json:"format"` // 1.
	Default periods                   `json:"default"`
	Tenants map[series.Tenant]periods `json:"tenants,omitempty"` // Those that differ from Default.
	Sizes   map[series.Tenant]int64   `json:"sizes,omitempty"`   // As Options.SizeLimits.
	Refused map[series.Tenant]refusal `json:"refusals,omitempty"`
	Raised  raisedSettings            `json:"raised,omitzero"`

	Downsampling map[series.Tenant]downsamplingRules `json:"downsampling,omitempty"`
}

// periods are the retention rules of a tenant, followed by its default period.
type periods []period

type period struct {
	Match plan.Selector `json:"match,omitempty"` // Type (0 to 3 for =, !=, =~ and !~), Name and Value. Not compiled.
	Keep  time.Duration `json:"keep"`            // Nanoseconds; 0 is forever.
}

func periodsOf(policy *plan.Policy, t series.Tenant) (list periods) {
	for _, h := range policy.Horizons(t, time.Time{}) {
		p := period{Keep: h.Keep}
		for _, m := range h.Matchers {
			p.Match = append(p.Match, &labels.Matcher{Type: m.Type, Name: m.Name, Value: m.Value})
		}
		list = append(list, p)
	}
	return list
}

func (list periods) String() string {
	texts := make([]string, len(list))
	for i, p := range list {
		if texts[i] = model.Duration(p.Keep).String(); p.Keep == 0 {
			texts[i] = "forever"
		}
		if len(p.Match) > 0 {
			texts[i] += " for " + p.Match.String()
		}
	}
	return strings.Join(texts, ", ")
}

func (p period) sameSelector(other period) bool { return reflect.DeepEqual(p.Match, other.Match) }

func (list periods) has(p period) bool {
	return slices.ContainsFunc(list, func(own period) bool { return own.Keep == p.Keep && own.sameSelector(p) })
}

// covers reports whether list provably keeps every series at least as long as next does.
func (list periods) covers(next periods) bool {
	for _, p := range list {
		removed := !slices.ContainsFunc(next, p.sameSelector)
		for _, n := range next {
			replaces := removed || n.sameSelector(p) || len(p.Match) == 0 && !slices.ContainsFunc(list, n.sameSelector)
			if replaces && lowered(int64(n.Keep), int64(p.Keep)) {
				return false
			}
		}
	}
	return true
}

// replaceIn returns o with these periods for all tenants.
func (list periods) replaceIn(o Options) (_ Options, err error) {
	o.Retention, o.TenantKeep, o.DefaultKeep = nil, nil, 0
	for _, p := range list {
		if len(p.Match) == 0 {
			o.DefaultKeep = p.Keep
			continue
		}
		rule := plan.RetentionRule{Keep: p.Keep}
		if rule.Matchers, err = compiled(p.Match); err != nil {
			return o, err
		}
		o.Retention = append(o.Retention, rule)
	}
	return o, nil
}

// compiled returns a usable copy of a selector that was read from JSON.
func compiled(s plan.Selector) (own plan.Selector, _ error) {
	for _, m := range s {
		m, err := labels.NewMatcher(m.Type, m.Name, m.Value)
		if err != nil {
			return nil, err
		}
		own = append(own, m)
	}
	return own, nil
}

// policy returns the policy of these periods for all tenants.
func (list periods) policy(downsampling []plan.Rule) *plan.Policy {
	o, _ := list.replaceIn(Options{Rules: downsampling}) // readRecord has checked the selectors.
	return newTunable(o).policy
}

// configuredPeriods returns a record of all periods in o, without size limits.
func configuredPeriods(o *tunable) appliedRetention {
	a := appliedRetention{Format: 1, Default: periodsOf(o.policy, ""), Tenants: map[series.Tenant]periods{}}
	tenants := slices.Collect(maps.Keys(o.TenantKeep))
	for _, r := range o.Retention {
		tenants = append(tenants, r.Tenant)
	}
	for _, t := range tenants {
		if own := periodsOf(o.policy, t); !reflect.DeepEqual(own, a.Default) {
			a.Tenants[t] = own
		}
	}
	return a
}

// configuredSettings is configuredPeriods with the size limits.
func configuredSettings(o *tunable) appliedRetention {
	a := configuredPeriods(o)
	a.Sizes, a.Refused = map[series.Tenant]int64{}, map[series.Tenant]refusal{}
	maps.Copy(a.Sizes, o.SizeLimits)
	maps.DeleteFunc(a.Sizes, func(_ series.Tenant, limit int64) bool { return limit == 0 })
	return a
}

func (a appliedRetention) of(t series.Tenant) periods {
	if own, found := a.Tenants[t]; found {
		return own
	}
	return a.Default
}

// policies returns what is in force for a tenant: its accepted periods, and the longer ones of refused changes.
func (a appliedRetention) policies(t series.Tenant, downsampling []plan.Rule) plan.Policies {
	all := plan.Policies{a.of(t).policy(downsampling)}
	for _, list := range a.Refused[t].Longer {
		all = append(all, list.policy(downsampling))
	}
	return all
}

func (a *appliedRetention) valid() bool {
	all := append(slices.Collect(maps.Values(a.Tenants)), a.Default)
	all = slices.Concat(all, a.Raised.Default, slices.Concat(slices.Collect(maps.Values(a.Raised.Tenants))...))
	for _, r := range a.Refused {
		all = append(all, r.Longer...)
	}
	return a.Format == 1 && !slices.ContainsFunc(all, func(list periods) bool { _, err := list.replaceIn(Options{}); return err != nil })
}

// readApplied returns the record and its text.
func (c *Compactor) readApplied(ctx context.Context) (a appliedRetention, text string, err error) {
	if a, text, err = readRecord(ctx, c.opts.Catalog); err == nil && text == "" {
		a = firstRecord(c.opts.Previous, c.tuned().Options)
	}
	return a, text, err
}

// firstRecord has the periods of Options.Previous, or else the current ones.
func firstRecord(previous *Options, now Options) appliedRetention {
	return configuredPeriods(newTunable(*cmp.Or(previous, &now)))
}

func readRecord(ctx context.Context, c *catalog.Catalog) (a appliedRetention, text string, err error) {
	if text, err = c.BucketProperty(ctx, appliedProperty); err == nil {
		a, err = parseRecord(text)
	}
	return a, text, err
}

func parseRecord(text string) (a appliedRetention, err error) {
	if text != "" && (json.Unmarshal([]byte(text), &a) != nil || !a.valid()) {
		err = fmt.Errorf("the catalog property %s is corrupt or was written by a later release", appliedProperty)
	}
	return a, err
}

// AppliedOptions returns o with the settings that retention last accepted for a tenant, if any are recorded.
func AppliedOptions(ctx context.Context, c *catalog.Catalog, t series.Tenant, o Options) (Options, error) {
	a, text, err := readRecord(ctx, c)
	if err != nil || text == "" {
		return o, err
	}
	o.SizeLimits, o.Rules = a.Sizes, a.rules()
	return a.of(t).replaceIn(o)
}

// saveApplied replaces the record that a run with some settings has read. It keeps what has been raised since.
func (c *Compactor) saveApplied(ctx context.Context, used *tunable, a, old appliedRetention, oldText string) error {
	if text, err := json.Marshal(a); err != nil || string(text) == oldText {
		return err
	}
	return updateRecord(ctx, c.opts.Catalog, func(stored appliedRetention) appliedRetention {
		if now := c.tuned(); now != used || !reflect.DeepEqual(stored.Raised, old.Raised) {
			a.Raised = stored.Raised
			a.noteRaised(configuredSettings(now))
		}
		return a
	})
}

// updateRecord changes the record atomically. change gets the zero value if there is none, and may be called several times.
func updateRecord(ctx context.Context, c *catalog.Catalog, change func(appliedRetention) appliedRetention) error {
	var invalid error
	_, err := c.UpdateBucketProperty(ctx, appliedProperty, func(old string) string {
		var a appliedRetention
		if a, invalid = parseRecord(old); invalid != nil {
			return old
		}
		var text []byte
		if text, invalid = json.Marshal(change(a)); invalid != nil {
			return old
		}
		return string(text)
	})
	return errors.Join(err, invalid)
}
