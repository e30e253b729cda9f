package block

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/block/encoding"
	"herringbone/storage/budget"
	"herringbone/storage/series"
)

func orPanic[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func query(matchers []*labels.Matcher, minT, maxT int64) *series.Query {
	return &series.Query{Matchers: matchers, MinT: minT, MaxT: maxT}
}

func allRefs(f *File) []Ref {
	return orPanic(f.Select(context.Background(), query(nil, minTime, maxTime)))
}

var (
	lookupNames  = []string{"Zone", "app", "id", "pod", "rare"}
	lookupValues = []string{"a", "A", "ab", "aB", "abc", "abd", "b", "ba", "é", "a\nb", "a.b", "\U0010ffff"}
)

func lookupValue(rnd *rand.Rand) string {
	v := lookupValues[rnd.IntN(len(lookupValues))]
	if rnd.IntN(2) == 0 {
		v += fmt.Sprint(rnd.IntN(1 << rnd.IntN(6)))
	}
	return v
}

// churningSeries returns series with various label names, lengths and time ranges.
func churningSeries(rnd *rand.Rand, n int) []one {
	var all []one
	for range n {
		ls := map[string]string{labels.MetricName: lookupValues[rnd.IntN(5)]}
		for i, name := range lookupNames {
			if rnd.IntN(len(lookupNames)+1) > i {
				ls[name] = lookupValue(rnd)
			}
		}
		s, first := &series.Samples{}, rnd.Int64N(100)
		for k := range 1 + rnd.Int64N(1<<rnd.IntN(6)) {
			s.AppendFloat(first+k, rnd.Float64(), 0)
		}
		all = append(all, one{labels.FromMap(ls), s})
	}
	return slices.CompactFunc(sorted(all), func(a, b one) bool { return labels.Equal(a.ls, b.ls) })
}

func lookupName(rnd *rand.Rand) string {
	names := append([]string{labels.MetricName, "missing"}, lookupNames...)
	return names[rnd.IntN(len(names))]
}

func randomQuery(rnd *rand.Rand) *series.Query {
	q := query(nil, minTime, maxTime)
	if rnd.IntN(2) == 0 {
		q.MinT = rnd.Int64N(140)
		q.MaxT = q.MinT + rnd.Int64N(1<<rnd.IntN(8))
	}
	for range rnd.IntN(4) {
		kind, a, b := labels.MatchType(rnd.IntN(4)), lookupValue(rnd), lookupValue(rnd)
		choices := []string{a, a, ""}
		if kind == labels.MatchRegexp || kind == labels.MatchNotRegexp {
			choices = []string{a, "", ".*", ".+", a + "|" + b, a + "|", a + ".*", a + ".+", ".*" + a, "(?i)" + a + ".*", "(?i)" + a, a + ".*|" + b, "(" + a + ".*)?", a + "[0-9]"}
		}
		q.Matchers = append(q.Matchers, labels.MustNewMatcher(kind, lookupName(rnd), choices[rnd.IntN(len(choices))]))
	}
	return q
}

// lookupResult has the results of every kind of lookup for one query.
type lookupResult struct {
	found, matched []string
	names, values  []string
}

func describe(number int, ls labels.Labels, id series.Identity, s *series.Samples) string {
	return fmt.Sprint(number, ls, id, s.Times, s.Values)
}

// scanFor evaluates a query without an index. It skips series without samples.
func scanFor(all []one, q *series.Query, label string) (want lookupResult) {
	names, values := map[string]bool{}, map[string]bool{}
	for i, x := range all {
		if x.s == nil || !series.Matches(x.ls, q.Matchers) || x.s.Times[0] > q.MaxT || x.s.Times[x.s.Len()-1] < q.MinT {
			continue
		}
		id, inRange := series.IdentityOf(series.AppendKey(nil, x.ls)), &series.Samples{}
		from, to := x.s.Range(q.MinT, q.MaxT)
		inRange.AppendRange(x.s, from, to)
		want.found, want.matched = append(want.found, describe(i, x.ls, id, inRange)), append(want.matched, describe(i, x.ls, id, x.s))
		x.ls.Range(func(l labels.Label) { names[l.Name] = true })
		if x.ls.Has(label) {
			values[x.ls.Get(label)] = true
		}
	}
	want.names, want.values = slices.Sorted(maps.Keys(names)), slices.Sorted(maps.Keys(values))
	return want
}

func labelValues(ctx context.Context, r *Reader, name string, q *series.Query) ([]string, error) {
	var values StringSet
	err := r.LabelValues(ctx, name, q, &values)
	return values.Sorted(), err
}

func labelNames(ctx context.Context, r *Reader, q *series.Query) ([]string, error) {
	var names StringSet
	err := r.LabelNames(ctx, q, &names)
	return names.Sorted(), err
}

func lookUpAll(ctx context.Context, r *Reader, q *series.Query, label string) (got lookupResult, err error) {
	whole, inRange := r.Scan(minTime, maxTime), r.Scan(q.MinT, q.MaxT)
	defer whole.Close()
	defer inRange.Close()
	var errs []error
	read := func(scan *Scan, e Entry) string {
		var s series.Samples
		errs = append(errs, scan.Read(e.Ref(), &s))
		return describe(int(e.Number()), e.Labels(), e.Identity(), &s)
	}
	found, findErr := r.Find(ctx, q, new(LabelPool))
	for _, e := range found {
		got.found = append(got.found, read(inRange, e))
	}
	matchErr := r.Match(ctx, q, func(e Entry) bool {
		got.matched = append(got.matched, read(whole, e))
		return true
	})
	names, namesErr := labelNames(ctx, r, q)
	values, valuesErr := labelValues(ctx, r, label, q)
	got.names, got.values = append(got.names, names...), append(got.values, values...)
	return got, errors.Join(append(errs, findErr, matchErr, namesErr, valuesErr)...)
}

func (f written) cached(r io.ReaderAt, bytes int64) *Reader {
	return OpenCached(r, f.meta.Size, "test.parquet", f.meta.Tail, f.meta.TailCRC, NewIndexCache(bytes), nil)
}

func TestLookupsAgreeWithScan(t *testing.T) {
	rnd := seed.Rand(t)
	for range tier.Size(3, 15, 40) {
		all := churningSeries(rnd, 1+rnd.IntN(300))
		o := Options{BlockSeries: []int{0, 1, 2, 5, 16}[rnd.IntN(5)], PageRows: 1 + rnd.IntN(60), RowGroupRows: 500, Iceberg: rnd.IntN(3) == 0}
		f := write(t, o, all)
		checkAll(t, f, all)
		if err := f.open(t).Verify(t.Context()); err != nil {
			t.Fatal(err)
		}
		r := f.cached(bytes.NewReader(f.bytes), []int64{0, 20 << 10, 10 << 20}[rnd.IntN(3)])
		for range 60 {
			q, label := randomQuery(rnd), lookupName(rnd)
			got, err := lookUpAll(t.Context(), r, q, label)
			if want := scanFor(all, q, label); err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("blocks of %d, %+v, values of %s: %v\ngot  %q\nwant %q", o.BlockSeries, q, label, err, got, want)
			}
		}
	}
}

