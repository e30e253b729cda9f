package compactor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/merge"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage"
	"herringbone/storage/aggregate"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// threeResolutions keeps raw samples for 30 days, 5 minutes for 180, and then an hour.
func threeResolutions() []plan.Rule {
	return []plan.Rule{
		{Tenant: "default", Resolution: 300_000, After: 30 * series.DayMillis},
		{Tenant: "default", Resolution: hourMillis, After: 180 * series.DayMillis, DropFiner: true},
	}
}

// yearsWorld is a store with several sources of one series each, and what queries must return.
type yearsWorld struct {
	*downsamplingWorld
	store   *storage.Store
	begin   int64
	visible map[string]map[int64]float64 // By series.
	ignored map[string]map[int64]bool    // Samples that arrived inside an aggregate.
	backlog map[string][]series.TimeRange
	policy  map[string]detail
	guests  *guests
}

// detail is what the rules promise for one series, as ages in days.
type detail struct {
	raw  int64 // Until then it keeps its raw samples.
	fine int64 // Until then PromQL has at least 5-minute aggregates.
	// fineTable is the range of ages that its 5m table has. All hourly tables start at day 180.
	fineTable [2]int64
}

// These two series have rules of their own, and fewer samples.
const (
	exemptSeries  = "m i=3"
	delayedSeries = "m i=4"
)

// configure adds an exemption and longer delays to threeResolutions, and states what that means for each series.
func (w *yearsWorld) configure() {
	const forever = 10_000
	exempt, delayed := compacttest.Selector(w.t, "i", "3"), compacttest.Selector(w.t, "i", "4")
	exemptFrom, rawDays, fineDays := 30+w.r.Int64N(60), 70+w.r.Int64N(80), 250+w.r.Int64N(200)
	w.rules = append(threeResolutions(),
		plan.Rule{Tenant: "default", Matchers: exempt, Resolution: 300_000, After: exemptFrom * series.DayMillis, KeepSamples: true},
		plan.Rule{Tenant: "default", Matchers: delayed, Resolution: 300_000, After: rawDays * series.DayMillis},
		plan.Rule{Tenant: "default", Matchers: delayed, Resolution: hourMillis, After: fineDays * series.DayMillis})
	w.rules[1].KeepSamplesOf = []plan.Selector{exempt}
	if w.r.IntN(2) == 0 {
		w.rules[0].Matchers = compacttest.Selector(w.t, "i", "0|1|2")
	} else {
		exemptFrom = 30
	}
	w.policy = map[string]detail{
		exemptSeries:  {raw: forever, fine: forever, fineTable: [2]int64{exemptFrom, 180}},
		delayedSeries: {raw: rawDays, fine: fineDays, fineTable: [2]int64{rawDays, fineDays}},
	}
	for _, name := range w.names[:3] {
		w.policy[name] = detail{raw: 30, fine: 180, fineTable: [2]int64{30, 180}}
	}
	w.start()
}

// One source writes for three years. The others arrive as imports, in any order and in pieces that end within intervals. Their raw
// samples exceed the size limit, and the downsampled data fits. Other tenants start and stop writing: see years_guests_test.go.
func TestThreeYearsModel(t *testing.T) {
	tier.In(t, tier.Normal)
	t.Parallel()
	for world := range tier.Size(1, 1, 30) {
		t.Run(fmt.Sprint(world), func(t *testing.T) {
			t.Parallel()
			w := newYearsWorld(t)
			rulesFrom := 0
			if w.r.IntN(3) == 0 { // Long files form before there is a rule.
				w.limit, rulesFrom = 1<<30, 12+w.r.IntN(24)
			}
			for month := range 36 {
				if month == rulesFrom {
					w.configure()
				}
				w.liveForAMonth()
				w.guests.visit()
				if source := oneOf(w.r, w.names[1:]...); w.r.IntN(5) == 0 {
					w.importBacklog(source, w.r.IntN(len(w.backlog[source])+1))
				}
				w.disturb()
				if month%6 == 5 {
					w.jumpAndReturn()
					w.checkNothingDroppedEarly()
					w.checkQueries()
				}
			}
			for _, source := range w.names[1:] {
				w.importBacklog(source, len(w.backlog[source]))
			}
			w.checkQueries()
			for range 7 {
				w.step(longestStep)
			}
			w.checkQueries()
			w.checkNothingDroppedEarly()
			w.checkFiles()
			w.checkTables()
			w.guests.check()
		})
	}
}

