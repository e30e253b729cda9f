package engine

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// writeMinutes writes one sample per minute, starting at time 0.
func writeMinutes(tb testing.TB, m *seriestest.Memory, minutes int, value func(minute int) float64, name string, pairs ...string) {
	samples := make([]series.Sample, minutes)
	for i := range samples {
		samples[i] = series.Sample{T: int64(i) * querytest.Minute, V: value(i)}
	}
	writeSeries(tb, m, samples, name, pairs...)
}

// writeBuckets writes classic histograms whose counts rise by 10 per bucket and minute.
func writeBuckets(tb testing.TB, m *seriestest.Memory, name string, pods, minutes int) {
	for pod := range pods {
		for i, le := range []string{"1", "2", "4", "8", "+Inf"} {
			writeMinutes(tb, m, minutes, func(minute int) float64 { return float64(10 * (i + 1) * minute) }, name, "pod", fmt.Sprint(pod), "le", le)
		}
	}
}

func TestNonMonotonicStepsAreCachedAndSplit(t *testing.T) {
	t.Parallel()
	for _, lateNames := range []bool{false, true} {
		w := newPodWorld(t, seed.Rand(t), lateNames, "peer")
		writeBuckets(t, w.memory, "b_bucket", 8, 120)
		overwrite := func(pod, le string, minute int64, v float64) {
			at := minute * querytest.Minute
			writeSeries(t, w.memory, []series.Sample{{T: at, V: v}}, "b_bucket", "pod", pod, "le", le)
			w.changes.write(at, at)
		}
		overwrite("0", "1", 8, 200)
		overwrite("1", "4", 8, 999)
		overwrite("1", "2", 64, 5000)
		const quantile = "histogram_quantile(0.9, b_bucket)"
		for _, expr := range []string{quantile, quantile + " + " + quantile} {
			r := hourOf(expr)
			if e := w.explain(r); e.Totals.Parts != 2 {
				t.Errorf("not split:\n%s", e.Text)
			}
			for range 6 { // Minute 8 leaves the range, and minute 64 enters it.
				r.expr, r.start, r.end = " "+r.expr, r.start.Add(r.step), r.end.Add(r.step)
				if e := w.explain(r); e.Totals.Results != "55 steps from cache, 1 evaluated" {
					t.Fatalf("not cached:\n%s", e.Text)
				}
				if diff, _ := w.difference(asked{expr: r.expr, start: r.start, end: r.end, step: r.step}); diff != "" {
					t.Errorf("%+v:\n%s", r, diff)
				}
			}
		}
		for _, minute := range []int64{126, 127, 128, 200} { // The count in the text overflows 64 steps after minute 64.
			if diff, _ := w.difference(asked{expr: quantile, start: time.Unix(600, 0), end: time.Unix(60*minute, 0), step: time.Minute}); diff != "" {
				t.Errorf("until minute %d:\n%s", minute, diff)
			}
		}
		r := hourOf(quantile)
		hasInfo := func() bool { return strings.Contains(w.run(t.Context(), r), "monotonicity") }
		if !hasInfo() {
			t.Error("the info is missing")
		}
		nested := hourOf("max_over_time(" + quantile + "[5m:1m])")
		if e := w.explain(nested); e.Totals.Refresh.Because != errNestedInfo.Error() {
			t.Errorf("in a subquery: %+v", e.Totals.Refresh)
		}
		overwrite("0", "1", 8, 80)
		overwrite("1", "4", 8, 240)
		if hasInfo() {
			t.Error("the info outlasts the samples that caused it")
		}
	}
}

func TestDateFunctionsWithoutArgumentAreCached(t *testing.T) {
	w := newPodWorld(t, seed.Rand(t), false)
	for name := range strings.FieldsSeq("minute hour day_of_week day_of_month day_of_year days_in_month month year") {
		r := hourOf("sum(g) + " + name + "()")
		w.explain(r)
		r.start, r.end = r.start.Add(r.step), r.end.Add(r.step)
		if e := w.explain(r); e.Totals.Results != "55 steps from cache, 1 evaluated" {
			t.Errorf("not cached:\n%s", e.Text)
		}
		years := asked{expr: "missing or " + name + "()", start: time.UnixMilli(-500), end: time.Unix(1e8, 0), step: 99991 * time.Minute}
		if diff, hasValues := w.difference(years); diff != "" || !hasValues {
			t.Errorf("%s:\n%s", name, diff)
		}
	}
}

func processCPU(tb testing.TB) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		tb.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// oddSource has the metrics plain and plain_bucket, and copies named odd and odd_bucket. Each series of odd has one NaN, and
// one series of odd_bucket has one sample that is too high.
func oddSource(tb testing.TB) *queryable.Queryable {
	const day = 1440
	m := &seriestest.Memory{}
	for _, name := range []string{"plain", "odd"} {
		for pod := range 20 {
			writeMinutes(tb, m, 14*day, func(minute int) float64 {
				if name == "odd" && minute == 8*day {
					return math.NaN()
				}
				return math.Abs(math.Sin(float64(pod + minute)))
			}, name, "pod", fmt.Sprint(pod))
		}
		writeBuckets(tb, m, name+"_bucket", 60, 2*day)
	}
	writeSeries(tb, m, []series.Sample{{T: 3 * querytest.Hour, V: 1e9}}, "odd_bucket", "pod", "0", "le", "1")
	return queryable.New(m, series.DefaultTenant, 0)
}

// BenchmarkOddities reports the CPU time of a query with an oddity, divided by the CPU time of the same query without it.
func BenchmarkOddities(b *testing.B) {
	const day = 24 * time.Hour
	const quantile, hours = "histogram_quantile(0.9, sum by (le) (rate(%s[5m])))", "sum(rate(plain_bucket[5m]))%s"
	source := oddSource(b)
	for _, c := range []struct {
		name, format, plain, odd string
		start, end, step         time.Duration
		refresh                  bool
	}{
		{"NaN/avg", "avg_over_time(%s[7d])", "plain", "odd", 7 * day, 14 * day, 10 * time.Minute, false},
		{"NaN/quantile", "quantile_over_time(0.9, %s[1d])", "plain", "odd", 7 * day, 14 * day, 10 * time.Minute, false},
		{"non-monotonic/refresh", quantile, "plain_bucket", "odd_bucket", 0, day, time.Minute, true},
		{"hour/first", hours, "", " and on () hour() >= 0", 0, day, time.Minute, false},
		{"hour/refresh", hours, "", " and on () hour() >= 0", 0, day, time.Minute, true},
	} {
		measure := func(b *testing.B, variant string) time.Duration {
			e, loads := aggregateEngine(false), 3
			e.Columnar = true
			if c.refresh {
				e.Results, loads = NewResults(unchanged{}, 64<<20, nil), 50
			}
			a := asked{expr: fmt.Sprintf(c.format, variant), start: time.Unix(0, 0).Add(c.start), end: time.Unix(0, 0).Add(c.end), step: c.step}
			load := func() {
				if m, err := a.query(b, b.Context(), e, source).Matrix(); err != nil || len(m) == 0 {
					b.Fatalf("%s: %d series, %v", a.expr, len(m), err)
				}
				a.start, a.end = a.start.Add(a.step), a.end.Add(a.step)
			}
			load()
			runtime.GC()
			before := processCPU(b)
			for range loads {
				load()
			}
			return processCPU(b) - before
		}
		b.Run(c.name, func(b *testing.B) {
			var plain, odd time.Duration
			for b.Loop() {
				plain += measure(b, c.plain)
				odd += measure(b, c.odd)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(odd)/float64(plain), "cpu-ratio")
		})
	}
}
