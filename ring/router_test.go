package ring

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"herringbone/internal/seed"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// events are in the order in which they came.
type events struct {
	mu   sync.Mutex
	list []string
}

func (e *events) add(what string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.list = append(e.list, what)
}

// slow is a store whose writes wait.
type slow struct {
	*events
	begun, end chan struct{}
}

func (s *slow) Append(context.Context, series.Tenant, *series.Batch) (series.Written, error) {
	close(s.begun)
	<-s.end
	s.add("written")
	return series.Written{}, nil
}

// A node says that it knows of a change when the writes have ended that it began before.
func TestWritesEndBeforeAChangeIsAdopted(t *testing.T) {
	var places atomic.Pointer[manifest.Layout]
	places.Store(manifest.Shards{Count: 1}.Layout())
	seen, adopted := &events{}, make(chan struct{}, 2)
	store := &slow{events: seen, begun: make(chan struct{}), end: make(chan struct{})}
	node := ringOf(t, Node{ID: "a", Size: 1})
	node.shardMap = places.Load
	r := newRouter(node, store)
	r.adopt = func(uint64) {
		seen.add("adopted")
		adopted <- struct{}{}
	}
	ctx, stop := context.WithCancel(t.Context())
	var loops sync.WaitGroup
	loops.Go(func() { _ = r.run(ctx) })
	defer loops.Wait()
	defer stop()
	written := make(chan error, 1)
	go func() {
		_, err := r.Append(ctx, "t", &series.Batch{})
		written <- err
	}()
	<-store.begun
	places.Store(manifest.Shards{Epoch: 1, From: 1, Count: 2, Closed: true}.Layout())
	for closed := false; !closed; time.Sleep(time.Millisecond) {
		_, end, _ := r.begin("t")
		if closed = end == nil; !closed {
			end()
		}
	}
	close(store.end)
	if err := <-written; err != nil {
		t.Error(err)
	}
	<-adopted
	if want := []string{"written", "adopted"}; !slices.Equal(seen.list, want) {
		t.Errorf("%v, not %v", seen.list, want)
	}
}

// A batch that was sent to old places, or to new ones before this node knows them, is taken
// by nobody.
func TestBatchesOfOtherPlacesAreRefused(t *testing.T) {
	node := ringOf(t, Node{ID: "a", Size: 1})
	node.shardMap = manifest.Shards{Epoch: 5, From: 2, Count: 2}.Layout
	r := newRouter(node, nil)
	for _, epoch := range []uint64{4, 6} {
		if _, err := r.appendHere(t.Context(), epoch, "t", &series.Batch{}); !errors.Is(err, errPlaces) {
			t.Errorf("epoch %d: %v", epoch, err)
		}
	}
}

// What another node could not read, or did not answer, is not acknowledged, and no mistake of
// the sender: that would drop the samples.
func TestBatchesThatAreNotTakenComeAgain(t *testing.T) {
	for _, status := range []int{http.StatusOK, http.StatusBadRequest} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		t.Cleanup(s.Close)
		other := at("b", s)
		other.Shard = 1
		r := newRouter(ringOf(t, Node{ID: "a", Size: 1}, other), nil)
		if _, err := r.forward(t.Context(), 1, 1, "t", &series.Batch{}); !errors.Is(err, series.ErrNotReady) || errors.Is(err, series.ErrInvalid) {
			t.Errorf("status %d becomes %v", status, err)
		}
	}
}

func key(pairs ...[2]string) (key []byte) {
	for _, p := range pairs {
		key = series.AppendKeyLabel(key, p[0], p[1])
	}
	return key
}

// A series has one place, however a sender writes its labels.
func TestPlaceDependsOnLabelsAlone(t *testing.T) {
	rng := seed.Rand(t)
	for range 1000 {
		pairs := [][2]string{{"__name__", "up"}, {"a", fmt.Sprint(rng.IntN(1000))}, {"b", "x"}, {"c", "y"}}
		shards := 1 + rng.IntN(9)
		want := shardOf("t", key(pairs...), manifest.FirstShards(shards))
		rng.Shuffle(len(pairs), func(i, j int) { pairs[i], pairs[j] = pairs[j], pairs[i] })
		if got := shardOf("t", key(append(pairs, [2]string{"empty", ""})...), manifest.FirstShards(shards)); got != want || got >= shards {
			t.Fatalf("shard %d, not %d of %d, for %v", got, want, shards, pairs)
		}
	}
}

