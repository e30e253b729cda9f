package head

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/prometheus/prometheus/model/value"
	"github.com/prometheus/prometheus/tsdb/record"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

func TestBytesPerSample(t *testing.T) {
	const count = 4096
	for name, limit := range map[string]float64{"constant": 1.8, "counter": 3.2, "seconds": 3.8, "random": 10} {
		for _, start := range []int64{0, 12345} {
			rng := rand.New(rand.NewPCG(1, 2))
			m, next, v, grown := oneSeries(t), valueModels(rng)[name], 0.0, int64(0)
			for i := range int64(count) {
				v = next(v)
				grown += m.MergeLast(series.Histogram{T: i*15_000 + rng.Int64N(20), Start: start}, v)
			}
			if got := float64(grown) / count; got > limit {
				t.Errorf("%s with start timestamp %d: %.2f bytes per sample, want at most %v", name, start, got, limit)
			}
		}
	}
}

// mixedSamples returns samples with distinct timestamps, in runs that need different encodings.
func mixedSamples(rng *rand.Rand) (samples []record.RefSample) {
	special := []float64{
		0, math.Copysign(0, -1), math.NaN(), math.Float64frombits(value.StaleNaN), math.Inf(1), math.Inf(-1), math.MaxFloat64,
		math.SmallestNonzeroFloat64, 1 << 53, 1<<53 - 1, 1 << 63, -(1 << 63), 1<<63 - 1024, 1e-9, 0.1,
	}
	s := record.RefSample{T: rng.Int64N(1<<42) - 1<<41}
	for range 1 + rng.IntN(8) {
		size, divisor, jitter := int64(1)<<rng.IntN(63), math.Pow10(rng.IntN(12)), int64(1)<<rng.IntN(1+rng.IntN(34))
		values, starts, swaps := rng.IntN(5), rng.IntN(8), rng.IntN(4) == 0
		for range 1 + rng.IntN(1<<rng.IntN(9)) {
			s.T += 1 + rng.Int64N(jitter)
			s.V = []float64{
				s.V, s.V + float64(rng.Int64N(size)), float64(rng.Int64N(size)-size/2) / divisor,
				math.Float64frombits(rng.Uint64()), special[rng.IntN(len(special))],
			}[values]
			s.ST = [8]int64{s.ST, s.T - 1, int64(rng.Uint64())}[starts]
			samples = append(samples, s)
			if i, j := len(samples)-1, len(samples)-1-rng.IntN(4); swaps && j >= 0 {
				samples[i], samples[j] = samples[j], samples[i]
			}
		}
	}
	return samples
}

func TestCompressionIsLossless(t *testing.T) {
	rng := seed.Rand(t)
	for range 2000 {
		m, samples := oneSeries(t), mixedSamples(rng)
		for round := range 2 {
			if _, next, repeated := m.MergeFloats(samples, 0); next != 0 || repeated != (round == 1) {
				t.Fatalf("round %d: layer %d, repeated is %v", round, next, repeated)
			}
		}
		slices.SortFunc(samples, func(a, b record.RefSample) int { return cmp.Compare(a.T, b.T) })
		near := func() int64 { return samples[rng.IntN(len(samples))].T + rng.Int64N(3) - 1 }
		instant := near()
		for _, r := range [][2]int64{{math.MinInt64, math.MaxInt64}, {near(), near()}, {instant, instant}} {
			want := slices.DeleteFunc(slices.Clone(samples), func(s record.RefSample) bool { return s.T < r[0] || s.T > r[1] })
			var got series.Samples
			if m.Read(&got, r[0], r[1]); got.Len() != len(want) || m.Holds(r[0], r[1]) != (len(want) > 0) {
				t.Fatalf("%v has %d samples, want %d; Holds is %v", r, got.Len(), len(want), m.Holds(r[0], r[1]))
			}
			if got.Starts == nil {
				got.Starts = make([]int64, got.Len())
			}
			for i, s := range want {
				if got.Times[i] != s.T || got.Starts[i] != s.ST || math.Float64bits(got.Values[i]) != math.Float64bits(s.V) {
					t.Fatalf("got %v at %d with start %d, want %+v", got.Values[i], got.Times[i], got.Starts[i], s)
				}
			}
		}
	}
}
