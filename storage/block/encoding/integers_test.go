package encoding

import (
	"maps"
	"math"
	"slices"
	"testing"

	"github.com/parquet-go/parquet-go/encoding/delta"

	"herringbone/internal/seed"
	"herringbone/internal/tier"
)

func TestDecodeDeltaUndoesParquetGo(t *testing.T) {
	rnd := seed.Rand(t)
	for width := range 65 {
		for _, n := range []int{0, 1, 2, 32, 33, 34, 128, 129, 130, tier.Size(260, 1000, 1000)} {
			values := make([]int64, n)
			v := rnd.Int64()
			for i := range values {
				values[i] = v
				v += 1000 + int64(rnd.Uint64()&(math.MaxUint64>>(64-width)))
			}
			b, err := new(delta.BinaryPackedEncoding).EncodeInt64(nil, values)
			if err != nil {
				t.Fatal(err)
			}
			got := make([]int64, n)
			if err := DecodeDelta(got, slices.Clip(b)); err != nil || !slices.Equal(got, values) {
				t.Fatalf("width %d, %d values: %v", width, n, err)
			}
			for cut := range b {
				if err := DecodeDelta(got, slices.Clip(b[:cut])); err == nil && n > 0 && !slices.Equal(got, values) {
					t.Fatalf("width %d, %d values: wrong values and no error after %d of %d bytes", width, n, cut, len(b))
				}
			}
		}
	}
}

// TestAppendDelta: we and parquet-go read what was written, whatever the steps.
func TestAppendDelta(t *testing.T) {
	rnd := seed.Rand(t)
	for width := range 65 {
		for _, n := range []int{1, 2, 32, 33, 34, 128, 129, 130, 1000} {
			values := make([]int64, n)
			v := rnd.Int64()
			for i := range values {
				values[i] = v
				v += 1000 + int64(rnd.Uint64()&(math.MaxUint64>>(64-width)))
				if rnd.IntN(100) == 0 {
					v -= 1_000_000
				}
			}
			b := AppendDelta(nil, values)
			got := make([]int64, n)
			if err := DecodeDelta(got, slices.Clip(b)); err != nil || !slices.Equal(got, values) {
				t.Fatalf("width %d, %d values: %v", width, n, err)
			}
			theirs, err := new(delta.BinaryPackedEncoding).DecodeInt64(nil, b)
			if err != nil || !slices.Equal(theirs, values) {
				t.Fatalf("width %d, %d values, parquet-go: %v", width, n, err)
			}
		}
	}
}

// Both writers' output can be read by parquet-go, and from any index.
func TestDecodeDeltaRange(t *testing.T) {
	rnd := seed.Rand(t)
	for width := range 65 {
		for _, n := range []int{1, 2, 33, 257, 258, 2049, 2050, 5000} {
			values := make([]int64, n)
			v := rnd.Int64()
			for i := range values {
				values[i] = v
				v += 1000 + int64(rnd.Uint64()&(math.MaxUint64>>(64-width)))
				if width%2 == 1 && rnd.IntN(50*width) == 0 { // Both short and long series.
					v -= 1_000_000
				}
			}
			encodings := map[string][]byte{"packed": AppendDelta(nil, values), "aligned": appendAlignedDelta(nil, values)}
			for _, name := range slices.Sorted(maps.Keys(encodings)) {
				b := encodings[name]
				theirs, err := new(delta.BinaryPackedEncoding).DecodeInt64(nil, b)
				if err != nil || !slices.Equal(theirs, values) {
					t.Fatalf("%s, width %d, %d values, parquet-go: %v", name, width, n, err)
				}
				for _, from := range []int{0, n - 1, rnd.IntN(n), rnd.IntN(n)} {
					got := make([]int64, 1+rnd.IntN(n-from))
					err := DecodeDeltaRange(got, slices.Clip(b), n, from, values[from])
					if err != nil || !slices.Equal(got, values[from:][:len(got)]) {
						t.Fatalf("%s, width %d, %d of %d values from %d: %v", name, width, len(got), n, from, err)
					}
				}
			}
		}
	}
}

func TestDeltaBase(t *testing.T) {
	for name, tt := range map[string]struct {
		deltas []int64
		want   int64
	}{
		"even pace":          {[]int64{15_000, 15_000, 15_000}, 15_000},
		"where series meet":  {[]int64{15_003, 15_000, -21_600_000, 15_001}, 15_000},
		"up and down":        {[]int64{1, 0, -1, 0}, -1},
		"nothing but back":   {[]int64{-5, -7}, -7},
		"greatest step back": {[]int64{0, math.MinInt64, 0}, 0},
	} {
		if got := deltaBase(tt.deltas); got != tt.want {
			t.Errorf("%s: base %d, want %d", name, got, tt.want)
		}
	}
}

func FuzzDecodeDelta(f *testing.F) {
	b, err := new(delta.BinaryPackedEncoding).EncodeInt64(nil, []int64{1, 5, 3, math.MinInt64, math.MaxInt64})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b, 5)
	f.Fuzz(func(t *testing.T, b []byte, n int) {
		if n >= 0 && n <= 1<<16 {
			_ = DecodeDelta(make([]int64, n), b) // Must not panic.
			_ = DecodeDeltaRange(make([]int64, n/3), b, n, n/2, 0)
		}
	})
}
