package block

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/prometheus/prometheus/model/labels"
	"go.uber.org/goleak"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// TestExamine: a file of any kind and version tells by itself what a catalog would know of it.
func TestExamine(t *testing.T) {
	files, err := filepath.Glob("testdata/*.json")
	if err != nil || len(files) < 3 {
		t.Fatalf("%v, %v", files, err)
	}
	all := map[string]written{"exemplars": writeExemplars(t, someExemplars())}
	for _, file := range files {
		name := strings.TrimSuffix(filepath.Base(file), ".json")
		all[name] = golden(t, name, nil)
	}
	for name, f := range all {
		got, err := Examine(bytes.NewReader(f.bytes), int64(len(f.bytes)), name)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if diff := cmp.Diff(f.meta, got.Meta); diff != "" {
			t.Errorf("%s (-written +examined):\n%s", name, diff)
		}
		if name == "v2" && (got.Sequence != 3 || got.Level != 1 || got.Writer != "golden") {
			t.Errorf("%s: level %d, sequence %d, writer %q", name, got.Level, got.Sequence, got.Writer)
		}
	}
}

// TestExamineDamaged: damaged bytes are an error or are taken as they are, and stop nothing.
func TestExamineDamaged(t *testing.T) {
	f := golden(t, "v2", nil)
	rng := rand.New(rand.NewPCG(1, 2))
	for range 3000 {
		b := bytes.Clone(f.bytes)
		at := len(b) - 1 - rng.IntN(len(b)-int(f.meta.Tail))
		b[at] ^= 1 << rng.IntN(8)
		if rng.IntN(4) == 0 {
			b = b[:rng.IntN(len(b))]
		}
		if _, err := Examine(bytes.NewReader(b), int64(len(b)), "x"); err != nil && !errors.Is(err, series.ErrCorrupt) && !errors.Is(err, series.ErrInvalid) {
			t.Fatal(err)
		}
	}
}

// countingReader counts reads and the bytes of them.
type countingReader struct {
	io.ReaderAt
	reads, bytes atomic.Int64
}

func (c *countingReader) ReadAt(b []byte, off int64) (int, error) {
	c.reads.Add(1)
	c.bytes.Add(int64(len(b)))
	return c.ReaderAt.ReadAt(b, off)
}

func openCounting(t *testing.T, f written) (*Reader, *countingReader) {
	t.Helper()
	c := &countingReader{ReaderAt: bytes.NewReader(f.bytes)}
	r, err := Open(c, f.meta.Size, "counted.parquet", f.meta.Tail, f.meta.TailCRC)
	if err != nil {
		t.Fatal(err)
	}
	if got := c.bytes.Load(); got != f.meta.Size-f.meta.Tail {
		t.Errorf("Open read %d bytes, the tail has %d", got, f.meta.Size-f.meta.Tail)
	}
	c.reads.Store(0)
	return r, c
}

func TestScanReadsEachPageOnce(t *testing.T) {
	all := nodeSeries(50, 100, 1)
	f := write(t, Options{PageRows: 1000}, all)
	r, c := openCounting(t, f)
	if err := r.Each(context.Background(), func(labels.Labels, *series.Samples) error { return nil }); err != nil {
		t.Fatal(err)
	}
	if got := c.reads.Load(); got != 2*5 {
		t.Errorf("%d reads, want two columns of five pages", got)
	}
	c.reads.Store(0)
	s := r.Scan(start+1e9, start+2e9) // After everything.
	defer s.Close()
	for _, ref := range allRefs(&r.File) {
		var dst series.Samples
		if err := s.Read(ref, &dst); err != nil || dst.Len() != 0 {
			t.Fatalf("%d samples, error %v", dst.Len(), err)
		}
	}
	if got := c.reads.Load(); got != 0 {
		t.Errorf("%d reads for a range without samples", got)
	}
}

func TestPrefetchStopsWithItsScan(t *testing.T) {
	defer goleak.VerifyNone(t)
	f := write(t, Options{PageRows: 100}, nodeSeries(50, 100, 1))
	for _, cache := range []*Cache{nil, NewCache(1 << 20)} {
		r := f.open(t)
		r.file.Cache = cache
		refs := allRefs(&r.File)
		for n := range 10 {
			s := r.Scan(minTime, maxTime)
			s.Prefetch(slices.Values(refs))
			s.Prefetch(slices.Values(refs)) // The second time does nothing.
			for _, ref := range refs[:n] {
				var dst series.Samples
				if err := s.Read(ref, &dst); err != nil {
					t.Fatal(err)
				}
			}
			s.Close()
		}
	}
}

