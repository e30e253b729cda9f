package plan

import (
	"slices"
	"testing"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
)

// planWithin returns the jobs of a scenario under a size limit whose margin is some MiB, or under none if that is 0.
func planWithin(t *testing.T, s scenario, margin int64) []Job {
	in, files := s.input(t)
	in.Files, in.SplitIndex = slices.Values(files), func(*catalog.File) bool { return true }
	if margin > 0 {
		in.MaxUnitBytes = func(series.Tenant, int64) int64 { return margin << 20 }
	}
	return Make(in)
}

func TestSizeLimitBoundsSamplesThatAreStoredTwice(t *testing.T) {
	months := []string{"a L4 d0 4MB", "b L4 d31 4MB", "c L4 d62 4MB"}
	aggregated := append(slices.Clone(months), "x L4 d0 rows aggregates-5m age 1m")
	for name, c := range map[string]struct {
		files       []string
		margin      int64
		keepSamples bool
		jobs        int
	}{
		"no limit":                   {months, 0, false, 3},
		"two fit":                    {months, 9, false, 2},
		"none fits":                  {months, 1, false, 1},
		"samples stay":               {months, 1, true, 3},
		"one waits to be dropped":    {aggregated, 9, false, 1},
		"it takes all of the margin": {aggregated, 5, false, 0},
	} {
		rules := []Rule{{Tenant: "default", Resolution: 300_000, KeepSamples: c.keepSamples}}
		if jobs := planWithin(t, scenario{now: "d200 00:00", files: c.files, rules: rules}, c.margin); len(jobs) != c.jobs {
			t.Errorf("%s: want %d jobs, got %v", name, c.jobs, describe(jobs))
		}
	}
}

func TestMergesLeaveDownsamplingToItsPace(t *testing.T) {
	s := scenario{now: "d200 00:00", files: []string{"a L3 d0", "b L3 d7"}, rules: []Rule{{Tenant: "default", Resolution: 300_000}}}
	for margin, rules := range map[int64]int{0: 1, 9: 0} {
		if jobs := planWithin(t, s, margin); len(jobs) != 1 || jobs[0].Kind != Merge || len(jobs[0].Rules) != rules {
			t.Errorf("margin %d: want a merge with %d rules, got %v", margin, rules, describe(jobs))
		}
	}
}

func TestSmallTiersOfACrowdedWindowAreMerged(t *testing.T) {
	tiers := scenario{now: "d3 12:00", files: several(12, "a%[1]d L0 d3 00:00-01:00 seq 1%[1]d clean 99")}
	for margin, want := range map[int64]int{6: 2, 3: 0} {
		if jobs := planWithin(t, tiers, margin); len(jobs) != want {
			t.Errorf("margin %d: want %d jobs, got %v", margin, want, describe(jobs))
		}
	}
}