// Series are spread evenly, and move only to a shard that is new.
func TestPlacesAreEven(t *testing.T) {
	const n = 60_000
	before := make([]int, n)
	for shards := 1; shards <= 10; shards++ {
		count := make([]int, shards)
		for i := range n {
			at := shardOf("default", key([2]string{"__name__", fmt.Sprint("metric_", i%100)}, [2]string{"instance", fmt.Sprint("host-", i/100)}), manifest.FirstShards(shards))
			if at != before[i] && at != shards-1 {
				t.Fatalf("series %d moved from shard %d to %d of %d", i, before[i], at, shards)
			}
			before[i] = at
			count[at]++
		}
		for shard, got := range count {
			if want := n / shards; got < want*95/100 || got > want*105/100 {
				t.Errorf("shard %d of %d has %d series, not about %d", shard, shards, got, want)
			}
		}
	}
}

func TestSplitKeepsEverything(t *testing.T) {
	rng := seed.Rand(t)
	b := &series.Batch{Metadata: []series.Metadata{{Metric: "m"}}}
	for i := range 100 {
		e := series.Entry{Key: key([2]string{"__name__", fmt.Sprint("m", i)}), Samples: int32(rng.IntN(4)), Exemplars: int32(rng.IntN(2))}
		for range e.Samples {
			b.Samples = append(b.Samples, series.Sample{T: int64(i)})
		}
		for range e.Exemplars {
			b.Exemplars = append(b.Exemplars, series.Exemplar{T: int64(i)})
		}
		b.Entries = append(b.Entries, e)
	}
	entries, samples, exemplars, metadata, c := 0, 0, 0, 0, newCache()
	for shard, p := range c.split("t", b, []int{0, 1, 2}, 2) {
		at := 0
		for _, e := range p.Entries {
			if shardOf("t", e.Key, []int{0, 1, 2}) != shard {
				t.Errorf("shard %d got a series of another", shard)
			}
			for _, s := range p.Samples[at : at+int(e.Samples)] {
				if string(e.Key) != string(key([2]string{"__name__", fmt.Sprint("m", s.T)})) {
					t.Error("a sample is at another series")
				}
			}
			at += int(e.Samples)
		}
		entries, samples, exemplars, metadata = entries+len(p.Entries), samples+len(p.Samples), exemplars+len(p.Exemplars), metadata+len(p.Metadata)
	}
	if entries != 100 || samples != len(b.Samples) || exemplars != len(b.Exemplars) || metadata != 1 {
		t.Errorf("%d entries, %d samples, %d exemplars, %d of metadata", entries, samples, exemplars, metadata)
	}
}

// countingSink stores all samples.
type countingSink struct{}

func (countingSink) Append(_ context.Context, _ series.Tenant, b *series.Batch) (series.Written, error) {
	return series.Written{Samples: len(b.Samples)}, nil
}

// If one shard fails, the result still says what the others have stored.
func TestResultOfPartlyFailedWrite(t *testing.T) {
	node := ringOf(t, Node{ID: "a", Size: 1})
	node.shardMap = manifest.Shards{From: 2, Count: 2}.Layout
	b := &series.Batch{}
	var failed []uint64
	for i := range 20 {
		k := key([2]string{"__name__", fmt.Sprint("m", i)})
		b.Entries, b.Samples = append(b.Entries, series.Entry{Key: k, Samples: 1}), append(b.Samples, series.Sample{T: 1})
		if shardOf("t", k, []int{0, 1}) == 1 {
			failed = append(failed, series.HashKey(k))
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // Shard 1 has no node to wait for.
	w, err := newRouter(node, countingSink{}).Append(ctx, "t", b)
	// The write has left a read of the members running, which saves them in the test's directory. This waits for it.
	if err := node.look(t.Context()); err != nil {
		t.Error(err)
	}
	if err == nil || w.Samples != 20-len(failed) || !slices.Equal(w.FailedKeys, failed) {
		t.Errorf("result %+v, error %v; want %d failed series", w, err, len(failed))
	}
}