func newYearsWorld(t *testing.T) *yearsWorld {
	r := seed.Rand(t)
	y, _ := newLimitedNode(t)
	y.now = y.now.Add(time.Duration(r.IntN(4*366*24)) * time.Hour)
	t.Logf("the history starts at %v", y.now)
	w := &yearsWorld{
		downsamplingWorld: &downsamplingWorld{testNode: y, r: r, names: []string{"m i=0", "m i=1", "m i=2", exemptSeries, delayedSeries}, limit: 1200 << 10, scope: "default"},
		store:             y.openStore(), begin: y.now.UnixMilli(),
		visible: map[string]map[int64]float64{}, ignored: map[string]map[int64]bool{}, backlog: map[string][]series.TimeRange{},
	}
	for _, name := range w.names {
		w.visible[name], w.ignored[name] = map[int64]float64{}, map[int64]bool{}
	}
	w.guests = newGuests(w.downsamplingWorld)
	w.start()
	w.step(0)
	return w
}

// liveForAMonth gives each source six hours of samples around a midnight, which often ends a week or the month.
func (w *yearsWorld) liveForAMonth() {
	month := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli()))
	next := time.UnixMilli(month.End()).Add(time.Duration(4+w.r.IntN(200)) * time.Hour).UTC()
	if w.r.IntN(6) == 0 { // The node was off, and waits for a day.
		w.step(next.Sub(w.now) - plan.WholeDay)
	}
	w.guests.runUntil(next)
	for _, name := range w.names {
		midnight := (month.Day + oneOf(w.r, 7, int64(month.Days), 1+w.r.Int64N(27))) * series.DayMillis
		from, to := midnight-3*hourMillis, midnight+3*hourMillis
		cut := from + (1+w.r.Int64N(2000))*10_000
		if name == w.names[0] {
			w.write(name, from, to)
		} else {
			w.backlog[name] = append(w.backlog[name], series.TimeRange{MinT: from, MaxT: cut - 1}, series.TimeRange{MinT: cut, MaxT: to})
		}
	}
	w.step(0)
	w.step(2 * time.Hour)
}

// jumpAndReturn runs the node for less than a day with a clock that is over a day ahead or behind.
func (w *yearsWorld) jumpAndReturn() {
	w.step(0) // A wrong clock may drop samples while the limit needs space, as it can right after an import.
	jump := oneOf[time.Duration](w.r, 1, -1) * oneOf(w.r, 26*time.Hour, 2*plan.WholeDay, 6*plan.WholeDay, 100*plan.WholeDay, 3650*plan.WholeDay)
	w.t.Logf("at %v, the clock jumps by %v", w.now, jump)
	right := w.now
	w.now = w.now.Add(jump)
	if w.r.IntN(2) == 0 {
		w.start()
	}
	w.must(w.Settle(w.t.Context()))
	for _, d := range []time.Duration{0, time.Duration(w.r.IntN(24)) * time.Hour} {
		w.step(d)
		w.checkWritesOutlastTheJump(right)
	}
	w.step(-jump)
	w.guests.check()
}

// checkWritesOutlastTheJump checks the times by which writes are judged. right is the time of the last run before the jump.
func (w *yearsWorld) checkWritesOutlastTheJump(right time.Time) {
	w.t.Helper()
	w.admit.Refresh(w.t.Context())
	trusted, recorded := w.admit.TrustedTime(), w.admit.RecordedTime()
	if trusted.After(right) || right.Sub(recorded).Abs() > time.Hour {
		w.t.Fatalf("at %v, the trusted time is %v and the recorded one %v, but the clock jumped at %v", w.now, trusted, recorded, right)
	}
}

func (w *yearsWorld) importBacklog(name string, count int) {
	pieces := w.backlog[name]
	switch w.r.IntN(3) {
	case 0:
		slices.Reverse(pieces)
	case 1:
		w.r.Shuffle(len(pieces), func(i, k int) { pieces[i], pieces[k] = pieces[k], pieces[i] })
	}
	w.backlog[name] = pieces[count:]
	for i, piece := range pieces[:count] {
		for w.importsWait() {
			if w.refused {
				w.t.Fatal("the import was rejected")
			}
			w.step(31 * time.Minute)
		}
		w.write(name, piece.MinT, piece.MaxT)
		switch {
		case w.r.IntN(40) == 0: // The import pauses.
			w.crash()
			w.step(2 * time.Hour)
			w.step(2 * time.Hour)
		case i%4 == 0:
			w.step(time.Minute)
		}
	}
}

