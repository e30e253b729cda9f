package columnar

import (
	"math"
	"slices"
	"sort"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/promql/parser"
	"github.com/prometheus/prometheus/util/annotations"
	"github.com/prometheus/prometheus/util/kahansum"

	"herringbone/storage/series"
)

// This file computes a row of values of one series after the other: what a function
// of range vectors makes of the samples in each step's window, or the sample that is current at each step.
//
// Series of one metric mostly have their samples at the same times, so where windows begin
// and end is kept from one series to the next. It knows no expression but the call that a
// function is for, and reads nothing itself.

// Windows are the samples of one series that a function of a range vector gets at each
// step. They are used by one goroutine, for one series after the other.
type Windows struct {
	times  []int64
	values []float64
	from   []int32 // The window of step i is from[i] … to[i], without to[i].
	to     []int32
	Places // Of the steps in focus, which are numbered from 0.
	focus  span

	placed placement // Of from and to.
	places int       // How often windows were placed. While it stays the same, so do from and to.

	resets []int32 // Samples that are less than the one before; see findResets.

	done    func() error // Returns an error once the query has been interrupted.
	widened bool         // Some windows were extended, so from may not be sorted.
	visited int          // Samples since the last call of done.

	// Warnings are what functions have to say.
	Warnings annotations.Annotations
}

// visit counts the samples of a window, and occasionally checks whether the query has been interrupted. With long windows,
// one series can take hours.
func (w *Windows) visit(samples int32) error {
	if w.visited += int(samples); w.visited < 1<<18 {
		return nil
	}
	w.visited = 0
	return w.done()
}

// Places are the windows of a query, in milliseconds.
type Places struct {
	Steps  int
	Start  int64 // Of the first window, which does not include it.
	Step   int64 // How much later the next one begins.
	Length int64
	First  int64 // The time of the first step, and how much later the next one is.
	Every  int64
}

// windowFunction computes the values of a series from its windows. Values that it does not set
// stay absent. It must not set those of empty windows.
type windowFunction func(w *Windows, metric labels.Labels, values []float64) error

// windowReader applies a windowFunction to each series that it is given. It is used by one goroutine.
type windowReader struct {
	Windows
	function windowFunction
	all      Places
}

// newWindowReader makes a windowReader.
func newWindowReader(p Places, f windowFunction, done func() error) *windowReader {
	return &windowReader{Windows{from: make([]int32, p.Steps), to: make([]int32, p.Steps), done: done}, f, p}
}

// Focus implements computer.
func (r *windowReader) Focus(s *series.Samples) span { return r.focusOn(r.stepsOf(s.Times)) }

// stepsOf returns the steps whose windows overlap the range of some sorted timestamps.
func (r *windowReader) stepsOf(times []int64) span {
	if len(times) == 0 {
		return span{}
	}
	return r.stepsBetween(times[0], times[len(times)-1])
}

func (r *windowReader) stepsBetween(minT, maxT int64) span {
	return stepsBetween(r.all.Start, r.all.Step, r.all.Steps, minT-r.all.Length, maxT-1)
}

func (r *windowReader) focusOn(s span) span {
	if s != r.focus {
		r.focus, r.Places, r.placed.known = s, r.all, false
		r.Steps = s.len()
		r.Start += int64(s.first) * r.Step
		r.First += int64(s.first) * r.Every
		r.from, r.to = r.from[:r.Steps], r.to[:r.Steps]
	}
	return s
}

// Compute fills values, which are absent, with what the function makes of a series. It
// changes the samples, which have no histograms.
func (r *windowReader) Compute(metric labels.Labels, s *series.Samples, values []float64) error {
	r.load(s)
	return r.function(&r.Windows, metric, values)
}

// load removes the staleness markers of a series, and finds its windows.
func (r *windowReader) load(s *series.Samples) {
	dropStale(s)
	r.times, r.values = s.Times, s.Values
	if !r.placed.fits(r.times) {
		r.place()
	}
}

// dropStale removes staleness markers, which range vectors do not have.
func dropStale(s *series.Samples) {
	first := 0
	for first < len(s.Values) && !isAbsent(s.Values[first]) {
		first++
	}
	if first == len(s.Values) {
		return
	}
	s.Times = withoutAbsent(s.Times, s.Values, first)
	s.Starts = withoutAbsent(s.Starts, s.Values, first)
	s.Histograms = withoutAbsent(s.Histograms, s.Values, first)
	s.Values = withoutAbsent(s.Values, s.Values, first)
}

