package pipeline

import (
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/series"
)

// A Collector can put both processes into one request. Only the rejected one is reported, and only the other is forwarded.
func TestSecondWriterInSameBatch(t *testing.T) {
	ls := labels.FromStrings(metricName, "m")
	b := batchOf(ls, ls)
	for i, start := range []int64{20_000, 10_000} {
		b.Entries[i].CheckedPoint, b.Samples[i].Start = uint32(i+1), start
	}
	store := sinkFunc(func(b *series.Batch) (series.Written, error) {
		return series.Written{
			Samples: 1, Rejected: []series.Rejection{{Reason: series.ReasonMultipleWriters, Count: 1}},
			SecondWriters: []uint64{series.HashPoint(b.Entries[1].Key, b.Samples[1].Start, b.Samples[1].T)},
		}, nil
	})
	var forwarded []series.Sample
	var reported []int
	p := New(Options{Store: store, Forward: func(_ series.Tenant, b *series.Batch) { forwarded = slices.Clone(b.Samples) }})
	write := Write{Tenant: "a", Batch: b, ExtraLabels: []labels.Label{{Name: "a", Value: "b"}}, OnReject: func(_ bool, i int) { reported = append(reported, i) }}
	if _, err := p.Write(t.Context(), write); err != nil || !slices.Equal(forwarded, b.Samples[:1]) || !slices.Equal(reported, []int{1}) {
		t.Errorf("forwarded %v, reported %v, error %v", forwarded, reported, err)
	}
}

// A failover to the older process of an HA pair must be stored.
func TestDeduplicatedSeriesAreNotChecked(t *testing.T) {
	b := batchOf(labels.FromStrings(metricName, "pair", "cluster", "eu", "__replica__", "a"), labels.FromStrings(metricName, "single"))
	b.Entries[0].CheckedPoint, b.Entries[1].CheckedPoint = 1, 2
	var points []uint32
	p := New(Options{Elect: newBallot().elect, Store: sinkFunc(func(b *series.Batch) (series.Written, error) {
		for _, e := range b.Entries {
			points = append(points, e.CheckedPoint)
		}
		return series.Written{Samples: len(b.Samples)}, nil
	})})
	configure(t, p, Settings{HATracker: enabledHATracker()})
	if _, err := p.Append(t.Context(), "a", b); err != nil || !slices.Equal(points, []uint32{0, 2}) {
		t.Errorf("the store got the points %v, error %v", points, err)
	}
}
