package columnar

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

const nativeSpan = 20 * 60_000

// observer is an instrumented process. The metric's name decides what can happen to it.
type observer struct {
	*generator
	metric             string
	header             histogram.FloatHistogram
	positive, negative map[int32]float64
}

func (o *observer) restart() {
	o.header = histogram.FloatHistogram{Schema: 2, ZeroThreshold: 0.001}
	o.positive, o.negative = map[int32]float64{}, map[int32]float64{}
	switch {
	case o.metric == "custom":
		o.header = histogram.FloatHistogram{Schema: histogram.CustomBucketsSchema, CustomValues: []float64{-1, 1, 2, 3, 5, 8, 13, 21}}
	case o.metric == "odd" && o.IntN(3) == 0:
		o.header = histogram.FloatHistogram{Schema: histogram.CustomBucketsSchema, CustomValues: []float64{-1, 1, 2, 3, 5, 8, 13, 20 + o.Float64()}}
	case o.metric == "overlapping": // Some buckets lie within the zero bucket.
		o.header.ZeroThreshold = 0.5
	case o.metric != "plain":
		o.header.Schema, o.header.ZeroThreshold = o.Int32N(5)-1, []float64{0, 0.001, 0.001, 0.9}[o.IntN(4)]
	}
}

func (o *observer) observe() {
	o.header.Count++
	o.header.Sum += o.NormFloat64()
	switch kind := o.IntN(10); {
	case o.header.UsesCustomBuckets():
		o.positive[o.Int32N(9)]++
	case kind == 0:
		o.header.ZeroCount++
	case kind == 1 && o.metric != "plain" && o.metric != "overlapping":
		o.negative[o.Int32N(6)-2]++
	default:
		o.positive[int32(o.NormFloat64()*4)]++
	}
}

// moveObservation lowers a bucket but not the count.
func (o *observer) moveObservation() {
	if o.positive[0] > 0 {
		o.positive[0]--
		o.positive[1]++
	}
}

func (o *observer) halveResolution() {
	if o.metric == "plain" || o.header.Schema < 0 {
		return
	}
	o.header.Schema--
	for _, counts := range []map[int32]float64{o.positive, o.negative} {
		before := maps.Clone(counts)
		clear(counts)
		for index, n := range before {
			counts[(index-1)>>1+1] += n
		}
	}
}

func spansOf(counts map[int32]float64) (spans []histogram.Span, buckets []float64, deltas []int64) {
	next, previous := int32(0), 0.0
	for _, index := range slices.Sorted(maps.Keys(counts)) {
		if spans == nil || index > next || index == 3 { // Spans may also be adjacent.
			spans = append(spans, histogram.Span{Offset: index - next})
		}
		spans[len(spans)-1].Length++
		buckets, deltas = append(buckets, counts[index]), append(deltas, int64(counts[index]-previous))
		next, previous = index+1, counts[index]
	}
	return spans, buckets, deltas
}

func (o *observer) scrape(stale bool) series.Histogram {
	f := o.header
	f.CounterResetHint = histogram.CounterResetHint(o.IntN(3)) // Senders can be wrong.
	if o.metric == "gauge" || o.metric == "odd" && o.IntN(50) == 0 {
		f.CounterResetHint = histogram.GaugeType
	}
	if stale {
		f.Sum = absentValue
	}
	h := &histogram.Histogram{
		CounterResetHint: f.CounterResetHint, Schema: f.Schema, ZeroThreshold: f.ZeroThreshold, CustomValues: f.CustomValues,
		Count: uint64(f.Count), ZeroCount: uint64(f.ZeroCount), Sum: f.Sum,
	}
	f.PositiveSpans, f.PositiveBuckets, h.PositiveBuckets = spansOf(o.positive)
	f.NegativeSpans, f.NegativeBuckets, h.NegativeBuckets = spansOf(o.negative)
	h.PositiveSpans, h.NegativeSpans = f.PositiveSpans, f.NegativeSpans
	if o.IntN(8) == 0 {
		return series.Histogram{FH: &f}
	}
	return series.Histogram{H: h}
}

