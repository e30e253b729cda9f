package queryable

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// bucketSet presents an aggregate.Set, which is opened at the first Next,
// as series of samples: a bucket is one sample at the time of one of its own.
// What the sample's value is depends on the column that the selector's function
// asks for.
type bucketSet struct {
	choice        *Choice
	substitutions *Substitutions
	samples       seriesSet // The same Select without aggregates.

	set     aggregate.Set
	current aggregate.Series
	err     error

	// Of the series whose iterator was handed out last: functions on rows are
	// evaluated for one series after the other.
	merger merger
	noted  bool // It was said of it that it may not be a counter.
}

// newBucketSet widens the query to whole buckets: all that begin or, if the
// answer is approximate, end in its range.
func newBucketSet(ctx context.Context, q *querier, m *Substitutions, c *Choice, query series.Query, a *account) *bucketSet {
	query.MinT = FloorTo(query.MinT-1, c.Combined) + 1
	if c.Approximate {
		query.MaxT = CeilTo(query.MaxT, c.Combined)
	} else {
		query.MaxT = FloorTo(query.MaxT, c.Combined)
	}
	return &bucketSet{choice: c, substitutions: m, samples: seriesSet{querier: q, ctx: ctx, query: query, account: a}}
}

func (s *bucketSet) Next() bool {
	if s.err != nil {
		return false
	}
	if s.set == nil {
		if s.err = s.open(); s.err != nil {
			return false
		}
	}
	if !s.set.Next() {
		s.err = SourceError(errors.Join(s.set.Err(), s.samples.account.all()))
		return false
	}
	s.current = s.set.At()
	s.err = SourceError(s.samples.account.series(s.current.Labels()))
	return s.err == nil
}

func (s *bucketSet) open() error {
	q := s.samples.querier
	tenants, err := TenantsOf(s.samples.ctx, q.fallback)
	if err != nil {
		return err
	}
	c := s.choice
	wanted := aggregate.Query{Query: s.samples.query, Resolution: c.Combined, Coarsest: c.Resolution, Columns: c.Reads}
	set, err := s.substitutions.Source.SelectAggregates(s.samples.ctx, tenants, wanted)
	if err != nil {
		return SourceError(err)
	}
	s.set = set
	q.open = append(q.open, set)
	return nil
}

func (s *bucketSet) At() storage.Series                { return &bucketSeries{Series: s.current, set: s} }
func (s *bucketSet) Err() error                        { return s.err }
func (s *bucketSet) Warnings() annotations.Annotations { return nil }

// bucketSeries presents one aggregate.Series.
type bucketSeries struct {
	aggregate.Series
	set *bucketSet
}

// Iterator reads the series, into the arrays of reuse if it is one of ours.
func (s *bucketSeries) Iterator(reuse chunkenc.Iterator) chunkenc.Iterator {
	q := s.set.samples.querier
	it, ok := reuse.(*iterator)
	if !ok || it.owner != q {
		it = q.iterator()
	}
	s.set.noted = false
	s.read(it)
	return it
}

func (s *bucketSeries) read(it *iterator) {
	m := &s.set.merger
	m.rows = false
	if err := s.Series.Read(&m.samples, &m.buckets); err != nil {
		it.fail(err)
		return
	}
	if s.needsSamples(m) {
		if err := s.set.samples.widen(); err != nil {
			it.fail(err)
			return
		}
		it.read(&promSeries{series: onlySamples{s.Series}, set: &s.set.samples})
		return
	}
	it.samples.Reset()
	it.first, it.at, it.err = 0, -1, nil
	it.floats[0].valid, it.floats[1].valid = false, false
	if m.buckets.Len() == 0 {
		*it.samples, m.samples = m.samples, *it.samples
	} else {
		m.merge(it.samples, s.set.choice.Column)
	}
	err := s.lead(it)
	if err == nil {
		err = it.owner.hold(s.set.samples.ctx, it)
	}
	if err == nil {
		err = s.set.samples.account.read(it.samples)
	}
	if err != nil {
		it.fail(err)
	}
}

// lead puts the sample before a histogram that comes first before it, so that
// resetHint finds it there.
func (s *bucketSeries) lead(it *iterator) error {
	if it.samples.Len() == 0 || it.samples.HistogramAt(0) == nil {
		return nil
	}
	if err := s.set.samples.widen(); err != nil {
		return err
	}
	all, before := &series.Samples{}, &series.Samples{} // The merger has those of rows.
	if err := s.set.samples.widened(onlySamples{s.Series}).Read(all); err != nil {
		return err
	}
	if _, to := all.Range(math.MinInt64, it.samples.Times[0]-1); to > 0 {
		before.AppendRange(all, to-1, to)
		before.AppendRange(it.samples, 0, it.samples.Len())
		it.samples = before
		it.first, it.at = 1, 0
	}
	return nil
}

// needsSamples reports whether s is to be read from samples although the set is
// not: histograms, of which the one before the range must be known, and counters
// whose resets a bucket does not tell because it begins or ends with NaN.
func (s *bucketSeries) needsSamples(m *merger) bool {
	if m.buckets.Len() == 0 {
		return m.samples.Histograms != nil
	}
	if s.set.choice.Column != ColumnRows || s.set.choice.DroppedBelow > 0 {
		return false
	}
	return !m.buckets.TellsResets()
}

// onlySamples is a series.Series of the samples alone.
type onlySamples struct{ aggregate.Series }

func (s onlySamples) Read(dst *series.Samples) error {
	return s.Series.Read(dst, &aggregate.Buckets{})
}

// FloorTo rounds t down to a multiple of step.
func FloorTo(t, step int64) int64 {
	over := t % step
	if over < 0 {
		over += step
	}
	return t - over
}

