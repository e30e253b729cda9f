package head

import (
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/prometheus/prometheus/model/histogram"
	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

func TestBatchTravels(t *testing.T) {
	spans, buckets := []histogram.Span{{Length: 2}}, []int64{2, 1}
	want := &series.Batch{
		Entries: []series.Entry{{Key: []byte("a"), Samples: 2}, {Key: []byte("none")}, {Key: []byte("b"), Samples: 1, Histograms: 2, Exemplars: 1}},
		Samples: []series.Sample{{T: 1, V: 2}, {T: 3, V: 4, Start: 1}, {T: 5, V: 6}},
		Histograms: []series.Histogram{
			{T: 7, H: &histogram.Histogram{Schema: 1, Count: 5, Sum: 3, PositiveSpans: spans, PositiveBuckets: buckets}},
			{T: 6, Start: 2, FH: &histogram.FloatHistogram{Schema: 1, Count: 5.5, Sum: 3, PositiveSpans: spans, PositiveBuckets: []float64{2, 3}}},
		},
		Exemplars: []series.Exemplar{{T: 8, V: 9, Labels: promlabels.FromStrings("trace", "x")}},
		Metadata:  []series.Metadata{{Metric: "a", Type: "counter", Help: "Help.", Unit: "s"}},
	}
	// Nothing of one batch may remain in the next.
	plain := &series.Batch{Entries: []series.Entry{{Key: []byte("c"), Samples: 2}}, Samples: []series.Sample{{T: 9, V: 1}, {T: -9, V: 2}}}
	w, r := NewRecordWriter(), new(BatchReader)
	for _, b := range []*series.Batch{want, plain, {}, want} {
		w.Begin("tenant")
		w.Batch(b)
		tenant, got, err := r.Read(Sealed(w.Payload()))
		if err != nil || tenant != "tenant" {
			t.Fatal(tenant, err)
		}
		if diff := cmp.Diff(b, got, cmp.Comparer(promlabels.Equal), cmpopts.EquateEmpty()); diff != "" {
			t.Error(diff)
		}
		got.Origin = series.OriginImport
	}
}

// A batch that was cut or changed on its way is refused, or has as much as its entries say.
func FuzzReadBatch(f *testing.F) {
	w := NewRecordWriter()
	w.Begin("t")
	w.Batch(&series.Batch{Entries: []series.Entry{{Key: []byte("a"), Samples: 1}}, Samples: []series.Sample{{T: 1}}})
	f.Add(Sealed(w.Payload()))
	f.Fuzz(func(t *testing.T, payload []byte) {
		_, b, err := new(BatchReader).Read(payload)
		if err != nil {
			if !errors.Is(err, series.ErrInvalid) {
				t.Error(err)
			}
			return
		}
		samples := 0
		for _, e := range b.Entries {
			samples += int(e.Samples)
		}
		if samples != len(b.Samples) {
			t.Errorf("%d samples of entries, %d in all", samples, len(b.Samples))
		}
	})
}