func TestCloseEndsPrefetchEarly(t *testing.T) {
	r, c := openCounting(t, write(t, Options{PageRows: 100}, nodeSeries(200, 100, 1)))
	s := r.Scan(minTime, maxTime)
	s.Prefetch(slices.Values(allRefs(&r.File)))
	s.Close()
	const ahead = 4 // Two page groups wait, decoded; one is handed over while the next is read.
	if got := c.reads.Load(); got > 2*ahead {
		t.Errorf("%d reads of two columns although nothing was asked for", got)
	}
}

func TestPrefetchHandsOnTheError(t *testing.T) {
	f := write(t, Options{PageRows: 100}, nodeSeries(50, 100, 1))
	r := f.open(t)
	bad := bytes.Clone(f.bytes)
	bad[r.own.whole.Groups[7].Pages[valuePage].Offset+30] ^= 1
	r.file.File = bytes.NewReader(bad)
	refs := allRefs(&r.File)
	s := r.Scan(minTime, maxTime)
	defer s.Close()
	s.Prefetch(slices.Values(refs))
	for i, ref := range refs {
		var dst series.Samples
		err := s.Read(ref, &dst)
		if i == 7 && !errors.As(err, new(*corruptError)) || i != 7 && (err != nil || dst.Len() != 100) {
			t.Fatalf("series %d: %d samples, error %v", i, dst.Len(), err)
		}
	}
}

func TestCacheReadsOnceForAll(t *testing.T) {
	t.Run("whole pages", func(t *testing.T) { checkCacheReadsOnce(t, true) })
	t.Run("partial pages", func(t *testing.T) { checkCacheReadsOnce(t, false) })
}

func checkCacheReadsOnce(t *testing.T, prefetch bool) {
	all := nodeSeries(100, 100, 1)
	f := write(t, Options{PageRows: 500}, all)
	r, c := openCounting(t, f)
	cache := NewCache(1 << 30)
	r.file.Cache = cache
	var wg sync.WaitGroup
	for range 8 {
		wg.Go(func() {
			s := r.Scan(minTime, maxTime)
			defer s.Close()
			refs := allRefs(&r.File)
			if prefetch {
				s.Prefetch(slices.Values(refs))
			}
			for k, ref := range refs {
				var dst series.Samples
				if err := s.Read(ref, &dst); err != nil {
					t.Error(err)
				} else if d := diffSamples(all[k].s, &dst); d != "" {
					t.Error(d)
				}
			}
		})
	}
	wg.Wait()
	if got := c.reads.Load(); got != 2*20 {
		t.Errorf("%d reads, want one of each of two columns of 20 pages", got)
	}
	if s := cache.Stats(); s.Misses != 20 || s.Hits == 0 || s.Bytes < 100*100*8 || prefetch && s.Bytes > 100*100*12 {
		t.Errorf("statistics %+v do not fit 20 pages, whose times are even", s)
	}
}

func TestCacheIsBounded(t *testing.T) {
	rnd := seed.Rand(t)
	all := oddSeries(rnd, 60)
	f := write(t, Options{PageRows: 100}, all)
	const limit = 20_000
	cache := NewCache(limit)
	r := f.open(t)
	r.file.Cache = cache
	refs := allRefs(&r.File)
	var wg sync.WaitGroup
	for range 4 {
		order := rnd.Perm(len(refs))
		wg.Go(func() {
			s := r.Scan(minTime, maxTime)
			defer s.Close()
			for _, i := range order {
				var dst series.Samples
				if err := s.Read(refs[i], &dst); err != nil {
					t.Error(err)
				} else if d := diffSamples(all[i].s, &dst); d != "" {
					t.Error(d)
				}
				if b := cache.Stats().Bytes; b > limit || b < 0 {
					t.Errorf("cache holds %d bytes, limit %d", b, limit)
				}
			}
		})
	}
	wg.Wait()
}

func TestCacheTriesAgainAfterAnError(t *testing.T) {
	all := nodeSeries(2, 100, 1)
	f := write(t, Options{}, all)
	r := f.open(t)
	cache := NewCache(1 << 20)
	r.file.Cache = cache
	good := r.file.File
	r.file.File = failingReader{errors.New("cable pulled")}
	each := func() error {
		return r.Each(context.Background(), func(labels.Labels, *series.Samples) error { return nil })
	}
	if err := each(); err == nil {
		t.Fatal("no error")
	}
	r.file.File = good
	if err := each(); err != nil {
		t.Errorf("the error stayed: %v", err)
	}
}

func must(typ labels.MatchType, name, value string) *labels.Matcher {
	return labels.MustNewMatcher(typ, name, value)
}

