package remote

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// If every other line spells its series differently, the parser reads all of them.
func TestRunsOfLinesAgreeWithTheParser(t *testing.T) {
	t.Parallel()
	var stored []string
	h := testHandler(t, testOptions(sinkFunc(func(b *series.Batch) (series.Written, error) {
		rest := b.Samples
		for _, e := range b.Entries {
			for _, s := range rest[:e.Samples] {
				stored = append(stored, fmt.Sprint(string(e.Key), s.T, s.Start, math.Float64bits(s.V)))
			}
			rest = rest[e.Samples:]
		}
		return series.Written{Samples: len(b.Samples)}, nil
	})))
	counts := regexp.MustCompile(`\d+ untranslated|line \d+`)
	result := func(media, body string) []string {
		stored = nil
		w := sendTo(h, "/api/v1/import/prometheus", media, "", []byte(body))
		slices.Sort(stored)
		return slices.Concat(stored, []string{fmt.Sprint(w.Code)}, counts.FindAllString(w.Body.String(), -1))
	}
	rng := seed.Rand(t)
	usually := func(usual string, others ...string) string {
		if rng.IntN(8) > 0 {
			return usual
		}
		return others[rng.IntN(len(others))]
	}
	for i := range 300 {
		media, fraction, end := "text/plain", "", ""
		if i%2 == 0 {
			media, fraction, end = openMetrics, ".125", "# EOF\n"
		}
		var same, alternating strings.Builder
		const kind = "# TYPE m counter\n"
		for line := range 30 {
			name := usually("m_total", "m_created", "other")
			value := usually(fmt.Sprint(rng.IntN(100)), "-0", "+1.5e-3", ".5", "1e999", "NaN", "+Inf", "0x1p2", "1_0", "e", "", " 1")
			time := usually(fmt.Sprint(1_700_000_000+line, fraction), "", fmt.Sprint(line+1), fmt.Sprint(1_700_000_100_000+line),
				fmt.Sprintf("+%d", line+100), fmt.Sprintf("%d.5", line+200), "9223372036854775808", fmt.Sprint(line+300, " "), fmt.Sprint(line+400, ` # {id="x"} 1`))
			fmt.Fprintf(&same, "%s{a=\"1\",b=\"2\"} %s %s\n", name, value, time)
			fmt.Fprintf(&alternating, "%s{%s} %s %s\n", name, []string{`a="1",b="2"`, `b="2",a="1"`}[line%2], value, time)
		}
		if got, want := result(media, kind+same.String()+end), result(media, kind+alternating.String()+end); !slices.Equal(got, want) {
			t.Fatalf("%s\n(-parser +runs):\n%s", &same, cmp.Diff(want, got))
		}
	}
}

func TestCreatedLineOfAnotherSeries(t *testing.T) {
	var starts []int64
	h := testHandler(t, testOptions(sinkFunc(func(b *series.Batch) (series.Written, error) {
		for _, s := range b.Samples {
			starts = append(starts, s.Start)
		}
		return series.Written{Samples: len(b.Samples)}, nil
	})))
	for _, interrupted := range []string{`other{a="1"}`, `m_total{a="2"}`} {
		starts = nil
		body := fmt.Sprintf("# TYPE m counter\n%[1]s 1 1700000000\nm_created{a=\"1\"} 37 1700000000\n%[1]s 2 1700000001\n# EOF\n", interrupted)
		sendTo(h, "/api/v1/import/prometheus", openMetrics, "", []byte(body))
		if !slices.Equal(starts, []int64{0, 0}) {
			t.Errorf("%s has the start timestamps %v", interrupted, starts)
		}
	}
}
