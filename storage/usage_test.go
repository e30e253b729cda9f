package storage

import (
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/budget"
	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/usage"
)

// use adds up what is told of days and metrics, by "day metric".
func use(t *testing.T, u *Usage, from, to int64, some ...usage.Figure) map[string]usage.Figures {
	t.Helper()
	found := map[string]usage.Figures{}
	err := u.Each(t.Context(), nil, from, to, func(d *usage.Day) error {
		d.Each(func(metric string, f *usage.Figures) {
			var of usage.Figures
			for _, figure := range some {
				of[figure] = f[figure]
			}
			if of != (usage.Figures{}) {
				found[fmt.Sprint(d.Day, " ", metric)] = of
			}
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return found
}

// Whatever is in memory, in files or replayed: each sample is counted once, and each series that was there on a day.
func TestUsageIsWhatARecountFinds(t *testing.T) {
	rng := seeded(t)
	const today = 100
	now := int64(today*series.DayMillis + series.DayMillis/2)
	r := newRig(t, func(o *Options) { o.Now = func() time.Time { return time.UnixMilli(now) } })
	samples, there := map[string]usage.Figures{}, map[string]bool{}
	count := func(to map[string]usage.Figures, day int64, metric string, f usage.Figures) {
		key := fmt.Sprint(day, " ", metric)
		sum := to[key]
		sum.Add(&f, 1)
		to[key] = sum
	}
	at := now - 2*series.DayMillis
	for range 300 {
		if !r.rearrange(rng.IntN(20)) {
			at += rng.Int64N(series.DayMillis / 75)
			metric, job := fmt.Sprint("m", rng.IntN(4)), fmt.Sprint(rng.IntN(9))
			b := floats(metric, at, at+1)
			b.Entries[0].Key = series.AppendKeyLabel(b.Entries[0].Key, "job", job)
			r.append(b)
			r.append(floats(series.RuleResultMetric, at)) // It does not count.
			for _, s := range b.Samples {
				count(samples, series.Day(s.T), metric, usage.Figures{usage.Samples: 1})
				there[fmt.Sprint(series.Day(s.T), metric, job)] = true
			}
			at++
		}
		if rng.IntN(10) == 0 {
			if diff := cmp.Diff(samples, use(t, r.store.Usage(nil, nil), 0, today+1, usage.Samples)); diff != "" {
				t.Fatalf("samples (-sent +told):\n%s", diff)
			}
			checkTotals(t, r.store.Usage(nil, nil), today-3, today+1)
		}
	}
	want := map[string]usage.Figures{}
	for day := range int64(today + 2) {
		for m := range 4 {
			for job := range 9 {
				if metric := fmt.Sprint("m", m); there[fmt.Sprint(day, metric, job)] {
					f := usage.Figures{usage.ActiveSeries: 1, usage.CreatedSeries: 1}
					if there[fmt.Sprint(day-1, metric, job)] {
						f[usage.CreatedSeries] = 0
					}
					if day <= today {
						count(want, day, metric, f)
					}
				}
			}
		}
	}
	u := r.store.Usage(nil, nil)
	for range 2 { // The second time there is nothing new.
		if err := u.CountSeries(t.Context()); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, use(t, u, 0, today, usage.ActiveSeries, usage.CreatedSeries)); diff != "" {
			t.Fatalf("series (-sent +told):\n%s", diff)
		}
	}
	checkTotals(t, u, today-3, today+1)
}

// checkTotals checks that the totals of each single day equal those in a full report of all days.
func checkTotals(t *testing.T, u *Usage, from, to int64) {
	t.Helper()
	var want, got []usage.Day
	err := u.Each(t.Context(), nil, from, to, func(d *usage.Day) error {
		totals := *d
		totals.Metric, totals.Patterns = nil, nil
		want = append(want, totals)
		return nil
	})
	for day := from; day <= to && err == nil; day++ {
		err = u.EachSelected(t.Context(), catalog.UsageSelection{Detail: usage.Totals}, day, day, func(d *usage.Day) error {
			got = append(got, *d)
			return nil
		})
	}
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Fatalf("totals (-full report +single days):\n%s", diff)
	}
}

func TestUsageOfOtherDaysSkipsUnflushedSeries(t *testing.T) {
	const today = 100
	r := newRig(t, func(o *Options) { o.Now = func() time.Time { return time.UnixMilli(today * series.DayMillis) } })
	r.append(floats("m", today*series.DayMillis))
	for day, want := range map[int64]int{today - 1: 0, today: 1, today + 1: 0} {
		counted := 0
		for _, g := range r.store.countUnflushed(catalog.UsageSelection{}, day, day) {
			counted += len(g.days)
		}
		if counted != want {
			t.Errorf("day %d: counted the samples of %d days, want %d", day, counted, want)
		}
	}
}

// A metric takes the bytes of its own pages, and what was received is shared out by samples.
func TestUsageInBytes(t *testing.T) {
	now := time.UnixMilli(100*series.DayMillis + series.DayMillis/2)
	r := newRig(t, func(o *Options) { o.Now = func() time.Time { return now } })
	rng := seeded(t)
	constant, random := floats("constant"), floats("random")
	for i := range int64(20_000) {
		at := now.UnixMilli() + i
		constant.Samples = append(constant.Samples, series.Sample{T: at, V: 1})
		random.Samples = append(random.Samples, series.Sample{T: at, V: rng.Float64()})
	}
	constant.Entries[0].Samples, random.Entries[0].Samples = int32(len(constant.Samples)), int32(len(random.Samples))
	r.append(constant)
	r.append(random)
	var meter usage.Meter
	meter.RecordWrite(tenant, 1000, &series.Written{})
	u := r.store.Usage(&meter, nil)
	for _, flushed := range []bool{false, true} {
		if flushed {
			r.flush()
		}
		if err := u.CountSeries(t.Context()); err != nil {
			t.Fatal(err)
		}
		got := use(t, u, 100, 100, usage.DayBytes)
		files := r.store.StoredBytes(tenant)
		small, large := got["100 constant"][usage.DayBytes], got["100 random"][usage.DayBytes]
		if !flushed && small+large > 0 || flushed && (small <= 0 || large < 20_000*6 || large < 50*small || small+large > files || small+large < files*9/10) {
			t.Errorf("flushed: %t, %d and %d bytes of files of %d", flushed, small, large, files)
		}
	}
}

// A selection would reserve memory for each series in each file.
func TestCountingSeriesDoesNotHoldEachFile(t *testing.T) {
	const count, files = 2000, 8
	r := newRig(t, nil)
	for i := range int64(files) {
		b := &series.Batch{}
		for n := range count {
			b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "m", "n", fmt.Sprint(n))), Samples: 1})
			b.Samples = append(b.Samples, series.Sample{T: 1000 + i})
		}
		if _, err := r.store.Append(t.Context(), tenant, b); err != nil {
			t.Fatal(err)
		}
		r.flush()
	}
	memory, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	reservation := memory.Open()
	defer reservation.Close()
	day, m := usage.Day{Tenant: tenant}, labels.MustNewMatcher(labels.MatchEqual, "__name__", "m")
	if err := r.store.Usage(nil, nil).countMatching(budget.WithReservation(t.Context(), reservation), &day, m); err != nil {
		t.Fatal(err)
	}
	if got := day.All[usage.ActiveSeries]; got != count || day.All[usage.CreatedSeries] != count || reservation.Peak() > count*files*100 {
		t.Errorf("counted %d series with %d bytes", got, reservation.Peak())
	}
}

func TestUsageBatchesCountEachSeriesOnce(t *testing.T) {
	r := newRig(t, nil)
	metrics := []string{"a", "a.b", "a_b", "a|b", "b", "(", "ü"}
	for i, metric := range metrics {
		r.append(floats(metric, 1000))
		if i == len(metrics)/2 {
			r.flush()
		}
	}
	for estimate, want := range map[int64]int{0: 1, 10_001: 2, 30_000: 3, 100_000: len(metrics), 1e6: len(metrics)} {
		batches, err := r.store.usageBatches(t.Context(), tenant, estimate)
		if err != nil || len(batches) != want {
			t.Fatalf("%d series: %d batches, want %d: %v", estimate, len(batches), want, err)
		}
		day := usage.Day{Tenant: tenant}
		for _, m := range batches {
			if err := r.store.Usage(nil, nil).countMatching(t.Context(), &day, m); err != nil {
				t.Fatal(err)
			}
		}
		if got := day.All[usage.ActiveSeries]; got != int64(len(metrics)) || len(day.Metric) != len(metrics) {
			t.Errorf("%v selected %d series of %d metrics", batches, got, len(day.Metric))
		}
	}
}
