package compactor

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// addDays adds a file of 100 bytes for each of the days before today.
func (y *testNode) addDays(t series.Tenant, days int) {
	var files []func(*manifest.File)
	for d := days; d > 0; d-- {
		files = append(files, func(f *manifest.File) { y.on(d, d)(f); f.Tenant = t })
	}
	y.add(files...)
}

// wantDays checks that exactly the newest files of addDays are left.
func (y *testNode) wantDays(t series.Tenant, days int) {
	y.t.Helper()
	files := plan.FilesOf(y.catalog.Snapshot(), t)
	if len(files) != days {
		y.t.Fatalf("tenant %s has %d files, want %d", t, len(files), days)
	}
	for _, f := range files {
		if f.Day < series.Day(y.now.UnixMilli())-int64(days) {
			y.t.Fatalf("tenant %s kept day %d instead of a newer one", t, f.Day)
		}
	}
}

func TestSizeLimitsExpireTheOldestData(t *testing.T) {
	y := newTestNode(t, func(o *Options) {
		o.SizeLimits, o.WALBytes = map[series.Tenant]int64{retention.WholeStore: 4000, "small": 500}, func() int64 { return 600 }
	})
	y.must(y.Expire(t.Context(), y.now))
	y.addDays("small", 30)
	y.addDays("old", 60)
	y.addDays("new", 5)
	for range 3 { // Files that await deletion do not make more expire.
		y.must(y.Expire(t.Context(), y.now))
		y.wantDays("small", 4)
		y.wantDays("new", 5)
		y.wantDays("old", 23) // The WAL does not count.
	}
	if got := y.retention.StoreSize().UsedBytes; got != 9500+600 {
		t.Errorf("%d bytes are used before garbage collection", got)
	}
	y.must(y.Collect(t.Context(), y.now.Add(2*time.Hour))) // More than collection.max_share.
	y.must(y.Expire(t.Context(), y.now))
	if got := y.metric("herringbone_compactor_size_used_bytes"); got != 3200+600 {
		t.Errorf("%v bytes are used after garbage collection", got)
	}

	y.rebuild(nil) // History that is imported after the limit was removed stays.
	y.add(func(f *manifest.File) { y.on(90, 90)(f); f.Tenant = "old" })
	y.must(y.Expire(t.Context(), y.now))
	s := y.catalog.Snapshot()
	if files := s.Files("old", manifest.Samples, 0, y.now.Add(-80*hours).UnixMilli()); len(files) != 1 || s.Mask(files[0]) != nil {
		t.Error("the import has expired")
	}
}

func randomSeries(r *rand.Rand, from, step int64, count int) (all []compacttest.Series) {
	for i := range 4 {
		var samples series.Samples
		for k := range int64(count) {
			samples.AppendFloat(from+k*step, r.NormFloat64(), 0)
		}
		all = append(all, compacttest.Series{Labels: compacttest.ParseLabels(fmt.Sprint("m i=", i)), Samples: &samples})
	}
	return all
}

// With real compaction, all files together stay within the limit, and most of it holds data.
func TestSizeLimitHoldsForWeeks(t *testing.T) {
	tier.In(t, tier.Normal)
	const limit, flushEvery = 1 << 20, 8 * time.Hour
	y := newTestNode(t, func(o *Options) {
		o.SizeLimits, o.DutyUnderLoad = map[series.Tenant]int64{retention.WholeStore: limit}, 1
	})
	y.executor, y.plan = y.merger, plan.Make
	y.now = y.now.Truncate(hours)
	r := rand.New(rand.NewPCG(1, 1))
	for flush := range 3 * 50 {
		from := y.now.UnixMilli()
		y.now = y.now.Add(flushEvery)
		y.rig.Add(plan.Unit{Day: series.Day(from), Days: 1}, 0, randomSeries(r, from, 80_000, 360))
		y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true, Collect: true}))
		totals, err := y.catalog.Totals(t.Context())
		y.must(err)
		if totals.LiveBytes+totals.RemovedBytes > limit || flush > 100 && totals.LiveBytes < limit*3/4 {
			t.Fatalf("after flush %d: %+v", flush, totals)
		}
	}
}

