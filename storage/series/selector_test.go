package series

import (
	"testing"

	"github.com/prometheus/prometheus/model/labels"
)

func TestSelectorMatchesEverySeries(t *testing.T) {
	t.Parallel()
	all := []labels.Labels{
		labels.FromStrings(labels.MetricName, "a", "instance", "x.1", "only", "here", "text", "\xff"),
		labels.FromStrings(labels.MetricName, "b", "instance", "y|2\n", "text", "ok"),
	}
	var s Selector
	s.Add(AppendKeyLabel(AppendKey(nil, all[0]), "only", "twice")) // A malformed key must not make a label look common.
	s.Add(AppendKey(nil, all[1]))
	for _, ls := range all {
		if !Matches(ls, s.Matchers()) {
			t.Errorf("%v does not match %v", s.Matchers(), ls)
		}
	}
	if other := labels.FromStrings(labels.MetricName, "a", "instance", "x-1"); Matches(other, s.Matchers()) {
		t.Errorf("%v matches %v", s.Matchers(), other)
	}
}
