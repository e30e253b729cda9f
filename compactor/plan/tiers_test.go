package plan

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// TestPlanNeverStalls uses limits so small that hardly anything fits, and every output is cut. An empty plan must mean that
// few flushes are waiting. In the end, no sample may be left in two files.
//
// The exception is two files whose smallest possible merge exceeds the limits (see Make). The default limits must then finish the work.
func TestPlanNeverStalls(t *testing.T) {
	t.Parallel()
	first := seed.For(t)
	for i := range uint64(tier.Size(10, 100, 300)) {
		t.Run(fmt.Sprint("seed ", first+i), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(first+i, 5))
			l := DefaultLevels()
			l.Level0Files, l.MaxInputs = 2+rng.IntN(3), 4+rng.IntN(3)
			l.MemoryBytes = []int64{1, 4 * smallInputMemory, 1 << 30}[rng.IntN(3)]
			l.MaxFileBytes = []int64{1, 500, 5000}[rng.IntN(3)]
			l.Lateness = time.Duration(rng.IntN(3)) * time.Hour
			h := &history{model: newModel(t, rng, l), templates: []int{1}, enough: 1000 * rng.Int64N(2)}
			upgrade, stride := rng.IntN(80)-20, 1+rng.Int64N(int64(2*time.Hour))
			for step := range 50 {
				if step >= upgrade {
					h.in.SplitIndex = func(*manifest.File) bool { return true }
				}
				h.wait(time.Duration(rng.Int64N(stride)))
				if h.writeSome("default"); rng.IntN(10) == 0 {
					h.delete("default")
				}
				if rng.IntN(8) == 0 {
					h.settle()
					h.check()
					h.checkDisjoint()
					h.checkFewFlushes()
				}
			}
			for range 3 {
				h.wait(36500 * WholeDay) // All units close.
				h.settle()
			}
			h.check()
			h.checkClean()
			h.checkNoDuplicates(h.mergeExceedsLimits)
			h.in.Levels.MaxInputs, h.in.Levels.MemoryBytes = DefaultLevels().MaxInputs, DefaultLevels().MemoryBytes
			h.settle()
			h.check()
			h.checkNoDuplicates(func(_, _ *manifest.File) bool { return false })
		})
	}
}

func (h *history) checkFewFlushes() {
	waiting := map[int64]int{}
	for _, f := range h.model.live {
		if f.Flushed() && f.Days == 1 {
			if waiting[f.Day]++; waiting[f.Day] >= maxTierFlushes {
				h.t.Fatalf("the plan is empty, but day %d has %d flushes", f.Day, waiting[f.Day])
			}
		}
	}
}

// mergeExceedsLimits reports whether two files do not fit in one job with all that a merge has to include: the rest of their runs,
// the files of the output's level that they touch, and the files that were written between them, because partial merges take
// consecutive runs.
func (h *history) mergeExceedsLimits(a, b *manifest.File) bool {
	p := newPlanner(h.input())
	sh := p.byKey[partitionKey{a.Tenant, a.Kind, a.Partition}]
	needed := union([]*manifest.File{a, b}, nil)
	var lower, own []*manifest.File
	for before := 0; len(needed) > before; {
		before = len(needed)
		unit := topUnits(needed)[0]
		isOwn := func(f *manifest.File) bool { return f.Level == unit.level && UnitOfFile(f) == unit.Unit }
		lower = nil
		for _, run := range p.Levels.runs(slices.DeleteFunc(slices.Clone(sh.files), isOwn)) {
			if slices.ContainsFunc(run, func(f *manifest.File) bool { return slices.Contains(needed, f) }) {
				lower = append(lower, run...)
			}
		}
		own = overlapping(slices.DeleteFunc(slices.Clone(sh.files), func(f *manifest.File) bool { return !isOwn(f) }), hull(lower))
		needed = slices.Compact(union(needed, slices.Concat(lower, own)))
		for _, f := range sh.files[written(sh.files, union(lower, nil)[0]):written(sh.files, needed[len(needed)-1])] {
			if unit.Contains(UnitOfFile(f)) && !isOwn(f) {
				needed = append(needed, f)
			}
		}
		needed = slices.Compact(union(needed, nil))
		needed = union(needed, p.between(sh, needed))
	}
	return !p.fits(lower, own)
}

func (h *history) checkNoDuplicates(excused func(a, b *manifest.File) bool) {
	in := map[[2]int64]*manifest.File{}
	for _, f := range h.model.live {
		for _, r := range f.rows {
			key := [2]int64{int64(r.series), r.t}
			if other := in[key]; other != nil && !excused(other, f.File) {
				h.t.Fatalf("the plan is empty, but L%d %v and L%d %v share a sample", f.Level, UnitOfFile(f.File), other.Level, UnitOfFile(other))
			}
			in[key] = f.File
		}
	}
}

func TestBacklogCountsFilesThatDoNotFit(t *testing.T) {
	for _, split := range []func(*manifest.File) bool{nil, func(*manifest.File) bool { return false }} {
		in, files := scenario{
			now: "d3 12:00", files: several(21, "a%[1]d L0 d3 00:00-01:00 seq 1%[1]d"),
			levels: func(l *Levels) { l.MemoryBytes, l.MaxFileBytes = 1, 1000 },
		}.input(t)
		in.Files, in.SplitIndex = slices.Values(files), split
		var bytes int64
		for _, j := range Make(in) {
			bytes += size(j.FilesRead()) + j.QueuedBytes
		}
		if bytes != size(files) {
			t.Errorf("the backlog has %d of %d bytes", bytes, size(files))
		}
	}
}