// withoutAbsent removes the rows of a column whose value is absent, from row first on.
func withoutAbsent[T any](column []T, values []float64, first int) []T {
	if column == nil {
		return nil
	}
	kept := column[:first]
	for i := first; i < len(values); i++ {
		if !isAbsent(values[i]) {
			kept = append(kept, column[i])
		}
	}
	return kept
}

// placement remembers the timestamps for which steps were last matched with samples. All series of a target mostly have the same.
type placement struct {
	times []int64
	known bool
	used  bool // set has been called.
}

func (p *placement) fits(times []int64) bool { return p.known && slices.Equal(times, p.times) }

// set remembers times, unless comparing them would cost more than matching the steps again. It skips the first series, which is
// often the only one.
func (p *placement) set(times []int64, steps int) {
	const maxSamplesPerStep = 8
	p.known = p.used && len(times) <= maxSamplesPerStep*steps
	p.used = true
	if p.known {
		p.times = append(p.times[:0], times...)
	}
}

// cursor moves forward through timestamps. Steps and samples are usually evenly spaced, so it first tries the distance of its last
// move, and then rarely looks at more than two samples.
type cursor struct{ at, stride int }

// cursorAfter returns a cursor at the first timestamp after t. It searches, because a long window ends far from the first sample.
func cursorAfter(times []int64, t int64) cursor {
	return cursor{at: sort.Search(len(times), func(i int) bool { return times[i] > t })}
}

// pass moves to the first timestamp after t, and returns its index. t must not decrease between calls.
func (c *cursor) pass(times []int64, t int64) int {
	i := min(c.at+c.stride, len(times))
	for i > c.at && times[i-1] > t {
		i--
	}
	for i < len(times) && times[i] <= t {
		i++
	}
	c.at, c.stride = i, i-c.at
	return i
}

// place finds the window of each step.
func (r *windowReader) place() {
	r.placed.set(r.times, len(r.from))
	r.places++
	r.widened = false
	begin := r.Start
	from, to := cursor{}, cursorAfter(r.times, begin+r.Length)
	for i := range r.from {
		r.from[i], r.to[i] = int32(from.pass(r.times, begin)), int32(to.pass(r.times, begin+r.Length))
		begin += r.Step
	}
}

// currentReader finds the current sample of each step: the newest one that is not too old,
// unless it is a staleness marker. It is used by one goroutine.
type currentReader struct {
	Lookups
	focus  span      // It depends only on the timestamps, like at.
	placed placement // Of at.
	at     []int32   // By step in focus: the number of its sample, from 1; 0 is none.
}

// Lookups are when samples are looked up, in milliseconds.
type Lookups struct {
	Steps int
	First int64 // The time of which the first step is evaluated.
	Step  int64 // How much later the next one is.
	Back  int64 // Samples so much older do not count any more.
	Times bool  // Their times are the values, in seconds.
}

// newCurrentReader makes a currentReader.
func newCurrentReader(m Lookups) *currentReader {
	return &currentReader{Lookups: m, at: make([]int32, m.Steps)}
}

// Focus implements computer.
func (l *currentReader) Focus(s *series.Samples) span {
	if s.Len() == 0 {
		return span{}
	}
	l.focus = stepsBetween(l.First, l.Step, l.Steps, s.Times[0], s.Times[s.Len()-1]+l.Back-1)
	l.at = l.at[:l.focus.len()]
	return l.focus
}

// Compute fills values, which are absent.
func (l *currentReader) Compute(_ labels.Labels, s *series.Samples, values []float64) error {
	if !l.placed.fits(s.Times) {
		l.place(s.Times)
	}
	for i, at := range l.at[:len(values)] {
		if at == 0 {
			continue
		}
		v := s.Values[at-1]
		if isAbsent(v) {
			continue
		}
		if l.Times {
			v = float64(s.Times[at-1]) / 1000
		}
		values[i] = v
	}
	return nil
}

func (l *currentReader) place(times []int64) {
	l.placed.set(times, len(l.at))
	var next cursor
	t := l.First + int64(l.focus.first)*l.Step
	for i := range l.at {
		at := next.pass(times, t) // Samples before at are not later than the step.
		l.at[i] = 0
		if at > 0 && times[at-1] > t-l.Back {
			l.at[i] = int32(at)
		}
		t += l.Step
	}
}

