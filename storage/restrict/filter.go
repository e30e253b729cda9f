// Package restrict limits a request to some of a tenant's series.
package restrict

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// MaxSelectors bounds the selectors of a filter. Each one costs an index lookup per read.
const MaxSelectors = 100

// Filter allows the series that match at least one of its selectors. The zero value allows all series. It is immutable.
//
// Any other filter also hides series.RuleResultMetric, which a selector such as {team!="a"} would match.
type Filter struct {
	selectors [][]*labels.Matcher
	combined  [][]*labels.Matcher // Equivalent to selectors, and possibly fewer.
	lookups   [][]*labels.Matcher // Like combined, without the rule results.
}

// New returns a filter with the given selectors. It allows all series if there are none, or if one has no matchers.
func New(selectors ...[]*labels.Matcher) Filter {
	if len(selectors) == 0 || slices.ContainsFunc(selectors, func(s []*labels.Matcher) bool { return len(s) == 0 }) {
		return Filter{}
	}
	combined := combine(selectors)
	return Filter{selectors: selectors, combined: combined, lookups: hideRuleResults(combined)}
}

var notRuleResult = labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, series.RuleResultMetric)

// hideRuleResults adds a matcher to the selectors that need it. Most do not, and it would cost them an index lookup.
func hideRuleResults(selectors [][]*labels.Matcher) [][]*labels.Matcher {
	selectors = slices.Clone(selectors)
	for i, s := range selectors {
		if !slices.ContainsFunc(s, excludesRuleResults) {
			selectors[i] = append(slices.Clip(s), notRuleResult)
		}
	}
	return selectors
}

func excludesRuleResults(m *labels.Matcher) bool {
	switch m.Name {
	case labels.MetricName:
		return !m.Matches(series.RuleResultMetric)
	case series.RuleNameLabel, series.RuleIDLabel, series.RuleVersionLabel:
		return false
	}
	return !m.Matches("")
}

// combine turns {a="x"} or {a="y"} into {a=~"x|y"}.
func combine(selectors [][]*labels.Matcher) [][]*labels.Matcher {
	name := selectors[0][0].Name
	var values []string
	for _, s := range selectors {
		if len(selectors) == 1 || len(s) > 1 || s[0].Type != labels.MatchEqual || s[0].Name != name {
			return selectors
		}
		values = append(values, regexp.QuoteMeta(s[0].Value))
	}
	slices.Sort(values)
	m, err := labels.NewMatcher(labels.MatchRegexp, name, strings.Join(slices.Compact(values), "|"))
	if err != nil {
		return selectors
	}
	return [][]*labels.Matcher{{m}}
}

// Restricts reports whether f has selectors.
func (f Filter) Restricts() bool { return len(f.selectors) > 0 }

// Allows reports whether a series passes the filter.
func (f Filter) Allows(ls labels.Labels) bool { return !f.Restricts() || matchesAny(ls, f.lookups) }

func matchesAny(ls labels.Labels, selectors [][]*labels.Matcher) bool {
	return slices.ContainsFunc(selectors, func(s []*labels.Matcher) bool { return series.Matches(ls, s) })
}

// Apply returns selectors that together match the allowed series of the given selectors. They may overlap.
func (f Filter) Apply(selectors ...[]*labels.Matcher) [][]*labels.Matcher {
	if !f.Restricts() {
		return selectors
	}
	return hideRuleResults(product(selectors, f.combined))
}

// Alternatives returns selectors that are equivalent to f, or nil if it allows all series. The caller must not modify them.
func (f Filter) Alternatives() [][]*labels.Matcher { return f.lookups }

// Matchers returns the selectors that were passed to New. To select series, use Alternatives. The caller must not modify them.
func (f Filter) Matchers() [][]*labels.Matcher { return f.selectors }

func product(left, right [][]*labels.Matcher) (all [][]*labels.Matcher) {
	for _, l := range left {
		for _, r := range right {
			all = append(all, slices.Concat(l, r))
		}
	}
	return all
}

// And returns a filter for the series that both allow. The error wraps series.ErrInvalid.
func (f Filter) And(other Filter) (Filter, error) {
	switch n := len(f.lookups) * len(other.lookups); {
	case !other.Restricts():
		return f, nil
	case !f.Restricts():
		return other, nil
	case n > MaxSelectors:
		return f, series.Errorf(series.ErrInvalid, "the label selectors of the token and the request have %d combinations, exceeding the limit of %d", n, MaxSelectors)
	}
	return New(product(f.combined, other.combined)...), nil
}

// Covers reports whether f provably allows every series that other allows. It does not compare different regular expressions.
func (f Filter) Covers(other Filter) bool {
	if !f.Restricts() {
		return true
	}
	own := slices.Concat(f.selectors, f.combined)
	for _, narrow := range other.selectors {
		if !slices.ContainsFunc(own, func(wide []*labels.Matcher) bool { return covers(wide, narrow) }) {
			return false
		}
	}
	return other.Restricts()
}

func covers(wide, narrow []*labels.Matcher) bool {
	for _, w := range wide {
		if !slices.ContainsFunc(narrow, func(n *labels.Matcher) bool { return implies(n, w) }) {
			return false
		}
	}
	return true
}

// implies reports whether every series that matches a also matches b.
func implies(a, b *labels.Matcher) bool {
	switch {
	case a.Name != b.Name:
		return false
	case a.Type == labels.MatchEqual:
		return b.Matches(a.Value)
	case a.Type == labels.MatchRegexp && len(a.SetMatches()) > 0:
		return !slices.ContainsFunc(a.SetMatches(), func(v string) bool { return !b.Matches(v) })
	}
	return a.Type == b.Type && a.Value == b.Value
}

// Selectors returns the selectors in PromQL syntax and in a canonical order.
func (f Filter) Selectors() (texts []string) {
	for _, s := range f.selectors {
		matchers := make([]string, len(s))
		for i, m := range s {
			matchers[i] = m.String()
		}
		slices.Sort(matchers)
		texts = append(texts, "{"+strings.Join(slices.Compact(matchers), ",")+"}")
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// String is suitable as a cache key. It is empty if f allows all series.
func (f Filter) String() string { return strings.Join(f.Selectors(), " or ") }

// GobEncode lets a filter travel to other nodes. Its names and values must be valid UTF-8.
func (f Filter) GobEncode() ([]byte, error) { return json.Marshal(f.selectors) }

// GobDecode implements gob.GobDecoder.
func (f *Filter) GobDecode(data []byte) (err error) {
	var selectors [][]labels.Matcher
	if err := json.Unmarshal(data, &selectors); err != nil {
		return err
	}
	compiled := make([][]*labels.Matcher, len(selectors))
	for i, s := range selectors {
		compiled[i] = make([]*labels.Matcher, len(s))
		for j, m := range s {
			if compiled[i][j], err = labels.NewMatcher(m.Type, m.Name, m.Value); err != nil {
				return err
			}
		}
	}
	*f = New(compiled...)
	return nil
}