func randomMatchers(rnd *rand.Rand) []*labels.Matcher {
	all := []*labels.Matcher{
		must(labels.MatchEqual, "__name__", "metric_2"), must(labels.MatchEqual, "__name__", "nothing"),
		must(labels.MatchNotEqual, "__name__", "metric_1"), must(labels.MatchRegexp, "__name__", "metric_[03]|x"),
		must(labels.MatchNotRegexp, "__name__", ".*4"), must(labels.MatchEqual, "id", "10"),
		must(labels.MatchRegexp, "id", "1.|2"), must(labels.MatchEqual, "foo", ""), must(labels.MatchNotEqual, "Foo", ""),
		must(labels.MatchRegexp, "time", ".*"), must(labels.MatchRegexp, "time", ".+"), must(labels.MatchEqual, "absent", ""),
		must(labels.MatchNotEqual, "absent", "x"), must(labels.MatchEqual, "absent", "x"), must(labels.MatchEqual, "größe.é 世界", "ü"),
	}
	rnd.Shuffle(len(all), func(i, k int) { all[i], all[k] = all[k], all[i] })
	return all[:rnd.IntN(4)]
}

// TestSelectAndScan compares all questions to a file with a walk over what was
// written.
func TestSelectAndScan(t *testing.T) {
	rnd := seed.Rand(t)
	all := oddSeries(rnd, 70)
	f := write(t, Options{Labels: []string{"id"}, PageRows: 300, RowGroupRows: 1000, BlockSeries: 4 * rnd.IntN(2)}, all)
	r := f.open(t)
	for range 200 {
		matchers := randomMatchers(rnd)
		minT := start + rnd.Int64N(1<<rnd.IntN(50)+1)
		maxT := minT + rnd.Int64N(1<<rnd.IntN(50)+1)
		if rnd.IntN(4) == 0 {
			minT, maxT = minTime, maxTime
		}
		about := fmt.Sprintf("%v in %d … %d", matchers, minT, maxT)
		var want []one
		for _, x := range all {
			if series.Matches(x.ls, matchers) && x.s.Times[0] <= maxT && x.s.Times[x.s.Len()-1] >= minT {
				want = append(want, x)
			}
		}
		refs := orPanic(r.Select(t.Context(), query(matchers, minT, maxT)))
		checkScan(t, r, refs, want, minT, maxT, about, rnd)
		checkLabels(t, r, want, matchers, minT, maxT, about)
	}
}

func checkScan(t *testing.T, r *Reader, refs []Ref, want []one, minT, maxT int64, about string, rnd *rand.Rand) {
	t.Helper()
	if len(refs) != len(want) {
		t.Fatalf("%s: %d series, want %d", about, len(refs), len(want))
	}
	s := r.Scan(minT, maxT)
	defer s.Close()
	order := rnd.Perm(len(refs))
	switch rnd.IntN(3) {
	case 0:
		slices.Sort(order)
	case 1:
		s.Prefetch(slices.Values(refs)) // Some series are then asked for too late, or twice.
		slices.Sort(order)
		order = append(order[len(order)/2:], order...)
	}
	for _, i := range order {
		ref, x := refs[i], want[i]
		if !labels.Equal(ref.Labels(), x.ls) || ref.Rows != int64(x.s.Len()) || ref.MinT != x.s.Times[0] || ref.MaxT != x.s.Times[x.s.Len()-1] {
			t.Fatalf("%s: ref %+v does not describe series %v", about, ref, x.ls)
		}
		wanted, got := &series.Samples{}, &series.Samples{}
		from, to := x.s.Range(minT, maxT)
		wanted.AppendFloat(1, 2, 0) // Read must append.
		got.AppendFloat(1, 2, 0)
		wanted.AppendRange(x.s, from, to)
		if err := s.Read(ref, got); err != nil {
			t.Fatal(err)
		}
		if d := diffSamples(wanted, got); d != "" {
			t.Fatalf("%s: %v (-want +got):\n%s", about, x.ls, d)
		}
	}
}

func checkLabels(t *testing.T, r *Reader, want []one, matchers []*labels.Matcher, minT, maxT int64, about string) {
	t.Helper()
	names, values := map[string]bool{}, map[string]bool{}
	for _, x := range want {
		x.ls.Range(func(l labels.Label) { names[l.Name] = true })
		if v := x.ls.Get("id"); v != "" {
			values[v] = true
		}
	}
	if d := cmp.Diff(sortedKeys(names), orPanic(labelNames(t.Context(), r, query(matchers, minT, maxT)))); d != "" {
		t.Fatalf("%s: wrong names (-want +got):\n%s", about, d)
	}
	if d := cmp.Diff(sortedKeys(values), orPanic(labelValues(t.Context(), r, "id", query(matchers, minT, maxT)))); d != "" {
		t.Fatalf("%s: wrong values (-want +got):\n%s", about, d)
	}
}

func sortedKeys(m map[string]bool) []string {
	var keys []string
	for k := range m {
		keys = append(keys, k)
	}
	slices.Sort(keys)
	return keys
}
