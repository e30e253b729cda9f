package compactor

import (
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/fsys"
	"herringbone/internal/seed"
	"herringbone/storage"
	"herringbone/storage/aggregate"
	"herringbone/storage/fsck"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// queried returns what PromQL gets for whole intervals: by series, a summary of each interval and the times of histograms.
func queried(t *testing.T, store *storage.Store, minT, maxT, resolution int64) map[string][]string {
	t.Helper()
	set, err := store.SelectAggregates(t.Context(), "default", aggregate.Query{Query: series.Query{MinT: minT + 1, MaxT: maxT}, Resolution: resolution, Columns: aggregate.AllColumns})
	if err != nil {
		t.Fatal(err)
	}
	defer set.Close()
	all := map[string][]string{}
	for set.Next() {
		var samples series.Samples
		var rows, joined aggregate.Buckets
		if err := set.At().Read(&samples, &rows); err != nil {
			t.Fatal(err)
		}
		name, next := set.At().Labels().String(), 0
		addRows := func(before int64) {
			for ; next < rows.Len() && max(rows.LastTimes[next], rows.Stales[next]) < before; next++ {
				row := rows.Slice(next, next+1)
				aggregate.Coarsen(&joined, &row, resolution)
			}
		}
		for i, at := range samples.Times {
			if addRows(at); samples.HistogramAt(i) != nil {
				all[name] = append(all[name], fmt.Sprint(at))
			} else {
				aggregate.Append(&joined, &series.Samples{Times: samples.Times[i : i+1], Values: samples.Values[i : i+1]}, resolution)
			}
		}
		addRows(math.MaxInt64)
		for i := range joined.Len() {
			if joined.Counts[i] > 0 {
				all[name] = append(all[name], fmt.Sprint(joined.Slice(i, i+1)))
			}
		}
	}
	if err := set.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}

// lateSamples returns integers, whose sums are exact, and some staleness markers.
func lateSamples(r *rand.Rand, name string, from, to, step int64) compacttest.Series {
	var samples series.Samples
	for at := from; at < to; at += step {
		switch {
		case name[0] == 'h':
			samples.AppendHistogram(series.Histogram{T: at, FH: &histogram.FloatHistogram{Sum: 1}})
		case r.IntN(40) == 0:
			samples.AppendFloat(at, math.Float64frombits(value.StaleNaN), 0)
		default:
			samples.AppendFloat(at, float64(r.IntN(100)), 0)
		}
	}
	return compacttest.Series{Labels: compacttest.ParseLabels(name), Samples: &samples}
}

// Pieces of a history arrive in any order, with downsampling and merges between them. Maintenance must never change what a query
// returns, and every sample must end up raw or in exactly one aggregate that replaced it.
func TestLateSamplesModel(t *testing.T) {
	const hour, step, days = 3_600_000, 1_200_000, 12
	names := []string{"m i=0", "m i=1", "m i=2", "n i=3", "kept i=4", "h i=5"}
	for world := range worlds(8) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			r := seed.Rand(t)
			y, setLimit := newLimitedNode(t)
			y.drawConcurrency()
			rules := []plan.Rule{dropRule(2*time.Hour, compacttest.Selector(t, "__name__", "m|h"))}
			rules = append(rules, dropRule(oneOf(r, 2*time.Hour, 6*time.Hour), compacttest.Selector(t, "__name__", "n")))
			for _, resolution := range []int64{hour, 3 * hour, 12 * hour} {
				if r.IntN(2) == 0 {
					rules = append(rules, plan.Rule{Tenant: "default", Resolution: resolution, KeepSamples: true})
				}
			}
			limit, overlaps := oneOf[int64](r, 1<<20, 1<<30), world%2 == 1
			start := func() { setLimit(limit, func(o *Options) { o.Rules = rules }) }
			start()
			t.Logf("limit %d, rules %v", limit, rules)
			store := y.openStore()

			first := (series.Day(y.now.UnixMilli()) - oneOf[int64](r, 60, 400) - r.Int64N(30)) * series.DayMillis
			maintain := func(wait time.Duration) {
				t.Helper()
				ranges := [][3]int64{{first - series.DayMillis, first + days*series.DayMillis, 6 * hour}}
				for range 4 {
					from := first + r.Int64N(2*days)*12*hour
					ranges = append(ranges, [3]int64{from, from + (1+r.Int64N(4))*12*hour, 12 * hour})
				}
				var before []map[string][]string
				for _, q := range ranges {
					before = append(before, queried(t, store, q[0], q[1], q[2]))
				}
				if y.now = y.now.Add(wait); r.IntN(5) == 0 {
					start()
				}
				y.must(y.RunOnce(t.Context(), OnceOptions{Expire: true, Compact: true, Collect: true}))
				for i, q := range ranges {
					if after := queried(t, store, q[0], q[1], q[2]); !reflect.DeepEqual(before[i], after) {
						for _, name := range names {
							if name = compacttest.ParseLabels(name).String(); !slices.Equal(before[i][name], after[name]) {
								t.Fatalf("%s in %v was\n%v\nand is\n%v", name, q, before[i][name], after[name])
							}
						}
					}
				}
			}

			// Without overlaps, the pieces are longer than any interval, so none arrives between two parts of one.
			type piece struct {
				name     string
				from, to int64
			}
			var pieces []piece
			var written int64
			for _, name := range names {
				for from := first; from < first+days*series.DayMillis; {
					to := min(from+(19+r.Int64N(oneOf[int64](r, 50, 400)))*step, first+days*series.DayMillis)
					if pieces, from = append(pieces, piece{name, from, to}), to; overlaps {
						from -= r.Int64N(19) * step / 2 * min(first+days*series.DayMillis-to, 1)
					}
				}
			}
			if r.IntN(2) == 0 {
				r.Shuffle(len(pieces), func(i, k int) { pieces[i], pieces[k] = pieces[k], pieces[i] })
			} else if r.IntN(2) == 0 {
				slices.SortFunc(pieces, func(a, b piece) int { return int(a.from - b.from) })
			}
			partitions, repartitions := 1, world%8 >= 4
			for _, p := range pieces {
				if repartitions && r.IntN(8) == 0 {
					partitions = 3 - partitions
				}
				s := lateSamples(r, p.name, p.from, p.to, step)
				if p.name[0] == 'h' && r.IntN(2) == 0 { // The series changes its type.
					s.Samples = lateSamples(r, "m", p.from, p.to, step).Samples
				}
				y.importAs(oneOf(r, series.UnitDay, series.UnitDay, series.UnitWeek, series.UnitMonth), partitions, []compacttest.Series{s}, series.Day(p.from), series.Day(p.to)+1)
				for _, v := range s.Samples.Values {
					if p.name[0] == 'm' && !math.IsNaN(v) {
						written++
					}
				}
				if overlaps && r.IntN(15) == 0 {
					at := first + r.Int64N(days*series.DayMillis)/(12*hour)*12*hour
					y.rig.AddTombstone(at+1, at+12*hour, compacttest.Selector(t, "i", fmt.Sprint(r.IntN(5)))...)
				}
				if r.IntN(4) == 0 {
					maintain(oneOf(r, time.Minute, 61*time.Minute, 61*time.Minute, 25*time.Hour))
				}
			}
			for version := int64(-1); version != y.catalog.Snapshot().Version(); {
				version = y.catalog.Snapshot().Version()
				maintain(25 * time.Hour)
				maintain(24 * time.Hour) // Ends the wait after that jump.
			}
			y.must(fsck.Run(t.Context(), fsys.OS, y.bucket, y.catalog, t.TempDir(), fsck.Options{}, func(f fsck.Finding) {
				if strings.Contains(f.What, "overlap") {
					t.Error(f.What)
				}
			}))
			y.wantDistinctIntervals(repartitions)
			dropped := slices.ContainsFunc(y.rig.Live(rules[0].Kind()), func(f *manifest.File) bool { return f.SamplesDropped })
			if !dropped && !repartitions { // Periods with two partitionings stay raw.
				t.Error("no raw samples were dropped")
			}
			if stored := y.storedFloats("m"); !overlaps && stored != written {
				t.Errorf("%d of %d samples are stored", stored, written)
			}
		})
	}
}

