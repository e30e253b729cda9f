package plan

import (
	"math"
	"slices"
	"testing"

	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func sameLabels(bytes int64) Labels {
	return Labels{Bytes: bytes, Lengths: map[uint64]int{1: 10, 2: 10}, MaxHash: math.MaxUint64}
}

// Twelve tiers of 1 MiB each, under a bound of 1 MiB.
func TestCrowdedWindowIsMergedForTheLabelsThatItRepeats(t *testing.T) {
	for name, c := range map[string]struct {
		labels func(*manifest.File) Labels
		jobs   int
	}{
		"unknown":       {func(*manifest.File) Labels { return Labels{} }, 0},
		"few":           {func(*manifest.File) Labels { return sameLabels(1 << 18) }, 0},
		"three of four": {func(*manifest.File) Labels { return sameLabels(3 << 18) }, 3},
		"almost all":    {func(*manifest.File) Labels { return sameLabels(1<<20 - 1<<10) }, 1},
		"churn": {func(f *manifest.File) Labels {
			return Labels{Bytes: f.Size, Lengths: map[uint64]int{uint64(f.Seq): 10}, MaxHash: math.MaxUint64}
		}, 0},
		"churn of the long ones": {func(f *manifest.File) Labels {
			return Labels{Bytes: f.Size, Lengths: map[uint64]int{1: 1, 2: 1, 3: 1, uint64(f.Seq): 100}, MaxHash: math.MaxUint64}
		}, 0},
	} {
		in, files := scenario{now: "d3 12:00", files: several(12, "a%[1]d L0 d3 00:00-01:00 seq 1%[1]d clean 99")}.input(t)
		in.Files, in.SplitIndex, in.Labels = slices.Values(files), func(*manifest.File) bool { return true }, c.labels
		in.MaxUnitBytes = func(series.Tenant, int64) int64 { return 1 << 20 }
		if jobs := Make(in); len(jobs) != c.jobs {
			t.Errorf("%s: want %d jobs, got %v", name, c.jobs, describe(jobs))
		}
	}
}
