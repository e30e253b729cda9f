package compactor

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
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
	refused bool       // An import has failed for lack of room.
	admit   *retention.Admission
	cluster bool
	failing bool                 // All jobs fail.
	steady  bool                 // No node restarts.
	written int64                // Samples.
	cutoff  int64                // The latest size cutoff so far, or 0.
	grace   time.Duration        // 0 for the default.
	keep    []plan.RetentionRule // They are not guarded.

	tune     func(*Options)    // Changes the options further. It may be nil.
	afterRun func(error) error // Sees the result of each retention run, and returns what counts as a failure. It may be nil.
}

const (
	worldStep    = 120_000
	worldPerDay  = series.DayMillis / worldStep
	worldDayRows = 8 * worldPerDay
)

// newDownsamplingWorld returns a store whose limit holds 12 days of raw samples, after the working space.
func newDownsamplingWorld(t *testing.T, r *rand.Rand, metrics ...string) *downsamplingWorld {
	y, _ := newLimitedNode(t)
	y.drawConcurrency()
	y.now = y.now.Add(time.Duration(r.IntN(31*24)) * time.Hour)
	w := &downsamplingWorld{testNode: y, r: r, limit: 12 * worldDayRows * 9 * 5 / 4}
	for i := range 8 {
		w.names = append(w.names, fmt.Sprintf("%s i=%d", metrics[min(i, len(metrics)-1)], i))
	}
	if w.scope, w.cluster = oneOf(r, retention.WholeStore, "default"), r.IntN(3) == 0; !w.cluster {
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
			if w.tune != nil {
				w.tune(o)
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
	w.admit = retention.NewAdmission(w.opts.RetentionOptions())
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
	err := w.RunOnce(w.t.Context(), OnceOptions{Expire: true, Collect: true})
	if w.afterRun != nil {
		err = w.afterRun(err)
	}
	w.must(err)
	state, err := retentionStateOf(w.catalog.Snapshot())
	w.must(err)
	w.cutoff = max(w.cutoff, state.cutoffOf("default"))
	if err := w.worker.Settle(w.t.Context()); !errors.Is(err, syscall.ENOSPC) { // Such jobs are retried.
		w.must(err)
	}
	if used := w.usedBytes(); w.disk > 0 && used > w.disk {
		w.t.Fatalf("%d bytes are stored on a disk of %d", used, w.disk)
	}
}

func (w *downsamplingWorld) importsWait() bool {
	err := cmp.Or(w.retention.MayBackfill(), w.admit.MayImport(w.t.Context(), "default"))
	w.refused = w.refused || errors.Is(err, series.ErrInvalid)
	return err != nil
}

// backfill writes the days before today in order, a minute apart, and waits while backfills are paused.
func (w *downsamplingWorld) backfill(days int64, check func()) {
	w.t.Helper()
	today := series.Day(w.now.UnixMilli())
	for day, pauses := today-days, 0; day < today && !w.refused; check() {
		if w.importsWait() {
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

// wantStoredAfterCutoff checks that queries can see all accepted samples after the size cutoff, raw or in aggregates. It starts at a
// multiple of the resolution, because aggregates expire in whole intervals.
func (w *downsamplingWorld) wantStoredAfterCutoff(accepted []compacttest.Series, resolution time.Duration) {
	w.t.Helper()
	step := resolution.Milliseconds()
	after := (w.cutoff + step - 1) / step * step
	want, got := map[string]int64{}, map[string]int64{}
	count := func(counts map[string]int64, all []compacttest.Series, mask manifest.Mask) {
		for _, s := range all {
			name, hidden := s.Labels.String(), mask.Of(s.Labels)
			for _, t := range s.Samples.Times {
				if t > after && !hidden.Meets(t, t) {
					counts[name]++
				}
			}
		}
	}
	count(want, accepted, nil)
	s := w.catalog.Snapshot()
	for f := range s.All() {
		if f.Kind == manifest.Samples {
			count(got, w.rig.Samples(f), s.Mask(f))
		}
		if !f.SamplesDropped {
			continue
		}
		hidden := s.Mask(f).Of(compacttest.ParseLabels("m")) // A size limit hides the same times of all series.
		for name, b := range w.rig.ReadBuckets(f) {
			for i := range b.Len() {
				if first, last := b.Times(i); first > after && !hidden.Meets(first, last) {
					got[name] += b.Counts[i]
				}
			}
		}
	}
	if len(want) == 0 || !maps.Equal(got, want) {
		w.t.Errorf("after %v, the stored samples are\n%v\nand the accepted ones are\n%v", time.UnixMilli(after).UTC(), got, want)
	}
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
			if used := w.usedBytes(); used > w.limit*4/5 || w.stored() != w.written || w.refused {
				t.Errorf("%d of %d bytes hold %d of %d samples", used, w.limit, w.stored(), w.written)
			}
		})
	}
}

// The finer aggregates fit beside the coarse ones, but not beside the raw samples. Retention runs after every job.
func TestSizeLimitKeepsHistoryBesideAFinerResolution(t *testing.T) {
	finer := dropRule(30*time.Minute, nil)
	finer.KeepSamples = true
	for name, tt := range map[string]struct {
		rulesComeFirst bool
		concurrency    int
	}{
		"import under the rules":   {true, 1},
		"import with several jobs": {true, 4},
		"new rules":                {false, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newDownsamplingWorld(t, seed.Rand(t), "m")
			w.limit, w.disk = worldDayRows*9*4/3, 0 // One day of raw samples takes three quarters.
			w.tune = func(o *Options) { o.Concurrency = tt.concurrency }
			w.start()
			addRules := func() {
				w.rules = []plan.Rule{finer, dropRule(6*time.Hour, nil)}
				w.start()
			}
			if tt.rulesComeFirst {
				addRules()
			}
			day := series.Day(w.now.UnixMilli()) - 3
			w.importAs(series.UnitDay, 2, scrape(w.r, w.names, day*series.DayMillis, worldStep, worldPerDay), day, day+1)
			if !tt.rulesComeFirst {
				w.step(2 * time.Hour)
				addRules()
			}
			for range 36 {
				w.now = w.now.Add(61 * time.Minute)
				w.must(w.worker.settle(t.Context(), w.worker.now, false, 1))
				w.must(w.RunOnce(t.Context(), OnceOptions{Expire: true, Collect: true}))
				if w.expiredBySize() {
					t.Fatal("samples expired")
				}
			}
			var inFiner int64
			for _, f := range w.rig.Live(finer.Kind()) {
				for _, rows := range w.rig.ReadBuckets(f) {
					for _, count := range rows.Counts {
						inFiner += count
					}
				}
			}
			if raw := totalRows(w.rig.Live(manifest.Samples)); raw != 0 || w.stored() != worldDayRows || inFiner != worldDayRows {
				t.Errorf("of %d samples, %d are stored, %d are raw and %d are in the finer aggregates", worldDayRows, w.stored(), raw, inFiner)
			}
		})
	}
}

// The rule frees little or nothing, so the limit must expire data, and usage must return to it.
func TestSizeLimitHoldsWithFutileDownsamplingModel(t *testing.T) {
	tier.In(t, tier.Race)
	for world := range worlds(6) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			w := newDownsamplingWorld(t, r, [][]string{{"h"}, {"kept"}, {"m", "kept"}, {"m"}, {"m", "h"}, {"m"}}[world%6]...)
			w.rules = []plan.Rule{dropRule([]time.Duration{time.Hour, time.Hour, time.Hour, 10 * time.Minute, time.Hour, 4 * time.Minute}[world%6], compacttest.Selector(t, "__name__", "m|h"))}
			if w.scope != retention.WholeStore { // Only the store's limit keeps garbage from filling the disk.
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

// A backfill sends one series after another, over weeks or a month, and exceeds the disk. It must finish or be refused, with any rule.
// Live writes must then continue without filling the disk, which requires files small enough to rewrite.
func TestSizeLimitWithBackfillInSeriesOrderModel(t *testing.T) {
	tier.In(t, tier.Normal)
	for world := range worlds(4) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			backfillInSeriesOrder(t, seed.Rand(t), world, []series.Tenant{compacttest.Tenant})
		})
	}
}