// write flushes a sample every 10 or 200 seconds. The values are integers, so that sums are exact.
func (w *yearsWorld) write(name string, minT, maxT int64) {
	ls, rows := compacttest.ParseLabels(name), w.replacedTimes(name, minT, maxT)
	var samples series.Samples
	step := int64(10_000)
	if name == exemptSeries || name == delayedSeries {
		step = 200_000
	}
	for at := minT; at <= maxT; at += step {
		value := float64(w.r.Int64N(1 << 42))
		samples.AppendFloat(at, value, 0)
		if slices.ContainsFunc(rows, func(row series.TimeRange) bool { return row.MinT <= at && at <= row.MaxT }) {
			w.ignored[name][at] = true
		} else {
			w.visible[name][at] = value
		}
	}
	unit := series.UnitDay
	if maxT < w.now.AddDate(-1, 0, -1).UnixMilli() {
		unit = oneOf(w.r, series.UnitDay, series.UnitDay, series.UnitWeek, series.UnitMonth, series.UnitYear)
	}
	w.importAs(unit, 1, []compacttest.Series{{Labels: ls, Samples: &samples}}, series.Day(minT), series.Day(maxT)+1)
}

// replacedTimes returns the first and last times of the aggregates that have replaced samples of a series.
func (w *yearsWorld) replacedTimes(name string, minT, maxT int64) (all []series.TimeRange) {
	s, ls := w.catalog.Snapshot(), compacttest.ParseLabels(name)
	for f := range s.All() {
		if !f.SamplesDropped || f.MaxT < minT || f.MinT > maxT {
			continue
		}
		rows := w.rig.ReadBuckets(f)[ls.String()]
		for i := 0; rows != nil && i < rows.Len(); i++ {
			if first, last := rows.Times(i); !s.Mask(f).Of(ls).Meets(first, last) {
				all = append(all, series.TimeRange{MinT: first, MaxT: last})
			}
		}
	}
	return all
}

// anyHour returns the start of an hour in which the live source has samples.
func (w *yearsWorld) anyHour() int64 {
	times := slices.Sorted(maps.Keys(w.visible[w.names[0]]))
	return oneOf(w.r, times...) / hourMillis * hourMillis
}

func (w *yearsWorld) deleteHour(start int64) {
	w.rig.AddTombstone(start+1, start+hourMillis, compacttest.Selector(w.t, "__name__", "m")...)
	for _, name := range w.names {
		for at := start + 5000; at <= start+hourMillis; at += 5000 {
			delete(w.visible[name], at)
			delete(w.ignored[name], at)
		}
	}
}

// disturb may delete an hour, write late samples around its start, and crash.
func (w *yearsWorld) disturb() {
	hour := w.anyHour()
	if w.r.IntN(4) == 0 {
		w.deleteHour(hour)
	}
	if w.r.IntN(3) == 0 {
		w.write(oneOf(w.r, w.names...), hour-oneOf[int64](w.r, 20_000, 25_000), hour+400_000)
	}
	if w.r.IntN(3) == 0 {
		w.crash()
	}
}

// interceptedCatalog replaces the commits of jobs.
type interceptedCatalog struct {
	manifest.Committer
	commit func(context.Context, manifest.Edit) (*manifest.Snapshot, error)
}

func (c interceptedCatalog) Commit(ctx context.Context, e manifest.Edit) (*manifest.Snapshot, error) {
	return c.commit(ctx, e)
}

// crash restarts the node just before or just after the commit of a job. A delete arrives while that job runs.
func (w *yearsWorld) crash() {
	commits, deleted := w.r.IntN(2) == 0, false
	commit := func(ctx context.Context, e manifest.Edit) (_ *manifest.Snapshot, err error) {
		if !deleted && len(e.Add) > 0 {
			w.deleteHour(e.Add[0].MinT / hourMillis * hourMillis)
			deleted = true
		}
		if commits {
			_, err = w.catalog.Commit(ctx, e)
		}
		return nil, errors.Join(err, errTest)
	}
	w.executor = merge.New(merge.Options{Bucket: w.bucket, Catalog: interceptedCatalog{w.catalog, commit}, Now: w.opts.Now})
	w.now = w.now.Add(2 * time.Hour)
	if err := w.RunOnce(w.t.Context(), OnceOptions{Compact: true, Jobs: 1}); !errors.Is(err, errTest) {
		w.must(err)
	}
	w.start()
}

