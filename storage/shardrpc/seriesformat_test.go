package shardrpc

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	"github.com/prometheus/prometheus/model/labels"
	"github.com/prometheus/prometheus/model/value"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
)

type testSeries struct {
	labels  labels.Labels
	samples series.Samples
}

func randomSeries(rng *rand.Rand, samples int) (s testSeries) {
	b := labels.NewBuilder(labels.FromStrings("__name__", "m"))
	for range rng.IntN(5) {
		b.Set([]string{"A", "a", "b", "é"}[rng.IntN(4)], strings.Repeat(fmt.Sprint(rng.IntN(3)), 1+300*rng.IntN(2)))
	}
	s.labels = b.Labels()
	at, jitter := rng.Int64N(1<<50)-1<<49, int64(1)<<rng.IntN(40)
	shape, hasStarts, hasHistograms := rng.IntN(4), rng.IntN(4) == 0, rng.IntN(4) == 0
	odd := []float64{0, math.Copysign(0, -1), math.Inf(1), math.Inf(-1), math.NaN(), math.Float64frombits(value.StaleNaN)}
	for i := range samples {
		at += 1 + rng.Int64N(jitter)
		var start int64
		if hasStarts && rng.IntN(3) > 0 {
			start = int64(rng.Uint64())
		}
		if hasHistograms && rng.IntN(3) > 0 {
			h := &histogram.Histogram{Count: uint64(i), Sum: rng.Float64(), PositiveSpans: []histogram.Span{{Length: 1}}, PositiveBuckets: []int64{int64(i)}}
			s.samples.AppendHistogram(series.Histogram{T: at, Start: start, H: h})
			continue
		}
		values := []float64{7, float64(1e6 + 100*i + rng.IntN(100)), math.Float64frombits(rng.Uint64()), odd[rng.IntN(len(odd))]}
		s.samples.AppendFloat(at, values[shape], start)
	}
	return s
}

func encodeSeries(list ...testSeries) (parts [][]byte) {
	e := seriesEncoder{emit: func(part []byte) error { parts = append(parts, bytes.Clone(part)); return nil }}
	for _, s := range list {
		e.add(s.labels, &s.samples)
	}
	e.flush()
	return parts
}

func unlimited(int64) error { return nil }

func sameSamples(a, b *series.Samples) bool {
	floats := slices.Equal(a.Times, b.Times) && slices.Equal(floatBits(a.Values), floatBits(b.Values))
	return floats && slices.Equal(a.Starts, b.Starts) && slices.Equal(a.Histograms, b.Histograms)
}

func TestSeriesRoundTrip(t *testing.T) {
	rng := seed.Rand(t)
	sent := make([]testSeries, tier.Size(300, 1000, 10_000))
	for i := range sent {
		sent[i] = randomSeries(rng, []int{1, 2, 90, maxRunSamples, maxRunSamples + 1, 1 + rng.IntN(3000)}[rng.IntN(6)])
	}
	var d seriesDecoder
	for _, part := range encodeSeries(sent...) {
		if err := d.decode(part, unlimited); err != nil {
			t.Fatal(err)
		}
		clear(part) // The transport may reuse it.
	}
	if len(d.series) != len(sent) {
		t.Fatalf("received %d of %d series", len(d.series), len(sent))
	}
	var got series.Samples
	for i, s := range d.series {
		all := &sent[i].samples
		if !labels.Equal(s.Labels(), sent[i].labels) || s.Identity() != series.IdentityOf(series.AppendKey(nil, sent[i].labels)) {
			t.Fatalf("series %d is %v, want %v", i, s.Labels(), sent[i].labels)
		}
		if first, last, _ := s.TimeRange(); first != all.Times[0] || last != all.Times[all.Len()-1] {
			t.Fatalf("series %d has the range %d to %d", i, first, last)
		}
		nearSample := func() int64 { return all.Times[rng.IntN(all.Len())] + rng.Int64N(3) - 1 }
		for _, r := range [][2]int64{{math.MinInt64, math.MaxInt64}, {nearSample(), nearSample()}} {
			var want series.Samples
			from, to := all.Range(r[0], r[1])
			want.AppendRange(all, from, to)
			s.Read(&got, r[0], r[1])
			if !sameSamples(&got, &want) || s.Holds(r[0], r[1]) != (want.Len() > 0) {
				t.Fatalf("series %d in %v: got %v, want %v", i, r, got, want)
			}
		}
	}
}

