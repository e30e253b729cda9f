package engine

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"
	prom "github.com/prometheus/prometheus/promql"

	"herringbone/internal/floattest"
	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/promql/queryable"
	"herringbone/promql/querytest"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// These tests check what the manual promises for ranges whose raw samples were dropped.

const scrapeInterval = 15_000

var counterLabels = labels.FromStrings("__name__", "x_total")

// droppedCounter is one counter, of which some periods have only aggregates.
type droppedCounter struct {
	samples    series.Samples // All that were written, without staleness markers.
	markers    []int64        // The times of the staleness markers.
	resolution int64
	source     *querytest.Downsampled
	engine     *Engine
}

func newDroppedCounter(t *testing.T, rng *rand.Rand, written []series.Sample, resolution int64, columnar bool) *droppedCounter {
	t.Helper()
	m := &seriestest.Memory{}
	b := &series.Batch{Samples: written, Entries: []series.Entry{{Key: series.AppendKey(nil, counterLabels), Samples: int32(len(written))}}}
	if _, err := m.Append(t.Context(), series.DefaultTenant, b); err != nil {
		t.Fatal(err)
	}
	c := &droppedCounter{resolution: resolution, engine: aggregateEngine(false)}
	c.engine.Columnar = columnar
	c.source = &querytest.Downsampled{Memory: m, Salt: rng.Uint64(), Share: 7, Known: []aggregate.Resolution{{Millis: resolution, SamplesDropped: true}}}
	for _, s := range written {
		if value.IsStaleNaN(s.V) {
			c.markers = append(c.markers, s.T)
		} else {
			c.samples.AppendFloat(s.T, s.V, 0)
		}
	}
	return c
}

// forEachSetup runs f for both engines and two resolutions.
func forEachSetup(t *testing.T, generate func(*rand.Rand) []series.Sample, f func(*testing.T, *rand.Rand, *droppedCounter)) {
	t.Parallel()
	for _, columnar := range []bool{false, true} {
		for _, resolution := range []int64{5 * querytest.Minute, querytest.Hour} {
			t.Run(fmt.Sprintf("columnar=%v/%s", columnar, queryable.MillisText(resolution)), func(t *testing.T) {
				t.Parallel()
				rng := seed.Rand(t)
				f(t, rng, newDroppedCounter(t, rng, generate(rng), resolution, columnar))
			})
		}
	}
}

// evaluate returns the values of a query by timestamp, from the downsampled data and from the raw samples.
func (c *droppedCounter) evaluate(t *testing.T, a asked) (approximate, raw map[int64]float64) {
	t.Helper()
	byTime := func(res *prom.Result) map[int64]float64 {
		m, err := res.Matrix()
		if err != nil {
			t.Fatalf("%+v: %v", a, err)
		}
		values := map[int64]float64{}
		for _, s := range m {
			for _, p := range s.Floats {
				values[p.T] = p.F
			}
		}
		return values
	}
	res := a.query(t, t.Context(), c.engine, queryable.New(c.source, series.DefaultTenant, 0).WithAggregates(c.source))
	if res.Err == nil && !errors.Is(errors.Join(res.Warnings.AsErrors()...), aggregate.ErrApproximate) {
		t.Errorf("%+v: no warning", a)
	}
	return byTime(res), byTime(a.query(t, t.Context(), c.engine, queryable.New(c.source.Memory, series.DefaultTenant, 0)))
}

// values returns the values that were written in (start, end].
func (c *droppedCounter) values(start, end int64) []float64 {
	from, to := c.samples.Range(start+1, end)
	return c.samples.Values[from:max(from, to)]
}

// isInGap reports whether a scrape is missing just before or after a time.
func (c *droppedCounter) isInGap(at int64) bool {
	const reach = 2 * scrapeInterval
	return len(c.values(at-reach, at)) == 0 || len(c.values(at, at+reach)) == 0
}

// isRaw reports whether (start, end] has no aggregates. It must be shorter than a querytest.Unit.
func (c *droppedCounter) isRaw(start, end int64) bool {
	return !c.source.Covered(counterLabels, start/querytest.Unit) && !c.source.Covered(counterLabels, end/querytest.Unit)
}

const testedTime = 72 * querytest.Hour

// unaligned returns a query with about 700 steps, which stays away from the ends of the series.
func unaligned(rng *rand.Rand, expr string) asked {
	start := 6*querytest.Hour + 1 + rng.Int64N(59_000)
	step := time.Duration(310_001+rng.Int64N(20_000)) * time.Millisecond
	return asked{expr: expr, start: time.UnixMilli(start), end: time.UnixMilli(testedTime - 2*querytest.Hour), step: step}
}

func steps(a asked) (times []int64) {
	for t := a.start.UnixMilli(); t <= a.end.UnixMilli(); t += a.step.Milliseconds() {
		times = append(times, t)
	}
	return times
}

