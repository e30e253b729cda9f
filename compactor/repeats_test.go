package compactor

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"time"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// worlds returns the number of random histories of a test that runs n at the normal size.
func worlds(n int) int { return tier.Size(1, n, 15*n) }

// newLimitedNode runs real compaction. The limit is set later, and needs no confirmation.
func newLimitedNode(t *testing.T) (y *testNode, setLimit func(int64, func(*Options))) {
	y = newTestNode(t, nil)
	y.rig.Options = block.Options{Labels: []string{"i"}}
	return y, func(limit int64, change func(*Options)) {
		y.rebuild(func(o *Options) {
			o.SizeLimits, o.DutyUnderLoad, o.MaxExpireShare, o.Collect.MinFiles = map[series.Tenant]int64{retention.WholeStore: limit}, 1, 1, 1
			if change != nil {
				change(o)
			}
		})
		y.executor, y.plan = y.merger, plan.Make
	}
}

// importAs flushes the samples of some days, with one file for each unit of a size and each hash partition.
func (y *testNode) importAs(size series.UnitSize, partitions int, all []compacttest.Series, from, to int64) {
	slices.SortFunc(all, func(a, b compacttest.Series) int { return series.Compare(a.Labels, b.Labels) })
	var e manifest.Edit
	for from < to {
		unit := series.UnitOf(size, from)
		end, byKey := min(to, unit.Day+int64(unit.Days)), map[string][]compacttest.Series{}
		for _, s := range all {
			var part series.Samples
			first, last := s.Samples.Range(from*series.DayMillis, end*series.DayMillis-1)
			if part.AppendRange(s.Samples, first, last); part.Len() > 0 {
				key := series.Template{{Label: "i", Buckets: partitions}}.Key(s.Labels)
				byKey[key] = append(byKey[key], compacttest.Series{Labels: s.Labels, Samples: &part})
			}
		}
		for _, key := range slices.Sorted(maps.Keys(byKey)) {
			f := y.rig.Write(unit, plan.LevelFlushed, manifest.Samples, func(buf *bytes.Buffer) (block.Meta, error) {
				w, err := block.NewWriter(buf, y.rig.Options)
				y.must(err)
				for _, s := range byKey[key] {
					y.must(w.Append(s.Labels, s.Samples))
				}
				return w.Close()
			})
			f.Created, f.Partition = y.now.UnixMilli(), key
			e.Add = append(e.Add, f)
		}
		from = end
	}
	if len(e.Add) > 0 {
		y.rig.Edit(e)
	}
}

func (y *testNode) usedBytes() int64 {
	totals, err := y.catalog.Totals(y.t.Context())
	y.must(err)
	return totals.LiveBytes + totals.RemovedBytes
}

// maintain runs all maintenance every hour or so.
func (y *testNode) maintain(runs int) {
	y.t.Helper()
	for range runs {
		y.must(y.RunOnce(y.t.Context(), OnceOptions{Expire: true, Compact: true, Collect: true}))
		if tombstones := y.catalog.Snapshot().Tombstones("default"); slices.ContainsFunc(tombstones, plan.IsSizeTombstone) {
			y.t.Fatalf("samples expired: %+v", *tombstones[len(tombstones)-1])
		}
		y.now = y.now.Add(61 * time.Minute)
	}
}

// sparseSeries returns series with one sample per day, whose labels are most of their size.
func sparseSeries(r *rand.Rand, count int, first, days int64) (all []compacttest.Series) {
	for range count {
		var samples series.Samples
		for d := range days {
			samples.AppendFloat((first+d)*series.DayMillis, 1, 0)
		}
		all = append(all, compacttest.Series{Labels: compacttest.ParseLabels(fmt.Sprintf("sparse i=%x", r.Uint64())), Samples: &samples})
	}
	return all
}

// negated returns the series with other values of the same size.
func negated(all []compacttest.Series) (changed []compacttest.Series) {
	for _, s := range all {
		var samples series.Samples
		for i, t := range s.Samples.Times {
			samples.AppendFloat(t, -s.Samples.Values[i], 0)
		}
		changed = append(changed, compacttest.Series{Labels: s.Labels, Samples: &samples})
	}
	return changed
}

// An import that fills half of a limit is repeated, with the same or other values and in any units, and waits when it is told to.
// Nothing may expire, and the duplicates must go.
func TestRepeatedImportExpiresNothing(t *testing.T) {
	const days, perDay = 16, 720
	for world := range worlds(8) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			y, setLimit := newLimitedNode(t)
			y.now = y.now.Add(time.Duration(r.IntN(31*24)) * time.Hour)
			first := series.Day(y.now.UnixMilli()) - days - 40
			all := randomSeries(r, first*series.DayMillis, series.DayMillis/perDay, days*perDay)
			y.importAs(series.UnitDay, 2, all, first, first+days)
			size := y.usedBytes()
			setLimit(2*size, nil)
			y.maintain(1 + r.IntN(4))
			admission := retention.NewAdmission(y.opts.RetentionOptions())
			for range 2 {
				all = negated(all)
				unit := oneOf(r, series.UnitDay, series.UnitWeek, series.UnitMonth)
				for day := first; day < first+days; day++ {
					for err := admission.MayImport(t.Context(), "default"); err != nil; err = admission.MayImport(t.Context(), "default") {
						if !errors.Is(err, series.ErrBackfillPaused) {
							t.Fatal(err)
						}
						y.maintain(1)
					}
					y.importAs(unit, 2, all, day, day+1)
					y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}))
				}
			}
			want := y.rig.Visible()
			y.now = y.now.Add(plan.WholeDay)
			y.maintain(8)
			if used := y.usedBytes(); used > size*11/10 || !reflect.DeepEqual(y.rig.Visible(), want) || len(want[all[0].Labels.String()]) != days*perDay {
				t.Errorf("usage went from %d to %d bytes, or the samples have changed", size, used)
			}
		})
	}
}

