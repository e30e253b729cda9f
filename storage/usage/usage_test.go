package usage

import (
	"fmt"
	"strings"
	"testing"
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
		"too many names":    {reads: 3 * mostMetrics, want: true},
		"too many patterns": {reads: 3 * mostPatterns, pattern: true, want: true},
		"long pattern":      {reads: 1, prefix: strings.Repeat("x", longestName), pattern: true, want: true},
	} {
		var m Meter
		for i := range c.reads {
			m.AskedFor("t", fmt.Sprint(c.prefix, i), c.pattern)
		}
		var sum Day
		for _, d := range m.Take() {
			sum.Add(&d)
		}
		if got := sum.MissesReads(); got != c.want {
			t.Errorf("%s: MissesReads is %v", name, got)
		}
	}
}
