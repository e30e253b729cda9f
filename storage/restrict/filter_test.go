package restrict

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

func TestCombinedSelectorsIgnoreOrder(t *testing.T) {
	team := func(name string) []*labels.Matcher {
		return []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "team", name)}
	}
	if got := New(team("b"), team("a"), team("b")).Alternatives()[0][0].Value; got != "a|b" {
		t.Errorf("got %s, want a|b", got)
	}
}

func TestEveryFilterHidesRuleResults(t *testing.T) {
	record := labels.FromStrings(labels.MetricName, series.RuleResultMetric, series.RuleNameLabel, "A")
	other := labels.FromStrings(labels.MetricName, "up", series.RuleNameLabel, "A")
	anyMetric := labels.MustNewMatcher(labels.MatchRegexp, labels.MetricName, ".+")
	for _, m := range []*labels.Matcher{
		labels.MustNewMatcher(labels.MatchNotEqual, "namespace", "billing"),
		labels.MustNewMatcher(labels.MatchRegexp, "team", "a|"),
		labels.MustNewMatcher(labels.MatchEqual, series.RuleNameLabel, "A"),
		anyMetric,
	} {
		f := New([]*labels.Matcher{m})
		both, err := f.And(f)
		if err != nil || both.String() != "{"+m.String()+"}" {
			t.Errorf("%s with itself is %s: %v", m, both, err)
		}
		for _, f := range []Filter{f, both} {
			applied := f.Apply([]*labels.Matcher{anyMetric})
			if f.Allows(record) || matchesAny(record, f.Alternatives()) || matchesAny(record, applied) {
				t.Errorf("%s allows %s", f, record)
			}
			if !f.Allows(other) || !matchesAny(other, applied) {
				t.Errorf("%s hides %s", f, other)
			}
		}
	}
}
