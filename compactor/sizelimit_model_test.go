package compactor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"reflect"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

func oneOf[T any](r *rand.Rand, values ...T) T { return values[r.IntN(len(values))] }

// scrape returns count random samples for each of some series. Series named h have histograms.
func scrape(r *rand.Rand, names []string, from, step, count int64) (all []compacttest.Series) {
	for _, name := range names {
		var samples series.Samples
		for t := from; t < from+count*step; t += step {
			if name[0] == 'h' {
				samples.AppendHistogram(series.Histogram{T: t, FH: &histogram.FloatHistogram{Sum: r.NormFloat64()}})
			} else {
				samples.AppendFloat(t, r.NormFloat64(), 0)
			}
		}
		all = append(all, compacttest.Series{Labels: compacttest.ParseLabels(name), Samples: &samples})
	}
	return all
}

func (y *testNode) expiredBySize() bool {
	return slices.ContainsFunc(y.catalog.Snapshot().Tombstones("default"), plan.IsSizeTombstone)
}

// Labels are most of each flush. The flushes add up to more than the limit, but fit once they are merged. Nothing may
// expire unless series churn, and no file may grow much beyond a margin and one copy of the labels.
func TestSizeLimitWithLargeLabelsModel(t *testing.T) {
	const limit, margin, flushes, perFlush = 1 << 20, 1 << 20 / 20, 80, 8
	for world := range worlds(8) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			labelBytes := margin * (0.3 + 0.7*r.Float64())
			sampleBytes := 0.55 * limit / (1 + 7*labelBytes/margin) // At worst, the days of a week stay apart for one margin of samples.
			active := int(sampleBytes / flushes / perFlush / 8.5)
			churn := []int{0, 0, active / 8, active}[world%4]
			every, overwrites := oneOf(r, time.Minute, 20*time.Minute, time.Hour, 6*time.Hour), r.IntN(2) == 0
			t.Logf("labels of %.0f bytes, %d new series in a flush every %v, overwrites %v", labelBytes, churn, every, overwrites)
			y, setLimit := newLimitedNode(t)
			y.must(y.catalog.RaiseFormat(t.Context(), series.SplitIndexFormat))
			start := func() {
				setLimit(limit, func(o *Options) { o.Collect.Grace, o.LongestQuery = every-time.Second, time.Second })
			}
			start()
			names, want := make([]string, active), compacttest.Flat{}
			var flushed, written float64
			for flush := range flushes {
				for i := range names {
					if names[i] == "" || i < churn {
						value := make([]byte, int(labelBytes)/active/4) // It is stored as hex, in the index and in a column.
						_, _ = rand.NewChaCha8([32]byte{byte(flush), byte(i)}).Read(value)
						names[i] = fmt.Sprintf("m i=%x", value)
					}
				}
				from, step, count := y.now.UnixMilli(), every.Milliseconds()/perFlush, int64(perFlush)
				if y.now = y.now.Add(every); overwrites && flush%5 == 4 {
					from, count = from-2*step, count+2
				}
				all, before := scrape(r, names, from, step, count), y.usedBytes()
				y.importAs(series.UnitDay, 1, all, series.Day(from), series.Day(y.now.UnixMilli())+1)
				flushed += float64(y.usedBytes() - before)
				for _, s := range all {
					if want[s.Labels.String()] == nil {
						want[s.Labels.String()] = map[int64]string{}
					}
					for i, at := range s.Samples.Times {
						want[s.Labels.String()][at] = compacttest.Text(s.Samples, i)
					}
				}
				if r.IntN(20) == 0 {
					written += y.metric("herringbone_compactor_written_bytes_total")
					start()
				}
				y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true, Collect: true}))
				if churn == 0 && y.expiredBySize() {
					t.Fatalf("flush %d: samples expired", flush)
				}
				for _, f := range y.rig.Live(manifest.Samples) {
					if float64(f.Size) > limit/15+2*labelBytes {
						t.Fatalf("flush %d: a file has %d bytes", flush, f.Size)
					}
				}
				if used := y.usedBytes(); float64(used) > limit+3*labelBytes {
					t.Fatalf("flush %d: %d bytes are used", flush, used)
				}
			}
			written += y.metric("herringbone_compactor_written_bytes_total")
			t.Logf("flushed %.0f, written %.0f, live %d", flushed, written, totalSize(y.rig.Live(manifest.Samples)))
			if written > 4*flushed {
				t.Errorf("compaction wrote %.0f bytes for %.0f flushed ones", written, flushed)
			}
			if churn == 0 && !reflect.DeepEqual(y.rig.Visible(), want) {
				t.Error("the samples have changed")
			}
		})
	}
}