func TestAllMatchAndMatchFromAgreeWithScan(t *testing.T) {
	rnd, outcomes := seed.Rand(t), map[bool]bool{}
	for _, blockSeries := range []int{0, 1, 5, 16} {
		all := churningSeries(rnd, 1+rnd.IntN(200))
		r := write(t, Options{BlockSeries: blockSeries}, all).open(t)
		for range tier.Size(100, 300, 3000) {
			selectors := [][]*labels.Matcher{randomQuery(rnd).Matchers, randomQuery(rnd).Matchers}
			if m := selectors[0]; len(m) > 0 && rnd.IntN(2) == 0 { // Only together can they match everything.
				selectors[1] = []*labels.Matcher{orPanic(m[0].Inverse())}
			}
			want := !slices.ContainsFunc(all, func(x one) bool { return !series.Matches(x.ls, selectors[0]) && !series.Matches(x.ls, selectors[1]) })
			outcomes[want] = true
			if got, err := r.AllMatch(t.Context(), selectors); got != want || err != nil {
				t.Fatalf("blocks of %d, %v: AllMatch is %t: %v", blockSeries, selectors, got, err)
			}

			first := rnd.IntN(len(all) + 1)
			var found, expected []int
			for i := first; i < len(all); i++ {
				if series.Matches(all[i].ls, selectors[0]) {
					expected = append(expected, i)
				}
			}
			err := r.MatchFrom(t.Context(), query(selectors[0], minTime, maxTime), int32(first), func(e Entry) bool {
				found = append(found, int(e.Number()))
				return true
			})
			if err != nil || !slices.Equal(found, expected) {
				t.Fatalf("blocks of %d, %v from %d: got %v, want %v: %v", blockSeries, selectors[0], first, found, expected, err)
			}
		}
	}
	if len(outcomes) < 2 {
		t.Errorf("the only outcome was %v", outcomes)
	}
}