// wantDistinctIntervals checks that no two files have an aggregate for the same series, interval and day. After a change of
// partitions, each partition makes its own aggregates of the samples that stay raw.
func (y *testNode) wantDistinctIntervals(repartitioned bool) {
	y.t.Helper()
	seen := map[string]bool{}
	for f := range y.catalog.Snapshot().All() {
		if f.Kind == manifest.Samples {
			continue
		}
		for name, rows := range y.rig.ReadBuckets(f) {
			for i, end := range rows.Ends {
				at, _ := rows.Times(i)
				key := fmt.Sprint(f.Kind, name, end, series.Day(at))
				if repartitioned && !f.SamplesDropped {
					key += f.Partition
				}
				if seen[key] {
					y.t.Errorf("two files have the interval %s", key)
				}
				seen[key] = true
			}
		}
	}
}

func (y *testNode) openStore() *storage.Store {
	o := storage.DefaultOptions()
	o.Dir, o.Node = y.t.TempDir(), "n"
	store, err := storage.Open(y.t.Context(), fsys.OS, y.bucket, y.catalog, o, nil, slog.New(slog.DiscardHandler))
	y.must(err)
	y.t.Cleanup(func() { y.must(store.Close()) })
	y.must(store.Replay(y.t.Context()))
	return store
}

