package block

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"herringbone/internal/seed"
	"herringbone/storage/series"
)

// TestPackedTimes compares packed times with the array that they were made of.
func TestPackedTimes(t *testing.T) {
	rng := seed.Rand(t)
	var spare pageTimes
	packedPages := 0
	for range 300 {
		times, ends := randomTimes(rng)
		packed, ok := packTimes(times, spare)
		spare = packed
		if !ok {
			continue
		}
		packedPages++
		from := 0
		for _, end := range ends {
			for range 20 {
				minT, maxT := randomBound(rng, times), randomBound(rng, times)
				all := series.Samples{Times: times[from:end]}
				wantFrom, wantTo := all.Range(minT, maxT)
				if minT > maxT {
					continue
				}
				gotFrom, gotTo := packed.between(from, end, minT, maxT)
				if wantFrom == wantTo && gotFrom == gotTo {
					continue
				}
				if gotFrom != from+wantFrom || gotTo != from+wantTo {
					t.Fatalf("rows %d to %d of %d … %d are %d to %d, want %d to %d", from, end, minT, maxT, gotFrom, gotTo, from+wantFrom, from+wantTo)
				}
				if got := packed.appendTo(nil, gotFrom, gotTo); !slices.Equal(got, times[gotFrom:gotTo]) {
					t.Fatalf("times of rows %d to %d are %v, want %v", gotFrom, gotTo, got, times[gotFrom:gotTo])
				}
			}
			from = end
		}
	}
	if packedPages == 0 {
		t.Error("no page was packed")
	}
}

// randomTimes are those of some series, and where each ends.
func randomTimes(rng *rand.Rand) (times []int64, ends []int) {
	for range 1 + rng.IntN(6) {
		at := []int64{math.MinInt64, -rng.Int64N(1000), rng.Int64N(1000), math.MaxInt64 - 20_000}[rng.IntN(4)]
		step := 1 + rng.Int64N(20)
		for range 1 + rng.IntN(300) {
			times = append(times, at)
			if at += step; rng.IntN(40) == 0 {
				at += rng.Int64N(20)
			}
		}
		ends = append(ends, len(times))
	}
	return times, ends
}

func randomBound(rng *rand.Rand, times []int64) int64 {
	switch rng.IntN(10) {
	case 0:
		return math.MinInt64
	case 1:
		return math.MaxInt64
	}
	return times[rng.IntN(len(times))] + rng.Int64N(7) - 3
}
