package simulate

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/compactor"
	"herringbone/compactor/plan"
	"herringbone/internal/floattest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql"
	"herringbone/storage/aggregate"
	"herringbone/storage/catalog"
	"herringbone/storage/catalog/catalogtest"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// asked is a node that is asked by PromQL what it was told, whatever became of the samples
// and of the rules for them.
type asked struct {
	*node
	t    *testing.T
	rng  *rand.Rand
	done []string // What happened, for people.

	dropped map[string]*series.Samples // By series: samples of which aggregates are left.

	api, truth *promQL
	compared   map[bool]int // Answers, by whether matching samples were dropped.
}

// promQL evaluates queries of one source after the other: to make an API takes a while.
type promQL struct {
	source
	api http.Handler
}

type source struct {
	series.Source
	aggregates
}

type aggregates = aggregate.Source

func newPromQL(t *testing.T, r prometheus.Registerer) *promQL {
	p, o := &promQL{}, promql.DefaultOptions()
	o.Source, o.Registerer = &p.source, r
	if r != nil {
		o.Aggregates = &p.source
	}
	api, err := promql.New(o)
	if err != nil {
		t.Fatal(err)
	}
	p.api = api.Handler()
	return p
}

var askedSeries = []labels.Labels{
	labels.FromStrings(labels.MetricName, "up", "job", "a"),
	labels.FromStrings(labels.MetricName, "up", "job", "b"),
	labels.FromStrings(labels.MetricName, "up", "job", "c"),
	labels.FromStrings(labels.MetricName, "up_total", "job", "a"),
	labels.FromStrings(labels.MetricName, "uptime_total", "job", "b"),
}

// Whatever is written, late too, and however rules of downsampling and retention change while
// files are flushed and merged: PromQL answers from aggregates what the samples say that are
// kept, and where samples were dropped, what they said. It calls a result
// approximate only where matching samples were dropped.
//
// SEED is the first history.
func TestPromQLByAggregates(t *testing.T) {
	first, counters := seed.For(t), prometheus.NewRegistry()
	api, truth, compared := newPromQL(t, counters), newPromQL(t, nil), map[bool]int{}
	histories := tier.Size[uint64](0, 2, 15)
	seeds := []uint64{
		1798176715201649137, // A day of five minutes is left within a month of hours.
		8758030027688394324, // A late staleness marker has the time of a dropped sample that has expired.
	}
	for i := range histories {
		seeds = append(seeds, first+i)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("SEED=%d", seed), func(t *testing.T) {
			w := &asked{t: t, rng: rand.New(rand.NewPCG(seed, 11)), dropped: map[string]*series.Samples{}, api: api, truth: truth, compared: compared}
			var err error
			w.node, err = openNode(t.Context(), catalogtest.Dir(t), newClock(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)), nil)
			if err != nil {
				t.Fatal(err)
			}
			defer func() {
				if err := w.close(); err != nil {
					t.Error(err)
				}
			}()
			api.source = source{w.store, w.store}
			w.change()
			for range 14 {
				w.step()
				if !w.holds() {
					t.Logf("history\n%s", strings.Join(w.done, "\n"))
					return
				}
			}
		})
	}
	answered := counted(t, counters, "herringbone_promql_selectors_total")
	t.Logf("SEED=%d: selectors answered by %v; %d answers compared, and %d where samples were dropped", first, answered, compared[false], compared[true])
	if histories >= 100 && (answered["exact"] < answered["samples"]/10 || compared[true] < compared[false]/40) {
		t.Error("the test shows little")
	}
}

func (w *asked) note(format string, args ...any) {
	w.done = append(w.done, w.clock.now().Format("01-02 15:04 ")+fmt.Sprintf(format, args...))
}

