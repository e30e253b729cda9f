package limits

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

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

func TestConcurrentWritesStayWithinTheBurst(t *testing.T) {
	const writes, samples = 30, 2000
	for name, c := range map[string]struct {
		rejectedKey []byte
		admitted    int
	}{
		"stored series":   {admitted: 6},
		"rejected series": {rejectedKey: batch(1).Entries[0].Key, admitted: writes},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{SamplesPerSecond: 1000} }})
			release, results := make(chan struct{}), make(chan error)
			s := g.Sink(rejecting{c.rejectedKey, func() { <-release }})
			for range writes {
				go func() {
					_, err := s.Append(t.Context(), "a", batch(samples))
					results <- err
				}()
			}
			synctest.Wait()
			close(release)
			admitted := 0
			for range writes {
				if err := <-results; err != nil {
					refused(t, err, 2*time.Second)
				} else {
					admitted++
				}
			}
			if admitted != c.admitted {
				t.Errorf("%s: %d writes admitted, want %d", name, admitted, c.admitted)
			}
		})
	}
}

func TestWaitForAStalledWriteEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{SamplesPerSecond: 10} }})
		stalled := &kept{meanwhile: func() {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if _, err := g.Sink(&kept{}).Append(ctx, "a", batch(1)); !errors.Is(err, series.ErrOverload) {
				t.Errorf("a cancelled write: %v", err)
			}
			if _, err := g.Sink(&kept{}).Append(t.Context(), "a", batch(1)); err != nil {
				t.Errorf("once the bucket has drained: %v", err)
			}
		}}
		if _, err := g.Sink(stalled).Append(t.Context(), "a", batch(200)); err != nil {
			t.Error(err)
		}
	})
}

func TestDroppedExemplarsOfRejectedSeriesAreRefunded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Options{Of: func(series.Tenant) *Limits { return &Limits{BytesPerSecond: 1 << 20, ExemplarsPerSecond: 1} }})
		b := batch(100)
		// The first write fills the bucket for exemplars, so those of the second are dropped.
		for _, rejectedKey := range [][]byte{nil, b.Entries[0].Key} {
			if _, err := g.Sink(rejecting{rejectedKey, func() {}}).Append(t.Context(), "a", b); err != nil {
				t.Fatal(err)
			}
		}
		if got := g.accounts()["a"].rates[bytesPerSecond].level; got != float64(b.Bytes()) {
			t.Errorf("%v bytes were charged, want the %d of the first write", got, b.Bytes())
		}
	})
}
