package storage

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/storage/aggregate"
	"herringbone/storage/bucket"
	"herringbone/storage/bucket/cache"
	"herringbone/storage/budget"
	"herringbone/storage/manifest"
	"herringbone/storage/series"
)

// countedStore serves a directory as an object store. It supports only GET, so a HEAD request fails the test.
type countedStore struct {
	cache.Store
	objects bucket.Bucket
	// hangsDuring, if set, makes requests hang until it ends. A download outlives the read that began it.
	hangsDuring atomic.Pointer[context.Context]

	mu       sync.Mutex
	requests int
	down     bool
	// Requests wait until together of them have arrived, which closes arrived.
	together int
	arrived  chan struct{}
}

func (*countedStore) Concurrency() int { return 128 }

func (s *countedStore) Get(ctx context.Context, name string, p []byte, off int64) (int64, error) {
	if outage := s.hangsDuring.Load(); outage != nil {
		<-(*outage).Done()
		return 0, errors.New("the object store did not respond")
	}
	s.mu.Lock()
	s.requests++
	if s.requests == s.together {
		close(s.arrived)
	}
	down, together, arrived := s.down, s.together, s.arrived
	s.mu.Unlock()
	if down {
		return 0, errors.New("the object store is down")
	}
	if together > 0 {
		select {
		case <-arrived:
		case <-time.After(time.Minute):
			return 0, fmt.Errorf("fewer than %d requests were made at the same time", together)
		}
	}
	o, err := s.objects.Open(ctx, name)
	if err != nil {
		return 0, err
	}
	_, err = o.ReadAt(p, off)
	return o.Size(), errors.Join(err, o.Close())
}

// count returns the number of requests that fn makes. The first together of them must be in one round trip.
func (s *countedStore) count(together int, fn func()) int {
	s.mu.Lock()
	s.requests, s.together, s.arrived = 0, together, make(chan struct{})
	s.mu.Unlock()
	fn()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.together = 0
	return s.requests
}

// reopenCold opens the store on an object store with empty caches.
func (r *rig) reopenCold() *countedStore {
	r.t.Helper()
	r.close()
	s := &countedStore{}
	b, err := cache.Open(s, r.t.TempDir(), 1<<30, nil)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = b.Close() })
	r.wrap = func(directory bucket.Bucket) bucket.Bucket {
		s.objects = directory
		return struct{ bucket.Bucket }{b} // A wrapper must make no difference.
	}
	r.open()
	return s
}

// podSamples returns the samples of one pod, evenly spread over a day.
func podSamples(pod string, day int64, values []float64) *series.Batch {
	b := &series.Batch{}
	for i, v := range values {
		b.Samples = append(b.Samples, series.Sample{T: day*series.DayMillis + 1 + int64(i)*(series.DayMillis/int64(len(values))), V: v})
	}
	key := series.AppendKeyLabel(series.AppendKeyLabel([]byte(nil), "__name__", "m"), "pod", pod)
	b.Entries = []series.Entry{{Key: key, Samples: int32(len(values))}}
	return b
}

func podIs(pod string) *promlabels.Matcher {
	return promlabels.MustNewMatcher(promlabels.MatchEqual, "pod", pod)
}

const (
	historyFirstDay = 19_000
	historyDays     = 36
	historyRows     = 2880
)

// newHistory returns a store with one file per day. Pod "a" is too far from the index to be fetched with it.
func newHistory(t *testing.T) *rig {
	r, rng := newRig(t, nil), seeded(t)
	values := make([]float64, historyRows)
	for day := range int64(historyDays) {
		for _, pod := range []string{"a", "b", "c", "d", "e"} {
			for i := range values {
				values[i] = rng.Float64()
			}
			r.append(podSamples(pod, historyFirstDay+day, values))
		}
		r.flush()
	}
	return r
}

func (r *rig) selectSet(ctx context.Context, q series.Query) series.Set {
	r.t.Helper()
	set, err := r.store.Select(ctx, tenant, q)
	if err != nil {
		r.t.Fatal(err)
	}
	r.t.Cleanup(func() { _ = set.Close() })
	return set
}

func (r *rig) wantValues(name string, q series.Query, want ...string) {
	r.t.Helper()
	got, err := r.store.LabelValues(r.t.Context(), tenant, name, q)
	if err != nil || !slices.Equal(got, want) {
		r.t.Errorf("values of %s: got %v, %v, want %v", name, got, err, want)
	}
}

func TestReadingALongHistory(t *testing.T) {
	t.Parallel()
	r := newHistory(t)
	checkPagesCountAgainstTheQuery(t, r)
	always := series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64, NoSamples: true}
	onePod := series.Query{Matchers: []*promlabels.Matcher{podIs("a")}, MinT: math.MinInt64, MaxT: math.MaxInt64}
	readPod := func(set series.Set) {
		if n := len(readAll(t, set)["m"]); n != historyDays*historyRows {
			t.Errorf("read %d samples", n)
		}
	}

	s := r.reopenCold()
	if n := s.count(historyDays, func() { r.wantValues("__name__", always, "m") }); n != historyDays {
		t.Errorf("metric names took %d requests for %d files", n, historyDays)
	}
	set := r.selectSet(t.Context(), onePod)
	if n := s.count(historyDays, func() { readPod(set) }); n != historyDays {
		t.Errorf("pages took %d requests for %d files", n, historyDays)
	}

	s.mu.Lock()
	s.down = true
	s.mu.Unlock()
	r.close()
	r.open() // Only the cache on disk is left.
	readPod(r.selectSet(t.Context(), onePod))

	limited := always
	limited.Limit = 1
	for name, lookup := range map[string]func(){
		"values": func() { r.wantValues("pod", limited, "a") },
		"series": func() {
			if set := r.selectSet(t.Context(), limited); !set.Next() || set.Next() {
				t.Error("want one series")
			}
		},
	} {
		r.reopenCold()
		lookup()
		if open, _ := r.store.files.Stats(); open >= historyDays {
			t.Errorf("%s: a lookup with a limit opened all %d files", name, open)
		}
	}

	r.reopenCold().count(historyDays, func() {
		receipt := r.delete(math.MinInt64, math.MaxInt64, podIs("b"))
		if receipt.Hidden != historyDays*historyRows {
			t.Errorf("the delete counted %d rows", receipt.Hidden)
		}
	})
}