// change draws other rules.
func (w *asked) change() {
	w.t.Helper()
	o := &w.options
	selector := func() plan.Selector {
		switch w.rng.IntN(5) {
		case 0:
			return plan.Selector{labels.MustNewMatcher(labels.MatchEqual, "job", "a")}
		case 1:
			return plan.Selector{labels.MustNewMatcher(labels.MatchNotEqual, "job", "a")}
		case 2:
			return plan.Selector{labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, "up")}
		}
		return nil
	}
	o.Rules = nil
	for range 1 + w.rng.IntN(3) {
		o.Rules = append(o.Rules, plan.Rule{
			Tenant: series.DefaultTenant, Matchers: selector(), KeepSamples: w.rng.IntN(2) == 0,
			Resolution: []int64{bucketMillis, bucketMillis, hourMillis}[w.rng.IntN(3)], After: w.rng.Int64N(12) * series.DayMillis,
		})
	}
	keep := func() time.Duration { return time.Duration([]int{0, 0, 12, 25, 40}[w.rng.IntN(5)]) * 24 * time.Hour }
	o.MaxExpireShare, o.DefaultKeep, o.Retention = 1, keep(), nil
	if s := selector(); s != nil {
		o.Retention = []plan.RetentionRule{{Matchers: s, Keep: keep()}}
	}
	o.Levels.Month = w.rng.IntN(4) > 0
	w.must(w.compactor.Tune(*o))
	texts := []string{fmt.Sprintf("kept %v, %v", o.DefaultKeep, o.Retention)}
	for _, r := range o.Rules {
		texts = append(texts, r.String())
	}
	w.note("%s", strings.Join(texts, "; "))
}

func (w *asked) step() {
	w.t.Helper()
	if w.rng.IntN(3) == 0 {
		w.change()
	}
	for range 1 + w.rng.IntN(9) {
		w.clock.set(w.clock.now().Add(24 * time.Hour))
		if w.rng.IntN(6) > 0 {
			w.write(0)
		}
	}
	if w.rng.IntN(3) == 0 {
		w.write(w.rng.Int64N(40))
	}
	// Retention runs so rarely here that it would take the days between for a clock jump.
	w.must(w.catalog.DeleteBucketProperties(w.t.Context(), catalog.RetentionClockProperty))
	if w.rng.IntN(2) == 0 {
		w.must(w.compactor.RunOnce(context.Background(), compactor.OnceOptions{Expire: true}))
		w.note("expire")
	}
	for range w.rng.IntN(4) {
		w.compact()
		w.clock.set(w.clock.now().Add(90 * time.Minute))
	}
}

func (w *asked) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("%v, after\n%s", err, strings.Join(w.done, "\n"))
	}
}

// write adds samples of the day that ended some days ago to some series.
func (w *asked) write(ago int64) {
	b := &series.Batch{}
	begin := w.clock.now().UnixMilli() - (ago+1)*series.DayMillis
	for _, ls := range askedSeries {
		if w.rng.IntN(8) == 0 || ago > 0 && w.rng.IntN(2) == 0 {
			continue
		}
		e := series.Entry{Key: series.AppendKey(nil, ls)}
		v, step := float64(w.rng.IntN(50)), []int64{2, 15, 30, 60}[w.rng.IntN(4)]*60_000
		odd := w.rng.IntN(4) == 0
		for at := begin + w.rng.Int64N(3)*hourMillis; at < begin+series.DayMillis; at += step {
			switch {
			case w.rng.IntN(40) == 0:
				at += w.rng.Int64N(3) * hourMillis // A gap.
			case w.rng.IntN(40) == 0:
				v = 0
			}
			v += float64(w.rng.IntN(10))
			s := series.Sample{T: at, V: v}
			switch {
			case w.rng.IntN(30) == 0:
				s.V = math.Float64frombits(value.StaleNaN)
			case odd && w.rng.IntN(8) == 0:
				s.V = []float64{math.NaN(), math.NaN(), math.Inf(1)}[w.rng.IntN(3)]
			}
			b.Samples = append(b.Samples, s)
			e.Samples++
			if step == 2*60_000 && e.Samples > 60 {
				break
			}
		}
		if w.rng.IntN(25) == 0 {
			b.Histograms = append(b.Histograms, series.Histogram{T: begin + 7*hourMillis + 1, H: &histogram.Histogram{
				Count: 3, Sum: v, PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{3},
			}})
			e.Histograms++
		}
		b.Entries = append(b.Entries, e)
	}
	_, err := w.store.Append(context.Background(), series.DefaultTenant, b)
	w.must(err)
	w.note("write %d samples of %d days ago to %d series", len(b.Samples), ago, len(b.Entries))
}

