package block

import (
	"fmt"
	"io"
	"runtime"
	"testing"

	"github.com/prometheus/prometheus/model/labels"

	"herringbone/internal/tier"
)

// It is not parallel, because it measures allocations.
func TestLargeIndexIsNotCopiedAsItGrows(t *testing.T) {
	tier.WithoutRace(t, "it measures allocations, and slices.Grow allocates twice there")
	const count, labelsPerSeries, maxBytesPerSeries = 100_000, 4, 100
	all := make([]labels.Labels, count)
	for i := range all {
		all[i] = labels.FromStrings("__name__", "m", "a", fmt.Sprintf("%03d", i/1000), "b", fmt.Sprintf("%03d", i%1000), "c", fmt.Sprint(i%7))
	}
	w, err := NewWriter(io.Discard, Options{})
	if err != nil {
		t.Fatal(err)
	}
	x := w.index
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	w.Grow(count, count*labelsPerSeries)
	for _, ls := range all {
		x.Add(ls, 1, 0, 0, 0)
	}
	runs := (&indexSplitter{table: &x.table, root: &root{labels: []rootLabel{{name: "a"}, {name: "b"}, {name: "c"}}}}).runsByLabel()
	runtime.ReadMemStats(&after)
	if got := (after.TotalAlloc - before.TotalAlloc) / count; got > maxBytesPerSeries {
		t.Errorf("allocated %d bytes per series, want at most %d", got, maxBytesPerSeries)
	}
	for i, want := range []int{count / 1000, count, count} {
		if len(runs[i]) != want || cap(runs[i]) != want {
			t.Errorf("label %d has %d runs and space for %d, want %d", i, len(runs[i]), cap(runs[i]), want)
		}
	}
}