// In this history, a month with expired rows is in large files, and the disk has room for one job per grace period.
// Merges of the live writes are always due, and must not take that room.
func TestExpiredRowsAreRemovedBeforeMergesFillTheDisk(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for name, liveTenants := range map[string][]series.Tenant{
		"same tenant": {compacttest.Tenant}, "other tenants": {"a", "b", "c", "d", "e", "f", "g", "h"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			backfillInSeriesOrder(t, rand.New(rand.NewPCG(7875722606979364491, 2502205471)), 1, liveTenants)
		})
	}
}

func backfillInSeriesOrder(t *testing.T, r *rand.Rand, world int, liveTenants []series.Tenant) {
	w := newDownsamplingWorld(t, r, "m")
	w.limit *= 4
	w.disk, w.cluster, w.scope = w.limit*100/85, false, retention.WholeStore
	if world%2 == 1 {
		w.rules = []plan.Rule{dropRule(6*time.Hour, compacttest.Selector(t, "__name__", "m"))}
	}
	w.start()
	month, unit, dropped := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli())-70), oneOf(r, series.UnitWeek, series.UnitMonth), 1+r.IntN(4)
	if world%4 == 3 {
		dropped = 4
	}
	var accepted []compacttest.Series
	for i, pauses := 0, 0; i < 100 && !w.refused; {
		if w.importsWait() {
			if w.step(31 * time.Minute); pauses == 300 {
				t.Fatalf("backfills stay paused at series %d", i)
			}
			pauses++
			continue
		}
		name := fmt.Sprintf("%s i=%d", map[bool]string{true: "m", false: "kept"}[i%4 < dropped], i)
		one := scrape(r, []string{name}, month.First(), 480_000, 28*180)
		accepted = append(accepted, one...)
		w.importAs(unit, 1, one, month.Day, month.Day+28)
		if i++; i%3 == 0 {
			w.step(20 * time.Minute)
		}
	}
	if len(accepted) < 50 { // These fit without any downsampling.
		t.Errorf("only %d series were accepted", len(accepted))
	}
	w.wantStoredAfterCutoff(accepted, 6*time.Hour)
	for range 24 { // 4% of the limit per grace period.
		from := w.now.UnixMilli()
		w.now = w.now.Add(61 * time.Minute)
		live := scrape(r, w.names, from, 2000, 1800)
		accepted = append(accepted, live...)
		for i, part := range slices.Collect(slices.Chunk(live, len(live)/len(liveTenants))) {
			w.rig.Tenant = liveTenants[i]
			w.importAs(series.UnitDay, 1, part, series.Day(from), series.Day(w.now.UnixMilli())+1)
		}
		w.step(0)
	}
	w.wantStoredAfterCutoff(accepted, 6*time.Hour)
	// The bound in the manual: the limit, one job, and the files that were replaced during the last grace period.
	if used := w.usedBytes(); used > w.limit*(100+10+4)/100 { // A unit of time is at most 10% of the limit.
		t.Errorf("%d of %d bytes are used", used, w.limit)
	}
}