// downsamplingWorld is a history that is stored in a limited store, of which the rules replace most or nothing.
type downsamplingWorld struct {
	*testNode
	r       *rand.Rand
	names   []string
	limit   int64
	scope   series.Tenant
	rules   []plan.Rule
	disk    int64      // 0 for an object store.
	others  int64      // What other programs use of the disk.
	worker  *Compactor // In a cluster, it runs the jobs, and the test node only applies retention.
	cluster bool
	failing bool                 // All jobs fail.
	steady  bool                 // No node restarts.
	written int64                // Samples.
	grace   time.Duration        // 0 for the default.
	keep    []plan.RetentionRule // They are not guarded.
}

const (
	worldStep    = 120_000
	worldPerDay  = series.DayMillis / worldStep
	worldDayRows = 8 * worldPerDay
)

// newDownsamplingWorld returns a store whose limit holds 12 days of raw samples, after the working space.
func newDownsamplingWorld(t *testing.T, r *rand.Rand, metrics ...string) *downsamplingWorld {
	y, _ := newLimitedNode(t)
	y.now = y.now.Add(time.Duration(r.IntN(31*24)) * time.Hour)
	w := &downsamplingWorld{testNode: y, r: r, limit: 12 * worldDayRows * 9 * 5 / 4}
	for i := range 8 {
		w.names = append(w.names, fmt.Sprintf("%s i=%d", metrics[min(i, len(metrics)-1)], i))
	}
	if w.scope, w.cluster = oneOf(r, WholeStore, "default"), r.IntN(3) == 0; !w.cluster {
		w.disk = w.limit * 100 / 85
	}
	t.Logf("series %v, disk %d, cluster %v, limit for %s", w.names, w.disk, w.cluster, scopeName(w.scope))
	w.start()
	return w
}

func (w *downsamplingWorld) start() {
	node := func(owns bool) *Compactor {
		w.rebuild(func(o *Options) {
			o.SizeLimits, o.Rules, o.DutyUnderLoad = map[series.Tenant]int64{w.scope: w.limit}, w.rules, 1
			if o.Retention = w.keep; w.keep != nil {
				o.MaxExpireShare = 1
			}
			o.Owns, o.Collect.Grace = func(series.Tenant, string) bool { return owns }, cmp.Or(w.grace, o.Collect.Grace)
			if w.disk > 0 {
				o.DiskSpace = func() (int64, int64, error) { return w.disk - w.others - w.diskBytes(), w.disk, nil }
			}
		})
		if w.executor, w.plan = w.merger, plan.Make; w.failing {
			w.executor = &fakeJobs{fail: func(plan.Job) error { return syscall.ENOSPC }}
		}
		return w.Compactor
	}
	if w.worker = node(true); w.cluster {
		node(false)
	}
}

// diskBytes includes the outputs of running jobs.
func (w *downsamplingWorld) diskBytes() (bytes int64) {
	_ = filepath.WalkDir(filepath.Dir(w.path("file")), func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			if info, err := entry.Info(); err == nil {
				bytes += info.Size()
			}
		}
		return nil
	})
	return bytes
}

// step runs all maintenance. Nodes restart at random.
func (w *downsamplingWorld) step(d time.Duration) {
	w.t.Helper()
	if w.now = w.now.Add(d); w.r.IntN(10) == 0 && !w.steady {
		w.start()
	}
	w.must(w.RunOnce(w.t.Context(), OnceOptions{Expire: true, Collect: true}))
	if err := w.worker.Settle(w.t.Context()); !errors.Is(err, syscall.ENOSPC) { // Such jobs are retried.
		w.must(err)
	}
	if used := w.usedBytes(); w.disk > 0 && used > w.disk {
		w.t.Fatalf("%d bytes are stored on a disk of %d", used, w.disk)
	}
}

