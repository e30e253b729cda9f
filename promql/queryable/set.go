package queryable

import (
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/prometheus/prometheus/model/labels"
	prom "github.com/prometheus/prometheus/promql"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/budget"
	"herringbone/storage/limits"
	"herringbone/storage/queries"
	"herringbone/storage/series"
)

// seriesSet presents a series.Set that is opened at the first Next.
type seriesSet struct {
	querier *querier
	ctx     context.Context
	query   series.Query
	sorted  bool
	account *account

	set     series.Set
	found   []series.Series // If sorted: all of set, in labels.Compare's order.
	current series.Series
	err     error
	wide    map[string]series.Series // By label bytes; nil until a histogram is read.
}

// open selects the series of a query.
func (s *seriesSet) open(q series.Query) (series.Set, error) {
	if label, found := matchedReplicaLabel(s.ctx, q); found {
		return s.openReplica(q, label)
	}
	return s.openStored(q)
}

// openStored selects from the Source; the querier closes the set.
func (s *seriesSet) openStored(q series.Query) (series.Set, error) {
	tenants, err := TenantsOf(s.ctx, s.querier.fallback)
	if err != nil {
		return nil, err
	}
	set, err := s.querier.source.Select(s.ctx, tenants, q)
	if err != nil {
		return nil, err
	}
	s.querier.open = append(s.querier.open, set)
	return set, s.querier.checkSamplesKept(s.ctx, tenants, q) // Last: the set has what is dropped from now on.
}

// checkSamplesKept returns an error if the query needs samples that were dropped: what is
// left would be taken for all. Queries with substitutions are not checked: package
// aggregates has done that.
func (q *querier) checkSamplesKept(ctx context.Context, t series.TenantSet, query series.Query) error {
	if q.substitutions != nil || q.source.Aggregates == nil || query.NoSamples {
		return nil
	}
	known, err := q.source.Resolutions(ctx, t, query)
	if err != nil {
		return err
	}
	var kept int64
	for _, r := range known {
		if r.SamplesDropped {
			kept = max(kept, r.Millis)
		}
	}
	if kept == 0 {
		return nil
	}
	recordStatus(ctx, http.StatusUnprocessableEntity)
	var texts []string
	for _, m := range query.Matchers {
		texts = append(texts, m.String())
	}
	return &SamplesDroppedError{Expr: "{" + strings.Join(texts, ",") + "}", Why: "raw samples were requested", DroppedBelow: kept}
}

// sourceError is SourceError, and notes the status of an error that a retry may cure.
func (s *seriesSet) sourceError(err error) error {
	err = SourceError(limits.WrapTimeout(s.ctx, err))
	if errors.Is(err, tsdb.ErrNotReady) {
		recordStatus(s.ctx, http.StatusServiceUnavailable)
	}
	return err
}

func recordStatus(ctx context.Context, status int32) {
	if noted, ok := ctx.Value(StatusKey{}).(*atomic.Int32); ok {
		noted.Store(status)
	}
}

func (s *seriesSet) Next() bool {
	if s.err != nil {
		return false
	}
	if s.set == nil {
		if s.err = s.start(); s.err != nil {
			return false
		}
	}
	if s.sorted {
		return s.pop()
	}
	if !s.set.Next() {
		s.err = s.sourceError(errors.Join(s.set.Err(), s.account.all()))
		return false
	}
	s.current = s.set.At()
	return s.added(s.current)
}

// added reserves memory for a series that was found.
func (s *seriesSet) added(found series.Series) bool {
	s.err = s.sourceError(s.account.series(found.Labels()))
	return s.err == nil
}

func (s *seriesSet) start() error {
	if err := limits.QueryOf(s.ctx).CheckSelection(s.query); err != nil {
		return err
	}
	set, err := s.open(s.query)
	if err != nil {
		return s.sourceError(err)
	}
	s.set = set
	if !s.sorted {
		return nil
	}
	for set.Next() {
		s.found = append(s.found, set.At())
		if err := s.account.series(set.At().Labels()); err != nil {
			return s.sourceError(err)
		}
	}
	// Files are in series.Compare's order, which is the same but where a label's
	// name sorts before __name__.
	byLabels := func(a, b series.Series) int { return labels.Compare(a.Labels(), b.Labels()) }
	if !slices.IsSortedFunc(s.found, byLabels) {
		slices.SortFunc(s.found, byLabels)
	}
	return s.sourceError(errors.Join(set.Err(), s.account.all()))
}

func (s *seriesSet) pop() bool {
	if len(s.found) == 0 {
		return false
	}
	s.current, s.found = s.found[0], s.found[1:]
	return true
}

func (s *seriesSet) At() storage.Series {
	return &promSeries{series: s.current, set: s}
}

func (s *seriesSet) Err() error { return s.err }