// compact runs jobs, and notes the samples that went: aggregates must tell of each of them.
// It flushes first, because what is in memory would hide what it overwrites in files.
func (w *asked) compact() {
	w.t.Helper()
	w.must(w.store.Flush(context.Background()))
	w.forget()
	before, told := w.samples(), w.told()
	jobs := []int{0, 0, 1, 2, 5}[w.rng.IntN(5)]
	w.must(w.compactor.RunOnce(context.Background(), compactor.OnceOptions{Compact: true, Jobs: jobs}))
	w.note("%d jobs", jobs)
	after, tells := w.samples(), w.told()
	for key, all := range before {
		var gone series.Samples
		for i, t := range all.Times {
			if after[key] != nil {
				if from, to := after[key].Range(t, t); from < to {
					continue
				}
			}
			switch {
			case told[key].has(t): // It came too late, and was not seen before.
			case tells[key].has(t):
				gone.AppendRange(all, i, i+1)
			case !all.IsStale(i):
				w.t.Errorf("the sample of %s at %s is lost\n%s\n%s", key, time.UnixMilli(t).UTC(), w.listing(), strings.Join(w.done, "\n"))
			}
		}
		if gone.Len() > 0 {
			w.dropped[key] = merged(notReplaced(w.dropped[key], told[key], tells[key]), &gone)
		}
	}
	w.forget()
}

// notReplaced returns the dropped samples without the expired ones whose time a new bucket has taken.
// A merge alone would keep them, even beside a later staleness marker of the same time.
func notReplaced(dropped *series.Samples, before, after extents) *series.Samples {
	if dropped == nil {
		return nil
	}
	left := &series.Samples{}
	for i, t := range dropped.Times {
		if before.has(t) || !after.has(t) {
			left.AppendRange(dropped, i, i+1)
		}
	}
	return left
}

// forget removes what no bucket tells of any more, not even a hidden one: later samples of the
// same time are another truth.
func (w *asked) forget() {
	w.t.Helper()
	left := w.buckets(func(*manifest.File, labels.Labels) manifest.Mask { return nil })
	for key, all := range w.dropped {
		told := &series.Samples{}
		for i, t := range all.Times {
			if left[key].has(t) {
				told.AppendRange(all, i, i+1)
			}
		}
		w.dropped[key] = told
	}
}

func merged(parts ...*series.Samples) *series.Samples {
	all := &series.Samples{}
	series.Merge(all, slices.DeleteFunc(parts, func(s *series.Samples) bool { return s == nil })...)
	return all
}

// samples are all that are kept and not hidden, by series.
func (w *asked) samples() map[string]*series.Samples {
	w.t.Helper()
	any := labels.MustNewMatcher(labels.MatchNotEqual, labels.MetricName, "")
	set, err := w.store.Select(context.Background(), series.DefaultTenant, series.Query{MinT: 1, MaxT: math.MaxInt64, Matchers: []*labels.Matcher{any}})
	w.must(err)
	defer set.Close()
	all := map[string]*series.Samples{}
	for set.Next() {
		s := &series.Samples{}
		w.must(set.At().Read(s))
		all[set.At().Labels().String()] = s
	}
	return all
}

// extents are the times from the first to the last sample of buckets, sorted.
type extents []series.TimeRange

func (e extents) has(t int64) bool { return e.meets(t, t) }

func (e extents) meets(minT, maxT int64) bool {
	i, _ := slices.BinarySearchFunc(e, minT, func(r series.TimeRange, t int64) int { return int(min(max(r.MaxT-t, -1), 1)) })
	return i < len(e) && e[i].MinT <= maxT
}

// told are the times of buckets whose samples were dropped and that are not hidden, by series.
func (w *asked) told() map[string]extents {
	w.t.Helper()
	snapshot := w.catalog.Snapshot()
	return w.buckets(func(f *manifest.File, ls labels.Labels) manifest.Mask { return snapshot.Mask(f).Of(ls) })
}