// windowFunctions make the functions of range vectors that are computed here, for a selector.
var windowFunctions = map[string]func(*parser.MatrixSelector) windowFunction{
	"rate":              rate(true, true),
	"increase":          rate(true, false),
	"delta":             rate(false, false),
	"irate":             instantRate(true),
	"idelta":            instantRate(false),
	"avg_over_time":     overTime(meanOf),
	"count_over_time":   overTime(countOf),
	"first_over_time":   overTime(firstOf),
	"last_over_time":    overTime(lastOf),
	"max_over_time":     overTime(maxOf),
	"min_over_time":     overTime(minOf),
	"present_over_time": overTime(oneOf),
	"absent_over_time":  overTime(oneOf), // Its caller turns it round.
	"sum_over_time":     overTime(sumOf),
	"resets":            overTime(resetsOf),
	"changes":           overTime(changesOf),
}

// called are functions of range vectors for which Prometheus' own function is called
// for each window: they are costly anyway, or rare.
var called = map[string]bool{
	"deriv": true, "predict_linear": true, "quantile_over_time": true,
	"stddev_over_time": true, "stdvar_over_time": true, "mad_over_time": true,
	"ts_of_first_over_time": true, "ts_of_last_over_time": true,
	"ts_of_max_over_time": true, "ts_of_min_over_time": true,
}

// engineFunction calls Prometheus' own function for each window.
func engineFunction(n *parser.Call, scalars [][]float64) windowFunction {
	f := prom.FunctionCalls[n.Func.Name]
	var points []prom.FPoint
	arguments := make([]prom.Vector, len(scalars))
	for i := range arguments {
		arguments[i] = make(prom.Vector, 1)
	}
	matrix := make(prom.Matrix, 1)
	helper := &prom.EvalNodeHelper{Out: make(prom.Vector, 0, 1)}
	return func(w *Windows, metric labels.Labels, values []float64) error {
		points = points[:0]
		for i, t := range w.times {
			points = append(points, prom.FPoint{T: t, F: w.values[i]})
		}
		matrix[0].Metric = metric
		for i := range values {
			if w.from[i] == w.to[i] {
				continue
			}
			if err := w.visit(w.to[i] - w.from[i]); err != nil {
				return err
			}
			for k, s := range scalars {
				arguments[k][0].F = s[w.focus.first+i]
			}
			matrix[0].Floats = points[w.from[i]:w.to[i]]
			helper.Ts = w.First + int64(i)*w.Every
			result, warnings := f(arguments, matrix, n.Args, helper)
			w.Warnings.Merge(warnings)
			if len(result) > 0 {
				values[i] = result[0].F
			}
			helper.Out = result[:0]
		}
		return nil
	}
}

// overTime makes a function of the values of one window, which is not empty.
func overTime(f func(values []float64) float64) func(*parser.MatrixSelector) windowFunction {
	return func(*parser.MatrixSelector) windowFunction {
		return func(w *Windows, _ labels.Labels, values []float64) error {
			for i := range values {
				if from, to := w.from[i], w.to[i]; from < to {
					if err := w.visit(to - from); err != nil {
						return err
					}
					values[i] = f(w.values[from:to])
				}
			}
			return nil
		}
	}
}

func firstOf(values []float64) float64 { return values[0] }
func lastOf(values []float64) float64  { return values[len(values)-1] }
func countOf(values []float64) float64 { return float64(len(values)) }
func oneOf([]float64) float64          { return 1 }

func maxOf(values []float64) float64 {
	most := values[0]
	for _, v := range values {
		if v > most || math.IsNaN(most) {
			most = v
		}
	}
	return most
}

func minOf(values []float64) float64 {
	least := values[0]
	for _, v := range values {
		if v < least || math.IsNaN(least) {
			least = v
		}
	}
	return least
}

func sumOf(values []float64) float64 {
	var sum, c float64
	for _, v := range values {
		sum, c = kahansum.Inc(v, sum, c)
	}
	if math.IsInf(sum, 0) {
		return sum
	}
	return sum + c
}

func meanOf(values []float64) float64 {
	var m mean
	for _, v := range values {
		m.Add(v)
	}
	return m.Value()
}

func resetsOf(values []float64) float64 {
	n := 0
	for i := 1; i < len(values); i++ {
		if values[i] < values[i-1] {
			n++
		}
	}
	return float64(n)
}

func changesOf(values []float64) float64 {
	n := 0
	for i := 1; i < len(values); i++ {
		if values[i] != values[i-1] && !(math.IsNaN(values[i]) && math.IsNaN(values[i-1])) {
			n++
		}
	}
	return float64(n)
}