func TestDownsamplingInStepsKeepsQueryResults(t *testing.T) {
	const hour, day = 3_600_000, series.DayMillis
	type flush struct {
		partitions      int
		from, step, end int64
	}
	for name, steps := range map[string][][]flush{
		"late samples for the first commit":      {{{1, 1, hour / 2, day}}, {{1, 2, hour / 2, day}}},
		"another partitioning between two parts": {{{2, 0, hour / 6, 2 * day}, {1, 2 * day, hour / 6, 3 * day}, {2, 3 * day, hour / 6, 7 * day}}},
	} {
		t.Run(name, func(t *testing.T) {
			y, setLimit := newLimitedNode(t)
			setLimit(1<<30, func(o *Options) {
				o.Rules = []plan.Rule{dropRule(30*time.Minute, nil), {Tenant: "default", Resolution: 6 * hour, KeepSamples: true}}
			})
			r, store := rand.New(rand.NewPCG(1, 1)), y.openStore()
			first := series.UnitOf(series.UnitMonth, series.Day(y.now.UnixMilli())-70).First()
			for _, flushes := range steps {
				for _, f := range flushes {
					s := lateSamples(r, "m i=0", first+f.from, first+f.end, f.step)
					y.importAs(series.UnitDay, f.partitions, []compacttest.Series{s}, series.Day(first), series.Day(first)+7)
				}
				before := queried(t, store, first-day, first+8*day, 6*hour)
				if y.maintain(30); !reflect.DeepEqual(before, queried(t, store, first-day, first+8*day, 6*hour)) {
					t.Fatal("the results have changed")
				}
			}
		})
	}
}

// The sample at midnight is downsampled first. Its aggregate must not hide the samples before it, which have arrived later.
func TestMidnightSampleDoesNotHideTheEveningBefore(t *testing.T) {
	const hour, day = 3_600_000, series.DayMillis
	y, setLimit := newLimitedNode(t)
	setLimit(1<<30, func(o *Options) { o.Rules, o.Levels.LateShare = []plan.Rule{dropRule(6*time.Hour, nil)}, 0 })
	r := rand.New(rand.NewPCG(1, 1))
	first := series.UnitOf(series.UnitMonth, series.Day(y.now.UnixMilli())-70).First()
	write := func(unit series.UnitSize, from, to int64) {
		y.importAs(unit, 1, scrape(r, []string{"m i=0"}, first+from, hour, (to-from)/hour), series.Day(first), series.Day(first)+9)
	}
	write(series.UnitMonth, 0, 6*day+20*hour)
	y.maintain(4)
	write(series.UnitDay, 7*day, 8*day)
	y.now = y.now.Add(2 * time.Hour)
	write(series.UnitDay, 6*day+20*hour, 7*day)
	y.maintain(4)
	if stored := (&downsamplingWorld{testNode: y}).stored(); stored != 8*24 {
		t.Errorf("%d samples are left", stored)
	}
}

// Queries must not use 6h aggregates for a day in their middle that they do not cover.
func TestCoarserAggregatesDoNotHideTheDaysBetween(t *testing.T) {
	const hour, day = 3_600_000, series.DayMillis
	for _, between := range []string{"histograms", "finer aggregates"} {
		y, setLimit := newLimitedNode(t)
		r, store := rand.New(rand.NewPCG(1, 1)), y.openStore()
		first := series.UnitOf(series.UnitMonth, series.Day(y.now.UnixMilli())-70).First()
		write := func(name string, resolution time.Duration, days ...int64) {
			setLimit(1<<17, func(o *Options) {
				o.Rules = []plan.Rule{dropRule(resolution, compacttest.Selector(t, "__name__", "m|k")), dropRule(time.Hour, compacttest.Selector(t, "__name__", "n")),
					{Tenant: "default", Resolution: 6 * hour, KeepSamples: true}}
			})
			for _, d := range days {
				s := lateSamples(r, name, first+d*day+1, first+(d+1)*day, hour/2)
				if name == "h" {
					s.Labels = compacttest.ParseLabels("m")
				}
				y.importAs(map[bool]series.UnitSize{true: series.UnitMonth, false: series.UnitDay}[name == "n"], 1, []compacttest.Series{s}, series.Day(first), series.Day(first)+28)
			}
			before := queried(t, store, first+8*day, first+9*day, 6*hour)
			if y.maintain(30); !reflect.DeepEqual(before, queried(t, store, first+8*day, first+9*day, 6*hour)) {
				t.Fatalf("%s: the results have changed after a write of %s", between, name)
			}
		}
		write("n", 2*time.Hour, 0)
		write("m", 2*time.Hour, 0, 16)
		if between == "histograms" {
			write("h", 2*time.Hour, 8)
		} else {
			write("m", time.Hour, 8)
		}
		write("k", 2*time.Hour, 3)
	}
}