// buckets are the times of buckets whose samples were dropped, but for those that mask hides.
func (w *asked) buckets(maskOf func(*manifest.File, labels.Labels) manifest.Mask) map[string]extents {
	w.t.Helper()
	all := map[string]extents{}
	for f := range w.catalog.Snapshot().All() {
		if !f.SamplesDropped {
			continue
		}
		r, release, err := w.store.OpenAggregates(context.Background(), f)
		w.must(err)
		w.must(r.Each(context.Background(), func(ls labels.Labels, a *aggregate.Buckets) error {
			mask := maskOf(f, ls)
			for i := range a.Len() {
				if first, last := a.Times(i); !mask.Meets(first, last) {
					all[ls.String()] = append(all[ls.String()], series.TimeRange{MinT: first, MaxT: last})
				}
			}
			return nil
		}))
		release()
	}
	for _, e := range all {
		slices.SortFunc(e, func(a, b series.TimeRange) int { return int(min(max(a.MinT-b.MinT, -1), 1)) })
	}
	return all
}

// tellTruth gives truth what there is to tell: the samples that are kept, but for those that came too late
// for a bucket, and those that buckets are left of.
func (w *asked) tellTruth(told map[string]extents) {
	kept, memory := w.samples(), &seriestest.Memory{}
	for _, ls := range askedSeries {
		key := ls.String()
		var all series.Samples
		if s := w.dropped[key]; s != nil {
			for i, t := range s.Times {
				if told[key].has(t) {
					all.AppendRange(s, i, i+1)
				}
			}
		}
		var beside series.Samples
		if s := kept[key]; s != nil {
			for i, t := range s.Times {
				if !told[key].has(t) {
					beside.AppendRange(s, i, i+1)
				}
			}
		}
		b, one := &series.Batch{}, merged(&all, &beside)
		e := series.Entry{Key: series.AppendKey(nil, ls)}
		for i, t := range one.Times {
			if h := one.HistogramAt(i); h != nil {
				b.Histograms = append(b.Histograms, *h)
				e.Histograms++
				continue
			}
			b.Samples = append(b.Samples, series.Sample{T: t, V: one.Values[i]})
			e.Samples++
		}
		b.Entries = []series.Entry{e}
		_, err := memory.Append(context.Background(), series.DefaultTenant, b)
		w.must(err)
	}
	w.truth.source = source{Source: memory}
}

// query is a query of one selector. Without a step, it is an instant query.
type query struct {
	expr             string
	selected         func(labels.Labels) bool
	back             int64 // From each step, in milliseconds.
	start, end, step int64 // Seconds.
}

func (w *asked) query() query {
	grid := []int64{300, 300, 3600, 6 * 3600, 86400}[w.rng.IntN(5)]
	if w.rng.IntN(6) == 0 {
		grid = 420 // Of no aggregates.
	}
	now := w.clock.now().Unix()
	q := query{step: grid * (1 + w.rng.Int64N(3))}
	q.start = (now - w.rng.Int64N(70*86400)) / grid * grid
	q.end = min(q.start+q.step*w.rng.Int64N(40), now)
	selector, names, job := "", []string{"up", "up", "up_total", "uptime_total"}[w.rng.IntN(4)], []string{"", "a", "b", "c"}[w.rng.IntN(4)]
	if selector = names; job != "" {
		selector += fmt.Sprintf(`{job="%s"}`, job)
	}
	q.selected = func(ls labels.Labels) bool {
		return ls.Get(labels.MetricName) == names && (job == "" || ls.Get("job") == job)
	}
	functions := []string{"", "count", "sum", "avg", "min", "max", "last", "first", "present", "rate", "increase", "delta", "rate", "increase", "quantile"}
	switch f := functions[w.rng.IntN(len(functions))]; f {
	case "":
		q.expr, q.back = selector, 300_000
	default:
		ranged := grid * (1 + w.rng.Int64N(3))
		q.back = ranged * 1000
		if selector += fmt.Sprintf("[%ds]", ranged); f == "quantile" {
			q.expr = "quantile_over_time(0.5, " + selector + ")"
		} else if f == "rate" || f == "increase" || f == "delta" {
			q.expr = f + "(" + selector + ")"
		} else {
			q.expr = f + "_over_time(" + selector + ")"
		}
	}
	return q
}

