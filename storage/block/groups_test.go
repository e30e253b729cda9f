package block

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/aggregate"
	"herringbone/storage/series"
)

// unevenSeries returns floats and histograms of very different lengths, whose timestamps are multiples of step.
func unevenSeries(rnd *rand.Rand, step int64) (all []one) {
	histograms := oddHistograms()
	for i := range 2 + rnd.IntN(30) {
		s, t := &series.Samples{}, step*(1+rnd.Int64N(40))
		for range 1 + rnd.IntN(1<<rnd.IntN(8)) {
			if h := histograms[rnd.IntN(len(histograms))]; i%3 == 0 && rnd.IntN(10) > 0 {
				h.T = t
				s.AppendHistogram(h)
			} else {
				s.AppendFloat(t, rnd.Float64(), 0)
			}
			t += step * (1 + rnd.Int64N(1<<rnd.IntN(3)))
		}
		all = append(all, one{labels.FromStrings("__name__", "m", "id", fmt.Sprint(i), "part", fmt.Sprint(rnd.IntN(4))), s})
	}
	return sorted(all)
}

// unevenOptions choose pages that are smaller than most series, in either index format.
func unevenOptions(rnd *rand.Rand) Options {
	return Options{PageRows: 1 + rnd.IntN(30), RowGroupRows: 400, BlockSeries: []int{0, 2, 8}[rnd.IntN(3)], Iceberg: rnd.IntN(3) == 0}
}

// shortQuery selects all series, or so few that Find copies them. Its bounds are at or next to multiples of step.
func shortQuery(rnd *rand.Rand, step int64) *series.Query {
	minT := step*rnd.Int64N(1<<rnd.IntN(9)) + rnd.Int64N(3) - 1
	q := query(nil, minT, minT+step*rnd.Int64N(1<<rnd.IntN(7))+rnd.Int64N(3))
	if rnd.IntN(2) == 0 {
		q.Matchers = append(q.Matchers, labels.MustNewMatcher(labels.MatchEqual, "part", fmt.Sprint(rnd.IntN(4))))
	}
	return q
}

func TestNarrowedReadsEqualFullReads(t *testing.T) {
	t.Parallel()
	rnd, copied := seed.Rand(t), map[bool]int{}
	for range tier.Size(15, 60, 600) {
		o, all := unevenOptions(rnd), unevenSeries(rnd, 1)
		f := write(t, o, all)
		checkAll(t, f, all) // A full read returns what was written.
		r := f.open(t)
		for range 40 {
			q := shortQuery(rnd, 1)
			for _, e := range orPanic(r.Find(t.Context(), q, new(LabelPool))) {
				copied[e.index.readable != nil]++
				minT := q.MinT + rnd.Int64N(2) // A scan may cover less than its lookup.
				var want, got series.Samples
				full := all[e.Number()].s
				if from, to := full.Range(minT, q.MaxT); from < to {
					want.AppendRange(full, from, to)
				}
				scan := r.Scan(minT, q.MaxT)
				err := scan.Read(e.Ref(), &got)
				scan.Close()
				if d := diffSamples(&want, &got); err != nil || d != "" {
					t.Fatalf("%+v, %v from %d to %d: %v %s", o, e.Labels(), minT, q.MaxT, err, d)
				}
			}
		}
	}
	if copied[true] == 0 || copied[false] == 0 {
		t.Errorf("%d entries were copies and %d were not, want both kinds", copied[true], copied[false])
	}
}

func TestNarrowedAggregateReadsEqualFullReads(t *testing.T) {
	t.Parallel()
	rnd := seed.Rand(t)
	for range tier.Size(10, 40, 400) {
		var all []oneAggregated
		for _, x := range unevenSeries(rnd, fiveMinutes) {
			// The last bucket may end after the last sample.
			floats, early := &series.Samples{}, rnd.Int64N(2)*1000
			for _, at := range x.s.Times {
				floats.AppendFloat(at-early, rnd.Float64(), 0)
			}
			a := &aggregate.Buckets{}
			aggregate.Append(a, floats, fiveMinutes)
			all = append(all, oneAggregated{x.ls, a})
		}
		o := unevenOptions(rnd)
		f := writeAggregates(t, o, all)
		checkAggregates(t, f, all)
		r := f.openAggregates(t)
		for range 30 {
			q := shortQuery(rnd, fiveMinutes)
			for _, e := range orPanic(r.Find(t.Context(), query(q.Matchers, minTime, maxTime), new(LabelPool))) {
				var want, got aggregate.Buckets
				full := all[e.Number()].a
				if from, to := full.Range(q.MinT, q.MaxT); from < to {
					want.AppendRange(full, from, to)
				}
				err := r.Read(e.Ref(), q.MinT, q.MaxT, &got)
				if d := diffAggregates(&want, &got); err != nil || d != "" {
					t.Fatalf("%+v, %v from %d to %d: %v %s", o, e.Labels(), q.MinT, q.MaxT, err, d)
				}
			}
		}
	}
}

// Pages of histograms are limited by bytes, so neighbouring series share one. A short query must not read those.
func TestShortQueryReadsOneGroupPerSeries(t *testing.T) {
	t.Parallel()
	const count, scrapes, interval, window = 12, 2880, 15_000, 20
	rnd := seed.Rand(t)
	var all []one
	for i := range count {
		s := &series.Samples{}
		for k := range int64(scrapes) {
			h := &histogram.Histogram{Schema: 3, Sum: rnd.Float64(), PositiveSpans: []histogram.Span{{Length: 50}}, PositiveBuckets: make([]int64, 50)}
			var bucket int64
			for b := range h.PositiveBuckets {
				h.PositiveBuckets[b] = rnd.Int64N(4000) - bucket
				bucket += h.PositiveBuckets[b]
				h.Count += uint64(bucket)
			}
			s.AppendHistogram(series.Histogram{T: start + k*interval, H: h})
		}
		all = append(all, one{labels.FromStrings("__name__", "m", "id", fmt.Sprint(i)), s})
	}
	r := write(t, Options{}, sorted(all)).open(t)
	for name, matchers := range map[string][]*labels.Matcher{
		"all series":         nil,
		"every third series": {labels.MustNewMatcher(labels.MatchRegexp, "id", "1|2|5|8")},
	} {
		var total series.Figures
		var reads int
		for first := int64(0); first+window <= scrapes; first += 37 {
			q := query(matchers, start+first*interval, start+(first+window-1)*interval)
			selection := new(series.Trace).Begin(*q)
			scan := r.Scan(q.MinT, q.MaxT)
			scan.Count(selection.Reads())
			for _, e := range orPanic(r.Find(t.Context(), q, new(LabelPool))) {
				var s series.Samples
				if err := scan.Read(e.Ref(), &s); err != nil || s.Len() != window {
					t.Fatalf("read %d samples: %v", s.Len(), err)
				}
				reads++
			}
			scan.Close()
			total.Add(selection.Figures())
		}
		const pagesPerGroup = 2 // Timestamps and histograms.
		perSeries := float64(total.PagesRead) / pagesPerGroup / float64(reads)
		t.Logf("%s: a query of five minutes reads %.3f page groups per series", name, perSeries)
		if isAboutOne := perSeries >= 1 && perSeries <= 1.1; !isAboutOne {
			t.Errorf("%s: want 1 to 1.1", name)
		}
	}
}
