package remote

import (
	"math"
	"testing"

	"github.com/prometheus/prometheus/prompb"

	"herringbone/internal/seed"
)

// Samples of the usual length take a shortcut, which must agree with the generated decoder, even on corrupt input.
func TestDecodeSampleOfUsualLength(t *testing.T) {
	rnd := seed.Rand(t)
	for range 20_000 {
		m, err := (&prompb.Sample{Value: rnd.NormFloat64(), Timestamp: rnd.Int64N(1 << (34 + rnd.IntN(10)))}).Marshal()
		if err != nil {
			t.Fatal(err)
		}
		if rnd.IntN(2) == 0 {
			m[10+rnd.IntN(len(m)-10)] ^= 0x80
		}
		got, ok := decodeSample(m)
		var want prompb.Sample
		switch err := want.Unmarshal(m); {
		case !ok && err == nil && want.Size() == len(m):
			t.Fatalf("% x was rejected", m)
		case ok && (err != nil || got.T != want.Timestamp || math.Float64bits(got.V) != math.Float64bits(want.Value)):
			t.Fatalf("% x: got %v, want %v (error: %v)", m, got, want, err)
		}
	}
}
