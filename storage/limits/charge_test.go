package limits

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/prometheus/prometheus/model/histogram"

	"herringbone/storage/series"
)

// rejecting is a store that rejects one series.
type rejecting struct {
	key       []byte
	meanwhile func()
}

func (r rejecting) Append(context.Context, series.Tenant, *series.Batch) (series.Written, error) {
	r.meanwhile()
	return series.Written{Samples: 1, RejectedKeys: []uint64{series.HashKey(r.key)}}, nil
}

func TestRejectedSeriesUseNoRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const stored, rejected = 3, 500
		l := &Limits{SamplesPerSecond: 10, BytesPerSecond: 100, ExemplarsPerSecond: 10}
		g := New(Options{Of: func(series.Tenant) *Limits { return l }})
		key := series.AppendKeyLabel(nil, "__name__", "accident")
		b := batch(stored)
		b.Entries = append(b.Entries, series.Entry{Key: key, Samples: rejected, Histograms: 1, Exemplars: rejected})
		b.Samples, b.Exemplars = make([]series.Sample, stored+rejected), make([]series.Exemplar, stored+rejected)
		b.Histograms = []series.Histogram{{H: &histogram.Histogram{PositiveBuckets: make([]int64, 20)}}}
		othersMayWrite := func() {
			if err := g.CheckWrite("a"); err != nil {
				t.Error(err)
			}
		}
		if _, err := g.Sink(rejecting{key, othersMayWrite}).Append(t.Context(), "a", b); err != nil {
			t.Fatal(err)
		}
		othersMayWrite()
		for k, want := range map[kind]int{samplesPerSecond: stored, bytesPerSecond: batch(stored).Bytes(), exemplarsPerSecond: stored} {
			if got := g.accounts()["a"].rates[k].level; got != float64(want) {
				t.Errorf("%s was charged %v, want %d", k, got, want)
			}
		}
	})
}
