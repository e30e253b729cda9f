package queries

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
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

func TestOneTenantDoesNotEvictTheStatisticsOfAnother(t *testing.T) {
	n, tracker := NewNames(), NewTracker()
	query := func(tenant series.Tenant, i int) {
		name := fmt.Sprint("m", i)
		n.AskedFor(tenant, name)
		if i < 3*mostPatterns {
			n.Asked(tenant, []*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, labels.MetricName, name+".*")})
		}
		if i < 3*mostTexts {
			tracker.sums.add(time.Now(), &Query{Tenants: series.TenantSet{tenant}, Text: name}, &Sum{Count: 1, Seconds: float64(i)})
		}
	}
	query("quiet", 0)
	for i := range mostNames + 1 {
		query("busy", i)
	}
	if list, pruned := n.Usage("quiet", []string{"m0"}); pruned || list[0].Reads != 2 {
		t.Errorf("%d reads, pruned: %v", list[0].Reads, pruned)
	}
	if top := tracker.Top(ViewerOf("quiet"), bySeconds, Window, 10); top.Pruned || len(top.Queries) != 1 {
		t.Errorf("top queries: %+v", top)
	}
	if _, pruned := n.Usage("busy", nil); !pruned || !tracker.Top(Viewer{All: true}, bySeconds, Window, 1).Pruned {
		t.Error("the lost entries are not reported")
	}
}