// backfill writes the days before today in order, a minute apart, and waits while backfills are paused.
func (w *downsamplingWorld) backfill(days int64, check func()) {
	w.t.Helper()
	today := series.Day(w.now.UnixMilli())
	for day, pauses := today-days, 0; day < today; check() {
		if w.MayBackfill() != nil {
			if w.step(31 * time.Minute); pauses == 200 {
				w.t.Fatal("backfills stay paused")
			}
			pauses++
			continue
		}
		w.importAs(series.UnitDay, 2, scrape(w.r, w.names, day*series.DayMillis, worldStep, worldPerDay), day, day+1)
		day, w.written = day+1, w.written+worldDayRows
		w.step(time.Minute)
	}
}

// stored counts the raw samples, and those that aggregates have replaced.
func (w *downsamplingWorld) stored() (n int64) {
	for f := range w.catalog.Snapshot().All() {
		if f.Kind == manifest.Samples {
			n += f.Rows
		} else if f.SamplesDropped {
			for _, b := range w.rig.ReadBuckets(f) {
				for _, count := range b.Counts {
					n += count
				}
			}
		}
	}
	return n
}

func dropRule(resolution time.Duration, match plan.Selector) plan.Rule {
	return plan.Rule{Tenant: "default", Matchers: match, Resolution: resolution.Milliseconds(), After: series.DayMillis}
}

// A full store gets a rule, or more than the limit is imported under one. The result fits, so nothing may expire.
func TestSizeLimitKeepsWhatFitsAfterDownsamplingModel(t *testing.T) {
	for world := range worlds(8) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			w := newDownsamplingWorld(t, r, oneOf(r, "m", "h", "kept"), "m")
			rules := []plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m"))}
			check := func() {
				t.Helper()
				if w.expiredBySize() {
					t.Fatal("samples expired")
				}
			}
			days := 16 + r.Int64N(5)
			if world%2 == 0 {
				days, rules[0].Resolution = 11, oneOf(r, time.Hour, 2*time.Hour).Milliseconds()
				w.backfill(days, check)
				w.step(2 * time.Hour)
			}
			if r.IntN(2) == 0 {
				rules = append(rules, plan.Rule{Tenant: "default", Resolution: series.DayMillis, After: series.DayMillis, KeepSamples: true})
			}
			w.rules = rules
			if w.start(); world%2 == 1 {
				w.backfill(days, check)
			}
			for range 24 {
				w.step(61 * time.Minute)
				check()
			}
			if used := w.usedBytes(); used > w.limit*4/5 || w.stored() != w.written {
				t.Errorf("%d of %d bytes hold %d of %d samples", used, w.limit, w.stored(), w.written)
			}
		})
	}
}

// The rule frees little or nothing, so the limit must expire data, and usage must return to it.
func TestSizeLimitHoldsWithFutileDownsamplingModel(t *testing.T) {
	for world := range worlds(6) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			w := newDownsamplingWorld(t, r, [][]string{{"h"}, {"kept"}, {"m", "kept"}, {"m"}, {"m", "h"}, {"m"}}[world%6]...)
			w.rules = []plan.Rule{dropRule([]time.Duration{time.Hour, time.Hour, time.Hour, 10 * time.Minute, time.Hour, 4 * time.Minute}[world%6], compacttest.Selector(t, "__name__", "m|h"))}
			if w.scope != WholeStore { // Only the store's limit keeps garbage from filling the disk.
				w.disk = 0
			}
			w.start()
			w.backfill(24, func() {})
			for range 36 {
				w.step(61 * time.Minute)
			}
			if used := w.usedBytes(); used > w.limit || used < w.limit/2 {
				t.Errorf("%d of %d bytes are used", used, w.limit)
			}
		})
	}
}

