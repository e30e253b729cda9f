package pipeline

import (
	"context"
	"errors"
	"math"
	"net/http"
	"slices"
	"strconv"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/storage/budget"
	"herringbone/storage/series"
	"herringbone/storage/series/seriestest"
	"herringbone/storage/status"
)

const (
	overlapStart  = int64(1_600_000_000_000)
	overlapScrape = int64(15_000)
)

// overlapStore is a store with a pipeline in front of it.
type overlapStore struct {
	seriestest.Memory
	t        *testing.T
	pipeline *Pipeline
	selects  int
	fail     func(series.Query) error
}

func newOverlapStore(t *testing.T) *overlapStore {
	s := &overlapStore{t: t, fail: func(series.Query) error { return nil }}
	s.pipeline = New(Options{Store: s, Stored: Stored{Samples: s}})
	return s
}

func (s *overlapStore) Select(ctx context.Context, t series.Tenant, q series.Query) (series.Set, error) {
	s.selects++
	if err := s.fail(q); err != nil {
		return nil, err
	}
	return s.Memory.Select(ctx, t, q)
}

func (s *overlapStore) write(overlap Overlap, b *series.Batch) series.Written {
	s.t.Helper()
	b.Origin = series.OriginImport
	before := slices.Clone(b.Samples)
	written, err := s.pipeline.Write(s.t.Context(), Write{Tenant: series.DefaultTenant, Batch: b, Overlap: overlap})
	if err != nil {
		s.t.Fatal(err)
	}
	if n := written.Acknowledged(); n.Samples != len(b.Samples) || n.Histograms != len(b.Histograms) {
		s.t.Errorf("the counts do not add up: %+v", written)
	}
	if !slices.EqualFunc(before, b.Samples, func(a, b series.Sample) bool { return math.Float64bits(a.V) == math.Float64bits(b.V) }) {
		s.t.Error("the caller's batch was modified")
	}
	return written
}

func (s *overlapStore) read(metric string) *series.Samples {
	s.t.Helper()
	name := labels.MustNewMatcher(labels.MatchEqual, metricName, metric)
	set, err := s.Memory.Select(s.t.Context(), series.DefaultTenant, series.Query{Matchers: []*labels.Matcher{name}, MaxT: math.MaxInt64})
	if err != nil || !set.Next() {
		s.t.Fatalf("no series %s: %v", metric, err)
	}
	samples := &series.Samples{}
	if err := errors.Join(set.At().Read(samples), set.Close()); err != nil {
		s.t.Fatal(err)
	}
	return samples
}

// addScrapes adds n samples of one value to a batch.
func addScrapes(b *series.Batch, metric string, from int64, n int, v float64) *series.Batch {
	b.Entries = append(b.Entries, series.Entry{Key: series.AppendKey(nil, labels.FromStrings(metricName, metric, "job", "a.b")), Samples: int32(n)})
	for k := range int64(n) {
		b.Samples = append(b.Samples, series.Sample{T: from + k*overlapScrape, V: v})
	}
	return b
}

func addHistogramScrapes(b *series.Batch, from int64, n int, buckets ...int64) *series.Batch {
	b.Entries = append(b.Entries, series.Entry{Key: series.AppendKeyLabel(nil, metricName, "latency"), Histograms: int32(n)})
	for k := range int64(n) {
		h := &histogram.Histogram{Count: uint64(buckets[0]), PositiveSpans: []histogram.Span{{Length: uint32(len(buckets))}}, PositiveBuckets: buckets}
		b.Histograms = append(b.Histograms, series.Histogram{T: from + k*overlapScrape, H: h})
	}
	return b
}

