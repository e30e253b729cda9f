package restrict

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"
)

func TestCombinedSelectorsIgnoreOrder(t *testing.T) {
	team := func(name string) []*labels.Matcher {
		return []*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, "team", name)}
	}
	if got := New(team("b"), team("a"), team("b")).Alternatives()[0][0].Value; got != "a|b" {
		t.Errorf("got %s, want a|b", got)
	}
}
