package head

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	promlabels "github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// TestAliasTable compares the table with a map. Few different hashes make long runs
// of slots, around the end of the table too.
func TestAliasTable(t *testing.T) {
	rng := seed.Rand(t)
	var table aliasTable
	want := map[identity]*Alias{}
	for step := range 50_000 {
		id := identity{First: ^uint64(0) - rng.Uint64N(40), Second: rng.Uint64N(20)}
		if found := table.find(id); found != want[id] {
			t.Fatalf("step %d: found %v, not %v", step, found, want[id])
		}
		if growing := step%10_000 < 5_000; want[id] == nil && (growing || rng.IntN(4) == 0) {
			want[id] = &Alias{id: id}
			table.put(want[id])
		} else if !growing {
			table.remove(id)
			delete(want, id)
		}
		if table.used != len(want) {
			t.Fatalf("step %d: %d aliases, not %d", step, table.used, len(want))
		}
	}
}

func key(pairs ...string) (k []byte) {
	for i := 0; i < len(pairs); i += 2 {
		k = series.AppendKeyLabel(k, pairs[i], pairs[i+1])
	}
	return k
}

func numbered(n int) []byte {
	return key("__name__", "m", "even", fmt.Sprint(n%2 == 0), "n", fmt.Sprint(n))
}

// resolve returns the series of a key; it holds it if hold is set.
func resolve(t *testing.T, tenant *Index, k []byte, now int64, hold bool) *Series {
	t.Helper()
	a, err := tenant.Resolve(nil, k, NewScratch(), now)
	if err != nil {
		t.Fatal(err)
	}
	if hold && !a.Series().Hold() {
		t.Fatal("a series that was just resolved has left")
	}
	return a.Series()
}

