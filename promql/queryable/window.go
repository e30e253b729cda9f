package queryable

import (
	"math"
	"slices"

	"github.com/prometheus/prometheus/util/kahansum"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// This file computes range functions from aggregates, for both engines.
//
// An aggregate lasts from its first to its last sample. A window that touches no aggregate is evaluated from raw samples,
// and one that contains each aggregate that it touches gets the exact result. For an aggregate that is partly covered, the
// samples are assumed to be evenly spaced, and to grow evenly. So the error comes from at most two intervals per window,
// and has no preferred direction.

// RangeFunction is how a range function uses aggregates.
type RangeFunction struct {
	// Reads are the columns that it needs for an exact result.
	Reads aggregate.Columns
	// Evaluate returns the result for a window that touches an aggregate. If it is nil, the usual function is applied to
	// the points from Window.WidenedStart on.
	Evaluate func(*Window) (v float64, ok bool)
	// NeverExact is set if the result is approximate even for aligned windows.
	NeverExact bool
	// Pointwise is set if the result depends only on the samples at the ends of the window, however long that is.
	Pointwise bool
}

const firstAndLast = aggregate.First | aggregate.Last

// RangeFunctions are those that understand aggregates. All others require raw samples.
var RangeFunctions = map[string]RangeFunction{
	"last_over_time":        {Reads: aggregate.Last, Pointwise: true},
	"ts_of_last_over_time":  {Reads: aggregate.Last, Pointwise: true},
	"present_over_time":     {Reads: aggregate.Last},
	"absent_over_time":      {Reads: aggregate.Last},
	"first_over_time":       {Reads: firstAndLast, Pointwise: true},
	"ts_of_first_over_time": {Reads: firstAndLast, Pointwise: true},
	"min_over_time":         {Reads: aggregate.Min, Evaluate: (*Window).minimum},
	"max_over_time":         {Reads: aggregate.Max, Evaluate: (*Window).maximum},
	"count_over_time":       {Reads: 0, Evaluate: (*Window).count},
	"sum_over_time":         {Reads: aggregate.Sum, Evaluate: (*Window).sum},
	"avg_over_time":         {Reads: aggregate.Sum, Evaluate: (*Window).average},
	"rate":                  {Reads: firstAndLast | aggregate.Increase, Evaluate: func(w *Window) (float64, bool) { return w.extrapolated(true, true) }},
	"increase":              {Reads: firstAndLast | aggregate.Increase, Evaluate: func(w *Window) (float64, bool) { return w.extrapolated(true, false) }},
	"delta":                 {Reads: firstAndLast, Evaluate: func(w *Window) (float64, bool) { return w.extrapolated(false, false) }, Pointwise: true},
	"irate":                 {Reads: firstAndLast | aggregate.Increase, Evaluate: (*Window).latestRate, NeverExact: true, Pointwise: true},
}

// Window moves forward over one series.
type Window struct {
	samples    *series.Samples // Floats only, without staleness markers.
	aggregates *aggregate.Buckets
	firstTimes []int64 // Of the aggregates.
	reach      int64   // Choice.Reach in milliseconds.

	start, end             int64 // The window is (start, end].
	from, to               int   // The aggregates that it touches.
	samplesFrom, samplesTo int
}

// Reset places w before the start of d. It removes from d what range functions on floats ignore: staleness markers and
// histograms.
func (w *Window) Reset(d *Downsampled, c *Choice) {
	if !c.UseStarts {
		d.Samples.Starts = nil
	}
	keepFloats(&d.Samples)
	dropEmpty(&d.Aggregates)
	*w = Window{samples: &d.Samples, aggregates: &d.Aggregates, firstTimes: d.Aggregates.FirstTimes, reach: c.Reach().Milliseconds()}
	if len(w.firstTimes) == 0 { // They are not read for aligned windows, which never cut an aggregate.
		w.firstTimes = d.Aggregates.LastTimes
	}
}

func keepFloats(s *series.Samples) {
	if s.Histograms == nil && !slices.ContainsFunc(s.Values, math.IsNaN) {
		return
	}
	kept := 0
	for i := range s.Len() {
		if !s.IsHistogram(i) && !s.IsStale(i) {
			s.Times[kept], s.Values[kept] = s.Times[i], s.Values[i]
			if s.Starts != nil {
				s.Starts[kept] = s.Starts[i]
			}
			kept++
		}
	}
	*s = series.Samples{Times: s.Times[:kept], Values: s.Values[:kept], Starts: s.Starts[:min(kept, len(s.Starts))]}
}

// dropEmpty removes the aggregates that hold only a staleness marker.
func dropEmpty(a *aggregate.Buckets) {
	if !slices.Contains(a.Counts, 0) {
		return
	}
	all := *a
	a.Reset()
	for i, count := range all.Counts {
		if count > 0 {
			a.AppendRange(&all, i, i+1) // Overwrites only rows that were already visited.
		}
	}
}

// MoveTo sets the window to (start, end], and reports whether it touches an aggregate. Neither bound may move back.
func (w *Window) MoveTo(start, end int64) bool {
	w.start, w.end = start, end
	w.from = skipUntil(w.aggregates.LastTimes, w.from, start)
	w.to = skipUntil(w.firstTimes, w.to, end)
	if w.from >= w.to {
		return false
	}
	w.samplesFrom = skipUntil(w.samples.Times, w.samplesFrom, start)
	w.samplesTo = skipUntil(w.samples.Times, w.samplesTo, end)
	return true
}

// skipUntil returns the first index from i on whose time is after t.
func skipUntil(times []int64, i int, t int64) int {
	if len(times) > 0 && times[len(times)-1] <= t {
		return len(times)
	}
	for i < len(times) && times[i] <= t {
		i++
	}
	return i
}

// Len returns the number of aggregates and raw samples in a window that touches an aggregate.
func (w *Window) Len() int { return w.to - w.from + w.samplesTo - w.samplesFrom }

// WidenedStart returns the start of the window for functions that see only the first and last samples. The window then
// contains at least one whole interval, and is shorter than two unless it was longer before.
func (w *Window) WidenedStart(c *Choice) int64 {
	return min(w.start, FloorTo(w.end, c.Combined)-c.Combined)
}

func (w *Window) rawValues() []float64 { return w.samples.Values[w.samplesFrom:w.samplesTo] }

func (w *Window) minimum() (float64, bool) {
	least := math.NaN()
	for _, values := range [...][]float64{w.aggregates.Mins[w.from:w.to], w.rawValues()} {
		for _, v := range values {
			if v < least || math.IsNaN(least) {
				least = v
			}
		}
	}
	return least, true
}

func (w *Window) maximum() (float64, bool) {
	greatest := math.NaN()
	for _, values := range [...][]float64{w.aggregates.Maxs[w.from:w.to], w.rawValues()} {
		for _, v := range values {
			if v > greatest || math.IsNaN(greatest) {
				greatest = v
			}
		}
	}
	return greatest, true
}

// samplesUntil returns how many samples of aggregate i are not after t, if they are evenly spaced.
func (w *Window) samplesUntil(i int, t int64) float64 {
	first, last, count := w.firstTimes[i], w.aggregates.LastTimes[i], float64(w.aggregates.Counts[i])
	switch {
	case t < first:
		return 0
	case t >= last:
		return count
	}
	return math.Floor(float64(t-first)*(count-1)/float64(last-first)) + 1
}

// covered returns how many samples of aggregate i are in the window.
func (w *Window) covered(i int) float64 { return w.samplesUntil(i, w.end) - w.samplesUntil(i, w.start) }

func (w *Window) count() (float64, bool) {
	n := float64(w.samplesTo - w.samplesFrom)
	for i := w.from; i < w.to; i++ {
		n += w.covered(i)
	}
	return n, n > 0
}

// dividedSum returns the sum of the values in the window, each divided by divisor.
func (w *Window) dividedSum(divisor float64) float64 {
	var sum, compensation float64
	for i := w.from; i < w.to; i++ {
		if n := w.covered(i); n > 0 {
			share := n / float64(w.aggregates.Counts[i])
			sum, compensation = kahansum.Inc(w.aggregates.Sums[i]*share/divisor, sum, compensation)
		}
	}
	for _, v := range w.rawValues() {
		sum, compensation = kahansum.Inc(v/divisor, sum, compensation)
	}
	if math.IsInf(sum, 0) {
		return sum
	}
	return sum + compensation
}

func (w *Window) sum() (float64, bool) {
	_, ok := w.count()
	return w.dividedSum(1), ok
}

func (w *Window) average() (float64, bool) {
	n, ok := w.count()
	sum := w.dividedSum(1)
	if math.IsInf(sum, 0) { // The average may still fit into a float.
		return w.dividedSum(n), ok
	}
	return sum / n, ok
}

// run is what rate, increase and delta need to know of consecutive samples.
type run struct {
	count               float64
	first, last         float64
	firstTime, lastTime int64
	// The start timestamps of the first and the last sample. They are 0 if unknown, as they are for aggregates.
	firstStart, lastStart int64
	extra                 float64 // The growth beyond last - first, such as that from counter resets.
}

// isResetBefore reports whether a counter was reset between r and next.
func (r *run) isResetBefore(next run) bool {
	previous, current := series.Sample{T: r.lastTime, Start: r.lastStart}, series.Sample{T: next.firstTime, Start: next.firstStart}
	return next.first < r.last || aggregate.IsStartReset(previous, current)
}

// extend appends the samples of next.
func (r *run) extend(next run, counter bool) {
	if r.count == 0 {
		*r = next
		return
	}
	if counter && r.isResetBefore(next) {
		r.extra += r.last
	}
	r.count += next.count
	r.extra += next.extra
	r.last, r.lastTime, r.lastStart = next.last, next.lastTime, next.lastStart
}

func (w *Window) sampleRun(i int) run {
	t, v, start := w.samples.Times[i], w.samples.Values[i], w.samples.StartAt(i)
	return run{count: 1, first: v, last: v, firstTime: t, lastTime: t, firstStart: start, lastStart: start}
}

// intervalRun returns all of aggregate i.
func (w *Window) intervalRun(i int, counter bool) run {
	a := w.aggregates
	r := run{count: float64(a.Counts[i]), first: a.Firsts[i], last: a.Lasts[i], firstTime: a.FirstTimes[i], lastTime: a.LastTimes[i]}
	if counter {
		r.extra = aggregate.Resets(a.Increases[i], r.first, r.last)
	}
	return r
}

// aggregateRun returns the part of aggregate i that is in the window.
func (w *Window) aggregateRun(i int, counter bool) run {
	r := w.intervalRun(i, counter)
	if r.firstTime > w.start && r.lastTime <= w.end {
		return r
	}
	// Only the value at the uncut end is known, and the adjacent run is compared with it. The share of the growth goes into
	// extra, where it loses no precision next to a large counter.
	from, to := max(r.firstTime, w.start), min(r.lastTime, w.end)
	share := float64(to-from) / float64(r.lastTime-r.firstTime)
	known := r.last
	if r.lastTime > w.end {
		known = r.first
	}
	return run{count: 1 + (r.count-1)*share, first: known, last: known, firstTime: from, lastTime: to, extra: (r.last - r.first + r.extra) * share}
}

// wholeRun joins the aggregates and raw samples of the window in time order.
func (w *Window) wholeRun(counter bool) (all run) {
	next, times := w.samplesFrom, w.samples.Times[:w.samplesTo]
	for i := w.from; i < w.to; i++ {
		if end := skipUntil(times, next, w.firstTimes[i]-1); end > next {
			w.extendBySamples(&all, next, end, counter)
			next = end
		}
		all.extend(w.aggregateRun(i, counter), counter)
	}
	if next < w.samplesTo {
		w.extendBySamples(&all, next, w.samplesTo, counter)
	}
	return all
}

// extendBySamples appends the raw samples from up to, but not including, to. A long window has thousands from its last day or two.
func (w *Window) extendBySamples(r *run, from, to int, counter bool) {
	if w.samples.Starts != nil {
		for i := from; i < to; i++ {
			r.extend(w.sampleRun(i), counter)
		}
		return
	}
	r.extend(w.sampleRun(from), counter)
	last := r.last
	for _, v := range w.samples.Values[from+1 : to] {
		if v < last && counter {
			r.extra += last
		}
		last = v
	}
	r.count += float64(to - from - 1)
	r.last, r.lastTime = last, w.samples.Times[to-1]
}

// latestRate computes irate as the rate of the window's last aggregate or raw sample, measured from the sample before it.
// So all growth counts for exactly one interval, including that between two intervals.
func (w *Window) latestRate() (float64, bool) {
	latest := w.intervalRun(w.to-1, true)
	if i := w.samplesTo - 1; i >= 0 && w.samples.Times[i] > latest.lastTime {
		latest = w.sampleRun(i)
	}
	r := w.sampleBefore(latest.firstTime)
	r.extend(latest, true)
	return (r.last - r.first + r.extra) / seconds(r.lastTime-r.firstTime), r.firstTime < r.lastTime
}

// sampleBefore returns the last sample before t, or an empty run if there is none within the reach of the window.
func (w *Window) sampleBefore(t int64) (r run) {
	after := w.end - w.reach
	if i, _ := slices.BinarySearch(w.aggregates.LastTimes, t); i > 0 && w.aggregates.LastTimes[i-1] > after {
		after = w.aggregates.LastTimes[i-1]
		v := w.aggregates.Lasts[i-1]
		r = run{count: 1, first: v, last: v, firstTime: after, lastTime: after}
	}
	if i, _ := slices.BinarySearch(w.samples.Times, t); i > 0 && w.samples.Times[i-1] > after {
		r = w.sampleRun(i - 1)
	}
	return r
}

// extrapolated computes rate, increase and delta, with the extrapolation of Prometheus.
func (w *Window) extrapolated(counter, perSecond bool) (float64, bool) {
	r := w.wholeRun(counter)
	if r.firstTime == r.lastTime {
		return 0, false
	}
	growth := r.last - r.first + r.extra
	sampled := seconds(r.lastTime - r.firstTime)
	between := sampled / (r.count - 1)
	toStart := reach(seconds(r.firstTime-w.start), between)
	toEnd := reach(seconds(w.end-r.lastTime), between)
	if counter && growth > 0 && r.first >= 0 {
		toStart = min(toStart, sampled*(r.first/growth)) // A counter is not extrapolated below zero.
	}
	factor := (sampled + toStart + toEnd) / sampled
	if perSecond {
		factor /= seconds(w.end - w.start)
	}
	return growth * factor, true
}

// reach returns how far to extrapolate towards an end of the window that is distance seconds away, for samples that are
// between seconds apart.
func reach(distance, between float64) float64 {
	const near = 1.1 // Times the distance between samples.
	if distance >= between*near {
		return between / 2
	}
	return distance
}

func seconds(ms int64) float64 { return float64(ms) / 1000 }
