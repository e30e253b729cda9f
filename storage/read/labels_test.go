package read

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"herringbone/internal/seed"
)

// The union of sorted lists has each string once, in order, and leaves them as they are.
func TestMergeStrings(t *testing.T) {
	rng := seed.Rand(t)
	for range 500 {
		lists, want := make([][]string, rng.IntN(6)), map[string]bool{}
		for i := range lists {
			own, begin := map[string]bool{}, rng.IntN(40)
			for range rng.IntN(10) {
				s := fmt.Sprintf("%02d", begin+rng.IntN(12))
				own[s], want[s] = true, true
			}
			lists[i] = slices.Sorted(maps.Keys(own))
		}
		before := fmt.Sprint(lists)
		if got := mergeStrings(lists); !slices.Equal(got, slices.Sorted(maps.Keys(want))) || fmt.Sprint(lists) != before {
			t.Fatalf("%s: %v", before, got)
		}
	}
}
