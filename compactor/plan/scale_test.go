package plan_test

import (
	"fmt"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/tier"
	"herringbone/storage/manifest"
)

func hotPartition(t *testing.T, millions, shards int, flushInterval time.Duration) *compacttest.Simulation {
	return &compacttest.Simulation{T: t, Series: int64(float64(millions) * 1e6 * compacttest.HotShare), Shards: shards, FlushInterval: flushInterval}
}

// checkSettled stops ingestion, and checks that no merge is left undone and that no sample was written too often.
func checkSettled(t *testing.T, s *compacttest.Simulation) {
	t.Helper()
	for range 3 {
		s.Idle(plan.WholeDay)
	}
	writes := float64(s.DayRows-s.LateRows) / float64(s.FlushedRows)
	t.Logf("%.2f writes per sample, %d files, %+v", writes, len(s.Files), s.Counts)
	if writes > 3.01 { // The margin is for the late samples.
		t.Errorf("each sample was written %.2f times", writes)
	}
	for _, f := range s.Files {
		overlaps := func(o *manifest.File) bool { return o.Seq != f.Seq && o.MinT <= f.MaxT && f.MinT <= o.MaxT }
		if f.Level == plan.LevelFlushed && s.Count(overlaps) > 0 {
			t.Fatalf("file %+v was never merged", f)
		}
	}
	if n := s.Count((*manifest.File).Flushed); n > 1 { // Late samples from before the first day may be alone.
		t.Errorf("%d flushes are left", n)
	}
}

func TestLargeTenantsReachTheFixedPoint(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	for millions, shards := range map[int]int{1: 1, 5: 2, 50: 10} {
		for _, c := range []struct {
			days           int
			flush, compact time.Duration
		}{{1, 4 * time.Minute, 8 * time.Minute}, {2, 15 * time.Minute, 15 * time.Minute}, {31, 15 * time.Minute, plan.WholeDay}} {
			t.Run(fmt.Sprintf("%dM series for %d days, flushed every %v", millions, c.days, c.flush), func(t *testing.T) {
				s := hotPartition(t, millions, shards, c.flush)
				s.Ingest(time.Duration(c.days)*plan.WholeDay, c.compact)
				checkSettled(t, s)
				if s.MaxJobMemory > 192<<20 || s.MaxFlushed >= 48 {
					t.Errorf("a job needed %d bytes, and %d flushes were waiting", s.MaxJobMemory, s.MaxFlushed)
				}
			})
		}
	}
}

func TestSmallPartitionOnManyShards(t *testing.T) {
	for _, shards := range []int{2, 20} {
		s := &compacttest.Simulation{T: t, Series: 83_000, Shards: shards, FlushInterval: 15 * time.Minute}
		s.Ingest(3*plan.WholeDay, 5*time.Minute)
		checkSettled(t, s)
	}
}

// Only two of these flushes fit in a job.
func TestStalledStoreRecovers(t *testing.T) {
	s := hotPartition(t, 2, 1, 4*time.Minute)
	s.OldFormat = true
	s.Ingest(3*plan.WholeDay, 3*plan.WholeDay)
	checkSettled(t, s)
}
