package columnar

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/promql/parser"

	"herringbone/internal/work"
	"herringbone/promql/queryable"
	"herringbone/storage/series"
)

// This file makes rows of the samples that selectors find: those that are current
// at each step, and what functions of range vectors make of the samples in
// each step's window, which may be those of a subquery.
//
// Series are read by several cores. window.go computes the rows.

// computer makes the rows of one selector. Each core has its own.
type computer interface {
	// Focus returns the steps at which a series may have a value, and restricts the next Compute to them.
	Focus(s *series.Samples) span
	// Compute fills values, which are absent, for those steps. It may change the samples, which have no
	// histograms.
	Compute(metric labels.Labels, s *series.Samples, values []float64) error
}

// computeRow sets the span and values of r, which may be empty. buffer has room for all steps.
func computeRow(c computer, r *Row, s *series.Samples, buffer []float64) error {
	steps := c.Focus(s)
	r.First, r.Values = steps.first, buffer[:steps.len()]
	if len(r.Values) == 0 {
		return nil
	}
	clearRow(r.Values)
	err := c.Compute(r.Metric, s, r.Values)
	r.trim()
	return err
}

const (
	// Series are taken in portions, by whichever core is free: of so many, or of several times that while the
	// rows of one take little memory and each core has its share of portions. A core may have to wait for its turn
	// after each.
	minPortion, maxPortion, maxPortionBytes, sharesOfCore = 16, 1024, 128 << 10, 4
	// maxNativeBytes ends a portion of native histograms early.
	maxNativeBytes = 1 << 20
	// worthCores is how many series are worth several cores: fewer are read by one.
	worthCores = 3 * minPortion
	// Bytes of a series that was found, with its labels.
	foundBytes = 256
)

// reading is one selector that is read. Its series are shared out to workers, and
// their rows are put out in the order of the series.
type reading struct {
	*Evaluator
	choice *queryable.Choice // nil if the selector reads only raw samples.
	found  []series.Series
	out    Sink
	// Rows have no labels, as nobody looks at them: to make those of a million series
	// takes longer than to count them.
	unlabelled bool
	use        nativeUse
	maxPortion int

	portion atomic.Int64 // It shrinks if the series turn out to have histograms.
	next    atomic.Int64 // The first series that nobody has taken.
	failed  atomic.Bool

	seriesRead, samplesRead atomic.Int64 // Counted only for Query.Progress.

	mu       sync.Mutex // Guards what follows, and all calls of out.
	turn     *sync.Cond
	finished int   // Series that were put out.
	err      error // The first one.
}

// worker is one core's part of a reading.
type worker struct {
	*reading
	*buffers
	computer computer
	reserved int64 // Bytes, for samples and downsampled.
	computed []Row // Of the current portion.

	nativeComputer nativeComputer // Set together with computer, if the selector supports histograms.
	decoder        histogramDecoder
	pool           histogramPool
}

// buffers are the arrays of a worker. They are pooled, because a dashboard sends many queries that each read a few long series.
type buffers struct {
	samples     series.Samples
	downsampled queryable.Downsampled
	rows        []float64
}

var bufferPool = sync.Pool{New: func() any { return new(buffers) }}

// maxPooledBytes keeps the buffers of unusually long series out of the pool, where no query accounts for them.
const maxPooledBytes = 16 << 20

// release returns the worker's buffers to the pool.
func (w *worker) release() {
	if w.pool.reserved > 0 {
		w.Shrink(w.pool.reserved)
	}
	points := int64(cap(w.samples.Times) + cap(w.downsampled.Samples.Times))
	size := points*pointBytes + int64(cap(w.downsampled.Aggregates.Ends))*aggregateBytes + int64(cap(w.rows))*8
	if size <= maxPooledBytes {
		w.samples.Reset() // Drops references to histograms.
		w.downsampled.Reset()
		bufferPool.Put(w.buffers)
	}
}

