package merge

import (
	"fmt"
	"slices"
	"testing"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// The files are those of the largest partition of ten million series.
func TestMoreMemoryAdmitsMoreJobs(t *testing.T) {
	const (
		jobs, count = 16, 4_200_000
		start, span = compacttest.Day * series.DayMillis, 18 * 60_000
	)
	var flushes []*manifest.File
	for i := range int64(8) {
		flushes = append(flushes, &manifest.File{
			ID: fmt.Sprint(i), Tenant: "default", Kind: manifest.Samples, Day: compacttest.Day, Days: 1, Seq: i + 1,
			Series: count, Rows: 72 * count, Size: 144 * count, MinT: start + i*span, MaxT: start + (i+1)*span - 1, Created: start + (i+1)*span,
		})
	}
	day := *flushes[0]
	day.Level, day.Clean = plan.LevelDay, 1
	rule := plan.Rule{Tenant: "default", Resolution: 300_000, After: 3_600_000, KeepSamples: true}
	for kind, state := range map[plan.Kind]plan.State{
		plan.Merge:      {Files: slices.Values(flushes), Now: start + 8*span},
		plan.Downsample: {Files: slices.Values([]*manifest.File{&day}), Now: start + 3*series.DayMillis, Rules: []plan.Rule{rule}},
	} {
		x := New(Options{MemoryBytes: jobs * defaultMemoryBytes})
		state.Levels, state.SplitIndex = plan.DefaultLevels(), func(*manifest.File) bool { return true }
		state.Levels.MemoryBytes = x.opts.MemoryBytes / 4 * 3
		planned := plan.Make(state)
		if len(planned) != 1 || planned[0].Kind != kind {
			t.Fatalf("got the jobs %v, want one %s", planned, kind)
		}
		if admitted := x.opts.MemoryBytes / x.estimate(&planned[0]); admitted < jobs {
			t.Errorf("%s: the memory for %d jobs admits %d", kind, jobs, admitted)
		}
	}
}
