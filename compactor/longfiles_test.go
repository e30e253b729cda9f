package compactor

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/oklog/ulid/v2"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/compactor/retention"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

const testSparseRows = 1000

// Above 90% of a limit, samples expire without waiting for downsampling. Twelve footers make the small year of these tests 5% larger.
const maxPercentBeforeSplit = 85

var year2025 = series.UnitOf(series.UnitYear, series.Day(time.Date(2025, 1, 1, 0, 0, 0, 0, time.UTC).UnixMilli()))

// newDenseYear returns a store with one file for 2025, as earlier releases wrote it. 90% of its rows are in the first five months.
func newDenseYear(t *testing.T) (*testNode, *manifest.File) {
	t.Parallel()
	y, _ := newLimitedNode(t)
	r := seed.Rand(t)
	all := slices.Concat(scrape(r, []string{"noisy"}, year2025.First()+1, 240_000, 150*360), scrape(r, []string{"steady"}, year2025.First()+1, hourMillis, 365*24))
	y.rig.Add(year2025, plan.LevelOf(year2025), all)
	return y, y.rig.Live(manifest.Samples)[0]
}

func TestDenseYearIsSplitOnlyWhenNeeded(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*testNode, *Options)
		wantFiles int // Of raw samples.
	}{
		"an upgrade": {func(*testNode, *Options) {}, 1},
		"a rule that matches nothing": {func(y *testNode, o *Options) {
			o.Rules = []plan.Rule{dropRule(time.Hour, compacttest.Selector(y.t, "__name__", "other"))}
		}, 1},
		"a rule that keeps the samples": {func(_ *testNode, o *Options) {
			o.Rules = []plan.Rule{{Tenant: "default", Resolution: series.DayMillis, KeepSamples: true}}
		}, 12},
		"a rule that is due until November": {func(_ *testNode, o *Options) {
			o.Rules = []plan.Rule{{Tenant: "default", Resolution: series.DayMillis, After: 180 * series.DayMillis}}
		}, 1},
		"a cutoff in February": {func(_ *testNode, o *Options) { o.DefaultKeep = 470 * plan.WholeDay }, 11},
		"a delete": {func(y *testNode, _ *Options) {
			y.rig.AddTombstone(year2025.First(), year2025.First()+1, compacttest.Selector(y.t, "__name__", "noisy")...)
		}, 12},
		"a late sample": {func(y *testNode, _ *Options) {
			y.rig.Add(series.UnitOf(series.UnitDay, year2025.Day), plan.LevelFlushed, scrape(seed.Rand(y.t), []string{"noisy"}, year2025.First()+1, 1, 1))
		}, 12},
	} {
		t.Run(name, func(t *testing.T) {
			y, year := newDenseYear(t)
			y.restartWithRealJobs(func(o *Options) {
				o.Levels.SparseRows, o.Levels.LateAge, o.Levels.CleanAge, o.MaxExpireShare = testSparseRows, 0, 0, 1
				c.change(y, o)
			})
			y.maintain(4)
			wantWhole := name == "an upgrade" || name == "a rule that matches nothing"
			if files, whole := len(y.rig.Live(manifest.Samples)), y.catalog.Snapshot().Has(year); files != c.wantFiles || whole != wantWhole {
				t.Errorf("%d raw files, want %d; the year is whole: %v", files, c.wantFiles, whole)
			}
		})
	}
}

// The limit should expire about 20%. An even spread over the year would put the cutoff in March, and expire 45%.
func TestSizeLimitMeasuresADenseYear(t *testing.T) {
	for name, freePercent := range map[string]int64{"with room to split": 300, "with room only in the reserve": 110} {
		t.Run(name, func(t *testing.T) {
			y, year := newDenseYear(t)
			y.restartWithRealJobs(func(o *Options) {
				o.Levels.SparseRows, o.SizeLimits = testSparseRows, map[series.Tenant]int64{"default": year.Size}
				o.DiskSpace = func() (int64, int64, error) { return year.Size * freePercent / 100, 4 * year.Size, nil }
			})
			if err := y.Expire(t.Context(), y.now); !errors.Is(err, plan.ErrRefused) || y.Status().Pending[0].Bytes != year.Size {
				t.Fatalf("the change is %+v, error %v", y.Status().Pending, err)
			}
			y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Confirm: y.Status().Pending[0].ID}))
			y.must(y.Expire(t.Context(), y.now))
			if oldest := y.Status().History[0].Oldest; oldest.YearDay() != 1 {
				t.Errorf("before any rewrite, the history starts at %v", oldest)
			}
			y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}))
			if oldest := y.Status().History[0].Oldest; oldest.Month() != time.February || y.catalog.Snapshot().Has(year) {
				t.Errorf("the history starts at %v, in %d files", oldest, len(y.live()))
			}
		})
	}
}

