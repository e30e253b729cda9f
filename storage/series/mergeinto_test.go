package series

import (
	"math"
	"math/rand/v2"
	"testing"

	"github.com/prometheus/prometheus/model/value"
)

func TestMergeIntoEqualsMerge(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	for round := range 500 {
		parts := make([]*Samples, 1+rng.IntN(3))
		for i := range parts {
			parts[i] = &Samples{}
			at := rng.Int64N(20)
			for range rng.IntN(8) {
				at += 1 + rng.Int64N(3)
				v := rng.Float64()
				if rng.IntN(4) == 0 {
					v = math.Float64frombits(value.StaleNaN)
				}
				parts[i].AppendFloat(at, v, rng.Int64N(8)/7)
			}
		}
		var want Samples
		Merge(&want, parts...)
		got := parts[0]
		MergeInto(got, parts[1:]...)
		same := got.Len() == want.Len() && len(got.Histograms) == len(want.Histograms)
		for i := 0; same && i < want.Len(); i++ {
			sameBits := math.Float64bits(got.Values[i]) == math.Float64bits(want.Values[i])
			same = sameBits && got.Times[i] == want.Times[i] && got.StartAt(i) == want.StartAt(i)
		}
		if !same {
			t.Fatalf("round %d: got %v, want %v", round, *got, want)
		}
	}
}