// The tiers cannot be merged with each other, because the window was written between them, and one job has no room for all three.
func TestTiersAroundTheirWindowJoinItInTurn(t *testing.T) {
	in, files := scenario{
		now:    "d3 12:00",
		files:  []string{"a L0 d3 01:00-02:00 seq 1", "w L1 d3 00:00-06:00 seq 2", "b L0 d3 01:00-02:00 seq 3"},
		levels: func(l *Levels) { l.MemoryBytes, l.MaxFileBytes = 1, 1000 },
	}.input(t)
	for _, f := range files {
		f.Clean = f.Seq // Written by a merge.
	}
	in.Files, in.SplitIndex = slices.Values(files), func(*manifest.File) bool { return true }
	jobs := Make(in)
	if got := describe(jobs); !slices.Equal(got, []string{"L1 d3: a w (closed window)"}) {
		t.Fatalf("got %v", got)
	}
	if backlog := size(jobs[0].FilesRead()) + jobs[0].QueuedBytes; backlog != size(files) {
		t.Errorf("the backlog has %d of %d bytes", backlog, size(files))
	}
}

// A job has room for the month and two late files, but c cannot be merged into it without d, which has the same Seq.
func TestPartialMergeStopsBeforeASeqThatDoesNotFit(t *testing.T) {
	runScenarios(t, map[string]scenario{
		"the older late file is merged": {
			now:    "d60 00:00",
			files:  []string{"m L4 d0 seq 1", "b L0 d3 01:00-02:00 seq 2", "c L0 d10 01:00-02:00 seq 3", "d L0 d17 01:00-02:00 seq 3"},
			levels: func(l *Levels) { l.MemoryBytes = 3*openInputMemory + openInputMemory/2 },
			want:   []string{"L4 d0+31: m b (late data for month)"},
		},
	})
}

func TestHugeUnitsAreMergedOnlyToMakeProgress(t *testing.T) {
	weeks := []string{"a L3 d0 seq 1 40000MB", "b L3 d7 seq 2 40000MB", "m L4 d0 seq 3"}
	runScenarios(t, map[string]scenario{
		"a small file of the month is no reason": {now: "d40 00:00", files: weeks},
		"unless it keeps late data from its week": {
			now: "d40 00:00", files: append(weeks, "c L0 d3 01:00-02:00 seq 4"),
			want: []string{"L4 d0+31: a b m c (late data for month)"},
		},
	})
}

func TestIcebergTenantsWithRetentionUseShortUnits(t *testing.T) {
	in, files := scenario{now: "d9 00:00", files: []string{"a L2 d0", "b L2 d1"}, keep: 30 * WholeDay}.input(t)
	in.Files, in.Iceberg, in.IcebergReady = slices.Values(files), map[series.Tenant]bool{"default": true}, func(*manifest.File) bool { return true }
	if jobs := Make(in); len(jobs) > 0 {
		t.Errorf("days are merged: %v", jobs)
	}
}

func TestDownsampledRangesAreRemovedTogether(t *testing.T) {
	in, files := scenario{now: "d5 00:00", files: []string{"a L2 d0 rows aggregates-5m names a-c", "b L2 d0 rows aggregates-5m names d-f"}}.input(t)
	in.Files, in.Expired = slices.Values(files), map[string]bool{"b": true}
	if got := describe(Make(in)); !slices.Equal(got, []string{"L2 d0: a b (retention)"}) {
		t.Errorf("got %v", got)
	}
}

// Up to 0.11.0, more memory gave files more series.
func TestFilesWithMoreSeriesThanTodaysLimitStay(t *testing.T) {
	in, files := scenario{now: "d60 00:00", files: []string{"a L4 d0 names a-c", "b L4 d0 names d-f"}}.input(t)
	in.Files, in.Levels.MemoryBytes = slices.Values(files), 3<<30
	for _, f := range files {
		f.Series = 10 * in.Levels.maxFileSeries()
	}
	if jobs := Make(in); len(jobs) > 0 {
		t.Errorf("they are rewritten: %v", jobs)
	}
}

func TestTheLargestPartitionOfAFlushIsMergedFirst(t *testing.T) {
	in, files := scenario{now: "d0 05:00", files: []string{"a L0 d0 01:00-02:00 seq 1", "b L0 d0 02:00-03:00 seq 2"}}.input(t)
	var all []*manifest.File
	for partition, size := range map[string]int64{"k=a": 100, "k=b": 300, "k=c": 200} {
		for _, f := range files {
			own := *f
			own.ID, own.Partition, own.Size = f.ID+partition, partition, size
			all = append(all, &own)
		}
	}
	in.Files, in.Levels.Level0Files = slices.Values(all), 2
	var got []string
	for _, j := range Make(in) {
		got = append(got, j.Partition)
	}
	if want := []string{"k=b", "k=c", "k=a"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