// A backfill sends one series after another, over weeks or a month, and exceeds the disk. It must finish, with any rule, and
// lose nothing if its aggregates fit. Live writes must then continue without filling the disk, which requires files small enough to rewrite.
func TestSizeLimitWithBackfillInSeriesOrderModel(t *testing.T) {
	for world := range worlds(4) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			w := newDownsamplingWorld(t, r, "m")
			w.limit *= 4
			w.disk, w.cluster, w.scope = w.limit*100/85, false, WholeStore
			if world%2 == 1 {
				w.rules = []plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m"))}
			}
			w.must(w.catalog.RaiseFormat(t.Context(), series.SplitIndexFormat))
			w.start()
			month, unit, dropped := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli())-70), oneOf(r, series.UnitWeek, series.UnitMonth), 1+r.IntN(4)
			if world%4 == 3 {
				dropped = 4
			}
			for i, pauses := 0, 0; i < 100; {
				if w.MayBackfill() != nil {
					if w.step(31 * time.Minute); pauses == 300 {
						t.Fatalf("backfills stay paused at series %d", i)
					}
					pauses++
					continue
				}
				name := fmt.Sprintf("%s i=%d", map[bool]string{true: "m", false: "kept"}[i%4 < dropped], i)
				w.importAs(unit, 1, scrape(r, []string{name}, month.First(), 480_000, 28*180), month.Day, month.Day+28)
				if i++; i%3 == 0 {
					w.step(20 * time.Minute)
				}
			}
			if dropped == 4 && len(w.rules) > 0 {
				for range 6 {
					w.step(61 * time.Minute)
				}
				if raw := w.rig.Live(manifest.Samples); len(raw) > 0 || w.expiredBySize() || w.stored() != 100*28*180 {
					t.Errorf("%d raw files and %d samples are left", len(raw), w.stored())
				}
			}
			for range 24 { // 4% of the limit per grace period.
				from := w.now.UnixMilli()
				w.now = w.now.Add(61 * time.Minute)
				w.importAs(series.UnitDay, 1, scrape(r, w.names, from, 2000, 1800), series.Day(from), series.Day(w.now.UnixMilli())+1)
				w.step(0)
			}
			if used := w.usedBytes(); used > w.limit*21/20 {
				t.Errorf("%d of %d bytes are used", used, w.limit)
			}
		})
	}
}

// An import that takes days keeps its unit from settling.
func TestImportAwaitsDownsamplingUntilItEnds(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.steady, w.rules = 0, true, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	month := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli())-70)
	w.importAs(series.UnitMonth, 1, scrape(r, w.names, month.First(), worldStep, 28*worldPerDay), month.Day, month.Day+28)
	for i := range int64(56) {
		if w.step(30 * time.Minute); w.expiredBySize() {
			t.Fatalf("samples expired after %d steps", i)
		}
		w.importAs(series.UnitMonth, 1, scrape(r, w.names[:1], month.First()+27*series.DayMillis+i+1, 1, 1), month.Day, month.Day+28)
	}
	for range 3 {
		w.step(2 * time.Hour)
	}
	if w.usedBytes() > w.limit || w.stored() != 28*worldDayRows+56 {
		t.Errorf("%d of %d bytes hold %d samples", w.usedBytes(), w.limit, w.stored())
	}
}

// Without a limit, old aggregates of other series do not let a new rule skip the settling time.
func TestNewRuleDoesNotDropSamplesWithoutAggregates(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m", "kept")
	w.limit, w.disk, w.rules = 0, 0, []plan.Rule{dropRule(time.Hour, compacttest.Selector(t, "__name__", "kept"))}
	w.rules[0].KeepSamples = true
	w.start()
	w.backfill(4, func() {})
	w.step(2 * time.Hour)
	w.step(2 * time.Hour)
	w.rules = append(w.rules, dropRule(time.Hour, compacttest.Selector(t, "__name__", "m")))
	w.start()
	if w.step(0); totalRows(w.rig.Live(manifest.Samples)) != w.written {
		t.Error("raw samples were dropped at once")
	}
}

func TestImportAwaitsDownsamplingAfterDowntime(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.disk, w.rules = 0, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	w.backfill(20, func() {})
	w.now = w.now.Add(3 * wholeDay)
	w.start()
	if w.step(0); w.expiredBySize() || w.stored() != w.written {
		t.Errorf("%d of %d samples are left", w.stored(), w.written)
	}
}