// randomWindows returns ranges that are shorter than, equal to and longer than the resolutions, in milliseconds.
func randomWindows(rng *rand.Rand) []int64 {
	return []int64{querytest.Minute, 5 * querytest.Minute, 20*querytest.Minute + scrapeInterval, querytest.Minute + rng.Int64N(3*querytest.Hour)}
}

func linearCounter(rng *rand.Rand) (samples []series.Sample) {
	for t := rng.Int64N(scrapeInterval); t < testedTime; t += scrapeInterval {
		at := t + rng.Int64N(100)
		samples = append(samples, series.Sample{T: at, V: 1e9 + 2*float64(at)/1000})
	}
	return samples
}

// irregularCounter has resets, gaps and staleness markers.
func irregularCounter(rng *rand.Rand) (samples []series.Sample) {
	v := 1000.0
	for t := rng.Int64N(scrapeInterval); t < testedTime; t += scrapeInterval {
		switch rng.IntN(2000) {
		case 0, 1, 2:
			v = 0
		case 3:
			samples = append(samples, series.Sample{T: t, V: math.Float64frombits(value.StaleNaN)})
			fallthrough
		case 4:
			missed := 1 + rng.Int64N(120)
			t, v = t+missed*scrapeInterval, v+10*float64(missed)
		}
		v += float64(rng.IntN(21))
		samples = append(samples, series.Sample{T: t + rng.Int64N(100), V: v})
	}
	return samples
}

func TestRateOfLinearCounterFromAggregates(t *testing.T) {
	forEachSetup(t, linearCounter, func(t *testing.T, rng *rand.Rand, c *droppedCounter) {
		for _, window := range append(randomWindows(rng), 31_000) {
			perWindow := 2 * float64(window) / 1000
			results := map[string]float64{"rate": 2, "increase": perWindow, "delta": perWindow, "irate": 2}
			for _, function := range slices.Sorted(maps.Keys(results)) {
				want := results[function]
				a := unaligned(rng, fmt.Sprintf("%s(x_total[%dms])", function, window))
				got, _ := c.evaluate(t, a)
				for _, at := range steps(a) {
					if !floattest.Near(got[at], want, 0, want/1000) {
						t.Fatalf("%s at %d is %v, want %v", a.expr, at, got[at], want)
					}
				}
			}
		}
	})
}

func sumOf(values []float64) (sum float64) {
	for _, v := range values {
		sum += v
	}
	return sum
}

// growthOf returns how much a counter grew in total, and at most between two samples.
func growthOf(values []float64) (total, largest float64) {
	for i := 1; i < len(values); i++ {
		growth := values[i] - values[i-1]
		if growth < 0 {
			growth = values[i]
		}
		total, largest = total+growth, max(largest, growth)
	}
	return total, largest
}

// boundsOf returns the documented bounds of a function. inner, window and outer are the values in the whole intervals
// within the window, in the window, and in the intervals that it touches. outer is not empty.
func boundsOf(function string, inner, window, outer []float64) (low, high float64) {
	switch function {
	case "count_over_time":
		return float64(len(inner)), float64(len(outer))
	case "sum_over_time":
		return sumOf(inner), sumOf(outer)
	case "increase":
		low, _ = growthOf(inner)
		high, largest := growthOf(outer)
		return low, high + 2*1.1*largest // Prometheus extrapolates by up to 1.1 samples at each end.
	}
	low, high = slices.Min(outer), slices.Max(outer)
	if function == "min_over_time" && len(window) > 0 {
		high = slices.Min(window)
	}
	if function == "max_over_time" && len(window) > 0 {
		low = slices.Max(window)
	}
	return low, high
}

func TestBoundsOfApproximateResults(t *testing.T) {
	forEachSetup(t, irregularCounter, func(t *testing.T, rng *rand.Rand, c *droppedCounter) {
		for _, window := range randomWindows(rng) {
			for _, function := range []string{"increase", "sum_over_time", "count_over_time", "avg_over_time", "min_over_time", "max_over_time"} {
				a := unaligned(rng, fmt.Sprintf("%s(x_total[%dms])", function, window))
				got, raw := c.evaluate(t, a)
				for _, end := range steps(a) {
					start := end - window
					inner := c.values(queryable.CeilTo(start, c.resolution), queryable.FloorTo(end, c.resolution))
					outer := c.values(queryable.FloorTo(start, c.resolution), queryable.CeilTo(end, c.resolution))
					v, present := got[end]
					if !present {
						if len(inner) > 1 {
							t.Fatalf("%s at %d has no value, want about %v", a.expr, end, raw[end])
						}
						continue
					}
					if len(outer) == 0 {
						t.Fatalf("%s at %d is %v in a gap", a.expr, end, v)
					}
					if low, high := boundsOf(function, inner, c.values(start, end), outer); v < low*(1-1e-9) || v > high*(1+1e-9) {
						t.Fatalf("%s at %d is %v, want %v to %v", a.expr, end, v, low, high)
					}
				}
			}
		}
	})
}