// Samples that cannot be downsampled expire before they fill the disk, which step checks.
func TestFailingDownsamplingDoesNotFillTheDisk(t *testing.T) {
	tier.In(t, tier.Race)
	t.Parallel()
	for _, scope := range tier.First(1, []series.Tenant{retention.WholeStore, "default"}) {
		r := rand.New(rand.NewPCG(1, 1))
		w := newDownsamplingWorld(t, r, "m")
		w.disk, w.cluster, w.scope, w.failing, w.rules = w.limit*100/85, false, scope, true, []plan.Rule{dropRule(6*time.Hour, nil)}
		w.start()
		first := series.Day(w.now.UnixMilli()) - 30
		for day := first; day < first+20; day++ { // They are not paused, like the samples of a replica.
			w.importAs(series.UnitDay, 2, scrape(r, w.names, day*series.DayMillis, worldStep, worldPerDay), day, day+1)
			w.step(0)
			w.step(61 * time.Minute)
		}
		if w.cutoff == 0 || !w.importsWait() {
			t.Errorf("under a limit for %s, the cutoff is %d, and imports wait: %v", scopeName(scope), w.cutoff, w.importsWait())
		}
	}
}

// Its limit is small, but a tenant that takes most of the disk and cannot be downsampled must leave the whole reserve.
func TestStalledTenantLeavesTheReserve(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.cluster, w.scope, w.failing, w.rules = 8*w.limit, false, "default", true, []plan.Rule{dropRule(6*time.Hour, nil)}
	w.start()
	w.step(0)
	for day := series.Day(w.now.UnixMilli()) - 300; w.usedBytes() < w.disk*94/100; day++ {
		w.importAs(series.UnitDay, 1, scrape(r, w.names, day*series.DayMillis, worldStep, worldPerDay), day, day+1)
	}
	w.step(0)
	w.step(61 * time.Minute)
	if used := w.diskBytes(); used > w.limit {
		t.Errorf("the tenant uses %d bytes of the disk under a limit of %d", used, w.limit)
	}
}

// Only aggregates must expire in whole intervals.
func TestSizeLimitExpiresRawSamplesWithinAnInterval(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	w := newDownsamplingWorld(t, r, "m")
	w.disk, w.rules = 0, []plan.Rule{dropRule(plan.WholeDay, nil)}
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

func TestCleanTombstonesReportsAFullDisk(t *testing.T) {
	w := newDownsamplingWorld(t, rand.New(rand.NewPCG(1, 1)), "m")
	w.backfill(1, func() {})
	w.rig.AddTombstone(0, w.now.UnixMilli(), compacttest.Selector(t, "i", "0")...)
	w.failing = true
	if w.start(); !errors.Is(w.CleanTombstones(t.Context()), syscall.ENOSPC) {
		t.Error("the error does not name the cause")
	}
}