func TestCorruptSplitIndex(t *testing.T) {
	all := churningSeries(rand.New(rand.NewPCG(1, 2)), 14)
	f := write(t, Options{BlockSeries: 3}, all)
	root := f.open(t).own
	if root.whole != nil {
		t.Fatal("the index is not split")
	}
	q := query([]*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "Zone", "a.*")}, minTime, maxTime)
	want := scanFor(all, q, "app")
	for i := root.blocks[0].offset; i < f.meta.Size; i++ {
		b := bytes.Clone(f.bytes)
		b[i] ^= 1 << (i % 8)
		r := f.cached(bytes.NewReader(b), 1<<20)
		ctx, _ := budgeted(t, 100<<10) // Corruption must not look like a lack of memory.
		if got, err := lookUpAll(ctx, r, q, "app"); !errors.Is(err, series.ErrCorrupt) && (err != nil || !reflect.DeepEqual(got, want)) {
			t.Fatalf("byte %d: got %q, %v", i, got, err)
		}
		if err := r.Verify(t.Context()); !errors.Is(err, series.ErrCorrupt) {
			t.Fatalf("byte %d: verification returned %v", i, err)
		}
	}
}

func TestVerifyComparesPostingsWithSeries(t *testing.T) {
	f := write(t, Options{BlockSeries: 16}, podSeries(20))
	r, root := f.cached(bytes.NewReader(f.bytes), 1<<20), f.open(t).own
	p := orPanic(r.postings(t.Context(), root, root.label("pod").blocks[0].location))
	p.series[0], p.series[1+p.ends[0]] = p.series[1+p.ends[0]], p.series[0]
	if err := r.Verify(t.Context()); !errors.Is(err, series.ErrCorrupt) {
		t.Errorf("got %v, want a corruption error", err)
	}
}

// With a range that cuts the file, values are checked on their series. Without a cache, that must still read each block only once.
func TestLabelValuesReadEachBlockOnce(t *testing.T) {
	all := podSeries(300)
	for i := range all {
		all[i].s = &series.Samples{Times: []int64{int64(i % 2 * 100)}, Values: []float64{1}}
	}
	f := write(t, Options{BlockSeries: 64}, all)
	counted := &byteCounter{ReaderAt: bytes.NewReader(f.bytes)}
	if values := orPanic(labelValues(t.Context(), f.cached(counted, 0), "pod", query(nil, 40, 60))); len(values) > 0 || counted.bytes.Load() > f.meta.Size {
		t.Errorf("got %d values after reading %d bytes of a file of %d", len(values), counted.bytes.Load(), f.meta.Size)
	}
}

func TestRootOfAnotherFileIsCorrupt(t *testing.T) {
	f := write(t, Options{BlockSeries: 1}, churningSeries(rand.New(rand.NewPCG(1, 2)), 14))
	if _, err := Open(bytes.NewReader(f.bytes), f.meta.Size, "x", f.meta.Tail, f.meta.TailCRC+1); !errors.Is(err, series.ErrCorrupt) {
		t.Errorf("got %v, want a corruption error", err)
	}
}

func TestConcatCRC(t *testing.T) {
	b := []byte(strings.Repeat("herringbone", 100))
	for at := range b {
		got := encoding.ConcatCRC(crc32.Checksum(b[:at], encoding.Castagnoli), crc32.Checksum(b[at:], encoding.Castagnoli), int64(len(b)-at))
		if want := crc32.Checksum(b, encoding.Castagnoli); got != want {
			t.Fatalf("cut at %d: got %08x, want %08x", at, got, want)
		}
	}
}

// podSeries returns ten series for each pod.
func podSeries(pods int) (all []one) {
	for i := range 10 * pods {
		pod := i / 10
		all = append(all, one{labels.FromStrings("__name__", fmt.Sprint("metric_", i%5), "mode", fmt.Sprint(i%10), "namespace", fmt.Sprint(pod%50),
			"instance", fmt.Sprintf("%08x", uint32(pod)*2654435761), "pod", fmt.Sprint("pod-", pod)), floats(1, 1)})
	}
	return sorted(all)
}

type byteCounter struct {
	io.ReaderAt
	bytes atomic.Int64
}

func (r *byteCounter) ReadAt(b []byte, off int64) (int, error) {
	r.bytes.Add(int64(len(b)))
	return r.ReaderAt.ReadAt(b, off)
}

