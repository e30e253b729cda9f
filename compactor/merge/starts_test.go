package merge

import (
	"fmt"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func TestDeltasKeepTheirRawSamples(t *testing.T) {
	t.Parallel()
	const from, minute = compacttest.Day * series.DayMillis, 60_000
	var deltas, cumulative series.Samples
	for i := range int64(20) {
		deltas.AppendFloat(from+(i+1)*minute, 3, from+i*minute)
		cumulative.AppendFloat(from+(i+1)*minute, float64(3*i), from)
	}
	for useStarts, want := range map[bool]map[string]int64{
		false: {"aggregates-5m dropped true": 2, "aggregates-1h dropped false": 2},
		true:  {"aggregates-5m dropped true": 1, "aggregates-1h dropped false": 2, "samples dropped false": 1},
	} {
		r := newRig(t, Options{})
		r.Add(day(compacttest.Day), 2, []compacttest.Series{{Labels: labels.FromStrings("__name__", "a"), Samples: &deltas}})
		onlyDeltas := r.Visible()
		r.Add(day(compacttest.Day), 2, []compacttest.Series{{Labels: labels.FromStrings("__name__", "b"), Samples: &cumulative}})
		drop := func() Result {
			j := r.job(plan.DropSamples, manifest.Samples, 2, day(compacttest.Day), r.Live(manifest.Samples)...)
			j.Rules = append(dropping(fiveMinutes), rules(hour)...)
			j.UseStartTimestamps = useStarts
			return r.run(j)
		}
		drop()
		got := map[string]int64{}
		for f := range r.Catalog.Snapshot().All() {
			got[fmt.Sprint(f.Kind, " dropped ", f.SamplesDropped)] += f.Series
		}
		equal(t, "series by kind of file", want, got)
		if useStarts {
			equal(t, "raw samples", onlyDeltas, r.Visible())
			equal(t, "files written when only deltas are left", 0, drop().Outputs)
		}
	}
}
