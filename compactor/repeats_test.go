package compactor

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/block"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// worlds returns the number of random histories. SEEDS multiplies it.
func worlds(n int) int {
	factor, _ := strconv.Atoi(os.Getenv("SEEDS"))
	return n * max(factor, 1)
}

// newLimitedNode runs real compaction. The limit is set later, and needs no confirmation.
func newLimitedNode(t *testing.T) (y *testNode, setLimit func(int64, func(*Options))) {
	y = newTestNode(t, nil)
	y.rig.Options = block.Options{Labels: []string{"i"}}
	return y, func(limit int64, change func(*Options)) {
		y.rebuild(func(o *Options) {
			o.SizeLimits, o.DutyUnderLoad, o.MaxExpireShare, o.Collect.MinFiles = map[series.Tenant]int64{WholeStore: limit}, 1, 1, 1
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

// Parts of data that fits a limit are imported again, with the same or other values, in any units and partitions. Nothing may
// expire, and usage must return to the limit.
func TestSizeLimitWithRepeatedImportsModel(t *testing.T) {
	const days, perDay = 12, 720
	for world := range worlds(8) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			y, setLimit := newLimitedNode(t)
			y.now = y.now.Add(time.Duration(r.IntN(31*24)) * time.Hour)
			first := series.Day(y.now.UnixMilli()) - days
			all := append(randomSeries(r, first*series.DayMillis, series.DayMillis/perDay, days*perDay), sparseSeries(r, r.IntN(2)*1000, first, days)...)
			y.importAs(series.UnitSize(r.IntN(6)), 2, all, first, first+days)
			limit := y.usedBytes() * 3 / 2
			setLimit(limit, nil)
			y.maintain(r.IntN(4))
			for range 1 + r.IntN(4) {
				again := slices.DeleteFunc(slices.Clone(all), func(compacttest.Series) bool { return r.IntN(4) == 0 })
				if r.IntN(2) == 0 {
					again = negated(again)
				}
				y.importAs(series.UnitSize(r.IntN(6)), 2+r.IntN(2), again, first+r.Int64N(days/2), first+days-r.Int64N(days/2))
				y.maintain(r.IntN(3))
			}
			want, runs := y.rig.Visible(), 0
			for ; runs == 0 || y.usedBytes() > limit; runs++ {
				if y.maintain(1); runs == 48 {
					t.Fatalf("usage stays at %d%% of the limit", 100*y.usedBytes()/limit)
				}
			}
			t.Logf("usage was within the limit after %d runs", runs)
			y.now = y.now.Add(wholeDay)
			y.maintain(3)
			if !reflect.DeepEqual(y.rig.Visible(), want) {
				t.Error("the samples have changed")
			}
		})
	}
}

// Each copy repeats the labels for every day, and is many times larger than the original.
func TestLargerCopiesDisplaceNothing(t *testing.T) {
	for _, change := range []func([]compacttest.Series) []compacttest.Series{slices.Clone[[]compacttest.Series], negated} {
		y, setLimit := newLimitedNode(t)
		first := series.Day(y.now.UnixMilli()) - 20
		all := sparseSeries(rand.New(rand.NewPCG(1, 1)), 1000, first, 20)
		y.importAs(series.UnitYear, 1, all, first, first+20)
		limit := 2 * y.usedBytes()
		setLimit(limit, func(o *Options) { o.MaxExpireShare = 0.5 })
		y.maintain(1)
		y.importAs(series.UnitDay, 1, change(all), first, first+20)
		if y.usedBytes() < 4*limit {
			t.Fatalf("the copy has only %d bytes", y.usedBytes())
		}
		want := y.rig.Visible()
		y.maintain(4)
		if used := y.usedBytes(); used > limit || !reflect.DeepEqual(y.rig.Visible(), want) {
			t.Errorf("%d of %d bytes are used, or the samples have changed", used, limit)
		}
	}
}

// A backfill keeps arriving faster than files are rewritten, and one of its series is already stored. The others count at once.
func TestPartlyRepeatedImportCountsTowardsTheLimit(t *testing.T) {
	const days, perDay = 100, 360
	y, setLimit := newLimitedNode(t)
	r, first := rand.New(rand.NewPCG(1, 1)), series.Day(y.now.UnixMilli())-days
	var all []compacttest.Series
	for i := range 3 {
		for k, s := range randomSeries(r, first*series.DayMillis, series.DayMillis/perDay, days*perDay) {
			all = append(all, compacttest.Series{Labels: compacttest.ParseLabels(fmt.Sprint("m i=", 4*i+k)), Samples: s.Samples})
		}
	}
	y.importAs(series.UnitDay, 2, slices.Clone(all[:1]), first, first+days)
	limit := 3 * y.usedBytes()
	setLimit(limit, nil)
	for day := first; day < first+days; day += 4 {
		y.importAs(series.UnitDay, 1, all, day, day+4)
		y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true, Collect: true}))
		if y.now = y.now.Add(61 * time.Minute); y.usedBytes() > limit+limit/10 {
			t.Fatalf("day %d: %d%% of the limit is used", day-first, 100*y.usedBytes()/limit)
		}
	}
}