// checkQueries compares every hour, and every 5 minutes of the last 179 days, with the samples that were written.
func (w *yearsWorld) checkQueries() {
	w.t.Helper()
	if w.cutoff != 0 {
		w.t.Fatalf("samples expired up to %v", time.UnixMilli(w.cutoff).UTC())
	}
	today := series.Day(w.now.UnixMilli())
	for resolution, firstDay := range map[int64]int64{hourMillis: series.Day(w.begin) - 32, 300_000: today - 179} {
		from, want := firstDay*series.DayMillis, map[string][]string{}
		for name, values := range w.visible {
			var samples series.Samples
			for _, at := range slices.Sorted(maps.Keys(values)) {
				if at > from {
					samples.AppendFloat(at, values[at], 0)
				}
			}
			var rows aggregate.Buckets
			aggregate.Append(&rows, &samples, resolution)
			for i := range rows.Len() {
				key := compacttest.ParseLabels(name).String()
				want[key] = append(want[key], fmt.Sprint(rows.Slice(i, i+1)))
			}
		}
		if diff := cmp.Diff(want, queried(w.t, w.store, from, (today+1)*series.DayMillis, resolution)); diff != "" {
			w.t.Fatalf("at %v, intervals of %d ms (-written +queried):\n%.3000s", w.now, resolution, diff)
		}
	}
}

// ageOf returns the days since a time.
func (w *yearsWorld) ageOf(t int64) int64 { return (w.now.UnixMilli() - t) / series.DayMillis }

// isPast reports whether a month has reached an age. It allows three days for the last steps.
func (w *yearsWorld) isPast(month plan.Unit, days int64) bool { return w.ageOf(month.End()) > days+3 }

func monthOf(t int64) plan.Unit { return series.UnitOf(series.UnitMonth, series.Day(t)) }

func (w *yearsWorld) rawFiles() []*manifest.File {
	return slices.DeleteFunc(w.rig.Live(manifest.Samples), func(f *manifest.File) bool { return f.Tenant != "default" })
}

// eachAggregate visits the rows of each series in each file of aggregates.
func (w *yearsWorld) eachAggregate(visit func(f *manifest.File, name string, rows *aggregate.Buckets)) {
	for f := range w.catalog.Snapshot().All() {
		if f.Kind == manifest.Samples {
			continue
		}
		all := w.rig.ReadBuckets(f)
		for _, name := range w.names {
			if rows := all[compacttest.ParseLabels(name).String()]; rows != nil {
				visit(f, name, rows)
			}
		}
	}
}

func (w *yearsWorld) checkNothingDroppedEarly() {
	w.eachAggregate(func(f *manifest.File, name string, rows *aggregate.Buckets) {
		allowed := w.policy[name].raw
		if f.Kind.Resolution() == hourMillis {
			allowed = w.policy[name].fine
		}
		if _, last := rows.Times(rows.Len() - 1); f.SamplesDropped && w.ageOf(last) < allowed {
			w.t.Fatalf("%s has replaced data of %s after %d days instead of %d", f.Name, name, w.ageOf(last), allowed)
		}
	})
}

