package merge

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// Each merge reads the ranges that the previous one wrote, together with overwrites and a delete.
func TestRangesKeepOverwritesAndDeletes(t *testing.T) {
	r, rng := newRig(t, Options{}), rand.New(rand.NewPCG(1, 2))
	const start = compacttest.Day * series.DayMillis
	for round := range 8 {
		for range 2 {
			var all []compacttest.Series
			for i := rng.IntN(10); i < 60; i += 1 + rng.IntN(3) {
				all = append(all, compacttest.Series{
					Labels:  labels.FromStrings("__name__", "m", "i", fmt.Sprintf("%02d", i)),
					Samples: &series.Samples{Times: []int64{start + rng.Int64N(3)}, Values: []float64{rng.Float64()}},
				})
			}
			r.AddTombstone(start, start+1, labels.MustNewMatcher(labels.MatchRegexp, "i", fmt.Sprint(".", rng.IntN(10))))
			r.Add(day(compacttest.Day), plan.LevelFlushed, all)
		}
		j := r.job(plan.Merge, manifest.Samples, plan.LevelDay, day(compacttest.Day), r.Live(manifest.Samples)...)
		j.Ranges, j.MaxSeries = 2+round/2, []int64{7, 100}[round%2]
		want, hidden := r.Visible(), r.Hidden(j.FilesRead())
		res := r.run(j)
		if diff := cmp.Diff(want, r.Visible()); diff != "" {
			t.Fatalf("round %d (-want +got):\n%s", round, diff)
		}
		if res.Outputs < j.Ranges || slices.ContainsFunc(res.Files, func(f manifest.File) bool { return f.Series > j.MaxSeries }) {
			t.Errorf("%d ranges of at most %d series per file gave %+v", j.Ranges, j.MaxSeries, res.Files)
		}
		for _, p := range res.Purged {
			hidden[p.Tombstone] -= p.Rows
		}
		for id, rows := range hidden {
			if rows != 0 {
				t.Errorf("the count of delete request %s is off by %d", id, rows)
			}
		}
	}
}

func TestMemoryDoesNotGrowWithSeries(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "it measures memory")
	peak := func(count int) int64 {
		r := newRig(t, Options{MemoryBytes: 32 << 20})
		r.stream(day(compacttest.Day), plan.LevelFlushed, count, 2, 0)
		merge := func(level int) {
			j := r.job(plan.Merge, manifest.Samples, level, day(compacttest.Day), r.Live(manifest.Samples)...)
			j.MaxSeries = 2000
			r.run(j)
		}
		merge(plan.LevelWindow)
		base, w := baseHeap(), &heapWatch{every: int64(count / 400)}
		r.x.opts.Bucket = &observed{r.Bucket, w.look}
		merge(plan.LevelDay)
		return w.live - base
	}
	small, large := peak(6000), peak(60_000)
	t.Logf("%d KiB for 6,000 series, %d KiB for 60,000", small>>10, large>>10)
	if large > small+3<<20 {
		t.Errorf("ten times the series need %d instead of %d bytes", large, small)
	}
}