// zeroSeries returns series of one day that take almost no space.
func zeroSeries(r *rand.Rand, day int64, samples int) []compacttest.Series {
	all := randomSeries(r, day*series.DayMillis, 1000, samples)
	for _, s := range all {
		clear(s.Samples.Values)
	}
	return all
}

// The repeated series have 1% of the rows and most of the bytes.
func TestRepeatsAreWeighedByTheirSize(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	y, _ := newLimitedNode(t)
	day := series.Day(y.now.UnixMilli()) - 3
	var histograms series.Samples
	for i := range int64(100) {
		h := &histogram.FloatHistogram{PositiveSpans: []histogram.Span{{Length: 50}}}
		for range 50 {
			h.PositiveBuckets = append(h.PositiveBuckets, r.Float64())
		}
		histograms.AppendHistogram(series.Histogram{T: day*series.DayMillis + i, FH: h})
	}
	for name, repeated := range map[string][]compacttest.Series{
		"labels":     sparseSeries(r, 1000, day, 1),
		"histograms": {{Labels: compacttest.ParseLabels("a i=0"), Samples: &histograms}},
		"values":     {{Labels: compacttest.ParseLabels("a i=0"), Samples: randomSeries(r, day*series.DayMillis, 1000, 1000)[0].Samples}},
	} {
		y, _ := newLimitedNode(t)
		y.importAs(series.UnitDay, 1, repeated, day, day+1)
		y.importAs(series.UnitDay, 1, append(repeated, zeroSeries(r, day, 25*len(repeated)*repeated[0].Samples.Len())...), day, day+1)
		by, files := y.surveyor(y.catalog.Snapshot()), y.rig.Live(manifest.Samples)
		y.must(by.findRepeats(t.Context(), files))
		if got, _ := by.repeated(files[1]); math.Abs(got-float64(files[0].Size)/float64(files[1].Size)) > 0.25 {
			t.Errorf("%s: %.2f of %d bytes are repeated, want about %d bytes", name, got, files[1].Size, files[0].Size)
		}
	}
}

// Values are overwritten by much smaller or much larger ones.
func TestOverwrittenValuesOfAnotherSize(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, grows := range []bool{false, true} {
		y, setLimit := newLimitedNode(t)
		today := series.Day(y.now.UnixMilli())
		for day := today - 10; day < today; day++ {
			versions := [][]compacttest.Series{randomSeries(r, day*series.DayMillis, 1000, 2000), zeroSeries(r, day, 2000)}
			if grows {
				slices.Reverse(versions)
			}
			for _, all := range versions {
				y.importAs(series.UnitDay, 1, all, day, day+1)
			}
		}
		limit := y.usedBytes() / 3
		if setLimit(limit, func(o *Options) { o.MaxExpireShare = 0.5 }); grows {
			y.wantChangeRefused()
			continue
		}
		setLimit(limit, nil)
		if y.maintain(8); y.usedBytes() > limit {
			t.Errorf("%d of %d bytes are used", y.usedBytes(), limit)
		}
	}
}