func TestOverlapSkipsAStandby(t *testing.T) {
	t.Parallel()
	s, stale := newOverlapStore(t), math.Float64frombits(value.StaleNaN)
	live := addScrapes(&series.Batch{}, "up", overlapStart, 10, 1)
	live.Samples[5].V = stale // It leaves a gap.
	s.write(OverlapIgnore, addHistogramScrapes(live, overlapStart, 10, 1))
	if s.selects != 0 {
		t.Errorf("a write without a rule made %d selects", s.selects)
	}

	// The series has two entries, out of order, and one has its labels in another order.
	standby := addScrapes(&series.Batch{}, "up", overlapStart+60+8*overlapScrape, 4, 2)
	standby.Entries[0].Key = series.AppendKeyLabel(series.AppendKeyLabel(nil, "job", "a.b"), metricName, "up")
	standby.Samples[0].V = stale
	addScrapes(standby, "up", overlapStart+60, 8, 2)
	addScrapes(standby, "new", overlapStart, minForAlternation, 2)
	written := s.write(OverlapSkip, addHistogramScrapes(standby, overlapStart+60, 12, 2))
	if written.Skipped != (series.Counts{Samples: 9, Histograms: 10}) || written.Replaced != 0 || s.selects != 2 {
		t.Errorf("%d selects: %+v", s.selects, written)
	}
	up := s.read("up")
	removeStale(up)
	if want := []float64{1, 1, 1, 1, 1, 2, 1, 1, 1, 1, 2, 2}; !slices.Equal(up.Values, want) || s.read("latency").Len() != 12 {
		t.Errorf("up is %v, want %v, and there are %d histograms", up.Values, want, s.read("latency").Len())
	}
	s.selects = 0
	if next := s.write(OverlapSkip, addScrapes(&series.Batch{}, "up", overlapStart+12*overlapScrape, minForAlternation, 1)); next.Samples != minForAlternation || s.selects != 1 {
		t.Errorf("%d selects to extend a series: %+v", s.selects, next)
	}
	if again := s.write(OverlapCount, standby); again.Skipped != (series.Counts{}) || s.read("latency").Len() != 22 {
		t.Errorf("OverlapCount must store everything: %+v", again)
	}
}

func TestOverlapCountsReplacedValues(t *testing.T) {
	t.Parallel()
	for _, overlap := range []Overlap{OverlapCount, OverlapSkip, OverlapUnround, OverlapReject} {
		s := newOverlapStore(t)
		s.write(OverlapIgnore, addHistogramScrapes(addScrapes(&series.Batch{}, "m", overlapStart, 5, 1), overlapStart, 3, 1))
		b := addScrapes(&series.Batch{}, "invalid", math.MaxInt64, 1, 1) // An earlier stage removes it, which changes all indexes.
		addScrapes(b, "m", overlapStart, 6, 2)
		b.Samples[1].V, b.Samples[2].V = 1, math.Float64frombits(value.StaleNaN)
		addHistogramScrapes(b, overlapStart, 2, 1, -1) // It differs only by an empty bucket.
		addHistogramScrapes(b, overlapStart+2*overlapScrape, 2, 7)
		written, err := s.pipeline.Write(t.Context(), Write{Tenant: series.DefaultTenant, Batch: b, Overlap: overlap})
		if got := s.read("m").Values; err != nil || written.Replaced != 3+1 || !slices.Equal(got, []float64{1, 1, 2, 2, 2, 2}) {
			t.Errorf("overlap %d: %d replaced, stored %v: %v", overlap, written.Replaced, got, err)
		}
	}
}

func TestOverlapDoesNotCountRejectedValues(t *testing.T) {
	t.Parallel()
	s := newOverlapStore(t)
	batch := func(v float64) *series.Batch {
		return addScrapes(addScrapes(&series.Batch{}, "limited", overlapStart, 5, v), "m", overlapStart, 3, v)
	}
	s.write(OverlapIgnore, batch(1))
	p := New(Options{Store: rejecting{}, Stored: Stored{Samples: s}})
	if written, err := p.Write(t.Context(), Write{Tenant: series.DefaultTenant, Batch: batch(2), Overlap: OverlapSkip}); err != nil || written.Replaced != 3 {
		t.Errorf("%+v, %v", written, err)
	}
}