// Backlogs of days, weeks and months overlap in a month that is too large to merge. They must not stay one file each, the last
// value must win, and the month's aggregates must not be made again for each.
func TestLateDataInAnOversizedUnitModel(t *testing.T) {
	for world := range worlds(2) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			w := newDownsamplingWorld(t, r, "m")
			w.limit, w.disk, w.steady, w.cluster = 8<<20, 0, true, false
			w.rules = []plan.Rule{{Tenant: "default", Resolution: series.DayMillis, KeepSamples: true}}
			w.start()
			month := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli())-70)
			w.importAs(series.UnitMonth, 1, scrape(r, w.names, month.First(), worldStep, 28*worldPerDay), month.Day, month.Day+28)
			w.step(2 * time.Hour)
			want, first := w.rig.Visible(), w.rig.Live(manifest.Aggregates(series.DayMillis))
			for i := range 100 {
				days := oneOf[int64](r, 1, 3, 20)
				day := month.Day + r.Int64N(28-days)
				late := scrape(r, w.names[:1], day*series.DayMillis, series.DayMillis/2, 2*days)
				w.importAs(oneOf(r, series.UnitDay, series.UnitWeek, series.UnitMonth), 1, late, day, day+days)
				for k, at := range late[0].Samples.Times {
					want[late[0].Labels.String()][at] = compacttest.Text(late[0].Samples, k)
				}
				if w.step(oneOf(r, time.Minute, 20*time.Minute)); i < 3 {
					w.step(2 * time.Hour)
					if !reflect.DeepEqual(w.rig.Live(manifest.Aggregates(series.DayMillis)), first) {
						t.Fatal("the aggregates were made again")
					}
				}
			}
			w.step(wholeDay)
			if w.step(2 * time.Hour); reflect.DeepEqual(w.rig.Live(manifest.Aggregates(series.DayMillis)), first) {
				t.Error("the aggregates were never made again")
			}
			if files := len(w.rig.Live(manifest.Samples)); files > 50 || !reflect.DeepEqual(w.rig.Visible(), want) {
				t.Errorf("%d files are left, or the samples have changed", files)
			}
		})
	}
}

// One sparse flush spans the year of a long import.
func TestImportIsNotRewrittenAgainAndAgain(t *testing.T) {
	for _, limit := range []int64{1 << 30, 20 << 20} {
		r := rand.New(rand.NewPCG(1, 1))
		w := newDownsamplingWorld(t, r, "m")
		w.limit, w.disk, w.steady, w.cluster = limit, 0, true, false
		w.start()
		year := series.UnitOf(series.UnitYear, series.Day(w.now.UnixMilli())-400)
		w.importAs(series.UnitYear, 1, sparseSeries(r, 1, year.Day, 360), year.Day, year.Day+360)
		for day := year.Day; day < year.Day+180; day++ {
			w.importAs(series.UnitDay, 1, scrape(r, w.names[:2], day*series.DayMillis, worldStep, worldPerDay), day, day+1)
			w.step(time.Second)
		}
		if written, live := w.metric("herringbone_compactor_written_bytes_total"), totalSize(w.rig.Live(manifest.Samples)); written > 3*float64(live) {
			t.Errorf("limit %d: compaction wrote %.0f bytes for %d", limit, written, live)
		}
	}
}

// Samples that cannot be downsampled expire before they fill the disk.
func TestFailingDownsamplingDoesNotFillTheDisk(t *testing.T) {
	for _, scope := range []series.Tenant{WholeStore, "default"} {
		r := rand.New(rand.NewPCG(1, 1))
		w := newDownsamplingWorld(t, r, "m")
		w.disk, w.cluster, w.scope, w.failing, w.rules = w.limit*100/85, false, scope, true, []plan.Rule{dropRule(6*time.Hour, nil)}
		w.start()
		for i := range int64(20) { // They are not paused, like the samples of a replica.
			day := series.Day(w.now.UnixMilli()) - 30 + i
			w.importAs(series.UnitDay, 2, scrape(r, w.names, day*series.DayMillis, worldStep, worldPerDay), day, day+1)
			w.step(0)
			w.step(61 * time.Minute)
		}
		if w.MayBackfill() == nil {
			t.Errorf("backfills are not paused under a limit for %s", scopeName(scope))
		}
	}
}

// A mistaken rule can be undone for the settling time, which a restart does not begin again.
func TestNewRuleWaitsUnderASizeLimit(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.backfill(4, func() {})
	w.step(2 * time.Hour)
	w.step(2 * time.Hour)
	for _, resolution := range []time.Duration{6 * time.Hour, time.Hour} {
		w.rules = []plan.Rule{dropRule(resolution, nil)}
		for range 2 {
			w.start()
			if w.step(40 * time.Minute); len(w.catalog.Snapshot().Kinds("default")) != 1 {
				t.Fatalf("a rule for %v was applied too early", resolution)
			}
		}
	}
	if w.step(40 * time.Minute); len(w.rig.Live(manifest.Aggregates(time.Hour.Milliseconds()))) == 0 {
		t.Error("the rule was not applied")
	}
}