// read selects series and puts out a row for each that has a value. q says which
// samples the rows are made of. newComputer is called once a core, by this goroutine.
func read(e *Evaluator, n *parser.VectorSelector, q series.Query, newComputer func(*worker) computer, out Sink) error {
	// The last bits of an aggregate depend on the order of its series. A range query uses the same order for every part of
	// its range, because parts are cached, and evaluated on other nodes. Counts do not depend on it.
	instant := e.Query.Statement.Interval == 0 && e.Grid.Steps <= 1
	q.Matchers, q.Unsorted = n.LabelMatchers, instant || q.Presence != 0
	q.AnyOrder = q.Presence != 0 && e.Unlabelled(n) // The series are only counted.
	set, err := e.Find(n, q)
	if err != nil {
		return err
	}
	defer set.Close()
	r := &reading{Evaluator: e, choice: e.Query.Substitutions.Of(n.LabelMatchers), out: out, unlabelled: e.Unlabelled(n), use: e.nativeUses[n]}
	r.turn = sync.NewCond(&r.mu)
	for set.Next() {
		if err := e.Limits.AddSeries(1); err != nil {
			return err
		}
		if len(r.found) == cap(r.found) {
			if err := e.Grow(int64(max(len(r.found), minPortion)) * foundBytes); err != nil {
				return err
			}
			r.found = slices.Grow(r.found, len(r.found)) // append copies long lists four times as often.
		}
		r.found = append(r.found, set.At())
	}
	if err := set.Err(); err != nil {
		return err
	}
	cores := e.Query.Cores
	if len(r.found) < worthCores {
		cores = 1
	}
	r.maxPortion = portionOf(len(r.found), cores, e.Grid.Steps)
	r.portion.Store(int64(r.maxPortion))
	return r.share(cores, newComputer)
}

// portionOf is how many series a core takes at a time.
func portionOf(found, cores, steps int) int {
	n := minPortion
	for n < maxPortion && 2*n*steps*8 <= maxPortionBytes && 2*n*cores*sharesOfCore <= found {
		n *= 2
	}
	return n
}

// share reads with several workers, of which this goroutine is one.
func (r *reading) share(cores int, newComputer func(*worker) computer) error {
	workers := make([]*worker, cores)
	for i := range workers {
		workers[i] = &worker{reading: r, buffers: bufferPool.Get().(*buffers), pool: histogramPool{evaluator: r.Evaluator}}
		defer workers[i].release()
		workers[i].computer = newComputer(workers[i])
	}
	stop := func() { r.fail(nil) } // Nobody waits for its turn.
	work.Run(cores, stop, r.Limits.Share(func(i int) { r.work(workers[i]) }))
	return r.err
}

func (r *reading) fail(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.err == nil {
		r.err = err
	}
	r.failed.Store(true)
	r.turn.Broadcast()
}

// work takes portions until there is none.
func (r *reading) work(w *worker) {
	most := min(r.maxPortion, len(r.found))
	size := most * r.Grid.Steps
	if err := r.Grow(int64(size) * 8); err != nil {
		r.fail(err)
		return
	}
	w.rows, w.computed = slices.Grow(w.rows[:0], size)[:size], make([]Row, most)
	for !r.failed.Load() {
		portion := r.portion.Load()
		first := int(r.next.Add(portion) - portion)
		if first >= len(r.found) {
			return
		}
		if err := w.compute(first, min(first+int(portion), len(r.found))); err != nil {
			r.fail(err)
		}
	}
}

// row is the buffer for the i-th row of the portion in hand.
func (w *worker) row(i int) []float64 { return w.rows[i*w.Grid.Steps : (i+1)*w.Grid.Steps] }

// compute puts out the rows of the series from first up to, but not including, end.
func (w *worker) compute(first, end int) error {
	for next := first; next < end && !w.failed.Load(); {
		if err := w.computeOne(w.found[next], next-first); err != nil {
			return err
		}
		next++
		if next < end && w.pool.bytesInUse() < maxNativeBytes {
			continue
		}
		if next < end { // A worker that waits for its turn within a portion does not run beside the others.
			w.portion.Store(int64(next - first))
		}
		if err := w.put(first, next-first); err != nil {
			return err
		}
		first = next
	}
	return nil
}

