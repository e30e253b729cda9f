package table

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"herringbone/internal/seed"
)

// A file of one row has no earlier labels to reuse.
func TestAdjacentRowsAgreeWithSingleRows(t *testing.T) {
	const query = "format=1:time:unix_s,2:metric:m,3:label:a,4:label:b"
	rng := seed.Rand(t)
	var file strings.Builder
	var want recorder
	cells := []string{"x", "y"}
	for i := range 300 {
		if i > 0 && rng.IntN(2) == 0 {
			cells[rng.IntN(2)] = []string{"", "x", "y", " x", "\xff"}[rng.IntN(5)]
		}
		line := fmt.Sprintf("%d,%d,%s\n", 1_700_000_000+i, i, strings.Join(cells[:min(2, 1+rng.IntN(8))], ","))
		single, err := importCSV(query, line)
		if err != nil {
			t.Fatal(err)
		}
		file.WriteString(line)
		want.samples, want.rejected = append(want.samples, single.samples...), want.rejected+single.rejected
	}
	got, err := importCSV(query, file.String())
	slices.Sort(got.samples)
	slices.Sort(want.samples)
	if err != nil || !slices.Equal(got.samples, want.samples) || got.rejected != want.rejected {
		t.Errorf("%v, %d rejected, %v; want %v, %d rejected", got.samples, got.rejected, err, want.samples, want.rejected)
	}
}