// checkFiles checks that each series has no more detail in a month than its age allows, and that no garbage is left.
func (w *yearsWorld) checkFiles() {
	w.wantDistinctIntervals(false)
	type seriesMonth struct {
		name  string
		month plan.Unit
	}
	hourly := map[seriesMonth]bool{}
	w.eachAggregate(func(f *manifest.File, name string, _ *aggregate.Buckets) {
		if f.SamplesDropped && f.Kind.Resolution() == hourMillis {
			hourly[seriesMonth{name, monthOf(f.MinT)}] = true
		}
		if f.Days > 31 {
			w.t.Errorf("%s is longer than a month", f.Name)
		}
		if f.Kind.Resolution() < hourMillis && w.isPast(monthOf(f.MinT), w.policy[name].fineTable[1]) {
			w.t.Errorf("%s was not replaced for %s", f.Name, name)
		}
	})
	for _, f := range w.rawFiles() {
		for _, s := range w.rig.Samples(f) {
			name := "m i=" + s.Labels.Get("i")
			isOverdue := func(at int64) bool {
				month, days := monthOf(at), w.policy[name].raw
				// A series has one resolution per period. If a week of it became hourly first, later samples wait until the month does.
				if hourly[seriesMonth{name, month}] {
					days = w.policy[name].fine
				}
				return !w.ignored[name][at] && w.isPast(month, days)
			}
			if slices.ContainsFunc(s.Samples.Times, isOverdue) {
				w.t.Errorf("%s has raw samples of %v outside its aggregates", f.Name, s.Labels)
			}
		}
	}
	if files, _, err := w.catalog.Postdated(w.t.Context(), 1); err != nil || len(files) > 0 {
		w.t.Errorf("files that were removed during a clock jump are left: %v, error %v", files, err)
	}
}

type seriesTime struct {
	name string
	at   int64
}

// rawBesideHourlyRows returns the raw samples of hours in which a row has replaced other samples of their series, or of such
// months if they are not due yet. No stored row has them until they are replaced too, for which checkFiles has a deadline.
func (w *yearsWorld) rawBesideHourlyRows() map[seriesTime]bool {
	type seriesHour struct {
		name      string
		hour, day int64 // A sample at midnight is stored with the next day.
	}
	hourOf := func(name string, at int64) seriesHour { return seriesHour{name, (at - 1) / hourMillis, series.Day(at)} }
	replaced, found := map[seriesHour]bool{}, map[seriesTime]bool{}
	earlyMonths := map[seriesTime]bool{} // By their start. A week can be due before its month.
	w.eachAggregate(func(f *manifest.File, name string, rows *aggregate.Buckets) {
		if f.SamplesDropped && f.Kind.Resolution() == hourMillis {
			month := monthOf(f.MinT)
			earlyMonths[seriesTime{name, month.First()}] = !w.isPast(month, w.policy[name].fine)
			for i := range rows.Len() {
				first, last := rows.Times(i)
				replaced[hourOf(name, first)], replaced[hourOf(name, last)] = true, true
			}
		}
	})
	for _, f := range w.rawFiles() {
		for _, s := range w.rig.Samples(f) {
			name := "m i=" + s.Labels.Get("i")
			for _, at := range s.Samples.Times {
				waits := replaced[hourOf(name, at)] || earlyMonths[seriesTime{name, monthOf(at).First()}]
				if waits && !w.ignored[name][at] {
					found[seriesTime{name, at}] = true
				}
			}
		}
	}
	return found
}

// checkTables compares the downsampled tables, which have the rows of all files of their resolution, with the written samples.
func (w *yearsWorld) checkTables() {
	type total struct{ Count, Sum float64 }
	got, want := map[string]total{}, map[string]total{}
	add := func(table map[string]total, name string, resolution, at int64, more total) {
		month, ages := monthOf(at), w.policy[name].fineTable
		promised := w.isPast(month, 180)
		if resolution < hourMillis {
			promised = w.isPast(month, ages[0]) && w.ageOf(month.First()) < ages[1]
		}
		if promised {
			key := fmt.Sprintf("%s %s %s, interval %d", name, manifest.Aggregates(resolution), month, (at-1)/resolution)
			table[key] = total{table[key].Count + more.Count, table[key].Sum + more.Sum}
		}
	}
	waiting := w.rawBesideHourlyRows()
	for name, values := range w.visible {
		for at, value := range values {
			add(want, name, 300_000, at, total{1, value})
			if !waiting[seriesTime{name, at}] {
				add(want, name, hourMillis, at, total{1, value})
			}
		}
	}
	w.eachAggregate(func(f *manifest.File, name string, rows *aggregate.Buckets) {
		for i := range rows.Len() {
			add(got, name, f.Kind.Resolution(), rows.FirstTimes[i], total{float64(rows.Counts[i]), rows.Sums[i]})
		}
	})
	if len(want) == 0 || !maps.Equal(want, got) {
		w.t.Errorf("the downsampled tables differ (-written +stored):\n%.3000s", cmp.Diff(want, got))
	}
}