func (g *generator) observedSeries(m *seriestest.Memory, metric string, instance int) {
	o := &observer{generator: g, metric: metric}
	o.restart()
	b, interval := &series.Batch{}, []int64{15_000, 15_000, 60_000}[g.IntN(3)]
	start, end := 1+g.Int64N(nativeSpan/2)*g.Int64N(2), nativeSpan-g.Int64N(nativeSpan/3)
	isDelta := instance%4 == 3
	for t := start + interval; t < end; t += interval {
		event := g.IntN(80)
		switch {
		case event == 0 || isDelta:
			o.restart()
			start = t - interval
			if !isDelta { // A process can restart at any time between two scrapes.
				start += g.Int64N(interval)
			}
		case event == 1:
			o.moveObservation()
		case event == 2:
			o.halveResolution()
		case event == 3:
			t += g.Int64N(400_000)
		case event == 4: // Only the start timestamp shows this reset.
			start = t - 1
		case event == 5 && instance == 0: // The intervals overlap.
			start++
		}
		for range g.IntN(6) {
			o.observe()
		}
		switch {
		case event == 6:
			b.Samples = append(b.Samples, series.Sample{T: t, V: absentValue})
		case metric == "f_total" || metric == "mixed" && (instance == 1 || event == 7):
			b.Samples = append(b.Samples, series.Sample{T: t, Start: start, V: o.header.Count})
		default:
			h := o.scrape(event == 8)
			h.T, h.Start = t, start
			b.Histograms = append(b.Histograms, h)
		}
	}
	ls := labels.FromStrings("__name__", metric, "__unit__", "seconds", "a", fmt.Sprint(instance%2), "b", fmt.Sprint(instance))
	g.append(m, b, series.Entry{Key: series.AppendKey(nil, ls), Samples: int32(len(b.Samples)), Histograms: int32(len(b.Histograms))})
}

var nativeMetrics = []string{"plain", "overlapping", "scaled", "custom", "gauge", "odd", "mixed", "f_total"}

func (g *generator) usualNativeQuestion() question {
	metric := g.pick(nativeMetrics...)
	text := metric + g.pick("", "", `{a="1"}`)
	wrap := func(forms ...string) { text = strings.ReplaceAll(g.pick(forms...), "X", text) }
	if metric == "f_total" {
		wrap("rate(X[2m])", "increase(X[20s] offset 1m)", "irate(X[1m])", "resets(X[3m])", "increase(X[5m] @ 600)")
	} else {
		wrap("X", "X offset 1m", "rate(X[1m])", "rate(X[5m])", "increase(X[2m] offset -40s)", "increase(X[20s])")
		wrap("X", "sum(X)", "sum by (a) (X)", "(sum without (a) (X))", "sum(sum by (a) (X))")
		wrap("X", "X", "histogram_quantile(0.9, X)", "histogram_quantile(time() / 4000, X)", "histogram_fraction(-1, 2.5, X)", "histogram_count(X)",
			"histogram_avg(X)", "histogram_sum(X) + ignoring (__unit__) histogram_quantile(0.5, X)", "max_over_time(histogram_count(X)[3m:40s])")
	}
	q := question{text: text, start: time.UnixMilli(200_000 + g.Int64N(nativeSpan-200_000))}
	q.step = []time.Duration{0, 7 * time.Second, 30 * time.Second, 3 * time.Minute}[g.IntN(4)]
	q.end = q.start.Add(min(q.step*time.Duration(g.IntN(30)), 20*time.Minute))
	return q
}