// Warnings selects the series if Next has not: web/api/v1 asks for warnings first where it asks for
// labels alone.
func (s *seriesSet) Warnings() annotations.Annotations {
	if s.query.NoSamples && s.set == nil && s.err == nil {
		s.err = s.start()
	}
	return partialWarnings(s.ctx)
}

// promSeries presents one series.Series.
type promSeries struct {
	series series.Series
	set    *seriesSet
}

func (s *promSeries) Labels() labels.Labels { return s.series.Labels() }

// Iterator reads the series, into the arrays of reuse if it is one of ours.
func (s *promSeries) Iterator(reuse chunkenc.Iterator) chunkenc.Iterator {
	if s.set.query.NoSamples {
		return chunkenc.NewNopIterator()
	}
	it, ok := reuse.(*iterator)
	if !ok || it.owner != s.set.querier {
		it = s.set.querier.iterator()
	}
	it.read(s)
	return it
}

// read fills it with s.
func (it *iterator) read(s *promSeries) {
	it.first, it.at, it.err = 0, -1, nil
	it.floats[0].valid, it.floats[1].valid = false, false
	err := s.read(it.samples)
	if err == nil {
		err = it.owner.hold(s.set.ctx, it)
	}
	if err == nil {
		err = s.set.account.read(it.samples)
	}
	if err != nil {
		it.fail(limits.WrapTimeout(s.set.ctx, err))
		return
	}
	if s.set.wide != nil {
		it.first, _ = it.samples.Range(s.set.query.MinT, math.MaxInt64)
		it.at = it.first - 1
	}
}

// read reads the samples of s. If there are histograms, those of lead before
// the query's range come with them.
func (s *promSeries) read(dst *series.Samples) error {
	if s.set.wide != nil {
		return s.set.widened(s.series).Read(dst)
	}
	if err := s.series.Read(dst); err != nil || dst.Histograms == nil {
		return err
	}
	if err := s.set.widen(); err != nil {
		return err
	}
	return s.set.widened(s.series).Read(dst)
}

// widen selects the same series from lead earlier on, once.
func (s *seriesSet) widen() error {
	if s.wide != nil {
		return nil
	}
	s.wide = map[string]series.Series{}
	q := s.query
	q.MinT -= lead.Milliseconds()
	if q.MinT > s.query.MinT {
		q.MinT = math.MinInt64
	}
	q.Limit = 0 // It may be other series that come first there.
	set, err := s.open(q)
	if err != nil {
		return err
	}
	for set.Next() {
		s.wide[string(set.At().Labels().Bytes(nil))] = set.At()
	}
	return set.Err()
}

// widened returns the series that widen found for one of the set, or that one
// if there is none any more.
func (s *seriesSet) widened(of series.Series) series.Series {
	if w, ok := s.wide[string(of.Labels().Bytes(nil))]; ok {
		return w
	}
	return of
}

// querier reads for one query. What it hands out lives in its arrays until Close.
type querier struct {
	source     Tenants
	fallback   series.Tenant
	pool       *sync.Pool
	minT, maxT int64

	limit, held int64       // In samples; see hold.
	open        []io.Closer // Sets.
	iterators   []*iterator // Their arrays go back to the pool.

	substitutions *Substitutions

	trace   func(n int) *series.Trace
	selects int // So far; counted for trace and use.

	use      Use
	reserved int64 // Bytes, for arrays of iterators.
}

// iterator walks the columns of one series. The engine hands it back for the
// next series, so one pair of arrays serves a whole selector.
type iterator struct {
	samples *series.Samples
	first   int // Samples before it are only there for resetHint.
	at      int // first-1 before the first Next or Seek.
	err     error
	floats  [2]floatVersion

	owner  *querier
	weight int64 // What samples counts for in owner.held.
	// plain hides start timestamps from chunk encoders, which would answer with
	// a chunk type that older remote-read clients do not know.
	plain bool
}

// floatVersion is a decoded histogram.
type floatVersion struct {
	valid bool
	of    int
	h     series.HistogramDecoder
}

var _ chunkenc.Iterator = (*iterator)(nil)

// millis is int64. Under that name, go vet takes Seek for the one of io.Seeker.
type millis = int64

// fail ends the series with an error of its Source.
func (it *iterator) fail(err error) {
	it.samples.Reset()
	it.first, it.at, it.err = 0, -1, SourceError(err)
}

// kind is the type of the current sample.
func (it *iterator) kind() chunkenc.ValueType {
	switch {
	case !it.samples.IsHistogram(it.at):
		return chunkenc.ValFloat
	case it.samples.Histograms[it.at].HasFloatCounts():
		return chunkenc.ValFloatHistogram
	default:
		return chunkenc.ValHistogram
	}
}