func matched(t *testing.T, tenant *Index, matchers ...*promlabels.Matcher) (names []string) {
	t.Helper()
	err := tenant.Match(context.Background(), matchers, func(s *Series) bool {
		names = append(names, s.Labels.Get("n"))
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(names)
	return names
}

var (
	named = promlabels.MustNewMatcher(promlabels.MatchRegexp, "__name__", ".+")
	even  = promlabels.MustNewMatcher(promlabels.MatchEqual, "even", "true")
)

// A key in another order of its labels, or with an empty one, is the same series.
func TestKeysOfOneSeries(t *testing.T) {
	tenant := NewRegistry(series.DefaultLimits()).EnsureTenant("a")
	first := resolve(t, tenant, key("job", "x", "__name__", "m"), 0, false)
	for _, k := range [][]byte{key("__name__", "m", "job", "x"), key("job", "x", "__name__", "m"), key("__name__", "m", "job", "x", "zone", "")} {
		for range 2 {
			if s := resolve(t, tenant, k, 0, false); s != first {
				t.Errorf("%q is series %d, want %d", k, s.ID, first.ID)
			}
		}
	}
	if other := resolve(t, tenant, key("__name__", "m", "job", "y"), 0, false); other == first {
		t.Error("other labels are the same series")
	}
	if s := tenant.Ensure(promlabels.FromStrings("__name__", "m", "job", "x"), NewScratch(), 0); s != first {
		t.Error("the labels are another series than their key")
	}
}

func TestWrongKeysAreErrors(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	if _, err := r.EnsureTenant("a").Resolve(nil, key("job", "x"), NewScratch(), 0); err == nil || r.Len() != 0 {
		t.Errorf("error %v, %d series", err, r.Len())
	}
}

// The guess by order never takes one series for another.
func TestFollowers(t *testing.T) {
	tenant := NewRegistry(series.DefaultLimits()).EnsureTenant("a")
	scratch := NewScratch()
	seed := seed.For(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	var before *Alias
	for range 20000 {
		n := rng.IntN(40)
		a, err := tenant.Resolve(before, numbered(n), scratch, 0)
		if err != nil {
			t.Fatal(err)
		}
		if got := a.Series().Labels.Get("n"); got != fmt.Sprint(n) {
			t.Fatalf("key %d is series %s, seed %d", n, got, seed)
		}
		before = a
	}
}

func TestMatch(t *testing.T) {
	tenant := NewRegistry(series.DefaultLimits()).EnsureTenant("a")
	for n := range 10 {
		resolve(t, tenant, numbered(n), 0, false)
		if got := matched(t, tenant, named); len(got) != n+1 {
			t.Fatalf("%d series match, want %d", len(got), n+1)
		}
	}
	if got := strings.Join(matched(t, tenant, named, even), ""); got != "02468" {
		t.Errorf("matched %s", got)
	}
	odd := func(id uint64) bool { return tenant.byID.Get(id).Labels.Get("even") == "false" }
	values, err := tenant.LabelValues(context.Background(), "n", 0, odd)
	slices.Sort(values)
	if got := strings.Join(values, ""); err != nil || got != "13579" {
		t.Errorf("values %s, %v", got, err)
	}
	names, err := tenant.LabelNames(context.Background(), func(uint64) bool { return false })
	if err != nil || len(names) != 0 {
		t.Errorf("names %v of no series, %v", names, err)
	}
	if names, err = tenant.LabelNames(context.Background(), odd); err != nil || len(names) != 3 {
		t.Errorf("names %v, %v", names, err)
	}
}

// What nothing holds and was silent leaves, everything else stays; a series that
// comes back is new.
func TestPurge(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	tenant := r.EnsureTenant("a")
	empty := r.Bytes()
	held := resolve(t, tenant, numbered(0), 100, true)
	silent := resolve(t, tenant, key("n", "1", "even", "false", "__name__", "m"), 100, true)
	silent.Release(150)
	resolve(t, tenant, numbered(2), 200, false) // Not silent for long.
	if n := r.Purge(time.Unix(249, 0), 100*time.Second); n != 0 {
		t.Fatalf("%d series left before their time", n)
	}
	if n := r.Purge(time.Unix(250, 0), 100*time.Second); n != 1 || !silent.Left() || held.Left() {
		t.Fatalf("%d series left, %v %v", n, silent.Left(), held.Left())
	}
	if got := strings.Join(matched(t, tenant, named), ""); got != "02" {
		t.Errorf("known: %s", got)
	}
	if got := matched(t, tenant, named, promlabels.MustNewMatcher(promlabels.MatchEqual, "n", "1")); len(got) != 0 {
		t.Errorf("the label index knows %v", got)
	}
	if silent.Hold() {
		t.Error("a series that has left is held")
	}
	back := resolve(t, tenant, key("n", "1", "even", "false", "__name__", "m"), 300, true)
	if back == silent || back.ID <= silent.ID || len(matched(t, tenant, named)) != 3 {
		t.Errorf("the series that came back is %d after %d", back.ID, silent.ID)
	}
	held.Release(300)
	back.Release(300)
	if r.Purge(time.Unix(10000, 0), 0); r.Len() != 0 || r.Bytes() != empty || r.Created() != 4 || r.Removed() != 4 {
		t.Errorf("%d series and %d bytes are left of an empty registry of %d; %d came, %d went", r.Len(), r.Bytes(), empty, r.Created(), r.Removed())
	}
	for i := range tenant.shards {
		if n := tenant.shards[i].aliases.used; n != 0 {
			t.Errorf("shard %d has %d aliases", i, n)
		}
	}
	if names := tenant.postings.labelNames(); len(names) != 0 {
		t.Errorf("the label index still has %v", names)
	}
	if len(tenant.others.of) != 0 {
		t.Errorf("%d other keys are left", len(tenant.others.of))
	}
}

// A series can come back while Purge takes it out: the new one stays.
func TestReturnDuringPurge(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	tenant := r.EnsureTenant("a")
	k := key("job", "x", "__name__", "m") // Not in the labels' own order: two aliases.
	old := resolve(t, tenant, k, 0, false)
	if !old.leave(0) {
		t.Fatal("it is held")
	}
	back := resolve(t, tenant, k, 0, true)
	tenant.remove(old)
	if got := resolve(t, tenant, k, 0, false); got != back || got == old {
		t.Errorf("series %d is found, want %d", got.ID, back.ID)
	}
	aliases := 0
	for i := range tenant.shards {
		aliases += tenant.shards[i].aliases.used
	}
	if aliases != 2 {
		t.Errorf("%d aliases, want those of the series that came back", aliases)
	}
}

// Writers, readers and Purge side by side: what a writer holds is found all the
// while, and never twice.
func TestPurgeBesideWriters(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	tenant := r.EnsureTenant("a")
	stop := make(chan struct{})
	var purging, writing sync.WaitGroup
	purging.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				r.Purge(time.Unix(1, 0), 0)
			}
		}
	})
	for w := range 4 {
		writing.Go(func() { writeAndLook(t, tenant, w) })
	}
	writing.Wait()
	close(stop)
	purging.Wait()
	if r.Purge(time.Unix(1, 0), 0); r.Len() != 0 {
		t.Errorf("%d series are left", r.Len())
	}
}

func writeAndLook(t *testing.T, tenant *Index, writer int) {
	scratch := NewScratch()
	var before *Alias
	for i := range 3000 {
		n := fmt.Sprint(i % 50)
		k := key("__name__", "m", "writer", fmt.Sprint(writer), "n", n)
		a, err := tenant.Resolve(before, k, scratch, 0)
		if err != nil {
			t.Error(err)
			return
		}
		s := a.Series()
		if before = a; !s.Hold() {
			before = nil
			continue
		}
		found := 0
		err = tenant.Match(context.Background(), []*promlabels.Matcher{
			promlabels.MustNewMatcher(promlabels.MatchEqual, "writer", fmt.Sprint(writer)),
			promlabels.MustNewMatcher(promlabels.MatchEqual, "n", n),
		}, func(m *Series) bool {
			if !m.Left() {
				found++
			}
			return true
		})
		if err != nil || found != 1 || s.Labels.Get("n") != n {
			t.Errorf("series %s is found %d times, %v", s.Labels, found, err)
		}
		s.Release(0)
	}
}