// computeOne fills w.computed[i].
func (w *worker) computeOne(s series.Series, i int) error {
	if err := w.Done(); err != nil {
		return err
	}
	if err := w.load(s); err != nil {
		return err
	}
	r := &w.computed[i]
	r.Histograms = nil
	if !w.unlabelled {
		r.Metric = s.Labels()
	}
	if w.samples.Histograms != nil {
		return w.computeNativeRow(r, w.row(i))
	}
	return computeRow(w.computer, r, &w.samples, w.row(i))
}

// load reads the samples of a series.
func (w *worker) load(s series.Series) error {
	var n int
	var err error
	if w.choice != nil {
		n, err = w.loadDownsampled(s)
	} else {
		err = s.Read(&w.samples)
		n = w.samples.Len()
	}
	if err != nil {
		return err
	}
	w.Running.Read(n)
	if err := w.Limits.AddSamples(n); err != nil {
		return err
	}
	switch {
	case w.samples.Histograms != nil && !w.use.supported:
		return errNativeShape
	case max(n, w.samples.Len()) > w.Options.MaxSamples:
		return fallback("a series exceeds the query's sample limit")
	}
	if progress := w.Query.Progress; progress != nil {
		done, samples := w.seriesRead.Add(1), w.samplesRead.Add(int64(w.samples.Len()))
		remaining := samples * (int64(len(w.found)) - done) / done
		if w.samples.Histograms != nil && w.use.returned {
			remaining = 0
		}
		if err := progress(w.samples.Len(), remaining); err != nil {
			return err
		}
	}
	// The capacity of a pooled array depends on earlier queries. So this counts the length, and the quarter that append adds to it.
	used := int64(w.samples.Len())*pointBytes + w.samples.HistogramBytes() + w.downsampledBytes()
	if more := used + used/4 - w.reserved; more > 0 {
		w.reserved += more
		return w.Grow(more)
	}
	return nil
}

// put waits for the turn of series first, and puts out n rows.
func (w *worker) put(first, n int) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.finished != first && !w.failed.Load() {
		w.turn.Wait()
	}
	if w.failed.Load() {
		return nil
	}
	for _, r := range w.computed[:n] {
		if len(r.Values) == 0 {
			continue
		}
		if err := w.out(r); err != nil {
			return err
		}
		for _, h := range r.Histograms {
			w.pool.recycle(h)
		}
	}
	w.finished += n
	w.turn.Broadcast()
	return nil
}

// evalLookback evaluates an instant vector selector: the newest sample of each step that is
// not older than the lookback, unless it is a staleness marker.
func evalLookback(e *Evaluator, n *parser.VectorSelector, out Sink) error {
	return readCurrent(e, n, false, out)
}

// readCurrent reads the current samples of a selector: their values, or their times in
// seconds. Series without any are left out.
func readCurrent(e *Evaluator, n *parser.VectorSelector, times bool, out Sink) error {
	l := lookups(e, n)
	l.Times = times
	first, last := l.First, l.First+int64(l.Steps-1)*l.Step
	if n.Timestamp == nil {
		last = e.Grid.End - millis(n.OriginalOffset)
	}
	q := series.Query{MinT: first - l.Back + 1, MaxT: last, Newest: first == last && !e.nativeUses[n].comparesResets()}
	if !times && e.OnlyPresence(n) {
		q.Presence = l.Back
	}
	return read(e, n, q, func(w *worker) computer {
		r := newCurrentReader(l)
		w.nativeComputer = r.nativeComputer(w)
		return r
	}, out)
}

func lookups(e *Evaluator, n *parser.VectorSelector) Lookups {
	l := Lookups{Steps: e.Grid.Steps, First: e.Grid.Start, Step: e.Grid.Step, Back: millis(e.Options.LookbackDelta)}
	if n.Timestamp != nil {
		l.First, l.Step = *n.Timestamp, 0
	}
	l.First -= millis(n.OriginalOffset)
	return l
}