func TestOverlapFindsDistantNeighbours(t *testing.T) {
	t.Parallel()
	const exact, up, down = 477.64140513969295, 477.64140514, 477.6414051396
	const hour = 60 * 60 * 1000
	for _, distance := range []int64{overlapScrape, OverlapMargin + 1, OverlapMargin + hour, OverlapMargin + hour + 1, 3 * 365 * 24 * hour} {
		s := newOverlapStore(t)
		last, stale := overlapStart+9*overlapScrape, math.Float64frombits(value.StaleNaN)
		stored := addScrapes(&series.Batch{}, "next_total", last+distance, 1, exact)
		addScrapes(stored, "previous_sum", overlapStart-distance, 1, exact)
		addScrapes(stored, "previous_sum", overlapStart-1, 1, stale)
		addScrapes(stored, "gauge", last+distance, 1, exact)
		addScrapes(stored, "rising_total", last+distance, 1, exact)
		addScrapes(stored, "hidden_total", last+1, 1, 500)
		s.write(OverlapIgnore, addScrapes(stored, "hidden_total", last+distance, 1, exact))

		cases := []struct {
			metric         string
			imported, want float64
		}{{"next_total", up, exact}, {"previous_sum", down, exact}, {"gauge", up, up}, {"rising_total", down, down}, {"hidden_total", up, up}}
		b := &series.Batch{}
		for _, c := range cases {
			addScrapes(b, c.metric, overlapStart, 10, c.imported)
		}
		s.write(OverlapUnround, b)
		for _, c := range cases {
			got := s.read(c.metric)
			if from, to := got.Range(overlapStart, last); !slices.Equal(got.Values[from:to], slices.Repeat([]float64{c.want}, 10)) {
				t.Errorf("distance %d: %s is %v, want %v", distance, c.metric, got.Values[from:to], c.want)
			}
		}
	}
}

func TestOverlapWhenTheReadFails(t *testing.T) {
	t.Parallel()
	for overlap, fails := range map[Overlap]bool{OverlapSkip: true, OverlapUnround: true, OverlapReject: true, OverlapCount: false} {
		s := newOverlapStore(t)
		s.fail = func(series.Query) error { return series.ErrCorrupt }
		written, err := s.pipeline.Write(t.Context(), Write{Tenant: series.DefaultTenant, Batch: addScrapes(&series.Batch{}, "m", overlapStart, 3, 1), Overlap: overlap})
		if code, _ := status.Of(err); fails && code != http.StatusServiceUnavailable {
			t.Errorf("overlap %d: status %d for %v", overlap, code, err)
		}
		if !fails && (err != nil || written.Samples != 3 || written.ReplacedUnknown == "") {
			t.Errorf("overlap %d: %+v, %v", overlap, written, err)
		}
	}
}

func TestOverlapSplitsAReadThatIsTooLarge(t *testing.T) {
	t.Parallel()
	s, live, standby := newOverlapStore(t), &series.Batch{}, &series.Batch{}
	for i := range 5 {
		addScrapes(live, "m"+strconv.Itoa(i), overlapStart, 4, 1)
		addScrapes(standby, "m"+strconv.Itoa(i), overlapStart+1, 4, 1)
	}
	s.write(OverlapIgnore, live)
	s.fail = func(q series.Query) error {
		if len(q.Matchers[0].SetMatches()) > 2 {
			return &budget.TooLargeError{}
		}
		return nil
	}
	if written := s.write(OverlapSkip, standby); written.Skipped.Samples != 20 {
		t.Errorf("%+v", written)
	}
}

func TestGroupSeriesJoinsConsecutiveEntries(t *testing.T) {
	t.Parallel()
	b := &series.Batch{}
	for i, metric := range []string{"a", "a", "b", "a"} {
		addScrapes(b, metric, int64(i), 1, 1)
	}
	all, times := groupSeries(b)
	want := []entryRange{{samples: 0, sampleEnd: 2}, {samples: 3, sampleEnd: 4}}
	if len(all) != 2 || !slices.Equal(all[0].entries, want) || times != (series.TimeRange{MinT: 0, MaxT: 3}) {
		t.Errorf("%d series in %v, the first with %v", len(all), times, all[0].entries)
	}
}

func TestOverlapBuildsOneSelectorForAnEmptyRange(t *testing.T) {
	t.Parallel()
	s, selectors := newOverlapStore(t), map[*labels.Matcher]bool{}
	s.fail = func(q series.Query) error {
		selectors[q.Matchers[0]] = true
		return nil
	}
	s.write(OverlapUnround, addScrapes(addScrapes(&series.Batch{}, "a_total", overlapStart, 3, 1), "b_total", overlapStart, 3, 1))
	if s.selects < 3 || len(selectors) != 1 {
		t.Errorf("%d selects with %d selectors", s.selects, len(selectors))
	}
}
