package usage

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"herringbone/storage/series"
)

func TestDroppedReadsAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		reads   int
		prefix  string
		pattern bool
		want    bool
	}{
		"names":             {reads: 10},
		"patterns":          {reads: 10, pattern: true},
		"too many names":    {reads: 3 * maxMetrics, want: true},
		"too many patterns": {reads: 3 * maxPatterns, pattern: true, want: true},
		"long pattern":      {reads: 1, prefix: strings.Repeat("x", maxPatternLength), pattern: true, want: true},
	} {
		var m Meter
		for i := range c.reads {
			m.RecordMetricRead("t", fmt.Sprint(c.prefix, i), c.pattern)
		}
		var sum Day
		for _, d := range m.Drain() {
			sum.Add(&d)
		}
		if got := sum.MissesReads(); got != c.want {
			t.Errorf("%s: MissesReads is %v", name, got)
		}
	}
}

func TestMeterIsBounded(t *testing.T) {
	var m Meter
	for i := range maxDays + 10 {
		m.RecordRejected(series.Tenant(fmt.Sprint(i)), 1)
	}
	if n := len(m.Drain()); n != maxDays {
		t.Errorf("%d days, want %d", n, maxDays)
	}
}

func TestUnknownTenantsLeaveRoomForRealOnes(t *testing.T) {
	m := Meter{Exists: func(t series.Tenant) bool { return t == "real" }}
	for i := range maxDays {
		m.RecordQuery(series.TenantSet{series.Tenant(fmt.Sprint("a", i))}, 0, 0)
		m.RecordMetricRead(series.Tenant(fmt.Sprint("b", i)), "up", false)
	}
	m.RecordQuery(series.TenantSet{"real"}, 0, 0)
	for _, d := range m.Drain() {
		if d.Tenant == "real" && d.All[Queries] == 1 {
			return
		}
	}
	t.Error("the query of the real tenant was not counted")
}

func TestDecodeOmitsOnlyTheDetails(t *testing.T) {
	totals := Day{All: Figures{Samples: 3}, ObservedFrom: 4, Counted: 5, Incomplete: true}
	full := totals
	full.Metric, full.Patterns = map[string]Figures{"up": {Samples: 3}}, map[string]int64{"u.*": 1}
	text, err := json.Marshal(&full)
	if err != nil {
		t.Fatal(err)
	}
	for detail, want := range map[Detail]Day{ByMetric: full, Totals: totals} {
		var got Day
		if err := got.Decode(text, detail); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("detail %d: got %+v, %v, want %+v", detail, got, err, want)
		}
	}
}
