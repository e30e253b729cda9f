package series

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"herringbone/internal/seed"
)

func TestSort(t *testing.T) {
	rnd := seed.Rand(t)
	for range 2000 {
		var list []string
		for range rnd.IntN(12) {
			var run []string
			for range rnd.IntN(60) {
				run = append(run, fmt.Sprintf("%x", rnd.IntN(500)))
			}
			slices.Sort(run)
			list = append(list, run...)
		}
		want := slices.Sorted(slices.Values(list))
		if got := SortRuns(slices.Clone(list), strings.Compare); !slices.Equal(got, want) {
			t.Fatalf("Sort(%q) = %q, want %q", list, got, want)
		}
	}
}
