package block

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"herringbone/internal/seed"
)

func TestStringSetAgreesWithMap(t *testing.T) {
	rng := seed.Rand(t)
	for range 50 {
		var set StringSet
		want, different := map[string]bool{}, 1+rng.IntN(500)
		for range 40 {
			list := make([]string, rng.IntN(1+rng.IntN(60)))
			for i := range list {
				list[i] = fmt.Sprint(rng.IntN(different))
			}
			sorted, hasAll := slices.Compact(slices.Sorted(slices.Values(list))), true
			for _, text := range sorted {
				if set.has(text) != want[text] {
					t.Fatalf("has(%q) is %v", text, !want[text])
				}
				hasAll = hasAll && want[text]
				want[text] = true
			}
			if set.hasAll(len(sorted), func(i int) string { return sorted[i] }) != hasAll {
				t.Fatalf("hasAll(%q) is %v", sorted, !hasAll)
			}
			if err := set.Add(t.Context(), list); err != nil {
				t.Fatal(err)
			}
			if got := set.Sorted(); set.Len() != len(want) || !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
				t.Fatalf("got %d strings %q, want %v", set.Len(), got, want)
			}
		}
	}
}