func TestSparseImportLeavesDenseMonthsApart(t *testing.T) {
	for name, c := range map[string]struct {
		step      int64
		wantFiles int
	}{"dense": {hourMillis, 12}, "sparse": {series.DayMillis, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			y, _ := newLimitedNode(t)
			y.restartWithRealJobs(func(o *Options) {
				o.Levels.SparseRows, o.Levels.LateAge, o.Levels.Decade, o.Levels.Century = testSparseRows, 0, false, false
			})
			r := seed.Rand(t)
			y.importAs(series.UnitMonth, 1, scrape(r, []string{"m"}, year2025.First(), c.step, 365*series.DayMillis/c.step), year2025.Day, year2025.Day+365)
			y.importAs(series.UnitYear, 1, scrape(r, []string{"m"}, year2025.First(), 31*series.DayMillis, 12), year2025.Day, year2025.Day+365)
			y.maintain(4)
			if files := y.rig.Live(manifest.Samples); len(files) != c.wantFiles || totalRows(files) != 365*series.DayMillis/c.step {
				t.Errorf("%d files have %d rows", len(files), totalRows(files))
			}
		})
	}
}

func TestOptionalMergesLeaveTheDiskReserve(t *testing.T) {
	t.Parallel()
	const disk = 1 << 30
	y, _ := newLimitedNode(t)
	free := int64(disk/10 + 100)
	y.restartWithRealJobs(func(o *Options) { o.DiskSpace = func() (int64, int64, error) { return free, disk, nil } })
	days := scrape(seed.Rand(t), []string{"m"}, year2025.First(), hourMillis, 3*24)
	for range 2 {
		y.importAs(series.UnitDay, 1, days, year2025.Day, year2025.Day+3)
	}
	for _, want := range []int{3, 1} {
		y.maintain(3)
		if got := len(y.live()); got != want {
			t.Errorf("with %d free bytes: %d files, want %d", free, got, want)
		}
		free += 1 << 20
	}
}

// The merged week ends with the year, but its samples are three days old.
func TestMergeDoesNotPostponeARuleAtNewYear(t *testing.T) {
	t.Parallel()
	y, _ := newLimitedNode(t)
	y.now = time.UnixMilli(year2025.End()).Add(3 * time.Hour)
	y.restartWithRealJobs(func(o *Options) { o.Rules = []plan.Rule{dropRule(time.Hour, nil)} })
	first := year2025.Day + 360
	y.importAs(series.UnitDay, 1, scrape(seed.Rand(t), []string{"m"}, first*series.DayMillis, hourMillis, 48), first, first+2)
	y.maintain(4)
	if raw := totalRows(y.rig.Live(manifest.Samples)); raw > 0 {
		t.Errorf("%d samples are still raw", raw)
	}
}

func TestRuleShrinksADenseYearWithoutRoomToSplit(t *testing.T) {
	y, year := newDenseYear(t)
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.Rules = testSparseRows, []plan.Rule{dropRule(plan.WholeDay, nil)}
		o.DiskSpace = func() (int64, int64, error) { return year.Size / 2, 2 * year.Size, nil }
	})
	y.maintain(3)
	if jobs := y.Status().Recent; len(jobs) != 1 || jobs[0].Dropped != year.Rows {
		t.Errorf("the jobs were %+v", jobs)
	}
}

func TestSplitWaitsForGarbageCollection(t *testing.T) {
	y, year := newDenseYear(t)
	y.remove(*y.rig.Add(year2025, plan.LevelFlushed, y.rig.Samples(year)))
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.Rules = testSparseRows, []plan.Rule{dropRule(plan.WholeDay, nil)}
		o.DiskSpace = func() (int64, int64, error) { return 3*year.Size - y.usedBytes(), 3 * year.Size, nil }
	})
	y.maintain(5)
	if months := len(y.rig.Live(manifest.Aggregates(series.DayMillis))); months != 12 {
		t.Errorf("the aggregates are in %d files", months)
	}
}

