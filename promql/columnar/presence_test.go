package columnar

import (
	"testing"
	"time"

	"herringbone/internal/seed"
)

// Of a selector that is only counted, the values are not asked for, unless it stands
// elsewhere as well.
func TestCountedSelectors(t *testing.T) {
	g := &generator{Rand: seed.Rand(t)}
	j := newJudge(t, g.samples(), 1_000_000, false)
	for _, text := range []string{
		"count(g)", "count by (a) ((g))", "group by (a) (g)", "absent(g)", "count(g offset 1m)", "count(g @ 3000)",
		"count(g) + sum(g)", "sum(g) / count(g)", "count(g) + count(g) + max(g)", "g and g", "c_total and on (a, b) g", "g unless on (a) g",
		"count(timestamp(g))", "timestamp(g) + count(g)", "count(sum by (a) (g)) * sum(count by (a) (g))", "sum_over_time(count(g)[5m:30s])",
		"(c_total and on (a, b) (g)) or (g)", "(g unless on (a) ((g))) or (g)", "(g and (g offset 1m)) - (g offset 1m)", "(g and g @ 3000) / g @ 3000",
		"count(g @ 3000) + on () group_right () g @ 3000", "sum((g)) + on () group_right () (g)", "absent((g)) or (g)",
		"(g * 1s) - (g * 1001ms)", "(g offset (1s * 2000)) - (g offset (1001ms * 2000))",
		"count_over_time(g[1s * 2000]) - count_over_time(g[1001ms * 2000])", "count_over_time(g[1s * 2000:1s]) - count_over_time(g[1001ms * 2000:1s])",
	} {
		for _, step := range []time.Duration{0, 40 * time.Second} {
			j.compare(question{text: text, start: time.Unix(3000, 0), end: time.Unix(6000, 0), step: step})
		}
	}
	if len(j.fallbacks) > 0 {
		t.Errorf("left to Prometheus' engine: %v", j.fallbacks)
	}
}