// Later releases must read and write exactly this for version 2.
func TestResponseBytes(t *testing.T) {
	samples := series.Samples{Times: []int64{10, 20, 30}, Values: []float64{4, 5, 7}}
	part := encodeSeries(testSeries{labels.FromStrings("a", "b"), samples}, testSeries{labels.FromStrings("a", "c"), samples})[0]
	const run = "0300" + "0a00000000000000" + "140100" + "0000000000001040" + "8080808080808004" + "3201" + "0001"
	if got, want := hex.EncodeToString(part), "02000000"+"08000000"+"0101610162"+run+"01000163"+run; got != want {
		t.Errorf("series are\n%s, want\n%s", got, want)
	}
	const want = "0002" + "0100000000000000" + "0200000000000000" + "0300000000000000" + "0400000000000000"
	if got := hex.EncodeToString(header{Stamp{1, 2, 3}, 4}.encode()); got != want {
		t.Errorf("header is %s, want %s", got, want)
	}
}

func TestTruncatedPartIsRejected(t *testing.T) {
	rng := seed.Rand(t)
	for range 20 {
		part := encodeSeries(randomSeries(rng, 5), randomSeries(rng, 5))[0]
		for n := range part {
			if err := new(seriesDecoder).decode(part[:n], unlimited); !errors.Is(err, errMalformedSeries) {
				t.Fatalf("%d of %d bytes: %v", n, len(part), err)
			}
		}
	}
}

func TestMemoryIsReservedBeforeDecoding(t *testing.T) {
	s := testSeries{labels.FromStrings("a", strings.Repeat("x", 1000)), series.Samples{Times: []int64{1}, Values: []float64{1}}}
	part := encodeSeries(slices.Repeat([]testSeries{s}, 100)...)[0]
	var d seriesDecoder
	var requested int64
	full := errors.New("no memory")
	err := d.decode(part, func(bytes int64) error { requested = bytes; return full })
	if !errors.Is(err, full) || len(d.series) > 0 || requested < 100*1000 {
		t.Errorf("requested %d bytes, decoded %d series, and returned %v", requested, len(d.series), err)
	}
}

// Whatever is accepted must be readable, in order, and within its reservation.
func FuzzSeriesResponse(f *testing.F) {
	rng := rand.New(rand.NewPCG(1, 1))
	for _, samples := range []int{1, 2, 3, 4, 5, 6, 7, maxRunSamples + 1} {
		f.Add(header{}.encode(), encodeSeries(randomSeries(rng, samples), randomSeries(rng, 3))[0], encodeSeries(randomSeries(rng, 2))[0])
	}
	f.Fuzz(func(t *testing.T, first, second, third []byte) {
		var r response[seriesDecoder]
		for _, part := range [][]byte{first, second, third} {
			err := r.receive(part, func(r *response[seriesDecoder], part []byte) error {
				return r.value.decode(part, func(bytes int64) error { return r.reserve(t.Context(), bytes) })
			})
			if err != nil {
				return
			}
		}
		var samples series.Samples
		for _, s := range r.value.series {
			r.reserved -= int64(s.Labels().ByteSize())
			s.Read(&samples, math.MinInt64, math.MaxInt64)
			if samples.Len() == 0 || !slices.IsSorted(samples.Times) || r.reserved < 0 {
				t.Fatalf("accepted timestamps %v, with %d reserved bytes left", samples.Times, r.reserved)
			}
			for i := range samples.Times {
				samples.HistogramAt(i)
			}
		}
	})
}