func budgeted(t *testing.T, bytes int64) (context.Context, *budget.Reservation) {
	r := orPanic(budget.NewBudget(budget.BudgetOptions{Size: 1 << 30, Wait: time.Minute})).Open()
	r.SetLimit(bytes, func(int64) error { return series.ErrLimit })
	t.Cleanup(r.Close)
	return budget.WithReservation(t.Context(), r), r
}

var onePod = query([]*labels.Matcher{
	labels.MustNewMatcher(labels.MatchEqual, "namespace", "7"), labels.MustNewMatcher(labels.MatchEqual, "pod", "pod-407"),
}, minTime, maxTime)

func TestLookupCostFollowsTheResult(t *testing.T) {
	tier.In(t, tier.Normal)
	tier.WithoutRace(t, "its input is very large")
	cost := func(pods int) (read, held int64) {
		f := write(t, Options{BlockSeries: DefaultBlockSeries, RowGroupRows: 1000}, podSeries(pods))
		counted := &byteCounter{ReaderAt: bytes.NewReader(f.bytes)}
		ctx, memory := budgeted(t, 1<<30)
		if found := orPanic(f.cached(counted, 1<<20).Find(ctx, onePod, new(LabelPool))); len(found) != 10 {
			t.Fatalf("found %d series, want 10", len(found))
		}
		return counted.bytes.Load(), memory.Held()
	}
	smallRead, smallHeld := cost(1000)
	largeRead, largeHeld := cost(10_000)
	if largeRead > 4*smallRead || largeHeld > 2*smallHeld || largeHeld > 10<<10 {
		t.Errorf("with 10 times the series, a lookup reads %d bytes instead of %d, and holds %d instead of %d", largeRead, smallRead, largeHeld, smallHeld)
	}
}

func TestIndexMemoryIsReserved(t *testing.T) {
	all := podSeries(2000)
	for _, blockSeries := range []int{0, DefaultBlockSeries} {
		f := write(t, Options{BlockSeries: blockSeries}, all)
		ctx, _ := budgeted(t, 1<<20)
		if _, err := f.cached(bytes.NewReader(f.bytes), 1<<30).Find(ctx, query(nil, minTime, maxTime), new(LabelPool)); !errors.Is(err, series.ErrLimit) {
			t.Errorf("blocks of %d: finding all series within 1 MiB returned %v", blockSeries, err)
		}
		ctx, _ = budgeted(t, 1<<20)
		if _, err := f.cached(bytes.NewReader(f.bytes), 1<<30).Find(ctx, onePod, new(LabelPool)); errors.Is(err, series.ErrLimit) != (blockSeries == 0) {
			t.Errorf("blocks of %d: finding one pod within 1 MiB returned %v", blockSeries, err)
		}
		ctx, memory := budgeted(t, 1<<30)
		r := f.cached(bytes.NewReader(f.bytes), 100<<10)
		orPanic(r.Find(ctx, onePod, new(LabelPool)))
		if memory.Held() > 10<<10 || r.indexes.Bytes() > 100<<10 {
			t.Errorf("blocks of %d: after finding one pod, the query holds %d bytes and the cache %d", blockSeries, memory.Held(), r.indexes.Bytes())
		}
	}
}

// A query must not hold the page groups of a whole month to read a few minutes.
func TestMemoryOfLongSeriesFollowsTheRange(t *testing.T) {
	const rows, step, from, to = 4000, 15_000, 1995, 2015
	long := &series.Samples{}
	for i := range int64(rows) {
		long.AppendFloat(start+i*step, float64(i), 0)
	}
	f := write(t, Options{BlockSeries: DefaultBlockSeries, PageRows: 10}, []one{{labels.FromStrings("__name__", "a"), long}, {labels.FromStrings("__name__", "b"), long}})
	r := f.cached(bytes.NewReader(f.bytes), 1<<30)
	read := func(e Entry, minT, maxT int64) ([]float64, error) {
		scan := r.Scan(minT, maxT)
		defer scan.Close()
		var s series.Samples
		err := scan.Read(e.Ref(), &s)
		return s.Values, err
	}
	narrow, onlyLabels := query(nil, start+from*step, start+to*step), query(nil, minTime, maxTime)
	onlyLabels.NoSamples = true
	for _, q := range []*series.Query{narrow, onlyLabels} {
		ctx, memory := budgeted(t, 1<<30)
		found := orPanic(r.Find(ctx, q, new(LabelPool)))
		if len(found) != 2 || memory.Held() > 4<<10 {
			t.Fatalf("%+v: %d series hold %d bytes", q, len(found), memory.Held())
		}
		for _, e := range found {
			if _, err := read(e, minTime, maxTime); !errors.Is(err, errBeyondLookup) {
				t.Errorf("%+v: reading all samples returned %v", q, err)
			}
			if got, err := read(e, q.MinT, q.MaxT); q == narrow && !slices.Equal(got, long.Values[from:to+1]) {
				t.Errorf("read %v, %v", got, err)
			}
		}
	}
}