// Late samples join the 3h aggregates of their series, unless the new rule promises more detail.
func TestLateSamplesAfterAChangeOfResolution(t *testing.T) {
	for resolution, wantRaw := range map[time.Duration]int64{time.Hour: 1000, 6 * time.Hour: 0} {
		y, setLimit := newLimitedNode(t)
		r, month := rand.New(rand.NewPCG(1, 1)), series.UnitOf(series.UnitMonth, series.Day(y.now.UnixMilli())-70)
		for i, rule := range []plan.Rule{dropRule(3*time.Hour, nil), dropRule(resolution, nil)} {
			setLimit(1<<30, func(o *Options) { o.Rules = []plan.Rule{rule} })
			y.importAs(series.UnitMonth, 1, scrape(r, []string{"m i=0"}, month.First()+int64(i)*1000*worldStep, worldStep, 1000), month.Day, month.Day+9)
			y.maintain(4)
		}
		if stored := (&downsamplingWorld{testNode: y}).stored(); stored != 2000 || totalRows(y.rig.Live(manifest.Samples)) != wantRaw {
			t.Errorf("%v: %d samples are stored, and %d files are raw", resolution, stored, len(y.rig.Live(manifest.Samples)))
		}
	}
}

func TestDeletedSeriesDoesNotKeepItsResolution(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	r, day := rand.New(rand.NewPCG(1, 1)), series.Day(y.now.UnixMilli())-10
	rules := []plan.Rule{dropRule(6*time.Hour, nil), dropRule(time.Hour, nil)}
	for i := range rules {
		setLimit(1<<30, func(o *Options) { o.Rules = rules[i : i+1] })
		y.rig.AddTombstone(0, math.MaxInt64, compacttest.Selector(t, "i", "0")...)
		y.importAs(series.UnitDay, 1, scrape(r, []string{"m i=0"}, day*series.DayMillis+1, worldStep, worldPerDay), day, day+1)
		y.maintain(4)
	}
	if files := y.rig.Live(rules[1].Kind()); len(files) != 1 || !files[0].SamplesDropped {
		t.Errorf("the new resolution has the files %v", files)
	}
}

func TestFinerAggregatesAreMadeBesideAnotherPartitioning(t *testing.T) {
	y, setLimit := newLimitedNode(t)
	rules := []plan.Rule{dropRule(6*time.Hour, nil), {Tenant: "default", Resolution: time.Hour.Milliseconds(), KeepSamples: true}}
	setLimit(1<<30, func(o *Options) { o.Rules = rules })
	r, day := rand.New(rand.NewPCG(1, 1)), series.Day(y.now.UnixMilli())-10
	for i, name := range []string{"a i=0", "m i=0"} {
		y.importAs(series.UnitDay, i+1, scrape(r, []string{name}, day*series.DayMillis+1, worldStep, worldPerDay), day, day+1)
		y.maintain(4)
	}
	if rows := totalRows(y.rig.Live(rules[1].Kind())); rows != 2*24 {
		t.Errorf("a day of two series has %d hourly aggregates", rows)
	}
}

func totalRows(files []*manifest.File) (rows int64) {
	for _, f := range files {
		rows += f.Rows
	}
	return rows
}

// storedFloats counts the raw values of a metric, and those that aggregates have replaced.
func (y *testNode) storedFloats(metric string) (n int64) {
	for f := range y.catalog.Snapshot().All() {
		switch {
		case f.Kind == manifest.Samples:
			for _, s := range y.rig.Samples(f) {
				if s.Labels.Get("__name__") == metric {
					n += int64(len(slices.DeleteFunc(s.Samples.Values, math.IsNaN)))
				}
			}
		case f.SamplesDropped:
			for name, rows := range y.rig.ReadBuckets(f) {
				for i := 0; i < rows.Len() && strings.HasPrefix(name, fmt.Sprintf("{__name__=%q", metric)); i++ {
					n += rows.Counts[i]
				}
			}
		}
	}
	return n
}