func TestSizeCutoffWaitsForAQuarantinedYear(t *testing.T) {
	y, year := newDenseYear(t)
	y.must(y.catalog.Quarantine(t.Context(), year.ID, "test"))
	var log strings.Builder
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.MaxExpireShare, o.SizeLimits = testSparseRows, 1, map[series.Tenant]int64{"default": year.Size / 2}
		o.Log = slog.New(slog.NewTextHandler(&log, nil))
	})
	for range 3 {
		y.must(y.Expire(t.Context(), y.now))
	}
	if oldest := y.Status().History[0].Oldest; oldest.YearDay() != 1 || !strings.Contains(log.String(), year.Name) {
		t.Errorf("the history starts at %v, and the log has:\n%s", oldest, &log)
	}
}

// addBefore lists a copy of a file in an earlier unit. No job can read it.
func (y *testNode) addBefore(f manifest.File, tenant series.Tenant, unit plan.Unit, size int64) *manifest.File {
	f.ID, f.Seq, f.Tenant, f.Size, f.Tail = ulid.Make().String(), 0, tenant, size, 1
	f.Day, f.Days, f.Level, f.MinT, f.MaxT = unit.Day, unit.Days, plan.LevelOf(unit), unit.First(), unit.End()-1
	f.Name = series.ObjectName(tenant, f.Kind, f.Day, f.Days, f.Partition, f.Level, f.ID)
	return y.rig.Commit(f)
}

func TestStoreLimitDiscountsATenantThatWaitsForASplit(t *testing.T) {
	for storePercent, wantKept := range map[int64]bool{100: true, 45: false} {
		t.Run(fmt.Sprint(storePercent), func(t *testing.T) {
			y, year := newDenseYear(t)
			other := y.addBefore(*year, "other", series.UnitOf(series.UnitMonth, year2025.Day-200), year.Size/20)
			y.restartWithRealJobs(func(o *Options) {
				o.Levels.SparseRows, o.MaxExpireShare = testSparseRows, 1
				o.SizeLimits = map[series.Tenant]int64{"default": year.Size / 2, retention.WholeStore: year.Size * storePercent / 100}
			})
			y.must(y.Expire(t.Context(), y.now))
			if kept := y.catalog.Snapshot().Has(other); kept != wantKept {
				t.Errorf("the other tenant's month was kept: %v", kept)
			}
		})
	}
}

// The estimate for 90% of the limit is in the earlier year, and the one for 80% in the later year.
func TestSplitDoesNotKeepAnEarlierYear(t *testing.T) {
	y, year := newDenseYear(t)
	earlier := y.addBefore(*year, "default", series.UnitOf(series.UnitYear, year2025.Day-1), year.Size)
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.MaxExpireShare, o.SizeLimits = testSparseRows, 1, map[series.Tenant]int64{"default": year.Size * 100 / 85}
	})
	y.must(y.Expire(t.Context(), y.now))
	if oldest := y.Status().History[0].Oldest; y.catalog.Snapshot().Has(earlier) || oldest.UnixMilli() != year.MinT {
		t.Errorf("the history starts at %v", oldest)
	}
}

func TestNothingExpiresWhileASplitLacksRoom(t *testing.T) {
	y, year := newDenseYear(t)
	y.remove(*y.rig.Add(year2025, plan.LevelFlushed, y.rig.Samples(year)))
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.Rules = testSparseRows, []plan.Rule{dropRule(plan.WholeDay, nil)}
		o.MaxExpireShare, o.SizeLimits = 1, map[series.Tenant]int64{"default": year.Size * 100 / 87}
		o.DiskSpace = func() (int64, int64, error) { return 3*year.Size - y.usedBytes(), 3 * year.Size, nil }
	})
	for range 3 {
		y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}))
	}
	if stored := (&downsamplingWorld{testNode: y}).stored(); stored != year.Rows || len(y.rig.Live(manifest.Samples)) > 0 {
		t.Errorf("%d of %d samples are stored, with %d raw files", stored, year.Rows, len(y.rig.Live(manifest.Samples)))
	}
}