// Raw files that only aggregates have replaced are most of the store, and garbage collection must not take them for lost.
func TestDownsampledFilesAreCollected(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	day := series.Day(y.now.UnixMilli()) - 20
	y.importAs(series.UnitDay, 8, randomSeries(rand.New(rand.NewPCG(1, 1)), day*series.DayMillis, 10_000, 8000), day, day+1)
	before := y.usedBytes()
	setLimit(0, func(o *Options) { o.Rules = []plan.Rule{{Tenant: "default", Resolution: 3_600_000}} })
	if y.maintain(6); y.usedBytes() > before/4 {
		t.Errorf("%d of %d bytes are left", y.usedBytes(), before)
	}
}

// aggregateRows returns the maximum of each interval in the only partition of a template, by kind and series.
func (y *testNode) aggregateRows() map[string]map[int64]float64 {
	all := map[string]map[int64]float64{}
	for f := range y.catalog.Snapshot().All() {
		if f.Kind.Resolution() == 0 || f.Partition != "i~1=0" {
			continue
		}
		for name, a := range y.rig.ReadBuckets(f) {
			if name = string(f.Kind) + name; all[name] == nil {
				all[name] = map[int64]float64{}
			}
			for i, end := range a.Ends {
				all[name][end] = a.Maxs[i]
			}
		}
	}
	return all
}

// Where samples were dropped, a delete must not take the finer aggregates of other series with it.
func TestDeleteKeepsAggregatesThatCannotBeMadeAgain(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	day := series.Day(y.now.UnixMilli()) - 20
	y.importAs(series.UnitDay, 1, randomSeries(rand.New(rand.NewPCG(1, 1)), day*series.DayMillis, 60_000, 1440), day, day+1)
	setLimit(0, func(o *Options) {
		o.Rules = []plan.Rule{
			{Tenant: "default", Resolution: 60_000, Matchers: compacttest.Selector(t, "i", "3")},
			{Tenant: "default", Resolution: 300_000, KeepSamples: true},
			{Tenant: "default", Resolution: 3_600_000},
		}
	})
	y.maintain(6)
	want := y.aggregateRows()
	y.rig.AddTombstone(day*series.DayMillis, day*series.DayMillis, compacttest.Selector(t, "i", "0")...)
	y.must(y.CleanTombstones(t.Context()))
	delete(want[`aggregates-5m{__name__="m", i="0"}`], day*series.DayMillis)
	delete(want[`aggregates-1h{__name__="m", i="0"}`], day*series.DayMillis)
	if got := y.aggregateRows(); len(got) < 7 || !reflect.DeepEqual(got, want) {
		t.Errorf("aggregates are left of %v", slices.Sorted(maps.Keys(got)))
	}
}

// No file can be rewritten for some time. Nothing expires for that, and the copies are removed once there is space.
func TestSizeLimitWithoutSpaceToDeduplicate(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	first := series.Day(y.now.UnixMilli()) - 21
	all := randomSeries(rand.New(rand.NewPCG(1, 1)), first*series.DayMillis, 120_000, 21*720)
	y.importAs(series.UnitWeek, 1, all, first, first+21)
	limit, free := y.usedBytes()*23/10, int64(0) // Both copies take 87%.
	setLimit(limit, func(o *Options) { o.DiskSpace = func() (int64, int64, error) { return free, limit, nil } })
	y.importAs(series.UnitWeek, 1, negated(all), first, first+21)
	for range 2 {
		if err := y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
	if err := y.retention.MayBackfill(); !errors.Is(err, series.ErrBackfillPaused) {
		t.Errorf("backfills on a full disk: %v", err)
	}
	for _, free = range []int64{0, limit / 50} { // Compaction stops before live writes do.
		if err := y.retention.MayIngest(); errors.Is(err, series.ErrNotReady) != (free == 0) {
			t.Errorf("live writes with %d bytes free: %v", free, err)
		}
	}
	free = limit
	if y.maintain(8); y.usedBytes() > limit {
		t.Errorf("%d of %d bytes are used", y.usedBytes(), limit)
	}
}

// Flushes of a week alternate with flushes of its days, so only the whole week can be merged. That must happen before writes stall.
func TestInterleavedBackfillUnderASizeLimit(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	r, week := rand.New(rand.NewPCG(1, 1)), series.UnitOf(series.UnitWeek, series.Day(y.now.UnixMilli())-20)
	setLimit(1<<20, nil)
	for range 2 * plan.UrgentFlushes {
		for _, size := range []series.UnitSize{series.UnitWeek, series.UnitDay} {
			y.importAs(size, 1, sparseSeries(r, 1, week.Day, 2), week.Day, week.Day+2)
		}
	}
	if y.maintain(3); y.catalog.Snapshot().MostFlushed() >= plan.UrgentFlushes {
		t.Errorf("%d flushes are left", y.catalog.Snapshot().MostFlushed())
	}
}