func TestFilesOfAQueryShareLabelSets(t *testing.T) {
	f := write(t, Options{BlockSeries: DefaultBlockSeries}, podSeries(1000))
	ctx, memory := budgeted(t, 1<<30)
	var pool LabelPool
	first := orPanic(f.cached(bytes.NewReader(f.bytes), 1<<20).Find(ctx, onePod, &pool))
	once := memory.Held()
	second := orPanic(f.cached(bytes.NewReader(f.bytes), 1<<20).Find(ctx, onePod, &pool))
	if saved := 2*once - memory.Held(); saved <= 10*pooledBytes {
		t.Errorf("the second file needs only %d bytes less than the first, which needs %d", saved, once)
	}
	if !slices.EqualFunc(first, second, func(a, b Entry) bool { return labels.Equal(a.Labels(), b.Labels()) }) {
		t.Error("the second file has other labels")
	}
}

func TestTemporaryLabelsAreNotCached(t *testing.T) {
	f := write(t, Options{BlockSeries: 16}, podSeries(20))
	for _, e := range orPanic(f.cached(bytes.NewReader(f.bytes), 1<<20).Find(t.Context(), query(nil, minTime, maxTime), new(LabelPool))) {
		ls := e.TemporaryLabels()
		if cached := e.index.labels[e.at].Load() != nil; cached || !labels.Equal(ls, e.Labels()) {
			t.Fatalf("got %v for %v; cached: %v", ls, e.Labels(), cached)
		}
	}
}

// FuzzSplitIndex replaces the uncompressed bytes of the root or of another part, and runs lookups. Nothing may panic.
func FuzzSplitIndex(f *testing.F) {
	rnd := rand.New(rand.NewPCG(1, 2))
	file := write(f, Options{BlockSeries: 2, PageRows: 20}, churningSeries(rnd, 12))
	z, original := encoding.TakeInflater(), file.open(f).own
	_, rootBody, _, err := parseBlob(file.bytes[file.meta.Tail:], z)
	if err != nil {
		f.Fatal(err)
	}
	parts := []location{{}, original.blocks[1].location, original.labels[0].blocks[0].location}
	f.Add(uint8(0), rootBody)
	for i, at := range parts[1:] {
		f.Add(uint8(i+1), orPanic(z.Inflate(nil, file.bytes[at.offset:][:at.size], int(at.raw))))
	}
	lookups := []*series.Query{query(nil, minTime, maxTime), randomQuery(rnd), query([]*labels.Matcher{labels.MustNewMatcher(labels.MatchRegexp, "Zone", "a.*")}, 0, 90)}
	f.Fuzz(func(t *testing.T, kind uint8, body []byte) {
		var part indexPart
		var err error
		offset := parts[kind%3].offset
		switch kind % 3 {
		case 0:
			part, err = parseRoot(body, false, file.meta.Tail)
			offset = file.meta.Tail
		case 1:
			part, err = parseSeriesBlock(&samples, body, &original.blocks[1], false)
		default:
			part, err = parsePostings(body, original.series)
		}
		if err != nil {
			return
		}
		r := file.cached(bytes.NewReader(file.bytes), 1<<30)
		r.indexes.put(indexKey{file: r.Name(), offset: offset}, part)
		for _, q := range lookups {
			_, _ = lookUpAll(t.Context(), r, q, "Zone")
		}
		readEverything(r)
	})
}

func TestFindStopsAtTheLimit(t *testing.T) {
	for _, blockSeries := range []int{0, 16} {
		f := write(t, Options{BlockSeries: blockSeries}, podSeries(50))
		q := query(nil, minTime, maxTime)
		q.NoSamples, q.Limit = true, 21
		if found := orPanic(f.cached(bytes.NewReader(f.bytes), 1<<20).Find(t.Context(), q, new(LabelPool))); len(found) != q.Limit {
			t.Errorf("blocks of %d: found %d series, want %d", blockSeries, len(found), q.Limit)
		}
	}
}