// A tenant gets more partitions as it grows. The first flush of an import must not keep the rest of its month raw.
func TestImportAcrossAChangeOfPartitionsIsDownsampled(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.steady, w.rules = 0, true, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	month := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli())-70)
	w.importAs(series.UnitMonth, 1, scrape(r, w.names, month.First(), worldStep, 30), month.Day, month.Day+1)
	for day := month.Day; day < month.Day+24; day++ {
		w.importAs(series.UnitDay, 2, scrape(r, w.names, day*series.DayMillis+30*worldStep, worldStep, worldPerDay-30), day, day+1)
		w.step(20 * time.Minute)
	}
	if w.expiredBySize() || w.stored() != 8*(30+24*(worldPerDay-30)) {
		t.Errorf("%d samples are left", w.stored())
	}
	if w.step(2 * time.Hour); len(w.rig.Live(manifest.Samples)) > 0 {
		t.Error("samples stay raw")
	}
}

// Only aggregates must expire in whole intervals.
func TestSizeLimitExpiresRawSamplesWithinAnInterval(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.rules = 0, []plan.Rule{dropRule(wholeDay, nil)}
	w.start()
	today := series.Day(w.now.UnixMilli()) + 1
	w.now = time.UnixMilli(today * series.DayMillis).Add(12 * time.Hour)
	w.importAs(series.UnitDay, 1, scrape(r, w.names, today*series.DayMillis+1, 2000, 20_000), today, today+1)
	if w.step(0); !w.expiredBySize() {
		t.Error("nothing expired")
	}
}

func TestAggregatesAreNotRepeatedWhenTheirUnitFallsApart(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.steady, w.rules = 0, true, []plan.Rule{{Tenant: "default", Resolution: series.DayMillis, KeepSamples: true}}
	w.start()
	month := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli())-70)
	w.importAs(series.UnitMonth, 1, scrape(r, w.names, month.First()+1, worldStep, worldPerDay), month.Day, month.Day+1)
	first := w.rig.Live(manifest.Samples)[0]
	w.importAs(series.UnitDay, 1, scrape(r, w.names, (month.Day+1)*series.DayMillis+1, worldStep, 3*worldPerDay), month.Day+1, month.Day+4)
	w.step(2 * time.Hour)
	w.rig.Edit(manifest.Edit{Token: "expire", Remove: []string{first.ID}})
	w.step(2 * time.Hour)
	if rows := totalRows(w.rig.Live(w.rules[0].Kind())); rows != 3*8 {
		t.Errorf("3 days of 8 series have %d aggregates", rows)
	}
}

// A limit lets compaction write one margin while garbage awaits deletion. An import must not expire while that holds it back.
func TestImportAwaitsDownsamplingWithALongGracePeriod(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.disk, w.steady, w.cluster, w.rules = 0, true, false, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.grace = 12 * time.Hour
	w.start()
	w.backfill(60, func() {})
	for range 30 {
		w.step(w.grace/2 + time.Minute)
	}
	if raw := w.rig.Live(manifest.Samples); w.expiredBySize() || w.stored() != w.written || len(raw) > 2 {
		t.Errorf("%d of %d samples are left, with %d raw files", w.stored(), w.written, len(raw))
	}
}

func TestRewritesOfOneTenantDoNotHoldBackAnother(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.disk, w.steady, w.cluster, w.scope, w.rules = 0, true, false, "default", []plan.Rule{dropRule(wholeDay, nil)}
	w.start()
	w.backfill(30, func() {})
	w.now = w.now.Add(2 * time.Hour)
	for _, scope := range []series.Tenant{"large", WholeStore} {
		w.addRewritten(scope, w.limit)
	}
	if w.step(0); len(w.rig.Live(w.rules[0].Kind())) < 5 {
		t.Errorf("%d files have been downsampled", len(w.rig.Live(w.rules[0].Kind())))
	}
}