func TestImportBesideLongFilesStaysUnpartitioned(t *testing.T) {
	const march = 60 * series.DayMillis
	inYear := func(kind manifest.Kind, partition string, from, to int64) func(*manifest.File) {
		return func(f *manifest.File) {
			f.Kind, f.SamplesDropped, f.Partition = kind, kind != manifest.Samples, partition
			f.Day, f.Days, f.MinT, f.MaxT = year2025.Day, year2025.Days, year2025.First()+from, year2025.First()+to
		}
	}
	for name, files := range map[string][]func(*manifest.File){
		"a year of aggregates that starts later": {inYear(manifest.Aggregates(hourMillis), "", 4*march, 5*march)},
		"a sparse partitioned year around it":    {inYear(manifest.Samples, "", march, march), inYear(manifest.Samples, "__name__~8=0", 0, 4*march)},
	} {
		t.Run(name, func(t *testing.T) {
			m := newOldMonth(t)
			m.add(files...)
			var batch series.Batch
			for i := range 1001 {
				batch.Entries = append(batch.Entries, series.Entry{Key: series.AppendKeyLabel(nil, "__name__", fmt.Sprint("m", i)), Samples: 1})
				batch.Samples = append(batch.Samples, series.Sample{T: m.first + march})
			}
			_, err := m.store.Append(t.Context(), "default", &batch)
			m.must(err)
			m.must(m.store.Flush(t.Context()))
			if !slices.ContainsFunc(m.rig.Live(manifest.Samples), func(f *manifest.File) bool { return f.Series == 1001 && f.Partition == "" }) {
				t.Error("the import has partitions")
			}
		})
	}
}

func TestNothingExpiresWhileAPartlyDueYearWaitsForRoom(t *testing.T) {
	y, year := newDenseYear(t)
	y.remove(*y.rig.Add(year2025, plan.LevelFlushed, y.rig.Samples(year)))
	rule := dropRule(plan.WholeDay, nil)
	rule.After = y.now.Sub(time.Date(2025, time.July, 15, 0, 0, 0, 0, time.UTC)).Milliseconds()
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.Rules = testSparseRows, []plan.Rule{rule}
		o.MaxExpireShare, o.SizeLimits = 1, map[series.Tenant]int64{"default": year.Size * 100 / maxPercentBeforeSplit}
		o.DiskSpace = func() (int64, int64, error) { return 3*year.Size - y.usedBytes(), 3 * year.Size, nil }
	})
	for range 3 {
		y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true}))
	}
	if oldest := y.Status().History[0].Oldest; oldest.YearDay() != 1 {
		t.Errorf("the history starts at %v", oldest)
	}
}

// While every job fails, and whatever the disk reports, no estimate cuts into a raw year.
func TestFreeSpaceNeverMovesACutoffModel(t *testing.T) {
	t.Parallel()
	r := seed.Rand(t)
	for i := range tier.Size(3, 9, 60) {
		r := rand.New(rand.NewPCG(r.Uint64(), 0))
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			y, year := newDenseYear(t)
			var rules []plan.Rule
			usedPercent := 85 + r.Int64N(200)
			if dueDays := []int64{0, 100 + r.Int64N(200), 400}[i%3]; dueDays > 0 {
				rule := dropRule(plan.WholeDay, nil)
				rule.After = y.now.UnixMilli() - year2025.First() - dueDays*series.DayMillis
				rules, usedPercent = []plan.Rule{rule}, maxPercentBeforeSplit-r.Int64N(4)
			}
			if r.IntN(2) == 0 {
				y.remove(*y.rig.Add(year2025, plan.LevelFlushed, y.rig.Samples(year)))
			}
			var free int64
			limit := year.Size * 100 / usedPercent
			y.restartWithRealJobs(func(o *Options) {
				o.Levels.SparseRows, o.Rules = testSparseRows, rules
				o.MaxExpireShare, o.SizeLimits = 1, map[series.Tenant]int64{"default": limit}
				o.DiskSpace = func() (int64, int64, error) { return free, 4 * year.Size, nil }
			})
			y.executor = &fakeJobs{fail: func(plan.Job) error { return syscall.ENOSPC }}
			for range 6 {
				free = r.Int64N(2 * year.Size)
				y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Collect: true}))
				if err := y.Settle(t.Context()); err != nil && !errors.Is(err, syscall.ENOSPC) {
					t.Fatal(err)
				}
				if oldest := y.Status().History[0].Oldest; oldest.YearDay() != 1 {
					t.Fatalf("with %d free bytes beside a file of %d, the history starts at %v", free, year.Size, oldest)
				}
				y.now = y.now.Add(time.Duration(r.Int64N(int64(time.Hour))))
			}

			free, y.executor = 3*year.Size, y.merger
			for range 6 {
				y.now = y.now.Add(61 * time.Minute)
				y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true, Collect: true}))
			}
			if used := y.usedBytes(); used > limit || y.catalog.Snapshot().Has(year) {
				t.Errorf("with enough room, %d files use %d of %d bytes", len(y.live()), used, limit)
			}
			if stored := (&downsamplingWorld{testNode: y}).stored(); len(rules) > 0 && stored != year.Rows {
				t.Errorf("%d of %d samples are stored", stored, year.Rows)
			}
		})
	}
}

