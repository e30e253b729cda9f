package querytest

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
)

// This file has sources for tests: one that records what it is asked and
// fails on demand, and one that answers from aggregates where a hash says so.

// Witness is a Source that records what it is asked and can fail.
type Witness struct {
	*seriestest.Memory
	FailSelect, FailSet, FailRead error

	mu      sync.Mutex // Guards what follows.
	Queries []series.Query
	Tenants []series.Tenant
	Open    int
}

// Select implements series.Source.
func (w *Witness) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Queries, w.Tenants = append(w.Queries, q), append(w.Tenants, t)
	if w.FailSelect != nil {
		return nil, w.FailSelect
	}
	set, err := w.Memory.Select(ctx, t, q)
	w.Open++
	return &witnessSet{Set: set, w: w}, err
}

type witnessSet struct {
	series.Set
	w *Witness
}

func (s *witnessSet) Err() error { return errors.Join(s.w.FailSet, s.Set.Err()) }
func (s *witnessSet) At() series.Series {
	return &WitnessSeries{Series: s.Set.At(), W: s.w}
}

func (s *witnessSet) Close() error {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	s.w.Open--
	return s.Set.Close()
}

// WitnessSeries is a series whose Read can fail.
type WitnessSeries struct {
	series.Series
	W *Witness
}

// Read implements series.Series.
func (s *WitnessSeries) Read(dst *series.Samples) error {
	if s.W.FailRead != nil {
		return s.W.FailRead
	}
	return s.Series.Read(dst)
}

// NewWitness returns a Witness with some samples of each metric.
func NewWitness(tb testing.TB, metrics ...string) *Witness {
	w := &Witness{Memory: &seriestest.Memory{}}
	for _, m := range metrics {
		FillFloats(tb, w.Memory, m, 100)
	}
	return w
}

// AnyMetric matches every series.
func AnyMetric() *labels.Matcher {
	return labels.MustNewMatcher(labels.MatchNotEqual, "__name__", "")
}

// FillFloats appends n samples of one series, one a second.
func FillFloats(tb testing.TB, m *seriestest.Memory, metric string, n int) {
	tb.Helper()
	b := &series.Batch{Entries: []series.Entry{{Key: series.AppendKeyLabel(nil, "__name__", metric), Samples: int32(n)}}}
	for i := range n {
		b.Samples = append(b.Samples, series.Sample{T: int64(i) * 1000, V: float64(i)})
	}
	if _, err := m.Append(context.Background(), series.DefaultTenant, b); err != nil {
		tb.Fatal(err)
	}
}

const (
	Minute = int64(60_000)
	Hour   = 60 * Minute
	Unit   = 6 * Hour // What a day is to the store.
)

// Downsampled is a Memory that answers some units of some series from
// aggregates, as a hash with its salt says.
type Downsampled struct {
	*seriestest.Memory
	Salt  uint64
	Share uint64 // Of ten units, so many have aggregates.
	Known []aggregate.Resolution

	Selects, aggregated, Buckets atomic.Int64
}

// Select implements series.Source.
func (d *Downsampled) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	d.Selects.Add(1)
	return d.Memory.Select(ctx, t, q)
}

// Resolutions implements aggregate.Source.
func (d *Downsampled) Resolutions(context.Context, series.Tenant, series.Query) ([]aggregate.Resolution, error) {
	return d.Known, nil
}

// SelectAggregates implements aggregate.Source.
func (d *Downsampled) SelectAggregates(ctx context.Context, t series.Tenant, q aggregate.Query) (aggregate.Set, error) {
	d.aggregated.Add(1)
	all := q.Query
	all.MinT, all.MaxT = math.MinInt64/2, math.MaxInt64/2
	set, err := d.Memory.Select(ctx, t, all)
	return &downsampledSet{Set: set, of: d, query: q}, err
}

// Covered reports whether a unit of a series has aggregates.
func (d *Downsampled) Covered(ls labels.Labels, unit int64) bool {
	h := fnv.New64a()
	_, _ = fmt.Fprint(h, ls, unit, d.Salt)
	return h.Sum64()%10 < d.Share
}

type downsampledSet struct {
	series.Set
	of    *Downsampled
	query aggregate.Query
}

func (s *downsampledSet) At() aggregate.Series {
	return &downsampledSeries{set: s, series: s.Set.At()}
}

type downsampledSeries struct {
	set    *downsampledSet
	series series.Series
}

func (s *downsampledSeries) Labels() labels.Labels { return s.series.Labels() }

func (s *downsampledSeries) Read(samples *series.Samples, buckets *aggregate.Buckets) error {
	samples.Reset()
	buckets.Reset()
	var all series.Samples
	if err := s.series.Read(&all); err != nil {
		return err
	}
	for from := 0; from < all.Len(); {
		unit := series.Day(all.Times[from] * (series.DayMillis / Unit))
		_, to := all.Range(math.MinInt64, (unit+1)*Unit-1)
		s.unit(unit, &all, from, to, samples, buckets)
		from = to
	}
	s.set.of.Buckets.Add(int64(buckets.Len()))
	return nil
}

func (s *downsampledSeries) unit(unit int64, all *series.Samples, from, to int, samples *series.Samples, buckets *aggregate.Buckets) {
	q := s.set.query
	part := &series.Samples{}
	part.AppendRange(all, from, to)
	if !s.set.of.Covered(s.Labels(), unit) || slices.ContainsFunc(part.Histograms, func(h series.EncodedHistogram) bool { return h != "" }) {
		first, end := part.Range(q.MinT, q.MaxT)
		samples.AppendRange(part, first, end)
		return
	}
	part.Histograms = nil
	stored, made := &aggregate.Buckets{}, &aggregate.Buckets{}
	aggregate.Append(stored, part, q.Coarsest)
	if aggregate.Coarsen(made, stored, q.Resolution); q.Columns&aggregate.Increase != 0 && !stored.TellsResets() {
		made = stored
	}
	for i := range made.Len() {
		if first, last := made.Times(i); first < q.MinT || last > q.MaxT { // The range cuts the bucket, or misses it.
			if from, to := part.Range(max(first, q.MinT), min(last, q.MaxT)); from < to {
				samples.AppendRange(part, from, to)
			}
		} else {
			one := made.Slice(i, i+1)
			one.Keep(q.Columns) // Who looks at others fails.
			buckets.AppendRange(&one, 0, 1)
		}
	}
}
