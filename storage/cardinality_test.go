package storage

import (
	"context"
	"errors"
	"maps"
	"math"
	"sync/atomic"
	"testing"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/catalog"
	"herringbone/storage/series"
	"herringbone/storage/shardrpc"
)

// countsOf returns the result of CountActiveSeries by "name=value", with the total under "", or nil if there is none.
func countsOf(t *testing.T, s *Store, names ...string) map[string]uint64 {
	t.Helper()
	c, err := s.CountActiveSeries(t.Context(), tenant, names)
	if err != nil {
		t.Fatal(err)
	}
	if c == nil {
		return nil
	}
	counts := map[string]uint64{"": c.Series}
	for name, values := range c.Labels {
		for _, v := range values {
			if counts[name+"="+v.Value] != 0 {
				t.Errorf("%s=%s is listed twice", name, v.Value)
			}
			counts[name+"="+v.Value] = v.Series
		}
	}
	return counts
}

func TestActiveSeriesAgreeWithSelect(t *testing.T) {
	t.Parallel()
	rng := seeded(t)
	stores := apart(t, newRig(t, nil), 2)
	for range 3 {
		b := lookupBatch(rng, 1+rng.IntN(1500))
		for i, s := range stores[:2] {
			if _, err := s.Append(t.Context(), tenant, share(b, i, 2)); err != nil {
				t.Fatal(err)
			}
		}
		if err := stores[rng.IntN(2)].Freeze(); err != nil {
			t.Fatal(err)
		}
		want, wantSome := map[string]uint64{}, map[string]uint64{}
		for _, ls := range selectLabels(t, stores[0], all()) {
			want[""]++
			wantSome[""]++
			ls.Range(func(l promlabels.Label) { want[l.Name+"="+l.Value]++ })
			if ls.Has("some") {
				wantSome["some="+ls.Get("some")]++
			}
		}
		if rng.IntN(2) == 0 {
			if err := stores[rng.IntN(2)].FlushLocal(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for i, s := range stores {
			if got := countsOf(t, s); !maps.Equal(got, want) {
				t.Fatalf("node %d: got %v, want %v", i, got, want)
			}
			if got := countsOf(t, s, "some", "none"); !maps.Equal(got, wantSome) {
				t.Fatalf("node %d, one label: got %v, want %v", i, got, wantSome)
			}
		}
	}
}

func TestActiveSeriesNeedEveryShard(t *testing.T) {
	t.Parallel()
	stores := apart(t, newRig(t, nil), 2)
	reader := stores[2]
	if _, err := stores[0].Append(t.Context(), tenant, floats("a", 1)); err != nil {
		t.Fatal(err)
	}
	both := reader.shards.Shards(tenant)
	for name, shards := range map[string][]shardrpc.Shard{
		"no cluster":           nil,
		"an unavailable shard": {both[0], lost{}},
	} {
		reader.shards.Shards = func(series.Tenant) []shardrpc.Shard { return shards }
		if c, err := reader.CountActiveSeries(series.WithPartial(t.Context()), tenant, nil); c != nil || err != nil {
			t.Errorf("%s: got %v, %v", name, c, err)
		}
	}
}

// replacedNodes have unflushed samples.
type replacedNodes struct {
	shardrpc.Shard
	names []string
}

func (n *replacedNodes) Unflushed() []string                       { return n.names }
func (*replacedNodes) ReportUnflushed(context.Context, bool) error { return nil }

func TestActiveSeriesOnASharedCatalog(t *testing.T) {
	t.Parallel()
	for name, replaced := range map[string][]string{"alone": nil, "after a replaced node has flushed": {"old"}} {
		others := &replacedNodes{names: replaced}
		r := newRig(t, func(o *Options) { o.Neighbours = others })
		r.append(floats("a", 1))
		others.names = nil
		if got := countsOf(t, r.store); (got != nil) != (replaced == nil) {
			t.Errorf("%s: the index counts %v", name, got)
		}
	}
}

func TestActiveSeriesAreNotCountedWhileTheIndexHasAGap(t *testing.T) {
	t.Parallel()
	const start = 100 * series.DayMillis
	deleteFrom := func(minT int64) func(*rig) {
		return func(r *rig) {
			r.delete(minT, math.MaxInt64, promlabels.MustNewMatcher(promlabels.MatchEqual, promlabels.MetricName, "stopped"))
		}
	}
	for name, event := range map[string]func(*rig){
		"restart":                        func(r *rig) { r.close(); r.open() },
		"delete":                         deleteFrom(math.MinInt64),
		"delete of its only few samples": deleteFrom(start - 100),
		"skipped generations": func(r *rig) {
			active, err := r.store.Generation()
			if err = errors.Join(err, r.store.Follow(active+2)); err != nil {
				r.t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			var now atomic.Int64
			now.Store(start)
			r := newRig(t, func(o *Options) { o.Now = func() time.Time { return time.UnixMilli(now.Load()) } })
			r.append(floats("stopped", start-10))
			r.append(floats("live", start-10))
			r.flush()
			if got := countsOf(t, r.store); !maps.Equal(got, map[string]uint64{"": 2, "__name__=live": 1, "__name__=stopped": 1}) {
				t.Fatalf("after a flush: got %v", got)
			}
			event(r)
			onlyLive := map[string]uint64{"": 1, "__name__=live": 1}
			for elapsed := time.Duration(0); elapsed < r.opts.SeriesIdle+3*purgeEvery; elapsed += purgeEvery {
				now.Store(start + elapsed.Milliseconds())
				r.append(floats("live", now.Load()))
				if err := r.store.Maintain(t.Context()); err != nil {
					t.Fatal(err)
				}
				if got := countsOf(t, r.store); got != nil && (elapsed < r.opts.SeriesIdle || !maps.Equal(got, onlyLive)) {
					t.Fatalf("after %v: got %v", elapsed, got)
				}
			}
			if got := countsOf(t, r.store); !maps.Equal(got, onlyLive) {
				t.Errorf("in the end: got %v", got)
			}
		})
	}
}

func TestMissedFrames(t *testing.T) {
	flushes := catalog.Flushes{Recent: []catalog.Flush{{Segment: 1, Through: 1, Frames: map[uint64]uint64{7: 3, 8: 1}}}}
	for name, c := range map[string]struct {
		segment uint64
		held    map[uint64]uint64
		want    bool
	}{
		"all frames":             {1, map[uint64]uint64{7: 3, 8: 1}, false},
		"also rejected ones":     {1, map[uint64]uint64{7: 4, 8: 1, 9: 1}, false},
		"not the last of one":    {1, map[uint64]uint64{7: 2, 8: 1}, true},
		"nothing of one origin":  {1, map[uint64]uint64{7: 3}, true},
		"a flush without record": {2, map[uint64]uint64{7: 3, 8: 1}, true},
	} {
		if got := missedFrames(&flushes, c.segment, c.held); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}