func (it *iterator) Next() chunkenc.ValueType {
	if it.at+1 >= len(it.samples.Times) {
		it.at = len(it.samples.Times)
		return chunkenc.ValNone
	}
	it.at++
	return it.kind()
}

// Seek looks ahead in doubling steps, then searches what they enclose: the
// engine mostly moves by a few samples, sometimes by many.
func (it *iterator) Seek(t millis) chunkenc.ValueType {
	times := it.samples.Times
	low := max(it.at, it.first)
	if low >= len(times) {
		return chunkenc.ValNone
	}
	if times[low] < t {
		step := 1
		for low+step < len(times) && times[low+step] < t {
			low += step
			step *= 2
		}
		high := min(low+step, len(times))
		low += 1 + sort.Search(high-low-1, func(i int) bool { return times[low+1+i] >= t })
	}
	it.at = low
	if low >= len(times) {
		return chunkenc.ValNone
	}
	return it.kind()
}

func (it *iterator) At() (int64, float64) {
	return it.samples.Times[it.at], it.samples.Values[it.at]
}

func (it *iterator) AtT() int64 { return it.samples.Times[it.at] }

func (it *iterator) AtST() int64 {
	if it.plain {
		return 0
	}
	return it.samples.StartAt(it.at)
}

func (it *iterator) Err() error { return it.err }

// histogramWeight is what a histogram counts for in float samples.
const histogramWeight = 32

// hold charges the arrays of it to the query and refuses those beyond its
// limit. Only functions that keep all iterators open, like timestamp(), hold
// more than one series' samples.
func (q *querier) hold(ctx context.Context, it *iterator) error {
	weight := int64(it.samples.Len()) + histogramWeight*int64(len(it.samples.Histograms))
	q.held += weight - it.weight
	it.weight = weight
	if q.limit > 0 && q.held > q.limit {
		return prom.ErrTooManySamples("reading series")
	}
	return q.reserve(ctx)
}

// arrayStep is the step in which memory for the arrays of iterators is reserved.
const arrayStep = 4 << 10

// reserve reserves memory for the arrays that the iterators have.
func (q *querier) reserve(ctx context.Context) error {
	more := q.held*pointBytes - q.reserved
	if more <= 0 {
		return nil
	}
	more += arrayStep
	if err := budget.Reserve(ctx, more); err != nil {
		return err
	}
	q.reserved += more
	return nil
}

// Close ends the use of everything that the querier has handed out.
func (q *querier) Close() error {
	var errs []error
	for _, set := range q.open {
		errs = append(errs, set.Close())
	}
	for _, it := range q.iterators {
		it.samples.Reset()
		q.pool.Put(it.samples)
		it.samples = &series.Samples{}
	}
	q.open, q.iterators = nil, nil
	return errors.Join(errs...)
}

// iterator makes an iterator whose arrays live until Close.
func (q *querier) iterator() *iterator {
	it := &iterator{samples: q.pool.Get().(*series.Samples), owner: q, at: -1}
	q.iterators = append(q.iterators, it)
	return it
}

// UseKind says what the reader of a Queryable keeps in memory.
type UseKind int

// The kinds of use.
const (
	kept      UseKind = iota // All samples, in an answer that is encoded whole: remote-read's SAMPLES.
	Evaluated                // Points of steps: the engine. Its histograms have no empty spans.
	Newest                   // One sample a series: federation.
	streamed                 // Frames: remote-read's chunks.
)

// Use says how much memory a query needs. It is reserved in the budget of the query's
// context.
type Use struct {
	Kind UseKind
	// Copies is how many matrices of the series of the n-th Select are alive at
	// once. nil: two.
	Copies func(n int) int
	// Lookback is how long a sample is current, in milliseconds.
	Lookback int64
}

// What is reserved, in bytes: the sizes of Prometheus' types, and figures that were
// measured, see TestEstimates.
const (
	pointBytes = 16 // A sample, a point.
	// A point of a range vector, whose slice grows by appending.
	appendedBytes = 21
	// Of a histogram beside its buckets and spans.
	histogramBytes = 256
	// A series of a set, with what finds it.
	seriesBytes = 160
	// A series of a matrix, and what is made of it step by step.
	matrixBytes = 250
	// Of remote-read: a sample as it is sent, marshaled and compressed; a label.
	sentBytes      = 64
	sentLabelBytes = 48
	// Frames that are under way.
	frameBytes = 2 << 20

	// The greatest step in which memory is reserved.
	accountStep = 64 << 10
	// After so many series, the need of the others is estimated.
	foretelling = 64
)

func stringsBytes(list []string) int64 {
	sum := int64(len(list)) * int64(unsafe.Sizeof(""))
	for _, s := range list {
		sum += int64(len(s))
	}
	return sum
}