func TestTable(t *testing.T) {
	var table idTable[int]
	seed := seed.For(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	want := map[uint64]*int{}
	var bytes int64
	for range 5000 {
		id := rng.Uint64N(20 * pageSize)
		if want[id] == nil {
			want[id] = new(int)
			bytes += table.Set(id, want[id])
		} else {
			delete(want, id)
			bytes -= table.Remove(id)
		}
	}
	last, n := int64(-1), 0
	table.All(func(id uint64, e *int) bool {
		if int64(id) <= last || want[id] != e || table.Get(id) != e {
			t.Errorf("entry %d after %d, seed %d", id, last, seed)
		}
		last, n = int64(id), n+1
		return true
	})
	if n != len(want) || table.Get(30*pageSize) != nil {
		t.Errorf("%d entries, want %d", n, len(want))
	}
	for id := range want {
		bytes -= table.Remove(id)
	}
	if bytes != 0 {
		t.Errorf("%d bytes are left, seed %d", bytes, seed)
	}
}

// The order holds every known series once, whatever comes and leaves between.
func TestOrdered(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	tenant := r.EnsureTenant("a")
	rng := rand.New(rand.NewPCG(seed.For(t), 0))
	for range 60 {
		for range rng.IntN(30) {
			n := rng.IntN(100)
			// A label in capitals sorts before the metric name.
			k := key("A", fmt.Sprint(n%7), "__name__", fmt.Sprint("m", n%11), "n", fmt.Sprint(n))
			if s := resolve(t, tenant, k, 0, n%3 == 0); n%2 == 0 && n%3 == 0 {
				s.Release(0)
			}
		}
		if rng.IntN(2) == 0 {
			r.Purge(time.Unix(1, 0), 0)
		}
		ids := tenant.Ordered()
		got := tenant.seriesOf(ids)
		if !slices.IsSortedFunc(got, compareSeries) || len(got) != len(ids) || int64(len(got)) != r.Len() {
			t.Fatalf("%d of %d series, sorted: %v", len(got), r.Len(), slices.IsSortedFunc(got, compareSeries))
		}
	}
}

// A tenant at its limit gets no new series, and what it has goes on. Counts are right whatever came and went before.
func TestMayAdd(t *testing.T) {
	r := NewRegistry(series.DefaultLimits())
	var all, byMetric, matching int
	selectors := [][]*promlabels.Matcher{{promlabels.MustNewMatcher(promlabels.MatchEqual, "id", "1")}}
	allowed := true
	r.MayAdd = func(_ series.Tenant, ls promlabels.Labels, _ series.Origin, has Counts) error {
		if metric := ls.Get("__name__"); metric == "counted" {
			all, byMetric, matching = has.All(), has.OfMetric(metric), has.Matching(selectors)[0]
		}
		if !allowed {
			return series.ErrLimit
		}
		return nil
	}
	tenant, scratch := r.EnsureTenant("a"), NewScratch()
	resolve := func(metric, id string) error {
		_, err := tenant.Resolve(nil, key("__name__", metric, "id", id), scratch, 0)
		return err
	}
	for id := range 3 {
		if err := errors.Join(resolve("counted", fmt.Sprint(id)), resolve("other", fmt.Sprint(id))); err != nil {
			t.Fatal(err)
		}
	}
	if all != 4 || byMetric != 2 {
		t.Errorf("%d series, %d of the metric before the last", all, byMetric)
	}
	allowed = false
	if err := resolve("counted", "new"); !errors.Is(err, series.ErrLimit) || r.Len() != 6 || all != 6 || byMetric != 3 || matching != 2 {
		t.Errorf("%v, %d series: %d, %d of the metric, %d that match", err, r.Len(), all, byMetric, matching)
	}
	scratch.Exempt = true
	if err := errors.Join(resolve("counted", "1"), resolve("own", "new")); err != nil {
		t.Errorf("a known series, and the node's own: %v", err)
	}
	scratch.Exempt, allowed = false, true
	if n := r.Purge(time.Unix(100, 0), time.Second); n != 7 {
		t.Fatalf("%d series left", n)
	}
	if err := resolve("counted", "1"); err != nil || all != 0 || byMetric != 0 || matching != 0 {
		t.Errorf("%v: %d series, %d of the metric after all had left", err, all, byMetric)
	}
}