// evalRangeCall evaluates a function of a range vector, which is argument at.
func evalRangeCall(e *Evaluator, n *parser.Call, at int, out Sink) error {
	nested, _ := n.Args[at].(*parser.SubqueryExpr)
	number := e.calls[n]
	n = asSelector(n, at)
	var function func() windowFunction
	warnings, err := e.Aside(func() (err error) { function, err = rangeFunction(e, n, at); return err })
	if err != nil {
		return err
	}
	m := n.Args[at].(*parser.MatrixSelector)
	var readers []*windowReader
	newReader := func(w *worker) computer { // w is nil for a subquery.
		r := newWindowReader(places(e, m), function(), e.Done)
		readers = append(readers, r)
		if w == nil {
			return r
		}
		return w.rangeComputer(r, n.Func.Name, m)
	}
	c := &calledRows{
		Evaluator: e, call: n, number: number, out: out, distinct: distinct{},
		keepsName: n.Func.Name == "last_over_time" || n.Func.Name == "first_over_time",
	}
	if nested != nil {
		if err := readSubquery(e, nested, newReader(nil), c); err != nil {
			return err
		}
		e.Warnings.Merge(warnings)
	} else {
		e.Warnings.Merge(warnings)
		if err := readWindows(e, m, newReader, c); err != nil {
			return err
		}
	}
	for _, r := range readers {
		e.Warnings.Merge(r.Warnings)
	}
	return nil
}

// rangeComputer extends r to what stored series can have besides plain floats.
func (w *worker) rangeComputer(r *windowReader, function string, m *parser.MatrixSelector) computer {
	if w.use.supported {
		w.nativeComputer = newNativeRate(w, r, function, m)
	}
	needsStarts := w.Options.UseStarts && usesStarts[function]
	if w.choice != nil {
		downsampled := &downsampledReader{raw: r, choice: w.choice, series: &w.downsampled}
		if needsStarts {
			return withoutStarts{downsampled}
		}
		return downsampled
	}
	if needsStarts {
		return &startsReader{windowReader: r, general: newWindowCall(function, m)}
	}
	return r
}

// places are the windows of a selector.
func places(e *Evaluator, n *parser.MatrixSelector) Places {
	selector := n.VectorSelector.(*parser.VectorSelector)
	first, step := e.Grid.Start, e.Grid.Step
	if selector.Timestamp != nil {
		first, step = *selector.Timestamp, 0
	}
	return Places{
		Steps: e.Grid.Steps, Start: first - millis(selector.OriginalOffset) - millis(n.Range), Step: step, Length: millis(n.Range),
		First: e.Grid.Start, Every: e.Grid.Step,
	}
}

// readWindows reads the samples of all windows of a selector.
func readWindows(e *Evaluator, m *parser.MatrixSelector, newReader func(*worker) computer, c *calledRows) error {
	selector := m.VectorSelector.(*parser.VectorSelector)
	first, last := e.Grid.Start, e.Grid.End
	if selector.Timestamp != nil {
		first, last = *selector.Timestamp, *selector.Timestamp
	}
	offset := millis(selector.OriginalOffset)
	return read(e, selector, series.Query{MinT: first - offset - millis(m.Range) + 1, MaxT: last - offset}, newReader, c.pass)
}

// rangeFunction returns what makes the function of a call for one core.
func rangeFunction(e *Evaluator, n *parser.Call, at int) (func() windowFunction, error) {
	scalars := make([][]float64, 0, len(n.Args)-1)
	for i, arg := range n.Args {
		if i == at {
			continue
		}
		values, err := e.Scalar(arg)
		if err != nil {
			return nil, err
		}
		scalars = append(scalars, values)
	}
	return func() windowFunction {
		var separate windowFunction
		if f := windowFunctions[n.Func.Name]; f != nil {
			separate = f(n.Args[at].(*parser.MatrixSelector))
		} else {
			separate = engineFunction(n, scalars)
		}
		if n.Func.Name == "quantile_over_time" {
			separate = selectingQuantiles(scalars[0], separate)
		}
		if e.Query.separateWindows {
			return separate
		}
		return withSharing(n.Func.Name, scalars, separate)
	}, nil
}

