package merge

import (
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/compactor/compacttest"
	"herringbone/compactor/plan"
	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// A writer that puts a histogram's buckets elsewhere is found out, also when all
// its numbers come out.
func TestADigestTellsWhereBucketsAre(t *testing.T) {
	one := []histogram.Span{{Length: 2}}
	tests := map[string]func(h *histogram.Histogram){
		"schema":         func(h *histogram.Histogram) { h.Schema = 3 },
		"zero threshold": func(h *histogram.Histogram) { h.ZeroThreshold = 1 },
		"an offset":      func(h *histogram.Histogram) { h.PositiveSpans = []histogram.Span{{Offset: 9, Length: 2}} },
		"a length":       func(h *histogram.Histogram) { h.PositiveSpans = []histogram.Span{{Length: 1}, {Length: 1}} },
		"reset hint":     func(h *histogram.Histogram) { h.CounterResetHint = histogram.CounterReset },
		"sign of spans":  func(h *histogram.Histogram) { h.PositiveSpans, h.NegativeSpans = nil, one },
		"sign of buckets": func(h *histogram.Histogram) {
			h.PositiveBuckets, h.NegativeBuckets = h.PositiveBuckets[:1], h.PositiveBuckets[1:]
		},
		"custom bounds": func(h *histogram.Histogram) { h.CustomValues = []float64{1, 2} },
		"count":         func(h *histogram.Histogram) { h.Count++ },
		"zero count":    func(h *histogram.Histogram) { h.ZeroCount++ },
		"sum":           func(h *histogram.Histogram) { h.Sum++ },
	}
	original := func() *histogram.Histogram {
		return &histogram.Histogram{Schema: 1, ZeroThreshold: 0.1, Count: 3, Sum: 7, PositiveSpans: one, PositiveBuckets: []int64{1, 1}}
	}
	for name, change := range tests {
		h := original()
		change(h)
		if digestOfOne(series.Histogram{H: h}) == digestOfOne(series.Histogram{H: original()}) {
			t.Errorf("%s of an integer histogram: the digest is the same", name)
		}
		if digestOfOne(series.Histogram{FH: floatOf(h)}) == digestOfOne(series.Histogram{FH: floatOf(original())}) {
			t.Errorf("%s of a float histogram: the digest is the same", name)
		}
	}
	if digestOfOne(series.Histogram{H: &histogram.Histogram{}}) == digestOfOne(series.Histogram{FH: &histogram.FloatHistogram{}}) {
		t.Error("an integer histogram and a float histogram have the same digest")
	}
	if one, again := digestOfOne(series.Histogram{H: original()}), digestOfOne(series.Histogram{H: original()}); one != again {
		t.Error("the digest of the same histogram is another")
	}
}

func digestOfOne(h series.Histogram) (d Digest) {
	h.T = 1000
	s := &series.Samples{}
	s.AppendHistogram(h)
	d.AddSeries(labels.FromStrings(labels.MetricName, "m"))
	d.AddSamples(s)
	return d
}

// floatOf keeps custom bounds whatever the schema.
func floatOf(h *histogram.Histogram) *histogram.FloatHistogram {
	f := h.ToFloat(nil)
	f.CustomValues = h.CustomValues
	return f
}

// Whatever byte of an output is wrong when it is read again, nothing is
// committed.
func TestOutputsAreReadAgain(t *testing.T) {
	rng := seed.Rand(t)
	r := newRig(t, Options{})
	files := threeFiles(t, r)
	want := r.Visible()
	for range 30 {
		prefix := fmt.Sprintf("%s/samples/%s/zone=eu/L2-", compacttest.Tenant, "2024-10-04")
		r.x.opts.Bucket = &flipped{r.Bucket, prefix, rng.Int64N(math.MaxInt64)}
		_, err := r.x.Run(t.Context(), r.Catalog.Snapshot(), r.job(plan.Merge, manifest.Samples, 2, day(compacttest.Day), files...))
		if _, ok := errors.AsType[*verifyError](err); !ok {
			t.Fatalf("error is %v", err)
		}
		checkNothingHappened(t, r, want, 3)
	}
}

// A writer that loses a sample, or changes one, is found out by its output.
func TestADigestTellsRowsApart(t *testing.T) {
	make := func(change func(s *series.Samples, ls *labels.Labels)) Digest {
		var d Digest
		for i := range 3 {
			s := &series.Samples{}
			ls := labels.FromStrings("__name__", "m", "i", fmt.Sprint(i))
			for k := range int64(10) {
				s.AppendFloat(1000+k*10, float64(k), 0)
			}
			if i == 1 && change != nil {
				change(s, &ls)
			}
			d.AddSeries(ls)
			d.AddSamples(s)
		}
		return d
	}
	tests := map[string]func(s *series.Samples, ls *labels.Labels){
		"a value":          func(s *series.Samples, _ *labels.Labels) { s.Values[3] = -3 },
		"a time":           func(s *series.Samples, _ *labels.Labels) { s.Times[3]++ },
		"two values":       func(s *series.Samples, _ *labels.Labels) { s.Values[3], s.Values[4] = s.Values[4], s.Values[3] },
		"a sample is lost": func(s *series.Samples, _ *labels.Labels) { series.Cut(s, 1030, 1030) },
		"a label":          func(_ *series.Samples, ls *labels.Labels) { *ls = labels.FromStrings("__name__", "m", "i", "x") },
		"a start":          func(s *series.Samples, _ *labels.Labels) { s.AppendFloat(1200, 1, 7) },
	}
	for name, change := range tests {
		if make(change) == make(nil) {
			t.Errorf("%s: the digest is the same", name)
		}
	}
	if first, again := make(nil), make(nil); first != again {
		t.Error("the digest of the same rows is another")
	}
}
