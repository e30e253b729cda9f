package plan

import (
	"slices"
	"testing"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

func TestSmallTiersOfACrowdedWindowAreMerged(t *testing.T) {
	for margin, want := range map[int64]int{6 << 20: 2, 2 << 20: 6, 1 << 20: 0} {
		in, files := scenario{now: "d3 12:00", files: several(12, "a%[1]d L0 d3 00:00-01:00 seq 1%[1]d clean 99")}.input(t)
		in.Files, in.SplitIndex = slices.Values(files), func(*catalog.File) bool { return true }
		in.MaxUnitBytes = func(series.Tenant, int64) int64 { return margin }
		if jobs := Make(in); len(jobs) != want {
			t.Errorf("margin %d: want %d jobs, got %v", margin, want, describe(jobs))
		}
	}
}