// History is imported again after it was downsampled, into the same or other partitions.
func TestRepeatedImportOfDownsampledHistory(t *testing.T) {
	for world := range 4 {
		y, setLimit := newLimitedNode(t)
		keep, first := world%2 == 0, series.Day(y.now.UnixMilli())-20
		all := randomSeries(rand.New(rand.NewPCG(1, 1)), first*series.DayMillis, 60_000, 12*1440)
		rules := func(o *Options) { o.Rules = []plan.Rule{{Tenant: "default", Resolution: 600_000, KeepSamples: keep}} }
		y.importAs(series.UnitDay, 1, all, first, first+12)
		setLimit(1<<40, rules)
		y.maintain(6)
		before, want := y.usedBytes(), y.rig.Visible()
		if keep == (len(want) == 0) {
			t.Fatalf("world %d: %d series have raw samples", world, len(want))
		}
		setLimit(before*3/2, rules)
		y.importAs(series.UnitDay, 1+world/2, all, first, first+12)
		y.maintain(6)
		if used := y.usedBytes(); used > before*5/4 || keep && !reflect.DeepEqual(y.rig.Visible(), want) {
			t.Errorf("world %d: usage went from %d to %d bytes, or the samples have changed", world, before, used)
		}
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

// Only the samples that an aggregate hides from PromQL are removed.
func TestLateSamplesBetweenAggregatesStay(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	day := series.Day(y.now.UnixMilli()) - 20
	r, start := rand.New(rand.NewPCG(1, 1)), day*series.DayMillis+1000
	rules := func(o *Options) { o.Rules = []plan.Rule{{Tenant: "default", Resolution: 3_600_000}} }
	y.importAs(series.UnitDay, 1, randomSeries(r, start, 1000, 3000)[:3], day, day+1)
	setLimit(1<<40, rules)
	y.maintain(6)
	y.importAs(series.UnitDay, 1, randomSeries(r, start, 1000, 3100), day, day+1)
	setLimit(y.usedBytes(), rules)
	y.maintain(1)
	for name, samples := range y.rig.Visible() {
		if want := map[bool]int{false: 100, true: 3100}[strings.Contains(name, `"3"`)]; len(samples) != want {
			t.Errorf("%s has %d raw samples, want %d", name, len(samples), want)
		}
	}
	if n := len(y.rig.Visible()); n != 4 {
		t.Errorf("%d series have raw samples", n)
	}
}

// A job cannot read all partitions that the copy overlaps.
func TestCopyOfManyPartitions(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	day := series.Day(y.now.UnixMilli()) - 3
	all := sparseSeries(rand.New(rand.NewPCG(1, 1)), 2000, day, 1)
	y.importAs(series.UnitDay, 20, all, day, day+1)
	before := y.usedBytes()
	y.importAs(series.UnitDay, 1, all, day, day+1)
	setLimit(before*13/10, func(o *Options) { o.Levels.MemoryBytes = 2 << 20 })
	if y.maintain(8); y.usedBytes() > before*11/10 {
		t.Errorf("usage went from %d to %d bytes", before, y.usedBytes())
	}
}

// conflictingSeries draws from few times and values, so that writes often repeat or overwrite each other.
func conflictingSeries(r *rand.Rand, first, days int64) (all []compacttest.Series) {
	for _, i := range r.Perm(6)[:1+r.IntN(6)] {
		var s series.Samples
		for t := first * series.DayMillis; t < (first+days)*series.DayMillis; t += series.DayMillis / 4 {
			switch v := r.IntN(2); r.IntN(8) {
			case 0, 1:
			case 2:
				s.AppendFloat(t, math.Float64frombits(value.StaleNaN), 0)
			case 3:
				s.AppendFloat(t, 0, int64(v))
			case 4:
				s.AppendHistogram(series.Histogram{T: t, Start: int64(r.IntN(2)), H: &histogram.Histogram{Sum: math.NaN(), CounterResetHint: histogram.CounterResetHint(v)}})
			case 5:
				s.AppendHistogram(series.Histogram{T: t, FH: &histogram.FloatHistogram{Sum: float64(v)}})
			default:
				s.AppendFloat(t, float64(v), 0)
			}
		}
		all = append(all, compacttest.Series{Labels: compacttest.ParseLabels(fmt.Sprintf("m%d i=%d", i/3, i)), Samples: &s})
	}
	return all
}

// duplicates returns all files that probes would have deduplicated.
func (y *testNode) duplicates(s *manifest.Snapshot, quarantined map[string]bool) map[string]plan.Duplicate {
	by, all := y.surveyor(s), map[string]plan.Duplicate{}
	by.quarantined = quarantined
	y.probes.sweep(s)
	y.must(by.findRepeats(y.t.Context(), plan.FilesOf(s, "default")))
	for _, repeat := range by.repeats {
		for id, d := range repeat.rewrite {
			all[id] = all[id].And(d)
		}
	}
	return all
}

// Jobs run in any order, on outdated snapshots, between writes, deletes and quarantines. They never change what a query sees, and
// in the end no sample is stored twice.
func TestDeduplicationModel(t *testing.T) {
	const days = 10
	for world := range worlds(12) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			y, setLimit := newLimitedNode(t)
			setLimit(1<<40, nil)
			first, quarantined, levels := series.Day(y.now.UnixMilli())-20, map[string]bool{}, plan.DefaultLevels()
			levels.MemoryBytes, levels.Level0Files = []int64{0, 300 << 10, 1 << 20}[r.IntN(3)], []int{4, 100}[r.IntN(2)]
			write := func() {
				from := first + r.Int64N(days)
				switch files := y.rig.Live(manifest.Samples); {
				case r.IntN(8) == 0:
					y.rig.AddTombstone(from*series.DayMillis, (from+1)*series.DayMillis, compacttest.Selector(t, "i", fmt.Sprint(r.IntN(6)))...)
				case r.IntN(8) == 0 && len(files) > 0:
					quarantined[files[r.IntN(len(files))].ID] = true
				default:
					y.importAs(series.UnitSize(r.IntN(3)), 1+r.IntN(2), conflictingSeries(r, first, days), from-r.Int64N(days), from+1)
				}
			}
			compact := func(between func()) (jobs int) {
				s := y.catalog.Snapshot()
				state := plan.State{Files: s.All(), Mask: s.Mask, Now: y.now.UnixMilli(), Levels: levels, Quarantined: quarantined, Duplicates: y.duplicates(s, quarantined)}
				planned := plan.Make(state)
				r.Shuffle(len(planned), func(i, k int) { planned[i], planned[k] = planned[k], planned[i] })
				for _, j := range planned {
					if slices.ContainsFunc(j.Compared, func(f *manifest.File) bool { return state.Quarantined[f.ID] }) && between == nil {
						t.Fatalf("%v reads a quarantined file", j)
					}
					if between != nil && r.IntN(4) == 0 {
						between()
					}
					want := y.rig.Visible()
					if _, err := y.merger.Run(t.Context(), s, j); err != nil && !y.lost(err) {
						t.Fatal(err)
					}
					if !reflect.DeepEqual(y.rig.Visible(), want) {
						t.Fatalf("%v changed the samples", j)
					}
				}
				return len(planned)
			}
			settle := func() {
				for plans := 0; compact(nil) > 0; plans++ {
					if plans == 100 {
						t.Fatal("jobs do not end")
					}
				}
			}
			for range 3 {
				for range 1 + r.IntN(3) {
					write()
				}
				compact(write)
			}
			settle()
			clear(quarantined)
			levels.MemoryBytes = 0 // The files of one timestamp may not have fitted.
			settle()
			var stored, visible int64
			for _, f := range y.rig.Live(manifest.Samples) {
				stored += f.Rows
			}
			for _, samples := range y.rig.Visible() {
				visible += int64(len(samples))
			}
			if stored > visible+visible/20 { // Probes can miss a few.
				t.Errorf("%d samples are stored in %d rows", visible, stored)
			}
		})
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

// checkAggregates compares the aggregates that a query would use instead of raw samples with those samples.
func (y *testNode) checkAggregates() {
	y.t.Helper()
	holders, values := map[string][]*manifest.File{}, map[string]map[int64]float64{}
	for _, f := range y.rig.Live(manifest.Samples) {
		for _, s := range y.rig.Samples(f) {
			name := s.Labels.String()
			if holders[name] = append(holders[name], f); values[name] == nil {
				values[name] = map[int64]float64{}
			}
			for i, t := range s.Samples.Times {
				values[name][t] = s.Samples.Values[i]
			}
		}
	}
	for a := range y.catalog.Snapshot().All() {
		if a.Kind.Resolution() == 0 || a.SamplesDropped {
			continue
		}
		for name, buckets := range y.rig.ReadBuckets(a) {
			if slices.ContainsFunc(holders[name], func(f *manifest.File) bool {
				return plan.Overlap(plan.UnitOfFile(a), plan.UnitOfFile(f)) && !a.MayReplace(f)
			}) {
				continue
			}
			for i, t := range buckets.LastTimes {
				if want, found := values[name][t]; found && buckets.Lasts[i] != want {
					y.t.Fatalf("%s of %s has %v at %d, but the sample is %v", a.Kind, name, buckets.Lasts[i], t, want)
				}
			}
		}
	}
}

// One node deduplicates while another one merges and downsamples the same snapshot, and days are written again with either of two
// values, in any partition. Aggregates that seem current always are, and those that cannot be made again stay.
func TestDeduplicationWithAggregatesModel(t *testing.T) {
	const days, hour = 4, 3_600_000
	for world := range worlds(10) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			y, setLimit := newLimitedNode(t)
			first := series.Day(y.now.UnixMilli()) - 20
			rules := []plan.Rule{{Tenant: "default", Resolution: 2 * hour, KeepSamples: true}}
			if world%2 == 1 {
				rules = append(rules, plan.Rule{Tenant: "default", Resolution: 6 * hour, KeepSamplesOf: []plan.Selector{compacttest.Selector(t, "i", "0")}})
			}
			setLimit(1<<40, func(o *Options) { o.Rules = rules })
			all := randomSeries(r, first*series.DayMillis+1, hour, days*24)
			y.importAs(series.UnitDay, 1, all, first, first+days)
			y.maintain(world % 2 * 5)
			before := y.aggregateRows()
			for range 12 {
				if r.IntN(2) == 0 {
					again := [][]compacttest.Series{all, negated(all)}[r.IntN(2)]
					y.importAs(series.UnitSize(r.IntN(2)), 1+r.IntN(2), again, first+r.Int64N(2), first+days)
				}
				y.now = y.now.Add(time.Duration(r.IntN(3)) * time.Hour)
				s := y.catalog.Snapshot()
				state := plan.State{Files: s.All(), Mask: s.Mask, Now: y.now.UnixMilli(), Levels: plan.DefaultLevels(), Rules: rules}
				jobs := plan.Make(state)
				state.Duplicates = y.duplicates(s, nil)
				jobs = append(jobs, plan.Make(state)...)
				r.Shuffle(len(jobs), func(i, k int) { jobs[i], jobs[k] = jobs[k], jobs[i] })
				for _, j := range jobs {
					if _, err := y.merger.Run(t.Context(), s, j); err != nil && !y.lost(err) {
						t.Fatal(err)
					}
					y.checkAggregates()
				}
			}
			if after := y.aggregateRows(); len(before) > 0 && !reflect.DeepEqual(before, after) {
				t.Errorf("the aggregates of dropped samples have changed: %d series, then %d", len(before), len(after))
			}
		})
	}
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