// holds asks some questions.
func (w *asked) holds() bool {
	w.t.Helper()
	if w.t.Failed() {
		return false
	}
	told := w.told()
	w.tellTruth(told)
	for i := range 12 {
		q := w.query()
		if i%3 == 0 { // An unaligned instant query.
			q.start += int64(137 * (i + 1))
			q.end, q.step = q.start, 0
		}
		got, want := answerOf(w.api.api, q), answerOf(w.truth.api, q)
		approximate := strings.Contains(got.warnings, "approximate")
		dropped := slices.ContainsFunc(askedSeries, func(ls labels.Labels) bool {
			return q.selected(ls) && told[ls.String()].meets(q.start*1000-q.back+1, q.end*1000)
		})
		what := fmt.Sprintf("%s from %s to %s by %d s", q.expr, time.Unix(q.start, 0).UTC(), time.Unix(q.end, 0).UTC(), q.step)
		refused := got.status == http.StatusUnprocessableEntity && strings.Contains(got.err, "quantile_over_time requires raw samples")
		if dropped && (approximate || refused) {
			continue
		}
		if got.status != http.StatusOK || approximate {
			w.t.Errorf("%s: %d %s %s, but its samples are kept\n%s", what, got.status, got.err, got.warnings, w.listing())
			return false
		}
		w.compared[dropped]++
		if d := got.differs(want); d != "" {
			w.t.Errorf("%s: %s\n%s", what, d, w.listing())
			return false
		}
	}
	return true
}

// counted are the values of a counter by its label.
func counted(t *testing.T, r *prometheus.Registry, name string) map[string]float64 {
	t.Helper()
	all, err := r.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range all {
		for _, m := range f.Metric {
			if f.GetName() == name {
				values[m.Label[0].GetValue()] += m.Counter.GetValue()
			}
		}
	}
	return values
}

// answer is that of a query.
type answer struct {
	status        int
	err, warnings string
	values        map[string]float64 // By series and time.
}

func answerOf(h http.Handler, q query) answer {
	target := fmt.Sprintf("/api/v1/query_range?start=%d&end=%d&step=%d&query=%s", q.start, q.end, q.step, url.QueryEscape(q.expr))
	if q.step == 0 {
		target = fmt.Sprintf("/api/v1/query?time=%d&query=%s", q.start, url.QueryEscape(q.expr))
	}
	res := httptest.NewRecorder()
	h.ServeHTTP(res, httptest.NewRequest(http.MethodGet, target, nil))
	var body struct {
		Error    string
		Warnings []string
		Data     struct {
			Result []struct {
				Metric           map[string]string
				Value, Histogram *[2]any
				Values           [][2]any
				Histograms       [][2]any
			}
		}
	}
	a := answer{status: res.Code, values: map[string]float64{}}
	if err := json.Unmarshal(res.Body.Bytes(), &body); err != nil {
		a.err = err.Error()
		return a
	}
	a.err, a.warnings = body.Error, strings.Join(body.Warnings, "; ")
	for _, s := range body.Data.Result {
		if s.Value != nil {
			s.Values = append(s.Values, *s.Value)
		}
		if s.Histogram != nil {
			s.Histograms = append(s.Histograms, *s.Histogram)
		}
		for _, v := range s.Values {
			f, err := strconv.ParseFloat(v[1].(string), 64)
			if err != nil {
				a.err = err.Error()
			}
			a.values[fmt.Sprintf("%v at %v", s.Metric, time.Unix(int64(v[0].(float64)), 0).UTC())] = f
		}
		for _, v := range s.Histograms {
			a.values[fmt.Sprintf("%v at %v, a histogram: %v", s.Metric, time.Unix(int64(v[0].(float64)), 0).UTC(), v[1])] = 0
		}
	}
	return a
}

// differs says where a is not as want, but for the last digits.
func (a answer) differs(want answer) string {
	var all []string
	for key, v := range want.values {
		got, ok := a.values[key]
		if !ok {
			all = append(all, fmt.Sprintf("%s: none, want %v", key, v))
		} else if !floattest.Near(got, v, 1e-9, 1e-9) {
			all = append(all, fmt.Sprintf("%s: %v, want %v", key, got, v))
		}
	}
	for key, v := range a.values {
		if _, ok := want.values[key]; !ok {
			all = append(all, fmt.Sprintf("%s: %v, want none", key, v))
		}
	}
	if len(all) == 0 {
		return a.err
	}
	slices.Sort(all)
	return fmt.Sprintf("%d values differ\n%s", len(all), strings.Join(all[:min(4, len(all))], "\n"))
}
