package merge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/storage/bucket"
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

// stalledBucket blocks the creation of objects until the job is stopped.
type stalledBucket struct {
	bucket.Bucket
	writers atomic.Int64
}

func (b *stalledBucket) Create(ctx context.Context, _ string) (bucket.Writer, error) {
	b.writers.Add(1)
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestJobsAndRangesShareTheSlots(t *testing.T) {
	r := newRig(t, Options{})
	for n := range int64(2) {
		r.stream(day(compacttest.Day), plan.LevelFlushed, 100, 2, n)
	}
	for name, tt := range map[string]struct{ slots, jobs, ranges, want int }{
		"one job uses all slots":    {slots: 3, jobs: 1, ranges: 5, want: 3},
		"more slots than ranges":    {slots: 8, jobs: 2, ranges: 3, want: 6},
		"ranges of several jobs":    {slots: 4, jobs: 3, ranges: 3, want: 4},
		"more jobs than slots":      {slots: 2, jobs: 3, ranges: 1, want: 2},
		"a job passes its one slot": {slots: 1, jobs: 2, ranges: 2, want: 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			stalled := &stalledBucket{Bucket: r.Bucket}
			x := New(Options{Bucket: stalled, Catalog: r.Catalog, Node: "test", Concurrency: tt.slots, MemoryBytes: 1 << 30})
			j := r.job(plan.Merge, manifest.Samples, plan.LevelDay, day(compacttest.Day), r.Live(manifest.Samples)...)
			j.Ranges = tt.ranges
			ctx, stop := context.WithCancel(t.Context())
			var running sync.WaitGroup
			for range tt.jobs {
				running.Go(func() {
					if _, err := x.Run(ctx, r.Catalog.Snapshot(), j); !errors.Is(err, context.Canceled) {
						t.Errorf("%s: the job ended with %v", name, err)
					}
				})
			}
			synctest.Wait()
			if got := stalled.writers.Load(); got != int64(tt.want) {
				t.Errorf("%s: %d outputs are being written, want %d", name, got, tt.want)
			}
			stop()
			running.Wait()
			if !x.slots.TryAcquire(int64(tt.slots)) {
				t.Errorf("%s: a slot was not released", name)
			}
		})
	}
}