func TestAggregatesAreFetchedTogether(t *testing.T) {
	t.Parallel()
	const days = 6
	r, rng := newRig(t, nil), seeded(t)
	values := make([]float64, 1440)
	for day := range int64(days) {
		for _, pod := range []string{"a", "b", "c"} {
			for i := range values {
				values[i] = rng.Float64()
			}
			r.append(podSamples(pod, historyFirstDay+day, values))
		}
		r.flush()
		r.aggregate(historyFirstDay+day, 1, minute, true, func() {})
	}
	s := r.reopenCold()
	q := aggregate.Query{Query: all(), Resolution: minute, Columns: aggregate.Min}
	set, err := r.store.SelectAggregates(t.Context(), tenant, q)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = set.Close() }()
	var buckets aggregate.Buckets
	n := s.count(days, func() {
		for set.Next() {
			if err := set.At().Read(&series.Samples{}, &buckets); err != nil || buckets.Len() != days*len(values) {
				t.Errorf("read %d buckets: %v", buckets.Len(), err)
			}
		}
	})
	if n < days || n > 2*days {
		t.Errorf("%d requests for the pages of %d files", n, days)
	}
}

// A limit must not end a lookup before it has enough, even if only the oldest file has what is missing.
func TestLimitReachesOldFiles(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.append(podSamples("old", historyFirstDay, []float64{1}))
	for day := range int64(historyDays) {
		r.append(podSamples("always", historyFirstDay+day, []float64{1}))
		r.flush()
	}
	q := series.Query{MinT: math.MinInt64, MaxT: math.MaxInt64, NoSamples: true, Limit: 2}
	r.wantValues("pod", q, "always", "old")
	found := 0
	for set := r.selectSet(t.Context(), q); set.Next(); {
		found++
	}
	if found != 2 {
		t.Errorf("got %d series, want 2", found)
	}
}

func TestLabelValuesHonourTheRange(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.append(podSamples("midnight", historyFirstDay, []float64{1}))
	r.append(podSamples("all day", historyFirstDay, make([]float64, 24)))
	r.append(podSamples("next month", historyFirstDay+30, []float64{1}))
	start := int64(historyFirstDay) * series.DayMillis
	r.wantValues("pod", series.Query{MinT: start, MaxT: start + series.DayMillis}, "all day", "midnight")
	r.flush()
	r.wantValues("pod", series.Query{MinT: start + 600*minute, MaxT: start + 660*minute}, "all day")
}

func TestNarrowMask(t *testing.T) {
	t.Parallel()
	r := newRig(t, nil)
	r.append(podSamples("a", historyFirstDay, []float64{1, 2}))
	r.append(podSamples("b", historyFirstDay, []float64{1}))
	r.flush()
	r.aggregate(historyFirstDay, 1, minute, false, func() {})
	start := int64(historyFirstDay) * series.DayMillis
	b := []*promlabels.Matcher{podIs("b")}
	hiding := &manifest.Tombstone{Matchers: b, MinT: start, MaxT: start + minute}
	mask := manifest.Mask{
		{Matchers: []*promlabels.Matcher{podIs("absent")}, MaxT: math.MaxInt64},
		{Matchers: b, Except: [][]*promlabels.Matcher{b}, MaxT: math.MaxInt64},
		{Matchers: b, MinT: start + minute, MaxT: math.MaxInt64},
		hiding,
	}
	for _, f := range r.liveFiles() {
		if got, err := r.store.files.NarrowMask(t.Context(), f, mask); err != nil || !slices.Equal(got, manifest.Mask{hiding}) {
			t.Errorf("%s: got %v, %v", f.Kind, got, err)
		}
	}
}

// A selection holds a page of each file between two series. It must reserve them, and do without when its memory is short.
func checkPagesCountAgainstTheQuery(t *testing.T, r *rig) {
	t.Helper()
	memoryBudget, err := budget.NewBudget(budget.BudgetOptions{Size: 1 << 30})
	if err != nil {
		t.Fatal(err)
	}
	const pages = historyDays * historyRows * 8
	for _, limit := range []int64{1 << 30, pages / 2} {
		memory := memoryBudget.Open()
		memory.SetLimit(limit, func(int64) error { return series.ErrLimit })
		set := r.selectSet(budget.WithReservation(t.Context(), memory), all())
		before := memory.InUse()
		if n := len(readAll(t, set)["m"]); n != 5*historyDays*historyRows {
			t.Errorf("limit %d: read %d samples", limit, n)
		}
		if limit > pages && memory.Peak() < pages || memory.InUse() != before {
			t.Errorf("limit %d: reserved %d bytes before reading, %d at most and %d afterwards", limit, before, memory.Peak(), memory.InUse())
		}
		memory.Close()
	}
}
