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

func TestNewCountersKeepTheirFirstValue(t *testing.T) {
	t.Parallel()
	const minute = 60_000
	from := day(compacttest.Day).First()
	for name, c := range map[string]struct {
		start                  int64
		first                  float64
		flag, afterDrop, stays bool
	}{
		"starts in the period":                  {start: from + minute, first: 1000, flag: true, stays: true},
		"starts with the period":                {start: from, first: 1000, flag: true, stays: true},
		"starts in a period that was dropped":   {start: from + minute, first: 1000, flag: true, afterDrop: true, stays: true},
		"starts at zero":                        {start: from + minute, flag: true},
		"was already running":                   {start: from - 1, first: 1000, flag: true},
		"has no start timestamp":                {first: 1000, flag: true},
		"has an unknown start":                  {start: from + 2*minute, first: 1000, flag: true},
		"without the flag":                      {start: from + minute, first: 1000},
		"without the flag, in a dropped period": {start: from + minute, first: 1000, afterDrop: true},
	} {
		r := newRig(t, Options{})
		addAndDrop := func(metric string, start int64) {
			var samples series.Samples
			for i := range int64(3) {
				samples.AppendFloat(from+(i+2)*minute, c.first+float64(10*i), start)
			}
			r.Add(day(compacttest.Day), 2, []compacttest.Series{{Labels: labels.FromStrings("__name__", metric), Samples: &samples}})
			inputs := append(r.Live(manifest.Samples), r.Live(manifest.Aggregates(hour))...)
			j := r.job(plan.DropSamples, manifest.Samples, 2, day(compacttest.Day), inputs...)
			j.Rules, j.UseStartTimestamps = dropping(hour), c.flag
			r.run(j)
		}
		if c.afterDrop {
			addAndDrop("earlier", 0)
		}
		addAndDrop("rows_total", c.start)
		equal(t, name+": stays raw", c.stays, len(r.Live(manifest.Samples)) > 0)
	}
}
