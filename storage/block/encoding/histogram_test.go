package encoding

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/prometheus/model/histogram"
	writev2 "github.com/prometheus/prometheus/prompb/io/prometheus/write/v2"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
	"herringbone/storage/series"
)

func randomList[T any](r *rand.Rand, one func() T) (list []T) {
	for range []int{0, 0, 1, 5, 40}[r.IntN(5)] {
		list = append(list, one())
	}
	return list
}

// arbitraryHistogram need not be valid, because the codec keeps every bit, except for those that readThreshold replaces.
func arbitraryHistogram(r *rand.Rand) series.Histogram {
	integer := func() int64 { return int64(r.Uint64()) >> r.IntN(70) }
	float := func() float64 {
		return []float64{0, math.Copysign(0, -1), math.NaN(), math.Inf(1), r.NormFloat64(), r.Float64()}[r.IntN(6)]
	}
	span := func() histogram.Span { return histogram.Span{Offset: int32(integer()), Length: uint32(integer())} }
	h := &histogram.Histogram{
		CounterResetHint: histogram.CounterResetHint(r.IntN(4)), Schema: int32(integer()), ZeroThreshold: float(),
		Count: uint64(integer()), ZeroCount: uint64(integer()), Sum: float(), CustomValues: randomList(r, float),
		NegativeSpans: randomList(r, span), NegativeBuckets: randomList(r, integer),
		PositiveSpans: randomList(r, span), PositiveBuckets: randomList(r, integer),
	}
	if r.IntN(2) == 0 {
		return series.Histogram{H: h}
	}
	f := h.ToFloat(nil)
	f.Count, f.ZeroCount, f.PositiveBuckets, f.CustomValues = float(), float(), randomList(r, float), h.CustomValues
	return series.Histogram{FH: f}
}

// readThreshold replaces a zero threshold of NaN, as reading a stored histogram does.
func readThreshold(h series.Histogram) series.Histogram {
	if h.H != nil && math.IsNaN(h.H.ZeroThreshold) {
		h.H.ZeroThreshold = 0
	}
	if h.FH != nil && math.IsNaN(h.FH.ZeroThreshold) {
		h.FH.ZeroThreshold = 0
	}
	return h
}

func allFields(h series.Histogram) string {
	if h.H != nil {
		return fmt.Sprintf("integer %v", *h.H)
	}
	return fmt.Sprintf("float %v", *h.FH)
}

// compareWithGenerated checks that the generated code agrees about any message that our codec accepts after another one.
func compareWithGenerated(t *testing.T, previous, data []byte) {
	t.Helper()
	encoded := series.EncodedHistogram(data)
	var checker series.HistogramChecker
	if checker.Check(series.EncodedHistogram(previous)) != nil || checker.Check(encoded) != nil {
		return
	}
	decoder := series.HistogramDecoder{KeepEmptySpans: true}
	decoder.Decode(series.EncodedHistogram(previous))
	decoder.Decode(encoded)
	want, err := ParseHistogram(data, 0, 0)
	if err != nil {
		t.Fatalf("accepted %x: %v", data, err)
	}
	want = readThreshold(want)
	if got := encoded.Decode(); allFields(got) != allFields(want) {
		t.Fatalf("%x:\n got %s\nwant %s", data, allFields(got), allFields(want))
	}
	var message writev2.Histogram
	if want.H != nil {
		message = writev2.FromIntHistogram(0, 0, want.H)
	} else {
		message = writev2.FromFloatHistogram(0, 0, want.FH)
	}
	float := message.ToFloatHistogram()
	if got := &decoder.FloatHistogram; fmt.Sprint(*got) != fmt.Sprint(*float) {
		t.Fatalf("%x as floats:\n got %v\nwant %v", data, *got, *float)
	}
	if got := fmt.Sprint(encoded.CountAndSum()); got != fmt.Sprint(float.Count, float.Sum) {
		t.Fatalf("%x has count and sum %s, want %v", data, got, *float)
	}
	generated, err := message.Marshal()
	if got := want.AppendEncoded(nil); err != nil || !bytes.HasPrefix(got, generated) { // Negative zeros may follow.
		t.Fatalf("encoded as %x, want %x (%v)", got, generated, err)
	}
}

func TestHistogramCodecAgreesWithGeneratedCode(t *testing.T) {
	r := seed.Rand(t)
	previous := (&series.Histogram{H: &histogram.Histogram{}}).AppendEncoded(nil)
	for range tier.Size(200, 2000, 50_000) {
		h := arbitraryHistogram(r)
		encoded := series.EncodeHistogram(&h)
		if err := new(series.HistogramChecker).Check(encoded); err != nil || allFields(encoded.Decode()) != allFields(readThreshold(h)) {
			t.Fatalf("%s does not survive encoding: %v", allFields(h), err)
		}
		data := []byte(encoded)
		compareWithGenerated(t, previous, data)
		previous = []byte(encoded)
		compareWithGenerated(t, previous, data[:r.IntN(len(data))])
		for range 3 {
			data[r.IntN(len(data))] ^= 1 << r.IntN(8)
			compareWithGenerated(t, previous, data)
		}
	}
}

func FuzzHistogramCodec(f *testing.F) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 20 {
		h := arbitraryHistogram(r)
		f.Add(h.AppendEncoded(nil), h.AppendEncoded(nil))
	}
	f.Fuzz(compareWithGenerated)
}

func TestHistogramCodecDoesNotAllocate(t *testing.T) {
	tier.WithoutRace(t, "it counts allocations")
	r := seed.Rand(t)
	for range 20 {
		h := arbitraryHistogram(r)
		encoded := series.EncodeHistogram(&h)
		buffer, decoder := []byte(encoded), &series.HistogramDecoder{}
		if n := testing.AllocsPerRun(10, func() { h.AppendEncoded(buffer[:0]); decoder.Decode(encoded) }); n > 0 {
			t.Fatalf("%v allocations for %s", n, allFields(h))
		}
	}
}