func TestSizeCutoffStopsAfterOneUnmeasuredMonthOfAggregates(t *testing.T) {
	y, year := newDenseYear(t)
	withLimit := func(limits map[series.Tenant]int64) {
		y.restartWithRealJobs(func(o *Options) {
			o.Levels.SparseRows, o.Rules, o.MaxExpireShare, o.SizeLimits = testSparseRows, []plan.Rule{dropRule(time.Hour, nil)}, 1, limits
			o.DiskSpace = func() (int64, int64, error) { return year.Size / 2, 2 * year.Size, nil } // So the year is not split.
		})
	}
	withLimit(nil)
	y.maintain(3)
	withLimit(map[series.Tenant]int64{"default": y.rig.Live(manifest.Aggregates(hourMillis))[0].Size / 2})
	for range 3 {
		y.must(y.Expire(t.Context(), y.now))
	}
	if oldest := y.Status().History[0].Oldest; oldest.YearDay() != 32 {
		t.Errorf("the history starts at %v", oldest)
	}
}

func TestSplitWithoutRoomWritesNothing(t *testing.T) {
	y, year := newDenseYear(t)
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.MaxExpireShare, o.SizeLimits = testSparseRows, 1, map[series.Tenant]int64{"default": year.Size}
		o.DiskSpace = func() (int64, int64, error) { return year.Size / 2, 2 * year.Size, nil }
	})
	err := y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true})
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), year.Name) || !y.catalog.Snapshot().Has(year) {
		t.Errorf("there are %d files, and the error is %v", len(y.live()), err)
	}
}

// The rule is not due for any sample of the sparse year, but that file keeps it from the dense January.
func TestNothingExpiresBeforeTheSplitOfALaterSparseYear(t *testing.T) {
	t.Parallel()
	y, _ := newLimitedNode(t)
	r, january := seed.Rand(t), series.UnitOf(series.UnitMonth, year2025.Day)
	y.rig.Add(year2025, plan.LevelOf(year2025), scrape(r, []string{"sparse"}, year2025.First()+280*series.DayMillis, series.DayMillis, 80))
	y.rig.Add(january, plan.LevelOf(january), scrape(r, []string{"dense"}, january.First()+1, 240_000, 30*360))
	rule := dropRule(plan.WholeDay, nil)
	rule.After = y.now.UnixMilli() - year2025.First() - 200*series.DayMillis
	limit := y.usedBytes() * 100 / 85
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.Rules = testSparseRows, []plan.Rule{rule}
		o.MaxExpireShare, o.SizeLimits = 1, map[series.Tenant]int64{"default": limit}
	})
	y.must(y.Expire(t.Context(), y.now))
	if oldest := y.Status().History[0].Oldest; oldest.UnixMilli() != january.First()+1 {
		t.Errorf("the history starts at %v", oldest)
	}
}

// A dense flush of a year is split anyway. That job must hold the cutoff like a split for the rule.
func TestNothingExpiresBeforeTheSplitOfAPartlyDueFlush(t *testing.T) {
	y, year := newDenseYear(t)
	flush := y.rig.Add(year2025, plan.LevelFlushed, y.rig.Samples(year))
	y.remove(*year)
	other := y.addBefore(*flush, "other", series.UnitOf(series.UnitMonth, year2025.Day-200), flush.Size/100)
	rule := dropRule(plan.WholeDay, nil)
	rule.After = y.now.UnixMilli() - year2025.First() - 200*series.DayMillis
	y.restartWithRealJobs(func(o *Options) {
		o.Levels.SparseRows, o.Rules = testSparseRows, []plan.Rule{rule}
		o.MaxExpireShare, o.SizeLimits = 1, map[series.Tenant]int64{retention.WholeStore: flush.Size * 100 / 85}
	})
	y.must(y.Expire(t.Context(), y.now))
	if !y.catalog.Snapshot().Has(other) {
		t.Error("the other tenant's month has expired")
	}
}