func TestRandomHistogramsAndStartTimestamps(t *testing.T) {
	t.Parallel()
	g := &generator{Rand: seed.Rand(t)}
	asked, fellBack := 0, 0
	for round := range tier.Size(4, 24, 400) {
		m := &seriestest.Memory{}
		for _, metric := range nativeMetrics {
			for i := range 2 + g.IntN(4) {
				g.observedSeries(m, metric, i)
			}
		}
		j := newJudge(t, m, 10_000_000, round%3 == 2)
		j.options.UseStarts = round%2 == 1
		opts := engineOptions(10_000_000, j.options.LateNames)
		opts.UseStartTimestamps = j.options.UseStarts
		j.engine = prom.NewEngine(opts)
		for range 100 {
			q := g.usualNativeQuestion()
			clear(j.fallbacks)
			j.compare(q)
			asked++
			for why := range j.fallbacks {
				fellBack++
				isMixed := why == errMixedTypes.Error() && strings.Contains(q.text, "mixed")
				// Whether Prometheus warns about adding totals across a reset depends on the samples that it happens to skip.
				// With start timestamps, a window with one sample has a rate too, which keeps the hint of that sample.
				keepsHints := j.options.UseStarts || !strings.Contains(q.text, "[")
				mayWarn := why == errNativeAnnotation.Error() && addsTotals.MatchString(q.text) && keepsHints
				isRawCounter := why == errCumulativeResult.Error() && !strings.ContainsAny(q.text, "[_") && !strings.Contains(q.text, "gauge")
				expected := isMixed || mayWarn || isRawCounter
				if !expected && len(j.wanted(q).annotations()) == 0 {
					t.Errorf("%v falls back: %s", q, why)
				}
			}
			if t.Failed() {
				t.Fatalf("round %d", round)
			}
		}
	}
	t.Logf("%d of %d queries fell back", fellBack, asked)
}

// Each window has one sample. Only the sample before the window shows that one of the two series was reset.
func TestSumOfSingleSampleRatesWarnsAboutResets(t *testing.T) {
	t.Parallel()
	g, m := &generator{Rand: seed.Rand(t)}, &seriestest.Memory{}
	for instance, counts := range [][]float64{{1, 2, 3}, {3, 2, 1}} {
		b := &series.Batch{}
		for i, n := range counts {
			at := int64(i+1) * 15_000
			b.Histograms = append(b.Histograms, series.Histogram{T: at, Start: at - 5000, FH: &histogram.FloatHistogram{Count: n, ZeroCount: n}})
		}
		key := series.AppendKey(nil, labels.FromStrings("__name__", "h", "instance", fmt.Sprint(instance)))
		g.append(m, b, series.Entry{Key: key, Histograms: int32(len(counts))})
	}
	j := newJudge(t, m, 10_000_000, false)
	opts := engineOptions(10_000_000, false)
	j.options.UseStarts, opts.UseStartTimestamps = true, true
	j.engine = prom.NewEngine(opts)
	q := question{text: "histogram_count(sum(increase(h[15s])))", start: time.Unix(16, 0), end: time.Unix(46, 0), step: 15 * time.Second}
	if len(j.wanted(q).Warnings) == 0 {
		t.Fatal("Prometheus does not warn")
	}
	j.compare(q)
}

var addsTotals = regexp.MustCompile(`^histogram_(count|sum|avg)\(+sum`)

func manyObservers(t *testing.T) *judge {
	g, m := &generator{Rand: seed.Rand(t)}, &seriestest.Memory{}
	for i := range worthCores + 1 {
		g.observedSeries(m, "plain", i)
	}
	for i, le := range bounds {
		g.series(m, labels.FromStrings("__name__", "h_bucket", "le", le), i+1)
	}
	return newJudge(t, m, 10_000_000, false)
}

// The rows are long enough to end portions early, and several cores share them.
func TestLongRowsOfHistograms(t *testing.T) {
	t.Parallel()
	j := manyObservers(t)
	for _, text := range []string{"sum(rate(plain[1m]))", "histogram_fraction(0, 5, h_bucket)"} {
		j.compare(question{text: text, start: time.Unix(0, 0), end: time.UnixMilli(nativeSpan), step: 3 * time.Second})
	}
	if len(j.fallbacks) > 0 {
		t.Error(j.fallbacks)
	}
}