// calledRows passes on the rows that a function of a range vector made.
type calledRows struct {
	*Evaluator
	call      *parser.Call
	out       Sink
	distinct  distinct
	keepsName bool
	number    int // See infoKey.
}

// pass puts out the row of one series, if it has any value.
func (c *calledRows) pass(of Row) error {
	if isEmptyRow(of.Values) {
		return nil
	}
	expectsCounter := c.call.Func.Name == "rate" || c.call.Func.Name == "increase"
	if expectsCounter && of.Histograms == nil {
		if err := c.noteNonCounter(&of); err != nil {
			return err
		}
	}
	if !c.keepsName {
		of.Metric, of.DropName = c.Unnamed(of.Metric), true
	}
	if !c.Options.LateNames {
		if err := c.distinct.Add(of.Metric); err != nil {
			return err
		}
	}
	return c.out(of)
}

// rangeArgument finds the argument that is a range vector.
func rangeArgument(n *parser.Call) (at int, ok bool) {
	for i, arg := range n.Args {
		if arg.Type() == parser.ValueTypeMatrix {
			return i, true
		}
	}
	return 0, false
}

// asSelector returns the call with a selector in the place of a subquery, because functions
// expect one. It has the same windows and, like the engine's, no position in the text.
func asSelector(n *parser.Call, at int) *parser.Call {
	s, ok := n.Args[at].(*parser.SubqueryExpr)
	if !ok {
		return n
	}
	call := *n
	call.Args = append(parser.Expressions{}, n.Args...)
	call.Args[at] = &parser.MatrixSelector{
		Range:          s.Range,
		VectorSelector: &parser.VectorSelector{OriginalOffset: s.OriginalOffset, Timestamp: s.Timestamp},
	}
	return &call
}

// maxSteps bounds the steps of one evaluation: buffers have room for each.
const maxSteps = 50_000

// subqueryGrid returns the steps of a subquery: multiples of its step that lie within the outer
// windows.
func subqueryGrid(outer Grid, n *parser.SubqueryExpr, o *Options) Grid {
	if outer.Steps == 0 {
		return outer
	}
	offset := millis(n.OriginalOffset)
	if n.Timestamp != nil {
		offset += outer.Start - *n.Timestamp
	}
	step := millis(n.Step)
	if step == 0 {
		step = millis(o.SubqueryStep)
	}
	begin := outer.Start - offset - millis(n.Range) // Not in the first window.
	start := step * (begin / step)
	if start <= begin {
		start += step
	}
	return newGrid(start, outer.At(outer.Steps-1)-offset, step)
}

// subquerySteps is subqueryGrid within maxSteps.
func subquerySteps(e *Evaluator, n *parser.SubqueryExpr) (Grid, error) {
	g := subqueryGrid(e.Grid, n, e.Options)
	if g.Steps > maxSteps {
		return g, fallback("a subquery has more than %d steps", maxSteps)
	}
	return g, nil
}

// readSubquery evaluates a subquery and applies a function to each of its series at once.
func readSubquery(e *Evaluator, n *parser.SubqueryExpr, r computer, c *calledRows) error {
	g, err := subquerySteps(e, n)
	if err != nil || g.Steps == 0 {
		return err
	}
	var samples series.Samples
	values := make([]float64, e.Grid.Steps)
	return e.At(g).Run(n.Expr, func(one Row) error {
		if err := e.Done(); err != nil {
			return err
		}
		samples.Reset()
		for i, v := range one.Values {
			if !isAbsent(v) {
				samples.AppendFloat(g.At(one.First+i), v, 0)
			}
		}
		if err := computeRow(r, &one, &samples, values); err != nil {
			return err
		}
		return c.pass(one)
	})
}