// A store at its limit loses nothing when a part of it is corrected, although another series has only aggregates.
func TestCorrectionsInAFullStore(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	first := series.Day(y.now.UnixMilli()) - 30
	all := randomSeries(rand.New(rand.NewPCG(1, 1)), first*series.DayMillis, 120_000, 30*720)
	y.importAs(series.UnitDay, 1, all, first, first+30)
	rules := func(o *Options) {
		o.Rules = []plan.Rule{{Tenant: "default", Resolution: 3_600_000, Matchers: compacttest.Selector(t, "i", "3")}}
	}
	setLimit(1<<40, rules)
	y.maintain(6)
	setLimit(y.usedBytes()*100/79, rules)
	y.importAs(series.UnitDay, 1, negated(all[:3]), first+20, first+25)
	y.maintain(6)
}

// No file can be rewritten for some time. Nothing expires for that, and the copies are removed once there is space.
func TestSizeLimitWithoutSpaceToDeduplicate(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	first := series.Day(y.now.UnixMilli()) - 21
	all := randomSeries(rand.New(rand.NewPCG(1, 1)), first*series.DayMillis, 120_000, 21*720)
	y.importAs(series.UnitWeek, 1, all, first, first+21)
	limit, free := y.usedBytes()*14/10, int64(0)
	setLimit(limit, func(o *Options) { o.DiskSpace = func() (int64, int64, error) { return free, limit, nil } })
	y.importAs(series.UnitWeek, 1, negated(all), first, first+21)
	for range 2 {
		if err := y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}); !errors.Is(err, syscall.ENOSPC) {
			t.Fatal(err)
		}
	}
	if err := y.MayBackfill(); !errors.Is(err, series.ErrBackfillPaused) {
		t.Errorf("backfills on a full disk: %v", err)
	}
	for _, free = range []int64{0, limit / 50} { // Compaction stops before live writes do.
		if err := y.MayIngest(); errors.Is(err, series.ErrNotReady) != (free == 0) {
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

// A small backfill that spans a month, and a later write inside it, are no reason to rewrite all of that month.
func TestSizeLimitKeepsUnitsSmallUnderABackfill(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	r, month := rand.New(rand.NewPCG(1, 1)), series.UnitOf(series.UnitMonth, series.Day(y.now.UnixMilli())-50)
	end := month.Day + int64(month.Days)
	y.importAs(series.UnitMonth, 1, sparseSeries(r, 1, month.Day, int64(month.Days)), month.Day, end)
	y.importAs(series.UnitDay, 1, append(randomSeries(r, month.First(), series.DayMillis/720, 720*month.Days), sparseSeries(r, 1, month.Day, 31)...), month.Day, end)
	limit := y.usedBytes() * 4 / 3
	setLimit(limit, nil)
	for range 3 {
		if y.maintain(1); y.usedBytes() > limit {
			t.Fatalf("%d of %d bytes are used", y.usedBytes(), limit)
		}
	}
}

// Another node downsamples the old values while they are replaced by those of another partition.
func TestDeduplicationConflictsWithLaterAggregates(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	setLimit(1<<40, nil)
	day := series.Day(y.now.UnixMilli()) - 3
	all := randomSeries(rand.New(rand.NewPCG(1, 1)), day*series.DayMillis, 60_000, 100)
	y.importAs(series.UnitDay, 1, all, day, day+1)
	y.importAs(series.UnitDay, 2, negated(all), day, day+1)
	s := y.catalog.Snapshot()
	state := plan.State{Files: s.All(), Now: y.now.Add(2 * time.Hour).UnixMilli(), Levels: plan.DefaultLevels()}
	state.Rules = []plan.Rule{{Tenant: "default", Resolution: 3_600_000, KeepSamples: true}}
	_, err := y.merger.Run(t.Context(), s, plan.Make(state)[0])
	y.must(err)
	state.Duplicates = y.duplicates(s, nil)
	j := plan.Make(state)[0]
	if _, err := y.merger.Run(t.Context(), s, j); j.Kind != plan.Deduplicate || !errors.Is(err, manifest.ErrConflict) {
		t.Errorf("%v: %v", j, err)
	}
}

// A job that cannot read all overlapping files must still see a value that was written between two equal ones.
func TestPartialDeduplicationKeepsTheOrderOfWrites(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	setLimit(1<<40, nil)
	day := series.Day(y.now.UnixMilli()) - 3
	all := randomSeries(rand.New(rand.NewPCG(1, 1)), day*series.DayMillis, 60_000, 100)
	for _, version := range [][]compacttest.Series{all, negated(all), all} {
		y.importAs(series.UnitDay, 1, version, day, day+1)
	}
	s, files, want := y.catalog.Snapshot(), y.rig.Live(manifest.Samples), y.rig.Visible()
	state := plan.State{Files: s.All(), Now: y.now.UnixMilli(), Levels: plan.DefaultLevels()}
	state.Levels.MemoryBytes, state.Duplicates = 1, map[string]plan.Duplicate{files[2].ID: {Time: files[2].MinT, With: []string{files[0].ID}}}
	for _, j := range plan.Make(state) {
		_, err := y.merger.Run(t.Context(), s, j)
		y.must(err)
	}
	if !reflect.DeepEqual(y.rig.Visible(), want) {
		t.Error("overwritten values are back")
	}
}
