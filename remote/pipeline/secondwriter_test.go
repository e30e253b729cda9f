package pipeline

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/limits"
	"herringbone/storage/restrict"
	"herringbone/storage/series"
)

// divertingStore sets aside the checked samples with an old start, and lists what it stores.
type divertingStore struct {
	stored      []string
	divertedErr error
}

const oldStart = 10_000

func (s *divertingStore) Append(_ context.Context, _ series.Tenant, b *series.Batch) (w series.Written, err error) {
	for i, e := range b.Entries {
		sample := b.Samples[i]
		if e.CheckedPoint != 0 && sample.Start == oldStart {
			w.RejectSeries(series.ReasonMultipleWriters, e.Key, 1, func() string { return "" })
			w.RejectOf("m", 1)
			w.SecondWriters = append(w.SecondWriters, series.HashPoint(e.Key, sample.Start, sample.T))
			continue
		}
		if _, _, to := series.FindLabel(e.Key, series.StartLabel); to > 0 && s.divertedErr != nil {
			return series.Written{}, s.divertedErr
		}
		w.Samples++
		s.stored = append(s.stored, describeSample(e, sample))
	}
	return w, nil
}

func describeSample(e series.Entry, s series.Sample) string {
	ls, own, err := series.ParseOwnKey(e.Key, new(labels.ScratchBuilder), series.Limits{})
	return fmt.Sprint(ls, " ", s.Start, " ", own && err == nil)
}

// A Collector can put both processes into one request.
func TestSecondWriterIsDiverted(t *testing.T) {
	plain, diverted := `{__name__="m", z="1"} 20000 true`, `{__name__="m", otel_start="1970-01-01T00:00:10.000Z", z="1"} 0 true`
	onlyPlain := restrict.New([]*labels.Matcher{labels.MustNewMatcher(labels.MatchEqual, series.StartLabel, "")})
	for name, c := range map[string]struct {
		filter   restrict.Filter
		limits   limits.Limits
		err      error
		want     []string
		reported []int
	}{
		"stored":             {want: []string{plain, diverted}},
		"over the rate":      {limits: limits.Limits{BytesPerSecond: 1}, want: []string{plain, diverted}},
		"not allowed":        {filter: onlyPlain, want: []string{plain}, reported: []int{1}},
		"its shard has gone": {err: series.ErrNotReady, want: []string{plain}},
	} {
		ls := labels.FromStrings(metricName, "m", "z", "1")
		b := batchOf(ls, ls)
		for i, start := range []int64{20_000, oldStart} {
			b.Entries[i].CheckedPoint, b.Samples[i].Start = uint32(i+1), start
		}
		store, sent := &divertingStore{divertedErr: c.err}, fmt.Sprint(*b)
		var forwarded []string
		var reported []int
		p := New(Options{
			Store: store, Limits: limits.New(limits.Options{Of: func(series.Tenant) *limits.Limits { return &c.limits }}),
			Forward: func(_ series.Tenant, b *series.Batch) {
				for i, e := range b.Entries {
					forwarded = append(forwarded, describeSample(e, b.Samples[i]))
				}
			},
		})
		written, err := p.Write(t.Context(), Write{Tenant: "a", Batch: b, Filter: c.filter, OnReject: func(_ bool, i int) { reported = append(reported, i) }})
		if !errors.Is(err, c.err) || !slices.Equal(store.stored, c.want) || !slices.Equal(forwarded, c.want) || !slices.Equal(reported, c.reported) {
			t.Errorf("%s: stored %q, forwarded %q, reported %v, error %v", name, store.stored, forwarded, reported, err)
		}
		if err == nil && (written.Samples != len(c.want) || len(written.Rejected) != len(c.reported) || written.RejectedOf["m"] != len(c.reported)) {
			t.Errorf("%s: %+v", name, written)
		}
		if fmt.Sprint(*b) != sent {
			t.Errorf("%s: the batch was modified", name)
		}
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