func TestApproximateResultsAreUnbiased(t *testing.T) {
	forEachSetup(t, irregularCounter, func(t *testing.T, rng *rand.Rand, c *droppedCounter) {
		for _, window := range randomWindows(rng) {
			for _, function := range []string{"rate", "sum_over_time", "count_over_time", "avg_over_time"} {
				a := unaligned(rng, fmt.Sprintf("%s(x_total[%dms])", function, window))
				got, raw := c.evaluate(t, a)
				var gotSum, rawSum float64
				for _, at := range steps(a) {
					_, inRaw := raw[at]
					_, inGot := got[at]
					if function == "rate" && (c.isInGap(at-window) || c.isInGap(at)) {
						continue // The raw result leaves out the growth during that gap, so it is itself too low.
					}
					if additive := function == "sum_over_time" || function == "count_over_time"; additive || inRaw && inGot {
						gotSum, rawSum = gotSum+got[at], rawSum+raw[at]
					}
				}
				if ratio := gotSum / rawSum; !(ratio > 0.95 && ratio < 1.05) {
					t.Errorf("the mean of %s is %.3f times that of the raw samples", a.expr, ratio)
				}
			}
		}
	})
}

func TestStepsWithRawSamplesStayExact(t *testing.T) {
	forEachSetup(t, irregularCounter, func(t *testing.T, rng *rand.Rand, c *droppedCounter) {
		for _, expr := range []string{
			"x_total", "timestamp(x_total)", "rate(x_total[1m])", "count_over_time(x_total[1m])", "max_over_time(x_total[1m])", "irate(x_total[1m])",
			"first_over_time(x_total[1m])", "absent_over_time(x_total[1m])",
		} {
			a := unaligned(rng, expr)
			got, raw := c.evaluate(t, a)
			for _, at := range steps(a) {
				v, present := got[at]
				want, wanted := raw[at]
				if c.isRaw(at-5*querytest.Minute, at) && (v != want || present != wanted) {
					t.Fatalf("%s at %d is %v (%v), want %v (%v)", expr, at, v, present, want, wanted)
				}
			}
		}
	})
}

// A selector returns a value from the current interval. It misses only the gaps that lie within an interval.
func TestInstantSelectorFromAggregates(t *testing.T) {
	forEachSetup(t, irregularCounter, func(t *testing.T, rng *rand.Rand, c *droppedCounter) {
		a := unaligned(rng, "x_total")
		a.step = 47 * time.Second
		got, raw := c.evaluate(t, a)
		for _, at := range steps(a) {
			start := queryable.FloorTo(at, c.resolution)
			before, after := c.values(start, at), c.values(at, queryable.CeilTo(at, c.resolution))
			if len(before) == 0 && slices.ContainsFunc(c.markers, func(t int64) bool { return start < t && t <= at }) {
				// The gap began before the interval's first sample, so the previous value lasts until the lookback ends.
				previous := c.values(at-5*querytest.Minute, at)
				before = previous[max(0, len(previous)-1):]
			}
			v, present := got[at]
			want, wanted := raw[at]
			within := len(before) > 0 && len(after) > 0
			if exact := v == want && present == wanted; !exact && !(within && present && v == before[0]) {
				t.Fatalf("x_total at %d is %v (%v), and %v (%v) from raw samples", at, v, present, want, wanted)
			}
		}
	})
}

// mayNeedDetail matches the questions that have a subquery, or a function that requires raw samples.
var mayNeedDetail = regexp.MustCompile(`:|changes|resets|stddev_over_time|deriv`)

// The data includes NaN and native histograms, and the queries include @, offsets and subqueries.
func TestEnginesAgreeOnApproximateResults(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	m := downsampledMemory(rng)
	for _, starts := range []bool{false, true} {
		prometheus, columnar := aggregateEngine(starts), aggregateEngine(starts)
		columnar.Columnar = true
		for _, resolution := range []int64{5 * querytest.Minute, querytest.Hour} {
			d := &querytest.Downsampled{Memory: m, Salt: rng.Uint64(), Share: 7, Known: []aggregate.Resolution{{Millis: resolution, SamplesDropped: true}}}
			q := queryable.New(d, series.DefaultTenant, 0).WithAggregates(d)
			for range tier.Size(20, 100, 300) {
				a := randomQuestion(rng)
				want, got := a.query(t, t.Context(), narrowing{prometheus}, q), a.query(t, t.Context(), columnar, q)
				if dropped, ok := errors.AsType[*queryable.SamplesDroppedError](want.Err); ok {
					if !mayNeedDetail.MatchString(a.expr) || !errors.As(got.Err, &dropped) {
						t.Fatalf("%+v: %v, and %v from the columnar engine", a, want.Err, got.Err)
					}
					continue
				}
				diff := compareAggregated(want, got)
				if diff != "" {
					diff = reference{t, prometheus, evaluateOn(t, q), nearAggregated}.difference(a, got)
				}
				if diff != "" {
					t.Fatalf("%+v, resolution %d (-prometheus +columnar):\n%s", a, resolution, diff)
				}
			}
		}
	}
}
