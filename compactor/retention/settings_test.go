package retention

import (
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/plan"
)

func TestSelectorsAreShownWithTheMetricNameFirst(t *testing.T) {
	host := labels.MustNewMatcher(labels.MatchRegexp, "host", "h.*")
	name := func(op labels.MatchType, value string) *labels.Matcher {
		return labels.MustNewMatcher(op, "__name__", value)
	}
	for want, match := range map[string]plan.Selector{
		`cpu{host=~"h.*"}`:     {host, name(labels.MatchEqual, "cpu")},
		`cpu`:                  {name(labels.MatchEqual, "cpu")},
		`{__name__=~"cpu"}`:    {name(labels.MatchRegexp, "cpu")},
		`{__name__="cpu.use"}`: {name(labels.MatchEqual, "cpu.use")},
	} {
		s := settings{Periods: periods{{Match: match, Keep: time.Hour}}, Rules: ruleList{{Matchers: match}}}
		if got := s.String(); !strings.Contains(got, "1h for "+want+";") || !strings.Contains(got, "match: '"+want+"'") {
			t.Errorf("%s is shown as %s", want, got)
		}
		if got := s.Periods.String(); got != "1h for "+match.String() {
			t.Errorf("the key of %s has changed to %s", want, got)
		}
	}
}
