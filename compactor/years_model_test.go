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
}

// One source writes for three years. The others arrive as imports, in any order and in pieces that end within intervals. Their raw
// samples are about twice the size limit, and the downsampled data fits.
func TestThreeYearsModel(t *testing.T) {
	tier.In(t, tier.CI)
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
					w.rules = threeResolutions()
					w.start()
				}
				w.liveForAMonth()
				if source := w.names[1+w.r.IntN(2)]; w.r.IntN(10) == 0 {
					w.importBacklog(source, w.r.IntN(len(w.backlog[source])+1))
				}
				w.disturb()
				if month%6 == 5 {
					w.checkQueries()
				}
			}
			for _, source := range w.names[1:] {
				w.importBacklog(source, len(w.backlog[source]))
			}
			w.checkQueries()
			for range 6 {
				w.step(25 * time.Hour)
			}
			w.checkQueries()
			w.checkFiles()
		})
	}
}

func newYearsWorld(t *testing.T) *yearsWorld {
	r := seed.Rand(t)
	y, _ := newLimitedNode(t)
	y.now = y.now.Add(time.Duration(r.IntN(4*366*24)) * time.Hour)
	t.Logf("the history starts at %v", y.now)
	w := &yearsWorld{
		downsamplingWorld: &downsamplingWorld{testNode: y, r: r, names: []string{"m i=0", "m i=1", "m i=2"}, limit: 800 << 10, scope: "default"},
		store:             y.openStore(), begin: y.now.UnixMilli(),
		visible: map[string]map[int64]float64{}, ignored: map[string]map[int64]bool{}, backlog: map[string][]series.TimeRange{},
	}
	for _, name := range w.names {
		w.visible[name], w.ignored[name] = map[int64]float64{}, map[int64]bool{}
	}
	w.start()
	w.step(0)
	return w
}

// liveForAMonth gives each source six hours of samples around a midnight, which often ends a week or the month.
func (w *yearsWorld) liveForAMonth() {
	month := series.UnitOf(series.UnitMonth, series.Day(w.now.UnixMilli()))
	w.now = time.UnixMilli(month.End()).Add(time.Duration(4+w.r.IntN(200)) * time.Hour).UTC()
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

// write flushes a sample every 10 seconds. The values are integers, so that sums are exact.
func (w *yearsWorld) write(name string, minT, maxT int64) {
	ls, rows := compacttest.ParseLabels(name), w.replacedTimes(name, minT, maxT)
	var samples series.Samples
	for at := minT; at <= maxT; at += 10_000 {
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
	w.executor = merge.New(merge.Options{Bucket: w.bucket, Catalog: interceptedCatalog{w.catalog, commit}, Now: w.opts.Now, Format: w.catalog.Format})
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

// checkFiles checks that each month has the resolution for its age. It allows three days for the last steps.
func (w *yearsWorld) checkFiles() {
	w.wantDistinctIntervals(false)
	for f := range w.catalog.Snapshot().All() {
		age := (w.now.UnixMilli() - series.UnitOf(series.UnitMonth, f.Day).End()) / series.DayMillis
		switch {
		case f.Kind != manifest.Samples && f.Days > 31:
			w.t.Errorf("%s is longer than a month", f.Name)
		case f.SamplesDropped && f.MaxT > w.now.AddDate(0, 0, -30).UnixMilli():
			w.t.Errorf("%s has replaced recent samples", f.Name)
		case f.Kind == w.rules[0].Kind() && age > 183:
			w.t.Errorf("%s was not replaced", f.Name)
		case f.Kind == manifest.Samples && age > 33:
			for _, s := range w.rig.Samples(f) {
				ignored := w.ignored["m i="+s.Labels.Get("i")]
				if slices.ContainsFunc(s.Samples.Times, func(at int64) bool { return !ignored[at] }) {
					w.t.Errorf("%s has raw samples of %v outside its aggregates", f.Name, s.Labels)
				}
			}
		}
	}
}