// rate makes rate, increase and delta: the difference of the last and the first value of
// a window, with what counters lost by resets, extrapolated to the window's ends.
func rate(counter, perSecond bool) func(*parser.MatrixSelector) windowFunction {
	return func(m *parser.MatrixSelector) windowFunction {
		x := extrapolation{seconds: 1}
		if perSecond {
			x.seconds = m.Range.Seconds()
		}
		return func(w *Windows, _ labels.Labels, values []float64) error {
			w.resets = w.resets[:0]
			if counter {
				w.findResets()
			}
			reaches := x.of(w)
			next := 0 // The first reset that may be in the window.
			for i := range values {
				from, to := w.from[i], w.to[i]
				if to-from < 2 {
					continue
				}
				for next < len(w.resets) && w.resets[next] <= from {
					next++
				}
				if len(w.resets) > next {
					if err := w.visit(to - from); err != nil {
						return err
					}
				}
				first := w.values[from]
				increase := w.values[to-1] - first
				for _, r := range w.resets[next:] {
					if r >= to {
						break
					}
					increase += w.values[r-1]
				}
				factor := reaches[i].factor
				if counter && increase > 0 && first >= 0 && !(first >= 2*increase) { // Else zero is farther than any start.
					factor = x.notBelowZero(&reaches[i], first, increase)
				}
				values[i] = increase * factor
			}
			return nil
		}
	}
}

// findResets finds the resets of a whole series.
func (w *Windows) findResets() {
	values := w.values
	for i := 1; i < len(values); i++ {
		if values[i] < values[i-1] {
			w.resets = append(w.resets, int32(i))
		}
	}
}

// extrapolation is by how much more the windows cover than their samples do: to each end,
// if the first or the last sample is about as near as samples are to each other, or else
// half of that distance further. It depends on times alone, so it is computed once for all
// series whose samples are in the same places.
type extrapolation struct {
	seconds float64 // That the result is divided by.
	reaches []reach // One a step.
	places  int     // Of the windows that they are of.
}

// reach is of one window, in seconds.
type reach struct {
	sampled, toStart, toEnd float64
	factor                  float64
}

func (x *extrapolation) of(w *Windows) []reach {
	if x.places == w.places {
		return x.reaches
	}
	x.places = w.places
	x.reaches = slices.Grow(x.reaches[:0], w.Steps)[:w.Steps]
	for i := range x.reaches {
		if w.to[i]-w.from[i] >= 2 {
			x.reaches[i] = w.reach(i)
			x.reaches[i].factor = x.factor(&x.reaches[i], x.reaches[i].toStart)
		}
	}
	return x.reaches
}

func (x *extrapolation) factor(r *reach, toStart float64) float64 {
	return (r.sampled + toStart + r.toEnd) / r.sampled / x.seconds
}

// notBelowZero is the factor of a counter, which is not extrapolated to below zero.
func (x *extrapolation) notBelowZero(r *reach, first, increase float64) float64 {
	toStart := r.toStart
	if toZero := r.sampled * (first / increase); toZero < toStart {
		toStart = toZero
	}
	return x.factor(r, toStart)
}

func (w *Windows) reach(i int) reach {
	first, last := w.from[i], w.to[i]-1
	begin := w.Start + int64(i)*w.Step
	end := begin + w.Length
	toStart := float64(w.times[first]-begin) / 1000
	toEnd := float64(end-w.times[last]) / 1000
	sampled := float64(w.times[last]-w.times[first]) / 1000
	mean := sampled / float64(last-first)
	threshold := mean * 1.1
	if toStart >= threshold {
		toStart = mean / 2
	}
	if toEnd >= threshold {
		toEnd = mean / 2
	}
	return reach{sampled: sampled, toStart: toStart, toEnd: toEnd}
}

// instantRate makes irate and idelta: the difference of the last two values.
func instantRate(counter bool) func(*parser.MatrixSelector) windowFunction {
	return func(*parser.MatrixSelector) windowFunction {
		return func(w *Windows, _ labels.Labels, values []float64) error {
			for i := range values {
				last := w.to[i] - 1
				if last-w.from[i] < 1 {
					continue
				}
				v := w.values[last]
				if !counter || !(v < w.values[last-1]) {
					v -= w.values[last-1]
				}
				if counter {
					v /= float64(w.times[last]-w.times[last-1]) / 1000
				}
				values[i] = v
			}
			return nil
		}
	}
}
