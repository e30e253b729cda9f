package columnar

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestCursorFindsWhatBinarySearchDoes(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 2))
	for range 200 {
		times, at := make([]int64, rng.IntN(100)), int64(0)
		for i := range times {
			at += 1 + rng.Int64N(1<<rng.IntN(8))
			times[i] = at
		}
		var c cursor
		for step := int64(-5); step < at+50; step += rng.Int64N(1 << rng.IntN(9)) {
			want, _ := slices.BinarySearch(times, step+1)
			if got := c.pass(times, step); got != want {
				t.Fatalf("after %d in %v: got index %d, want %d", step, times, got, want)
			}
		}
	}
}
