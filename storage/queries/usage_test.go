package queries

import (
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"
)

func TestLongQueriedNamesAreNotKept(t *testing.T) {
	n, long := NewNames(), strings.Repeat("x", 2*maxText)
	n.AskedFor("a", long+"1")
	for key := range n.names {
		if len(key.name) > longestKey {
			t.Errorf("kept a name of %d bytes", len(key.name))
		}
	}
	if list, pruned := n.Usage("a", []string{long + "1", long + "2"}); pruned || list[0].Reads != 0 || list[1].Reads != 1 {
		t.Errorf("%d and %d reads, pruned: %v", list[0].Reads, list[1].Reads, pruned)
	}
	n.Asked("a", []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, labels.MetricName, "m.*"+long)})
	if len(n.patterns) != 0 {
		t.Error("kept a long pattern")
	}
}