// CeilTo rounds t up to a multiple of step.
func CeilTo(t, step int64) int64 { return -FloorTo(-t, step) }

// Column is the value of a bucket that the engine gets as a sample. A staleness
// marker after the bucket's samples is a sample of its own.
type Column uint8

const (
	ColumnLast  Column = iota // The last sample.
	columnFirst               // The first sample.
	columnMin                 // The least value, at the time of the last sample.
	columnMax                 // The greatest, likewise.
	// ColumnRows: the number of a row, which holds all that a rowFunction needs, at
	// the time of the last sample. Samples are rows too.
	ColumnRows
)

// columnUse is what a function does with buckets.
type columnUse struct {
	Column Column
	Reads  aggregate.Columns
}

// Columns are the range functions that can be answered from buckets, and from
// which column.
var Columns = map[string]columnUse{
	"last_over_time":        {ColumnLast, aggregate.Last},
	"ts_of_last_over_time":  {ColumnLast, aggregate.Last},
	"present_over_time":     {ColumnLast, aggregate.Last},
	"absent_over_time":      {ColumnLast, aggregate.Last},
	"first_over_time":       {columnFirst, aggregate.First},
	"ts_of_first_over_time": {columnFirst, aggregate.First},
	"min_over_time":         {columnMin, aggregate.Min},
	"max_over_time":         {columnMax, aggregate.Max},
	"count_over_time":       {ColumnRows, 0},
	"sum_over_time":         {ColumnRows, aggregate.Sum},
	"avg_over_time":         {ColumnRows, aggregate.Sum},
	"rate":                  {ColumnRows, aggregate.First | aggregate.Last | aggregate.Increase},
	"increase":              {ColumnRows, aggregate.First | aggregate.Last | aggregate.Increase},
	"delta":                 {ColumnRows, aggregate.First | aggregate.Last},
}

// merger puts the samples and buckets of one series into one order.
type merger struct {
	samples series.Samples
	buckets aggregate.Buckets
	rows    bool // The values that merge made are numbers of rows.
}

// merge replaces what is in dst by samples and buckets.
func (m *merger) merge(dst *series.Samples, c Column) {
	m.rows = c == ColumnRows
	n := m.samples.Len() + m.buckets.Len()
	dst.Times, dst.Values = slices.Grow(dst.Times, n), slices.Grow(dst.Values, n)
	next := 0
	for i := range m.buckets.Len() {
		if next < m.samples.Len() {
			for by := m.by(i); next < m.samples.Len() && m.samples.Times[next] < by; next++ {
				m.sample(dst, next)
			}
		}
		m.bucket(dst, i, c)
	}
	for ; next < m.samples.Len(); next++ {
		m.sample(dst, next)
	}
}

// by returns a time that tells samples before bucket i, which are earlier, from those
// after it: no sample is inside a bucket.
func (m *merger) by(i int) int64 {
	if m.buckets.Counts[i] == 0 {
		return m.buckets.Stales[i]
	}
	return m.buckets.LastTimes[i]
}

func (m *merger) sample(dst *series.Samples, i int) {
	t, v := m.samples.Times[i], m.samples.Values[i]
	if h := m.samples.HistogramAt(i); h != nil {
		dst.AppendHistogram(*h)
		return
	}
	if m.rows && !m.samples.IsStale(i) {
		v = float64(-1 - i)
	}
	dst.AppendFloat(t, v, 0)
}

func (m *merger) bucket(dst *series.Samples, i int, c Column) {
	b := &m.buckets
	if b.Counts[i] > 0 {
		switch c {
		case ColumnLast:
			dst.AppendFloat(b.LastTimes[i], b.Lasts[i], 0)
		case columnFirst:
			dst.AppendFloat(b.FirstTimes[i], b.Firsts[i], 0)
		case columnMin:
			dst.AppendFloat(b.LastTimes[i], b.Mins[i], 0)
		case columnMax:
			dst.AppendFloat(b.LastTimes[i], b.Maxs[i], 0)
		case ColumnRows:
			dst.AppendFloat(b.LastTimes[i], float64(i), 0)
		}
	}
	if b.Stales[i] != 0 { // Range functions do not see it, but instants and histograms' resets do.
		dst.AppendFloat(b.Stales[i], staleValue, 0)
	}
}

// count returns the samples of the row with a number that merge made: that of a
// bucket, or below 0 of a sample.
func (m *merger) count(number float64) float64 {
	if number < 0 {
		return 1
	}
	return float64(m.buckets.Counts[int(number)])
}

// sum is count for their sum.
func (m *merger) sum(number float64) float64 {
	if number < 0 {
		return m.samples.Values[-1-int(number)]
	}
	return m.buckets.Sums[int(number)]
}

// row is a bucket, or a sample as a bucket of its own, as rates see it.
type row struct {
	count               float64
	first, last         float64
	firstTime, lastTime int64
	resets              float64 // What a counter grew beyond last - first.
}

// row returns the row with a number that merge made.
func (m *merger) row(number float64) row {
	i := int(number)
	if i < 0 {
		t, v := m.samples.Times[-1-i], m.samples.Values[-1-i]
		return row{count: 1, first: v, last: v, firstTime: t, lastTime: t}
	}
	b := &m.buckets
	r := row{
		count: float64(b.Counts[i]), first: b.Firsts[i], last: b.Lasts[i],
		firstTime: b.FirstTimes[i], lastTime: b.LastTimes[i],
	}
	if len(b.Increases) == 0 { // Nobody asks for resets.
		return r
	}
	r.resets = aggregate.Resets(b.Increases[i], r.first, r.last)
	return r
}

var staleValue = math.Float64frombits(value.StaleNaN)