// A limit holds less than one compaction window. No file may grow too large to be rewritten, and flushes must not pile up.
func TestSizeLimitSmallerThanAWindow(t *testing.T) {
	tier.In(t, tier.Normal)
	const limit, flushEvery = 1 << 20, time.Minute
	y, setLimit := newLimitedNode(t)
	setLimit(limit, func(o *Options) {
		o.Collect.Grace, o.LongestQuery, o.Levels.Lateness = flushEvery, time.Second, 10*time.Minute
	})
	r := rand.New(rand.NewPCG(1, 1))
	for flush := range 300 {
		from := y.now.UnixMilli()
		y.now = y.now.Add(flushEvery)
		y.rig.Add(plan.Unit{Day: series.Day(from), Days: 1}, 0, randomSeries(r, from, 120, 500))
		y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true, Collect: true}))
		largest := slices.MaxFunc(y.rig.Live(manifest.Samples), func(a, b *manifest.File) int { return cmp.Compare(a.Size, b.Size) })
		if flushes := y.catalog.Snapshot().MostFlushed(); largest.Size > limit/9 || y.usedBytes() > limit || flushes > plan.UrgentFlushes {
			t.Fatalf("after flush %d: %d bytes are used, %d by one file, and %d flushes wait", flush, y.usedBytes(), largest.Size, flushes)
		}
	}
}

// Files from before the limit was set lose only their oldest part, and are rewritten one at a time as space is freed.
func TestSizeLimitTrimsLargeFiles(t *testing.T) {
	y := newTestNode(t, nil)
	y.rig.Options.PageRows = 4096 // A rewrite alone must not free the space.
	month := series.UnitOf(series.UnitMonth, series.Day(y.now.UnixMilli())-50)
	for _, s := range randomSeries(rand.New(rand.NewPCG(1, 1)), month.First(), 600_000, 4000)[:3] {
		y.rig.Add(month, plan.LevelMonth, []compacttest.Series{s})
	}
	limit := totalSize(y.rig.Live(manifest.Samples))
	y.rebuild(func(o *Options) { o.SizeLimits = map[series.Tenant]int64{retention.WholeStore: limit} })
	y.executor, y.plan = y.merger, plan.Make
	for round := range 3 {
		y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}))
		if jobs := y.metric("herringbone_compactor_jobs_total"); jobs != float64(round+1) {
			t.Fatalf("%v jobs after round %d", jobs, round)
		}
		y.must(y.Collect(t.Context(), y.now.Add(2*time.Hour)))
	}
	var rows int64
	for _, f := range y.rig.Live(manifest.Samples) {
		rows += f.Rows
	}
	if share := float64(rows) / (3 * 4000); math.Abs(share-0.8) > 0.02 {
		t.Errorf("%.2f of the rows are left", share)
	}
}

func (y *testNode) wantChangeRefused() {
	y.t.Helper()
	if err := y.Expire(y.t.Context(), y.now); !errors.Is(err, plan.ErrRefused) {
		y.t.Errorf("want a refusal, got %v and %d files", err, len(y.live()))
	}
}

func TestRewritesOfOneTenantDoNotHoldBackAnother(t *testing.T) {
	const limit = 10_000
	y := nodeWithHistory(t, "default")
	y.rebuild(func(o *Options) { o.SizeLimits = map[series.Tenant]int64{"default": limit} })
	y.must(y.Expire(t.Context(), y.now)) // The tenant is full, and has garbage.
	job := plan.Job{Tenant: "default", Shrinks: true, Inputs: []plan.Input{{File: y.rig.Live(manifest.Samples)[0], Remove: true}}}
	for _, scope := range []series.Tenant{"large", retention.WholeStore, "default"} {
		y.addRewritten(scope, limit)
		var r round
		_, _, err := y.planned(t.Context(), &r)
		y.must(err)
		if admitted := r.admit(job); admitted != (scope != "default") {
			t.Errorf("after rewrites of %s, the job is admitted: %v", scopeName(scope), admitted)
		}
	}
}

func TestSlowMeasurementDoesNotReplaceANewerOne(t *testing.T) {
	var overtake func()
	y := newTestNode(t, func(o *Options) {
		o.SizeLimits = map[series.Tenant]int64{retention.WholeStore: 4000}
		o.WALBytes = func() int64 {
			if f := overtake; f != nil {
				overtake = nil
				f()
			}
			return 0
		}
	})
	y.must(y.Expire(t.Context(), y.now))
	overtake = func() {
		y.addDays("default", 3)
		y.must(y.Expire(t.Context(), y.now))
	}
	_, _, err := y.planned(t.Context(), &round{})
	y.must(err)
	if got := y.retention.StoreSize().UsedBytes; got != 300 {
		t.Errorf("the status shows %d bytes, want 300", got)
	}
}
