package sqlrows

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/sql"
)

func TestTwoRangesInOneFile(t *testing.T) {
	t.Parallel()
	const perHour = 12_000
	r := newRemoteRig(t, 1<<30, 1<<30)
	r.writeNoise(seed.Rand(t), start, day, 24*perHour, podLabels(0))
	r.flush()
	const early, late = "time < '2026-01-01 01:00:00'", "time >= '2026-01-01 23:00:00'"
	r.checkFetches("FROM m WHERE "+early+" OR "+late, "FROM m WHERE "+early, "FROM m WHERE "+late)

	// The same first and last time with another gap must not get the rows of the previous statement.
	got := r.mustAsk(sql.Request{SQL: "SELECT count(*) FROM m WHERE time < '2026-01-01 02:00:00' OR " + late})
	if !slices.Equal(got, []string{fmt.Sprint(3 * perHour)}) {
		t.Errorf("got %v rows, want %d", got, 3*perHour)
	}
}

func TestRangesOfDownsampledData(t *testing.T) {
	t.Parallel()
	r := newRemoteRig(t, 1<<30, 1<<30)
	h := aggregates{rig: r.rig, rng: seed.Rand(t), resolution: 300_000, all: map[string]labels.Labels{}}
	for job := range 6 {
		ls := labels.FromStrings("__name__", "c", "job", fmt.Sprint(job))
		h.all[ls.String()] = ls
	}
	h.addUnit(h.unit(start/day, 2), h.all, h.resolution)
	h.addUnit(h.unit(start/day+2, 2), h.all, h.resolution)
	const text = `SELECT job, time, count, first_time, last_time FROM %s
		WHERE time < '2026-01-01 06:00:00' OR time = '2026-01-03' OR time > '2026-01-04 18:00:00' ORDER BY ALL`
	want := r.mustAsk(sql.Request{SQL: fmt.Sprintf(text, `(FROM "c@5m" OFFSET 0)`)})
	pruned := fmt.Sprintf(text, `"c@5m"`)
	r.cold(func() {
		if plan := r.plan(pruned); !strings.Contains(plan, "ExtractExec") {
			t.Errorf("nothing is extracted:\n%s", plan)
		}
	})
	var got []string
	r.cold(func() { got = r.mustAsk(sql.Request{SQL: pruned}) })
	if len(got) == 0 || !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// Reading by index needs memory for each series in each range.
func TestManySeriesInManyRangesAreScanned(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.fill(seed.Rand(t), 1, 200, 6)
	const text = "FROM m WHERE time IN ('2026-01-01 00:00:00', '2026-01-01 00:00:01', '2026-01-01 00:00:02')"
	for statement, indexed := range map[string]bool{text: false, text + " AND pod = 'pod-1'": true} {
		if plan := r.plan(statement); strings.Contains(plan, "SeriesIndexExec") != indexed {
			t.Errorf("%s:\n%s", statement, plan)
		}
	}
}
