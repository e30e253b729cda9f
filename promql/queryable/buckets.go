package queryable

import (
	"context"
	"errors"
	"math"

	"github.com/prometheus/prometheus/storage"
	"github.com/prometheus/prometheus/tsdb/chunkenc"
	"github.com/prometheus/prometheus/util/annotations"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// bucketSet presents an aggregate.Set, which is opened at the first Next, as series of points: see Downsampled.Points.
type bucketSet struct {
	choice        *Choice
	substitutions *Substitutions
	samples       seriesSet // The same Select without aggregates.

	set     aggregate.Set
	current aggregate.Series
	err     error

	series Downsampled // The one whose iterator was handed out last.
	call   rangeCall   // Unused if the selector is not the argument of a range function.
}

func newBucketSet(ctx context.Context, q *querier, m *Substitutions, c *Choice, query series.Query, a *account) *bucketSet {
	return &bucketSet{
		choice: c, substitutions: m, samples: seriesSet{querier: q, ctx: ctx, query: c.wholeIntervals(query), account: a},
		call: rangeCall{choice: c, function: RangeFunctions[c.Function]},
	}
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
	set, err := s.substitutions.Source.SelectAggregates(s.samples.ctx, tenants, s.choice.aggregateQuery(s.samples.query))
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
	s.read(it)
	if it.err != nil { // A failed read may have left columns of different lengths.
		s.set.series = Downsampled{}
	}
	s.set.call.begin(&s.set.series)
	return it
}

func (s *bucketSeries) read(it *iterator) {
	d := &s.set.series
	if err := d.Read(s.Series, s.set.choice); err != nil {
		it.fail(err)
		return
	}
	if s.needsSamples(d) {
		d.Aggregates.Reset()
		if err := s.set.samples.widen(); err != nil {
			it.fail(err)
			return
		}
		it.read(&promSeries{series: DownsampledSeries{s.Series}, set: &s.set.samples})
		return
	}
	it.first, it.at, it.err = 0, -1, nil
	it.floats[0].valid, it.floats[1].valid = false, false
	d.Points(it.samples, s.set.choice)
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
	if it.samples.Len() == 0 || !it.samples.IsHistogram(0) {
		return nil
	}
	if err := s.set.samples.widen(); err != nil {
		return err
	}
	all, before := &series.Samples{}, &series.Samples{}
	if err := s.set.samples.widened(DownsampledSeries{s.Series}).Read(all); err != nil {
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

// needsSamples reports whether s is to be read from samples although the set is not. Of histograms, the one before the
// range must be known.
func (s *bucketSeries) needsSamples(d *Downsampled) bool {
	if d.Aggregates.Len() == 0 {
		return d.Samples.Histograms != nil
	}
	return d.NeedsSamples(s.set.choice)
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