func TestImportIsDownsampledWithoutFirstApplyingADelete(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.limit, w.disk, w.steady, w.cluster, w.rules = 2*w.limit, 0, true, false, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	w.step(0)
	today := series.Day(w.now.UnixMilli())
	w.importAs(series.UnitDay, 1, scrape(r, w.names, (today-90)*series.DayMillis, worldStep, 80*worldPerDay), today-90, today-10)
	w.rig.AddTombstone(0, w.now.UnixMilli(), compacttest.Selector(t, "i", "0")...)
	for range 12 {
		w.step(61 * time.Minute)
	}
	if raw := w.rig.Live(manifest.Samples); len(raw) > 0 || w.stored() != 7*80*worldPerDay {
		t.Errorf("%d samples are left, with %d raw files", w.stored(), len(raw))
	}
}

// Other programs have taken a part of the reserve. The import must not expire, and must pause only when it takes much of the rest.
func TestImportOfASmallTenantOnACrowdedDisk(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.disk, w.others, w.cluster, w.scope, w.rules = 100*w.limit, 92*w.limit, false, "default", []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	var paused bool
	w.backfill(70, func() {
		if w.MayBackfill() != nil && !paused && w.usedBytes() < 2*w.limit {
			t.Errorf("backfills pause at %d bytes", w.usedBytes())
		}
		paused = paused || w.MayBackfill() != nil
	})
	if !paused || w.expiredBySize() || w.stored() != w.written {
		t.Errorf("%d of %d samples are left, paused: %v", w.stored(), w.written, paused)
	}
}

// Half of each file is deleted, and would not be downsampled. The other half fits afterwards.
func TestDeletedSeriesDoNotCountAsKeptRaw(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "gone", "gone", "gone", "gone", "m")
	w.limit, w.disk, w.steady, w.rules = 2*w.limit, 0, true, []plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m"))}
	w.start()
	w.step(0)
	today := series.Day(w.now.UnixMilli())
	w.importAs(series.UnitDay, 1, scrape(r, w.names, (today-170)*series.DayMillis, worldStep, 160*worldPerDay), today-170, today-10)
	w.rig.AddTombstone(0, w.now.UnixMilli(), compacttest.Selector(t, "__name__", "gone")...)
	if w.step(0); w.expiredBySize() || w.metric("herringbone_compactor_size_limits_exceeded") != 1 {
		t.Fatal("samples expired, or the usage is not reported as too high")
	}
	for range 16 {
		w.step(61 * time.Minute)
	}
	if w.stored() != 4*160*worldPerDay || w.metric("herringbone_compactor_size_limits_exceeded") != 0 {
		t.Errorf("%d bytes hold %d samples", w.usedBytes(), w.stored())
	}
}

// Its limit is small, but a tenant that takes most of the disk must leave the whole reserve.
func TestStalledTenantLeavesTheReserve(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.cluster, w.scope, w.failing, w.rules = 8*w.limit, false, "default", true, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	w.step(0)
	today := series.Day(w.now.UnixMilli())
	for day := today - 300; w.usedBytes() < w.disk*94/100; day++ {
		w.importAs(series.UnitDay, 1, scrape(r, w.names, day*series.DayMillis, worldStep, worldPerDay), day, day+1)
	}
	if w.step(0); !w.expiredBySize() {
		t.Error("nothing expired")
	}
}

// Once the reserve applies, the store's limit would expire the data of all tenants for what a tenant keeps beyond it.
func TestSmallTenantLeavesTheReserveOnlyIfItApplies(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.disk, w.steady, w.cluster, w.scope, w.rules = 0, true, false, "default", []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	w.backfill(20, func() {})
	w.rebuild(func(o *Options) {
		o.SizeLimits, o.Rules = map[series.Tenant]int64{"default": w.limit, WholeStore: 50 * w.limit}, w.rules
		o.DiskSpace = func() (int64, int64, error) { return 5 * w.limit, 100 * w.limit, nil }
	})
	if w.must(w.Expire(t.Context(), w.now)); w.expiredBySize() {
		t.Error("samples expired in a store that is almost empty")
	}
	w.add(func(f *manifest.File) { f.Tenant, f.Size = "other", 30*w.limit })
	if w.must(w.Expire(t.Context(), w.now)); !w.expiredBySize() {
		t.Error("nothing expired")
	}
}

func TestCleanTombstonesReportsAFullDisk(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.backfill(1, func() {})
	w.rig.AddTombstone(0, w.now.UnixMilli(), compacttest.Selector(t, "i", "0")...)
	w.failing = true
	if w.start(); !errors.Is(w.CleanTombstones(t.Context()), syscall.ENOSPC) {
		t.Error("the error does not name the cause")
	}
}