// account reserves memory for one Select. A nil one, of a query without a budget or limits,
// reserves nothing. It is used by one goroutine.
type account struct {
	ctx         context.Context
	running     *queries.Running
	reservation *budget.Reservation
	limits      *limits.Query
	use         Use
	copies      int64
	labelsOnly  bool

	steps  int64 // Of the evaluation; 0: all samples are points.
	step   int64 // Milliseconds.
	window int64 // How long a sample counts, in milliseconds.

	found    int   // Series.
	done     int   // Of them that were read.
	points   int64 // Bytes of those.
	used     int64 // Bytes, with those of points.
	reserved int64 // Bytes; at least used after a call.
}

func newAccount(ctx context.Context, use Use, n int, hints *storage.SelectHints) *account {
	r := budget.ReservationOf(ctx)
	if r == nil && limits.QueryOf(ctx) == nil {
		return nil
	}
	a := &account{ctx: ctx, running: queries.Of(ctx), reservation: r, limits: limits.QueryOf(ctx), use: use, copies: 2}
	if use.Copies != nil {
		a.copies = int64(use.Copies(n))
	}
	if hints == nil {
		return a
	}
	a.labelsOnly = hints.Func == "series"
	a.window = use.Lookback
	if hints.Range > 0 {
		a.window = hints.Range
	}
	a.step = max(hints.Step, 1)
	switch {
	case hints.Step > 0:
		a.steps = max((hints.End-hints.Start-a.window)/a.step+1, 1)
	case hints.Range == 0 || hints.Func != "":
		a.steps = 1
	default: // A range vector is the answer.
		a.copies = 1
	}
	return a
}

// series reserves memory for one more series.
func (a *account) series(ls labels.Labels) error {
	if a == nil {
		return nil
	}
	if err := a.limits.AddSeries(1); err != nil {
		return err
	}
	a.found++
	n := int64(seriesBytes)
	switch a.use.Kind {
	case Evaluated:
		n += matrixBytes * a.copies
	case kept:
		if !a.labelsOnly {
			n += int64(ls.Len()) * sentLabelBytes
		}
	case Newest:
		n += int64(ls.Len())*sentLabelBytes + matrixBytes
	}
	return a.grow(n)
}

// all is called when all series were found.
func (a *account) all() error {
	if a == nil {
		return nil
	}
	return a.grow(0)
}

// read reserves memory for what is kept of the samples of one series.
func (a *account) read(s *series.Samples) error {
	if a == nil {
		return nil
	}
	if err := a.ctx.Err(); err != nil {
		return err
	}
	a.running.Read(s.Len())
	if err := a.limits.AddSamples(s.Len()); err != nil {
		return err
	}
	var n int64
	switch a.use.Kind {
	case Evaluated:
		n = a.copies * a.kept(s) * pointSize(s, a.plainBytes())
	case kept:
		n = int64(s.Len()) * pointSize(s, sentBytes)
	case streamed:
		n = min(int64(s.Len())*pointSize(s, pointBytes)/4, frameBytes-a.points)
	}
	a.done++
	a.points += n
	return a.grow(n)
}

func (a *account) plainBytes() int64 {
	if a.steps == 0 {
		return appendedBytes
	}
	return pointBytes
}

// kept is how many points the engine makes of the samples of one series, at most.
func (a *account) kept(s *series.Samples) int64 {
	n := int64(s.Len())
	if a.steps == 0 || n == 0 {
		return n
	}
	spanned := (s.Times[n-1]-s.Times[0]+a.window)/a.step + 1
	return min(a.steps, spanned, n*(a.window/a.step+1))
}

// pointSize is the bytes of one point of s, where one without a histogram has
// plain. Histograms of one series are about equal: the last one speaks for all.
func pointSize(s *series.Samples, plain int64) int64 {
	n := len(s.Histograms)
	if n == 0 || !s.IsHistogram(n-1) {
		return plain
	}
	return plain + histogramBytes + int64(s.Histograms[n-1].BucketBytes())
}

// grow reserves n bytes, and also what the other series will need if they are like those
// that were read: a query should wait before it has read most of its series, not after.
func (a *account) grow(n int64) error {
	a.used += n
	want := a.used
	if a.done >= foretelling && a.done < a.found {
		want += a.points / int64(a.done) * int64(a.found-a.done)
	}
	if a.used > a.reserved || a.done == foretelling {
		// What is only expected never makes a query too large.
		return a.reserve(max(a.used, min(want+min(a.used/8, accountStep), a.reserved+a.reservation.Left()/2)))
	}
	if a.done == a.found && a.done > foretelling && a.reserved > a.used {
		a.reservation.Shrink(a.reserved - a.used)
		a.reserved = a.used
	}
	return nil
}

func (a *account) reserve(want int64) error {
	more := want - a.reserved
	if more <= 0 {
		return nil
	}
	if err := a.reservation.Grow(a.ctx, more); err != nil {
		return err
	}
	a.reserved = want
	return nil
}
