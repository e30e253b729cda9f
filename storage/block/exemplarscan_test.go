package block

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go"
	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/block/encoding"
	"herringbone/storage/series"
)

// selectExemplars returns what a scan yields, with the parts of each series joined.
func selectExemplars(ctx context.Context, r io.ReaderAt, m Meta, q ExemplarQuery) (all []series.ExemplarSeries, err error) {
	x, err := OpenExemplars(ctx, r, m.Size, "x", m.Tail, m.TailCRC, nil)
	if err != nil {
		return nil, err
	}
	err = x.Each(ctx, q, func(s series.ExemplarSeries) error {
		if len(all) == 0 || !labels.Equal(all[len(all)-1].Labels, s.Labels) {
			all = append(all, series.ExemplarSeries{Labels: s.Labels})
		}
		last := &all[len(all)-1]
		last.Exemplars = append(last.Exemplars, s.Exemplars...)
		return nil
	})
	return all, err
}

func sameExemplars(a, b []series.ExemplarSeries) bool {
	return slices.EqualFunc(a, b, func(x, y series.ExemplarSeries) bool {
		return labels.Equal(x.Labels, y.Labels) && slices.EqualFunc(x.Exemplars, y.Exemplars, series.Exemplar.Equal)
	})
}

// writeReleasedExemplars writes a file as versions up to 0.10.0 did: from maps, in large row groups and without block checksums.
func writeReleasedExemplars(t *testing.T, all []series.ExemplarSeries) written {
	var buf bytes.Buffer
	w := parquet.NewGenericWriter[exemplarRow](&buf, parquet.MaxRowsPerRowGroup(100_000))
	for _, s := range all {
		rest := s.Labels.Map()
		delete(rest, labels.MetricName)
		for _, e := range s.Exemplars {
			orPanic(w.Write([]exemplarRow{{Name: s.Labels.Get(labels.MetricName), Labels: rest, Time: e.T, Value: e.V, Exemplar: e.Labels.Map()}}))
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return written{buf.Bytes(), Meta{Size: int64(buf.Len()), TailCRC: crc32.Checksum(buf.Bytes(), encoding.Castagnoli)}}
}

// readAsReleased reads a file as versions up to 0.10.0 did.
func readAsReleased(f written) (all []series.ExemplarSeries) {
	for _, row := range orPanic(parquet.Read[exemplarRow](bytes.NewReader(f.bytes), f.meta.Size)) {
		ls := labels.NewBuilder(labels.FromMap(row.Labels)).Set(labels.MetricName, row.Name).Labels()
		if len(all) == 0 || !labels.Equal(all[len(all)-1].Labels, ls) {
			all = append(all, series.ExemplarSeries{Labels: ls})
		}
		last := &all[len(all)-1]
		last.Exemplars = append(last.Exemplars, series.Exemplar{T: row.Time, V: row.Value, Labels: labels.FromMap(row.Exemplar)})
	}
	return all
}

// randomExemplars returns about that many exemplars. Some series have no labels, and some span pages and row groups.
func randomExemplars(rng *rand.Rand, rows int) (all []series.ExemplarSeries) {
	for rows > 0 {
		b := labels.NewBuilder(labels.FromStrings(labels.MetricName, fmt.Sprint("m", rng.IntN(4))))
		for _, name := range []string{"Zone", "le", "pod"} {
			if rng.IntN(4) > 0 {
				b.Set(name, fmt.Sprint(rng.IntN(30)))
			}
		}
		s, at, shape := series.ExemplarSeries{Labels: b.Labels()}, start+rng.Int64N(100_000), rng.IntN(4)
		if slices.ContainsFunc(all, func(o series.ExemplarSeries) bool { return labels.Equal(o.Labels, s.Labels) }) {
			continue
		}
		for range 1 + rng.IntN(min(rows, 1<<rng.IntN(16))) {
			at += rng.Int64N(10)
			e := series.Exemplar{T: at, V: rng.Float64()}
			if shape > 0 && rng.IntN(10) > 0 {
				e.Labels = labels.FromStrings("trace_id", fmt.Sprintf("%x", rng.Uint64()), "url", strings.Repeat("x", 1+rng.IntN(30*shape)))
			}
			s.Exemplars = append(s.Exemplars, e)
		}
		all, rows = append(all, s), rows-len(s.Exemplars)
	}
	slices.SortFunc(all, func(a, b series.ExemplarSeries) int { return series.Compare(a.Labels, b.Labels) })
	return all
}

func randomExemplarQuery(rng *rand.Rand) ExemplarQuery {
	q := ExemplarQuery{MinT: start + rng.Int64N(150_000)}
	q.MaxT = q.MinT + rng.Int64N(1<<rng.IntN(20))
	for range 1 + rng.IntN(2) {
		var matchers []*labels.Matcher
		for range rng.IntN(3) {
			kind, name := labels.MatchType(rng.IntN(4)), []string{labels.MetricName, "Zone", "le", "pod", "absent"}[rng.IntN(5)]
			values := []string{"", "m1", "m2|m3", "m.*", "1.", ".+", fmt.Sprint(rng.IntN(30))}
			matchers = append(matchers, labels.MustNewMatcher(kind, name, values[rng.IntN(len(values))]))
		}
		q.Selectors = append(q.Selectors, matchers)
	}
	return q
}

func filterExemplars(all []series.ExemplarSeries, q ExemplarQuery) (found []series.ExemplarSeries) {
	for _, s := range all {
		if !slices.ContainsFunc(q.Selectors, func(m []*labels.Matcher) bool { return series.Matches(s.Labels, m) }) {
			continue
		}
		s.Exemplars = slices.DeleteFunc(slices.Clone(s.Exemplars), func(e series.Exemplar) bool { return e.T < q.MinT || e.T > q.MaxT })
		if len(s.Exemplars) > 0 {
			found = append(found, s)
		}
	}
	return found
}

func TestExemplarScanEqualsFilter(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	all := randomExemplars(rng, tier.Size(50_000, 120_000, 300_000))
	current := writeExemplars(t, all)
	if !sameExemplars(all, readAsReleased(current)) {
		t.Error("the reader of 0.10.0 finds other exemplars")
	}
	for name, f := range map[string]written{"current": current, "released": writeReleasedExemplars(t, all)} {
		queries := []ExemplarQuery{AllExemplars()}
		for range tier.Size(30, 100, 1000) {
			queries = append(queries, randomExemplarQuery(rng))
		}
		for _, q := range queries {
			if got := orPanic(selectExemplars(t.Context(), bytes.NewReader(f.bytes), f.meta, q)); !sameExemplars(got, filterExemplars(all, q)) {
				t.Fatalf("%s file: wrong result for %v", name, q)
			}
		}
	}
}

// podExemplars returns 200 series of 1,000 exemplars.
func podExemplars(rng *rand.Rand) (all []series.ExemplarSeries) {
	for pod := range 200 {
		s := series.ExemplarSeries{Labels: labels.FromStrings(labels.MetricName, "latency", "pod", fmt.Sprintf("p%03d", pod), "zone", "z")}
		for i := range int64(1000) {
			s.Exemplars = append(s.Exemplars, series.Exemplar{T: start + i, V: rng.Float64(), Labels: labels.FromStrings("trace_id", fmt.Sprintf("%x%x", rng.Uint64(), rng.Uint64()))})
		}
		all = append(all, s)
	}
	return all
}

type countingReaderAt struct {
	io.ReaderAt
	bytes int64
}

func (r *countingReaderAt) ReadAt(p []byte, off int64) (int, error) {
	r.bytes += int64(len(p))
	return r.ReaderAt.ReadAt(p, off)
}

func exemplarsOfPod(name, pod string) ExemplarQuery {
	return ExemplarQuery{MinT: start, MaxT: start + 20, Selectors: [][]*labels.Matcher{{
		labels.MustNewMatcher(labels.MatchEqual, labels.MetricName, name), labels.MustNewMatcher(labels.MatchEqual, "pod", pod),
	}}}
}

func TestExemplarScanReadsLittle(t *testing.T) {
	t.Parallel()
	f := writeExemplars(t, podExemplars(seed.Rand(t)))
	otherTime := exemplarsOfPod("latency", "p100")
	otherTime.MinT, otherTime.MaxT = start+5000, start+6000
	for name, c := range map[string]struct {
		q        ExemplarQuery
		series   int
		maxBytes int64
	}{
		"one series":     {exemplarsOfPod("latency", "p100"), 1, f.meta.Size / 3},
		"another metric": {exemplarsOfPod("other", "p100"), 0, 4 * checksumBlock},
		"another time":   {otherTime, 0, 4 * checksumBlock},
	} {
		r := &countingReaderAt{ReaderAt: bytes.NewReader(f.bytes)}
		if got := orPanic(selectExemplars(t.Context(), r, f.meta, c.q)); len(got) != c.series || r.bytes > c.maxBytes {
			t.Errorf("%s: %d series from %d of %d bytes, want %d from at most %d", name, len(got), r.bytes, f.meta.Size, c.series, c.maxBytes)
		}
	}
}

// A scan that reads only a part of a file must still notice every change that could affect its result.
func TestExemplarScanOfCorruptFile(t *testing.T) {
	t.Parallel()
	rng := seed.Rand(t)
	all := podExemplars(rng)[:40]
	f, q := writeExemplars(t, all), exemplarsOfPod("latency", "p020")
	want := filterExemplars(all, q)
	failed := 0
	for i := range tier.Size(200, 1000, 20_000) {
		at := rng.IntN(len(f.bytes))
		if i%2 == 0 {
			at = len(f.bytes) - 1 - rng.IntN(4000) // The footer.
		}
		bit := byte(1) << rng.IntN(8)
		f.bytes[at] ^= bit
		got, err := selectExemplars(t.Context(), bytes.NewReader(f.bytes), f.meta, q)
		if err == nil && !sameExemplars(got, want) || err != nil && !errors.Is(err, series.ErrCorrupt) {
			t.Fatalf("byte %d flipped: %d series, error %v", at, len(got), err)
		}
		if x, err := OpenExemplars(t.Context(), bytes.NewReader(f.bytes), f.meta.Size, "x", 0, f.meta.TailCRC, nil); err == nil && x.VerifyBytes() == nil {
			t.Fatalf("byte %d flipped: the file passes verification", at)
		}
		if err != nil {
			failed++
		}
		f.bytes[at] ^= bit
	}
	if failed == 0 {
		t.Error("no change was noticed")
	}
}

// staleCopy returns wrong bytes until it is refreshed.
type staleCopy struct{ current, original []byte }

func (c *staleCopy) ReadAt(p []byte, off int64) (int, error) {
	return bytes.NewReader(c.current).ReadAt(p, off)
}

func (c *staleCopy) Refresh(off, n int64) { copy(c.current[off:off+n], c.original[off:]) }

type failingReaderAt struct {
	io.ReaderAt
	below int64
}

var errBucketDown = errors.New("the bucket is down")

func (r failingReaderAt) ReadAt(p []byte, off int64) (int, error) {
	if off < r.below {
		return 0, errBucketDown
	}
	return r.ReaderAt.ReadAt(p, off)
}

// A file is quarantined if it is reported as corrupt, so neither a bad copy nor a failed read may look like that.
func TestExemplarScanBlamesOnlyTheFile(t *testing.T) {
	t.Parallel()
	all := podExemplars(seed.Rand(t))[:40]
	f := writeExemplars(t, all)
	for _, at := range []int{100, len(f.bytes) / 2, len(f.bytes) - 100, len(f.bytes) - 6} {
		c := &staleCopy{bytes.Clone(f.bytes), f.bytes}
		c.current[at] ^= 1
		if got, err := selectExemplars(t.Context(), c, f.meta, AllExemplars()); err != nil || !sameExemplars(got, all) {
			t.Errorf("byte %d of the copy flipped: %d series, error %v", at, len(got), err)
		}
	}
	for _, below := range []int64{1, f.meta.Size} {
		_, err := selectExemplars(t.Context(), failingReaderAt{bytes.NewReader(f.bytes), below}, f.meta, AllExemplars())
		if !errors.Is(err, errBucketDown) || errors.Is(err, series.ErrCorrupt) {
			t.Errorf("reads below %d fail: error %v", below, err)
		}
	}
}