func TestOtherShapesOfHistogramsFallBack(t *testing.T) {
	t.Parallel()
	j := manyObservers(t)
	for _, text := range []string{
		"plain * 2", "-plain", "avg(plain)", "count(plain)", "irate(plain[2m])", "rate(plain[5m:1m])", "plain[5m:1m]", "plain @ 600", "timestamp(plain)",
		"histogram_count(plain) + plain", "histogram_quantile(scalar(plain), h_bucket)", `histogram_sum(label_join(plain, "c", "", "a"))`,
	} {
		clear(j.fallbacks)
		j.compare(question{text: text, start: time.Unix(600, 0), end: time.Unix(600, 0)})
		if j.fallbacks[errNativeShape.Error()] != 1 {
			t.Errorf("%s: %v", text, j.fallbacks)
		}
	}
}

func TestHistogramsAreWithinTheMemoryBudget(t *testing.T) {
	t.Parallel()
	g, m := &generator{Rand: seed.Rand(t)}, &seriestest.Memory{}
	b := &series.Batch{}
	for at := int64(0); at < 3600_000; at += 60_000 {
		h := &histogram.FloatHistogram{Count: float64(1000 * at), PositiveSpans: []histogram.Span{{Length: 1000}}, PositiveBuckets: slices.Repeat([]float64{float64(at)}, 1000)}
		b.Histograms = append(b.Histograms, series.Histogram{T: at, FH: h})
	}
	g.append(m, b, series.Entry{Key: series.AppendKey(nil, labels.FromStrings("__name__", "x")), Histograms: int32(len(b.Histograms))})
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	const bucketsOfRow = 221 * 1000 * 8
	for text, rows := range map[string]int64{"histogram_quantile(1, x)": 1, "histogram_quantile(1, sum(rate(x[5m])))": 2, "rate(x[5m])": 2} {
		r := memoryBudget.Open()
		if _, err := run(budget.WithReservation(t.Context(), r), t, m, text, 1); err != nil {
			t.Errorf("%s: %v", text, err)
		}
		if got := r.Peak() / bucketsOfRow; got != rows {
			t.Errorf("%s reserved %d bytes, want those of %d rows", text, r.Peak(), rows)
		}
		r.Close()
	}
}

// oneBucket adds an hour of a series whose only bucket grows, and is reset once.
func (g *generator) oneBucket(m *seriestest.Memory, instance string, interval int64, spans ...histogram.Span) {
	b := &series.Batch{}
	for at := int64(0); at < 3600_000; at += interval {
		n := float64(at % 3000_000)
		b.Histograms = append(b.Histograms, series.Histogram{T: at, FH: &histogram.FloatHistogram{Count: n, PositiveSpans: spans, PositiveBuckets: []float64{n}}})
	}
	key := series.AppendKey(nil, labels.FromStrings("__name__", "x", "instance", instance))
	g.append(m, b, series.Entry{Key: key, Histograms: int32(len(b.Histograms))})
}

// OTLP buckets that begin with several zeros have this layout.
func TestSumOfRatesWithAnEmptySpan(t *testing.T) {
	g, m := &generator{}, &seriestest.Memory{}
	g.oneBucket(m, "a", 60_000, histogram.Span{}, histogram.Span{Offset: 6, Length: 1})
	g.oneBucket(m, "b", 60_000, histogram.Span{Length: 1})
	j := newJudge(t, m, 1000, false)
	j.compare(question{text: "sum(rate(x[5m]))", start: time.Unix(600, 0), end: time.Unix(600, 0)})
	if len(j.fallbacks) > 0 {
		t.Error(j.fallbacks)
	}
}

func TestALongWindowOfHistogramsStaysEncoded(t *testing.T) {
	g, m := &generator{}, &seriestest.Memory{}
	g.oneBucket(m, "a", 4000, histogram.Span{Length: 1})
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	r := memoryBudget.Open()
	defer r.Close()
	if _, err := runSteps(budget.WithReservation(t.Context(), r), t, m, "increase(x[1h])", 1, 55*time.Minute); err != nil {
		t.Fatal(err)
	}
	if perSample := r.Peak() / 900; perSample >= int64(new(histogram.FloatHistogram).Size()) {
		t.Errorf("%d bytes per sample", perSample)
	}
}
